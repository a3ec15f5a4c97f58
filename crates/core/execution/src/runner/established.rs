//! The saved list of an open group's resources that are no newcomers.
//!
//! A stopped resource has no start note, so without this list a new daemon could not tell it from an added one.

use super::effects::{Effect, Outbox};
use model::{GroupName, ResourceName};
use std::collections::BTreeSet;

/// The list that this or a previous incarnation has saved for a group. Every change is saved.
#[derive(Debug, Default)]
pub(super) enum EstablishedResources {
    /// The group has not been opened, has only one resource, or was opened by a release that saves no list.
    #[default]
    Unlisted,
    /// Never empty.
    Listed(BTreeSet<ResourceName>),
}

impl EstablishedResources {
    pub(super) fn new(names: BTreeSet<ResourceName>) -> Self {
        if names.is_empty() { Self::Unlisted } else { Self::Listed(names) }
    }

    /// Saves `names`, unless they are saved already.
    pub(super) fn replace(&mut self, group: &GroupName, names: &[&ResourceName], outbox: &mut Outbox) {
        let is_saved = match self {
            Self::Unlisted => names.is_empty(),
            Self::Listed(saved) => saved.len() == names.len() && names.iter().all(|it| saved.contains(*it)),
        };
        if !is_saved {
            self.save(group, names.iter().copied().cloned().collect(), outbox);
        }
    }

    pub(super) fn remove(&mut self, group: &GroupName, name: &ResourceName, outbox: &mut Outbox) {
        if let Self::Listed(names) = self
            && names.remove(name)
        {
            let names = std::mem::take(names);
            self.save(group, names, outbox);
        }
    }

    fn save(&mut self, group: &GroupName, names: BTreeSet<ResourceName>, outbox: &mut Outbox) {
        outbox.push(Effect::SaveEstablishedResources(group.clone(), names.clone()));
        *self = Self::new(names);
    }
}
