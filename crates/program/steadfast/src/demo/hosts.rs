//! Runs the nodes and a client as hosts made of namespaces.

use super::DemoError;
use super::machines::{CLIENT, current_program, environment};
use lab::{Host, HostCommand, Lab, Network};
use std::process::{Child, Stdio};

/// The port of every node.
pub(super) const PORT: u16 = 7400;

/// The directory with a node's files. It differs from the installation's directories, because the hosts see this
/// machine's disk and must not use the identity of a real node.
pub(super) const NODE_DIR: &str = "/steadfast-demo";

/// The name of each daemon in the lab.
const DAEMON: &str = "steadfast";

/// The hosts. Dropping this value removes them.
pub(super) struct Hosts {
    lab: Lab,
    program: std::path::PathBuf,
    /// Open loop devices. Each is released when its handle is closed.
    pub(super) devices: Vec<std::fs::File>,
}

impl Hosts {
    /// Creates the hosts, with `steadfast` in their search path.
    pub(super) fn create() -> Result<Self, DemoError> {
        // The last host is the client.
        let created =
            Self { lab: Lab::new(usize::from(CLIENT))?, program: current_program()?, devices: Vec::new() };
        for host in created.lab.hosts() {
            let link = || {
                std::fs::create_dir(NODE_DIR)?;
                std::fs::create_dir(format!("{NODE_DIR}/bin"))?;
                std::os::unix::fs::symlink(&created.program, format!("{NODE_DIR}/bin/steadfast"))
            };
            host.within(link)?.map_err(DemoError::system(format!("prepare {}", host.name())))?;
        }
        Ok(created)
    }

    pub(super) fn lab(&self) -> &Lab {
        &self.lab
    }

    fn host(&self, node: u8) -> &Host {
        &self.lab.hosts()[usize::from(node) - 1]
    }

    pub(super) fn addresses(&self, node: u8) -> [String; 2] {
        Network::ALL.map(|network| self.host(node).ipv4(network).to_string())
    }

    fn command(&self, node: u8, program: &std::ffi::OsStr) -> HostCommand<'_> {
        let command = self.host(node).command(program).current_dir(NODE_DIR);
        environment(NODE_DIR).into_iter().fold(command, |command, (name, value)| command.env(name, value))
    }

    pub(super) fn write_file(&self, node: u8, name: &str, text: &str) -> Result<(), DemoError> {
        let path = format!("{NODE_DIR}/{name}");
        self.host(node)
            .within(|| std::fs::write(&path, text))?
            .map_err(DemoError::system(format!("write {path}")))
    }

    pub(super) fn spawn_shell(&self, node: u8, line: &str) -> Result<Child, DemoError> {
        let line = format!("PATH={NODE_DIR}/bin:$PATH; exec 2>&1\n{line}");
        let command = self.command(node, "sh".as_ref()).args(["-c", &line]);
        Ok(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?)
    }

    pub(super) fn start_daemon(&self, node: u8) -> Result<(), DemoError> {
        self.command(node, self.program.as_os_str()).arg("run").start_daemon(DAEMON)?;
        Ok(())
    }

    pub(super) fn log(&self, node: u8) -> String {
        self.host(node).daemon(DAEMON).map(|daemon| daemon.log()).unwrap_or_default()
    }
}
