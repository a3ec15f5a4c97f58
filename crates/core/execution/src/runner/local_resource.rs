//! The state of one resource on this node, and the configuration with which it runs.

use super::admission::Admission;
use super::effects::{Effect, Outbox};
use super::lifecycle::{ResourceLifecycle, RunHistory, Transition};
use super::notes::{Intent, StartNote};
use super::observations::ObservedRun;
use super::obstacles::{ObstacleWatch, PendingFailure};
use super::role_recovery::Recovery;
use super::standby_checks::StandbyCheck;
use crate::protection::is_gated;
use model::desired::ResourceSpec;
use model::stored::ReplicationReport;
use model::{GroupName, ResourceName};
use planner::State;
use resource_api::{Instance, ResourceId, Verb};

/// A change of the configuration that waits until the resource has stopped.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum PendingChange {
    #[default]
    None,
    Replacement(Box<ResourceSpec>),
    Removal,
}

impl PendingChange {
    pub(super) fn replacement(&self) -> Option<&ResourceSpec> {
        match self {
            Self::Replacement(next) => Some(next),
            Self::None | Self::Removal => None,
        }
    }
}

/// The state of a resource on this node.
#[derive(Debug)]
pub(super) struct LocalResource {
    /// The configuration that is registered with the monitor.
    pub(super) spec: ResourceSpec,
    pub(super) pending_change: PendingChange,
    pub(super) lifecycle: ResourceLifecycle,
    pub(super) admission: Admission,
    pub(super) history: RunHistory,
    /// The progress of restarting the resource in place after it failed as a primary.
    pub(super) recovery: Recovery,
    pub(super) text: String,
    /// The id and operation of the monitor call in progress.
    pub(super) call: Option<(u64, Verb)>,
    /// The monitor reported a problem during a call, so the resource is probed after that call.
    pub(super) needs_reprobe: bool,
    /// The parameters are new on this node or were rejected, so the resource is probed before it is started.
    pub(super) needs_start_probe: bool,
    /// As in the start note; `None` without one.
    pub(super) intent: Option<Intent>,
    /// The resource had a gate while it was running. That gate is renewed until the resource stops, even if the
    /// configuration no longer requires one, because it would otherwise close.
    pub(super) keeps_gate: bool,
    /// The service has failed because its health check has, so it may not respond to a stop either.
    pub(super) is_unresponsive: bool,
    /// The resource is a disk that is mounted with `dirsync`, because it holds the files of an NFS server.
    pub(super) needs_dirsync: bool,
    /// The disks and addresses of the group on which the resource implicitly depends.
    pub(super) implicit_dependencies: Vec<ResourceName>,
    /// A failure for which validation is checking whether the cause is external.
    pub(super) pending_failure: Option<PendingFailure>,
    pub(super) obstacle: ObstacleWatch,
    pub(super) standby_check: StandbyCheck,
    /// The promotion score that the resource agent has set.
    pub(super) score: Option<i64>,
    /// The latest replication report since the resource was started.
    pub(super) replication: Option<ReplicationReport>,
    pub(super) run: ObservedRun,
}

impl LocalResource {
    pub(super) fn new(spec: ResourceSpec) -> Self {
        Self {
            spec,
            pending_change: PendingChange::None,
            lifecycle: ResourceLifecycle::default(),
            admission: Admission::default(),
            history: RunHistory::NotRun,
            recovery: Recovery::None,
            text: String::new(),
            call: None,
            needs_reprobe: false,
            needs_start_probe: false,
            intent: None,
            keeps_gate: false,
            is_unresponsive: false,
            needs_dirsync: false,
            implicit_dependencies: Vec::new(),
            pending_failure: None,
            obstacle: ObstacleWatch::default(),
            standby_check: StandbyCheck::default(),
            score: None,
            replication: None,
            run: ObservedRun::default(),
        }
    }

    pub(super) fn state(&self) -> State {
        self.lifecycle.state()
    }

    /// Whether the resource was started or found running since boot, and has not been confirmed stopped since.
    pub(super) fn has_start_note(&self) -> bool {
        self.intent.is_some()
    }

    /// Whether this or a previous incarnation has begun a stop that has not finished.
    pub(super) fn has_unfinished_stop(&self) -> bool {
        self.intent == Some(Intent::Stop) && self.state() != State::StopFailed
    }

    /// Reports the running resource as changed if its intent requires a restart.
    pub(super) fn request_due_restart(&mut self) {
        if let Some(reason) = self.intent.and_then(Intent::restart_reason) {
            self.lifecycle.apply(Transition::Outdate);
            self.history.record_interruption(reason);
        }
    }

    pub(super) fn save_start_note(&mut self, group: &GroupName, intent: Intent, outbox: &mut Outbox) {
        self.intent = Some(intent);
        let note = StartNote { spec: self.spec.clone(), intent };
        outbox.push(Effect::SaveStartNote(resource_id(group, &self.spec.name), note.into()));
    }

    /// The operation of the monitor call in progress.
    pub(super) fn verb(&self) -> Option<Verb> {
        self.call.map(|(_, verb)| verb)
    }

    /// Whether the resource is offline, and no call is in progress.
    pub(super) fn is_idle(&self) -> bool {
        self.state() == State::Offline && self.call.is_none()
    }

    /// Whether the resource needs a stop even if its probe finds nothing. The probe of an agent or a plug-in often looks
    /// only for the server, and misses an address or a mount that remains after an interrupted start or a crash.
    pub(super) fn may_have_remnants(&self) -> bool {
        let kind = &self.spec.kind;
        self.has_start_note() && kind.built_in().is_none() && kind.unit().is_none()
    }

    pub(super) fn has_gate(&self) -> bool {
        self.keeps_gate || is_gated(&self.spec)
    }

    pub(super) fn has_pending_change(&self) -> bool {
        self.pending_change != PendingChange::None
    }

    /// Whether the resource is a stopped newcomer that waits for its start to be retried.
    pub(super) fn awaits_start_retry(&self) -> bool {
        self.admission.is_newcomer()
            && self.state() == State::Starting
            && self.call.is_none()
            && !self.text.is_empty()
    }

    /// Clears the obstacle and the related state, because the resource is running or its parameters have changed.
    pub(super) fn clear_obstacle(&mut self) {
        self.obstacle = ObstacleWatch::default();
        self.pending_failure = None;
    }

    /// The description of the resource that is sent to its monitor.
    pub(super) fn to_instance(&self, group: &GroupName) -> Instance {
        let mut instance = Instance::from_spec(group, &self.spec);
        if self.needs_dirsync {
            super::mount_options::add_dirsync(&mut instance);
        }
        instance
    }

    /// Applies the pending configuration if that needs no restart, or if the resource is not running. Otherwise marks a
    /// running resource as changed. Returns whether the parameters registered with the monitor have changed.
    pub(super) fn apply_pending_change(&mut self, group: &GroupName, outbox: &mut Outbox) -> bool {
        let Some(next) = self.pending_change.replacement() else { return false };
        let state = self.state();
        let is_unstarted = state == State::Unknown && !self.has_start_note();
        if !next.runs_like(&self.spec) && state != State::Offline && !is_unstarted {
            if state == State::Online {
                self.lifecycle.apply(Transition::Outdate);
            }
            return false;
        }
        let before = self.to_instance(group);
        let was_gated = is_gated(&self.spec);
        self.spec = next.clone();
        self.pending_change = PendingChange::None;
        self.keeps_gate |= was_gated && state != State::Offline;
        if let Some(intent) = self.intent
            && !was_gated
            && is_gated(&self.spec)
        {
            // The next incarnation must renew this gate, even if the configuration has dropped it by then.
            self.save_start_note(group, intent, outbox);
        }
        if state == State::Changed && self.intent.and_then(Intent::restart_reason).is_none() {
            self.lifecycle.apply(Transition::Update);
        }
        let after = self.to_instance(group);
        if after == before {
            return false;
        }
        outbox.push(Effect::RegisterResource(after));
        // Results for the previous parameters do not apply to the new ones.
        self.clear_obstacle();
        self.text.clear();
        self.needs_start_probe = true;
        if state == State::Offline {
            // Neither does the result of a check that is in progress.
            self.call = None;
        }
        true
    }
}

pub(super) fn resource_id(group: &GroupName, resource: &ResourceName) -> ResourceId {
    ResourceId { group: group.clone(), resource: resource.clone() }
}
