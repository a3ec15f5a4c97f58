//! Optimistic concurrency control for API requests (`if_revision`).
//!
//! The expected revision is local to the task that serves the request, so it applies to every write of every route.
//! Each successful write advances it, because a request may write several times.

use crate::problems::rejected;
use api::Problem;
use model::Revision;
use model::stored::{ClusterState, Command, Rejection};
use std::cell::Cell;

tokio::task_local! {
    static EXPECTED: Cell<Revision>;
}

/// Runs `work`. Its writes are rejected if another client has requested a change since `revision`.
pub async fn scope<T>(revision: Revision, work: impl Future<Output = T>) -> T {
    EXPECTED.scope(Cell::new(revision), work).await
}

/// Checks the expected revision against the local database, which may lag. Sufficient for read-only requests.
///
/// Fails if the cluster has been changed since the expected revision.
pub fn check(state: &ClusterState) -> Result<(), Problem> {
    match EXPECTED.try_with(Cell::get) {
        Ok(expected) if expected < state.requested => {
            Err(rejected(&Rejection::RevisionMoved { expected, current: state.revision }))
        }
        _ => Ok(()),
    }
}

/// Makes the command conditional on the expected revision, except in protocol 1, whose members cannot decode that.
pub(crate) fn make_conditional(is_supported: bool, command: Command) -> Command {
    match EXPECTED.try_with(Cell::get) {
        Ok(revision) if is_supported => Command::IfUnchanged { revision, command: Box::new(command) },
        _ => command,
    }
}

pub(crate) fn advance(written: Revision) {
    let _ = EXPECTED.try_with(|expected| expected.set(written));
}
