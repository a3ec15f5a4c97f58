//! Spreads the registrations and probes of a large edit over time, so that they do not delay heartbeats.
//!
//! The effects that reach the resources of one group keep their order: any other such effect is preceded by the deferred
//! ones. A deferred probe is not cancelled, but its result is ignored. Lease renewals never wait.

use super::Effect;
use model::GroupName;
use resource_api::Verb;
use std::collections::BTreeMap;

/// This many effects of one input are never deferred.
const IMMEDIATE_EFFECTS: usize = 500;

/// A batch takes about a millisecond.
const GROUPS_PER_BATCH: usize = 40;

/// The deferred effects of each group.
#[derive(Debug, Default)]
pub struct Backlog(BTreeMap<GroupName, Vec<Effect>>);

impl Backlog {
    /// Takes the effects of one input, and returns those to execute now.
    pub fn admit(&mut self, effects: Vec<Effect>) -> Vec<Effect> {
        if self.is_empty() && !effects.iter().skip(IMMEDIATE_EFFECTS).any(may_wait) {
            return effects;
        }
        let mut admitted = Vec::new();
        for (index, effect) in effects.into_iter().enumerate() {
            match monitored_group(&effect) {
                Some(group) if index >= IMMEDIATE_EFFECTS && may_wait(&effect) => {
                    // Effects are large, and each resource has two.
                    self.0.entry(group.clone()).or_insert_with(|| Vec::with_capacity(2)).push(effect);
                }
                group => {
                    admitted.extend(group.and_then(|group| self.0.remove(group)).into_iter().flatten());
                    admitted.push(effect);
                }
            }
        }
        admitted
    }

    /// Takes some of the deferred effects.
    pub fn next_batch(&mut self) -> Vec<Effect> {
        std::iter::from_fn(|| self.0.pop_first())
            .take(GROUPS_PER_BATCH)
            .flat_map(|(_, effects)| effects)
            .collect()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn may_wait(effect: &Effect) -> bool {
    matches!(effect, Effect::RegisterResource(_) | Effect::Call { verb: Verb::Probe, .. })
}

/// The group whose resources the monitors must know for this effect.
fn monitored_group(effect: &Effect) -> Option<&GroupName> {
    match effect {
        Effect::RegisterResource(instance) => Some(&instance.id.group),
        Effect::UnregisterResource(id) | Effect::SetHealthChecks(id, _) | Effect::Call { id, .. } => {
            Some(&id.group)
        }
        Effect::OpenGate { ownership, .. } => Some(&ownership.group),
        Effect::UpdateStopOrder { group, .. } => Some(group),
        _ => None,
    }
}
