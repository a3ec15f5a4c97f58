//! Executes a schedule, and feeds the oracles while it waits.
//!
//! `actions`, `assumptions`, `database_faults`, `files`, `renames` and `stalls` carry out the steps; `checks`, `outages` and
//! `consumers` wait for the required reaction. Nothing here repairs the cluster: the end of a condition removes its cause
//! and nothing else. The exceptions are a node that has paused itself, and a command that the alarm about a database fault
//! names.

mod actions;
mod assumptions;
mod checks;
mod consumers;
mod database_faults;
mod drills;
mod files;
mod kernel_timers;
mod outages;
mod renames;
mod stalls;
mod without_quorum;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use lab::{Network, Referee};

use crate::client::{Acknowledgement, Client, OUTAGE_THRESHOLD};
use crate::cluster::Cluster;
use crate::condition::{Condition, Process};
use crate::consumers::AccessRules;
use crate::error::{Context as _, Error};
use crate::oracle::alarms::AlarmOracle;
use crate::oracle::owners;
use crate::oracle::primaries::PrimaryOracle;
use crate::oracle::recovery::Episode;
use crate::oracle::slots::SlotOracle;
use crate::oracle::writes::ConfigurationHistory;
use crate::record_store::RecordStore;
use crate::schedule::Step;
use crate::status::Status;
use crate::timeline::Timeline;
use crate::topology::{CLIENT_HOST, Gate, HostId, MEMBERS, REFEREE_HOST};
use crate::workload::VIRTUAL_IP;

const TICK_INTERVAL: Duration = Duration::from_millis(100);
const STATUS_INTERVAL: Duration = Duration::from_millis(1_500);

/// The additional pause after a failed write to a database on user-mode Linux, where the server processes for rejected
/// connections would otherwise take the whole CPU.
const OWN_KERNEL_RETRY_DELAY: Duration = Duration::from_secs(1);

struct Run<'a> {
    cluster: &'a Cluster<'a>,
    timeline: &'a Timeline,
    client: Client,
    store: RecordStore,
    referee: Referee,
    /// The referee's time up to which its replies were checked.
    referee_checked: Duration,
    arbitrated: Option<without_quorum::ArbitratedAddress>,
    primaries: PrimaryOracle,
    /// The number of acknowledged writes that `primaries` has seen.
    writes_checked: usize,

    /// The conditions in force, by the number of the step that began them.
    active: BTreeMap<u32, Condition<HostId>>,
    /// Administrative states that have ended, but whose undo the cluster has not acknowledged yet.
    pending_undo: Vec<Condition<HostId>>,
    renames: renames::Renames,
    access_rules: AccessRules,
    stalled: BTreeMap<(Process, HostId), stalls::Stalled>,
    /// The processes, by ID, whose stall ended while their host was frozen.
    resume_after_thaw: Vec<(HostId, u32)>,
    /// The periods in which the service was stalled and no health check had to detect that.
    undetectable: Vec<Range<Duration>>,
    episode: Episode,
    last_action: Duration,
    past_failures: checks::PastFailures,

    /// The latest responses; a node that did not respond is absent.
    statuses: BTreeMap<HostId, Status>,
    statuses_polled: Duration,
    /// The latest write that the timeline has accounted for.
    last_seen_write: Option<Acknowledgement>,
    /// When the service last started or came back; `None` during an outage.
    serving_since: Option<Duration>,

    alarms: AlarmOracle,
    slots: SlotOracle,
    configurations: ConfigurationHistory,
    /// The acknowledged writes to the cluster database, which are the names of credentials.
    database_writes: BTreeSet<String>,
    database_write_attempts: u32,
    /// The step of the latest publication that was acknowledged.
    published_step: u32,
    confirmed_forecasts: u32,
    /// The number of steps that were confirmed to interrupt nothing.
    harmless_steps: u32,
    /// For each node, the output of the query for its pauses when it was last resumed.
    resumed_pauses: BTreeMap<HostId, String>,
}

/// Forms the cluster and runs `steps`. `last_step` is the number of the step that was begun last.
pub(crate) fn execute(
    cluster: &Cluster<'_>,
    steps: &[Step],
    timeline: &Timeline,
    last_step: &mut u32,
) -> Result<(), Error> {
    cluster.form()?;
    let mut run = Run::start(cluster, timeline)?;
    let result = run
        .execute_steps(steps, last_step)
        .and_then(|()| run.check_file_system())
        .and_then(|()| run.check_backup());
    match &result {
        Ok(()) => timeline.print(format_args!(
            "PASSED: {} steps, {} acknowledged records, {} acknowledged cluster changes, {} confirmed forecasts, \
             {} steps without interruption",
            steps.len(),
            run.client.all_writes(0).len(),
            run.database_writes.len(),
            run.confirmed_forecasts,
            run.harmless_steps,
        )),
        Err(error) => run.print_state(error),
    }
    result
}

impl<'a> Run<'a> {
    fn start(cluster: &'a Cluster<'a>, timeline: &'a Timeline) -> Result<Self, Error> {
        let client_host = cluster.host(CLIENT_HOST);
        let node_addresses: Vec<_> = cluster.replica_nodes().iter().map(|node| node.address()).collect();
        let is_slow_database = !node_addresses.is_empty() && cluster.host(MEMBERS[0]).has_own_kernel();
        let retry_delay = if is_slow_database { OWN_KERNEL_RETRY_DELAY } else { Duration::ZERO };
        Ok(Self {
            cluster,
            timeline,
            store: RecordStore::start(client_host)?,
            client: Client::start(
                client_host,
                cluster.workload.service,
                &node_addresses,
                retry_delay,
                timeline.start,
            )?,
            referee: cluster.host(REFEREE_HOST).watch_address(VIRTUAL_IP, Network::First)?,
            referee_checked: Duration::ZERO,
            arbitrated: cluster
                .without_quorum
                .then(|| without_quorum::ArbitratedAddress::watch(cluster))
                .transpose()?,
            primaries: PrimaryOracle::default(),
            writes_checked: 0,
            active: BTreeMap::new(),
            pending_undo: Vec::new(),
            renames: renames::Renames::default(),
            access_rules: AccessRules::Original,
            stalled: BTreeMap::new(),
            resume_after_thaw: Vec::new(),
            undetectable: Vec::new(),
            episode: Episode::default(),
            last_action: timeline.now(),
            past_failures: checks::PastFailures::default(),
            statuses: BTreeMap::new(),
            statuses_polled: Duration::ZERO,
            last_seen_write: None,
            serving_since: None,
            alarms: AlarmOracle::new(cluster.workload.group, cluster.workload.leading_group()),
            slots: SlotOracle::default(),
            configurations: ConfigurationHistory::default(),
            database_writes: BTreeSet::new(),
            database_write_attempts: 0,
            published_step: 0,
            confirmed_forecasts: 0,
            harmless_steps: 0,
            resumed_pauses: BTreeMap::new(),
        })
    }

    fn execute_steps(&mut self, steps: &[Step], last_step: &mut u32) -> Result<(), Error> {
        self.apply_configuration(MEMBERS[0])?.context("apply the workload")?;
        self.publish_first_files()?;
        self.await_first_start()?;
        self.cluster.consumers.as_ref().map(|consumers| consumers.start(self.cluster)).transpose()?;
        self.check_consumers()?;
        for step in steps {
            *last_step = step.number;
            // The fault of this step then hits a change that was acknowledged a moment ago.
            self.write_database();
            self.perform(step)?;
            self.last_action = self.timeline.now();
            self.wait_until(|run| Ok(run.timeline.now() >= run.last_action + step.pause))?;
            if step.settle {
                self.settle()?;
                self.await_arbitrated_address()?;
            }
        }
        // A replay that ends at a failed step must fail as well, so this comes before the causes are removed.
        self.settle()?;
        if self.active.is_empty() {
            return Ok(());
        }
        while let Some((_, condition)) = self.active.pop_first() {
            self.timeline.print(format_args!("finally: end the {condition}"));
            self.end(condition)?;
        }
        self.last_action = self.timeline.now();
        self.await_recovery()
    }

    /// Runs the continuous oracles until `is_done` returns true or an error.
    fn wait_until(&mut self, mut is_done: impl FnMut(&mut Self) -> Result<bool, Error>) -> Result<(), Error> {
        loop {
            self.check_owners()?;
            self.report_service();
            if is_done(self)? {
                return Ok(());
            }
            std::thread::sleep(TICK_INTERVAL);
            if self.timeline.now() >= self.statuses_polled + STATUS_INTERVAL {
                self.poll_statuses()?;
                self.check_rejected_user()?;
                self.retry_undo()?;
                self.resume_after_watchdog_resets();
            }
        }
    }

    fn check_owners(&mut self) -> Result<(), Error> {
        // The request that is still open now is examined by the next call.
        let next = self.referee.elapsed().saturating_sub(Duration::from_secs(1));
        owners::check_address(&self.referee.since(self.referee_checked).multiple_owners())?;
        self.referee_checked = next;
        if let Some(address) = &mut self.arbitrated {
            address.check_owners(self.active.values().any(crate::oracle::without_quorum::splits_link))?;
        }
        if !self.cluster.workload.is_stateless() {
            let writes = self.client.all_writes(self.writes_checked);
            self.writes_checked += writes.len();
            writes.iter().try_for_each(|write| self.primaries.observe(write))?;
        }
        if self.cluster.gate == Gate::Nftables {
            // Only the address is exclusive.
            return Ok(());
        }
        Ok(owners::check_writers(&self.store.writers())?)
    }

    fn poll_statuses(&mut self) -> Result<(), Error> {
        for &node in self.cluster.topology.nodes() {
            let requested = self.timeline.now();
            let status = if self.is_running(node) { self.cluster.status(node)? } else { None };
            let status = status.map(Status::without_instability);
            if status.as_ref().is_some_and(|status| status.has_unstable_resource) {
                self.past_failures.last_instability = Some(requested);
            }
            let text = |status: Option<&Status>| {
                status.map_or_else(|| "no response".to_owned(), ToString::to_string)
            };
            if text(status.as_ref()) != text(self.statuses.get(&node)) {
                self.timeline.log(format_args!("  status of {node}: {}", text(status.as_ref())));
            }
            let last_write = self.client.last_write().map_or(Duration::ZERO, |write| write.at);
            let verdict =
                self.alarms.observe(requested, node, status.as_ref(), last_write.max(self.detectable_from()));
            status
                .iter()
                .filter(|status| status.is_leader())
                .flat_map(Status::replicas)
                .for_each(|it| self.slots.observe(it));
            self.statuses.remove(&node);
            self.statuses.extend(status.map(|status| (node, status)));
            verdict?;
        }
        self.statuses_polled = self.timeline.now();
        Ok(())
    }

    /// Adds outages, restarts and moves, as the client saw them, to the timeline.
    fn report_service(&mut self) {
        let from = self.last_seen_write.as_ref().map_or(Duration::ZERO, |write| write.at);
        for write in self.client.writes_since(from) {
            let previous = self.last_seen_write.as_ref();
            let gap = write.at.saturating_sub(previous.map_or(self.last_action, |previous| previous.at));
            let is_same = previous.is_some_and(|previous| previous.instance == write.instance);
            if !is_same || self.serving_since.is_none() {
                let instance = if is_same { "the same" } else { "a new" };
                self.timeline.print(format_args!(
                    "  served by {instance} instance on {} after {gap:.1?}",
                    write.instance.node
                ));
                self.serving_since = Some(write.at);
            }
            self.last_seen_write = Some(write);
        }
        if !self.is_served_since(Duration::ZERO) && self.serving_since.take().is_some() {
            self.timeline.print("  the service is down");
        }
    }

    /// Whether the service is up, and has acknowledged a write that was sent at `from` or later.
    fn is_served_since(&self, from: Duration) -> bool {
        let is_recent = |write: &Acknowledgement| self.timeline.now() < write.at + OUTAGE_THRESHOLD;
        self.client.last_write().is_some_and(|write| write.sent >= from && is_recent(&write))
    }

    /// Whether the member is powered on and neither it nor its daemon is frozen.
    fn is_running(&self, member: HostId) -> bool {
        let is_frozen = |condition: &Condition<HostId>| {
            [Condition::HostFrozen(member), Condition::Stall(Process::Daemon, member)].contains(condition)
        };
        self.cluster.host(member).is_up() && !self.active.values().any(is_frozen)
    }

    /// The latest status of the leader, if a running node claims to lead.
    fn leader(&self) -> Option<(HostId, &Status)> {
        let leaders =
            self.statuses.iter().filter(|(node, status)| status.is_leader() && self.is_running(**node));
        leaders.max_by_key(|(_, status)| status.revision).map(|(node, status)| (*node, status))
    }

    fn print_state(&self, error: &Error) {
        self.timeline.log(format_args!("FAILED: {error}"));
        for condition in self.active.values().chain(&self.pending_undo) {
            self.timeline.print(format_args!("in force: {condition}"));
        }
        for (node, status) in &self.statuses {
            self.timeline.print(format_args!("status of {node}: {status}"));
        }
        for &node in self.cluster.topology.nodes().iter().filter(|node| self.is_running(**node)) {
            if let Some(time) = kernel_timers::measure_stop(self.cluster, node) {
                self.timeline.print(format_args!("the kernel of {node} has run no timer for {time:.1?}"));
            }
        }
        if let Ok(pressure) = std::fs::read_to_string("/proc/loadavg") {
            self.timeline.print(format_args!("load average of this machine: {}", pressure.trim()));
        }
    }
}
