//! Passes secrets to monitors, and keeps them out of everything that monitors report.
//!
//! The rest of the daemon sees only references and masked output, so no plan, status or event can contain a value.

use crate::Monitors;
use model::SecretMask;
use model::stored::Secrets;
use nonpoison::Mutex;
use resource_api::{Instance, Outcome};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The secrets of the latest database state.
#[derive(Default)]
pub(super) struct KnownSecrets(Mutex<Arc<Snapshot>>);

struct Snapshot {
    secrets: Arc<Secrets>,
    mask: Arc<SecretMask>,
}

impl Default for Snapshot {
    /// No resource is opened before the first database state, so the monitors have received no secrets.
    fn default() -> Self {
        Self { secrets: Arc::default(), mask: Arc::new(SecretMask::without_secrets()) }
    }
}

impl KnownSecrets {
    fn current_snapshot(&self) -> Arc<Snapshot> {
        self.0.lock().clone()
    }

    /// The instance as a monitor receives it.
    pub(super) fn resolve_instance(&self, mut instance: Instance) -> Instance {
        let snapshot = self.current_snapshot();
        instance.parameters.values_mut().for_each(|value| value.resolve_secrets(&snapshot.secrets));
        instance
    }

    pub(super) fn mask_text(&self, text: &str) -> String {
        self.current_snapshot().mask.apply(text)
    }

    pub(super) fn mask_outcome(&self, outcome: &mut Outcome) {
        outcome.mask_secrets(&self.current_snapshot().mask);
    }
}

impl Monitors {
    /// The instance with the values of its secrets, for a monitor that this supervisor does not run.
    pub fn resolve_secrets(&self, instance: Instance) -> Instance {
        self.0.shared.secrets.resolve_instance(instance)
    }

    /// Sets the secrets that parameters refer to, and the mask for the monitors' output. Open resources get changed
    /// values for their next operation, and are not restarted.
    pub fn set_secrets(&self, secrets: &Arc<Secrets>, mask: Arc<SecretMask>) {
        let snapshot = Arc::new(Snapshot { secrets: secrets.clone(), mask });
        let before = std::mem::replace(&mut *self.0.shared.secrets.0.lock(), snapshot);
        if Arc::ptr_eq(&before.secrets, secrets) {
            return;
        }
        let changed = secrets.iter().filter(|(name, record)| before.secrets.get(*name) != Some(*record));
        let changed: BTreeSet<_> = changed.map(|(name, _)| name).collect();
        let is_affected = |instance: &Instance| {
            instance
                .parameters
                .values()
                .flat_map(|value| value.secret_names())
                .any(|name| changed.contains(name))
        };
        let plugins = self.registered().slots();
        plugins.iter().chain([&self.0.built_in]).for_each(|slot| slot.reopen_matching(is_affected));
    }
}
