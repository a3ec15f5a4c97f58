//! Identifies the machine that provides a location, so that the caller can tell whether it is one of the nodes.

use crate::storage::Backend;
use crate::{StorageError, VoteStorage};
use std::net::IpAddr;
use tokio::time::Instant;

/// The file systems that only one machine can mount.
const LOCAL_FILE_SYSTEMS: [&str; 10] =
    ["ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "bcachefs", "tmpfs", "overlay"];

/// The machine that provides a location to this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Server {
    /// An object store, its proxy, or an NFS or SMB server.
    Addresses(Vec<IpAddr>),
    /// The directory is on a local file system of this machine.
    LocalFileSystem,
    /// A shared disk, or a file system without a single server.
    Unidentified,
}

impl Server {
    /// Interprets a line of the mount table. The NFS and SMB clients show the server in the option `addr`.
    pub(crate) fn of_mount(entry: &str) -> Self {
        let mut fields = entry.split_once(" - ").map_or("", |(_, rest)| rest).split(' ');
        let (kind, options) = (fields.next().unwrap_or_default(), fields.nth(1).unwrap_or_default());
        let address = options
            .split(',')
            .find_map(|option| option.strip_prefix("addr=")?.split('%').next()?.parse().ok());
        match address {
            Some(address) => Self::Addresses(vec![address]),
            None if LOCAL_FILE_SYSTEMS.contains(&kind) => Self::LocalFileSystem,
            None => Self::Unidentified,
        }
    }
}

impl VoteStorage {
    /// Identifies the server. Call it after a successful access, which has resolved the host name of an object store.
    pub async fn server(&self, deadline: Instant) -> Result<Server, StorageError> {
        match &self.backend {
            Backend::Directory(directory) => {
                self.with_deadline(deadline, async { directory.server(self.acquire_permit().await?).await })
                    .await
            }
            Backend::Object(store) => Ok(Server::Addresses(store.server_addresses())),
            Backend::Disk(_) => Ok(Server::Unidentified),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_of_a_directory_follows_from_its_mount() {
        let at = |address: &str| Server::Addresses(vec![address.parse().unwrap()]);
        for (mount, expected) in [
            ("nfs4 nas:/votes rw,vers=4.2,clientaddr=10.0.0.2,addr=10.0.0.1", at("10.0.0.1")),
            ("nfs nas:/votes rw,mountaddr=10.0.0.7,addr=fe80::1%eth0", at("fe80::1")),
            ("cifs //nas/a\\040b rw,addr=fd00:0000:0000:0000:0000:0000:0000:0001,soft", at("fd00::1")),
            ("xfs /dev/sda1 rw", Server::LocalFileSystem),
            ("gfs2 /dev/sdb rw", Server::Unidentified),
            ("", Server::Unidentified),
        ] {
            assert_eq!(
                Server::of_mount(&format!("61 22 0:52 / /mnt rw shared:1 - {mount}")),
                expected,
                "{mount}"
            );
        }
    }
}
