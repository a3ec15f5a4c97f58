//! Swarm testing: random configurations, edits and administrator actions under faults, with application data.
//!
//! The daemons, leaders, databases, networks and watchdogs are those of the parent module. Resources are modeled by the
//! assets that they control (`asset`, `kernel`), so no oracle depends on the name of a group or resource.
//!
//! A run has four phases:
//!
//! 1. The seed chooses its `features`. The cluster is formed (`membership`) and gets a random `config`.
//! 2. `faults`, `edits` and other actions (`admin`, `force`, `membership`, `profile`, `shutdown`) overlap with each other
//!    and with slow starts and stops (`operations`). Monitors (`monitor`, `supervisor`) fail independently of
//!    their daemons. Clients write to the databases (`data`). The real supervisor of a replicated database (`supervision`,
//!    `replica_record`) controls a model of its `server`, which has its own `defects`.
//! 3. The faults end, and the cluster must recover (`recovery`).
//! 4. Further edits are applied to the healthy cluster (`forecast`).
//!
//! | Oracle | Requires | In |
//! |---|---|---|
//! | exclusive | Each address, volume, unit, program and primary is active at most once | `kernel` |
//! | durable | An acknowledged write stays readable, unless an administrator has accepted its loss | `data` |
//! | available | After the faults, exactly the configured assets run, and every replica streams | `recovery`, `defects` |
//! | status | A resource that the leader shows as online is running | `recovery` |
//! | forecast | An edit interrupts exactly what `apply` announces; a pure rename interrupts nothing | `forecast` |
//!
//! `cases` runs the seeds, and fails if a kind of event never occurs (`statistics`).
//!
//! Not simulated here: nftables gates, fence devices, disk reservations and live migration, which the parent module
//! covers without renames; the restart grace period of groups in maintenance mode; the kernel lifetimes of addresses;
//! members that survive or return after `quorum force` on another; and older software. Before the upgrade to protocol 4,
//! only edits that keep all names are made.

mod admin;
mod asset;
mod cases;
mod config;
mod data;
mod defects;
mod edits;
mod faults;
mod features;
mod force;
mod forecast;
mod kernel;
mod membership;
mod monitor;
mod operations;
mod profile;
mod recovery;
mod replica_record;
mod server;
mod shutdown;
mod statistics;
mod supervision;
mod supervisor;

use crate::tests::cluster::database::spawn;
use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::oracle::Oracle;
use crate::tests::cluster::world::{Event, Parameters, Scope, Shared, World, simulate};
use asset::Asset;
use config::Config;
use features::Choices as _;
use features::Features;
use futures::FutureExt as _;
use futures::channel::mpsc::UnboundedReceiver;
use model::stored::Backup;
use model::{GroupName, Moment, NodeName, RequestId};
use resource_api::ResourceId;
use resource_api::replication::ReplicationMessage;
use statistics::{Situation, Statistics};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;

/// The interval of health checks, replication and client requests.
const STEP_INTERVAL_US: u64 = 100_000;

const STATUS_INTERVAL_US: u64 = 1_000_000;

/// The time within which a cluster must be formed.
const FORMATION_TIMEOUT_US: u64 = 60_000_000;

/// The number of edits whose forecast is checked in each run.
const FORECAST_EDITS: usize = 2;

#[derive(Debug, Clone)]
pub(crate) enum SwarmEvent {
    /// The next fault, action or edit is due.
    Disturbance,
    /// A further one coincides with a slow operation on this node.
    Overlap,
    HealNetwork,
    Step,
    CheckStatus,
    PollMonitor(u64),
    /// The monitor began to stop a group at this time, because its deadline had passed.
    Expired(GroupName, Moment),
    StartMonitor,
    /// The daemon checks whether its monitor hangs.
    CheckMonitor,
    /// An agent has set its promotion score.
    PromotionScore(ResourceId),
    Replication(ResourceId, Box<ReplicationMessage>),
}

/// The state of a member that a power loss clears.
#[derive(Default)]
struct Node {
    /// The index of the hardware, which determines the node's name and its data directories.
    host: usize,
    kernel: kernel::Kernel,
    /// The monitor processes by number: that of the daemon, and orphans.
    monitors: BTreeMap<u64, monitor::Monitor>,
    guards: BTreeMap<GroupName, monitor::Guard>,
    supervisor: supervisor::Supervisor,
    translator: continuity::Translator,
    shutdown: shutdown::Shutdown,
    is_changing_members: bool,
}

impl Node {
    fn new(host: usize) -> Self {
        Self { host, ..Self::default() }
    }
}

#[derive(Default)]
pub(crate) struct Swarm {
    /// Whether this is a swarm run. Otherwise the other fields are unused.
    pub(crate) is_enabled: bool,
    features: Features,
    statistics: Statistics,
    /// The important events, each with its time and host.
    timeline: Vec<(u64, usize, String)>,
    /// The members, indexed like the machines.
    nodes: Vec<Node>,
    last_monitor: u64,
    data: data::Data,
    /// The service that cannot start on this host.
    broken: Option<(usize, Asset)>,
    /// The submitted configurations, by text and in order.
    configs: BTreeMap<String, Config>,
    history: Vec<Config>,
    /// The asset that was edited last.
    focus: Option<Asset>,
    /// The administrator's undecided commands, each with the events that its success counts as.
    requests: BTreeMap<RequestId, Statistics>,
    backup: Option<Backup>,
    is_procedure_running: bool,
    rewrite: Option<force::PendingRewrite>,
    /// Whether quorum was forced or a backup was restored.
    has_lost_records: bool,
    /// The end of the last stall or slow operation.
    disturbed_until_us: u64,
    /// The time of the last start, stop or change of role.
    changed_us: u64,
    last_hosts: BTreeMap<Asset, usize>,
    /// The assets that were stopped or demoted since the last forecast.
    interrupted: BTreeSet<Asset>,
    /// Since when status has shown an asset as online on a node on which it does not run.
    wrongly_online: BTreeMap<(usize, Asset), u64>,
}

/// The result of a run.
#[derive(Debug, PartialEq, Eq)]
struct Report {
    violation: Option<String>,
    features: String,
    timeline: Vec<String>,
    statistics: Statistics,
    trace: u64,
}

impl World {
    fn node_name(&self, node: usize) -> NodeName {
        admin::host_name(self.swarm.nodes[node].host)
    }

    /// Adds an event to the timeline.
    fn record(&mut self, node: usize, text: String) {
        self.log(node, || text.clone());
        self.swarm.timeline.push((self.now_us, self.swarm.nodes[node].host, text));
    }

    /// Records a violation, which ends the run.
    fn fail(&mut self, oracle: &str, problem: &str) {
        self.oracle.violations.push(format!("{oracle}: {problem} (at {} ms)", self.now_us / 1_000));
    }

    fn repeat_event(&mut self, event: SwarmEvent, interval_us: u64) {
        self.push(self.now_us + interval_us, 0, Scope::World, Event::Swarm(event));
    }

    pub(crate) fn swarm_event(&mut self, node: usize, event: SwarmEvent) {
        match event {
            SwarmEvent::Disturbance => {
                self.schedule_disturbance();
                let members: Vec<usize> = self.current_members().collect();
                self.rng.choose(&members).inspect(|node| self.disturb(*node));
            }
            SwarmEvent::Overlap => self.disturb_operation(node),
            SwarmEvent::HealNetwork => {
                self.record(node, "the network is repaired".to_owned());
                self.net.heal();
            }
            SwarmEvent::Step => {
                self.repeat_event(event, STEP_INTERVAL_US);
                (0..self.machines.len()).for_each(|node| self.step_node(node));
            }
            SwarmEvent::CheckStatus => {
                self.repeat_event(event, STATUS_INTERVAL_US);
                (0..self.machines.len()).for_each(|node| self.compare_with_monitor(node));
                self.check_status();
            }
            SwarmEvent::PollMonitor(monitor) => self.poll_monitor(node, monitor),
            SwarmEvent::Expired(group, at) => self.on_group_expired(node, &group, at),
            SwarmEvent::StartMonitor => self.start_monitor(node),
            SwarmEvent::CheckMonitor => self.kill_hung_monitor(node),
            SwarmEvent::PromotionScore(id) => {
                self.with_runner(node, |it| it.set_promotion_score(&id, Some(5)));
            }
            SwarmEvent::Replication(id, message) => self.on_replication_message(node, &id, *message),
        }
    }

    fn step_node(&mut self, node: usize) {
        if self.machines[node].stalled_until_us <= self.now_us {
            let monitors: Vec<u64> = self.swarm.nodes[node].monitors.keys().copied().collect();
            monitors.into_iter().for_each(|monitor| self.step_monitor(node, monitor));
            self.step_databases(node);
        }
    }

    fn begin_swarm(&mut self, features: Features) {
        self.spec = Default::default();
        self.oracle = Oracle::new(&self.spec, Vec::new());
        (self.is_formed, self.quiet) = (true, !features.has_noise);
        self.restart_delay_max_us = features.restart_delay_max_us;
        self.swarm = Swarm { is_enabled: true, is_procedure_running: true, features, ..Swarm::default() };
        self.repeat_event(SwarmEvent::Step, STEP_INTERVAL_US);
        self.repeat_event(SwarmEvent::CheckStatus, STATUS_INTERVAL_US);
        spawn(membership::form_cluster(self.handle()));
    }

    fn begin_fault_phase(&mut self, leader: usize) {
        self.take_backup(leader);
        self.healed_us = self.now_us + (14 * self.lease_us()).clamp(8_000_000, 40_000_000);
        self.schedule_disturbance();
    }

    fn end_fault_phase(&mut self) {
        if self.swarm.features.breaks_service {
            self.break_service();
        }
        self.swarm.timeline.push((self.now_us, 0, "END OF THE FAULT PHASE".to_owned()));
        self.repair_hardware();
        let activations = self.swarm.nodes.iter_mut().flat_map(|node| &mut node.kernel.activations);
        activations.for_each(|activation| activation.is_unkillable = false);
        // Messages and disk writes that are already delayed take up to 2 s more.
        self.extend_disturbance(self.now_us + 2_000_000);
    }

    fn take_report(&mut self) -> Report {
        let Swarm { features, timeline, mut statistics, .. } = std::mem::take(&mut self.swarm);
        (0..self.watchdog_resets).for_each(|_| statistics.count(Situation::WatchdogReset));
        let line =
            |(at_us, host, text)| format!("{:>7} ms {} {text}", at_us / 1_000_u64, admin::host_name(host));
        let panic = (crate::runtime::task_panics() > 0).then(|| "a task panicked".to_owned());
        Report {
            violation: panic.or(self.oracle.violations.first().cloned()),
            features: format!("{features:?}"),
            timeline: timeline.into_iter().map(line).collect(),
            statistics,
            trace: self.trace,
        }
    }
}

/// Forms the cluster, and applies its first configuration. Returns `None` after a violation.
async fn start_cluster(world: &Shared, wakeups: &mut UnboundedReceiver<()>) -> Option<usize> {
    loop {
        let poll_us = world.lock().now_us + STEP_INTERVAL_US;
        world.run_until(wakeups, poll_us).await;
        let world = &mut *world.lock();
        if let Some(leader) = world.established_leader().filter(|_| !world.swarm.is_procedure_running) {
            if world.config_of(leader).is_some() {
                return Some(leader);
            }
            if world.swarm.requests.is_empty() {
                let (rng, features) = (&mut world.rng, &world.swarm.features);
                let config = edits::Editor { rng, features, history: &[], focus: &mut None }.initial_config();
                world.submit_edit(leader, config, &[]);
            }
        }
        if world.now_us > FORMATION_TIMEOUT_US {
            world.fail("available", "the cluster is not formed");
        }
        world.has_no_violations().then_some(())?;
    }
}

/// Returns `None` after a violation.
async fn run_phases(world: &Shared, wakeups: &mut UnboundedReceiver<()>) -> Option<()> {
    let leader = start_cluster(world, wakeups).await?;
    world.lock().begin_fault_phase(leader);
    let healed_us = world.lock().healed_us;
    world.run_until(wakeups, healed_us).await;
    world.lock().has_no_violations().then_some(())?;
    world.lock().end_fault_phase();
    let mut leader = recovery::await_recovery(world, wakeups).await?;
    // An edit could bring back a database whose defect no instance has had a chance to report.
    world.lock().swarm.data.defects.clear();
    if world.lock().swarm.broken.is_some() {
        world.lock().count_moved_chain(leader);
        world.lock().repair_service();
        leader = recovery::await_recovery(world, wakeups).await?;
    }
    for _ in 0..FORECAST_EDITS {
        leader = forecast::check_edit(world, wakeups, leader).await?;
    }
    Some(())
}

fn run(seed: u64) -> Report {
    simulate(seed, async move {
        let features = Features::generate(&mut test_support::Rng(!seed));
        let kind = Parameters { nodes: 0, profile: features.profile, ..Parameters::with_default_gate(seed) };
        let (world, mut wakeups) = World::create(seed, kind, Mutation::None);
        world.lock().begin_swarm(features);
        // A failed assertion of the product must be reported with its seed and timeline too.
        if AssertUnwindSafe(run_phases(&world, &mut wakeups)).catch_unwind().await.is_err() {
            world.lock().fail("panic", "see the message above");
        }
        world.lock().take_report()
    })
}
