//! The recorded history of a run, which is the only input of the oracles.

use model::{NodeId, Revision};
use std::collections::{BTreeMap, BTreeSet};

/// Nanoseconds on the simulated clock.
pub type Nanos = u64;

/// A client's operation.
#[derive(Debug, Clone)]
pub struct Operation {
    /// The kind of operation: `token`, `credential` or `configure`.
    pub kind: &'static str,
    /// The time of the first attempt.
    pub invoked: Nanos,
    /// The time and content of the response. `None` if the client never received one.
    pub response: Option<(Nanos, Response)>,
}

/// The response to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Response {
    /// The change was committed at this revision.
    Done(Revision),
    /// The state machine rejected the change.
    Refused,
}

/// A committed change that a node reported to its event log.
#[derive(Debug, Clone, Copy)]
pub struct LoggedChange {
    /// The node that logged it.
    pub node: NodeId,
    /// The incarnation of that node.
    pub incarnation: u32,
    /// The revision that the change created.
    pub revision: Revision,
    /// The number of the operation that caused the change.
    pub operation: u64,
}

/// A database state that a node published.
#[derive(Debug, Clone, Copy)]
pub struct ObservedState {
    /// The node that published the state.
    pub node: NodeId,
    /// The incarnation of that node.
    pub incarnation: u32,
    /// The revision of the state.
    pub revision: Revision,
    /// The last operation that the state records as decided. It identifies the state uniquely.
    pub last_operation: u64,
    /// The hash of the serialized state.
    pub hash: [u8; 32],
}

/// The final state, after all faults have been repaired.
#[derive(Debug, Clone)]
pub struct FinalState {
    /// Whether the cluster accepted a new write and all members caught up.
    pub converged: Result<(), String>,
    /// The final state of each member.
    pub members: BTreeMap<NodeId, MemberState>,
}

impl Default for FinalState {
    fn default() -> Self {
        Self { converged: Err("the run has not ended".to_owned()), members: BTreeMap::new() }
    }
}

/// The final state of one member.
#[derive(Debug, Clone)]
pub struct MemberState {
    /// The revision of the state.
    pub revision: Revision,
    /// The hash of the serialized state.
    pub hash: [u8; 32],
    /// The operations whose effects (tokens and credentials) the state contains.
    pub applied_operations: Vec<u64>,
}

/// A leader's message and its response, as observed on the network.
#[derive(Debug, Clone, Copy)]
pub struct Exchange {
    /// The leader.
    pub from: NodeId,
    /// The recipient.
    pub to: NodeId,
    /// The leader's term.
    pub term: u64,
    /// The time at which the leader sent the message.
    pub sent: Nanos,
    /// The time at which the message arrived.
    pub arrived: Nanos,
    /// The time at which the response reached the leader. `None` if it was lost or the leader no longer waited for it.
    pub response_arrived: Option<Nanos>,
    /// `Some` if the response counts toward a quorum. Holds the time of the response and the voter's evidence: the time
    /// since it last responded to an older leader.
    pub accepted: Option<(Nanos, Option<Nanos>)>,
}

/// A granted lease, in true time.
#[derive(Debug, Clone)]
pub struct Renewal {
    /// The leader's term.
    pub term: u64,
    /// The leader that granted it.
    pub leader: NodeId,
    /// The time of the request.
    pub requested: Nanos,
    /// The time of the grant.
    pub granted: Nanos,
    /// The expiry time.
    pub until: Nanos,
    /// The voters at that time.
    pub electorates: Vec<BTreeSet<NodeId>>,
}

/// A leader's computed wait for the leases of its predecessors, in true time.
#[derive(Debug, Clone, Copy)]
pub struct Wait {
    /// The leader's term.
    pub term: u64,
    pub leader: NodeId,
    /// The earliest time at which a takeover may start.
    pub ends: Nanos,
}

/// The commit of a leader's first entry.
#[derive(Debug, Clone)]
pub struct FirstCommit {
    /// The leader's term.
    pub term: u64,
    /// The leader.
    pub node: NodeId,
    /// The voters whose evidence about older leaders had arrived by then.
    pub evidence_from: BTreeSet<NodeId>,
    /// The voters at that time.
    pub electorates: Vec<BTreeSet<NodeId>>,
}

/// All observations of a run.
#[derive(Debug, Default)]
pub struct History {
    /// Client operations, by number.
    pub operations: BTreeMap<u64, Operation>,
    /// Logged changes, in chronological order.
    pub logged_changes: Vec<LoggedChange>,
    /// Published states, in chronological order.
    pub observed_states: Vec<ObservedState>,
    /// Each term and node for which the node reported the leader role.
    pub leaders: Vec<(u64, NodeId)>,
    /// Leader messages, in the order of their responses.
    pub exchanges: Vec<Exchange>,
    /// Granted leases, in chronological order.
    pub renewals: Vec<Renewal>,
    /// Computed waits, in chronological order.
    pub waits: Vec<Wait>,
    /// The first commit of each leader, in chronological order.
    pub first_commits: Vec<FirstCommit>,
    /// Errors that are violations by themselves, such as a rejected database file or a failed internal check.
    pub alarms: Vec<String>,
    pub end: FinalState,
}
