//! One group on this node.

use crate::order::{CopyReport, FailureSeen, ResourceReport};
use crate::protection::{GateOf, gate_of, is_gated};
use crate::runner::Target;
use crate::runner::newcomers::Newcomer;
use crate::runner::obstacles::{Obstacle, Suspect};
use model::desired::{GroupSpec, ResourceSpec, Value};
use model::{Generation, GroupName, Moment, ResourceName};
use planner::State;
use resource_api::{Checks, Instance, ResourceId, Verb};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// A group, as far as it is here.
#[derive(Debug)]
pub(super) struct Local {
    pub(super) name: GroupName,
    /// As the file has it; nothing: it has it no more, and what runs is stopped.
    pub(super) spec: Option<GroupSpec>,
    pub(super) opened: Option<Opened>,
    pub(super) units: BTreeMap<ResourceName, Unit>,
    /// To be started as soon as the gates are open.
    pub(super) waiting: Vec<ResourceName>,
    pub(super) primary: bool,
    /// Not in the database yet.
    pub(super) failures: Vec<FailureSeen>,
    /// The report's number at its last change.
    pub(super) changed: u64,
    /// Its resources have changed since the monitors were given the order in which to stop them.
    pub(super) is_stop_order_outdated: bool,
}

/// An ownership that is open here: it may have effects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Opened {
    pub(super) generation: Generation,
    pub(super) phase: Phase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Its gates are being opened.
    Opening,
    /// They are open.
    Open,
    /// It is stopped and closed, whatever is ordered.
    Closing,
}

/// A resource.
#[derive(Debug)]
pub(super) struct Unit {
    /// As its monitor knows it.
    pub(super) spec: ResourceSpec,
    /// As the file has it now, where that is another; `None` inside: not at all.
    pub(super) next: Option<Option<ResourceSpec>>,
    pub(super) state: State,
    pub(super) text: String,
    /// What its monitor is asked just now.
    pub(super) call: Option<(u64, Verb)>,
    /// Something was noticed while it was asked for something else: it is looked at afterwards.
    pub(super) look_again: bool,
    /// How well it would do as the primary here, as it rates itself.
    pub(super) score: Option<i64>,
    /// It has run in this ownership.
    pub(super) has_run: bool,
    /// When it is ended once more, although nobody asks.
    pub(super) again: Option<Moment>,
    /// Its parameters are new here, or were refused: it is looked at before it is started.
    pub(super) unproven: bool,
    /// A start was called since this machine booted, and no end was confirmed since.
    pub(super) has_note: bool,
    /// It failed, and the cause is being looked for.
    pub(super) suspect: Option<Suspect>,
    /// Why it cannot run here.
    pub(super) obstacle: Option<Obstacle>,
    /// It is new in a group that runs.
    pub(super) newcomer: Option<Newcomer>,
    /// It was a newcomer until its start, and becomes one again if it fails before this moment.
    pub(super) probation: Option<(Newcomer, Moment)>,
    /// It was added to a running group and has not run yet, so no running resource uses it.
    pub(super) is_added: bool,
    /// It had a gate while it was running. That gate is renewed until the resource stops, even if the configuration no
    /// longer asks for one: otherwise it would close.
    pub(super) keeps_gate: bool,
    /// Why it was stopped, until it is started again in this ownership.
    pub(super) stop_reason: Option<String>,
    /// The disks and addresses of its group that come before it although the file does not say so.
    pub(super) after: Vec<ResourceName>,
    /// It is being looked at because this address of it is here, although nothing of it runs.
    pub(super) stray: Option<IpAddr>,
    /// The interfaces that were down when this address was last validated on a standby.
    pub(super) links_down: Vec<String>,
    /// For how long the last obstacle that its type could not judge kept it away.
    pub(super) pause: Option<Duration>,
}

impl Unit {
    pub(super) fn new(spec: ResourceSpec) -> Self {
        Self {
            spec,
            next: None,
            state: State::Unknown,
            text: String::new(),
            call: None,
            look_again: false,
            score: None,
            has_run: false,
            again: None,
            unproven: false,
            has_note: false,
            suspect: None,
            obstacle: None,
            newcomer: None,
            probation: None,
            is_added: false,
            keeps_gate: false,
            stop_reason: None,
            after: Vec::new(),
            stray: None,
            links_down: Vec::new(),
            pause: None,
        }
    }

    fn has_gate(&self) -> bool {
        self.keeps_gate || is_gated(&self.spec)
    }

    /// Remembers the first reason for which a resource that has run is interrupted.
    pub(super) fn note_stop_reason(&mut self, reason: &str) {
        if self.has_run {
            self.stop_reason.get_or_insert_with(|| reason.to_owned());
        }
    }

    /// What its monitor is told.
    pub(super) fn instance(&self, group: &GroupName) -> Instance {
        let ResourceSpec { name, kind, policy, parameters, .. } = &self.spec;
        let usual = Checks::default();
        let checks = Checks {
            looks_alive_ms: policy.looks_alive_ms.unwrap_or(usual.looks_alive_ms),
            is_alive_ms: policy.is_alive_ms.unwrap_or(usual.is_alive_ms),
            ..usual
        };
        let id = ResourceId { group: group.clone(), resource: name.clone() };
        Instance {
            id,
            kind: kind.clone(),
            parameters: parameters.clone(),
            checks,
            reserved: !policy.unmanaged,
        }
    }
}

impl Local {
    pub(super) fn new(spec: GroupSpec) -> Self {
        Self { spec: Some(spec.clone()), ..Self::removed(spec.name) }
    }

    /// One that the file has no more.
    pub(super) fn removed(name: GroupName) -> Self {
        Self {
            name,
            spec: None,
            opened: None,
            units: BTreeMap::new(),
            waiting: Vec::new(),
            primary: false,
            failures: Vec::new(),
            changed: 0,
            is_stop_order_outdated: false,
        }
    }

    pub(super) fn is_of(&self, spec: &GroupSpec) -> bool {
        self.spec.as_ref() == Some(spec)
    }

    pub(super) fn may_run(&self) -> bool {
        self.units.values().any(|unit| unit.state.may_run())
    }

    /// How well it would do as the primary: as well as the worst of those that rate themselves.
    fn promotion(&self) -> Option<i32> {
        let scores = self.units.values().filter(|unit| unit.state.serves()).filter_map(|unit| unit.score);
        let worst = scores.min()?;
        Some(i32::try_from(worst.clamp(i64::from(i32::MIN), i64::from(i32::MAX))).unwrap_or(0))
    }

    /// Everything that its gates are in front of.
    pub(super) fn targets(&self) -> Vec<Target> {
        let gated = self.units.values().filter(|unit| unit.has_gate());
        gated.filter_map(|unit| target(&self.name, &unit.spec)).collect()
    }

    /// The addresses that are up and stay: online, and nothing is asked of their monitor.
    pub(super) fn addresses_up(&self) -> Vec<IpAddr> {
        let stays = |unit: &&Unit| unit.has_gate() && unit.state.serves() && unit.call.is_none();
        let targets = self.units.values().filter(stays).filter_map(|unit| target(&self.name, &unit.spec));
        let address = |target| match target {
            Target::Address(address) => Some(address),
            Target::Processes(_) | Target::Unit(_) => None,
        };
        targets.filter_map(address).collect()
    }

    /// Whether `one` is stopped before `other`: it needs it, or comes after it without a word of the file.
    fn needs(one: &Unit, other: &ResourceName) -> bool {
        one.after.contains(other) || one.spec.depends_on.iter().any(|any| any.names().contains(other))
    }

    /// What runs, is not being stopped, and is needed by nothing that runs.
    pub(super) fn next_to_stop(&self) -> Vec<ResourceName> {
        let is_needed = |name: &ResourceName| {
            self.units.iter().any(|(other, unit)| {
                other != name
                    && unit.state.may_run()
                    && unit.state != State::StopFailed
                    && Self::needs(unit, name)
            })
        };
        let stops =
            |unit: &Unit| unit.state.may_run() && !matches!(unit.state, State::Stopping | State::StopFailed);
        let next = self.units.iter().filter(|(name, unit)| stops(unit) && !is_needed(name));
        next.map(|(name, _)| name.clone()).collect()
    }

    /// In which order its resources are stopped: those of one list at the same time.
    pub(super) fn stops(&self) -> Vec<Vec<ResourceName>> {
        let mut left: Vec<&ResourceName> = self.units.keys().collect();
        let mut order = Vec::new();
        while !left.is_empty() {
            let needed = |name: &ResourceName| {
                left.iter().any(|other| **other != *name && Self::needs(&self.units[*other], name))
            };
            let (first, rest): (Vec<_>, Vec<_>) = left.iter().partition(|name| !needed(name));
            // A circle, which the planner breaks somewhere: all of it at once.
            let (first, rest) = if first.is_empty() { (rest, Vec::new()) } else { (first, rest) };
            order.push(first.into_iter().cloned().collect());
            left = rest;
        }
        order
    }

    /// Its gate did not open: what was to be started was not.
    pub(super) fn settle_failed_starts(&mut self) {
        for unit in self.units.values_mut() {
            if unit.state == State::Failed && unit.call.is_none() {
                unit.state = State::Offline;
            }
        }
    }

    pub(super) fn report(&self) -> CopyReport {
        let shown =
            self.units.iter().filter(|(_, unit)| unit.state != State::Offline || !unit.text.is_empty());
        let one = |(name, unit): (&ResourceName, &Unit)| {
            let state = if self.recovers_locally(unit) { State::Starting } else { unit.state };
            (name.clone(), ResourceReport { state, text: unit.text.clone() })
        };
        let added = self.units.iter().filter(|(_, unit)| unit.is_added && self.opened.is_some());
        CopyReport {
            open: self.opened.map(|opened| opened.generation),
            primary: self.primary,
            promoting: self.units.values().any(|unit| matches!(unit.call, Some((_, Verb::Promote)))),
            promotion: self.promotion(),
            resources: shown.map(one).collect(),
            failures: self.failures.clone(),
            added: added.map(|(name, _)| name.clone()).collect(),
        }
    }
}

/// What a gate for a resource is in front of: its address, where it is one, and else its processes.
pub(crate) fn target(group: &GroupName, spec: &ResourceSpec) -> Option<Target> {
    let parameter = match (gate_of(&spec.kind), spec.kind.as_str()) {
        (GateOf::Address, "ip-address") => "address",
        (GateOf::Address, _) => "ip",
        (GateOf::Processes, _) => {
            let id = ResourceId { group: group.clone(), resource: spec.name.clone() };
            return Some(Target::Processes(id));
        }
        (GateOf::Unit, _) => {
            let id = ResourceId { group: group.clone(), resource: spec.name.clone() };
            return Some(Target::Unit(id));
        }
        (GateOf::Nothing, _) => return None,
    };
    let Some(Value::Text(text)) = spec.parameters.get(parameter) else { return None };
    let address = text.split('/').next().unwrap_or_default();
    address.parse::<IpAddr>().ok().map(Target::Address)
}

/// A state, for messages.
pub(super) fn word(state: State) -> &'static str {
    match state {
        State::Offline => "offline",
        State::Starting => "starting",
        State::Online | State::Changed => "online",
        State::Stopping => "stopping",
        State::Failed => "failed",
        State::StopFailed => "not to be stopped",
        State::Unknown => "not known yet",
    }
}
