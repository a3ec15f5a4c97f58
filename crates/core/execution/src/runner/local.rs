//! The state of one group and its resources on this node.

use crate::order::{InstanceReport, ObservedFailure, ResourceReport};
use crate::protection::{GateScope, is_gated};
use crate::runner::Target;
use crate::runner::enforcement::EnforcementLog;
use crate::runner::newcomers::Newcomer;
use crate::runner::obstacles::{Obstacle, PendingFailure};
use crate::runner::resource_map::ResourceMap;
use crate::runner::role_recovery::Recovery;
use model::catalogue::ClaimRule;
use model::desired::{ClusterSpec, GroupSpec, ResourceSpec, Value};
use model::stored::ReplicationReport;
use model::{Generation, GroupName, Moment, ResourceName};
use planner::State;
use resource_api::{Instance, ResourceId, Verb};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The state of a group on this node.
#[derive(Debug)]
pub(super) struct LocalGroup {
    pub(super) name: GroupName,
    /// The group's configuration. `None` if the group was removed, in which case its resources are stopped.
    pub(super) spec: Option<SharedGroupSpec>,
    pub(super) opened: Option<OpenOwnership>,
    pub(super) resources: ResourceMap,
    /// The resources to start as soon as the gates are open.
    pub(super) pending_starts: Vec<ResourceName>,
    pub(super) primary: bool,
    /// The failures that are not in the database yet.
    pub(super) failures: Vec<ObservedFailure>,
    /// The report number of the group's last change.
    pub(super) changed_at_report: u64,
    /// The result of the group's drill on this node, which the runner only reports.
    pub(super) standby: Option<crate::drill::StandbyReport>,
    /// The resources have changed since the monitors received the stop order.
    pub(super) is_stop_order_outdated: bool,
    pub(super) enforcement: EnforcementLog,
}

/// A group within its cluster configuration. Copies of thousands of groups would delay heartbeats.
#[derive(Debug, Clone)]
pub(super) struct SharedGroupSpec(Arc<ClusterSpec>, usize);

impl SharedGroupSpec {
    pub(super) fn all_of(spec: &Arc<ClusterSpec>) -> impl Iterator<Item = Self> {
        (0..spec.groups.len()).map(|index| Self(Arc::clone(spec), index))
    }
}

impl std::ops::Deref for SharedGroupSpec {
    type Target = GroupSpec;

    fn deref(&self) -> &GroupSpec {
        &self.0.groups[self.1]
    }
}

/// An ownership that is open on this node, and so may have effects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OpenOwnership {
    pub(super) generation: Generation,
    pub(super) phase: Phase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The gates are being opened.
    Opening,
    /// The gates are open.
    Open,
    /// The group is being stopped and closed, regardless of orders.
    Closing,
}

/// The state of a resource on this node.
#[derive(Debug)]
pub(super) struct LocalResource {
    /// The configuration that is registered with the monitor.
    pub(super) spec: ResourceSpec,
    /// A pending change of the configuration. `Some(None)` means that the resource was removed.
    pub(super) pending_spec: Option<Option<ResourceSpec>>,
    pub(super) state: State,
    pub(super) text: String,
    /// The id and operation of the monitor call in progress.
    pub(super) call: Option<(u64, Verb)>,
    /// The monitor reported a problem during a call, so the resource is probed after that call.
    pub(super) needs_reprobe: bool,
    /// The promotion score that the resource agent has set.
    pub(super) score: Option<i64>,
    /// The latest replication report since the resource was started.
    pub(super) replication: Option<ReplicationReport>,
    /// The resource has run in the current ownership.
    pub(super) has_run: bool,
    /// When a failed termination is retried. The retry needs no order.
    pub(super) terminate_retry_at: Option<Moment>,
    /// The parameters are new on this node or were rejected, so the resource is probed before it is started.
    pub(super) needs_start_probe: bool,
    /// The resource was started or found running since boot, and has not been confirmed stopped since.
    pub(super) has_start_note: bool,
    /// A failure for which validation is checking whether the cause is external.
    pub(super) pending_failure: Option<PendingFailure>,
    /// The reason why the resource cannot run on this node.
    pub(super) obstacle: Option<Obstacle>,
    /// The retry state, if the resource is new in a running group.
    pub(super) newcomer: Option<Newcomer>,
    /// The resource was a newcomer until it started, and becomes one again if it fails before this time.
    pub(super) probation: Option<(Newcomer, Moment)>,
    /// The resource was added to a running group and has not run yet, so no running resource uses it.
    pub(super) is_added: bool,
    /// The resource was added from another group, so clients miss it until it has started here.
    pub(super) is_moved: bool,
    /// The resource had a gate while it was running. That gate is renewed until the resource stops, even if the
    /// configuration no longer requires one, because it would otherwise close.
    pub(super) keeps_gate: bool,
    /// Why the resource was stopped, until it is started again in this ownership.
    pub(super) stop_reason: Option<String>,
    /// The disks and addresses of the group on which the resource implicitly depends.
    pub(super) implicit_dependencies: Vec<ResourceName>,
    /// The resource is a disk that is mounted with `dirsync`, because it holds the files of an NFS server.
    pub(super) needs_dirsync: bool,
    /// The resource is being probed because this address is present on the node although the resource is offline.
    pub(super) stray_address: Option<IpAddr>,
    /// The interfaces that were down when this address was last validated on a standby.
    pub(super) links_down: Vec<String>,
    /// When this disk, service or load balancer probe is next validated on a standby.
    pub(super) next_standby_check: Moment,
    /// The last delay after which an obstacle that cannot be verified became unconfirmed.
    pub(super) obstacle_backoff: Option<Duration>,
    /// The progress of restarting the resource in place after it failed as a primary.
    pub(super) recovery: Option<Recovery>,
    /// The service has failed because its health check has, so it may not respond to a stop either.
    pub(super) is_unresponsive: bool,
    pub(super) run: super::observations::ObservedRun,
}

impl LocalResource {
    pub(super) fn new(spec: ResourceSpec) -> Self {
        Self {
            spec,
            pending_spec: None,
            state: State::Unknown,
            text: String::new(),
            call: None,
            needs_reprobe: false,
            score: None,
            replication: None,
            has_run: false,
            terminate_retry_at: None,
            needs_start_probe: false,
            has_start_note: false,
            pending_failure: None,
            obstacle: None,
            newcomer: None,
            probation: None,
            is_added: false,
            is_moved: false,
            keeps_gate: false,
            stop_reason: None,
            implicit_dependencies: Vec::new(),
            needs_dirsync: false,
            stray_address: None,
            links_down: Vec::new(),
            next_standby_check: Moment::default(),
            obstacle_backoff: None,
            recovery: None,
            is_unresponsive: false,
            run: Default::default(),
        }
    }

    fn has_gate(&self) -> bool {
        self.keeps_gate || is_gated(&self.spec)
    }

    /// Remembers the first reason for which a resource that has run is interrupted.
    pub(super) fn record_stop_reason(&mut self, reason: &str) {
        if self.has_run {
            self.stop_reason.get_or_insert_with(|| reason.to_owned());
        }
    }

    /// The description of the resource that is sent to its monitor.
    pub(super) fn to_instance(&self, group: &GroupName) -> Instance {
        let mut instance = Instance::from_spec(group, &self.spec);
        if self.needs_dirsync {
            super::mount_options::add_dirsync(&mut instance.parameters);
        }
        instance
    }
}

impl LocalGroup {
    /// Creates a group without a configuration.
    pub(super) fn new(name: GroupName) -> Self {
        Self {
            name,
            spec: None,
            opened: None,
            resources: ResourceMap::default(),
            pending_starts: Vec::new(),
            primary: false,
            failures: Vec::new(),
            changed_at_report: 0,
            standby: None,
            is_stop_order_outdated: false,
            enforcement: EnforcementLog::default(),
        }
    }

    pub(super) fn has_spec(&self, spec: &GroupSpec) -> bool {
        self.spec.as_deref() == Some(spec)
    }

    pub(super) fn has_pending_spec(&self) -> bool {
        self.resources.values().any(|resource| resource.pending_spec.is_some())
    }

    pub(super) fn may_run(&self) -> bool {
        self.resources.values().any(|resource| resource.state.may_run())
    }

    /// The instance's promotion score: the lowest score among its running resources that have one.
    fn promotion_score(&self) -> Option<i32> {
        let scores = self
            .resources
            .values()
            .filter(|resource| resource.state.is_serving())
            .filter_map(|resource| resource.score);
        let worst = scores.min()?;
        Some(i32::try_from(worst.clamp(i64::from(i32::MIN), i64::from(i32::MAX))).unwrap_or(0))
    }

    /// The gated resources, each with the target of its gate.
    pub(super) fn gates(&self) -> impl Iterator<Item = (&LocalResource, Target)> {
        let gated = self.resources.values().filter(|resource| resource.has_gate());
        gated.filter_map(|resource| Some((resource, gate_target(&self.name, &resource.spec)?)))
    }

    /// The gated addresses that are online and have at most a read-only call in progress, and so are not being removed.
    pub(super) fn addresses_up(&self) -> Vec<IpAddr> {
        let stays = |resource: &&LocalResource| {
            resource.has_gate()
                && resource.state.is_serving()
                && resource.call.is_none_or(|(_, verb)| verb.is_read_only())
        };
        let targets = self
            .resources
            .values()
            .filter(stays)
            .filter_map(|resource| gate_target(&self.name, &resource.spec));
        let address = |target| match target {
            Target::Address(address) => Some(address),
            Target::Processes(_) | Target::LimitedProcesses(_) | Target::Unit(_) | Target::Port(..) => None,
        };
        targets.filter_map(address).collect()
    }

    /// Whether `resource` depends on `other`, explicitly or implicitly, and so must be stopped before it.
    fn depends_on(resource: &LocalResource, other: &ResourceName) -> bool {
        resource.implicit_dependencies.contains(other)
            || resource.spec.depends_on.iter().any(|any| any.names().contains(other))
    }

    /// The resources that can be stopped now: they may be running, are not stopping, and have no running dependent.
    pub(super) fn next_to_stop(&self) -> Vec<ResourceName> {
        let is_needed = |name: &ResourceName| {
            self.resources.iter().any(|(other, resource)| {
                other != name
                    && resource.state.may_run()
                    && resource.state != State::StopFailed
                    && Self::depends_on(resource, name)
            })
        };
        let can_stop = |resource: &LocalResource| {
            resource.state.may_run() && !matches!(resource.state, State::Stopping | State::StopFailed)
        };
        let next = self.resources.iter().filter(|(name, resource)| can_stop(resource) && !is_needed(name));
        next.map(|(name, _)| name.clone()).collect()
    }

    /// The order in which the resources are stopped. The resources of one inner list are stopped in parallel.
    pub(super) fn stop_order(&self) -> Vec<Vec<ResourceName>> {
        let mut left: Vec<&ResourceName> = self.resources.keys().collect();
        let mut order = Vec::new();
        while !left.is_empty() {
            let needed = |name: &ResourceName| {
                let others = left.iter().filter(|other| **other != name);
                others
                    .filter_map(|other| self.resources.get(other))
                    .any(|other| Self::depends_on(other, name))
            };
            let (first, rest): (Vec<_>, Vec<_>) = left.iter().partition(|name| !needed(name));
            // A dependency cycle, which the planner breaks at some point. Stop the remaining resources in parallel.
            let (first, rest) = if first.is_empty() { (rest, Vec::new()) } else { (first, rest) };
            order.push(first.into_iter().cloned().collect());
            left = rest;
        }
        order
    }

    /// Resets failed resources to offline after the gate could not be opened, because they were never started.
    pub(super) fn reset_failed_starts(&mut self) {
        for resource in self.resources.values_mut() {
            if resource.state == State::Failed && resource.call.is_none() {
                resource.state = State::Offline;
            }
        }
    }

    pub(super) fn report(&self) -> InstanceReport {
        let reported = self
            .resources
            .iter()
            .filter(|(_, resource)| resource.state != State::Offline || !resource.text.is_empty());
        let to_report = |(name, resource): (&ResourceName, &LocalResource)| {
            let state = if self.recovers_locally(resource) { State::Starting } else { resource.state };
            (name.clone(), ResourceReport { state, text: resource.text.clone() })
        };
        let added = self.resources.iter().filter(|(_, resource)| resource.is_added && self.opened.is_some());
        InstanceReport {
            open: self.opened.map(|opened| opened.generation),
            primary: self.primary,
            promoting: self
                .resources
                .values()
                .any(|resource| matches!(resource.call, Some((_, Verb::Promote)))),
            promotion: self.promotion_score(),
            resources: reported.map(to_report).collect(),
            failures: self.failures.clone(),
            replication: (self.resources.values().filter(|resource| resource.state.is_serving()))
                .find_map(|resource| resource.replication.clone()),
            added: added.map(|(name, _)| name.clone()).collect(),
            standby: self.standby.clone().filter(|_| self.spec.is_some()),
            observations: self.list_observations().map(|(name, it)| (name.clone(), it.clone())).collect(),
        }
    }
}

/// The gate target of a resource: its address if it is a virtual IP, otherwise its processes or its systemd unit.
pub(crate) fn gate_target(group: &GroupName, spec: &ResourceSpec) -> Option<Target> {
    let parameter = match (spec.kind.facts().gate, spec.kind.facts().claim) {
        (GateScope::Address, Some(ClaimRule::Address(parameter))) => parameter,
        (GateScope::Processes, _) => {
            let id = ResourceId { group: group.clone(), resource: spec.name.clone() };
            let is_limited = spec.has_cgroup_limits();
            return Some(if is_limited { Target::LimitedProcesses(id) } else { Target::Processes(id) });
        }
        (GateScope::Unit, _) => {
            let id = ResourceId { group: group.clone(), resource: spec.name.clone() };
            return Some(Target::Unit(id));
        }
        (GateScope::Port, _) => {
            let id = ResourceId { group: group.clone(), resource: spec.name.clone() };
            return Some(Target::Port(id, spec.probe_port()?));
        }
        (GateScope::Address | GateScope::Nothing, _) => return None,
    };
    let Some(Value::Text(text)) = spec.parameters.get(parameter) else { return None };
    let address = text.split('/').next().unwrap_or_default();
    address.parse::<IpAddr>().ok().map(Target::Address)
}

/// Describes a state for messages of the form "the resource is ...".
pub(super) fn describe_state(state: State) -> &'static str {
    match state {
        State::Offline => "offline",
        State::Starting => "starting",
        State::Online | State::Changed => "online",
        State::Stopping => "stopping",
        State::Failed => "failed",
        State::StopFailed => "stuck after a failed stop",
        State::Unknown => "in an unknown state",
    }
}
