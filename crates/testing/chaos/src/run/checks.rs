//! Waits for the reaction that the current state requires: recovery, service, an alarm, or the forecast outcome.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Deserialize;

use super::Run;
use super::without_quorum::ArbitratedAddress;
use crate::condition::{Condition, Process};
use crate::error::{Context as _, Error};
use crate::oracle::alarms::ALARM_DEADLINE;
use crate::oracle::forecast::{self, Observation};
use crate::oracle::recovery::{self, Episode};
use crate::oracle::without_quorum::requires_address;
use crate::oracle::{Violation, writes};
use crate::status::Loss;
use crate::topology::{CLIENT_HOST, HostId, MEMBERS};
use crate::workload::VIRTUAL_IP;
use crate::{record_file, storage};

/// With conditions in force, a forecast is binding once nothing has changed for this long. A green status is
/// binding at once.
const STABLE_TIME: Duration = Duration::from_secs(30);

/// The longest wait for a stable state.
const STABLE_TIMEOUT: Duration = Duration::from_secs(50);

/// The time after an action by which an outage that it causes is visible: the lease and the client's threshold.
const EFFECT_DELAY: Duration = Duration::from_secs(4);

/// How long a resource may count as unstable after its last failure (docs/failures.md).
const INSTABILITY_TIME_MAX: Duration = Duration::from_secs(600);

/// The period of the default value of `restarts`.
const RESTART_LIMIT_PERIOD: Duration = Duration::from_secs(900);

/// The additional time for the first start on nodes with their own kernel. It includes work that no recovery repeats, such as
/// `initdb`.
const OWN_KERNEL_SETUP_TIME: Duration = Duration::from_secs(60);

/// A node's own kernel is a process of this machine, and replies to ARP only when it is scheduled.
const OWN_KERNEL_REPLY_DELAY: Duration = Duration::from_millis(250);

#[derive(Deserialize)]
struct Credential {
    name: String,
}

/// The causes of resource failures that the cluster may still remember after a recovery.
#[derive(Debug, Default)]
pub(super) struct PastFailures {
    /// The end of the latest episode in which the test made a resource fail.
    last_resource_failure: Option<Duration>,
    /// When a node last reported an unstable resource.
    pub(super) last_instability: Option<Duration>,
    /// When the test last removed a typo from the service on each node.
    pub(super) service_repairs: BTreeMap<HostId, Duration>,
}

impl Run<'_> {
    pub(super) fn settle(&mut self) -> Result<(), Error> {
        if self.active.is_empty() {
            return self.await_recovery();
        }
        let start = self.timeline.now();
        self.wait_until(|run| {
            let now = run.timeline.now();
            if run.is_served_since(run.last_action) {
                return Ok(now >= run.last_action + EFFECT_DELAY);
            }
            if run.requires_service() {
                let problem = "the service is down although a majority and a node for the group are left";
                run.episode.check_deadline(run.last_action, now, problem)?;
                return Ok(false);
            }
            let detectable_from = run.detectable_from();
            if detectable_from == Duration::MAX {
                return Ok(now >= run.last_action + EFFECT_DELAY);
            }
            // An alarm that comes and goes could keep this waiting forever.
            let is_reported =
                run.statuses_polled > run.last_action + EFFECT_DELAY && run.alarms.is_outage_reported();
            Ok(is_reported || now > start.max(detectable_from) + ALARM_DEADLINE * 2)
        })
    }

    /// Waits until the address of the group without quorum is served, if the conditions in force require that.
    pub(super) fn await_arbitrated_address(&mut self) -> Result<(), Error> {
        let began = self.timeline.now();
        self.wait_until(|run| {
            let in_force: Vec<_> = run.active.values().chain(&run.pending_undo).copied().collect();
            let is_served = run.arbitrated.as_ref().is_none_or(ArbitratedAddress::is_served);
            if is_served || !requires_address(run.cluster.topology.nodes(), &in_force) {
                return Ok(true);
            }
            run.episode.check_deadline(
                began,
                run.timeline.now(),
                "the group without quorum is down although a node is left",
            )?;
            Ok(false)
        })
    }

    fn requires_service(&self) -> bool {
        let in_force: Vec<_> = self.active.values().chain(&self.pending_undo).copied().collect();
        let latest = self.statuses.values().max_by_key(|status| (status.is_leader(), status.revision));
        let copies = latest.map(|status| self.cluster.workload.current_copies(status));
        // An owner that is lost while it registers with a shared disk cannot be fenced by the reservation.
        let is_shared = self.cluster.workload.storage == Some(storage::Storage::Multipath);
        let copies = if is_shared { Some(Vec::new()) } else { copies };
        self.episode.requires_service(self.cluster.topology, &in_force)
            && copies.is_none_or(|copies| self.episode.requires_data(&in_force, &copies))
    }

    /// Waits for the cluster, and then for its consumers. No condition may be active.
    pub(super) fn await_recovery(&mut self) -> Result<(), Error> {
        self.await_boots()?;
        self.await_healthy_cluster()?;
        self.check_consumers()
    }

    /// Waits until the workload that has just been applied is healthy.
    pub(super) fn await_first_start(&mut self) -> Result<(), Error> {
        if self.cluster.host(MEMBERS[0]).has_own_kernel() {
            let end = self.timeline.now() + OWN_KERNEL_SETUP_TIME;
            self.wait_until(|run| Ok(run.find_problem().is_none() || run.timeline.now() >= end))?;
            self.last_action = self.timeline.now();
        }
        self.await_healthy_cluster()
    }

    /// Waits for the nodes that their watchdog has reset. As after a power loss, the recovery begins when they have booted.
    fn await_boots(&mut self) -> Result<(), Error> {
        let (cluster, began) = (self.cluster, self.timeline.now());
        let is_booting =
            |node: &&HostId| cluster.host(**node).has_own_kernel() && cluster.shell(**node, ":").is_err();
        self.wait_until(|run| {
            let Some(node) = cluster.topology.nodes().iter().find(is_booting) else { return Ok(true) };
            run.last_action = run.timeline.now();
            run.episode.check_deadline(began, run.last_action, &format!("{node} has not booted"))?;
            Ok(false)
        })
    }

    /// Waits until the cluster is fully healthy and has every acknowledged write.
    pub(super) fn await_healthy_cluster(&mut self) -> Result<(), Error> {
        let mut examined = Duration::ZERO;
        self.wait_until(|run| {
            if run.statuses_polled <= examined.max(run.last_action) {
                return Ok(false);
            }
            examined = run.statuses_polled;
            run.clear_exceeded_restart_limit();
            let (problem, lost_write) = match run.find_problem() {
                Some(problem) => (problem, None),
                None => match run
                    .verify_writes()
                    .and_then(|()| run.verify_files())
                    .and_then(|()| run.verify_history())
                {
                    Ok(()) => return Ok(true),
                    // A follower may lag, so a write or an incident counts as lost only at the deadline.
                    Err(Error::Violation(lost)) => (lost.to_string(), Some(lost)),
                    Err(unreadable) => (unreadable.to_string(), None),
                },
            };
            let deadline = run.episode.check_deadline(run.last_action, examined, &problem);
            deadline.map(|()| false).map_err(|late: Violation| lost_write.unwrap_or(late).into())
        })?;
        self.timeline.print(format_args!("  recovered after {:.1?}", self.timeline.now() - self.last_action));
        if self.episode.has_resource_failure() {
            self.past_failures.last_resource_failure = Some(self.timeline.now());
        }
        self.episode = Episode::default();
        Ok(())
    }

    /// Follows the alarm about a successor on which the test has exhausted the restarts of the service: by making it
    /// unstable, or with a typo on that node, where the group need not start again. All other failed starts must be
    /// cleared by the cluster itself.
    fn clear_exceeded_restart_limit(&self) {
        let is_recent = |at: &Duration| self.timeline.now() < *at + RESTART_LIMIT_PERIOD;
        let was_unstable = self.past_failures.last_instability.as_ref().is_some_and(is_recent);
        let nodes = self.cluster.topology.nodes().iter();
        let mut suspects = nodes.filter(|node| {
            was_unstable || self.past_failures.service_repairs.get(node).is_some_and(is_recent)
        });
        if let Some((_, status)) = self.leader()
            && let Some(command) = suspects.find_map(|node| recovery::find_clear_command(status, *node))
            && self.administer(command).is_ok()
        {
            self.timeline.print(format_args!("  run `steadfast {command}`, as the alarm advises"));
        }
    }

    pub(super) fn find_problem(&self) -> Option<String> {
        let undo = self.pending_undo.first().map(|condition| format!("the {condition} cannot be undone"));
        let rename = self.renames.unacknowledged.as_ref().map(|_| "the rename is not accepted".to_owned());
        let outage = || (!self.is_served_since(self.last_action)).then(|| "the service is down".to_owned());
        let may_be_unstable = self.episode.has_resource_failure()
            || self
                .past_failures
                .last_resource_failure
                .is_some_and(|at| self.timeline.now() < at + INSTABILITY_TIME_MAX);
        let is_unstable = self.statuses.values().any(|status| status.has_unstable_resource);
        let stale =
            (is_unstable && !may_be_unstable).then(|| "a resource is reported as unstable".to_owned());
        recovery::find_problem(self.cluster.topology, &self.statuses)
            .or(undo)
            .or(rename)
            .or(stale)
            .or_else(outage)
            .or_else(|| self.has_new_asynchronous_primary().then(|| "the primary is new".to_owned()))
    }

    /// An asynchronous primary detects a lagging replica late, so its in-sync set is conclusive only after the loss
    /// window. The Redis agent pauses the replicas after every promotion (docs/redis.md).
    fn has_new_asynchronous_primary(&self) -> bool {
        let window = self.cluster.workload.service.loss_window();
        window.zip(self.serving_since).is_some_and(|(window, since)| self.statuses_polled < since + window)
    }

    fn verify_writes(&self) -> Result<(), Error> {
        let service = self.cluster.workload.service;
        let acknowledged = writes::select_durable(&self.client.all_writes(0), service.loss_window());
        // A replica that has the latest writes has rejoined, whatever the status shows.
        let replicas = self
            .cluster
            .replica_nodes()
            .iter()
            .map(|node| (format!("the instance on {node}"), node.address()));
        for (location, address) in [("the service".to_owned(), VIRTUAL_IP)].into_iter().chain(replicas) {
            let stored = self.cluster.host(CLIENT_HOST).within(|| service.read_all(address))?;
            let stored = stored.context(format!("read the records of {location}"))?;
            writes::check_stored(&location, &acknowledged, &stored)?;
        }
        for &node in self.cluster.topology.nodes() {
            let action = format!("read the cluster database on {node}");
            let json = self.cluster.steadfast(node, "credential list --json").context(&action)?;
            let credentials: Vec<Credential> = serde_json::from_str(&json).context(&action)?;
            let stored: BTreeSet<_> = credentials.into_iter().map(|credential| credential.name).collect();
            writes::check_stored(&format!("the cluster database on {node}"), &self.database_writes, &stored)?;
            let exported = self.cluster.steadfast(node, "export").context(&action)?;
            self.configurations.check(node, &exported)?;
            let shown = self.statuses.get(&node).into_iter().flat_map(|status| &status.groups);
            writes::check_names(node, &exported, shown.map(|group| group.name.as_str()))?;
        }
        Ok(())
    }

    /// Stops the group of a workload with a disk, and checks each copy of its file system. The cluster has recovered.
    pub(super) fn check_file_system(&mut self) -> Result<(), Error> {
        let Some(storage) = self.cluster.workload.storage else { return Ok(()) };
        let group = self.leader().and_then(|(_, status)| status.group(self.cluster.workload.group));
        let name = group.map_or(self.cluster.workload.group, |group| &group.name);
        let command = format!("steadfast group offline {name}");
        self.cluster.shell(MEMBERS[0], &command).context("stop the group")?;
        let acknowledged = writes::select_durable(&self.client.all_writes(0), None);
        for (host, device) in storage.copies(self.cluster) {
            let location = format!("{device} on {host}");
            let fsck = self.cluster.shell(host, &storage::fsck_command(&device));
            fsck.map_err(|error| Violation::DamagedFileSystem(format!("{location}: {error}")))?;
            let text = self.cluster.shell(host, &storage::read_command(storage, &device));
            let stored = record_file::parse_records(&text.context(format!("read {location}"))?);
            writes::check_stored(&location, &acknowledged, &stored)?;
            self.timeline.print(format_args!("{location} is clean, and has all acknowledged records"));
        }
        Ok(())
    }

    pub(super) fn await_stable_state(&mut self) -> Result<(), Error> {
        if self.active.is_empty() {
            return self.await_recovery();
        }
        self.settle()?;
        let deadline = self.timeline.now() + STABLE_TIMEOUT;
        self.wait_until(|run| {
            Ok(run.is_stable() || run.serving_since.is_none() || run.timeline.now() > deadline)
        })
    }

    pub(super) fn is_stable(&self) -> bool {
        // A stalled service may keep serving its open connections until a health check fails.
        if self.active.values().any(|condition| matches!(condition, Condition::Stall(Process::Service, _))) {
            return false;
        }
        let has_lasted = |since: Duration| self.timeline.now() >= since.max(self.last_action) + STABLE_TIME;
        self.serving_since.is_some_and(|since| self.active.is_empty() || has_lasted(since))
    }

    /// Powers `member` off as step `step`, and compares what happens with the forecast, if there is one.
    pub(super) fn test_forecast(&mut self, step: u32, member: HostId) -> Result<(), Error> {
        self.poll_statuses()?;
        // A node with a broken service is tried if no other one is left. The check of the drill covers the warning.
        let has_broken_successor = |loss: &Loss| {
            let is_successor = |node: &HostId| loss.successor == Some(node.to_string());
            self.active.values().any(|it| matches!(it, Condition::BrokenService(node) if is_successor(node)))
        };
        let forecast =
            self.read_forecast(member).filter(|loss| self.is_stable() && !has_broken_successor(loss));
        let forecast = forecast.zip(self.client.last_write());
        let text =
            forecast.as_ref().map_or_else(|| "none in this state".to_owned(), |(loss, _)| loss.to_string());
        self.timeline.print(format_args!("step {step}: begin the power loss of {member}; forecast: {text}"));
        if let Some((forecast, _)) = forecast.as_ref().filter(|_| self.find_problem().is_none()) {
            forecast::check_green(forecast)?;
        }
        let referee_time = self.referee.elapsed();
        self.begin(step, Condition::PowerLoss(member))?;
        let Some((forecast, before)) = forecast else { return Ok(()) };
        let lost_at = self.timeline.now();
        self.wait_until(|run| {
            let seen = Observation {
                lost_at,
                now: run.timeline.now(),
                before: &before.instance,
                writes: &run.client.writes_since(lost_at),
                address_outage: run.address_outage_since(referee_time),
                has_partial_fault: run.active.values().any(|condition| condition.is_partial_fault(member)),
            };
            Ok(forecast::check(&forecast, &seen)?)
        })?;
        self.timeline.print("  the forecast was right");
        self.confirmed_forecasts += 1;
        Ok(())
    }

    /// The longest time without an ARP reply, unless scheduling explains it.
    pub(super) fn address_outage_since(&self, referee_time: Duration) -> Duration {
        let outage = self.referee.since(referee_time).longest_outage();
        let is_scheduling = self.cluster.host(MEMBERS[0]).has_own_kernel() && outage < OWN_KERNEL_REPLY_DELAY;
        if is_scheduling { Duration::ZERO } else { outage }
    }

    fn read_forecast(&self, member: HostId) -> Option<Loss> {
        let (leader, status) = self.leader()?;
        let group = status.group(self.cluster.workload.group)?;
        if group.protection.is_some() {
            return forecast::from_status(group, member);
        }
        // Exit code 3 means that the plan has steps.
        let command = format!("plan --json --if node:{member}=down || [ $? = 3 ]");
        let plan: serde_json::Value =
            serde_json::from_str(&self.cluster.steadfast(leader, &command).ok()?).ok()?;
        Some(forecast::from_plan(group, member, plan["placement"][&group.name]["node"].as_str()))
    }
}
