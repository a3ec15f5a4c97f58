//! The configuration that the runner has applied, and the revision of the database that it came with.

use super::standby_checks::provides_storage;
use continuity::{NameMap, Translator};
use model::Revision;
use model::desired::ClusterSpec;
use model::stored::ClusterState;
use std::borrow::Cow;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct Configuration {
    /// The latest revision that was applied. It never decreases.
    revision: Revision,
    /// Has runtime names.
    spec: Arc<ClusterSpec>,
    /// Whether a group of `spec` provides storage.
    has_storage: bool,
    /// The revision from which `spec` applies.
    effective_revision: Revision,
    translator: Translator,
}

impl Configuration {
    pub(super) fn revision(&self) -> Revision {
        self.revision
    }

    pub(super) fn effective_revision(&self) -> Revision {
        self.effective_revision
    }

    pub(super) fn has_storage(&self) -> bool {
        self.has_storage
    }

    /// Maps runtime names to configured names.
    pub(super) fn configured_names(&self) -> &NameMap {
        self.translator.configured_names()
    }

    /// Returns the database with runtime names.
    pub(super) fn translate<'s>(&mut self, state: &'s ClusterState) -> Cow<'s, ClusterState> {
        self.effective_revision = state.configured_as_of();
        self.translator.runtime_state(state)
    }

    /// Returns the previous configuration if `spec` is another one. Most revisions change only ownerships, and a
    /// configuration may have a thousand groups.
    pub(super) fn advance(
        &mut self,
        revision: Revision,
        spec: &Arc<ClusterSpec>,
    ) -> Option<Arc<ClusterSpec>> {
        debug_assert!(revision >= self.revision, "revision {} is outdated", revision.0);
        self.revision = revision;
        if Arc::ptr_eq(&self.spec, spec) {
            return None;
        }
        self.has_storage = spec.groups.iter().any(provides_storage);
        Some(std::mem::replace(&mut self.spec, Arc::clone(spec)))
    }
}
