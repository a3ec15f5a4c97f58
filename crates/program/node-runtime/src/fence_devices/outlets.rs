//! Detects a device that switches the same outlet as a device of another node.
//!
//! Nothing shows which of the two files is right. Using the wrong one would power off a healthy node, possibly this
//! one, and confirm the fence of a node that still runs. Neither device is therefore used.

use super::error::FencingError;
use fencing::Device;
use model::stored::ClusterState;
use model::{AbsolutePath, NodeId, NodeName};
use std::collections::BTreeSet;

/// Starts the identifier of an outlet that has a network address.
const ADDRESSED: &str = "net:";

/// The identifiers of a device's outlets. They are hashed, because the options of a custom agent may contain a secret.
pub(super) fn identifiers(device: &Device) -> BTreeSet<String> {
    let identifier = |outlet: fencing::OutletIdentity| {
        let digest = blake3::hash(outlet.options.as_bytes()).to_hex();
        format!("{}{:.16}", if outlet.has_address { ADDRESSED } else { "local:" }, digest.as_str())
    };
    device.outlet_identities().into_iter().map(identifier).collect()
}

/// An outlet of a node's device.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Outlet {
    identifier: String,
    node: NodeId,
    name: NodeName,
    path: AbsolutePath,
}

/// The outlets of all nodes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct KnownOutlets(BTreeSet<Outlet>);

impl KnownOutlets {
    /// The outlets that the other nodes have recorded. A node need not have the files of its own devices.
    pub(super) fn recorded(state: &ClusterState, me: Option<NodeId>) -> Self {
        let mut known = Self::default();
        for (id, member) in &state.nodes {
            for path in state.spec.fence_devices(&member.name) {
                let device = state.fencing.get(id).and_then(|record| record.devices.get(path));
                let checks = device.into_iter().flat_map(|device| &device.checks);
                let identifiers =
                    checks.filter(|(by, _)| Some(**by) != me).flat_map(|(_, check)| &check.outlets);
                known.add(*id, &member.name, path, identifiers.cloned().collect());
            }
        }
        known
    }

    /// The recorded outlets, and those in this node's device files.
    pub(crate) async fn gather(state: &ClusterState, me: Option<NodeId>) -> Self {
        let mut known = Self::recorded(state, me);
        for (id, member) in &state.nodes {
            for path in state.spec.fence_devices(&member.name) {
                if super::describes(state, me, *id, path)
                    // The check of that device reports an unreadable file.
                    && let Ok(device) = Device::read(path.as_path()).await
                {
                    known.add(*id, &member.name, path, identifiers(&device));
                }
            }
        }
        known
    }

    fn add(&mut self, node: NodeId, name: &NodeName, path: &AbsolutePath, identifiers: BTreeSet<String>) {
        let outlet = |identifier| Outlet { identifier, node, name: name.clone(), path: path.clone() };
        self.0.extend(identifiers.into_iter().map(outlet));
    }

    /// Fails if the device of node `id` switches an outlet of another node.
    pub(crate) fn require_unique(
        &self,
        id: NodeId,
        path: &AbsolutePath,
        device: &Device,
    ) -> Result<(), FencingError> {
        let own = identifiers(device);
        // Two nodes may have identical files under one path, each for a device that is attached locally.
        let is_same = |other: &&Outlet| {
            own.contains(&other.identifier)
                && (other.path != *path || other.identifier.starts_with(ADDRESSED))
        };
        match self.0.iter().filter(|other| other.node != id).find(is_same) {
            Some(other) => Err(FencingError::SharedOutlet {
                path: path.clone(),
                node: other.name.clone(),
                other: other.path.clone(),
            }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the device `/a` of node 2 is refused if node `of` has one with the same contents at `path`.
    fn is_refused(text: &str, of: u64, path: &str) -> bool {
        let (device, mut known) = (Device::parse(text).unwrap(), KnownOutlets::default());
        known.add(NodeId(of), &"n1".parse().unwrap(), &path.parse().unwrap(), identifiers(&device));
        known.require_unique(NodeId(2), &"/a".parse().unwrap(), &device).is_err()
    }

    #[test]
    fn outlet_of_another_node_is_refused() {
        let (bmc, serial) = ("agent=fence_ipmilan\nip=10.0.9.1", "agent=fence_a\nplug=1");
        assert!(is_refused(bmc, 1, "/b") && is_refused(bmc, 1, "/a") && is_refused(serial, 1, "/b"));
        assert!(!is_refused(bmc, 2, "/b") && !is_refused(serial, 1, "/a"));
    }
}
