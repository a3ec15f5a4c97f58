//! The parameters of a share, and the location of its state directory.
//!
//! Client locks and user accounts must be available on the next owner, so they are stored on the same disk as the data.
//! The state directory is next to the shared directory, not inside it, where a client with write access could replace
//! the user database. Only root can read it.

use super::super::params;
use super::nfs;
use confined::Dir;
use resource_api::{Failure, Instance, Outcome};
use std::fmt;
use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The file sharing protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Nfs,
    Smb,
}

impl Protocol {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Nfs => "nfs",
            Self::Smb => "smb",
        }
    }
}

/// An address or network that may access the share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Clients {
    pub(super) address: IpAddr,
    pub(super) prefix_bits: u8,
}

impl Clients {
    /// Parses an address with an optional prefix length. With a prefix length, any address of a network stands for
    /// the whole network.
    fn parse(text: &str) -> Option<Self> {
        let (address, bits) =
            text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let address: IpAddr = address.parse().ok()?;
        let max_bits = if address.is_ipv4() { 32 } else { 128 };
        let prefix_bits = bits.map_or(Ok(max_bits), str::parse).ok()?;
        (prefix_bits <= max_bits).then_some(Self { address, prefix_bits })
    }
}

impl fmt::Display for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix_bits)
    }
}

/// The configuration of a share.
#[derive(Debug, Clone)]
pub(super) struct Share {
    pub(super) protocol: Protocol,
    pub(super) path: PathBuf,
    /// The share name that clients use.
    pub(super) name: String,
    pub(super) listen: SocketAddr,
    pub(super) clients: Vec<Clients>,
    pub(super) read_only: bool,
    /// The `state_directory` parameter, if set.
    state_dir: Option<PathBuf>,
}

/// Some SMB clients do not display longer share names.
const NAME_MAX_BYTES: usize = 80;

/// The directory that holds the state of all shares with the same parent directory.
const STATE_ROOT_DIR: &str = ".steadfast-shares";

/// Section names that have a special meaning for smbd.
const RESERVED_NAMES: [&str; 4] = ["global", "homes", "printers", "ipc$"];

impl Share {
    pub(super) fn from_instance(instance: &Instance) -> Result<Self, Outcome> {
        let protocol = match params::required_string(instance, "protocol")? {
            "nfs" => Protocol::Nfs,
            "smb" => Protocol::Smb,
            _ => return Err(params::invalid_parameter("protocol", "must be \"nfs\" or \"smb\"")),
        };
        let path = parse_dir_path("path", params::required_string(instance, "path")?)?;
        let own_name = path.file_name().and_then(|name| name.to_str());
        let name = match params::optional_string(instance, "share")?.or(own_name) {
            Some(name) if is_valid_share_name(name) => name.to_owned(),
            _ => {
                let why = "is not a valid share name (up to 80 letters, digits, `-`, `_` and `.`); set it \
                           explicitly if the name of the directory is not valid";
                return Err(params::invalid_parameter("share", why));
            }
        };
        let listen = params::required_string(instance, "listen")?.parse().map_err(|_| {
            params::invalid_parameter("listen", "must be an address and port, such as \"10.0.0.100:2049\"")
        })?;
        let clients = params::string_list(instance, "clients")?.iter().map(|text| {
            Clients::parse(text).ok_or_else(|| {
                let why = format!(
                    "contains `{}`, which is not an IP address or a network such as 10.0.0.0/24",
                    text.escape_debug()
                );
                params::invalid_parameter("clients", &why)
            })
        });
        let clients: Vec<Clients> = clients.collect::<Result<_, _>>()?;
        if clients.is_empty() {
            return Err(params::invalid_parameter(
                "clients",
                "is empty; use [\"0.0.0.0/0\", \"::/0\"] to allow all clients",
            ));
        }
        if protocol == Protocol::Nfs && !clients.iter().all(nfs::supports_clients) {
            let why =
                "contains an IPv6 network with a prefix length of 100 to 127, which Ganesha cannot parse";
            return Err(params::invalid_parameter("clients", why));
        }
        let read_only = params::flag(instance, "read_only")?;
        let state = params::optional_string(instance, "state_directory")?;
        let state = state.map(|text| parse_dir_path("state_directory", text)).transpose()?;
        Ok(Self { protocol, path, name, listen, clients, read_only, state_dir: state })
    }

    /// Checks that the shared directory exists, and returns the state directory. Changes nothing, but may block on
    /// disk I/O.
    pub(super) fn resolve_state_dir(&self) -> Result<PathBuf, Outcome> {
        let arguments = |text: String| Outcome::failed(Failure::Arguments, text);
        let displayed = self.path.display();
        let metadata = fs::metadata(&self.path).ok().filter(fs::Metadata::is_dir).ok_or_else(|| {
            arguments(format!(
                "`path`: {displayed} is not a directory on this node; create it, or make the share depend on the \
                 disk that contains it"
            ))
        })?;
        if let Some(state) = &self.state_dir {
            let inside = fs::canonicalize(&self.path).is_ok_and(|path| {
                let there = state.ancestors().find_map(|dir| fs::canonicalize(dir).ok());
                there.is_some_and(|there| there.starts_with(path))
            });
            return match inside {
                true => Err(arguments(format!(
                    "`state_directory`: {} is inside the shared directory, where clients could modify it; use \
                     a directory next to {displayed}",
                    state.display()
                ))),
                false => Ok(state.clone()),
            };
        }
        let beside = self
            .path
            .parent()
            .filter(|parent| fs::metadata(parent).is_ok_and(|parent| parent.dev() == metadata.dev()));
        let beside = beside.ok_or_else(|| {
            arguments(format!(
                "`path`: {displayed} is the root of its file system, so the state that must move with the share \
                 cannot be stored next to it; share a subdirectory, or set `state_directory`"
            ))
        })?;
        let own = format!("{}-{}", self.protocol.as_str(), self.name);
        Ok(beside.join(STATE_ROOT_DIR).join(own))
    }
}

/// Creates the state directory. Its default parent must be private too, or its owner could replace the directory.
pub(super) fn create_state_dir(state: &Path) -> io::Result<Dir> {
    match state.parent().filter(|above| above.ends_with(STATE_ROOT_DIR)) {
        Some(above) => create_private_dir(above)?.ensure_private_dir(state.file_name().unwrap_or_default()),
        None => create_private_dir(state),
    }
}

/// Creates a directory that only root can access, or verifies the owner and mode of an existing one.
pub(super) fn create_private_dir(dir: &Path) -> io::Result<Dir> {
    let (parent, name) = dir.parent().zip(dir.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    Dir::open_or_create(parent, 0o700)?.ensure_private_dir(name)
}

/// Validates a directory path. Rejects characters, such as `%`, that are special in the servers' configurations.
fn parse_dir_path(parameter: &str, text: &str) -> Result<PathBuf, Outcome> {
    let bad = text.chars().find(|c| c.is_control() || matches!(c, '"' | '\\' | '%'));
    if let Some(bad) = bad {
        let why = format!(
            "contains `{}`, which cannot be used in the server configuration; use a path without that character",
            bad.escape_debug()
        );
        return Err(params::invalid_parameter(parameter, &why));
    }
    match Path::new(text).is_absolute() && text.trim() == text && text != "/" {
        true => Ok(text.into()),
        false => Err(params::invalid_parameter(
            parameter,
            "must be an absolute directory path, such as \"/srv/data/projects\"",
        )),
    }
}

fn is_valid_share_name(name: &str) -> bool {
    let good = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    (1..=NAME_MAX_BYTES).contains(&name.len())
        && name.bytes().all(good)
        && !name.starts_with('.')
        && !RESERVED_NAMES.contains(&name.to_ascii_lowercase().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{lchown, symlink};

    #[test]
    #[ignore = "cargo xtask test"]
    fn state_directory_is_not_created_through_a_link_of_another_user() {
        let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let link = dir.path().join("link");
        let state = link.join(STATE_ROOT_DIR).join("nfs-projects");
        symlink(other.path(), &link).and_then(|()| lchown(&link, Some(65_534), None)).unwrap();
        assert!(create_state_dir(&state).is_err() && other.path().read_dir().unwrap().next().is_none());
        lchown(&link, Some(0), None).unwrap();
        assert!(create_state_dir(&state).is_ok() && state.is_dir());
    }
}
