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
//! * A generation that this or a previous incarnation of the daemon may have released is never opened again.
//! * Every order names a generation. An order for a generation that this node does not own, such as a stale order from
//!   an earlier leader, is refused. The exception is a stop or a probe of a group that this node does not own at all.
//! * A resource has at most one call with side effects in progress. A stop cancels a start. A probe or a validation
//!   may be superseded by a later call, and its result is then ignored.
//! * A resource that fails to stop is terminated by force. If that also fails, the resource is marked `StopFailed` and
//!   the termination is retried. No other node starts it in the meantime.
//!
//! The caller supplies the time, the events and the database, and executes the resulting [`Effect`]s in order.
//!
//! [`Runner`] coordinates parts that keep their own state. Its inputs are in `orders`, `results`, `opening`,
//! `reconfiguration`, `migration` and `enforcement`, and its report is in `status`.
//!
//! * `lifecycle`: the states of groups and resources, and their transitions. `admission`: those of newcomers.
//! * `groups`: all groups, and their indexes. `local_group`, `local_resource`, `resource_map`: the state of each.
//! * `ownerships`: the generations that may be opened. `gates`: which group controls each gate.
//! * `arbitrated_leases`: the groups that run without quorum, to which the rules on generations do not apply.
//! * `configuration`, `records`, `local_migration`: what the database says about this node.
//! * `notes`: start notes, which record the parameters with which resources were started.
//! * `established`: the saved list of the resources that are no newcomers.
//! * `control`: the calls to one resource. `diagnosis`, `failed_checks`, `role_recovery`: what follows its failures.
//! * `obstacles`: external causes that keep a resource from running here. `standby_checks`: finds them in advance.
//! * `watchdog`: the deadline until which the watchdog may be fed.
//! * `effects`: the output. `names`: translates the runtime names in the effects for the database and the event log.
//! * `backlog`: lets the caller execute the effects of a large edit in batches.
//! * `invariants`: checks the invariants above after each input, in builds with debug assertions.

mod activity;
mod admission;
mod arbitrated_leases;
mod backlog;
mod configuration;
mod control;
mod dependencies;
mod diagnosis;
mod effects;
mod enforcement;
mod enforcement_log;
mod established;
mod failed_checks;
mod gates;
mod groups;
mod invariants;
mod lifecycle;
mod local_group;
mod local_migration;
mod local_resource;
mod migration;
mod mount_options;
mod names;
mod notes;
mod observations;
mod obstacles;
mod opening;
mod orders;
mod outcomes;
mod ownerships;
mod rechecks;
mod reconfiguration;
mod records;
mod reservations;
mod resource_map;
mod results;
mod role_recovery;
mod service;
mod standby_checks;
mod status;
#[cfg(test)]
mod tests;
mod virtual_ips;
mod watchdog;

pub use activity::inactive_state;
pub use backlog::Backlog;
pub use effects::{Effect, Notice};
pub use enforcement::MonitorState;
pub use enforcement_log::{Enforcement, Enforcer};
pub use gates::Target;
pub use local_migration::MIGRATION_TARGET_ARGUMENT;
pub use notes::{Intent, StartNote};
pub use orders::OrderError;
pub use service::{Interruption, ServiceStatus};
pub use virtual_ips::VirtualIpState;
pub use watchdog::WatchdogDeadline;

pub(crate) use arbitrated_leases::Presence;
pub(crate) use standby_checks::{is_self_contained, provides_storage};

use control::{GroupFacts, ResourceControl};
use lease::{GrantOutcome, LeaseHolder, Settings};
use model::desired::ClusterSpec;
use model::stored::{ClusterState, LeaseGrant, LeaseRequest, NodeCapabilities};
use model::{Generation, GroupName, Incarnation, Moment, NodeId, ResourceName, Revision, Timestamp};
use resource_api::{ResourceId, Verb};
use std::borrow::Cow;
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

/// The default start timeout of a resource. It matches the pending timeout of Windows failover clusters, which
/// administrators are familiar with.
pub const DEFAULT_ONLINE_TIMEOUT: Duration = Duration::from_secs(180);

/// The default stop timeout, after which a resource is terminated by force. It is shorter than the start timeout,
/// because every other step waits for the stop.
pub const DEFAULT_OFFLINE_TIMEOUT: Duration = Duration::from_secs(60);

/// The state machine that runs the groups of one node.
#[derive(Debug)]
pub struct Runner {
    me: NodeId,
    incarnation: Incarnation,
    /// The latest time at which a lease granted to a previous incarnation can expire.
    previous_lease_bound: Moment,
    holder: LeaseHolder,
    arbitrated: arbitrated_leases::ArbitratedLeases,
    ownerships: ownerships::Ownerships,
    configuration: configuration::Configuration,
    records: records::Records,
    migrations: local_migration::Migrations,
    groups: groups::Groups,
    notes: notes::InheritedNotes,
    watchdog: watchdog::Watchdog,
    service_schedule: standby_checks::ServiceSchedule,
    outbox: effects::Outbox,
    checker: invariants::Checker,
    /// The services that are known to have listeners.
    listening_services: BTreeSet<ResourceId>,
    /// Whether the deadlines of all open groups have been written since the last heartbeat.
    has_written_deadlines: bool,
    /// The daemon is shutting down.
    leaving: bool,
    /// Whether this node has the gates and the watchdog that the database records for it.
    protection_matches_record: bool,
    /// The leader's wall clock minus this node's.
    leader_clock_offset_ms: i64,
}

impl Runner {
    /// Creates the runner for a daemon incarnation that started at `started_at`.
    pub fn new(me: NodeId, incarnation: Incarnation, settings: Settings, started_at: Moment) -> Self {
        Self {
            me,
            incarnation,
            previous_lease_bound: started_at.plus(settings.lease()),
            holder: LeaseHolder::new(me, incarnation, settings),
            arbitrated: Default::default(),
            ownerships: Default::default(),
            configuration: Default::default(),
            records: Default::default(),
            migrations: Default::default(),
            groups: groups::Groups::new(1),
            notes: Default::default(),
            watchdog: Default::default(),
            service_schedule: Default::default(),
            outbox: Default::default(),
            checker: Default::default(),
            listening_services: BTreeSet::new(),
            has_written_deadlines: false,
            leaving: false,
            protection_matches_record: true,
            leader_clock_offset_ms: 0,
        }
    }

    /// Resets the state of a node that was evicted and has joined a cluster as `me`. No group may be open.
    /// Report numbers and call ids keep counting, so that a late response is not mistaken for a new one.
    pub fn rejoin(&mut self, me: NodeId, settings: Settings, now: Moment) {
        *self = Self {
            groups: groups::Groups::new(self.report_number() + 1),
            outbox: self.outbox.create_successor(),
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

    /// While `false`, no group is opened here: the leader derives its takeover wait from the gate and watchdog
    /// recorded for this node, and would not wait long enough if the real ones are weaker.
    pub fn set_protection_matches_record(&mut self, matches: bool) {
        self.protection_matches_record = matches;
    }

    /// Sets whether, according to the database, this node has no writable storage that is shared with other machines.
    pub fn set_has_own_storage(&mut self, is_own: bool) {
        self.watchdog.set_has_own_storage(is_own);
    }

    /// The time until which the watchdog may be fed, given this node's gates.
    pub fn watchdog_deadline(&mut self, capabilities: &NodeCapabilities) -> WatchdogDeadline {
        self.watchdog.deadline(capabilities, &self.groups, &self.ownerships, &self.holder)
    }

    /// Takes the pending effects. Call it after every other method, and execute the effects in order.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        debug_assert_eq!(self.check_invariants(), Ok(()), "on node number {}", self.me);
        let mut effects = self.outbox.take_effects();
        names::translate_effects(self.configuration.configured_names(), &mut effects);
        effects
    }

    fn check_invariants(&mut self) -> Result<(), String> {
        self.checker.check(invariants::Parts {
            revision: self.configuration.revision(),
            groups: &self.groups,
            ownerships: &self.ownerships,
            holder: &self.holder,
            migrations: &self.migrations,
            outbox: &self.outbox,
        })
    }

    /// Returns the database with runtime names. Later effects get its configured names.
    pub(crate) fn translate_database<'s>(&mut self, state: &'s ClusterState) -> Cow<'s, ClusterState> {
        self.configuration.translate(state)
    }

    /// Reads this node's instances from the database. Call it directly before [`Self::apply_revision`], with the same
    /// state.
    pub fn load_records(&mut self, state: &ClusterState) {
        if state.revision < self.revision() {
            return;
        }
        self.load_migrations(state);
        self.records.load(state, self.me);
        self.arbitrated.load(state);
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
        if revision < self.revision() {
            return;
        }
        if let Some(before) = self.configuration.advance(revision, spec) {
            self.apply_configuration(spec, &before);
        }
        self.ownerships.apply(held, following);
        self.ownerships.give_up(|group| {
            self.groups.get(group).is_none_or(|local| local.spec.is_none() && local.phase().is_closed())
        });
        self.follow_arbitrated_leases(clock);
        self.holder.apply_ownerships(revision, self.ownerships.list_all());
        self.stop_expired_groups(clock);
        self.reconcile_with_lease(clock);
    }

    /// The latest revision of the database that was applied here.
    pub fn revision(&self) -> Revision {
        self.configuration.revision()
    }

    /// Runs the periodic work of a heartbeat, including stopping expired groups, and returns the lease request.
    pub fn on_heartbeat(&mut self, clock: Clock) -> LeaseRequest {
        self.groups.prune_polled();
        // Every grant writes the deadlines. Without grants, a new address or a replaced cgroup still needs its deadline.
        if self.adopt_running_groups(clock) || !self.has_written_deadlines {
            self.write_deadlines(clock);
        }
        self.has_written_deadlines = false;
        self.advance_migrations(clock);
        self.stop_expired_groups(clock);
        self.retry_terminations(clock.boot);
        self.recheck_obstacles(clock.boot);
        self.recheck_failed_resources(clock.boot);
        self.check_standby_resources(clock.boot);
        self.retry_newcomers(clock.boot);
        self.retry_releases(clock);
        self.update_records(clock);
        self.groups.prune_outdated();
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
        self.ownerships.is_empty()
    }

    /// The time until the lease expires.
    pub fn lease_remaining(&self, clock: Clock) -> Duration {
        self.holder.remaining(clock.boot)
    }

    /// Marks the daemon as shutting down, which the next report tells the leader.
    pub fn begin_shutdown(&mut self) {
        self.leaving = true;
        self.groups.advance_report_number();
    }

    fn update_records(&mut self, clock: Clock) {
        let remaining = self.lease_remaining(clock);
        if remaining.is_zero() {
            return;
        }
        self.records.record_lease(clock.boot.plus(remaining));
        let as_of = self.revision();
        for command in
            self.records.take_due_commands(clock.boot, self.me, self.incarnation, as_of, &self.groups)
        {
            self.outbox.push(Effect::Propose(command.into()));
        }
    }

    /// Validates the disks, load balancer probes and services of groups on other nodes when they are due.
    fn check_standby_resources(&mut self, now: Moment) {
        let devices = standby_checks::take_due_devices(&mut self.groups, &self.ownerships, now);
        self.call_monitors(&devices, Verb::Validate);
        let has_storage = self.configuration.has_storage();
        let services = self.service_schedule.take_due(&mut self.groups, &self.ownerships, has_storage, now);
        self.call_monitors(&services, Verb::Validate);
    }

    /// Validates the addresses of groups on other nodes if the interfaces that are down here have changed.
    pub fn check_standby_addresses(&mut self, links_down: &[String]) {
        let due = standby_checks::take_due_addresses(&mut self.groups, &self.ownerships, links_down);
        self.call_monitors(&due, Verb::Validate);
    }

    /// Probes offline resources of groups that this node does not own if their address is among the local addresses
    /// `here`. A resource found running produces [`Effect::StrayAddress`], and is reported to the leader.
    pub fn probe_stray_addresses(&mut self, here: &BTreeSet<IpAddr>) {
        let suspects = standby_checks::take_suspected_strays(&mut self.groups, &self.ownerships, here);
        self.call_monitors(&suspects, Verb::Probe);
    }

    fn call_monitors(&mut self, ids: &[ResourceId], verb: Verb) {
        ids.iter().for_each(|id| self.call_monitor(&id.group, &id.resource, verb));
    }

    /// Does nothing if the resource is unknown.
    fn call_monitor(&mut self, group: &GroupName, name: &ResourceName, verb: Verb) {
        if let Some(mut control) = self.control(group, name) {
            control.call(verb);
        }
    }

    /// `None` if the resource is unknown.
    fn control<'r>(&'r mut self, group: &GroupName, name: &'r ResourceName) -> Option<ResourceControl<'r>> {
        let facts = GroupFacts {
            migration: self.migrations.get(group),
            follows_own_ownership: self.ownerships.follows_own(group),
            is_in_maintenance: self.records.is_in_maintenance(group),
            has_cluster_storage: self.configuration.has_storage(),
            listening_services: &self.listening_services,
            leader_clock_offset_ms: self.leader_clock_offset_ms,
        };
        ResourceControl::new(self.groups.get_mut(group)?, name, facts, &mut self.outbox)
    }

    fn holders(&self) -> gates::Holders<'_> {
        gates::Holders { groups: &self.groups, notes: &self.notes }
    }
}
