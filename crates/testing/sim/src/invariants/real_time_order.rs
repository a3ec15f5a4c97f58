//! A write that is acknowledged before another one starts has a lower revision, and no two writes share a revision.

use crate::history::{History, Response};

pub(super) fn check(history: &History) -> Result<(), String> {
    let mut done: Vec<_> = history
        .operations
        .iter()
        .filter_map(|(number, operation)| match operation.response {
            Some((answered, Response::Done(revision))) => {
                Some((revision, operation.invoked, answered, *number))
            }
            _ => None,
        })
        .collect();
    done.sort_unstable();
    // The latest start time among the lower revisions. No write with a higher revision may have been acknowledged
    // before that time.
    let mut latest = (0, 0);
    for (at, (revision, invoked, answered, number)) in done.iter().enumerate() {
        if at > 0 && done[at - 1].0 == *revision {
            return Err(format!("operations {number} and {} both have {revision:?}", done[at - 1].3));
        }
        if *answered < latest.0 {
            return Err(format!(
                "operation {number} ({revision:?}) was acknowledged before {} started, but is ordered after it",
                latest.1
            ));
        }
        latest = latest.max((*invoked, *number));
    }
    Ok(())
}
