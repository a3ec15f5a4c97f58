//! Runs the nodes as daemons on loopback addresses, for users who cannot create namespaces.
//!
//! Each node has its own directory and two addresses in 127.0.0.0/8, which represent two networks. The daemons are
//! children of this process. If `setpriv` is installed, the kernel kills them even when this process is killed.

use super::DemoError;
use super::machines::{NODES, create_private_dir, current_program, environment, node_name};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// The daemons. Dropping this value kills them and removes their files.
pub(super) struct Loopback {
    /// The parent of the nodes' directories. It is private, because it contains keys.
    home: TempDir,
    port: u16,
    program: PathBuf,
    daemons: BTreeMap<u8, Child>,
}

impl Loopback {
    /// Creates the nodes' directories.
    pub(super) fn create() -> Result<Self, DemoError> {
        let home = create_private_dir()?;
        let created =
            Self { home, port: free_port()?, program: current_program()?, daemons: BTreeMap::new() };
        let prepare = || {
            let programs = created.home().join("bin");
            fs::create_dir(&programs)?;
            std::os::unix::fs::symlink(&created.program, programs.join("steadfast"))?;
            NODES.into_iter().try_for_each(|node| fs::create_dir(created.node_dir(node)))
        };
        prepare().map_err(DemoError::system(format!("prepare {}", created.home().display())))?;
        Ok(created)
    }

    pub(super) fn home(&self) -> &Path {
        self.home.path()
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }

    pub(super) fn node_dir(&self, node: u8) -> PathBuf {
        self.home().join(node_name(node))
    }

    pub(super) fn addresses(node: u8) -> [String; 2] {
        [0, 1].map(|network| format!("127.99.{network}.{node}"))
    }

    pub(super) fn write_file(&self, node: u8, name: &str, text: &str) -> Result<(), DemoError> {
        let path = self.node_dir(node).join(name);
        fs::write(&path, text).map_err(DemoError::system(format!("write {}", path.display())))
    }

    fn configure(&self, node: u8, mut command: Command) -> Command {
        let dir = self.node_dir(node);
        command.envs(environment(&dir.display().to_string())).current_dir(dir);
        // Only the demo must receive Ctrl-C; it then stops the daemons itself.
        command.process_group(0);
        command
    }

    pub(super) fn spawn_shell(&self, node: u8, line: &str) -> Result<Child, DemoError> {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("PATH={}/bin:$PATH; exec 2>&1\n{line}", self.home().display())]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        self.configure(node, command).spawn().map_err(DemoError::system("start sh"))
    }

    pub(super) fn start_daemon(&mut self, node: u8) -> Result<(), DemoError> {
        let path = self.log_path(node);
        let log = File::options().create(true).append(true).open(&path);
        let log = log.and_then(|log| Ok((log.try_clone()?, log)));
        let (stdout, stderr) = log.map_err(DemoError::system(format!("open {}", path.display())))?;
        let start = |mut command: Command| -> std::io::Result<Child> {
            command.arg("run").stdin(Stdio::null()).stdout(stdout.try_clone()?).stderr(stderr.try_clone()?);
            self.configure(node, command).spawn()
        };
        let mut setpriv = Command::new("setpriv");
        setpriv.args(["--pdeathsig", "KILL", "--"]).arg(&self.program);
        let daemon = match start(setpriv) {
            Err(error) if error.kind() == ErrorKind::NotFound => start(Command::new(&self.program)),
            started => started,
        };
        let daemon = daemon.map_err(DemoError::system(format!("start the daemon of {}", node_name(node))))?;
        if let Some(mut previous) = self.daemons.insert(node, daemon) {
            // The scenario has killed the previous daemon. Reap it.
            let _ = previous.wait();
        }
        Ok(())
    }

    fn log_path(&self, node: u8) -> PathBuf {
        self.node_dir(node).join("log")
    }

    pub(super) fn log(&self, node: u8) -> String {
        fs::read_to_string(self.log_path(node)).unwrap_or_default()
    }
}

impl Drop for Loopback {
    fn drop(&mut self) {
        for daemon in self.daemons.values_mut() {
            // An error means that the daemon has already exited.
            let _ = daemon.kill().and_then(|()| daemon.wait());
        }
    }
}

/// Returns a port that is free on n1's address. Other programs are unlikely to use the demo's other addresses.
fn free_port() -> Result<u16, DemoError> {
    let [address, _] = Loopback::addresses(1);
    let bound = TcpListener::bind((address, 0)).and_then(|listener| listener.local_addr());
    Ok(bound.map_err(DemoError::system("find a free port"))?.port())
}
