//! The location of a node's program and files, and the node configuration that follows from it.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::PathBuf;

/// The port of every node on a host.
pub const PORT: u16 = 7400;

/// The default path of the daemon's local socket.
pub const SOCKET: &str = "/run/steadfast/steadfast.sock";

/// The program `steadfast`, its files and its environment on a node.
pub struct Installation {
    pub program: PathBuf,
    /// The directory that contains `steadfast.toml` and `data`. `None` selects the paths of the package.
    pub dir: Option<String>,
    /// `None` selects [`SOCKET`].
    pub socket: Option<String>,
    /// The working directory of the daemon and of all commands.
    pub working_dir: Option<String>,
    /// Additional variables for the daemon and for all commands.
    pub environment: Vec<(&'static str, String)>,
}

impl Installation {
    /// Uses the paths of the package.
    pub fn packaged(program: impl Into<PathBuf>) -> Self {
        Self { program: program.into(), dir: None, socket: None, working_dir: None, environment: Vec::new() }
    }

    /// Keeps the node's files in `dir`. Hosts see the disk of this machine, which may have a real installation.
    pub fn in_dir(program: impl Into<PathBuf>, dir: &str, socket: &str) -> Self {
        Self { dir: Some(dir.to_owned()), socket: Some(socket.to_owned()), ..Self::packaged(program) }
    }

    /// The directory that contains the node configuration.
    pub fn config_dir(&self) -> &str {
        self.dir.as_deref().unwrap_or("/etc/steadfast")
    }

    pub fn config_path(&self) -> String {
        format!("{}/steadfast.toml", self.config_dir())
    }

    pub fn socket_path(&self) -> &str {
        self.socket.as_deref().unwrap_or(SOCKET)
    }
}

/// A node configuration. It is displayed as TOML, to which callers may append keys; `{:#}` aligns the values.
pub struct NodeConfig<'a> {
    pub name: &'a str,
    pub installation: &'a Installation,
    pub networks: [Ipv4Addr; 2],
    pub port: u16,
}

impl NodeConfig<'_> {
    /// The listen address, which is on the first network.
    pub fn address(&self) -> SocketAddrV4 {
        SocketAddrV4::new(self.networks[0], self.port)
    }
}

impl fmt::Display for NodeConfig<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = if f.alternate() { "networks".len() } else { 0 };
        let mut line = |key: &str, value: &dyn fmt::Debug| writeln!(f, "{key:width$} = {value:?}");
        line("node", &self.name)?;
        if let Some(dir) = &self.installation.dir {
            line("data_dir", &format!("{dir}/data"))?;
        }
        if let Some(socket) = &self.installation.socket {
            line("socket", socket)?;
        }
        line("listen", &self.address().to_string())?;
        line("networks", &self.networks.map(|address| address.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// End-to-end tests edit this text, and expect errors at its lines and columns.
    #[test]
    fn node_configuration_has_a_fixed_layout() {
        let installation = &Installation::in_dir("steadfast", "/a", "/b");
        let networks = lab::Network::ALL.map(|network| network.ipv4(1));
        let config = NodeConfig { name: "n1", installation, networks, port: PORT };
        let networks = "networks = [\"10.99.0.1\", \"10.99.1.1\"]\n";
        let start = "node = \"n1\"\ndata_dir = \"/a/data\"\nsocket = \"/b\"\nlisten = \"10.99.0.1:7400\"\n";
        assert_eq!(config.to_string(), [start, networks].concat());

        let config = NodeConfig { installation: &Installation::packaged("steadfast"), ..config };
        assert_eq!(
            format!("{config:#}"),
            ["node     = \"n1\"\nlisten   = \"10.99.0.1:7400\"\n", networks].concat()
        );
    }
}
