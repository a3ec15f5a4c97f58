//! A node's daemon: drives `execution::member` and the runner, executes their effects, and routes messages.

use crate::runtime::Process;
use crate::tests::cluster::database::{PendingProposals, SimEngine};
use crate::tests::cluster::leading::LeaderState;
use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::net::{Message, NETWORKS};
use crate::tests::cluster::specification::{id, index};
use crate::tests::cluster::without_quorum::LinkEvent;
use crate::tests::cluster::world::{Event, World};
use execution::arbitrated::Coordinator;
use execution::member::{self, ORDER_REVISION_TIMEOUT, OutgoingReport, Reporter};
use execution::takeover_wait::settings_of;
use execution::{Effect, Order, ReportAck, Runner};
use lease::{Settings, Voter};
use membership::peers::PeerTable;
use membership::profile::{ProfileSettlement, TimerTransition};
use membership::timers::Timers;
use model::stored::{Actor, ClusterState, Command, Heartbeat, LeaseGrant, Outcome, Proposal};
use model::{Generation, GroupName, Incarnation, Moment, RequestId, Revision};
use planner::Action;
use resource_api::{ResourceId, Verb};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of one write attempt, and the delay before a failed one is retried, as in the daemon.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
const WRITE_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The origin of a proposal, which waits for its outcome.
#[derive(Debug, Clone)]
pub(crate) enum Proposer {
    Executor,
    Node(usize),
}

/// A write that a node retries until it is decided.
struct PendingWrite {
    proposal: Arc<Proposal>,
    failure: Option<(GroupName, execution::ObservedFailure)>,
    retry_at: Moment,
}

/// An order that waits until the local database has reached its revision.
struct PendingOrder {
    until: Moment,
    from: usize,
    order: Order,
    number: u64,
}

/// One incarnation of a daemon.
pub(crate) struct Daemon {
    pub(crate) incarnation: u64,
    pub(crate) up: bool,
    pub(crate) frozen_until_us: u64,
    pub(crate) timers: Timers,
    pub(crate) transition: TimerTransition,
    pub(crate) settlement: ProfileSettlement,
    pub(crate) next_settlement_poll: Moment,
    /// The database engine, while the database is open.
    pub(crate) engine: Option<SimEngine>,
    /// The applied state, and the term of its last entry.
    pub(crate) state: Arc<ClusterState>,
    pub(crate) entry_term: u64,
    /// The groups that this node holds, as of the highest revision that this incarnation has seen. A reopened database
    /// initially publishes older revisions.
    held: (Revision, BTreeMap<GroupName, Generation>),
    pub(crate) voter: Voter,
    pub(crate) runner: Runner,
    pub(crate) coordinator: Coordinator,
    /// The time until which this incarnation feeds the watchdog, and whether it has fed it at all.
    pub(crate) fed_until: Moment,
    pub(crate) has_fed: bool,
    /// The time of the next scan of the node's capabilities.
    pub(crate) next_scan: Moment,
    pub(crate) peers: PeerTable,
    pub(crate) clocks: lease::PeerClocks,
    pub(crate) leading: LeaderState,
    pub(crate) keepalives: super::keepalives::Keepalives,
    pub(crate) pending_proposals: PendingProposals,
    /// For each node: the latest incarnation heard from, and the incarnation to which responses are addressed.
    peer_incarnations: Vec<u64>,
    pub(crate) requester_incarnations: Vec<u64>,
    sequence: u64,
    last_tick: Moment,
    decided_at: Moment,
    reporter: Reporter,
    writes: Vec<PendingWrite>,
    orders: Vec<PendingOrder>,
}

/// Converts the sequence number of an incarnation to its ID.
pub(crate) fn incarnation_id(incarnation: u64) -> Incarnation {
    Incarnation(incarnation.to_be_bytes())
}

impl Daemon {
    /// Abandons all pending administrator commands.
    pub(crate) fn abandon_admin_commands(&mut self) {
        self.writes.retain(|write| !matches!(write.proposal.actor, Actor::Local { .. }));
    }

    /// Returns whether a write whose command matches the predicate is pending.
    pub(crate) fn is_writing(&self, predicate: impl Fn(&Command) -> bool) -> bool {
        self.writes.iter().any(|write| predicate(&write.proposal.command))
    }

    /// Returns the latest incarnation of another node from which this daemon has received a message.
    pub(crate) fn last_heard(&self, other: usize) -> Option<Incarnation> {
        (self.peer_incarnations[other] > 0).then(|| incarnation_id(self.peer_incarnations[other]))
    }

    /// Returns whether a report of the node's capabilities is pending.
    pub(crate) fn is_reporting_capabilities(&self) -> bool {
        self.is_writing(|command| matches!(command, Command::ReportCapabilities { .. }))
    }

    /// Makes the members up to index `nodes` known to the daemon of `node`.
    pub(crate) fn set_member_count(&mut self, node: usize, nodes: usize) {
        let others = (0..nodes).filter(|other| *other != node).map(|other| (id(other), NETWORKS));
        self.peers.set_members(&others.collect());
        self.peer_incarnations.resize(nodes, 0);
        self.requester_incarnations.resize(nodes, 0);
    }

    pub(crate) fn new(node: usize, nodes: usize, timers: Timers, world: &World) -> Self {
        let now = world.machines[node].clock.now(world.now_us);
        let mut daemon = Self {
            incarnation: 1,
            up: true,
            frozen_until_us: 0,
            timers,
            transition: TimerTransition::default(),
            settlement: ProfileSettlement::default(),
            next_settlement_poll: now,
            engine: None,
            state: Arc::default(),
            entry_term: 0,
            held: Default::default(),
            voter: Voter::new(now),
            runner: Runner::new(id(node), incarnation_id(1), world.lease_settings(&timers), now),
            coordinator: Coordinator::new(id(node), incarnation_id(1), now),
            fed_until: Moment::default(),
            has_fed: false,
            next_scan: now,
            peers: PeerTable::new(timers.silence),
            clocks: lease::PeerClocks::new(lease::settings::DRIFT_PPM),
            leading: LeaderState::default(),
            keepalives: Default::default(),
            pending_proposals: PendingProposals::new(),
            peer_incarnations: Vec::new(),
            requester_incarnations: Vec::new(),
            sequence: 0,
            last_tick: now,
            decided_at: now,
            reporter: Reporter::default(),
            writes: Vec::new(),
            orders: Vec::new(),
        };
        daemon.set_member_count(node, nodes);
        daemon
    }
}

impl World {
    pub(crate) fn lease_settings(&self, timers: &Timers) -> Settings {
        settings_of(timers, self.spec.stall_policy, None)
    }

    /// Returns whether `node` accepts messages from `peer`, whose certificate an eviction revokes.
    pub(crate) fn accepts_peer(&self, node: usize, peer: usize) -> bool {
        !self.machines[peer].is_retired && !self.daemons[node].state.evicted.contains_key(&id(peer))
    }

    /// Starts a daemon incarnation from the state on its machine.
    pub(crate) fn init_daemon(&mut self, node: usize) {
        let now = self.now(node);
        let (mutation, current) = (self.mutation, self.daemons[node].incarnation);
        let incarnation = if mutation == Mutation::SameIncarnation { 1 } else { current };
        let settings = self.lease_settings(&self.daemons[node].timers);
        let daemon = &mut self.daemons[node];
        daemon.runner = Runner::new(id(node), incarnation_id(incarnation), settings, now);
        daemon.coordinator = Coordinator::new(id(node), incarnation_id(incarnation << 16), now);
        let machine = &self.machines[node];
        daemon.runner.load_saved_state(machine.start_notes.clone(), machine.established.clone());
        daemon.last_tick = now;
        self.start_monitor(node);
        self.schedule_first_scan(node);
        self.begin_feeding(node);
        self.on_database_opened(node);
        let first = self.now_us + self.rng.within(100, 20_000);
        self.push_daemon(first, node, Event::Tick);
    }

    /// Runs one iteration of the heartbeat loop.
    pub(crate) fn tick(&mut self, node: usize) {
        let now = self.now(node);
        let timers = self.heartbeat_timers(node);
        let heartbeat_us = u64::try_from(timers.heartbeat.as_micros()).unwrap();
        let next = self.now_us + heartbeat_us + self.rng.within(0, heartbeat_us / 50);
        self.push_daemon(next, node, Event::Tick);
        let daemon = &mut self.daemons[node];
        daemon.peers.set_silence(timers.silence);
        if now.since(daemon.last_tick) > timers.heartbeat * 2 {
            // This daemon was stalled, so the silence does not mean that its peers are down.
            daemon.peers.restart_timeouts(now);
        }
        daemon.last_tick = now;
        daemon.sequence += 1;
        let (sequence, incarnation) = (daemon.sequence, daemon.incarnation);
        let clock = self.clock(node);
        let heartbeat = Heartbeat {
            node: id(node),
            incarnation: incarnation_id(incarnation),
            network: 0,
            sequence,
            clock: clock.wall,
            boot: now,
        };
        self.send_heartbeats(node, heartbeat);
        self.tick_keepalives(node);
        self.daemons[node].peers.tick(now);
        if self.machines[node].is_witness {
            return self.tick_witness(node);
        }
        self.apply_to_grantor(node);
        self.issue_grants(node);
        self.report_capabilities(node);
        self.send_pending_writes(node);
        self.execute_due_orders(node);
        self.send_report(node);
        self.arbitrate(node);
        self.check_reachability(node);
        self.drive_fencing(node);
        self.poll_leader(node);
        if self.swarm.is_enabled {
            self.reconcile_members(node);
            self.settle_profile(node);
            self.exit_after_shutdown(node);
        }
    }

    /// Calls `update` on the runner and executes the resulting effects. The daemon may freeze between the two.
    pub(crate) fn with_runner<R>(&mut self, node: usize, update: impl FnOnce(&mut Runner) -> R) -> R {
        let result = update(&mut self.daemons[node].runner);
        self.update_feeding_deadline(node);
        let effects = self.daemons[node].runner.take_effects();
        let now = self.now(node);
        if !effects.is_empty() && self.is_fault_phase() && self.rng.per_mille(2) {
            let freeze = self.rng.within(1_000, 3_000_000);
            self.freeze(node, freeze);
        }
        let resumes_us = self.daemons[node].frozen_until_us;
        if resumes_us > self.now_us {
            // Effects decided before the freeze are executed after it, in order.
            self.push_daemon(resumes_us, node, Event::ExecuteEffects(now, effects));
        } else {
            self.execute_effects(node, now, effects);
        }
        result
    }

    /// Freezes the daemon for `for_us`. Its machine keeps running.
    pub(crate) fn freeze(&mut self, node: usize, for_us: u64) {
        let until = &mut self.daemons[node].frozen_until_us;
        *until = (self.now_us + for_us).max(*until);
        Process::freeze(node as u64, Duration::from_micros(*until));
    }

    pub(crate) fn execute_effects(&mut self, node: usize, decided: Moment, mut effects: Vec<Effect>) {
        self.daemons[node].decided_at = decided;
        while !effects.is_empty() {
            let mut left = effects.into_iter();
            while let Some(effect) = left.next() {
                self.execute_effect(node, effect);
                let resumes_us = self.daemons[node].frozen_until_us;
                if resumes_us > self.now_us {
                    // The daemon froze partway through. The remaining effects are executed when it resumes.
                    self.push_daemon(resumes_us, node, Event::ExecuteEffects(decided, left.collect()));
                    return;
                }
            }
            self.update_feeding_deadline(node);
            effects = self.daemons[node].runner.take_effects();
        }
        self.send_report(node);
    }

    fn execute_effect(&mut self, node: usize, effect: Effect) {
        if !matches!(
            effect,
            Effect::ExtendDeadline { .. } | Effect::SetHealthChecks(..) | Effect::RegisterResource(_)
        ) {
            self.log(node, || format!("{effect:?}"));
        }
        let Some(effect) = self.execute_on_host(node, effect) else { return };
        match effect {
            Effect::RegisterResource(_) | Effect::UnregisterResource(_) | Effect::StrayAddress(..) => {}
            Effect::UpdateStopOrder { .. } | Effect::Notify(_) => {}
            Effect::RemoveGates(targets) => targets.iter().for_each(|target| self.close_gate(node, target)),
            Effect::Propose(command) => self.queue_write(node, *command, None),
            Effect::SaveStartNote(id, note) => drop(self.machines[node].start_notes.insert(id, *note)),
            Effect::DeleteStartNote(id) => drop(self.machines[node].start_notes.remove(&id)),
            Effect::SaveEstablishedResources(group, names) => {
                drop(self.machines[node].established.insert(group, names));
            }
            Effect::SetHealthChecks(id, on) => {
                let resource = self.resource_index(&id);
                self.set_health_checks(node, resource, on);
            }
            Effect::Call { call, id, verb, timeout, arguments } => {
                self.record_migration_target(node, &arguments);
                if verb == Verb::Offline && self.mutation == Mutation::ReleasedBeforeStopped {
                    self.release_early(node, &id.group);
                }
                self.start_call(node, call, id, verb, timeout);
            }
            Effect::CancelCall(call) => self.machines[node].monitor.cancel(call),
            Effect::OpenGate { ownership, targets, until, found_running, .. }
                if self.nftables && !targets.is_empty() =>
            {
                self.set_monitor_lease(node, &ownership.group, until);
                for target in &targets {
                    self.open_nft_gate(node, &ownership, target, until, found_running);
                }
            }
            Effect::ExtendDeadline { group, targets, until, .. } if self.nftables => {
                targets.iter().for_each(|target| self.renew_nft_gate(node, target, until));
                self.extend_monitor_lease(node, &group, until);
            }
            Effect::OpenGate { ownership, targets, until, found_running, .. } => {
                let until = self.deadline_to_write(node, until);
                self.set_monitor_lease(node, &ownership.group, until);
                for target in &targets {
                    if !(found_running && self.is_gate_open(node, target)) {
                        self.close_gate(node, target);
                    }
                    self.open_gate(node, target, until);
                }
                let fails = self.is_fault_phase() && self.rng.per_mille(10);
                let opened = if fails { Err("no room".to_owned()) } else { Ok(()) };
                let clock = self.clock(node);
                self.daemons[node].runner.on_gate_opened(clock, &ownership, opened);
            }
            Effect::ExtendDeadline { group, targets, until, .. } => {
                let until = self.deadline_to_write(node, until);
                targets.iter().for_each(|target| self.open_gate(node, target, until));
                self.extend_monitor_lease(node, &group, until);
            }
            Effect::CloseGate(targets) => targets.iter().for_each(|target| self.close_gate(node, target)),
            Effect::GroupClosed { group, targets } => {
                targets.iter().for_each(|target| self.close_gate(node, target));
                self.machines[node].monitor.remove_lease(&group);
            }
            Effect::Release(ownership) => {
                let command = Command::Release {
                    node: id(node),
                    ownerships: vec![(ownership.group, ownership.generation)],
                };
                self.queue_write(node, command, None);
            }
            Effect::RecordFailure(group, failure) => {
                let execution::ObservedFailure { resource, at_start, reason, .. } = failure.clone();
                let command = Command::RecordFailure {
                    group: group.clone(),
                    resource,
                    node: id(node),
                    at_start,
                    reason,
                };
                self.queue_write(node, command, Some((group, failure)));
            }
        }
    }

    /// Returns the deadline to write to a gate, which differs from `until` only under a mutation.
    fn deadline_to_write(&self, node: usize, until: Moment) -> Moment {
        let now = self.now(node);
        match self.mutation {
            Mutation::FromReceipt if until > now => now.plus(self.timers.lease),
            Mutation::RelativeDeadline => now.plus(until.since(self.daemons[node].decided_at)),
            _ => until,
        }
    }

    fn release_early(&mut self, node: usize, group: &GroupName) {
        let held = self.daemons[node].state.held_instances(id(node));
        if let Some(generation) = held.get(group) {
            let ownerships = vec![(group.clone(), *generation)];
            self.queue_write(node, Command::Release { node: id(node), ownerships }, None);
        }
    }

    pub(crate) fn proposal(&mut self, node: usize, command: Command, at: model::Timestamp) -> Arc<Proposal> {
        let mut request = [0; 16];
        request[..8].copy_from_slice(&self.rng.next_u64().to_be_bytes());
        request[8..].copy_from_slice(&self.rng.next_u64().to_be_bytes());
        let actor = Actor::Node(format!("n{}", node + 1).parse().unwrap());
        Arc::new(Proposal { request: RequestId(request), at, actor, command })
    }

    pub(crate) fn queue_write(
        &mut self,
        node: usize,
        command: Command,
        failure: Option<(GroupName, execution::ObservedFailure)>,
    ) {
        let at = failure.as_ref().map_or(self.clock(node).wall, |(_, failure)| failure.at);
        let proposal = self.proposal(node, command, at);
        self.daemons[node].writes.push(PendingWrite { proposal, failure, retry_at: Moment::default() });
        self.send_pending_writes(node);
    }

    /// Submits an administrator's command on this node.
    pub(crate) fn submit_admin_command(&mut self, node: usize, command: Command) -> RequestId {
        let at = self.clock(node).wall;
        let mut proposal = (*self.proposal(node, command, at)).clone();
        proposal.actor = Actor::Local { node: format!("n{}", node + 1).parse().unwrap(), uid: 0 };
        let (request, proposal) = (proposal.request, Arc::new(proposal));
        self.daemons[node].writes.push(PendingWrite { proposal, failure: None, retry_at: Moment::default() });
        self.send_pending_writes(node);
        request
    }

    /// Sends the pending writes that are due to the leader.
    fn send_pending_writes(&mut self, node: usize) {
        let now = self.now(node);
        let Some(leader) = self.leader(node) else { return };
        let due = self.daemons[node].writes.iter_mut().filter(|write| write.retry_at <= now);
        let mut proposals = Vec::new();
        for write in due {
            write.retry_at = now.plus(WRITE_TIMEOUT);
            proposals.push(write.proposal.clone());
        }
        for proposal in proposals {
            self.send(node, leader, Message::Propose(proposal));
        }
    }

    fn on_write_decided(&mut self, node: usize, request: RequestId, outcome: Option<&Outcome>) {
        outcome.inspect(|outcome| self.on_admin_outcome(node, request, outcome));
        let now = self.now(node);
        let writes = &mut self.daemons[node].writes;
        let Some(position) = writes.iter().position(|write| write.proposal.request == request) else {
            return;
        };
        if outcome.is_none() {
            writes[position].retry_at = now.plus(WRITE_RETRY_DELAY);
            return;
        }
        if let Some((group, failure)) = writes.remove(position).failure {
            self.with_runner(node, |runner| runner.on_failure_recorded(&group, &failure));
        }
    }

    /// Applies the current state after the database was opened, or when a daemon starts with an open database.
    pub(crate) fn on_database_opened(&mut self, node: usize) {
        if self.applied_state(node).0.cluster.is_some() {
            self.on_database_changed(node);
        }
    }

    /// Handles a change of the local database.
    pub(crate) fn on_database_changed(&mut self, node: usize) {
        if !self.is_formed || self.machines[node].is_witness {
            return;
        }
        let clock = self.clock(node);
        let (state, entry_term) = self.applied_state(node);
        let daemon = &mut self.daemons[node];
        (daemon.state, daemon.entry_term) = (state.clone(), entry_term);
        daemon.coordinator.follow_database(&state);
        if state.revision >= daemon.held.0 {
            daemon.held = (state.revision, state.held_instances(id(node)));
        }
        self.san.iter_mut().for_each(|san| san.apply_database(node, &state));
        self.compare_capabilities(node, &state);
        self.release_target_early(node);
        if self.with_runner(node, |runner| member::apply_database(runner, clock, id(node), &state)) {
            self.renew_lease(node);
        }
        self.apply_to_grantor(node);
        self.execute_due_orders(node);
        self.wake_leader(node);
    }

    pub(crate) fn on_call_finished(&mut self, node: usize, call: u64, outcome: &resource_api::Outcome) {
        let clock = self.clock(node);
        self.log(node, || format!("call {call}: {outcome}"));
        self.with_runner(node, |runner| runner.on_call_finished(clock, call, outcome));
    }

    pub(crate) fn on_monitor_event(&mut self, node: usize, id: &ResourceId, outcome: &resource_api::Outcome) {
        let clock = self.clock(node);
        self.log(node, || format!("monitor event for {id}: {outcome}"));
        self.with_runner(node, |runner| runner.on_monitor_event(clock, id, outcome));
    }

    pub(crate) fn on_grant(&mut self, node: usize, grant: &LeaseGrant) {
        let clock = self.clock(node);
        self.with_runner(node, |runner| runner.on_lease_granted(clock, grant));
    }

    /// Handles an order. It is executed once the local database has reached the leader's revision.
    fn on_order(&mut self, node: usize, from: usize, order: Order, number: u64) {
        let until = self.now(node).plus(ORDER_REVISION_TIMEOUT);
        if self.leader(node).is_some_and(|leader| leader != from) {
            self.send(node, from, Message::OrderResponse { answer: None, number });
            return;
        }
        self.daemons[node].orders.push(PendingOrder { until, from, order, number });
        self.execute_due_orders(node);
    }

    fn execute_due_orders(&mut self, node: usize) {
        let now = self.now(node);
        let daemon = &mut self.daemons[node];
        let is_due =
            |pending: &PendingOrder| pending.order.revision <= daemon.state.revision || pending.until <= now;
        let (due, later) = std::mem::take(&mut daemon.orders).into_iter().partition(is_due);
        daemon.orders = later;
        for PendingOrder { from, order, number, .. } in due {
            let response = self.execute_order(node, order);
            self.send(node, from, Message::OrderResponse { answer: response, number });
        }
    }

    fn execute_order(&mut self, node: usize, order: Order) -> Option<(Incarnation, u64)> {
        let held = self.daemons[node].held.1.get(&order.group).copied();
        let ordered = order.generation;
        let stops = matches!(order.action, Action::Stop | Action::Probe);
        let order = match held {
            Some(generation) if self.mutation == Mutation::OrdersOfAnyGeneration => {
                Order { generation, ..order }
            }
            _ => order,
        };
        let clock = self.clock(node);
        let response = self.with_runner(node, |runner| runner.execute_order(clock, &order));
        self.log(node, || format!("order {order:?}: {response:?}"));
        let report = response.ok()?;
        let is_arbitrated =
            self.link.is_some() && order.group.as_str() == "web" && ordered == Generation::ARBITRATED;
        if !self.swarm.is_enabled && !is_arbitrated {
            self.oracle.check_order(self.now_us, ordered, held, stops);
        }
        Some((incarnation_id(self.daemons[node].incarnation), report))
    }

    /// Sends a report if one is due.
    fn send_report(&mut self, node: usize) {
        let (now, leader) = (self.now(node), self.leader(node).map(id));
        let Daemon { reporter, runner, .. } = &mut self.daemons[node];
        let due = reporter.poll(now, leader, runner.report_number(), |since| Some(runner.report(since)));
        if let Some(OutgoingReport { attempt, leader, report }) = due {
            self.send(node, index(leader), Message::Report { report, number: attempt });
        }
    }

    fn on_report_ack(&mut self, node: usize, ack: ReportAck, attempt: u64) {
        let now = self.now(node);
        self.daemons[node].keepalives.report_acknowledged = Some(now);
        self.daemons[node].reporter.record_response(now, attempt, Some(ack));
        self.send_report(node);
    }

    /// Records the sender's incarnation, and returns `false` if a later incarnation is already known.
    fn accept_incarnation(&mut self, node: usize, from: usize, incarnation: u64) -> bool {
        let known = &mut self.daemons[node].peer_incarnations[from];
        *known = incarnation.max(*known);
        *known == incarnation
    }

    pub(crate) fn receive(
        &mut self,
        node: usize,
        from: usize,
        incarnation: u64,
        to_incarnation: Option<u64>,
        message: Message,
    ) {
        let is_misaddressed =
            to_incarnation.is_some_and(|incarnation| incarnation != self.daemons[node].incarnation);
        let is_datagram = matches!(message, Message::Heartbeat(_) | Message::Keepalive(_));
        let is_accepted = self.accepts_peer(node, from) && (is_datagram || !self.machines[node].is_witness);
        if is_misaddressed || !is_accepted || !self.accept_incarnation(node, from, incarnation) {
            return;
        }
        self.daemons[node].requester_incarnations[from] = incarnation;
        match message {
            Message::Heartbeat(heartbeat) => self.on_heartbeat(node, &heartbeat),
            Message::Keepalive(sealed) => self.on_keepalive(node, from, sealed),
            Message::LeaseRequest(request) => {
                self.daemons[node].keepalives.requesters.remove(&request.node);
                self.on_lease_request(node, request);
            }
            Message::Advertisement(it) => self.link_event(node, LinkEvent::Advertisement(it)),
            Message::Grant(grant) => self.on_grant(node, &grant),
            Message::Report { report, number } => self.on_report(node, from, report, number),
            Message::ReportAck { sequel: ack, number } => self.on_report_ack(node, ack, number),
            Message::Order { order, number } => self.on_order(node, from, order, number),
            Message::OrderResponse { answer: response, number } => {
                self.on_order_response(node, number, response);
            }
            Message::Propose(proposal) => self.on_proposal(node, from, proposal),
            Message::Decided { request, outcome } => self.on_write_decided(node, request, outcome.as_ref()),
            Message::Probe => self.on_probe(node, from),
            Message::ProbeResponse(links) => {
                self.daemons[node].leading.reachability.record_probe_response(id(from), &links);
            }
            Message::StartEarly(group) => self.start_early(node, &group),
        }
    }

    fn on_proposal(&mut self, node: usize, from: usize, proposal: Arc<Proposal>) {
        let request = proposal.request;
        if self.propose(node, proposal, WRITE_TIMEOUT) {
            self.daemons[node].pending_proposals.insert(request, Proposer::Node(from));
        } else {
            self.send(node, from, Message::Decided { request, outcome: None });
        }
    }

    fn on_heartbeat(&mut self, node: usize, heartbeat: &Heartbeat) {
        let clock = self.clock(node);
        self.daemons[node].clocks.record_heartbeat(
            clock.boot,
            heartbeat.node,
            heartbeat.incarnation,
            heartbeat.boot,
        );
        let changes = self.daemons[node].peers.record_heartbeat(clock.boot, clock.wall, heartbeat);
        if !changes.is_empty() {
            self.wake_leader(node);
        }
        debug_assert_ne!(index(heartbeat.node), node);
    }

    /// For the `StartBeforeCommit` mutation: starts all resources of a group before its ownership is committed.
    fn start_early(&mut self, node: usize, group: &GroupName) {
        let spec = self.spec.clone();
        let until = self.now(node).plus(self.timers.lease);
        for resource_spec in &spec.group(group).unwrap().resources {
            let id = ResourceId { group: group.clone(), resource: resource_spec.name.clone() };
            let resource = self.resource_index(&id);
            self.set_runs(node, resource, true);
        }
        for target in crate::tests::cluster::mutations::gate_targets(&spec, group) {
            self.open_gate(node, &target, until);
        }
        self.set_monitor_lease(node, group, until);
    }
}
