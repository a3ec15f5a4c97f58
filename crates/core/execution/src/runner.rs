//! The node's side of execution: starts and stops the groups on this node.
//!
//! The runner executes the leader's orders. In addition, it stops any group that may no longer run here, without
//! waiting for an order. It maintains these invariants:
//!
//! * A group is *opened* before any of its resources starts: the lease permits it, the resource monitors know the
//!   deadline, and the gates are open until that deadline. The group is *closed* once all of its resources have
//!   stopped, and only then is its ownership released.
//! * When the lease expires or the ownership is revoked, the whole group is stopped, regardless of the plan. The kernel
//!   gate and the monitors enforce the deadline independently; the runner completes the stop and reports it.
//! * A released generation is never opened again: the database may already contain the release, and another node may
//!   own the group, before this node learns of it. Nor is a group started in a generation that a previous incarnation
//!   of the daemon may have released. If none of its resources is still running, that ownership is released.
//! * Every order names a generation. An order for a generation that this node does not own, such as a stale order from
//!   an earlier leader, is refused. The exception is a stop or a probe of a group that this node does not own at all.
//! * A resource has at most one call with side effects in progress. A stop cancels a start. A probe or a validation
//!   may be superseded by a later call, and its result is then ignored.
//! * A resource that fails to stop is terminated by force. If that also fails, the resource is marked `StopFailed` and
//!   the termination is retried. No other node starts it in the meantime.
//!
//! The caller supplies the time, the events and the database, and executes the resulting [`Effect`]s in order.
//!
//! * `local`: one group on this node. `opening`: opening and closing it under the lease. `gates`: its gates.
//! * `calls`: calls to monitors and their results. `obstacles`: external causes that keep a resource from running here.
//! * `failed_checks`: services that fail because their health check has failed.
//! * `reconfiguration`: changes of the configuration. `newcomers`: resources that are new in a running group.
//! * `names`: the runner knows only runtime names, and translates the effects that go to the database or the event log.
//! * `notes`: start notes, which record the parameters with which resources were started.
//! * `records`: this node's instances in the database. `maintenance`: groups that survive a daemon restart.
//! * `watchdog`: the deadline until which the watchdog may be fed. `virtual_ips`: the state of each address.
//! * `migration`: this node's part in live migrations. `strays`: addresses that were assigned externally.
//! * `enforcement`: deadlines that a monitor or the kernel has enforced although the lease was valid.
//! * `service`: whether each instance serves clients, for the outage history. `observations`: what the daemon observes.
//! * `indexes`: finds the groups that an input concerns. `resource_map`: the resources of a group.
//! * `backlog`: lets the caller execute the effects of a large edit in batches.
//! * `invariants`: checks the invariants above after each input, in builds with debug assertions.

mod activity;
mod backlog;
mod calls;
mod enforcement;
mod failed_checks;
mod gates;
mod indexes;
mod invariants;
mod local;
mod maintenance;
mod migration;
mod monitor_events;
mod mount_options;
mod names;
mod newcomers;
mod notes;
mod observations;
mod obstacles;
mod opening;
mod reconfiguration;
mod records;
mod reservations;
mod resource_map;
mod role_recovery;
mod routed;
mod service;
mod standby_services;
mod strays;
#[cfg(test)]
mod tests;
mod virtual_ips;
mod watchdog;

pub use activity::inactive_state;
pub use backlog::Backlog;
pub use enforcement::{Enforcement, Enforcer, MonitorState};
pub use gates::Target;
pub use migration::MIGRATION_TARGET_ARGUMENT;
pub use service::{Interruption, ServiceStatus};
pub use virtual_ips::VirtualIpState;
pub use watchdog::WatchdogDeadline;

pub(crate) use standby_services::{is_self_contained, provides_storage};

use crate::order::{Order, Report};
use lease::{GrantOutcome, GroupGeneration, LeaseHolder, Settings};
use local::{LocalGroup, OpenOwnership, Phase};
use model::desired::{ClusterSpec, ResourceSpec};
use model::stored::{Command, LeaseGrant, LeaseRequest};
use model::{Generation, GroupName, Incarnation, Moment, NodeId, ResourceName, Revision, Timestamp};
use planner::Action;
use resource_api::{Instance, ResourceId, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The readings of a node's clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Clock {
    /// The time since boot. All deadlines and timeouts use it.
    pub boot: Moment,
    /// The wall-clock time, for timestamps.
    pub wall: Timestamp,
}

/// An action for the caller to execute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Register a resource with the monitors, or update the parameters of a registered one.
    RegisterResource(Instance),
    /// Unregister a resource. No further calls are made for it.
    UnregisterResource(ResourceId),
    /// Save a start note: the resource may run with this configuration from now on. Write it before executing any later
    /// effect, to storage that a reboot clears. The next incarnation loads it with [`Runner::load_start_notes`].
    SaveStartNote(ResourceId, Box<ResourceSpec>),
    /// Delete the start note, because the resource is confirmed stopped.
    DeleteStartNote(ResourceId),
    /// Report that a resource's address was assigned to this node externally, although it does not own the group.
    StrayAddress(ResourceId, IpAddr),
    /// Enable (`true`) or disable health checks for a resource.
    SetHealthChecks(ResourceId, bool),
    /// Call the resource's monitor, and pass the result to [`Runner::on_call_finished`].
    Call {
        /// The id that matches the result to the call.
        call: u64,
        /// The resource to call.
        id: ResourceId,
        /// The operation to perform.
        verb: Verb,
        /// The timeout of the call.
        timeout: Duration,
        /// Additional arguments for the operation.
        arguments: BTreeMap<String, String>,
    },
    /// Cancel this call. Its result is no longer needed.
    CancelCall(u64),
    /// Send the deadline to the monitors, terminate the existing connections of the addresses, and open the gates until
    /// the deadline. Pass the result to [`Runner::on_gate_opened`].
    OpenGate {
        /// The group and the generation of its ownership.
        ownership: GroupGeneration,
        /// The gates to write.
        targets: Vec<Target>,
        /// Deadline, on CLOCK_BOOTTIME.
        until: Moment,
        /// The group was found running, so a previous incarnation had opened it in this generation. Connections are
        /// terminated only if the gate has closed since then.
        found_running: bool,
        /// The order in which the monitors stop the resources at the deadline. Each inner list is stopped in parallel.
        stop_order: Vec<Vec<ResourceName>>,
    },
    /// Extend the deadline of the gates and monitors.
    ExtendDeadline {
        group: GroupName,
        /// The group's gates.
        targets: Vec<Target>,
        /// The addresses that are up and are not being removed. Their kernel lifetime may be extended to the deadline.
        /// An address that is being removed must not be listed: the kernel adds a missing address when asked to update
        /// it, which would restore the address on a node that has just given it up.
        addresses_up: Vec<IpAddr>,
        /// Deadline, on CLOCK_BOOTTIME.
        until: Moment,
    },
    /// The resources of an open group have changed. Send the monitors the new order for stopping them at the deadline.
    UpdateStopOrder {
        group: GroupName,
        /// Deadline, on CLOCK_BOOTTIME.
        until: Moment,
        /// As in [`Self::OpenGate`].
        stop_order: Vec<Vec<ResourceName>>,
    },
    /// Remove these gates. Their resources are stopped, and no longer configured with them.
    RemoveGates(Vec<Target>),
    /// Propose this command once. The runner repeats it until the database shows the result.
    Propose(Box<Command>),
    /// Raise an event.
    Notify(Notice),
    /// Close these gates, but leave them installed.
    CloseGate(Vec<Target>),
    /// The group is closed on this node. Remove its gates and the monitors' deadline.
    GroupClosed {
        group: GroupName,
        /// The group's gates.
        targets: Vec<Target>,
    },
    /// Record in the database that this node has released the ownership.
    Release(GroupGeneration),
    /// Record a failure in the database, then call [`Runner::on_failure_recorded`].
    RecordFailure(GroupName, crate::order::ObservedFailure),
}

/// An interruption of service that must appear in the event log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// A resource that ran in this ownership is started again, after it was stopped for this reason.
    Restarting(ResourceId, String),
    /// A group is stopped because its lease expired or its ownership was revoked.
    LeaseExpired(GroupName),
    /// A group was interrupted under a valid lease, because a renewal came too late.
    DeadlineMissed(GroupName, Enforcer),
    /// A resource that a previous daemon had started is no longer running.
    StoppedWithoutDaemon(ResourceId),
}

/// The default start timeout of a resource. It matches the pending timeout of Windows failover clusters, which
/// administrators are familiar with.
pub const DEFAULT_ONLINE_TIMEOUT: Duration = Duration::from_secs(180);

/// The default stop timeout, after which a resource is terminated by force. It is shorter than the start timeout,
/// because every other step waits for the stop.
pub const DEFAULT_OFFLINE_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout of a forced termination, which sends a signal and then checks that it took effect.
const TERMINATE_TIMEOUT: Duration = Duration::from_secs(20);

/// The delay before a failed termination is retried.
const TERMINATE_RETRY_DELAY: Duration = Duration::from_secs(10);

/// A release that is not in the database after this time is proposed again. With a majority, it is committed within
/// milliseconds.
const RELEASE_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The state machine that runs the groups of one node.
#[derive(Debug)]
pub struct Runner {
    me: NodeId,
    incarnation: Incarnation,
    /// The latest time at which a lease granted to a previous incarnation can expire.
    previous_lease_bound: Moment,
    holder: LeaseHolder,
    held: BTreeMap<GroupName, Generation>,
    /// The latest generation of each group that was released here, or that a previous incarnation may have released.
    released_generations: BTreeMap<GroupName, Generation>,
    /// The start notes of previous incarnations that have not been matched to a resource yet.
    start_notes: BTreeMap<ResourceId, ResourceSpec>,
    /// The groups for which previous incarnations left a start note.
    noted_groups: BTreeSet<GroupName>,
    /// When the release of each group was last retried.
    release_retried_at: BTreeMap<GroupName, Moment>,
    /// The ownerships that a previous incarnation may have held, until each is found running or released. `None` until
    /// this incarnation receives its first lease.
    inherited: Option<BTreeMap<GroupName, Generation>>,
    following: BTreeSet<GroupName>,
    /// The services that are known to have listeners.
    listening_services: BTreeSet<ResourceId>,
    records: records::Records,
    migrations: BTreeMap<GroupName, migration::LocalMigration>,
    /// Whether the watchdog no longer has to cover anything that a previous incarnation left running.
    is_inheritance_resolved: bool,
    watchdog_groups: Option<watchdog::WatchdogGroups>,
    revision: Revision,
    /// The cluster configuration that was applied last.
    spec: Arc<ClusterSpec>,
    /// Whether a group of that configuration provides storage.
    has_storage: bool,
    /// The revision from which that configuration applies.
    configured_as_of: Revision,
    translator: continuity::Translator,
    groups: BTreeMap<GroupName, LocalGroup>,
    indexes: indexes::Indexes,
    /// Whether the deadlines of all open groups have been written since the last heartbeat.
    has_written_deadlines: bool,
    /// Includes every group in which a resource has a pending configuration.
    outdated_groups: BTreeSet<GroupName>,
    calls: BTreeMap<u64, (ResourceId, Verb)>,
    last_call_id: u64,
    /// The earliest time for the next check of a service that runs on another node.
    next_service_check: Moment,
    report_number: u64,
    leaving: bool,
    /// Whether this node has the gates and the watchdog that the database records for it.
    protection_matches_record: bool,
    /// Whether processes on this node cannot write to any storage that is shared with other machines.
    has_own_storage: bool,
    /// The leader's wall clock minus this node's.
    leader_clock_offset_ms: i64,
    effects: Vec<Effect>,
    checker: invariants::Checker,
}

/// The reason why an order is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OrderError {
    /// The order is for a generation that this node does not own.
    #[error("the order for group {group} is for generation {ordered}, but this node owns {}", describe_generation(*.held))]
    WrongGeneration {
        /// The group that the order is about.
        group: GroupName,
        /// The generation in the order.
        ordered: Generation,
        /// The generation that this node owns, if any.
        held: Option<Generation>,
    },
    /// The group, resource or action is unknown.
    #[error("{0} is not known on this node")]
    Unknown(String),
    /// The current state does not permit the action.
    #[error("{0}")]
    InvalidState(String),
    /// The lease does not permit opening the group.
    #[error(transparent)]
    Lease(#[from] lease::GateOpenError),
}

fn describe_generation(generation: Option<Generation>) -> String {
    generation.map_or_else(|| "no generation".to_owned(), |generation| format!("generation {generation}"))
}

impl Runner {
    /// Creates the runner for a daemon incarnation that started at `started_at`.
    pub fn new(me: NodeId, incarnation: Incarnation, settings: Settings, started_at: Moment) -> Self {
        Self {
            me,
            incarnation,
            previous_lease_bound: started_at.plus(settings.lease()),
            holder: LeaseHolder::new(me, incarnation, settings),
            held: BTreeMap::new(),
            released_generations: BTreeMap::new(),
            release_retried_at: BTreeMap::new(),
            start_notes: BTreeMap::new(),
            noted_groups: BTreeSet::new(),
            inherited: None,
            following: BTreeSet::new(),
            listening_services: BTreeSet::new(),
            records: records::Records::default(),
            migrations: BTreeMap::new(),
            is_inheritance_resolved: false,
            watchdog_groups: None,
            revision: Revision(0),
            spec: Arc::default(),
            has_storage: false,
            configured_as_of: Revision(0),
            translator: continuity::Translator::default(),
            groups: BTreeMap::new(),
            indexes: indexes::Indexes::default(),
            has_written_deadlines: false,
            outdated_groups: BTreeSet::new(),
            calls: BTreeMap::new(),
            last_call_id: 0,
            next_service_check: Moment::default(),
            report_number: 1,
            leaving: false,
            protection_matches_record: true,
            has_own_storage: false,
            leader_clock_offset_ms: 0,
            effects: Vec::new(),
            checker: invariants::Checker::default(),
        }
    }

    /// Resets the state of a node that was evicted and has joined a cluster as `me`. No group may be open.
    /// Report numbers and call ids keep counting, so that a late response is not mistaken for a new one.
    pub fn rejoin(&mut self, me: NodeId, settings: Settings, now: Moment) {
        let (number, last_call) = (self.report_number + 1, self.last_call_id);
        *self = Self {
            report_number: number,
            last_call_id: last_call,
            ..Self::new(me, self.incarnation, settings, now)
        };
    }

    /// Replaces the lease settings after the timers have changed.
    pub fn set_settings(&mut self, settings: Settings) {
        self.holder.set_settings(settings);
    }

    /// Sets how far the leader's wall clock is ahead of this node's. Failures are recorded in the leader's time, because
    /// the leader decides when they expire.
    pub fn set_leader_clock_offset(&mut self, offset_ms: i64) {
        self.leader_clock_offset_ms = offset_ms;
    }

    /// Takes the pending effects. Call it after every other method, and execute the effects in order.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        debug_assert_eq!(self.check_invariants(), Ok(()), "on node number {}", self.me);
        self.translate_effects();
        std::mem::take(&mut self.effects)
    }

    /// Applies the database at `revision`; an older revision is ignored. `held` lists this node's ownerships, and
    /// `following` those of them that directly follow an earlier ownership of the same group.
    pub fn apply_revision(
        &mut self,
        clock: Clock,
        revision: Revision,
        spec: &Arc<ClusterSpec>,
        held: BTreeMap<GroupName, Generation>,
        following: BTreeSet<GroupName>,
    ) {
        if revision < self.revision {
            return;
        }
        self.revision = revision;
        // Most revisions change only ownerships, and a configuration may have a thousand groups.
        if !Arc::ptr_eq(&self.spec, spec) {
            self.apply_configuration(spec);
        }
        self.held.clone_from(&held);
        self.following = following;
        self.release_retried_at.retain(|name, _| held.contains_key(name));
        self.holder.apply_ownerships(revision, held);
        self.stop_expired_groups(clock);
        self.reconcile_with_lease(clock);
    }

    /// The latest revision of the database that was applied here.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Runs the periodic work of a heartbeat, including stopping expired groups, and returns the lease request.
    pub fn on_heartbeat(&mut self, clock: Clock) -> LeaseRequest {
        self.prune_polled_groups();
        // Every grant writes the deadlines. Without grants, a new address or a replaced cgroup still needs its deadline.
        if self.adopt_running_groups(clock) || !self.has_written_deadlines {
            self.write_deadlines(clock);
        }
        self.has_written_deadlines = false;
        self.advance_migrations(clock);
        self.stop_expired_groups(clock);
        self.retry_terminations(clock);
        self.recheck_obstacles(clock);
        self.check_standby_resources(clock);
        self.check_standby_services(clock);
        self.retry_newcomers(clock);
        self.retry_releases(clock);
        self.update_records(clock);
        self.outdated_groups.retain(|name| self.groups.get(name).is_some_and(LocalGroup::has_pending_spec));
        self.checker.record_heartbeat(clock.boot);
        self.holder.create_request(clock.boot)
    }

    /// Processes a lease grant from the leader.
    pub fn on_lease_granted(&mut self, clock: Clock, grant: &LeaseGrant) -> GrantOutcome {
        let granted = self.holder.handle_grant(clock.boot, grant);
        self.stop_expired_groups(clock);
        self.reconcile_with_lease(clock);
        granted
    }

    /// Whether this node owns no group, and so currently needs no lease.
    pub fn owns_nothing(&self) -> bool {
        self.held.is_empty()
    }

    /// The time until the lease expires.
    pub fn lease_remaining(&self, clock: Clock) -> Duration {
        self.holder.remaining(clock.boot)
    }

    /// Executes an order from the leader. Returns the number of the first report that shows its effect.
    ///
    /// Fails if the ownership, the lease or the current state does not permit the order.
    pub fn execute_order(&mut self, clock: Clock, order: &Order) -> Result<u64, OrderError> {
        let held = self.held.get(&order.group).copied();
        let is_closed = self.groups.get(&order.group).is_some_and(|local| local.opened.is_none());
        let needs_no_ownership = matches!(order.action, Action::Stop | Action::Probe)
            || (order.action == Action::Demote && is_closed);
        // An ownership is not needed to end or probe something. An order for another generation is out of date.
        if held != Some(order.generation) && !(needs_no_ownership && held.is_none()) {
            let (group, ordered) = (order.group.clone(), order.generation);
            return Err(OrderError::WrongGeneration { group, ordered, held });
        }
        if self.migrations.contains_key(&order.group) {
            return Err(OrderError::InvalidState(format!("group {} is being live-migrated", order.group)));
        }
        let ownership = GroupGeneration { group: order.group.clone(), generation: order.generation };
        match (order.action, &order.resource) {
            (Action::Probe, Some(name)) => self.probe(&order.group, name)?,
            // The resource may now control something that another group still holds.
            (Action::Start, _) if order.revision < self.configured_as_of => {
                let why = "the start was planned for an earlier configuration";
                return Err(OrderError::InvalidState(why.to_owned()));
            }
            // This node's definition of the resource may be one that the leader would never start here.
            (Action::Start | Action::Promote, _) if order.revision > self.revision => {
                let why = format!("this node has not applied revision {} of the database", order.revision.0);
                return Err(OrderError::InvalidState(why));
            }
            (Action::Start, Some(name)) => self.start(clock, &ownership, name)?,
            (Action::Stop, Some(name)) => {
                self.resource_mut(&order.group, name)?.record_stop_reason(&order.reason);
                self.stop(&order.group, name)?;
            }
            (Action::Promote, _) => self.change_role(&ownership, Verb::Promote)?,
            (Action::Demote, _) => {
                self.update_recovery(&order.group, order.stays_primary);
                self.change_role(&ownership, Verb::Demote)?;
            }
            (Action::Release, _) => self.release_if_stopped(&ownership)?,
            (action, resource) => {
                let suffix = resource.as_ref().map_or_else(String::new, |name| format!("/{name}"));
                return Err(OrderError::Unknown(format!("action `{action}` for {}{suffix}", order.group)));
            }
        }
        Ok(self.report_number)
    }

    /// The changes since report number `since` of this incarnation. Zero requests a full report.
    pub fn report(&self, since: u64) -> Report {
        let changed = self.changed_groups(since);
        let mut groups = changed.map(|local| (local.name.clone(), local.report())).collect();
        self.report_unprobed_orphans(&mut groups, since == 0);
        let (node, incarnation, number) = (self.me, self.incarnation, self.report_number);
        let (revision, leaving) = (self.revision, self.leaving);
        Report { node, incarnation, number, since, revision, leaving, groups }
    }

    /// The states of a group's resources on this node.
    pub fn resource_states(&self, group: &GroupName) -> BTreeMap<ResourceName, planner::State> {
        let resources = self.groups.get(group).into_iter().flat_map(|local| local.resources.iter());
        resources.map(|(name, resource)| (name.clone(), resource.state)).collect()
    }

    /// The current report number. It increases whenever the result of [`Self::report`] changes.
    pub fn report_number(&self) -> u64 {
        self.report_number
    }

    /// Marks the daemon as shutting down, which the next report tells the leader.
    pub fn begin_shutdown(&mut self) {
        self.leaving = true;
        self.report_number += 1;
    }

    /// Whether a resource is being stopped gracefully, demoted or migrated. Each such call has a timeout.
    pub fn is_stopping(&self) -> bool {
        let mut resources = self.groups.values().flat_map(|local| local.resources.values());
        resources.any(|resource| matches!(resource.call, Some((_, Verb::Offline | Verb::Demote))))
            || self.migrations.values().any(migration::LocalMigration::is_in_progress)
    }

    /// Whether no group is open on this node.
    pub fn is_all_closed(&self) -> bool {
        self.indexes.open.is_empty()
    }

    /// Stops and closes every open group.
    pub fn close_all(&mut self, clock: Clock) {
        self.close_all_except(clock, &BTreeMap::new());
    }

    /// As [`Self::close_all`], but these groups keep running.
    pub fn close_all_except(&mut self, clock: Clock, exempt: &BTreeMap<GroupName, Generation>) {
        let open: Vec<GroupName> = self
            .groups
            .iter()
            .filter(|(name, local)| local.opened.is_some() && !exempt.contains_key(*name))
            .map(|(name, _)| name.clone())
            .collect();
        for name in open {
            if let Some(opened) = self.groups.get_mut(&name).and_then(|local| local.opened.as_mut()) {
                opened.phase = Phase::Closing;
            }
            self.stop_and_close(&name);
        }
        self.stop_expired_groups(clock);
    }

    /// Processes the result of [`Effect::OpenGate`]: starts the waiting resources, or fails them and closes the group.
    pub fn on_gate_opened(&mut self, clock: Clock, ownership: &GroupGeneration, opened: Result<(), String>) {
        let Some(local) = self.groups.get_mut(&ownership.group) else { return };
        let Some(open) = &mut local.opened else { return };
        if open.generation != ownership.generation || open.phase != Phase::Opening {
            return;
        }
        let waiting = std::mem::take(&mut local.pending_starts);
        match opened {
            Ok(()) => {
                open.phase = Phase::Open;
                for name in waiting {
                    self.start_or_probe(&ownership.group, &name);
                }
            }
            Err(why) => {
                for name in waiting {
                    self.mark_failed(
                        clock,
                        &ownership.group,
                        &name,
                        true,
                        format!("could not open the gate: {why}"),
                    );
                }
                if let Some(local) = self.groups.get_mut(&ownership.group) {
                    // No resource of the group was started.
                    local.opened =
                        Some(OpenOwnership { generation: ownership.generation, phase: Phase::Closing });
                    local.reset_failed_starts();
                }
                self.stop_and_close(&ownership.group);
            }
        }
        self.mark_changed(&ownership.group);
        self.advance_migrations(clock);
    }

    fn local_group(&mut self, group: &GroupName) -> Result<&mut LocalGroup, OrderError> {
        self.groups.get_mut(group).ok_or_else(|| OrderError::Unknown(group.to_string()))
    }
}
