//! Constructors for errors that several modules return to peers and API clients.

use api::{Problem, ProblemKind};
use execution::former_members::unconfirmed_old_nodes;
use model::stored::{ClusterState, Rejection};

/// Converts a rejection by the cluster database into a problem.
pub fn rejected(rejection: &Rejection) -> Problem {
    let kind = match rejection {
        Rejection::UnknownNode { .. }
        | Rejection::UnknownCredential { .. }
        | Rejection::UnknownSecret { .. }
        | Rejection::UnknownSigner { .. } => ProblemKind::NotFound,
        Rejection::NotFormed => ProblemKind::NoCluster,
        _ => ProblemKind::Conflict,
    };
    Problem::new(kind, rejection.to_string())
}

/// A problem for a bug or a local failure that the request did not cause.
pub fn internal(context: &str, error: &dyn std::fmt::Display) -> Problem {
    Problem::new(ProblemKind::Internal, format!("{context}: {error}")).next("journalctl -u steadfast -e")
}

/// Rejects an operation that could harm the old cluster while it may still be running. `shared` names the device or
/// location that both clusters would use.
pub(crate) fn require_old_nodes_down(state: &ClusterState, shared: &str) -> Result<(), Problem> {
    if !state.awaits_old_nodes() {
        return Ok(());
    }
    let text = format!("this cluster was restored from a backup, and the old cluster may still use {shared}");
    let names: Vec<String> = unconfirmed_old_nodes(state).into_iter().map(Into::into).collect();
    let next = format!("for each old node ({}): steadfast node confirm-down NODE", names.join(", "));
    Err(Problem::new(ProblemKind::Conflict, text).next(next))
}
