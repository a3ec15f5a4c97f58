//! The machines of the demo: hosts made of namespaces, or daemons on loopback addresses.

use super::DemoError;
use cluster_driver::{CompletedCommand, Installation, LoopbackNode, Node, NodeConfig};
use lab::Lab;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Output, Stdio};

/// The numbers of the nodes. Three is the smallest cluster that survives the loss of any node.
pub(super) const NODES: [u8; 3] = [1, 2, 3];

/// The number of the client host, which is not a cluster member. It exists only in a lab.
pub(super) const CLIENT: u8 = 4;

/// The directory with a node's files on a host.
const HOST_DIR: &str = "/steadfast-demo";

/// The simulated machines. Dropping this value removes them.
pub(super) enum Machines {
    /// Hosts made of namespaces. Each loop device in `devices` is released when its handle is closed.
    Hosts { lab: Lab, installation: Installation, devices: Vec<File> },
    /// Daemons on loopback addresses. `home` is the parent of their directories, and is private because of their keys.
    Loopback { nodes: Vec<LoopbackNode>, home: tempfile::TempDir },
}

impl Machines {
    /// Creates hosts if possible, otherwise loopback daemons. Also returns a description for the user.
    pub(super) fn create() -> Result<(Self, String), DemoError> {
        let program = std::env::current_exe().map_err(DemoError::system("find the running program"))?;
        match Lab::supported() {
            Ok(()) => Ok((
                Self::create_hosts(&program)?,
                "Three nodes (n1, n2, n3) and a client run in namespaces on this machine, each with its own \
                 disk and addresses. All commands and their output are real."
                    .to_owned(),
            )),
            Err(reason) => {
                let loopback = Self::create_loopback(&program)?;
                let text = format!(
                    "Three nodes (n1, n2, n3) run as daemons on loopback addresses, because namespaces are not \
                     available ({reason}). All commands and their output are real. The files are in {}.",
                    loopback.home()
                );
                Ok((loopback, text))
            }
        }
    }

    fn create_hosts(program: &Path) -> Result<Self, DemoError> {
        // The last host is the client.
        let lab = Lab::new(usize::from(CLIENT))?;
        for host in lab.hosts() {
            let prepare =
                || fs::create_dir(HOST_DIR).and_then(|()| link_program(program, Path::new(HOST_DIR)));
            host.within(prepare)?.map_err(DemoError::system(format!("prepare {}", host.name())))?;
        }
        // The socket is in /run, which is empty after a power failure.
        let installation = installation(program, HOST_DIR, "/run/steadfast.sock");
        Ok(Self::Hosts { lab, installation, devices: Vec::new() })
    }

    fn create_loopback(program: &Path) -> Result<Self, DemoError> {
        let home = create_private_dir()?;
        let path = home.path().display();
        link_program(program, home.path()).map_err(DemoError::system(format!("prepare {path}")))?;
        let nodes = LoopbackNode::create_all(NODES.len(), &[home.path()], |name| {
            installation(program, &format!("{path}/{name}"), &format!("{path}/{name}/socket"))
        })?;
        Ok(Self::Loopback { nodes, home })
    }

    /// Returns the directory that contains `bin/steadfast`.
    fn home(&self) -> String {
        match self {
            Self::Hosts { .. } => HOST_DIR.to_owned(),
            Self::Loopback { home, .. } => home.path().display().to_string(),
        }
    }

    /// Returns the lab, if the machines are hosts.
    pub(super) fn lab(&self) -> Option<&Lab> {
        match self {
            Self::Hosts { lab, .. } => Some(lab),
            Self::Loopback { .. } => None,
        }
    }

    pub(super) fn config(&self, node: u8) -> NodeConfig<'_> {
        match self {
            Self::Hosts { lab, installation, .. } => {
                Node::new(&lab.hosts()[index(node)], installation).config()
            }
            Self::Loopback { nodes, .. } => nodes[index(node)].config(),
        }
    }

    /// Returns a node's working directory, which contains `steadfast.toml` and `data`.
    pub(super) fn node_dir(&self, node: u8) -> &str {
        self.config(node).installation.config_dir()
    }

    /// Writes a file into a node's working directory.
    pub(super) fn write_file(&self, node: u8, name: &str, text: &str) -> Result<(), DemoError> {
        let path = format!("{}/{name}", self.node_dir(node));
        match self.lab() {
            Some(lab) => Ok(lab.hosts()[index(node)].write_file(&path, text.as_bytes())?),
            None => fs::write(&path, text).map_err(DemoError::system(format!("write {path}"))),
        }
    }

    /// Runs a shell command on a node and waits for it; see [`Self::spawn_shell`].
    pub(super) fn shell(&self, node: u8, line: &str, input: &str) -> Result<Output, DemoError> {
        Ok(CompletedCommand::wait(line.to_owned(), self.spawn_shell(node, line)?, input)?.output)
    }

    /// Starts a shell command in a node's working directory, with `steadfast` in the search path. Standard input and
    /// output are pipes, and standard error is redirected to standard output.
    pub(super) fn spawn_shell(&self, node: u8, line: &str) -> Result<Child, DemoError> {
        let arguments = ["-c", &format!("PATH={}/bin:$PATH; exec 2>&1\n{line}", self.home())];
        match self {
            Self::Hosts { lab, installation, .. } => {
                let sh = Node::new(&lab.hosts()[index(node)], installation).command("sh");
                Ok(sh.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?)
            }
            Self::Loopback { nodes, .. } => {
                let mut sh = nodes[index(node)].command("sh");
                sh.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
                sh.spawn().map_err(DemoError::system("start sh"))
            }
        }
    }

    /// Starts a node's daemon. The previous one must have exited.
    pub(super) fn start_daemon(&mut self, node: u8) -> Result<(), DemoError> {
        match self {
            Self::Hosts { lab, installation, .. } => {
                Node::new(&lab.hosts()[index(node)], installation).start()?;
            }
            Self::Loopback { nodes, .. } => nodes[index(node)].start(|command| command)?,
        }
        Ok(())
    }

    /// Keeps a loop device open until the machines are removed.
    pub(super) fn retain_device(&mut self, device: File) {
        if let Self::Hosts { devices, .. } = self {
            devices.push(device);
        }
    }

    /// Returns a shell script that runs its arguments on a node, in the same environment as the demo's commands.
    pub(super) fn entry_script(&self, node: u8) -> String {
        let dir = self.node_dir(node);
        let pid = self.lab().map(|lab| lab.hosts()[index(node)].pid().unwrap_or_default());
        let enter = pid.map(|pid| format!("nsenter --target {pid} --all ")).unwrap_or_default();
        let variables = environment(dir).into_iter().filter(|(name, _)| name.starts_with("STEADFAST_"));
        let variables: String = variables.map(|(name, value)| format!("{name}={} ", quote(&value))).collect();
        format!(
            "#!/bin/sh\nexec {enter}env -C {} {variables}PATH={}/bin:\"$PATH\" \"${{@:-sh}}\"\n",
            quote(dir),
            quote(&self.home())
        )
    }

    /// Returns the log of a node's daemon.
    pub(super) fn log(&self, node: u8) -> String {
        match self {
            Self::Hosts { lab, installation, .. } => Node::new(&lab.hosts()[index(node)], installation).log(),
            Self::Loopback { nodes, .. } => nodes[index(node)].log(),
        }
    }
}

/// Returns the name of a node, such as `n1`.
pub(super) fn node_name(node: u8) -> String {
    format!("n{node}")
}

/// Returns the node after `node`, wrapping around.
pub(super) fn next_node(node: u8) -> u8 {
    NODES[usize::from(node) % NODES.len()]
}

/// Returns the two nodes other than `node`.
pub(super) fn other_nodes(node: u8) -> [u8; 2] {
    [next_node(node), next_node(next_node(node))]
}

/// Creates a temporary directory that only this user can access.
pub(super) fn create_private_dir() -> Result<tempfile::TempDir, DemoError> {
    let private = fs::Permissions::from_mode(0o700);
    let dir = tempfile::Builder::new().prefix("steadfast-demo-").permissions(private).tempdir();
    dir.map_err(DemoError::system("create a temporary directory"))
}

/// Quotes a word for the shell.
fn quote(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Returns the environment of every command. It overrides the user's settings, so that no command reaches a real
/// cluster. An empty variable counts as unset.
fn environment(dir: &str) -> Vec<(&'static str, String)> {
    let cleared = ["STEADFAST_SERVER", "STEADFAST_CA", "STEADFAST_API_TOKEN_FILE", "STEADFAST_CLIENT_CERT"];
    let mut environment = vec![
        ("STEADFAST_CONFIG", format!("{dir}/steadfast.toml")),
        ("COLUMNS", super::narrator::COLUMNS.to_string()),
        ("NO_COLOR", "1".to_owned()),
        ("STEADFAST_CLIENT_KEY", String::new()),
    ];
    environment.extend(cleared.map(|name| (name, String::new())));
    environment
}

fn installation(program: &Path, dir: &str, socket: &str) -> Installation {
    Installation {
        working_dir: Some(dir.to_owned()),
        environment: environment(dir),
        ..Installation::in_dir(program, dir, socket)
    }
}

/// Creates `bin/steadfast` in `home`, for the search path of commands.
fn link_program(program: &Path, home: &Path) -> std::io::Result<()> {
    fs::create_dir(home.join("bin"))?;
    std::os::unix::fs::symlink(program, home.join("bin/steadfast"))
}

fn index(node: u8) -> usize {
    usize::from(node) - 1
}
