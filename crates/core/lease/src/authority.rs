//! The leader's side of the lease protocol: issues grants, and decides when a revoked group may be taken over.
//!
//! A node creates a new [`Authority`] for each term that it wins. No state carries over from earlier terms.
//!
//! 1. Lease requests are queued as they arrive ([`Authority::enqueue_request`]).
//! 2. A request is granted once a majority has responded to a heartbeat round that started after the request arrived
//!    ([`Authority::issue_grants`]). This requires no disk write.
//! 3. Whenever the applied ownerships change, the caller passes in all of them ([`Authority::apply_ownerships`]). A
//!    revoked ownership records the last renewal that covered it; later renewals of the node do not affect it.
//! 4. [`Authority::earliest_takeover`] returns when another node may take over a revoked ownership.
//!
//! A new leader does not know the grants of its predecessors, only that none was requested after it won the election.
//! Once a majority of voters has reported ([`Authority::record_evidence`]), the bound improves to the time of their
//! last response to any predecessor.
//!
//! A confirmed fence, an administrator's confirmation that a node is down, and a release by the owner are equivalent
//! here. Each sets the ownership to [`Stage::Released`] in the cluster database, which permits an immediate takeover
//! and survives a change of leader.

use crate::bound::{MissingProtection, Wait};
use crate::clocks::PeerClocks;
use crate::voter::Voter;
use model::stored::{LeaseGrant, LeaseRequest};
use model::{Generation, GroupName, Moment, NodeId, Revision};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

/// Orders requests relative to the heartbeat rounds of the consensus engine: CLOCK_MONOTONIC in nanoseconds, or a round
/// number. Marks are compared only with each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RoundMark(pub u64);

/// The ownership of a group, as recorded in the cluster database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Ownership {
    /// The most recent owner.
    pub owner: NodeId,
    /// The generation of this ownership.
    pub generation: Generation,
    /// Whether the ownership is held, revoked or released.
    pub stage: Stage,
}

/// The stages of an ownership, in order. The next ownership of the group has a higher generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Stage {
    /// The owner may run the group while its lease is valid.
    Held,
    /// The owner has lost the right to run the group, but may not know that yet.
    Revoked,
    /// The group no longer runs: the owner reported that it stopped, or a fence or an administrator confirmed it.
    Released,
}

/// The earliest time at which another node may take over a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Takeover {
    /// Immediately.
    Now,
    /// At this time on the leader's clock.
    At(Moment),
    /// Not until the obstacle is removed.
    Never(TakeoverObstacle),
}

/// The reason why a group cannot be taken over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TakeoverObstacle {
    /// The leader has not yet applied an entry of its own term, so its view of the ownerships may be stale.
    NotYetKnown,
    /// This node still holds the ownership, which must first be revoked or released.
    StillHeld(NodeId),
    /// No wait is long enough, because a protection is missing.
    Unprotected(MissingProtection),
}

impl fmt::Display for TakeoverObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotYetKnown => f.write_str("the new leader does not know the current owners yet"),
            Self::StillHeld(owner) => {
                write!(f, "node {owner} owns the group until its ownership is revoked or released")
            }
            Self::Unprotected(lack) => lack.fmt(f),
        }
    }
}

/// The maximum number of queued requests per node. A longer queue means that no quorum has responded for longer than
/// a lease lasts, in which case granting the requests would be useless.
const PENDING_REQUESTS_MAX: usize = 64;

/// Returns the delay before a takeover is evaluated again when no peer's clock has confirmed the end of `wait` yet.
/// Each evaluation costs a plan, so the delay is as long as it can be without adding noticeably to the wait.
fn clock_confirm_retry_delay(wait: Duration) -> Duration {
    (wait / 128).clamp(Duration::from_millis(1), Duration::from_millis(10))
}

/// The lease state of a leader in one term.
///
/// `K` identifies an ownership: the group if it has a single owner, or group and node if it can have several, each
/// with its own takeover wait.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Authority<K: Ord = GroupName> {
    me: NodeId,
    term: u64,
    /// No previous leader granted a request that was sent after this time.
    elected_at: Moment,
    electorates: Vec<BTreeSet<NodeId>>,
    /// The tightest report of each voter.
    evidence: BTreeMap<NodeId, VoterEvidence>,
    /// The requests of each node in order of arrival, at most [`PENDING_REQUESTS_MAX`].
    pending: BTreeMap<NodeId, VecDeque<PendingRequest>>,
    /// The arrival time of each node's most recent granted request. It never decreases, and is recorded before the
    /// grant is sent.
    last_renewals: BTreeMap<NodeId, Moment>,
    /// `None` until an entry of this term is applied. Until then, `last_renewals` and `groups` are empty.
    grant_terms: Option<GrantTerms>,
    groups: BTreeMap<K, TrackedOwnership>,
}

/// A voter's report of its last response to a previous leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct VoterEvidence {
    /// An upper bound for the time of that response, on this node's clock.
    responded_at: Moment,
    /// The arrival time of the report.
    reported_at: Moment,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct PendingRequest {
    request: LeaseRequest,
    arrived: Moment,
    mark: RoundMark,
}

/// The parameters that all grants currently share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct GrantTerms {
    as_of: Revision,
    lease: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct TrackedOwnership {
    ownership: Ownership,
    /// For a revoked ownership: the last renewal that covered it, if there was one in this term. It is no later than
    /// the owner's entry in [`Authority::last_renewals`].
    last_renewal: Option<Moment>,
}

impl TrackedOwnership {
    /// Also in a release: an early takeover is a split brain, and a panic only prevents the takeover.
    fn assert_ended(&self, now: Moment, wait: Wait) {
        assert!(self.ownership.stage != Stage::Held, "a held ownership is never taken over");
        if self.ownership.stage == Stage::Released {
            return;
        }
        let Wait::For(wait) = wait else {
            panic!("an unprotected group is taken over only after its release")
        };
        assert!(
            self.last_renewal.is_none_or(|renewed| now.since(renewed) >= wait),
            "a takeover waits for the last renewal to expire"
        );
    }
}

/// The applied state of the cluster database that leases depend on.
#[derive(Debug)]
pub struct AppliedOwnerships<'a, K = GroupName> {
    /// The term of the latest applied entry.
    pub entry_term: u64,
    /// The revision of the last ownership change. The latest applied revision would also be safe, but would make
    /// lagging nodes wait for unrelated changes.
    pub as_of: Revision,
    /// The lease duration. During a profile change, takeover waits use the profile with the longer lease.
    pub lease: Duration,
    /// The ownership of every group that has ever had an owner.
    pub groups: &'a BTreeMap<K, Ownership>,
}

// Implemented manually, because the derive would require `K: Clone`.
impl<K> Clone for AppliedOwnerships<'_, K> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K> Copy for AppliedOwnerships<'_, K> {}

impl<K: Ord + Clone> Authority<K> {
    /// Creates the state for a `term` that this node, `me`, has won. `now` must be read after the election.
    /// `electorates` are the voters at that time: one set, or two during a joint membership change.
    pub fn new(
        now: Moment,
        me: NodeId,
        term: u64,
        electorates: Vec<BTreeSet<NodeId>>,
        voter: &mut Voter,
    ) -> Self {
        let mut authority = Self {
            me,
            term,
            elected_at: now,
            electorates,
            evidence: BTreeMap::new(),
            pending: BTreeMap::new(),
            last_renewals: BTreeMap::new(),
            grant_terms: None,
            groups: BTreeMap::new(),
        };
        if let Some(age) = voter.report_evidence(now, term) {
            authority.record_evidence(now, me, age);
        }
        authority
    }

    /// Records that `voter` last responded to a previous leader `age` before its response in this term
    /// ([`Voter::report_evidence`]). `now` must be read after that response arrived.
    pub fn record_evidence(&mut self, now: Moment, voter: NodeId, age: Duration) {
        let report = VoterEvidence { responded_at: Moment(now.0.saturating_sub(age)), reported_at: now };
        // Every report in this term is a valid upper bound. The one with the shortest transit time is the tightest.
        let known = self.evidence.entry(voter).or_insert(report);
        if report.responded_at < known.responded_at {
            *known = report;
        }
    }

    /// Queues a lease request. `now` and `mark` must be read after the request arrived. The caller must have verified
    /// that the request is authentic and comes from the node's accepted incarnation.
    pub fn enqueue_request(&mut self, now: Moment, mark: RoundMark, request: LeaseRequest) {
        let waiting = self.pending.entry(request.node).or_default();
        // Drop requests whose lease would already have expired.
        if let Some(known) = self.grant_terms {
            waiting.retain(|pending| pending.arrived.plus(known.lease) > now);
        }
        if waiting.len() < PENDING_REQUESTS_MAX {
            waiting.push_back(PendingRequest { request, arrived: now, mark });
        }
        self.assert_invariants(request.node);
    }

    /// Replaces all ownerships. Call this whenever the applied state changes. Ignored if the last applied entry is
    /// from another term, or if the state is older than the current one.
    pub fn apply_ownerships(&mut self, applied: AppliedOwnerships<'_, K>) {
        let older = self.grant_terms.is_some_and(|known| known.as_of > applied.as_of);
        if applied.entry_term != self.term || older {
            return;
        }
        self.grant_terms = Some(GrantTerms { as_of: applied.as_of, lease: applied.lease });
        let previous = std::mem::take(&mut self.groups);
        for (name, ownership) in applied.groups {
            let same = |group: &&TrackedOwnership| group.ownership == *ownership;
            let renewed = match previous.get(name).filter(same) {
                Some(group) => group.last_renewal,
                None => self.last_renewals.get(&ownership.owner).copied(),
            };
            self.groups
                .insert(name.clone(), TrackedOwnership { ownership: *ownership, last_renewal: renewed });
        }
    }

    /// Returns the grants to send after a majority has responded to a round that started at `quorum`. `now` must be
    /// read before the call. `voter` is this node's own voter state, which records the grants as a response.
    pub fn issue_grants(&mut self, now: Moment, quorum: RoundMark, voter: &mut Voter) -> Vec<LeaseGrant> {
        let Some(known) = self.grant_terms else { return Vec::new() };
        let mut grants = Vec::new();
        for (node, waiting) in &mut self.pending {
            let before_the_round = waiting.iter().take_while(|pending| pending.mark < quorum).count();
            let Some(latest) = waiting.drain(..before_the_round).next_back() else { continue };
            debug_assert!(latest.mark < quorum, "a request is granted only by a round that started after it");
            let renewed = self.last_renewals.entry(*node).or_insert(latest.arrived);
            *renewed = latest.arrived.max(*renewed);
            grants.push(LeaseGrant {
                request: latest.request,
                leader: self.me,
                as_of: known.as_of,
                lease_ns: saturating_nanos(known.lease),
                clock_ns: saturating_nanos(latest.arrived.0),
            });
        }
        // A voter that has reported to a newer leader must not count itself toward an older leader's majority.
        if !grants.is_empty() && voter.record_leader_message(now, self.term).is_err() {
            grants.clear();
        }
        grants.iter().for_each(|grant| self.assert_recorded(grant));
        grants
    }

    /// Returns whether the ownerships are current, which requires an applied entry of this leader's own term.
    pub fn knows_ownerships(&self) -> bool {
        self.grant_terms.is_some()
    }

    /// Returns when another node may take over `group`. `wait` is the bound for its current ownership
    /// ([`crate::Bound::takeover_wait`]).
    ///
    /// The clock of one of `others` must confirm that the wait has elapsed. Until then, the result is a time shortly
    /// after `now`, at which the caller tries again.
    pub fn earliest_takeover(
        &self,
        now: Moment,
        group: &K,
        wait: Wait,
        clocks: &PeerClocks,
        others: &[NodeId],
    ) -> Takeover {
        if self.grant_terms.is_none() {
            return Takeover::Never(TakeoverObstacle::NotYetKnown);
        }
        // A group that has never had an owner is free.
        let Some(group) = self.groups.get(group) else { return Takeover::Now };
        let takeover = self.evaluate_takeover(now, group, wait, clocks, others);
        if takeover == Takeover::Now {
            group.assert_ended(now, wait);
        }
        debug_assert!(
            group.last_renewal <= self.last_renewals.get(&group.ownership.owner).copied(),
            "an ownership is renewed only with its owner"
        );
        takeover
    }

    fn evaluate_takeover(
        &self,
        now: Moment,
        group: &TrackedOwnership,
        wait: Wait,
        clocks: &PeerClocks,
        others: &[NodeId],
    ) -> Takeover {
        match (group.ownership.stage, wait) {
            (Stage::Released, _) | (Stage::Revoked, Wait::For(Duration::ZERO)) => Takeover::Now,
            (Stage::Held, _) => Takeover::Never(TakeoverObstacle::StillHeld(group.ownership.owner)),
            (Stage::Revoked, Wait::Never(lack)) => Takeover::Never(TakeoverObstacle::Unprotected(lack)),
            (Stage::Revoked, Wait::For(wait)) => {
                let inherited = self.predecessor_grant_bound(clocks);
                let renewed = group.last_renewal.map_or(inherited, |renewed| renewed.max(inherited));
                let at = renewed.plus(wait);
                if at > now {
                    Takeover::At(at)
                } else if clocks.confirms_elapsed(renewed, wait, others.iter().copied()) {
                    Takeover::Now
                } else {
                    Takeover::At(now.plus(clock_confirm_retry_delay(wait)))
                }
            }
        }
    }

    /// Returns an upper bound for the send time of every request that a previous leader granted.
    fn predecessor_grant_bound(&self, clocks: &PeerClocks) -> Moment {
        let evidence = self.electorates.iter().map(|voters| {
            let reports = voters.iter().filter_map(|voter| Some((*voter, *self.evidence.get(voter)?)));
            let credible = reports.filter(|(voter, report)| {
                *voter == self.me
                    || clocks.is_report_credible(*voter, report.responded_at, report.reported_at)
            });
            let mut response_times: Vec<Moment> = credible.map(|(_, report)| report.responded_at).collect();
            response_times.sort_unstable();
            // Choose the majority whose latest response is earliest.
            response_times.get(voters.len() / 2).copied()
        });
        let latest = evidence.collect::<Option<Vec<_>>>().and_then(|bounds| bounds.into_iter().max());
        latest.map_or(self.elected_at, |latest| latest.min(self.elected_at))
    }

    /// Checks the state of the term, and the requests of `node`.
    fn assert_invariants(&self, node: NodeId) {
        let is_current = self.knows_ownerships();
        debug_assert!(is_current || self.last_renewals.is_empty(), "a grant requires an entry of this term");
        debug_assert!(is_current || self.groups.is_empty(), "ownerships require an entry of this term");
        debug_assert!(
            self.pending.get(&node).is_none_or(|waiting| waiting.len() <= PENDING_REQUESTS_MAX),
            "the queue of requests is bounded"
        );
    }

    /// A takeover wait that started before a granted request arrived would end before the lease does.
    fn assert_recorded(&self, grant: &LeaseGrant) {
        let renewed = self.last_renewals.get(&grant.request.node);
        debug_assert!(
            renewed.is_some_and(|renewed| saturating_nanos(renewed.0) >= grant.clock_ns),
            "every grant is recorded as a renewal"
        );
    }
}

fn saturating_nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
