//! The latest advertisement of each other node.

use crate::{Advertisement, GroupKey, Mac, PROOF_PERIOD, Stance, Timing};
use model::{Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// A node that this incarnation has heard.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Peer {
    pub(crate) latest: Advertisement,
    pub(crate) heard_at: Moment,
    /// The time at which all leases of the node have expired, unless it is cut off. It never decreases.
    pub(crate) silent_from: Moment,
    /// The arrival of the first advertisement after a silence.
    pub(crate) returned_at: Moment,
    /// The arrival of its latest probe for an address of this node.
    probed_at: Option<Moment>,
}

impl Peer {
    /// `None` if the node does not arbitrate the group, because its database is another one.
    pub(crate) fn stance(&self, group: GroupKey) -> Option<Stance> {
        self.latest.groups.get(&group).copied()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Peers(BTreeMap<NodeId, Peer>);

impl Peers {
    /// Returns whether the advertisement changes a role or an acknowledgement.
    pub(crate) fn record_advertisement(
        &mut self,
        now: Moment,
        timing: Timing,
        latest: Advertisement,
    ) -> bool {
        let silent_from = now.plus(latest.takeover_wait);
        let Some(peer) = self.0.get_mut(&latest.node) else {
            self.0.insert(
                latest.node,
                Peer { latest, heard_at: now, silent_from, returned_at: now, probed_at: None },
            );
            return true;
        };
        let is_new = match peer.latest.incarnation == latest.incarnation {
            true => peer.latest.sequence < latest.sequence,
            // A clone of a running node must not speak for it.
            false => now.since(peer.heard_at) >= timing.response_timeout(),
        };
        if !is_new {
            return false;
        }
        if now >= peer.silent_from {
            peer.returned_at = now;
        }
        (peer.heard_at, peer.silent_from) = (now, silent_from.max(peer.silent_from));
        let previous = std::mem::replace(&mut peer.latest, latest);
        peer.returned_at == now || !has_same_roles(&previous, &peer.latest)
    }

    pub(crate) fn record_probe(&mut self, now: Moment, sender: Mac) {
        for peer in self.0.values_mut().filter(|peer| peer.latest.macs.contains(&sender)) {
            peer.probed_at = Some(now);
        }
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<&Peer> {
        self.0.get(&node)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Peer> {
        self.0.values()
    }

    pub(crate) fn find_by_mac(&self, mac: Mac) -> Option<&Peer> {
        self.iter().filter(|peer| peer.latest.macs.contains(&mac)).max_by_key(|peer| peer.heard_at)
    }

    pub(crate) fn list_ballots(&self) -> BTreeMap<NodeId, u32> {
        let is_candidate =
            |peer: &&Peer| peer.latest.groups.values().any(|it| matches!(it, Stance::Candidate(_)));
        self.iter().filter(is_candidate).map(|peer| (peer.latest.node, peer.latest.ballot)).collect()
    }

    pub(crate) fn list_probing_nodes(&self, now: Moment) -> BTreeSet<NodeId> {
        let has_probed = |peer: &&Peer| peer.probed_at.is_some_and(|at| now.since(at) < PROOF_PERIOD);
        self.iter().filter(has_probed).map(|peer| peer.latest.node).collect()
    }
}

/// Whether two advertisements of a node lead to the same decisions.
pub(crate) fn has_same_roles(one: &Advertisement, other: &Advertisement) -> bool {
    (one.ballot, &one.acknowledged, &one.groups) == (other.ballot, &other.acknowledged, &other.groups)
}
