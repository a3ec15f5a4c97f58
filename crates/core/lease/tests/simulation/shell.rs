//! A simulated daemon that drives the lease state machines on top of a replicated log, as the crate documents it.
//!
//! The daemon decides on each input immediately, and executes the resulting effects slightly later and in order, so
//! that it can stall between decision and execution.

use crate::simulation::raft::{Command, Database, Disk, id};
use crate::simulation::world::{
    DRIFT_PPM, Event, GROUPS, HEALED_US, HEARTBEAT_US, Message, Mutation, NODES, World, descending,
};
use lease::authority::AppliedOwnerships;
use lease::{
    Authority, GrantOutcome, GroupGeneration, LeaseHolder, PeerClocks, RoundMark, Settings, Stage, Takeover,
    Voter,
};
use model::stored::LeaseRequest;
use model::{Generation, GroupName, Incarnation, Moment};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const LEASE: Duration = Duration::from_millis(1_400);

const SUSPECT_TIMEOUT: Duration = Duration::from_millis(250);

/// An action that has been decided but not yet executed.
#[derive(Debug, Clone)]
pub(crate) enum Effect {
    Send(usize, Message),
    Write(usize, Moment, Moment),
    Close(GroupGeneration),
}

/// The state that only a leader has.
pub(crate) struct LeaderState {
    authority: Authority,
    matched: [usize; NODES],
    /// The latest mark that each voter has acknowledged.
    marks: [u64; NODES],
    last_contact: [Moment; NODES],
}

/// One incarnation of a daemon, with the disk that survives restarts.
pub(crate) struct Shell {
    pub(crate) incarnation: u64,
    pub(crate) up: bool,
    disk: Disk,
    database: Database,
    commit: usize,
    holder: LeaseHolder,
    voter: Voter,
    clocks: PeerClocks,
    leader: Option<usize>,
    leads: Option<LeaderState>,
    votes: BTreeSet<usize>,
    /// The start of the election timer (last contact with a leader, or last election), and its timeout.
    election_timer: (Moment, Duration),
    closing: BTreeSet<GroupGeneration>,
    /// The clock reading at the last tick.
    last_tick: Moment,
    effects_until_us: u64,
}

pub(crate) fn name(group: usize) -> GroupName {
    format!("g{group}").parse().unwrap()
}

pub(crate) fn group_generation(group: usize, generation: Generation) -> GroupGeneration {
    GroupGeneration { group: name(group), generation }
}

fn index(group_gen: &GroupGeneration) -> usize {
    (0..GROUPS).find(|group| name(*group) == group_gen.group).unwrap()
}

fn incarnation(number: u64) -> Incarnation {
    Incarnation(number.to_be_bytes())
}

impl Shell {
    pub(crate) fn new(node: usize, now: Moment, settings: Settings) -> Self {
        Self {
            incarnation: 1,
            up: true,
            disk: Disk::default(),
            database: Database::default(),
            commit: 0,
            holder: LeaseHolder::new(id(node), incarnation(1), settings),
            voter: Voter::new(now),
            clocks: PeerClocks::new(u32::try_from(DRIFT_PPM).unwrap()),
            leader: None,
            leads: None,
            votes: BTreeSet::new(),
            election_timer: (now, Duration::from_millis(200)),
            closing: BTreeSet::new(),
            last_tick: now,
            effects_until_us: 0,
        }
    }
}

impl World {
    pub(crate) fn start_incarnation(&mut self, node: usize) {
        let (now, settings) = (self.now(node), self.settings);
        let shell = &mut self.shells[node];
        let (disk, incarnation_number) = (std::mem::take(&mut shell.disk), shell.incarnation);
        *shell = Shell { disk, incarnation: incarnation_number, ..Shell::new(node, now, settings) };
        // Committed entries are on disk, but the commit index is unknown until a leader sends it.
        let incarnation_number =
            if self.mutation == Mutation::SameIncarnation { 1 } else { incarnation_number };
        shell.holder = LeaseHolder::new(id(node), incarnation(incarnation_number), settings);
        if self.mutation == Mutation::RestartedVoterForgets {
            shell.voter = Voter::new(Moment::default());
        }
        for group in 0..GROUPS {
            // The gate's map records the generation for which it was opened.
            let Some(deadline) = self.referee.deadline(node, group) else { continue };
            let generation = self.gate_generations[node][group];
            self.shells[node].holder.adopt_gate(now, group_generation(group, generation), deadline);
            if self.mutation == Mutation::ExtendsAdoptedGate {
                self.queue_effect(node, Effect::Write(group, now.plus(LEASE), now));
            }
        }
    }

    pub(crate) fn now(&self, node: usize) -> Moment {
        self.clocks[node].now(self.now_us)
    }

    fn queue_effect(&mut self, node: usize, effect: Effect) {
        let soon = self.now_us + self.rng.within(5, 300);
        if self.mutation == Mutation::WritesOutOfOrder && matches!(effect, Effect::Write(..)) {
            let late = soon + self.rng.within(0, 400_000);
            self.push(late, node, self.shells[node].incarnation, Event::Effect(effect));
            return;
        }
        let at = self.shells[node].effects_until_us.max(soon);
        self.shells[node].effects_until_us = at;
        self.push(at, node, self.shells[node].incarnation, Event::Effect(effect));
    }

    fn queue_send(&mut self, node: usize, to: usize, message: Message) {
        self.queue_effect(node, Effect::Send(to, message));
    }

    pub(crate) fn dispatch(&mut self, node: usize, event: Event) {
        match event {
            Event::Tick => self.tick(node),
            Event::Poll => self.run_leader(node),
            Event::Receive(from, message) => self.receive(node, from, message),
            Event::Effect(effect) => self.execute_effect(node, effect),
            Event::Restart { .. } | Event::Fault => {}
        }
    }

    fn execute_effect(&mut self, node: usize, effect: Effect) {
        match effect {
            Effect::Send(to, message) => self.send(node, to, message),
            Effect::Write(group, deadline, computed_at) => {
                let late = self.mutation == Mutation::RelativeGate;
                let now = self.now(node);
                let deadline = if late { now.plus(deadline.since(computed_at)) } else { deadline };
                self.referee.write(self.now_us, node, group, Some(deadline), &self.clocks);
            }
            Effect::Close(group_gen) => {
                self.referee.write(self.now_us, node, index(&group_gen), None, &self.clocks);
                let shell = &mut self.shells[node];
                shell.closing.remove(&group_gen);
                shell.holder.confirm_closed(&group_gen);
                self.release(node, &group_gen);
            }
        }
    }

    fn release(&mut self, node: usize, group_gen: &GroupGeneration) {
        let ownership = self.shells[node].database.groups[index(group_gen)];
        let is_own = ownership.owner == id(node) && ownership.generation == group_gen.generation;
        if let Some(leader) = self.shells[node].leader.filter(|_| is_own && ownership.stage == Stage::Revoked)
        {
            self.queue_send(
                node,
                leader,
                Message::Propose(Command::Release(index(group_gen), group_gen.generation)),
            );
        }
    }

    fn tick(&mut self, node: usize) {
        let now = self.now(node);
        let interval = HEARTBEAT_US - self.rng.within(0, HEARTBEAT_US / 10);
        self.push(self.now_us + interval, node, self.shells[node].incarnation, Event::Tick);
        self.reconcile_gates(node);
        let shell = &mut self.shells[node];
        shell.last_tick = now;
        if shell.leads.is_some() {
            self.append(node);
            self.run_leader(node);
        } else if now.since(shell.election_timer.0) > shell.election_timer.1 {
            self.campaign(node);
        }
        let beat = Message::Beat { incarnation: self.shells[node].incarnation, clock: now };
        for other in (0..NODES).filter(|other| *other != node) {
            self.queue_send(node, other, beat.clone());
        }
        let request = self.shells[node].holder.create_request(now);
        if let Some(leader) = self.shells[node].leader {
            self.queue_send(node, leader, Message::Request(request));
        }
    }

    /// Closes, extends and opens gates as the `LeaseHolder` requires.
    fn reconcile_gates(&mut self, node: usize) {
        let now = self.now(node);
        for group_gen in self.shells[node].holder.mark_for_closing(now) {
            if self.mutation == Mutation::ReleasedBeforeClosed {
                self.release(node, &group_gen);
            }
            if self.shells[node].closing.insert(group_gen.clone()) {
                self.queue_effect(node, Effect::Close(group_gen));
            }
        }
        let mut writes = self.shells[node].holder.extend_deadlines(now);
        for group in 0..GROUPS {
            let ownership = self.shells[node].database.groups[group];
            if ownership.owner == id(node) && ownership.stage == Stage::Held {
                let group_gen = group_generation(group, ownership.generation);
                writes.extend(
                    self.shells[node].holder.open(now, &group_gen).map(|deadline| (group_gen, deadline)),
                );
            }
        }
        for (group_gen, mut deadline) in writes {
            if self.mutation == Mutation::FromReceipt {
                deadline = now.plus(LEASE);
            }
            self.gate_generations[node][index(&group_gen)] = group_gen.generation;
            self.queue_effect(node, Effect::Write(index(&group_gen), deadline, now));
        }
    }

    fn campaign(&mut self, node: usize) {
        let timeout = Duration::from_millis(self.rng.within(200, 500));
        let now = self.now(node);
        let shell = &mut self.shells[node];
        shell.election_timer = (now, timeout);
        shell.leader = None;
        shell.disk.term += 1;
        shell.disk.voted = Some(node);
        shell.votes = BTreeSet::from([node]);
        let message = Message::Vote { term: shell.disk.term, newest: shell.disk.last_log_id() };
        for other in (0..NODES).filter(|other| *other != node) {
            self.queue_send(node, other, message.clone());
        }
    }

    /// Becomes a follower if `term` is higher than the current term.
    fn follow(&mut self, node: usize, term: u64) {
        let shell = &mut self.shells[node];
        if term > shell.disk.term {
            shell.disk.term = term;
            shell.disk.voted = None;
            shell.leads = None;
            shell.leader = None;
            shell.votes.clear();
        }
    }

    fn receive(&mut self, node: usize, from: usize, message: Message) {
        match message {
            Message::Vote { term, newest } => {
                self.follow(node, term);
                let now = self.now(node);
                let shell = &mut self.shells[node];
                let free = shell.disk.voted.is_none_or(|voted| voted == from);
                if term == shell.disk.term && free && newest >= shell.disk.last_log_id() {
                    shell.disk.voted = Some(from);
                    shell.election_timer.0 = now;
                    self.queue_send(node, from, Message::Voted { term });
                }
            }
            Message::Voted { term } => {
                let shell = &mut self.shells[node];
                if term == shell.disk.term && shell.leads.is_none() && !shell.votes.is_empty() {
                    shell.votes.insert(from);
                    if shell.votes.len() > NODES / 2 {
                        self.become_leader(node);
                    }
                }
            }
            Message::Append { term, log, commit, mark } => {
                self.on_append(node, from, term, &log, commit, mark);
            }
            Message::Appended { term, length, mark, evidence } => {
                self.on_append_response(node, from, term, length, mark, evidence);
            }
            Message::Replaced { term } => self.follow(node, term),
            Message::Beat { incarnation: incarnation_number, clock } => {
                let now = self.now(node);
                self.shells[node].clocks.record_heartbeat(
                    now,
                    id(from),
                    incarnation(incarnation_number),
                    clock,
                );
                self.run_leader(node);
            }
            Message::Request(request) => self.on_lease_request(node, request),
            Message::Grant(mut grant) => {
                if self.mutation == Mutation::RenewedAfterRevocation {
                    grant.as_of = model::Revision(0);
                }
                let now = self.now(node);
                if self.shells[node].holder.handle_grant(now, &grant) != GrantOutcome::Ignored {
                    self.reconcile_gates(node);
                }
            }
            Message::Propose(command) => self.propose(node, command),
            Message::Start(group) => {
                let now = self.now(node);
                self.queue_effect(node, Effect::Write(group, now.plus(LEASE), now));
            }
        }
    }

    fn on_append(
        &mut self,
        node: usize,
        from: usize,
        term: u64,
        log: &[(u64, Command)],
        commit: usize,
        mark: u64,
    ) {
        self.follow(node, term);
        let now = self.now(node);
        let shell = &mut self.shells[node];
        let current = shell.disk.term;
        if term < current {
            let both = self.mutation == Mutation::VoterAnswersBoth;
            let message = Message::Appended { term, length: 0, mark, evidence: None };
            self.queue_send(node, from, if both { message } else { Message::Replaced { term: current } });
            return;
        }
        // The message must be recorded before anything else is done with it.
        if shell.voter.record_leader_message(now, term).is_err() {
            return;
        }
        shell.leader = Some(from);
        shell.election_timer.0 = now;
        shell.disk.store_log(log);
        shell.commit = shell.commit.max(commit.min(log.len()));
        let evidence = shell.voter.report_evidence(now, term);
        self.apply(node);
        self.queue_send(node, from, Message::Appended { term, length: log.len(), mark, evidence });
    }

    fn on_append_response(
        &mut self,
        node: usize,
        from: usize,
        term: u64,
        length: usize,
        mark: u64,
        evidence: Option<Duration>,
    ) {
        let now = self.now(node);
        let shell = &mut self.shells[node];
        let Some(leads) = shell.leads.as_mut().filter(|_| term == shell.disk.term) else { return };
        leads.matched[from] = leads.matched[from].max(length);
        leads.marks[from] = leads.marks[from].max(mark);
        leads.last_contact[from] = now;
        if let Some(age) = evidence {
            leads.authority.record_evidence(now, id(from), age);
        }
        let mut matched = leads.matched;
        matched[node] = shell.disk.log.len();
        matched.sort_unstable();
        let majority = matched[NODES - 1 - NODES / 2];
        if majority > shell.commit && shell.disk.log[majority - 1].0 == term {
            shell.commit = majority;
            self.apply(node);
        }
        self.issue_grants(node);
    }

    /// Applies the committed entries, and passes the result to the holder and the authority.
    fn apply(&mut self, node: usize) {
        let shell = &mut self.shells[node];
        let commit = shell.commit.min(shell.disk.log.len());
        if commit <= shell.database.applied {
            return;
        }
        shell.database.apply(&shell.disk.log[..commit]);
        let database = &shell.database;
        let is_own = |(_, ownership): &(usize, &lease::Ownership)| {
            ownership.owner == id(node) && ownership.stage == Stage::Held
        };
        let owned = database.groups.iter().enumerate().filter(is_own);
        let owned = owned.map(|(group, ownership)| (name(group), ownership.generation)).collect();
        shell.holder.apply_ownerships(database.revision, owned);
        self.apply_to_authority(node);
        self.reconcile_gates(node);
        self.run_leader(node);
    }

    fn apply_to_authority(&mut self, node: usize) {
        let shell = &mut self.shells[node];
        let Some(leads) = &mut shell.leads else { return };
        let groups: BTreeMap<_, _> = shell
            .database
            .groups
            .iter()
            .enumerate()
            .map(|(group, ownership)| (name(group), *ownership))
            .collect();
        let (entry_term, as_of) = (shell.database.entry_term, shell.database.revision);
        leads.authority.apply_ownerships(AppliedOwnerships {
            entry_term,
            as_of,
            lease: LEASE,
            groups: &groups,
        });
    }

    fn become_leader(&mut self, node: usize) {
        let now = self.now(node);
        let shell = &mut self.shells[node];
        let all_nodes: BTreeSet<_> = (0..NODES).map(id).collect();
        let electorate =
            if self.mutation == Mutation::EvidenceOfOne { BTreeSet::from([id(node)]) } else { all_nodes };
        let won = if self.mutation == Mutation::NewLeaderDoesNotWait { Moment::default() } else { now };
        let authority = Authority::new(won, id(node), shell.disk.term, vec![electorate], &mut shell.voter);
        shell.leads = Some(LeaderState {
            authority,
            matched: [0; NODES],
            marks: [0; NODES],
            last_contact: [now; NODES],
        });
        shell.leader = Some(node);
        shell.votes.clear();
        shell.disk.log.push((shell.disk.term, Command::Noop));
        self.append(node);
    }

    fn append(&mut self, node: usize) {
        let mark = self.clocks[node].ns(self.now_us);
        let shell = &self.shells[node];
        let message = Message::Append {
            term: shell.disk.term,
            log: shell.disk.log.clone(),
            commit: shell.commit,
            mark,
        };
        for other in (0..NODES).filter(|other| *other != node) {
            self.queue_send(node, other, message.clone());
        }
    }

    fn on_lease_request(&mut self, node: usize, request: LeaseRequest) {
        let mut now = self.now(node);
        let mark = if self.mutation == Mutation::RoundBefore { 0 } else { self.clocks[node].ns(self.now_us) };
        if self.mutation == Mutation::ArrivalDatedEarly {
            now = self.shells[node].last_tick;
        }
        if let Some(leads) = &mut self.shells[node].leads {
            leads.authority.enqueue_request(now, RoundMark(mark), request);
        }
        self.issue_grants(node);
    }

    fn issue_grants(&mut self, node: usize) {
        let now = self.now(node);
        let shell = &mut self.shells[node];
        let Some(leads) = &mut shell.leads else { return };
        let others = (0..NODES).filter(|other| *other != node).map(|other| leads.marks[other]).collect();
        let responded_at = descending(others)[NODES / 2 - 1];
        let quorum = if self.mutation == Mutation::NoQuorum { u64::MAX } else { responded_at };
        for grant in leads.authority.issue_grants(now, RoundMark(quorum), &mut shell.voter) {
            let to = usize::try_from(grant.request.node.0 - 1).unwrap();
            self.queue_send(node, to, Message::Grant(grant));
        }
    }

    fn propose(&mut self, node: usize, command: Command) {
        let shell = &mut self.shells[node];
        let open = &shell.disk.log[shell.commit.min(shell.disk.log.len())..];
        let proposed = open.iter().any(|(_, other)| *other == command);
        if shell.leads.is_some() && !proposed {
            shell.disk.log.push((shell.disk.term, command));
            self.append(node);
        }
    }

    /// On the leader: revokes the groups of unresponsive nodes, and assigns free groups.
    fn run_leader(&mut self, node: usize) {
        let now = self.now(node);
        let peers: Vec<_> = (0..NODES).filter(|other| *other != node).map(id).collect();
        let peers = if self.mutation == Mutation::None { &peers } else { &[][..] };
        for group in 0..GROUPS {
            let shell = &self.shells[node];
            let Some(leads) = &shell.leads else { return };
            let ownership = shell.database.groups[group];
            let owner = usize::try_from(ownership.owner.0 - 1).unwrap();
            // The timeout is deliberately far too short, to cause many takeovers.
            let up = |other: usize| other == node || now.since(leads.last_contact[other]) < SUSPECT_TIMEOUT;
            match (
                ownership.stage,
                leads.authority.earliest_takeover(now, &name(group), self.wait, &shell.clocks, peers),
            ) {
                (Stage::Held, _) => {
                    let moved = self.now_us < HEALED_US && self.rng.percent(1);
                    if !up(owner) || moved {
                        self.propose(node, Command::Revoke(group, ownership.generation));
                    }
                }
                (_, Takeover::Now) => {
                    let ready: Vec<usize> = (0..NODES).filter(|other| up(*other)).collect();
                    let to = ready[usize::try_from(self.rng.within(0, ready.len() as u64)).unwrap()];
                    if self.mutation == Mutation::StartBeforeCommit {
                        self.queue_send(node, to, Message::Start(group));
                    }
                    self.propose(node, Command::Assign(group, ownership.generation, to));
                }
                (_, Takeover::At(at)) => {
                    let at_us = self.clocks[node].real_time_of(at);
                    // A shorter delay is a wait for clock confirmation, which the next heartbeat evaluates again.
                    if at_us > self.now_us + HEARTBEAT_US / 8 && at_us < self.now_us + HEARTBEAT_US {
                        self.push(at_us + 1, node, self.shells[node].incarnation, Event::Poll);
                    }
                }
                (_, Takeover::Never(_)) => {}
            }
        }
    }
}
