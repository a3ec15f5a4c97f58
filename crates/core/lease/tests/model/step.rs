//! The transitions of the model. Each mutation is implemented next to the rule that it breaks.

use crate::model::world::{
    A, B, H, Kind, LEASE, Leader, Log, Mutation, State, Step, World, group, group_generation, id,
};
use lease::authority::AppliedOwnerships;
use lease::{Authority, GrantOutcome, PeerClocks, RoundMark, Takeover, Voter};
use model::stored::{LeaseGrant, LeaseRequest};
use model::{Generation, Moment};
use std::collections::BTreeMap;

impl World {
    /// Adds the candidate steps. A candidate that turns out to be impossible leaves the state unchanged.
    pub(crate) fn add_candidate_steps(&self, state: &State, steps: &mut Vec<Step>) {
        if self.is_finished(state) {
            return;
        }
        if state.tick < self.end {
            steps.push(Step::Tick);
            if self.pauses && !state.paused {
                steps.push(Step::TickPaused);
            }
        }
        if self.kind == Kind::Gate || state.is_watchdog_pending() {
            self.add_holder_steps(state, steps);
        }
        for leader in [A, B].into_iter().filter(|leader| state.leaders[*leader].is_some()) {
            self.add_leader_steps(state, leader, steps);
        }
        if self.succession && state.leaders[B].is_none() {
            steps.extend([Step::Elect(A), Step::Elect(H)]);
        }
        if state.leaders[B].as_ref().is_some_and(|leadership| leadership.evidence_count == 0) {
            steps.extend([Step::Evidence(A), Step::Evidence(H)]);
        }
        if self.restarts && !state.restarted {
            steps.extend([Step::Restart(A), Step::Restart(H)]);
        }
    }

    /// Returns whether H can no longer become effective and its last effects have arrived.
    fn is_finished(&self, state: &State) -> bool {
        let in_flight = !state.requests.is_empty() || !state.grants.is_empty() || state.writing.is_some();
        let waits = state.leaders.iter().flatten().any(|leadership| leadership.waiting);
        let may_request = state.requests_sent < self.requests && state.tick <= self.last_request_tick;
        // Continue until a successor can have started, so that the checker also sees a takeover.
        let slack = if self.kind == Kind::Process { 5 } else { 2 };
        let recent = state.is_effective() || state.last_effect.is_some_and(|last| state.tick <= last + slack);
        !(in_flight || waits || may_request || recent || self.may_regain)
    }

    fn add_holder_steps(&self, state: &State, steps: &mut Vec<Step>) {
        if state.killed {
            return;
        }
        if state.requests_sent < self.requests && state.tick <= self.last_request_tick {
            steps.push(Step::Request);
        }
        steps.extend(state.grants.iter().map(|grant| Step::Receive(*grant)));
        if state.writing.is_some() {
            steps.push(Step::Write);
        }
        if self.kind == Kind::Process {
            // Before the deadline the watchdog is fed continuously, so these steps would add nothing.
            if state.holder.overdue_ownerships(state.now(H)).next().is_some() {
                steps.extend([state.feeding.then_some(Step::Feed), Some(Step::Kill)].into_iter().flatten());
            }
        }
        if state.holder_applied < state.log {
            steps.push(Step::HolderApplies);
        }
    }

    fn add_leader_steps(&self, state: &State, leader: usize, steps: &mut Vec<Step>) {
        let Some(leadership) = &state.leaders[leader] else { return };
        steps.extend(state.requests.iter().map(|request| Step::Arrive(leader, *request)));
        // A round without a pending request only makes the evidence later, and grants nothing.
        if leadership.rounds < self.rounds && leadership.waiting {
            // Without a change of leader, it does not matter which voter responds.
            let answering = |other: &usize| *other != leader && (self.succession || *other == B);
            steps.extend([A, B, H].into_iter().filter(answering).map(|other| Step::Round(leader, other)));
        }
        if leadership.waiting {
            steps.push(Step::Issue(leader));
        }
        if leadership.applied != state.log {
            steps.push(Step::LeaderApplies(leader));
        }
        if state.log == Log::HeldByH {
            steps.push(Step::Revoke(leader));
        }
        if state.log <= Log::Revoked {
            steps.push(Step::Assign(leader, false));
            if self.may_regain {
                steps.push(Step::Assign(leader, true));
            }
        }
    }

    /// Applies a step, and returns whether it was possible.
    pub(crate) fn apply_step(&self, state: &mut State, step: Step) -> bool {
        match step {
            Step::Tick => self.tick(state, false),
            Step::TickPaused => self.tick(state, true),
            Step::Restart(node) => self.restart(state, node),
            // A delay before sending is equivalent to a longer transit time.
            Step::Request => {
                state.requests_sent += 1;
                let request = state.holder.create_request(state.now(H));
                state.requests.push(request);
            }
            Step::Arrive(leader, request) => return self.deliver_request(state, leader, request),
            Step::Round(leader, voter) => return self.run_round(state, leader, voter),
            Step::Issue(leader) => return self.issue_grants(state, leader),
            Step::Receive(grant) => self.deliver_grant(state, &grant),
            Step::Write => return self.write_gate(state),
            Step::Feed => {
                state.feeding = false;
                state.fed = state.now(H);
            }
            // The device is closed without being disarmed, so the kernel feeds the watchdog once more.
            Step::Kill => {
                state.killed = true;
                state.fed = state.now(H);
            }
            Step::HolderApplies => self.apply_on_holder(state),
            Step::LeaderApplies(leader) => {
                let (log, term) = (state.log, term_of(leader));
                let Some(leadership) = &mut state.leaders[leader] else { return false };
                self.apply_on_leader(leadership, log, term);
            }
            Step::Revoke(leader) => return self.revoke(state, leader),
            Step::Assign(leader, back) => return self.assign_owner(state, leader, back),
            Step::Elect(voter) => return self.elect(state, voter),
            Step::Evidence(voter) => return self.deliver_evidence(state, voter),
        }
        if self.kind == Kind::Process {
            feed_watchdog(state);
        }
        true
    }

    fn tick(&self, state: &mut State, paused: bool) {
        if state.is_effective() {
            state.last_effect = Some(state.tick);
        }
        state.tick += 1;
        for node in [A, B, H] {
            state.clocks[node] += state.rates[node];
        }
        if paused {
            state.paused = true;
            state.clocks[H] -= state.rates[H];
        }
    }

    fn restart(&self, state: &mut State, node: usize) {
        let start = if self.mutation == Mutation::RestartedVoterForgets {
            Moment::default()
        } else {
            state.now(node)
        };
        state.voters[node] = Voter::new(start);
        // A restart of the daemon ends its leadership.
        if node == A {
            state.leaders[A] = None;
        }
        state.restarted = true;
    }

    fn deliver_request(&self, state: &mut State, leader: usize, request: LeaseRequest) -> bool {
        let mut now = state.now(leader);
        let Some(leadership) = &mut state.leaders[leader] else { return false };
        if self.mutation == Mutation::ArrivalDatedEarly {
            now = Moment(now.0.saturating_sub(std::time::Duration::from_millis(state.rates[leader])));
        }
        let mark = if self.mutation == Mutation::RoundBefore { 0 } else { leadership.rounds };
        leadership.authority.enqueue_request(now, RoundMark(mark), request);
        leadership.waiting = true;
        state.requests.retain(|other| *other != request);
        true
    }

    fn run_round(&self, state: &mut State, leader: usize, voter: usize) -> bool {
        if !self.deliver_to_voter(state, leader, voter) {
            return false;
        }
        let Some(leadership) = &mut state.leaders[leader] else { return false };
        leadership.rounds += 1;
        leadership.quorum = leadership.rounds;
        true
    }

    /// Delivers a leader's message to a voter, and returns whether the voter responds.
    fn deliver_to_voter(&self, state: &mut State, leader: usize, voter: usize) -> bool {
        let (term, now) = (term_of(leader), state.now(voter));
        if self.mutation == Mutation::VoterAnswersBoth {
            return true;
        }
        if term < state.terms[voter] || state.voters[voter].record_leader_message(now, term).is_err() {
            return false;
        }
        state.terms[voter] = term;
        true
    }

    fn issue_grants(&self, state: &mut State, leader: usize) -> bool {
        let now = state.now(leader);
        let Some(leadership) = &mut state.leaders[leader] else { return false };
        let quorum = if self.mutation == Mutation::NoQuorum { u64::MAX } else { leadership.quorum };
        let grants = leadership.authority.issue_grants(now, RoundMark(quorum), &mut state.voters[leader]);
        leadership.waiting &= grants.is_empty();
        state.grants.extend(&grants);
        !grants.is_empty()
    }

    fn deliver_grant(&self, state: &mut State, grant: &LeaseGrant) {
        let now = state.now(H);
        state.grants.retain(|other| other != grant);
        let mut grant = *grant;
        if self.mutation == Mutation::RenewedAfterRevocation {
            grant.as_of = model::Revision(0);
        }
        if let GrantOutcome::ValidUntil(_) = state.holder.handle_grant(now, &grant) {
            self.reconcile_gate(state);
        }
    }

    fn apply_on_holder(&self, state: &mut State) {
        state.holder_applied = state.log;
        let owned = Self::groups(state.log)[&group()];
        let held = state.log != Log::Revoked && owned.owner == id(H);
        let owned: BTreeMap<_, Generation> =
            held.then_some((group(), owned.generation)).into_iter().collect();
        state.holder.apply_ownerships(state.log.revision(), owned);
        self.reconcile_gate(state);
    }

    /// Closes, opens and extends H's gate as its `LeaseHolder` requires.
    fn reconcile_gate(&self, state: &mut State) {
        let now = state.now(H);
        for group_gen in state.holder.mark_for_closing(now) {
            state.gate = None;
            state.running = false;
            state.writing = None;
            state.holder.confirm_closed(&group_gen);
        }
        let owned = Self::groups(state.holder_applied)[&group()];
        let opened = state.holder.open(now, &group_generation(owned.generation.0));
        let refreshed = state.holder.extend_deadlines(now).first().map(|(_, deadline)| *deadline);
        let Some(mut deadline) = opened.ok().or(refreshed) else { return };
        if self.mutation == Mutation::FromReceipt {
            deadline = now.plus(LEASE);
        }
        state.writing = Some((deadline, now));
        // An absolute deadline is independent of the time of the write, so write it now to reduce the state space.
        if self.kind == Kind::Gate && self.mutation != Mutation::RelativeGate {
            self.write_gate(state);
        }
    }

    fn write_gate(&self, state: &mut State) -> bool {
        let Some((deadline, computed_at)) = state.writing.take() else { return false };
        let now = state.now(H);
        match self.kind {
            Kind::Gate if self.mutation == Mutation::RelativeGate => {
                state.gate = Some(now.plus(deadline.since(computed_at)));
            }
            Kind::Gate => state.gate = Some(deadline),
            Kind::Process => state.running = true,
        }
        true
    }

    pub(crate) fn apply_on_leader(&self, leader: &mut Leader, log: Log, entry_term: u64) {
        leader.applied = log;
        let groups = Self::groups(log);
        leader.authority.apply_ownerships(AppliedOwnerships {
            entry_term,
            as_of: log.revision(),
            lease: LEASE,
            groups: &groups,
        });
    }

    fn revoke(&self, state: &mut State, leader: usize) -> bool {
        let proposed =
            state.leaders[leader].as_ref().is_some_and(|leadership| leadership.applied == Log::HeldByH);
        if state.log != Log::HeldByH || !proposed {
            return false;
        }
        if self.mutation == Mutation::WaitBeforeRevocation {
            let (as_of, groups) = (Log::HeldByH.revision(), Self::groups(Log::Revoked));
            let Some(leadership) = &mut state.leaders[leader] else { return false };
            leadership.authority.apply_ownerships(AppliedOwnerships {
                entry_term: term_of(leader),
                as_of,
                lease: LEASE,
                groups: &groups,
            });
            return true;
        }
        if !can_commit(state, leader) {
            return false;
        }
        self.commit(state, leader, Log::Revoked);
        true
    }

    fn assign_owner(&self, state: &mut State, leader: usize, back: bool) -> bool {
        let Some(leadership) = &state.leaders[leader] else { return false };
        let free = leadership.authority.earliest_takeover(
            state.now(leader),
            &group(),
            self.wait(),
            &PeerClocks::default(),
            &[],
        ) == Takeover::Now;
        // The database enforces the order of ownership stages, regardless of the leader's view.
        let early = self.mutation == Mutation::WaitBeforeRevocation && state.log == Log::HeldByH;
        if !free || state.log != Log::Revoked && !early {
            return false;
        }
        if self.mutation == Mutation::StartBeforeCommit && !back {
            state.successor = true;
            return true;
        }
        if !can_commit(state, leader) {
            return false;
        }
        self.commit(state, leader, if back { Log::GivenToH } else { Log::GivenToB });
        state.successor |= !back;
        true
    }

    /// Commits an entry. The committing leader applies it at once; a later leader has it from its election on.
    fn commit(&self, state: &mut State, leader: usize, log: Log) {
        state.log = log;
        if let Some(leadership) = &mut state.leaders[leader] {
            self.apply_on_leader(leadership, log, term_of(leader));
        }
    }

    fn elect(&self, state: &mut State, voter: usize) -> bool {
        state.terms[B] = 2;
        state.terms[voter] = 2;
        let mut electorate: Vec<_> = (0..3).map(id).collect();
        if self.mutation == Mutation::EvidenceOfOne {
            electorate.retain(|node| *node == id(B));
        }
        let electorates = vec![electorate.into_iter().collect()];
        let won =
            if self.mutation == Mutation::NewLeaderDoesNotWait { Moment::default() } else { state.now(B) };
        let authority = Authority::new(won, id(B), 2, electorates, &mut state.voters[B]);
        let (log, mut leader) = (
            state.log,
            Leader { authority, applied: state.log, rounds: 0, quorum: 0, evidence_count: 0, waiting: false },
        );
        self.apply_on_leader(&mut leader, log, 2);
        state.leaders[B] = Some(leader);
        true
    }

    fn deliver_evidence(&self, state: &mut State, voter: usize) -> bool {
        let (now, then) = (state.now(B), state.now(voter));
        if state.terms[voter] < 2 && !self.deliver_to_voter(state, B, voter) {
            return false;
        }
        let Some(age) = state.voters[voter].report_evidence(then, 2) else { return false };
        let Some(leadership) = &mut state.leaders[B] else { return false };
        leadership.authority.record_evidence(now, id(voter), age);
        leadership.evidence_count += 1;
        true
    }
}

/// While its lease is valid, H feeds the watchdog continuously, and has always just checked that it may feed it again.
fn feed_watchdog(state: &mut State) {
    if !state.killed
        && state.is_watchdog_pending()
        && state.holder.overdue_ownerships(state.now(H)).next().is_none()
    {
        (state.fed, state.feeding) = (state.now(H), true);
    }
}

fn term_of(leader: usize) -> u64 {
    if leader == B { 2 } else { 1 }
}

/// Returns whether a majority still follows this leader. Their responses to the commit are not recorded, so the next
/// leader gets less evidence than it would in a real cluster.
fn can_commit(state: &State, leader: usize) -> bool {
    state.terms.iter().filter(|term| **term <= term_of(leader)).count() >= 2
        && state.terms[leader] <= term_of(leader)
}
