//! Drives the lease protocol on top of the engines: each incarnation of a node is a voter, and grants leases while it
//! is the leader.
//!
//! Like the daemon, this uses the `Voter` and `Authority` of the `lease` crate, with a different clock on each node.
//! There is a single fictitious holder. Its requests reach every leader every few milliseconds, and its ownership is
//! already revoked. Each leader therefore computes the end of a takeover wait while older leaders may still renew the
//! lease. Grants and waits are recorded in the history, in true time.

use crate::disk::Power;
use crate::history::{FirstCommit, Nanos, Renewal, Wait};
use crate::scenario::Mutation;
use crate::simulation::{SimEngine, Simulation, now, sleep};
use futures::future::{Either, select};
use lease::authority::AppliedOwnerships;
use lease::{Authority, Ownership, RoundMark, Stage, Takeover, Voter};
use model::stored::LeaseRequest;
use model::{Generation, Incarnation, Moment, NodeId, Revision};
use nonpoison::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use store::engine::{LeadingTerm, LeaseHooks};

/// The lease duration. Its value does not matter, because a successor waits for the same duration.
const LEASE: Duration = Duration::from_millis(700);

/// The lease holder. No simulated machine has this ID.
const HOLDER: NodeId = NodeId(1_000);

/// The lease state of one incarnation of a node.
pub(crate) struct LeaseDriver {
    simulation: Simulation,
    node: NodeId,
    power: Power,
    voter: Mutex<Voter>,
    leader_state: Mutex<LeaderState>,
}

#[derive(Default)]
struct LeaderState {
    /// The term that this node leads, and its authority for that term.
    authority: Option<(u64, Authority<()>)>,
    electorates: Vec<BTreeSet<NodeId>>,
    /// For each term, the voters that have sent evidence about older leaders.
    evidence_from: BTreeMap<u64, BTreeSet<NodeId>>,
    /// The arrival time of each request, by request number.
    request_times: BTreeMap<u64, Nanos>,
    number: u64,
    /// The engine's quorum mark, and the mark clock's reading when that value was first observed.
    mark: (u64, u64),
    /// The earliest end of the takeover wait that was recorded in this term.
    earliest_wait_end: Option<Nanos>,
}

impl LeaseDriver {
    /// Must be called before the engine starts. Nothing is carried over from earlier incarnations.
    pub(crate) fn new(simulation: &Simulation, node: NodeId, power: Power) -> Arc<Self> {
        let voter = Mutex::new(Voter::new(node_clock(node)));
        Arc::new(Self { simulation: simulation.clone(), node, power, voter, leader_state: Mutex::default() })
    }

    fn voter(&self) -> MutexGuard<'_, Voter> {
        self.voter.lock()
    }

    fn lock_leader_state(&self) -> MutexGuard<'_, LeaderState> {
        self.leader_state.lock()
    }

    /// Grants leases until this incarnation ends.
    pub(crate) async fn run(self: Arc<Self>, engine: SimEngine) {
        let mut quorum_changes = engine.watch_quorum();
        while self.power.is_on() {
            let pause =
                if self.poll_leader(&engine) { self.simulation.observer_rng.millis(2, 12) } else { LEASE };
            match select(pin!(quorum_changes.next()), pin!(sleep(pause))).await {
                Either::Left((None, _)) => return,
                Either::Left((Some(()), _)) | Either::Right(_) => {}
            }
        }
    }

    /// Submits a request, issues grants and records the wait. Returns whether this node is the leader.
    fn poll_leader(&self, engine: &SimEngine) -> bool {
        let mut guard = self.lock_leader_state();
        let state = &mut *guard;
        let Some(LeadingTerm { term, electorates }) = engine.leading_term() else {
            state.authority = None;
            return false;
        };
        if state.authority.as_ref().is_none_or(|(known, _)| *known != term) {
            if term > 1 {
                self.simulation.count_event("leaders replaced");
            }
            self.begin_term(state, term, electorates.clone());
        }
        state.electorates = electorates;
        let Some((_, authority)) = &mut state.authority else { return false };
        if engine.applied_state_and_term().1 == Some(term) && !authority.knows_ownerships() {
            authority.apply_ownerships(revoked_ownerships(term));
            let evidence_from = state.evidence_from.get(&term).cloned().unwrap_or_default();
            let began =
                FirstCommit { term, node: self.node, evidence_from, electorates: state.electorates.clone() };
            self.simulation.count_event("first commits of a term");
            // Vote storage provides no evidence. In that case the wait starts at the election.
            if !crate::vote_storage::is_configured(&self.simulation) {
                self.simulation.lock().history.first_commits.push(began);
            }
        }
        state.number += 1;
        let request = LeaseRequest { node: HOLDER, incarnation: Incarnation([1; 8]), number: state.number };
        authority.enqueue_request(node_clock(self.node), RoundMark(engine.mark_now()), request);
        state.request_times.insert(state.number, now());
        self.issue_grants(state, engine, term);
        self.record_wait(state);
        true
    }

    fn begin_term(&self, state: &mut LeaderState, term: u64, electorates: Vec<BTreeSet<NodeId>>) {
        let authority =
            Authority::new(node_clock(self.node), self.node, term, electorates, &mut self.voter());
        let mut evidence_from = std::mem::take(&mut state.evidence_from);
        // The leader's own voter provides evidence too.
        if self.voter().report_evidence(node_clock(self.node), term).is_some() {
            evidence_from.entry(term).or_default().insert(self.node);
        }
        evidence_from.retain(|known, _| *known >= term);
        *state = LeaderState { authority: Some((term, authority)), evidence_from, ..LeaderState::default() };
    }

    /// Grants the requests that a majority has confirmed, and records the grants.
    fn issue_grants(&self, state: &mut LeaderState, engine: &SimEngine, term: u64) {
        let Some(sent) = engine.quorum_mark(term) else { return };
        if state.mark.0 != sent {
            state.mark = (sent, engine.mark_now());
        }
        let at_arrival = self.simulation.mutation == Some(Mutation::MarkAtArrival);
        let mark = RoundMark(if at_arrival { state.mark.1 } else { sent });
        let Some((_, authority)) = &mut state.authority else { return };
        for grant in authority.issue_grants(node_clock(self.node), mark, &mut self.voter()) {
            let Some(requested) = state.request_times.remove(&grant.request.number) else { continue };
            state.request_times.retain(|number, _| *number > grant.request.number);
            let until = requested + LEASE.as_nanos() as Nanos;
            let electorates = state.electorates.clone();
            let renewal = Renewal { term, leader: self.node, requested, granted: now(), until, electorates };
            self.simulation.count_event("leases renewed");
            self.simulation.lock().history.renewals.push(renewal);
        }
    }

    /// Records when a group leased by an older leader could be taken over, if that is earlier than the time recorded
    /// before in this term.
    fn record_wait(&self, state: &mut LeaderState) {
        let Some((term, authority)) = &state.authority else { return };
        let clock = node_clock(self.node);
        let ends = match authority.earliest_takeover(
            clock,
            &(),
            lease::Wait::For(LEASE),
            &lease::PeerClocks::default(),
            &[],
        ) {
            Takeover::Never(_) => return,
            Takeover::Now => now(),
            Takeover::At(at) => now() + at.since(clock).as_nanos() as Nanos,
        };
        if state.earliest_wait_end.is_none_or(|known| ends < known) {
            state.earliest_wait_end = Some(ends);
            self.simulation.lock().history.waits.push(Wait { term: *term, leader: self.node, ends });
        }
    }
}

impl LeaseHooks for LeaseDriver {
    fn admit_leader_message(&self, term: u64) -> bool {
        self.simulation.mutation == Some(Mutation::ResponsesNotRecorded)
            || self.voter().record_leader_message(node_clock(self.node), term).is_ok()
    }

    fn older_leader_response_age(&self, term: u64) -> Option<Duration> {
        self.voter().report_evidence(node_clock(self.node), term)
    }

    fn record_voter_evidence(&self, term: u64, voter: NodeId, age: Duration) {
        let mut guard = self.lock_leader_state();
        let state = &mut *guard;
        state.evidence_from.entry(term).or_default().insert(voter);
        if let Some((known, authority)) = &mut state.authority
            && *known == term
        {
            authority.record_evidence(node_clock(self.node), voter, age);
            self.record_wait(state);
        }
    }
}

/// Returns the ownerships that every leader finds in its database: one group, revoked from the holder.
fn revoked_ownerships(term: u64) -> AppliedOwnerships<'static, ()> {
    static GROUPS: std::sync::LazyLock<BTreeMap<(), Ownership>> = std::sync::LazyLock::new(|| {
        let ownership = Ownership { owner: HOLDER, generation: Generation(1), stage: Stage::Revoked };
        BTreeMap::from([((), ownership)])
    });
    AppliedOwnerships { entry_term: term, as_of: Revision(1), lease: LEASE, groups: &GROUPS }
}

/// Returns the reading of a node's clock, which differs from every other node's clock by more than an hour.
fn node_clock(node: NodeId) -> Moment {
    Moment(Duration::from_nanos(now()) + Duration::from_secs(5_000) * node.0 as u32)
}
