//! Fencing a node on request, to test its device.

use super::restarts::{require_settled, require_successors};
use crate::http::ApiState;
use crate::http::caller::{Administrator, Peer};
use api::{Changed, FenceRequest, Problem, ProblemKind};
use api_server::body::{Body, parse};
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use model::NodeName;
use node_runtime::manual_fence::ManualFence;
use node_runtime::member::LocalMember;
use node_runtime::problems::internal;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a request waits for nodes to catch up and for pending groups.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Held for the whole operation.
static FENCING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

pub async fn fence_node(
    State(api): State<ApiState>,
    Administrator(actor): Administrator,
    Path(name): Path<String>,
    Body(request): Body<FenceRequest>,
) -> ApiResult<Changed> {
    let (target, device) = (parse::<NodeName>(&name)?, request.device.as_deref().map(parse).transpose()?);
    let timeout_s = request.timeout_s.unwrap_or(FenceRequest::DEFAULT_TIMEOUT_S);
    if !(1..=FenceRequest::MAX_TIMEOUT_S).contains(&timeout_s) {
        let text = format!("the timeout must be between 1 and {} seconds", FenceRequest::MAX_TIMEOUT_S);
        return Err(Problem::new(ProblemKind::BadRequest, text).into());
    }
    let guard = FENCING.try_lock().map_err(|_| {
        Problem::new(ProblemKind::Conflict, "another `node fence` is in progress")
            .next("steadfast events --follow")
    })?;
    let mut fence = ManualFence::validate(&api.fence_tests, target.clone(), device).await?;
    wait_until_settled(&api).await?;
    let next = "steadfast explain GROUP; end its maintenance mode, or: steadfast group offline GROUP";
    require_successors(&api, &target).await.map_err(|problem| problem.next(next))?;
    fence.start(&api.fence_tests, actor.clone()).await?;
    let tests = api.fence_tests.clone();
    let finished = scheduling::spawn(async move {
        let _guard = guard;
        fence.finish(&tests, actor, Duration::from_secs(timeout_s)).await
    });
    Ok(Json(finished.await.map_err(|error| internal("the fencing task failed", &error))??))
}

async fn wait_until_settled(api: &ApiState) -> Result<(), Problem> {
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    loop {
        match require_settled(api).await {
            Err(problem) if problem.kind == ProblemKind::Unavailable && Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            result => return result,
        }
    }
}

pub(super) async fn prepare_this_node(State(node): State<Arc<LocalMember>>, _: Peer) -> ApiResult<()> {
    if node.is_leader() {
        node.hand_over("it is about to be fenced").await;
    }
    Ok(Json(()))
}
