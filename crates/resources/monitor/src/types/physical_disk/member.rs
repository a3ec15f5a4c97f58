//! The reservation keys of the cluster's nodes, and what a disk's registrations mean for this node.
//!
//! A key consists of the cluster ID and the node number, so it is the same after a restart. A node preempts only the
//! keys of other nodes of its own cluster, and never touches a disk that another cluster has reserved.

use model::ClusterId;
use reservations::{Key, Registrations};
use resource_api::Cluster;
use std::collections::BTreeMap;

/// This node's reservation key, and the data needed to map other keys to nodes.
pub(super) struct Member {
    pub(super) own_key: Key,
    cluster_mark: u32,
    names: BTreeMap<u32, String>,
    /// The numbers of the nodes that are online.
    online: Vec<u32>,
}

/// The meaning of a mounted disk's registrations.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RegistrationStatus {
    Ours,
    /// The disk is not reserved, and this node had no reservation.
    Free,
    /// Another cluster holds the reservation, and this node had none.
    Foreign(Key),
    /// Another node may have written to the disk. Contains a phrase that follows the device name.
    Lost(String),
}

impl Member {
    pub(super) fn new(cluster: &Cluster, node: &str) -> Option<Self> {
        let cluster_mark = cluster_key_prefix(cluster.reserves_disks?);
        let number = |number: u64| u32::try_from(number).ok().filter(|number| *number > 0);
        let members =
            cluster.nodes.iter().filter_map(|member| Some((number(member.number)?, member.name.clone())));
        let names: BTreeMap<u32, String> = members.collect();
        let own = names.iter().find(|(_, name)| *name == node).map(|(number, _)| *number)?;
        let online = cluster
            .nodes
            .iter()
            .filter(|member| member.online)
            .filter_map(|member| number(member.number))
            .collect();
        Some(Self { own_key: Key::new(cluster_mark, own), cluster_mark, names, online })
    }

    /// Whether a node of this cluster that is down or evicted holds the reservation. An online node is not preempted
    /// for a partition, because that would abort its writes to the other partitions.
    pub(super) fn is_abandoned(&self, found: &Registrations) -> bool {
        let holder = found.holder.and_then(|holder| holder.key.node_number(self.cluster_mark));
        holder.is_some_and(|number| !self.online.contains(&number))
    }

    /// Whether `key` belongs to another current or former node of this cluster.
    pub(super) fn is_peer_key(&self, key: Key) -> bool {
        key != self.own_key && key.node_number(self.cluster_mark).is_some()
    }

    /// Whether `key` belongs to a node that has left this cluster. That may be this node, before it joined again.
    pub(super) fn is_former_key(&self, key: Key) -> bool {
        key.node_number(self.cluster_mark).is_some_and(|number| !self.names.contains_key(&number))
    }

    /// Describes the owner of a key.
    pub(super) fn describe_owner(&self, key: Key) -> String {
        match key.node_number(self.cluster_mark) {
            Some(number) => match self.names.get(&number) {
                Some(name) => name.clone(),
                None => format!("node {number}, which has left the cluster,"),
            },
            None => format!("key {key}, which does not belong to this cluster,"),
        }
    }

    pub(super) fn evaluate_registrations(
        &self,
        found: &Registrations,
        is_recorded: bool,
    ) -> RegistrationStatus {
        match found.holder {
            Some(holder) if holder.key == self.own_key => RegistrationStatus::Ours,
            Some(holder) if is_recorded || self.is_peer_key(holder.key) => RegistrationStatus::Lost(format!(
                "is now reserved by another node: {} has taken it",
                self.describe_owner(holder.key)
            )),
            Some(holder) => RegistrationStatus::Foreign(holder.key),
            None if is_recorded => RegistrationStatus::Lost(
                "is no longer reserved for this node, because another node held it in the meantime or the \
                 reservation was removed; restart the resource to mount it again"
                    .to_owned(),
            ),
            None => RegistrationStatus::Free,
        }
    }

    /// Whether another node of this cluster is registered.
    pub(super) fn has_peer(&self, found: &Registrations) -> bool {
        found.keys.iter().any(|key| self.is_peer_key(*key))
    }
}

/// Returns the first 32 bits of the cluster ID, which are part of every key.
fn cluster_key_prefix(cluster: ClusterId) -> u32 {
    let [a, b, c, d, ..] = cluster.0;
    u32::from_be_bytes([a, b, c, d])
}

#[cfg(test)]
mod tests {
    use super::*;
    use reservations::ReservationHolder;
    use resource_api::cluster::ClusterNode;

    fn member(node: &str) -> Option<Member> {
        let node_of = |number, name: &str| ClusterNode { name: name.to_owned(), online: true, number };
        let cluster = Cluster {
            nodes: vec![node_of(1, "n1"), node_of(3, "n2"), node_of(0, "untold")],
            reserves_disks: Some(ClusterId([7; 16])),
            ..Cluster::single_node("n1")
        };
        Member::new(&cluster, node)
    }

    #[test]
    fn each_node_has_unique_key_that_identifies_it() {
        let (n1, n2) = (member("n1").unwrap(), member("n2").unwrap());
        assert_eq!(n1.own_key, Key(0x0707_0707_0000_0001));
        assert_eq!(n1.describe_owner(n2.own_key), "n2");
        assert!(n1.is_peer_key(n2.own_key) && n2.is_peer_key(n1.own_key) && !n1.is_peer_key(n1.own_key));
        let (former, foreign) = (Key::new(0x0707_0707, 2), Key(9));
        assert!(n1.is_peer_key(former) && !n1.is_peer_key(foreign));
        assert!(
            n1.describe_owner(former).contains("node 2, which has left"),
            "{}",
            n1.describe_owner(former)
        );
    }

    #[test]
    fn partitioned_disk_is_preempted_only_from_lost_node() {
        let mut n1 = member("n1").unwrap();
        let held =
            |key| Registrations { keys: [key].into(), holder: Some(ReservationHolder { key, kind: 5 }) };
        let (n2, evicted) = (member("n2").unwrap().own_key, Key::new(0x0707_0707, 2));
        assert!(n1.is_abandoned(&held(evicted)));
        for registrations in [held(n2), held(Key(9)), Registrations::default()] {
            assert!(!n1.is_abandoned(&registrations), "{registrations:?}");
        }
        n1.online = vec![1];
        assert!(n1.is_abandoned(&held(n2)));
    }

    #[test]
    fn key_requires_cluster_and_node_number() {
        assert!(member("untold").is_none());
        assert!(member("n9").is_none());
        assert!(Member::new(&Cluster::single_node("n1"), "n1").is_none());
    }

    #[test]
    fn lost_reservation_is_distinguished_from_never_taken() {
        let n1 = member("n1").unwrap();
        let held =
            |key| Registrations { keys: [key].into(), holder: Some(ReservationHolder { key, kind: 5 }) };
        let (n2, foreign, free) = (member("n2").unwrap().own_key, Key(9), Registrations::default());
        assert_eq!(n1.evaluate_registrations(&held(n1.own_key), true), RegistrationStatus::Ours);
        assert_eq!(n1.evaluate_registrations(&free, false), RegistrationStatus::Free);
        assert_eq!(n1.evaluate_registrations(&held(foreign), false), RegistrationStatus::Foreign(foreign));
        for (found, is_recorded, expected) in [
            (held(n2), true, "n2 has taken it"),
            (held(n2), false, "n2 has taken it"),
            (held(foreign), true, "key 0x9"),
            (free, true, "another node held it in the meantime"),
        ] {
            let RegistrationStatus::Lost(why) = n1.evaluate_registrations(&found, is_recorded) else {
                panic!("{found:?}")
            };
            assert!(why.contains(expected), "{why}");
        }
    }
}
