//! The local socket: `steadfast join` and `steadfast status` on the witness's machine.

use crate::{Witness, join};
use api::{
    Baseline, Database, JoinCommand, JoinResponse, MembershipStatus, Phase, Problem, ProblemKind, Quorum,
    Status, endpoints,
};
use api_server::Connection;
use api_server::body::Body;
use api_server::problem::{ApiError, ApiResult};
use api_server::serve::{AuthorizedByConnection, Serve};
use axum::extract::State;
use axum::{Extension, Json, Router};
use model::stored::SoftwareVersion;
use node_data::{clock, disk_space};
use std::sync::Arc;

pub(crate) fn router(witness: Arc<Witness>) -> Router {
    Router::new()
        .serve(AuthorizedByConnection(endpoints::STATUS), status)
        .serve(AuthorizedByConnection(endpoints::JOIN), join_cluster)
        .fallback(unsupported_route)
        .method_not_allowed_fallback(api_server::problem::method_not_allowed)
        .with_state(witness)
}

/// Rejects all callers except root and the witness's own user.
fn require_authorized_user(connection: &Connection) -> Result<(), ApiError> {
    match connection {
        Connection::Local { uid } if *uid == 0 || *uid == rustix::process::geteuid().as_raw() => Ok(()),
        _ => Err(Problem::new(ProblemKind::Forbidden, "only root and the witness's user may administer it")
            .next("sudo steadfast …")
            .into()),
    }
}

async fn join_cluster(
    State(witness): State<Arc<Witness>>,
    Extension(connection): Extension<Connection>,
    Body(command): Body<JoinCommand>,
) -> ApiResult<JoinResponse> {
    require_authorized_user(&connection)?;
    Ok(Json(join::join(&witness, &command).await?))
}

async fn unsupported_route() -> ApiError {
    let text = "this is a witness, which only votes and has no information about nodes or groups";
    Problem::new(ProblemKind::NotFound, text)
        .next("run the command on a node; on the witness: steadfast status")
        .into()
}

/// Returns the status of the witness, which describes its role in each cluster in one sentence.
async fn status(
    State(witness): State<Arc<Witness>>,
    Extension(connection): Extension<Connection>,
) -> ApiResult<Status> {
    require_authorized_user(&connection)?;
    let memberships = witness.all_memberships();
    let mut parts: Vec<String> = memberships.iter().map(|membership| membership.describe()).collect();
    parts.extend(crate::restore::describe_failures(&witness));
    let summary = match parts.is_empty() {
        true => MembershipStatus {
            phase: Phase::NoCluster,
            text: "this witness is not a member of any cluster".to_owned(),
            next: Some(
                "on a node: steadfast token create --witness; then on the witness: steadfast join ADDRESS --token -"
                    .to_owned(),
            ),
        },
        false => {
            MembershipStatus { phase: Phase::Witness, text: format!("this witness {}", parts.join("; ")), next: None }
        }
    };
    Ok(Json(Status {
        cluster: None,
        revision: 0,
        node: witness.config.node.to_string(),
        leader: None,
        as_of: clock::wall().to_string(),
        profile: "".into(),
        version: SoftwareVersion::current().to_string(),
        membership: summary,
        stopped: false,
        quorum: Quorum { has: false, votes: 0, needed: 0, present: 0, missing: Vec::new(), witness: None },
        database: Database {
            state: api::DatabaseState::Ok,
            reason: None,
            free_bytes: disk_space::free_bytes(witness.dir.path()),
        },
        baseline: Baseline { generation: None, rollout: None },
        nodes: Vec::new(),
        groups: Vec::new(),
        alarms: Vec::new(),
    }))
}
