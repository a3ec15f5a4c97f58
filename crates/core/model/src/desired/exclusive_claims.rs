//! IP addresses and disks that only one resource in the cluster may use. They are identified by value, independently of
//! the name of the resource.

use super::{Exclusive, ResourceSpec, Value, device_path};
use crate::Network;
use crate::catalogue::ClaimRule;
use std::fmt;
use std::net::IpAddr;

/// An address or disk that only one resource in the cluster may use.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExclusiveClaim {
    /// An IP address.
    Address(IpAddr),
    /// A disk, by its path.
    Disk(String),
}

impl fmt::Display for ExclusiveClaim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "address {address}"),
            Self::Disk(path) => write!(f, "disk {path}"),
        }
    }
}

impl ResourceSpec {
    /// The address or disk that the resource claims cluster-wide, with the name of the parameter that specifies it.
    pub fn exclusive_claim(&self) -> Option<(&'static str, ExclusiveClaim)> {
        let text = |key: &'static str| match self.parameters.get(key) {
            Some(Value::Text(text)) => Some(text.as_str()),
            _ => None,
        };
        match self.kind.facts().claim? {
            ClaimRule::Address(key) => Some((key, ExclusiveClaim::Address(address(text(key)?)?))),
            ClaimRule::Disk(key) => Some((key, ExclusiveClaim::Disk(normalize_path(text(key)?)))),
            ClaimRule::DiskUnlessShared(key) => {
                let is_shared = self.exclusive == Exclusive::None
                    || text("fstype").is_some_and(|kind| SHARED_FILE_SYSTEMS.contains(&kind))
                    || text("options").is_some_and(|options| {
                        options.split(',').any(|option| SHAREABLE_MOUNT_OPTIONS.contains(&option))
                    });
                text(key).filter(|_| !is_shared).and_then(disk).map(|disk| (key, disk))
            }
        }
    }
}

impl ResourceSpec {
    /// Whether one can replace the other without a restart: the type and the parameters that need one are equal.
    pub fn runs_like(&self, other: &Self) -> bool {
        self.has_same_definition(other) && self.policy.instance_name == other.policy.instance_name
    }

    fn has_same_definition(&self, other: &Self) -> bool {
        self.kind == other.kind && self.restart_parameters().eq(other.restart_parameters())
    }

    /// Whether two resources are duplicates, regardless of their names: they claim the same disk or address, or have
    /// the same type and parameters. Resources with `exclusive = "none"` are never duplicates.
    pub fn is_duplicate_of(&self, other: &Self) -> bool {
        if self.exclusive == Exclusive::None || other.exclusive == Exclusive::None {
            return false;
        }
        let things = (self.exclusive_claim(), other.exclusive_claim());
        match things {
            (Some((_, claim)), Some((_, other))) => claim == other,
            (None, None) => self.has_same_definition(other),
            _ => false,
        }
    }
}

/// File system types that several nodes can mount at the same time.
const SHARED_FILE_SYSTEMS: [&str; 12] =
    ["gfs2", "ocfs2", "nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "lustre", "gpfs", "none", "tmpfs"];

/// Mount options that make multiple mounts safe: read-only and bind mounts.
const SHAREABLE_MOUNT_OPTIONS: [&str; 3] = ["ro", "bind", "rbind"];

fn address(text: &str) -> Option<IpAddr> {
    text.parse().or_else(|_| text.parse::<Network>().map(|network| network.address)).ok()
}

/// Parses a block device; `None` for a network export or a directory.
fn disk(text: &str) -> Option<ExclusiveClaim> {
    let path = device_path(text).unwrap_or_else(|| text.to_owned());
    path.starts_with("/dev/").then(|| ExclusiveClaim::Disk(normalize_path(&path)))
}

/// Removes repeated and trailing slashes from a path.
pub fn normalize_path(path: &str) -> String {
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    format!("/{}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicates_are_detected_regardless_of_name() {
        let resource = |name: &str, kind: &str, exclusive: &str, address: &str| -> ResourceSpec {
            let text = format!(
                r#"{{"name": "{name}", "type": "{kind}", "exclusive": "{exclusive}", "parameters": {{"address": "{address}"}}}}"#
            );
            serde_json::from_str(&text).unwrap()
        };
        let vip = resource("a", "ip-address", "gate", "10.0.0.9/24");
        assert!(vip.is_duplicate_of(&resource("b", "ip-address", "gate", "10.0.0.9/16")));
        assert!(!vip.is_duplicate_of(&resource("a", "ip-address", "gate", "10.0.0.8/24")));
        let unit = resource("a", "systemd:nginx", "process", "");
        assert!(unit.is_duplicate_of(&resource("b", "systemd:nginx", "process", "")));
        assert!(!unit.is_duplicate_of(&resource("b", "systemd:apache2", "process", "")));
        assert!(
            !unit.is_duplicate_of(&resource("b", "systemd:nginx", "none", "")),
            "duplicates are tolerated"
        );
    }

    #[test]
    fn claims_are_derived_from_type_and_parameters() {
        for (kind, parameters, thing) in [
            ("ip-address", r#"{"address": "10.0.0.9/24"}"#, "address 10.0.0.9"),
            ("ocf:heartbeat:IPaddr2", r#"{"ip": "10.0.0.9"}"#, "address 10.0.0.9"),
            ("physical-disk", r#"{"device": "/dev//sdb/"}"#, "disk /dev/sdb"),
            ("ocf:heartbeat:Filesystem", r#"{"device": "/dev/sdb", "fstype": "ext4"}"#, "disk /dev/sdb"),
            ("ocf:heartbeat:Filesystem", r#"{"device": "/dev/sdb", "fstype": "gfs2"}"#, ""),
            ("ocf:heartbeat:Filesystem", r#"{"device": "server:/export"}"#, ""),
            ("process", "{}", ""),
        ] {
            let text = format!(
                r#"{{"name": "a", "type": "{kind}", "exclusive": "process", "parameters": {parameters}}}"#
            );
            let resource: ResourceSpec = serde_json::from_str(&text).unwrap();
            let found = resource.exclusive_claim().map(|(_, thing)| thing.to_string()).unwrap_or_default();
            assert_eq!(found, thing, "{text}");
        }
    }
}
