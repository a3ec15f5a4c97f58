//! Constructors for errors that several modules return to peers and API clients.

use api::{Problem, ProblemKind};
use model::stored::Rejection;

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
