//! Test notifications, and the peer requests for incidents. Any node may have to send a notification, so the test runs
//! on every node.

use crate::http::caller::{Administrator, Peer};
use crate::http::{ApiState, peer_endpoints};
use api::{Changed, Problem, ProblemKind};
use api_server::body::Body;
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use model::desired::NotifySpec;
use model::stored::Actor;
use node_runtime::hooks::delivery::deliver_test;
use node_runtime::hooks::incidents::{self, ExchangeRequest, ExchangeResponse, Message, Notifier};
use node_runtime::member::LocalMember;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of a request to another node. It exceeds the timeout of one delivery.
const PEER_TIMEOUT: Duration = Duration::from_secs(25);

fn find_recipient(node: &LocalMember, name: &str) -> Result<NotifySpec, Problem> {
    let found = node.state()?.spec.notify.iter().find(|notify| notify.name.as_str() == name).cloned();
    found.ok_or_else(|| {
        Problem::new(
            ProblemKind::NotFound,
            format!("the cluster configuration has no [[notify]] named `{name}`"),
        )
        .next("steadfast export")
    })
}

pub async fn test_notification(
    State(api): State<ApiState>,
    Administrator(actor): Administrator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    let node = &api.node;
    let (recipient, state) = (find_recipient(node, &name)?, node.state()?);
    let request = (name.clone(), actor, state.revision);
    let deliveries = state.nodes.iter().filter(|(id, _)| node.is_up(**id)).map(|(id, member)| async {
        let result = match Some(*id) == node.id() {
            true => {
                deliver_test(&api.notifier, &recipient, &request.1).await.map_err(|error| error.to_string())
            }
            false => node
                .call(*id, peer_endpoints::TEST_NOTIFICATION, &request, PEER_TIMEOUT)
                .await
                .map_err(|error| error.to_string()),
        };
        result.map(|()| member.name.to_string()).map_err(|why| format!("on {}: {why}", member.name))
    });
    let results = futures::future::join_all(deliveries).await;
    let failures: Vec<_> = results.iter().filter_map(|result| result.clone().err()).collect();
    if !failures.is_empty() {
        let text = format!("the test notification to {name} failed {}", failures.join("; "));
        return Err(Problem::new(ProblemKind::Conflict, text)
            .next(format!(
                "fix the recipient or the delivery program, then run: steadfast notify test {name}"
            ))
            .into());
    }
    let senders: Vec<_> = results.into_iter().flatten().collect();
    Ok(Json(Changed {
        revision: state.revision.0,
        text: format!("a test notification was sent to {name} from {}", senders.join(", ")),
    }))
}

pub(super) async fn test_from_this_node(
    State(api): State<ApiState>,
    _: Peer,
    Body((name, by, revision)): Body<(String, Actor, model::Revision)>,
) -> ApiResult<()> {
    api.node.catch_up(revision).await;
    let delivered = deliver_test(&api.notifier, &find_recipient(&api.node, &name)?, &by).await;
    Ok(Json(delivered.map_err(|error| Problem::new(ProblemKind::Conflict, error.to_string()))?))
}

pub(super) async fn exchange_incidents(
    State(notifier): State<Arc<Notifier>>,
    _: Peer,
    Body(request): Body<ExchangeRequest>,
) -> ApiResult<ExchangeResponse> {
    Ok(Json(incidents::handle_exchange(&notifier, request)))
}

pub(super) async fn deliver_for_peer(
    State(api): State<ApiState>,
    _: Peer,
    Body((name, message)): Body<(String, Message)>,
) -> ApiResult<()> {
    let delivered =
        incidents::deliver_message(&api.notifier, &find_recipient(&api.node, &name)?.channel, &message).await;
    Ok(Json(delivered.map_err(|error| Problem::new(ProblemKind::Conflict, error.to_string()))?))
}
