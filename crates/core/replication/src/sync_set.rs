//! The order in which a primary changes the in-sync set and the replicas that it waits for (rules 2 to 5).
//!
//! The primary must wait for every replica that is in the set, *or could still enter it* through a request in flight.
//! So it starts to wait before it requests an addition, and stops only after it has seen its own latest request
//! committed: that request raised the record's version, which invalidates all earlier ones, including those of a
//! previous resource monitor.

use model::NodeId;
use model::stored::ReplicaRecord;
use std::collections::{BTreeMap, BTreeSet};

/// The replicas that a primary is configured to wait for.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Awaited {
    /// The primary acknowledges no write. Every server starts in this state.
    Blocked,
    /// A write is acknowledged once all of these replicas have flushed it.
    Replicas(BTreeSet<NodeId>),
}

/// The state of a primary at one moment.
#[derive(Debug, Clone, Copy)]
pub struct Observation<'a> {
    /// The node of the primary.
    pub me: NodeId,
    /// The record as this node knows it. It may be out of date.
    pub record: &'a ReplicaRecord,
    /// The configured replicas.
    pub awaited: &'a Awaited,
    /// The offset up to which the primary has flushed its log.
    pub flushed: u64,
    /// The same for each connected replica.
    pub replicas: &'a BTreeMap<NodeId, u64>,
}

impl Observation<'_> {
    /// The replicas in the in-sync set.
    fn member_replicas(&self) -> BTreeSet<NodeId> {
        self.record.in_sync.iter().copied().filter(|id| *id != self.me).collect()
    }
}

/// The next action of a primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// The set is as desired, and the primary waits for exactly its members.
    Settled,
    /// A new replica has not caught up yet.
    Pending,
    /// Request these replicas as the set, and call [`SyncSet::record_request`]. A request may be repeated.
    Commit(BTreeSet<NodeId>),
    /// Configure the server to wait for these replicas.
    Await(BTreeSet<NodeId>),
    /// Find out whether the configuration is in effect, and if so, call [`SyncSet::record_in_effect`].
    Confirm,
}

/// The progress of adding replicas. It advances in the order of the variants, and returns to `Unconfirmed` whenever the
/// awaited replicas change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Addition {
    #[default]
    Unconfirmed,
    /// The primary acknowledges no further write without the new replicas.
    InEffect,
    /// Every write that was acknowledged without the new replicas precedes this offset.
    Barrier(u64),
}

/// The state machine of a primary. Losing its state is safe.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct SyncSet {
    /// The token of the latest request. Until the record has it, the primary stops waiting for no replica.
    token: Option<u64>,
    /// A request adds a replica only in [`Addition::Barrier`], once the replica has flushed that far.
    addition: Addition,
}

impl SyncSet {
    /// Records a request of any kind that is about to be sent.
    pub fn record_request(&mut self, token: u64) {
        self.token = Some(token);
    }

    /// Records that every process of the server has applied the configuration.
    pub fn record_in_effect(&mut self) {
        self.addition = Addition::InEffect;
    }

    /// Records that something else has changed the configuration, or that the server has restarted.
    pub fn record_interruption(&mut self) {
        self.addition = Addition::Unconfirmed;
    }

    /// The next step towards a set that consists of the primary and `desired`.
    pub fn next_step(&mut self, seen: &Observation<'_>, desired: &BTreeSet<NodeId>) -> Step {
        let step = self.choose_step(seen, desired);
        if cfg!(debug_assertions) {
            self.assert_safe_step(seen, &step);
        }
        step
    }

    fn choose_step(&mut self, seen: &Observation<'_>, desired: &BTreeSet<NodeId>) -> Step {
        let members = seen.member_replicas();
        let (kept, releases) = match seen.awaited {
            Awaited::Blocked => (&members & desired, true),
            Awaited::Replicas(awaited) => (&(&members & desired) & awaited, !awaited.is_subset(desired)),
        };
        let is_own_version = self.token == Some(seen.record.token) && seen.record.lineage.is_some();
        let must_remove_members = kept != members;
        let must_invalidate_requests = releases && !is_own_version;
        if must_remove_members || must_invalidate_requests {
            return Step::Commit(kept);
        }
        let awaited = match seen.awaited {
            Awaited::Replicas(awaited) if awaited == desired => awaited,
            _ => {
                self.addition = Addition::Unconfirmed;
                return Step::Await(desired.clone());
            }
        };
        if *awaited == members {
            self.addition = Addition::Unconfirmed;
            return Step::Settled;
        }
        let barrier = match self.addition {
            Addition::Unconfirmed => return Step::Confirm,
            Addition::InEffect => seen.flushed,
            Addition::Barrier(barrier) => barrier,
        };
        self.addition = Addition::Barrier(barrier);
        let has_caught_up = |id: &NodeId| seen.replicas.get(id).is_some_and(|flushed| *flushed >= barrier);
        match awaited.difference(&members).all(has_caught_up) {
            true => Step::Commit(awaited.clone()),
            false => Step::Pending,
        }
    }

    fn assert_safe_step(&self, seen: &Observation<'_>, step: &Step) {
        let members = seen.member_replicas();
        let awaited = match seen.awaited {
            Awaited::Blocked => None,
            Awaited::Replicas(awaited) => Some(awaited),
        };
        match step {
            Step::Commit(replicas) => {
                let are_awaited = awaited.is_none_or(|awaited| replicas.is_subset(awaited));
                let has_reached_barrier = |id| match self.addition {
                    Addition::Barrier(barrier) => {
                        seen.replicas.get(id).is_some_and(|flushed| *flushed >= barrier)
                    }
                    Addition::Unconfirmed | Addition::InEffect => false,
                };
                let have_caught_up = replicas.difference(&members).all(has_reached_barrier);
                debug_assert!(are_awaited, "rule 2: a request names only awaited replicas");
                debug_assert!(have_caught_up, "rule 4: a new member has every acknowledged write");
            }
            Step::Await(replicas) => {
                let releases = awaited.is_none_or(|awaited| !awaited.is_subset(replicas));
                let is_committed = self.token == Some(seen.record.token);
                debug_assert!(members.is_subset(replicas), "rule 2: the primary waits for every member");
                debug_assert!(!releases || is_committed, "rule 3: no request is in flight at a release");
                debug_assert!(self.addition == Addition::Unconfirmed, "rule 4: each change is confirmed");
            }
            Step::Settled => debug_assert!(awaited == Some(&members), "a settled primary awaits its members"),
            Step::Pending | Step::Confirm => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::assert_panics;

    fn node_ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Checks a step of node 1. Node 2 is a member. Node 3 is awaited too, and has flushed up to offset 400.
    fn check_step(token: u64, addition: Addition, step: &Step) {
        let seen = Observation {
            me: NodeId(1),
            record: &ReplicaRecord { in_sync: node_ids(&[1, 2]), token: 7, ..ReplicaRecord::default() },
            awaited: &Awaited::Replicas(node_ids(&[2, 3])),
            flushed: 500,
            replicas: &[(NodeId(3), 400)].into(),
        };
        SyncSet { token: Some(token), addition }.assert_safe_step(&seen, step);
    }

    #[test]
    fn each_unsafe_step_is_detected() {
        use Addition::{Barrier, InEffect, Unconfirmed};
        let (add, release) = (Step::Commit(node_ids(&[2, 3])), Step::Await(node_ids(&[2])));
        check_step(7, Barrier(400), &add);
        check_step(7, Unconfirmed, &release);
        assert_panics("only awaited", || check_step(7, Barrier(400), &Step::Commit(node_ids(&[2, 4]))));
        assert_panics("a new member", || check_step(7, Barrier(401), &add));
        assert_panics("a new member", || check_step(7, InEffect, &add));
        assert_panics("every member", || check_step(7, Unconfirmed, &Step::Await(node_ids(&[3]))));
        assert_panics("in flight", || check_step(8, Unconfirmed, &release));
        assert_panics("is confirmed", || check_step(7, InEffect, &release));
        assert_panics("settled", || check_step(7, Unconfirmed, &Step::Settled));
    }
}
