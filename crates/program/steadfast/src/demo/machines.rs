//! The machines of the demo: hosts made of namespaces, or daemons on loopback addresses.

use super::DemoError;
use super::hosts::Hosts;
use super::loopback::Loopback;
use lab::Lab;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, Output};

/// The numbers of the nodes. Three is the smallest cluster that survives the loss of any node.
pub(super) const NODES: [u8; 3] = [1, 2, 3];

/// The number of the client host, which is not a cluster member. It exists only in a lab.
pub(super) const CLIENT: u8 = 4;

/// The simulated machines.
pub(super) enum Machines {
    /// Hosts made of namespaces.
    Hosts(Hosts),
    /// Daemons on loopback addresses.
    Loopback(Loopback),
}

impl Machines {
    /// Creates hosts if possible, otherwise loopback daemons. Also returns a description for the user.
    pub(super) fn create() -> Result<(Self, String), DemoError> {
        match Lab::supported() {
            Ok(()) => Ok((
                Self::Hosts(Hosts::create()?),
                "Three nodes (n1, n2, n3) and a client run in namespaces on this machine, each with its own \
                 disk and addresses. All commands and their output are real."
                    .to_owned(),
            )),
            Err(reason) => {
                let loopback = Loopback::create()?;
                let text = format!(
                    "Three nodes (n1, n2, n3) run as daemons on loopback addresses, because namespaces are not \
                     available ({reason}). All commands and their output are real. The files are in {}.",
                    loopback.home().display()
                );
                Ok((Self::Loopback(loopback), text))
            }
        }
    }

    /// Returns the lab, if the machines are hosts.
    pub(super) fn lab(&self) -> Option<&Lab> {
        match self {
            Self::Hosts(hosts) => Some(hosts.lab()),
            Self::Loopback(_) => None,
        }
    }

    /// Returns a node's IP address on each of the two networks.
    pub(super) fn addresses(&self, node: u8) -> [String; 2] {
        match self {
            Self::Hosts(hosts) => hosts.addresses(node),
            Self::Loopback(_) => Loopback::addresses(node),
        }
    }

    /// Returns the port on which all nodes listen.
    pub(super) fn port(&self) -> u16 {
        match self {
            Self::Hosts(_) => super::hosts::PORT,
            Self::Loopback(loopback) => loopback.port(),
        }
    }

    /// Returns a node's working directory, which contains `steadfast.toml` and `data`.
    pub(super) fn node_dir(&self, node: u8) -> String {
        match self {
            Self::Hosts(_) => super::hosts::NODE_DIR.to_owned(),
            Self::Loopback(loopback) => loopback.node_dir(node).display().to_string(),
        }
    }

    /// Returns the path of the daemon's socket. On a host it is in /run, which is empty after a power failure.
    pub(super) fn socket(&self, node: u8) -> String {
        match self {
            Self::Hosts(_) => "/run/steadfast.sock".to_owned(),
            Self::Loopback(_) => format!("{}/socket", self.node_dir(node)),
        }
    }

    /// Writes a file into a node's working directory.
    pub(super) fn write_file(&self, node: u8, name: &str, text: &str) -> Result<(), DemoError> {
        match self {
            Self::Hosts(hosts) => hosts.write_file(node, name, text),
            Self::Loopback(loopback) => loopback.write_file(node, name, text),
        }
    }

    /// Runs a shell command on a node and waits for it; see [`Self::spawn_shell`].
    pub(super) fn shell(&self, node: u8, line: &str, input: &str) -> Result<Output, DemoError> {
        let mut child = self.spawn_shell(node, line)?;
        if let Some(mut stdin) = child.stdin.take() {
            // A command that reads no input may have exited already.
            let _ = stdin.write_all(input.as_bytes());
        }
        child.wait_with_output().map_err(DemoError::system("wait for a command"))
    }

    /// Starts a shell command in a node's working directory, with `steadfast` in the search path. Standard input and
    /// output are pipes, and standard error is redirected to standard output.
    pub(super) fn spawn_shell(&self, node: u8, line: &str) -> Result<Child, DemoError> {
        match self {
            Self::Hosts(hosts) => hosts.spawn_shell(node, line),
            Self::Loopback(loopback) => loopback.spawn_shell(node, line),
        }
    }

    /// Starts a node's daemon. The previous one must have exited.
    pub(super) fn start_daemon(&mut self, node: u8) -> Result<(), DemoError> {
        match self {
            Self::Hosts(hosts) => hosts.start_daemon(node),
            Self::Loopback(loopback) => loopback.start_daemon(node),
        }
    }

    /// Keeps a loop device open until the machines are removed.
    pub(super) fn retain_device(&mut self, device: std::fs::File) {
        if let Self::Hosts(hosts) = self {
            hosts.devices.push(device);
        }
    }

    /// Returns a shell script that runs its arguments on a node, in the same environment as the demo's commands.
    pub(super) fn entry_script(&self, node: u8) -> String {
        let dir = self.node_dir(node);
        let (enter, home) = match self {
            Self::Hosts(hosts) => {
                let pid = hosts.lab().hosts()[usize::from(node) - 1].pid().unwrap_or_default();
                (format!("nsenter --target {pid} --all "), dir.clone())
            }
            Self::Loopback(loopback) => (String::new(), loopback.home().display().to_string()),
        };
        let variables = environment(&dir).into_iter().filter(|(name, _)| name.starts_with("STEADFAST_"));
        let variables: String = variables.map(|(name, value)| format!("{name}={} ", quote(&value))).collect();
        format!(
            "#!/bin/sh\nexec {enter}env -C {} {variables}PATH={}/bin:\"$PATH\" \"${{@:-sh}}\"\n",
            quote(&dir),
            quote(&home)
        )
    }

    /// Returns the log of a node's daemon.
    pub(super) fn log(&self, node: u8) -> String {
        match self {
            Self::Hosts(hosts) => hosts.log(node),
            Self::Loopback(loopback) => loopback.log(node),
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
    let private = std::fs::Permissions::from_mode(0o700);
    let dir = tempfile::Builder::new().prefix("steadfast-demo-").permissions(private).tempdir();
    dir.map_err(DemoError::system("create a temporary directory"))
}

/// Quotes a word for the shell.
fn quote(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Returns the environment of every command. It overrides the user's settings, so that no command reaches a real
/// cluster. An empty variable counts as unset.
pub(super) fn environment(dir: &str) -> Vec<(&'static str, String)> {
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

/// Returns the path of this program, which the nodes also run.
pub(super) fn current_program() -> Result<std::path::PathBuf, DemoError> {
    std::env::current_exe().map_err(DemoError::system("find the running program"))
}
