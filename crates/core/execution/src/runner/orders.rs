//! Executes the orders of the leader, and the requests of an administrator, for the groups on this node.

use super::control::ResourceControl;
use super::dependencies::find_removed_dependent;
use super::gates::addresses_up;
use super::lifecycle::{Transition, describe_state};
use super::local_group::LocalGroup;
use super::{Clock, Effect, Intent, Runner};
use crate::order::Order;
use lease::GroupGeneration;
use model::{Generation, GroupName, ResourceName};
use planner::{Action, State};
use resource_api::{ResourceId, Verb};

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
    /// The leader has not received a report from this daemon yet.
    #[error("the order was planned before the daemon of this node restarted")]
    WrongIncarnation,
    /// The group, resource or action is unknown.
    #[error("{0} is not known on this node")]
    Unknown(String),
    /// The current state does not permit the action.
    #[error("{0}")]
    InvalidState(String),
    /// The action needs a running resource, and the resource is in this state.
    #[error("the resource is {0}")]
    NotRunning(&'static str),
    /// The lease does not permit opening the group.
    #[error(transparent)]
    Lease(#[from] lease::GateOpenError),
}

fn describe_generation(generation: Option<Generation>) -> String {
    generation.map_or_else(|| "no generation".to_owned(), |generation| format!("generation {generation}"))
}

impl Runner {
    /// Executes an order from the leader. Returns the number of the first report that shows its effect.
    ///
    /// Fails if the ownership, the lease or the current state does not permit the order.
    pub fn execute_order(&mut self, clock: Clock, order: &Order) -> Result<u64, OrderError> {
        if order.incarnation.is_some_and(|planned_for| planned_for != self.incarnation) {
            return Err(OrderError::WrongIncarnation);
        }
        let held = self.ownerships.generation(&order.group);
        let is_closed = self.groups.get(&order.group).is_some_and(|local| local.phase().is_closed());
        let needs_no_ownership = matches!(order.action, Action::Stop | Action::Probe)
            || (order.action == Action::Demote && is_closed);
        // An ownership is not needed to end or probe something. An order for another generation is out of date.
        if held != Some(order.generation) && !(needs_no_ownership && held.is_none()) {
            let (group, ordered) = (order.group.clone(), order.generation);
            return Err(OrderError::WrongGeneration { group, ordered, held });
        }
        if self.migrations.get(&order.group).is_some() {
            return Err(OrderError::InvalidState(format!("group {} is being live-migrated", order.group)));
        }
        let ownership = GroupGeneration { group: order.group.clone(), generation: order.generation };
        match (order.action, &order.resource) {
            (Action::Probe, Some(name)) => self.probe(&order.group, name)?,
            // The resource may now control something that another group still holds.
            (Action::Start, _) if order.revision < self.configuration.effective_revision() => {
                let why = "the start was planned for an earlier configuration";
                return Err(OrderError::InvalidState(why.to_owned()));
            }
            // This node's definition of the resource may be one that the leader would never start here.
            (Action::Start | Action::Promote, _) if order.revision > self.revision() => {
                let why = format!("this node has not applied revision {} of the database", order.revision.0);
                return Err(OrderError::InvalidState(why));
            }
            (Action::Start, Some(name)) => self.start(clock, &ownership, name)?,
            (Action::Stop, Some(name)) => self.stop_on_order(&order.group, name, &order.reason)?,
            (Action::Promote, _) => self.change_role(&order.group, Verb::Promote)?,
            (Action::Demote, _) => self.demote(&order.group, order.stays_primary)?,
            (Action::Release, _) => self.release_if_stopped(&ownership)?,
            (action, resource) => {
                let suffix = resource.as_ref().map_or_else(String::new, |name| format!("/{name}"));
                return Err(OrderError::Unknown(format!("action `{action}` for {}{suffix}", order.group)));
            }
        }
        Ok(self.report_number())
    }

    /// Marks a resource as failed at an administrator's request.
    pub fn fail_on_demand(&mut self, clock: Clock, id: &ResourceId, why: String) -> Result<(), OrderError> {
        let mut control = self.require_running(id)?;
        control.mark_failed(clock, false, why);
        control.transition(Transition::KeepFailed);
        self.groups.mark_changed(&id.group);
        Ok(())
    }

    /// Requests a restart of a resource on this node. It is reported as changed, so the leader stops and starts it.
    pub fn restart(&mut self, id: &ResourceId) -> Result<(), OrderError> {
        let mut control = self.require_running(id)?;
        control.save_intent(Intent::Restart);
        control.resource_mut().request_due_restart();
        self.groups.mark_changed(&id.group);
        Ok(())
    }

    fn probe(&mut self, group: &GroupName, name: &ResourceName) -> Result<(), OrderError> {
        let mut control = self.require_control(group, name)?;
        let resource = control.resource();
        // A new leader orders probes until it has this node's report. A running instance needs none, and `pgsql`
        // withdraws the promotion score of a replica in a probe, which would delay the failover.
        if resource.call.is_none() && !(control.is_promotable_agent() && resource.state().is_serving()) {
            control.call(Verb::Probe);
        }
        Ok(())
    }

    pub(super) fn start(
        &mut self,
        clock: Clock,
        ownership: &GroupGeneration,
        name: &ResourceName,
    ) -> Result<(), OrderError> {
        let group = &ownership.group;
        match self.require_control(group, name)?.resource().state() {
            State::Online | State::Starting => return Ok(()),
            State::Offline => self.ensure_may_start(group, name)?,
            state => {
                let text = format!("cannot start {group}/{name} while it is {}", describe_state(state));
                return Err(OrderError::InvalidState(text));
            }
        }
        self.open_group(clock, ownership, false)?;
        let mut control = self.require_control(group, name)?;
        control.transition(Transition::Start);
        if !control.resource().admission.is_backing_off(clock.boot) {
            control.resource_mut().text.clear();
            if control.local.phase().is_open() {
                // Write the gates before the start, because a resource that is new in a running group needs its gate too.
                self.extend_group_deadline(clock, ownership);
                self.require_control(group, name)?.start_or_probe();
            } else {
                control.local.lifecycle.defer_start(name.clone());
            }
        }
        self.groups.mark_changed(group);
        Ok(())
    }

    fn ensure_may_start(&self, group: &GroupName, name: &ResourceName) -> Result<(), OrderError> {
        // The leader may not know of the shutdown yet, and the daemon may already have stopped its groups.
        if self.leaving {
            return Err(OrderError::InvalidState("the daemon on this node is shutting down".to_owned()));
        }
        if let Some(holder) = self.holders().former_holder(group, name) {
            return Err(OrderError::InvalidState(format!(
                "{holder} was removed or reconfigured, but has not stopped on this node yet"
            )));
        }
        if let Some(primary) = self.find_demoting_primary(group) {
            return Err(OrderError::InvalidState(format!("the primary of {primary} is being demoted")));
        }
        Ok(())
    }

    /// A primary that the group runs with, during its demotion. The report does not show that, so a new plan may keep it.
    fn find_demoting_primary(&self, group: &GroupName) -> Option<&GroupName> {
        let targets = self.groups.get(group)?.spec.as_ref()?.policy.runs_with.iter();
        let mut primaries = targets.filter(|target| target.primary).map(|target| &target.group);
        primaries.find(|name| self.groups.get(name).is_some_and(|local| local.has_call(Verb::Demote)))
    }

    /// Extends the deadline of an open group, which writes the gates of all its resources.
    pub(super) fn extend_group_deadline(&mut self, clock: Clock, ownership: &GroupGeneration) {
        if let Some(until) = self.holder.extend_deadline(clock.boot, ownership) {
            let group = ownership.group.clone();
            let addresses_up = self.groups.get(&group).map(addresses_up).unwrap_or_default();
            let targets = self.holders().gate_targets(&group);
            self.outbox.push(Effect::ExtendDeadline { group, targets, addresses_up, until });
        }
    }

    /// The plan lacks the dependencies of removed resources, so this node enforces them. The leader repeats the order.
    fn stop_on_order(
        &mut self,
        group: &GroupName,
        name: &ResourceName,
        reason: &str,
    ) -> Result<(), OrderError> {
        // A stray copy beside the real owner must stop at once.
        let is_owned = self.ownerships.is_held(group);
        // Until the first lease of a new daemon, a removed resource has only its start note, and may depend on any other.
        if is_owned && let Some(removed) = self.notes.find_unmatched_in(group) {
            return Err(OrderError::InvalidState(format!(
                "{group}/{removed} was removed and has not been probed yet; it may depend on {group}/{name}"
            )));
        }
        let mut control = self.require_control(group, name)?;
        if is_owned && let Some(dependent) = find_removed_dependent(&control.local.resources, name) {
            return Err(OrderError::InvalidState(format!(
                "{group}/{dependent} must stop before {group}/{name}"
            )));
        }
        control.resource_mut().history.record_interruption(reason);
        self.stop(group, name);
        Ok(())
    }

    /// Does nothing if the resource is unknown.
    pub(super) fn stop(&mut self, group: &GroupName, name: &ResourceName) {
        if self.control(group, name).is_some_and(|mut control| control.stop()) {
            self.groups.mark_changed(group);
        }
    }

    /// A failed resource cannot respond to a demotion, so it is recovered or stopped instead. A stop also ends its
    /// primary role.
    fn demote(&mut self, group: &GroupName, stays_primary: bool) -> Result<(), OrderError> {
        let first = self.require_group(group)?.resources.keys().next().cloned();
        if let Some(name) = first {
            self.require_control(group, &name)?.update_recovery(stays_primary);
        }
        for name in self.require_group(group)?.select(|it| it.state() == State::Failed && it.call.is_none()) {
            self.stop(group, &name);
        }
        self.change_role(group, Verb::Demote)
    }

    /// Promotes or demotes every running resource of the group.
    fn change_role(&mut self, group: &GroupName, verb: Verb) -> Result<(), OrderError> {
        let local = self.require_group(group)?;
        // A resource that awaits its restart may still have the data of its previous configuration.
        if verb == Verb::Promote && local.resources.values().any(|resource| resource.state() != State::Online)
        {
            return Err(OrderError::InvalidState(format!("cannot promote {group} until it is fully online")));
        }
        let free = local.select(|resource| resource.state().is_serving() && resource.call.is_none());
        for name in &free {
            self.call_monitor(group, name, verb);
        }
        if !free.is_empty() {
            // Report that the role change is in progress. Otherwise the leader would choose a primary again.
            self.groups.mark_changed(group);
        }
        Ok(())
    }

    pub(super) fn require_group(&mut self, group: &GroupName) -> Result<&mut LocalGroup, OrderError> {
        self.groups.get_mut(group).ok_or_else(|| OrderError::Unknown(group.to_string()))
    }

    fn require_control<'r>(
        &'r mut self,
        group: &GroupName,
        name: &'r ResourceName,
    ) -> Result<ResourceControl<'r>, OrderError> {
        self.control(group, name).ok_or_else(|| OrderError::Unknown(format!("{group}/{name}")))
    }

    fn require_running<'r>(&'r mut self, id: &'r ResourceId) -> Result<ResourceControl<'r>, OrderError> {
        let control = self.require_control(&id.group, &id.resource)?;
        match control.resource().state() {
            state if state.is_serving() => Ok(control),
            state => Err(OrderError::NotRunning(describe_state(state))),
        }
    }
}
