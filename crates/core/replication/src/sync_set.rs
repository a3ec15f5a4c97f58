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

/// The progress of adding replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Addition {
    #[default]
    Unconfirmed,
    InEffect,
    /// Every write that was acknowledged without the new replicas precedes this offset.
    Barrier(u64),
}

/// The state machine of a primary. Losing its state is safe.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct SyncSet {
    /// The token of the latest request.
    token: Option<u64>,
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
        let members: BTreeSet<NodeId> =
            seen.record.in_sync.iter().copied().filter(|id| *id != seen.me).collect();
        let (kept, releases) = match seen.awaited {
            Awaited::Blocked => (&members & desired, true),
            Awaited::Replicas(awaited) => (&(&members & desired) & awaited, !awaited.is_subset(desired)),
        };
        let is_own_version = self.token == Some(seen.record.token) && seen.record.lineage.is_some();
        if kept != members || (releases && !is_own_version) {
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
}
