//! For routes that prefer the current cluster database, but must also work without quorum.

use api::{Problem, ProblemKind};
use api_server::problem::{ApiError, ApiResult};
use axum::Json;
use node_runtime::member::LocalMember;

/// The warning for the field `stale_read` of a response, after a read barrier has failed with `failure`.
pub(super) fn describe_stale_read(node: &LocalMember, failure: &Problem) -> String {
    let (name, reason) = (node.name(), &failure.message);
    format!("{name} used its own copy of the cluster database, which may be out of date: {reason}")
}

/// Runs `respond` after a read barrier, and returns its response with the warning if the barrier has failed. An error
/// that an outdated database could have caused includes the warning in its message. Without quorum, groups stop and
/// nodes are unreachable, so an error about their state begins with the lack of quorum.
pub(super) async fn after_read_barrier<T>(
    node: &LocalMember,
    respond: impl Future<Output = ApiResult<T>>,
) -> Result<(T, Option<String>), ApiError> {
    let failure = node.read_barrier().await.err();
    let mut problem = match respond.await {
        Ok(Json(response)) => {
            return Ok((response, failure.map(|failure| describe_stale_read(node, &failure))));
        }
        Err(ApiError(problem)) => problem,
    };
    // Outside a cluster, and after a conflict with `if_revision`, the route reports the barrier's error itself.
    if let Some(failure) =
        failure.filter(|failure| node.id().is_some() && failure.kind != ProblemKind::Conflict)
    {
        match (problem.kind, failure.kind) {
            (ProblemKind::Conflict | ProblemKind::Unavailable, ProblemKind::NoQuorum) => {
                problem.message = format!("{}; {}", failure.message, problem.message);
                problem.next = problem.next.or(failure.next);
            }
            (ProblemKind::NotFound | ProblemKind::Conflict, _) => {
                problem.message = format!("{}; {}", problem.message, describe_stale_read(node, &failure));
            }
            _ => {}
        }
    }
    Err(ApiError(problem))
}
