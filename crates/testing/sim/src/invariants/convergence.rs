//! After all faults are repaired, the cluster accepts writes again within the run's timeout, and all members have the
//! same state.

use crate::history::History;

pub(super) fn check(history: &History) -> Result<(), String> {
    history.end.converged.clone()?;
    let mut members = history.end.members.iter();
    let Some((first, expected)) = members.next() else { return Err("there are no members".to_owned()) };
    for (node, member) in members {
        if member.hash != expected.hash {
            return Err(format!(
                "{first:?} ({:?}) and {node:?} ({:?}) differ",
                expected.revision, member.revision
            ));
        }
    }
    Ok(())
}
