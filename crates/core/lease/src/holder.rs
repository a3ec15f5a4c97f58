//! The node's side of the lease protocol: tracks which gates may be open, their deadlines, and which must be closed.
//!
//! The daemon drives this state machine. Gates and resource monitors enforce its deadlines, even if the daemon stalls.
//! Every deadline is an absolute [`Moment`] on the local clock, so a delayed write cannot extend it.
//!
//! * On each heartbeat: call [`LeaseHolder::mark_for_closing`], then [`LeaseHolder::create_request`], and send the
//!   request.
//! * When a grant arrives: call [`LeaseHolder::handle_grant`], then [`LeaseHolder::extend_deadlines`], which returns
//!   the deadlines to write to the gates and send to the monitors.
//! * When the applied database changes: call [`LeaseHolder::apply_ownerships`], then
//!   [`LeaseHolder::mark_for_closing`] and [`LeaseHolder::extend_deadlines`].
//! * To start a group: call [`LeaseHolder::open`] first. After stopping it, call [`LeaseHolder::confirm_closed`] last.
//!   Only then may its ownership be released.
//! * After a daemon restart: call [`LeaseHolder::adopt_gate`] for each existing gate.
//!
//! Invariants:
//!
//! * A lease starts just before its request was sent. Grants may be delayed, duplicated or reordered: each is
//!   self-contained, and the one for the latest request applies.
//! * A grant is valid only after this node has applied the revision that it names, and it covers the groups that this
//!   node then owns. So a node cannot resume a group that it lost during a partition, and a new ownership needs no new
//!   grant.
//! * An expired ownership is never extended. It must be closed and opened again, because the monitors have already
//!   started to stop the group and their progress is unknown.
//! * A generation is opened or extended only after every older generation of the group on this node is closed.
//! * A group that was running before a daemon restart keeps its deadline. Only a grant for the current incarnation
//!   extends it, and only in the same generation.
//! * If the local clock was paused for longer than the takeover wait allows for, the node closes all gates before it
//!   does anything else.
//! * A group that runs without quorum has a lease of its own from the crate `arbitration`, which replaces that of the node.

use crate::GroupGeneration;
use crate::pause::{Exchange, PauseDetector};
use crate::settings::{LEASE_MAX, Settings};
use model::stored::{LeaseGrant, LeaseRequest};
use model::{Generation, GroupName, Incarnation, Moment, NodeId, Revision};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The lease state of a node during one incarnation of its daemon.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LeaseHolder {
    settings: Settings,
    node: NodeId,
    incarnation: Incarnation,
    /// The number of the latest request. Numbers are never reused.
    last_number: u64,
    /// The send time of each outstanding request, by request number. No number exceeds `last_number`.
    outstanding_requests: BTreeMap<u64, Moment>,
    /// The revision and expiry time of each grant whose revision has not been applied locally yet. Every revision
    /// is later than that of `owned`.
    deferred_grants: Vec<(Revision, Moment)>,
    /// The expiry time of this node's lease. `None` while `owned` is. Only a clock pause moves it backward.
    lease_expiry: Option<Moment>,
    /// The expiry time of each arbitrated lease.
    arbitrated: BTreeMap<GroupName, Moment>,
    /// The groups that have just lost their arbitrated lease, or are closing because of that.
    formerly_arbitrated: Vec<GroupName>,
    /// The applied revision, and the groups that this node owns at that revision. The revision never decreases.
    owned: Option<(Revision, BTreeMap<GroupName, Generation>)>,
    /// The ownerships that may currently have effects on this node. A group has several only after an adoption, and
    /// none of them is then extended.
    gates: BTreeMap<GroupGeneration, OpenGate>,
    pauses: PauseDetector,
}

/// The state of an ownership that has been opened or adopted, and not yet confirmed closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct OpenGate {
    /// The deadline given to its gate and its resource monitor. It is extended only before it has passed, and only in
    /// [`GateState::Open`].
    deadline: Moment,
    state: GateState,
}

/// The only transition is from `Open` to `Closing`. An adoption replaces the gate, in either state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum GateState {
    Open,
    /// The gate must be closed, regardless of later grants.
    Closing,
}

impl OpenGate {
    fn must_close(&self, now: Moment) -> bool {
        self.state == GateState::Closing || self.deadline <= now
    }

    /// Returns the new deadline, which is never earlier than the previous one.
    fn extend_to(&mut self, now: Moment, lease_expiry: Moment) -> Moment {
        self.assert_extendable(now);
        self.deadline = self.deadline.max(lease_expiry);
        self.deadline
    }

    /// Also in a release: another node may already run the group, and a panic leaves the previous deadline in force.
    fn assert_extendable(&self, now: Moment) {
        assert!(self.state == GateState::Open, "a closing gate is never extended");
        assert!(self.deadline > now, "an expired gate is never extended");
    }
}

/// The result of processing a grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GrantOutcome {
    /// The lease is valid until this time.
    ValidUntil(Moment),
    /// The grant takes effect once this revision is applied locally.
    AwaitsRevision(Revision),
    /// The grant has expired, or is for another incarnation, an unknown request or a superseded request.
    Ignored,
    /// The local clock was paused for at least this long. All gates must be closed: see
    /// [`LeaseHolder::mark_for_closing`].
    Paused(Duration),
}

/// The reason why the gate of a group must not be opened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GateOpenError {
    /// The node has no valid lease.
    #[error("cannot start {0}: this node has no valid lease, and a lease requires a leader with a quorum")]
    NoLease(GroupGeneration),
    /// The node does not own the group in this generation, or has not had a lease in this incarnation yet.
    #[error("cannot start {0}: this node does not own that generation of the group")]
    NotOwned(GroupGeneration),
    /// Another generation of the group, or an expired opening of the same one, must be closed first.
    #[error("cannot start {requested}: {first} must be stopped first")]
    NotClosed {
        /// The ownership to be opened.
        requested: GroupGeneration,
        /// The ownership that is still open.
        first: GroupGeneration,
    },
}

impl LeaseHolder {
    /// Creates the state for a new daemon, without a lease. `incarnation` must never have been used before.
    pub fn new(node: NodeId, incarnation: Incarnation, settings: Settings) -> Self {
        Self {
            settings,
            node,
            incarnation,
            last_number: 0,
            outstanding_requests: BTreeMap::new(),
            deferred_grants: Vec::new(),
            lease_expiry: None,
            arbitrated: BTreeMap::new(),
            formerly_arbitrated: Vec::new(),
            owned: None,
            gates: BTreeMap::new(),
            pauses: PauseDetector::default(),
        }
    }

    /// Replaces the settings. Existing grants remain valid.
    pub fn set_settings(&mut self, settings: Settings) {
        self.settings = settings;
    }

    /// Returns a new request to send. `now` must be read before sending, because the lease starts at `now`.
    pub fn create_request(&mut self, now: Moment) -> LeaseRequest {
        self.last_number += 1;
        self.outstanding_requests.retain(|_, sent| sent.plus(LEASE_MAX) > now);
        self.outstanding_requests.insert(self.last_number, now);
        self.assert_invariants();
        LeaseRequest { node: self.node, incarnation: self.incarnation, number: self.last_number }
    }

    /// Processes a grant. `now` must be read after the grant arrived.
    pub fn handle_grant(&mut self, now: Moment, grant: &LeaseGrant) -> GrantOutcome {
        let previous_expiry = self.lease_expiry;
        let outcome = self.apply_grant(now, grant);
        self.assert_lease_change(now, previous_expiry, outcome);
        self.assert_invariants();
        outcome
    }

    fn apply_grant(&mut self, now: Moment, grant: &LeaseGrant) -> GrantOutcome {
        let LeaseRequest { node, incarnation, number } = grant.request;
        if (node, incarnation) != (self.node, self.incarnation) {
            return GrantOutcome::Ignored;
        }
        let Some(sent) = self.outstanding_requests.get(&number).copied() else {
            return GrantOutcome::Ignored;
        };
        let lease = Duration::from_nanos(grant.lease_ns).min(LEASE_MAX);
        let clock = Duration::from_nanos(grant.clock_ns);
        let exchange = Exchange { leader: grant.leader, sent, leader_clock: clock, received: now };
        let paused = self.pauses.record_exchange(exchange, self.settings.config(), lease);
        if paused > self.settings.max_tolerated_pause() {
            self.invalidate_after_pause(now);
            return GrantOutcome::Paused(paused);
        }
        // This grant supersedes all earlier requests.
        self.outstanding_requests = self.outstanding_requests.split_off(&(number + 1));
        let until = sent.plus(lease);
        if until <= now {
            return GrantOutcome::Ignored;
        }
        if self.owned.as_ref().is_none_or(|(applied, _)| *applied < grant.as_of) {
            self.deferred_grants.retain(|(_, until)| *until > now);
            self.deferred_grants.push((grant.as_of, until));
            return GrantOutcome::AwaitsRevision(grant.as_of);
        }
        GrantOutcome::ValidUntil(self.extend_lease(until))
    }

    /// Records that this node has applied `revision`, at which it holds `owned`. An older revision is ignored.
    pub fn apply_ownerships(&mut self, revision: Revision, owned: BTreeMap<GroupName, Generation>) {
        if self.owned.as_ref().is_some_and(|(applied, _)| *applied > revision) {
            return;
        }
        self.owned = Some((revision, owned));
        let (usable, waiting): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.deferred_grants).into_iter().partition(|(as_of, _)| *as_of <= revision);
        self.deferred_grants = waiting;
        for (_, until) in usable {
            self.extend_lease(until);
        }
        self.assert_invariants();
    }

    /// Replaces the arbitrated leases, and returns the groups that no longer have one.
    pub fn replace_arbitrated_leases(&mut self, leases: BTreeMap<GroupName, Moment>) -> Vec<GroupName> {
        let previous = std::mem::replace(&mut self.arbitrated, leases);
        let ended: Vec<_> =
            previous.into_keys().filter(|group| !self.arbitrated.contains_key(group)).collect();
        let closing = self.formerly_arbitrated.iter().filter(|group| self.is_closing(group));
        self.formerly_arbitrated = closing.chain(&ended).cloned().collect();
        ended
    }

    fn is_closing(&self, group: &GroupName) -> bool {
        self.gates_of(group).any(|(_, gate)| gate.state == GateState::Closing)
    }

    /// Gives the gate of a group with an arbitrated lease another generation, without a change of its deadline.
    pub fn renumber_gate(&mut self, ownership: &GroupGeneration) {
        debug_assert!(
            self.arbitrated.contains_key(&ownership.group),
            "only an arbitrated lease spans generations"
        );
        let previous = self.gates_of(&ownership.group).next().map(|(previous, _)| previous.clone());
        if let Some(gate) = previous.and_then(|previous| self.gates.remove(&previous)) {
            self.gates.insert(ownership.clone(), gate);
        }
    }

    /// Returns the expiry time of the lease that applies to a group.
    pub fn lease_expiry_of(&self, group: &GroupName) -> Option<Moment> {
        self.arbitrated.get(group).copied().or(self.lease_expiry)
    }

    /// Adopts a gate left by a previous incarnation. The group may keep running until `deadline`, which the kernel
    /// enforces. If the deadline has passed or is implausible, the gate is marked for closing.
    pub fn adopt_gate(&mut self, now: Moment, ownership: GroupGeneration, deadline: Moment) {
        // No grant can produce a deadline more than the maximum lease duration from now.
        let is_plausible = deadline <= now.plus(LEASE_MAX);
        let gate = if is_plausible && deadline > now {
            OpenGate { deadline, state: GateState::Open }
        } else {
            OpenGate { deadline: now, state: GateState::Closing }
        };
        self.gates.insert(ownership, gate);
    }

    /// Authorizes the start of a group, and returns the initial deadline for its gate and its resource monitor.
    ///
    /// Fails if the group must not start: it is not owned, the lease is not valid, or an earlier opening is not closed.
    pub fn open(&mut self, now: Moment, ownership: &GroupGeneration) -> Result<Moment, GateOpenError> {
        let until = self.check_may_run(now, ownership)?;
        if let Some(gate) = self.gates.get(ownership) {
            gate.assert_extendable(now);
        }
        self.gates.insert(ownership.clone(), OpenGate { deadline: until, state: GateState::Open });
        Ok(until)
    }

    /// Returns the expiry time of the lease under which the ownership may run.
    fn check_may_run(&self, now: Moment, ownership: &GroupGeneration) -> Result<Moment, GateOpenError> {
        if !self.owns(ownership) {
            return Err(GateOpenError::NotOwned(ownership.clone()));
        }
        let until = self.lease_expiry_of(&ownership.group).filter(|until| *until > now);
        let until = until.ok_or_else(|| GateOpenError::NoLease(ownership.clone()))?;
        let is_conflicting = |(other, gate): &(&GroupGeneration, &OpenGate)| {
            let is_other_generation = *other != ownership;
            is_other_generation || gate.must_close(now)
        };
        if let Some((first, _)) = self.gates_of(&ownership.group).find(is_conflicting) {
            return Err(GateOpenError::NotClosed { requested: ownership.clone(), first: first.clone() });
        }
        Ok(until)
    }

    /// Extends the deadline of every open, unexpired and still owned group to the lease expiry. Returns the deadlines
    /// to write to the gates and send to the monitors.
    pub fn extend_deadlines(&mut self, now: Moment) -> Vec<(GroupGeneration, Moment)> {
        if self.remaining(now).is_zero() && self.arbitrated.is_empty() {
            return Vec::new();
        }
        let Some((_, owned)) = &self.owned else { return Vec::new() };
        let mut is_owned = ascending_lookup(owned);
        let must_close =
            |(ownership, gate): &(&GroupGeneration, &OpenGate)| gate.must_close(now) || !is_owned(ownership);
        // A restarted daemon may adopt two generations of a group, and the kernel has one gate for both.
        let closing: BTreeSet<GroupName> =
            self.gates.iter().filter(must_close).map(|(ownership, _)| ownership.group.clone()).collect();
        let extendable = self.gates.iter_mut().filter(|(ownership, _)| !closing.contains(&ownership.group));
        let extended = extendable.filter_map(|(ownership, gate)| {
            let until = self.arbitrated.get(&ownership.group).copied().or(self.lease_expiry)?;
            (until > now).then(|| (ownership.clone(), gate.extend_to(now, until)))
        });
        extended.collect()
    }

    /// As [`Self::extend_deadlines`], for one ownership.
    pub fn extend_deadline(&mut self, now: Moment, ownership: &GroupGeneration) -> Option<Moment> {
        let until = self.check_may_run(now, ownership).ok()?;
        Some(self.gates.get_mut(ownership)?.extend_to(now, until))
    }

    /// Marks and returns the ownerships that must be closed because they have expired or were lost. Each is returned
    /// by every call until [`Self::confirm_closed`], and is not extended in the meantime.
    pub fn mark_for_closing(&mut self, now: Moment) -> Vec<GroupGeneration> {
        let mut close = Vec::new();
        // Until this incarnation has had a lease, the applied state may be stale.
        let known = self.owned.as_ref().filter(|_| self.lease_expiry.is_some());
        let mut is_owned = known.map(|(_, owned)| ascending_lookup(owned));
        for (ownership, gate) in &mut self.gates {
            let lost = is_owned.as_mut().is_some_and(|is_owned| !is_owned(ownership));
            if lost || gate.must_close(now) {
                gate.state = GateState::Closing;
                close.push(ownership.clone());
            }
        }
        close
    }

    /// Whether an ownership of the group is past its deadline or marked for closing.
    pub fn has_expired(&self, now: Moment, group: &GroupName) -> bool {
        self.gates_of(group).any(|(_, gate)| gate.must_close(now))
    }

    /// Records that an ownership is closed: first its gate was closed, then its processes were terminated and their
    /// connections destroyed. Only then may the ownership be released.
    pub fn confirm_closed(&mut self, ownership: &GroupGeneration) {
        self.gates.remove(ownership);
    }

    /// Returns the ownerships that are past their deadline and not yet confirmed closed.
    pub fn overdue_ownerships(&self, now: Moment) -> impl Iterator<Item = &GroupGeneration> {
        self.gates.iter().filter(move |(_, gate)| gate.deadline <= now).map(|(ownership, _)| ownership)
    }

    /// Returns the time until which `group` may have effects on this node, or `None` if it is not open here. If only a
    /// watchdog protects the group, the watchdog must not be fed after that time until [`Self::confirm_closed`].
    ///
    /// The result is capped by the lease of the current incarnation, because the deadline of a group left by a previous
    /// incarnation may be unknown.
    pub fn deadline(&self, group: &GroupName) -> Option<Moment> {
        let until = self.gates_of(group).map(|(_, gate)| gate.deadline).min()?;
        // The lease of the node may have expired long before.
        if self.formerly_arbitrated.contains(group) && self.is_closing(group) {
            return Some(until);
        }
        Some(until.min(self.lease_expiry_of(group).unwrap_or_default()))
    }

    /// Returns the expiry time of the lease, or `None` if this incarnation has not had a lease.
    pub fn lease_expiry(&self) -> Option<Moment> {
        self.lease_expiry
    }

    /// Returns the remaining duration of the lease.
    pub fn remaining(&self, now: Moment) -> Duration {
        self.lease_expiry.map_or(Duration::ZERO, |until| until.since(now))
    }

    fn gates_of(&self, group: &GroupName) -> impl Iterator<Item = (&GroupGeneration, &OpenGate)> + use<'_> {
        let bound = |generation| GroupGeneration { group: group.clone(), generation: Generation(generation) };
        self.gates.range(bound(0)..=bound(u64::MAX))
    }

    fn owns(&self, ownership: &GroupGeneration) -> bool {
        let owned = self.owned.as_ref().filter(|_| self.lease_expiry_of(&ownership.group).is_some());
        owned.and_then(|(_, owned)| owned.get(&ownership.group)) == Some(&ownership.generation)
    }

    fn extend_lease(&mut self, until: Moment) -> Moment {
        *self.lease_expiry.insert(self.lease_expiry.map_or(until, |before| before.max(until)))
    }

    /// Invalidates the lease and all deadlines after a clock pause, which made them last too long in real time.
    fn invalidate_after_pause(&mut self, now: Moment) {
        self.outstanding_requests.clear();
        self.deferred_grants.clear();
        self.pauses.clear();
        if let Some(until) = &mut self.lease_expiry {
            *until = now.min(*until);
        }
        for gate in self.gates.values_mut() {
            *gate = OpenGate { deadline: now.min(gate.deadline), state: GateState::Closing };
        }
    }

    fn assert_invariants(&self) {
        let applied = self.owned.as_ref().map(|(revision, _)| *revision);
        debug_assert!(
            self.outstanding_requests.last_key_value().is_none_or(|(number, _)| *number <= self.last_number),
            "a request number is never reused"
        );
        debug_assert!(
            self.deferred_grants.iter().all(|(as_of, _)| Some(*as_of) > applied),
            "a grant is deferred only until its revision is applied"
        );
        debug_assert!(
            self.lease_expiry.is_none() || applied.is_some(),
            "a lease requires applied ownerships"
        );
    }

    fn assert_lease_change(&self, now: Moment, previous_expiry: Option<Moment>, outcome: GrantOutcome) {
        match outcome {
            GrantOutcome::ValidUntil(_) => {
                debug_assert!(self.lease_expiry >= previous_expiry, "a grant never shortens the lease");
            }
            GrantOutcome::AwaitsRevision(_) | GrantOutcome::Ignored => {
                debug_assert!(self.lease_expiry == previous_expiry, "only a valid grant extends the lease");
            }
            GrantOutcome::Paused(_) => {
                debug_assert!(self.remaining(now).is_zero(), "a clock pause ends the lease");
            }
        }
    }
}

/// Tests whether ownerships are in `owned`, in one pass over it. They must be given in ascending order.
fn ascending_lookup(owned: &BTreeMap<GroupName, Generation>) -> impl FnMut(&GroupGeneration) -> bool {
    let mut remaining = owned.iter().peekable();
    move |ownership| {
        while remaining.next_if(|(group, _)| **group < ownership.group).is_some() {}
        remaining.peek() == Some(&(&ownership.group, &ownership.generation))
    }
}

#[cfg(test)]
mod tests;
