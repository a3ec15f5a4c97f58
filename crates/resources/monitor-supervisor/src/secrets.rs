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

/// A key of 256 bits has 43 characters in base64.
const KEY_LINE_LENGTH_MIN: usize = 40;

/// The secrets of the latest database state.
#[derive(Default)]
pub(super) struct KnownSecrets(Mutex<Arc<Snapshot>>);

#[derive(Default)]
struct Snapshot {
    secrets: Arc<Secrets>,
    mask: SecretMask,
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
        mask_key_lines(&self.current_snapshot().mask.apply(text))
    }

    pub(super) fn mask_outcome(&self, outcome: &mut Outcome) {
        (outcome.text, outcome.output) = (self.mask_text(&outcome.text), self.mask_text(&outcome.output));
    }
}

/// Masks the lines of a PEM file, which a parser quotes if a private key is in the wrong place. Paths and hashes use the
/// same characters, but not as many capitals.
fn mask_key_lines(text: &str) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '+' | '/');
    let is_key = |word: &str| {
        word.len() >= KEY_LINE_LENGTH_MIN && word.matches(char::is_uppercase).count() * 5 > word.len()
    };
    let keys = text.split(is_separator).filter(|word| is_key(word) && word.contains(char::is_lowercase));
    keys.fold(text.to_owned(), |text, key| text.replace(key, "(secret)"))
}

impl Monitors {
    /// The instance with the values of its secrets, for a monitor that this supervisor does not run.
    pub fn resolve_secrets(&self, instance: Instance) -> Instance {
        self.0.shared.secrets.resolve_instance(instance)
    }

    /// Masks the secrets in the output of such a monitor.
    pub fn mask_secrets(&self, text: &str) -> String {
        self.0.shared.secrets.mask_text(text)
    }

    /// Sets the secrets that parameters refer to. Open resources get changed values for their next operation, and are
    /// not restarted.
    pub fn set_secrets(&self, secrets: &Arc<Secrets>) {
        let known = &self.0.shared.secrets;
        let before = known.current_snapshot();
        if Arc::ptr_eq(&before.secrets, secrets) {
            return;
        }
        let snapshot = Snapshot { secrets: secrets.clone(), mask: SecretMask::new(secrets) };
        *known.0.lock() = Arc::new(snapshot);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_line_of_a_key_is_masked_but_no_path_or_hash() {
        assert_eq!(
            mask_key_lines(&format!("keyword '{}' in line 9", "Ab3/xY+z".repeat(8))),
            "keyword '(secret)' in line 9"
        );
        let kept =
            format!("/var/lib/containers/storage/overlay/Shop/{} {}", "0f".repeat(32), "0F".repeat(32));
        assert_eq!(mask_key_lines(&kept), kept);
    }
}
