//! No write is applied twice, despite retries: each operation has one revision and one effect.

use crate::history::History;
use std::collections::BTreeMap;

pub(super) fn check(history: &History) -> Result<(), String> {
    let mut revisions = BTreeMap::new();
    for change in &history.logged_changes {
        let revision = *revisions.entry(change.operation).or_insert(change.revision);
        if revision != change.revision {
            let (operation, second) = (change.operation, change.revision);
            return Err(format!("operation {operation} was applied at {revision:?} and at {second:?}"));
        }
    }
    for (node, member) in &history.end.members {
        let mut applied = member.applied_operations.clone();
        applied.sort_unstable();
        if let Some(twice) = applied.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(format!("operation {} has two effects on {node:?}", twice[0]));
        }
    }
    Ok(())
}
