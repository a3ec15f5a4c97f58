//! Failover conditions: the facts that only matter once a node is lost.
//!
//! Plans for the present ignore them. Hypotheses use them to decide whether the survivors keep quorum, and when they
//! may take over.

use model::{GroupName, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The conditions that a failover would meet now. The default means that they are unknown, as in offline planning.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailoverConditions {
    /// The nodes that vote. If empty, every member is assumed to vote.
    pub voters: BTreeSet<NodeName>,
    /// Voters that run their groups but have only partial contact with the leader. Their votes are not counted.
    pub impaired: BTreeSet<NodeName>,
    /// The witness or other tiebreaker, if it is a voter now.
    pub tiebreaker: Option<NodeName>,
    /// Whether fence devices are the tiebreaker, so that a confirmation can stand in for a device that fails.
    pub fences_vote: bool,
    /// The nodes that could not get the tiebreaker's vote.
    pub without_tiebreaker: BTreeSet<NodeName>,
    /// The nodes on which the tiebreaker runs, and with which it would be lost, each with the evidence.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tiebreaker_hosts: BTreeMap<NodeName, String>,
    /// Pairs of running nodes of which the first cannot reach the second.
    pub broken_links: BTreeSet<(NodeName, NodeName)>,
    /// The nodes that cannot store a change durably. A failover writes to the cluster database, so they would neither
    /// vote nor take over.
    pub full_disks: BTreeSet<NodeName>,
    /// The nodes that have fence devices, none of which works.
    pub unusable_fences: BTreeSet<NodeName>,
    /// The nodes that cannot be fenced after a power cut, because their working fence devices would lose power too.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub fences_sharing_power: BTreeMap<NodeName, SharedPower>,
    /// For each node whose loss suspends quorum for longer than a lease: the length of that gap in milliseconds. The
    /// survivors stop their groups meanwhile.
    pub quorum_gaps_ms: BTreeMap<NodeName, u64>,
    /// For each group and owner: the delay in milliseconds before another node may take over.
    pub takeover_waits_ms: BTreeMap<GroupName, BTreeMap<NodeName, u64>>,
    /// The leader, if the conditions are its own.
    #[serde(skip)]
    pub leader: Option<NodeName>,
    /// The previous availability of each node that a hypothesis has isolated.
    #[serde(skip)]
    pub before_isolation: BTreeMap<NodeName, crate::NodeAvailability>,
}

/// Which fence devices of a node lose power together with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SharedPower {
    /// No device is known to have its own power supply.
    AllDevices,
    /// A device has its own power supply, but does not work.
    WorkingDevices,
}

impl FailoverConditions {
    /// Records that `node` cannot be fenced after a power cut. If the fence devices are the tiebreaker, the other
    /// `members` then cannot get its vote.
    pub fn add_shared_power<'n>(
        &mut self,
        node: &NodeName,
        shared: SharedPower,
        members: impl Iterator<Item = &'n NodeName>,
    ) {
        self.fences_sharing_power.insert(node.clone(), shared);
        if self.fences_vote {
            self.quorum_gaps_ms.remove(node);
            self.without_tiebreaker.extend(members.filter(|member| *member != node).cloned());
        }
    }

    /// The nodes that may be unable to reach the next leader, if the loss of `lost` causes an election.
    pub fn list_exposed_nodes(&self, lost: &NodeName) -> BTreeSet<&NodeName> {
        let links = self.broken_links.iter().filter(|(from, to)| from != lost && to != lost);
        let ends = links.flat_map(|(from, to)| [(from, to), (to, from)]);
        let exposed = ends
            .filter(|(_, other)| self.voters.contains(*other))
            .map(|(node, _)| node)
            .chain(&self.impaired);
        exposed.filter(|_| self.leader.as_ref() == Some(lost)).collect()
    }

    /// Whether no condition is known.
    pub fn is_unknown(&self) -> bool {
        *self == Self::default()
    }

    /// Whether one of two nodes cannot reach the other.
    pub(crate) fn is_link_broken(&self, a: &NodeName, b: &NodeName) -> bool {
        self.broken_links.iter().any(|(from, to)| (from, to) == (a, b) || (from, to) == (b, a))
    }
}

#[cfg(test)]
crate::golden::formats!("conditions": FailoverConditions, SharedPower);
