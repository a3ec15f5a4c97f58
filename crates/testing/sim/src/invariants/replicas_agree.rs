//! Replicas that applied the same entries have the same state: each revision has one change, and states with the same
//! last operation are identical byte for byte.

use crate::history::History;
use std::collections::BTreeMap;

pub(super) fn check(history: &History) -> Result<(), String> {
    let mut changes = BTreeMap::new();
    for change in &history.logged_changes {
        let (operation, first) = *changes.entry(change.revision).or_insert((change.operation, change.node));
        if operation != change.operation {
            let (revision, node) = (change.revision, change.node);
            return Err(format!(
                "{revision:?} is operation {operation} on {first:?}, but {} on {node:?}",
                change.operation
            ));
        }
    }
    let mut states = BTreeMap::new();
    for observed in &history.observed_states {
        let (hash, revision, first) = *states.entry(observed.last_operation).or_insert((
            observed.hash,
            observed.revision,
            observed.node,
        ));
        if hash != observed.hash {
            return Err(format!(
                "after operation {}, the states of {first:?} ({revision:?}) and {:?} ({:?}) differ",
                observed.last_operation, observed.node, observed.revision
            ));
        }
    }
    Ok(())
}
