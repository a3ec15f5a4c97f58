//! A logical replication slot may be lost only by the promotion of an instance that the status did not show as having it.

use std::collections::BTreeSet;

use super::Violation;
use crate::status::ReplicaStatus;

/// The observations since every replica last had the slot.
#[derive(Debug, Default)]
pub(crate) struct SlotOracle {
    /// The nodes whose instance has lacked the slot, or was not running.
    doubtful: BTreeSet<String>,
    was_doubtful_promoted: bool,
}

impl SlotOracle {
    pub(crate) fn observe(&mut self, instance: &ReplicaStatus) {
        match instance.state.as_str() {
            "primary" => self.was_doubtful_promoted |= self.doubtful.contains(&instance.node),
            "streaming" | "disconnected" if instance.missing_slots.is_empty() => {}
            _ => drop(self.doubtful.insert(instance.node.clone())),
        }
    }

    /// Judges the loss of the slot.
    pub(crate) fn check_loss(&self) -> Result<(), Violation> {
        let text = "the subscriber's slot is gone, although each promoted instance was shown to have it";
        if self.was_doubtful_promoted { Ok(()) } else { Err(Violation::WrongForecast(text.to_owned())) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn loss_is_excused_only_by_a_warning_about_the_promoted_node() {
        let mut oracle = SlotOracle::default();
        let mut observe = |node: &str, state: &str, missing: &[&str]| {
            oracle.observe(
                &from_value(json!({"node": node, "state": state, "missing_slots": missing})).unwrap(),
            );
            oracle.check_loss().is_ok()
        };
        assert!(!observe("n2", "streaming", &[]));
        assert!(!observe("n3", "streaming", &["records"]));
        assert!(!observe("n2", "primary", &[]));
        assert!(observe("n3", "primary", &[]));
    }
}
