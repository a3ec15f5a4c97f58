//! Spreads the work of a large edit over time, so that it does not delay heartbeats: registrations, probes, and the stops
//! of removed groups.
//!
//! The effects that reach the resources of one group keep their order: any other such effect is preceded by the deferred
//! ones. Lease renewals and gates never wait. To the runner, a deferred stop is a slow one: the group keeps its ownership
//! until the stop has finished.

use super::{Effect, Intent, Runner};
use model::GroupName;
use resource_api::Verb;
use std::collections::{BTreeMap, BTreeSet};

/// This many effects of one input are never deferred.
const IMMEDIATE_EFFECTS: usize = 500;

/// A batch takes about a millisecond.
const GROUPS_PER_BATCH: usize = 40;

/// The deferred effects.
#[derive(Debug, Default)]
pub struct Backlog {
    groups: BTreeMap<GroupName, Vec<Effect>>,
    /// The deferred calls that have not been cancelled.
    calls: BTreeSet<u64>,
}

impl Backlog {
    /// Takes the effects of the runner's last input, and returns those to execute now.
    pub fn admit(&mut self, effects: Vec<Effect>, runner: &Runner) -> Vec<Effect> {
        let may_wait = |effect: &Effect| may_wait(effect, runner);
        if self.is_empty() && !effects.iter().skip(IMMEDIATE_EFFECTS).any(may_wait) {
            return effects;
        }
        let mut admitted = Vec::new();
        for (index, effect) in effects.into_iter().enumerate() {
            match (ordered_group(&effect), &effect) {
                (_, Effect::CancelCall(call)) if self.calls.remove(call) => {}
                (Some(group), _) if index >= IMMEDIATE_EFFECTS && may_wait(&effect) => {
                    self.calls.extend(call_id(&effect));
                    // Effects are large, and each resource has two.
                    self.groups.entry(group.clone()).or_insert_with(|| Vec::with_capacity(2)).push(effect);
                }
                (group, _) => {
                    let earlier = group.and_then(|group| self.groups.remove(group));
                    admitted.extend(self.without_cancelled(earlier.unwrap_or_default()));
                    admitted.push(effect);
                }
            }
        }
        admitted
    }

    /// Takes some of the deferred effects.
    pub fn next_batch(&mut self) -> Vec<Effect> {
        let groups = std::iter::from_fn(|| self.groups.pop_first()).take(GROUPS_PER_BATCH);
        let effects = groups.flat_map(|(_, effects)| effects).collect();
        self.without_cancelled(effects)
    }

    fn without_cancelled(&mut self, mut effects: Vec<Effect>) -> Vec<Effect> {
        effects.retain(|effect| call_id(effect).is_none_or(|call| self.calls.remove(&call)));
        effects
    }

    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }
}

/// The stops after a lease has expired never wait, because a watchdog may reset the node until they have finished.
fn may_wait(effect: &Effect, runner: &Runner) -> bool {
    let is_removed = |group| runner.groups.get(group).is_some_and(|local| local.spec.is_none());
    match effect {
        Effect::RegisterResource(_)
        | Effect::UnregisterResource(_)
        | Effect::Call { verb: Verb::Probe, .. } => true,
        Effect::SetHealthChecks(id, false) | Effect::Call { id, verb: Verb::Offline, .. } => {
            is_removed(&id.group)
        }
        Effect::SaveStartNote(id, note) => note.intent == Intent::Stop && is_removed(&id.group),
        _ => false,
    }
}

fn call_id(effect: &Effect) -> Option<u64> {
    match effect {
        Effect::Call { call, .. } => Some(*call),
        _ => None,
    }
}

/// The group whose deferred effects must precede this effect.
fn ordered_group(effect: &Effect) -> Option<&GroupName> {
    match effect {
        Effect::RegisterResource(instance) => Some(&instance.id.group),
        Effect::UnregisterResource(id)
        | Effect::SaveStartNote(id, _)
        | Effect::DeleteStartNote(id)
        | Effect::SetHealthChecks(id, _)
        | Effect::Call { id, .. } => Some(&id.group),
        Effect::OpenGate { ownership, .. } => Some(&ownership.group),
        Effect::UpdateStopOrder { group, .. } => Some(group),
        _ => None,
    }
}
