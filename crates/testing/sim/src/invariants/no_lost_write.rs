//! Every acknowledged write is in the final state of every member.

use crate::history::{History, Response};
use std::collections::BTreeSet;

pub(super) fn check(history: &History) -> Result<(), String> {
    let logged: BTreeSet<_> =
        history.logged_changes.iter().map(|change| (change.revision, change.operation)).collect();
    for (number, operation) in &history.operations {
        let Some((_, Response::Done(revision))) = operation.response else { continue };
        // At least the node that responded must have logged the change at that revision.
        if !logged.contains(&(revision, *number)) {
            return Err(format!(
                "{} {number} was acknowledged at {revision:?}, but no node logged it",
                operation.kind
            ));
        }
        for (node, member) in &history.end.members {
            if member.revision < revision {
                return Err(format!(
                    "operation {number} was acknowledged at {revision:?}, but {node:?} is at {:?}",
                    member.revision
                ));
            }
            if operation.kind != "configure" && !member.applied_operations.contains(number) {
                return Err(format!(
                    "{} {number}, acknowledged at {revision:?}, is not on {node:?}",
                    operation.kind
                ));
            }
        }
    }
    Ok(())
}
