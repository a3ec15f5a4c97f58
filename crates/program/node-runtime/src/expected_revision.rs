//! The revision that the author of a request has seen (`if_revision`).
//!
//! It belongs to the task that serves the request, so that every write of every route obeys it. Each write of the request
//! moves it on: a request may write several times.

use crate::problems::rejected;
use api::Problem;
use model::Revision;
use model::stored::{ClusterState, Command, Rejection};
use std::cell::Cell;

tokio::task_local! {
    static EXPECTED: Cell<Revision>;
}

/// Runs `work`, whose writes are refused if somebody else has asked for a change since `revision`.
pub async fn scope<T>(revision: Revision, work: impl Future<Output = T>) -> T {
    EXPECTED.scope(Cell::new(revision), work).await
}

/// Compares with this node's copy of the database, which may lag. Enough for requests that write nothing.
///
/// # Errors
/// [`Problem`]: the cluster was changed since.
pub fn check(state: &ClusterState) -> Result<(), Problem> {
    match EXPECTED.try_with(Cell::get) {
        Ok(expected) if expected < state.requested => {
            Err(rejected(&Rejection::RevisionMoved { expected, current: state.revision }))
        }
        _ => Ok(()),
    }
}

/// The command with its condition, which members of protocol 1 could not read.
pub(crate) fn conditional(state: &ClusterState, command: Command) -> Command {
    match EXPECTED.try_with(Cell::get) {
        Ok(revision) if state.speaks(2) => Command::IfUnchanged { revision, command: Box::new(command) },
        _ => command,
    }
}

pub(crate) fn advance(written: Revision) {
    let _ = EXPECTED.try_with(|expected| expected.set(written));
}
