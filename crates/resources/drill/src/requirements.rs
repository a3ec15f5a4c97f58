//! Checks the requirements of a start on the real node. A requirement that cannot be checked counts as met.

use crate::footprint::Scan;
use crate::mount_table::MountTable;
use netlink::route::{self, Address, Link};
use netlink::{Protocol, Socket};
use resource_api::drill::Requirement;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// One look at the node.
pub struct Inspection {
    mounts: MountTable,
    network: Option<(Vec<Link>, Vec<Address>)>,
    scan: Scan,
}

impl Inspection {
    /// Paths below `cluster_mounts`, below `/run` and on network file systems are never accessed.
    pub fn new(cluster_mounts: &BTreeSet<PathBuf>) -> Self {
        let mounts = match std::fs::read("/proc/self/mounts") {
            Ok(table) => MountTable::parse(&String::from_utf8_lossy(&table), cluster_mounts),
            // Any path may be on a network file system.
            Err(_) => MountTable::parse("", &BTreeSet::from(["/".into()])),
        };
        let network = || -> std::io::Result<_> {
            let mut socket = Socket::open(Protocol::Route)?;
            let addresses = route::dump_addresses(&mut socket, None)?;
            Ok((route::list_links(&mut socket)?, addresses.iter().filter_map(Address::parse).collect()))
        };
        Self { mounts, network: network().ok(), scan: Scan::default() }
    }

    /// Describes why a requirement is not met. The caller looks up users, which may need another process.
    pub fn find_fault(&mut self, requirement: &Requirement) -> Option<String> {
        match requirement {
            Requirement::User(_) => None,
            Requirement::Port(address) => self.scan.port_obstacle(*address),
            Requirement::Program(path) | Requirement::Path(path) => match self.resolve(path)?.metadata() {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                    Some(format!("{} does not exist", path.display()))
                }
                Ok(file) if matches!(requirement, Requirement::Program(_)) && file.mode() & 0o111 == 0 => {
                    Some(format!("{} is not executable", path.display()))
                }
                _ => None,
            },
            Requirement::Interface(name) => {
                let link = self.network.as_ref()?.0.iter().find(|link| link.has_name(name));
                link.map_or_else(|| Some(format!("there is no interface {name}")), link_fault)
            }
            Requirement::Subnet(ip, prefix_len) => {
                let is_near = |own: &Address| own.shares_network(*ip, *prefix_len);
                let (links, addresses) = self.network.as_ref()?;
                let is_in_network =
                    |link: &&Link| addresses.iter().any(|it| it.index == link.index && is_near(it));
                // `None` sorts first, so one interface that works is enough.
                let fault = links.iter().filter(is_in_network).map(link_fault).min();
                fault.unwrap_or_else(|| {
                    Some(format!("no interface has an address in the network of {ip}/{prefix_len}"))
                })
            }
        }
    }

    /// Whether a path is on one of this node's own disks, and not on a disk of the cluster or a network file system.
    pub fn is_on_local_disk(&self, path: &Path) -> bool {
        self.resolve(path).is_some()
    }

    /// The same for a path whose directory is on one, without following a link at its end.
    pub fn has_local_name(&self, path: &Path) -> bool {
        self.mounts.is_copied(path)
    }

    /// Follows the symbolic links of a path. Returns `None` as soon as it leaves the local file systems.
    pub fn resolve(&self, path: &Path) -> Option<PathBuf> {
        self.mounts.resolve(path)
    }
}

fn link_fault(link: &Link) -> Option<String> {
    (!link.is_up || !link.has_carrier).then(|| format!("interface {} is down or has no carrier", link.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_on_a_cluster_disk_is_not_missing_even_through_a_link() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        std::os::unix::fs::symlink("disk/data", at("link")).unwrap();
        std::os::unix::fs::symlink("loop", at("loop")).unwrap();
        std::fs::write(at("plain"), "").unwrap();
        let mounts = MountTable::parse("", &[at("disk")].into());
        let mut inspection = Inspection { mounts, network: None, scan: Scan::default() };
        let mut fault = |name| inspection.find_fault(&Requirement::Program(at(name)));
        assert_eq!([fault("disk/run"), fault("link/run"), fault("loop")], [None, None, None]);
        assert!(fault("other/run").unwrap().ends_with("other/run does not exist"));
        assert!(fault("plain").unwrap().ends_with("plain is not executable"));
    }

    #[test]
    fn loopback_is_found_and_other_networks_are_not() {
        let mut inspection = Inspection::new(&BTreeSet::new());
        let mut is_met = |requirement| inspection.find_fault(&requirement).is_none();
        assert!(
            is_met(Requirement::Interface("lo".into())) && !is_met(Requirement::Interface("none0".into()))
        );
        assert!(is_met(Requirement::Subnet([127, 9, 9, 9].into(), 24)));
        assert!(!is_met(Requirement::Subnet([240, 9, 9, 9].into(), 24)));
    }
}
