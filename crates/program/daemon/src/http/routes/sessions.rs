//! Routes for console sessions. Sessions are not stored, so the list is derived from the sign-in events.

use crate::http::caller::Administrator;
use crate::http::session::SESSION_LIFETIME_MS;
use api::{Changed, EventQuery, SessionInfo};
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::State;
use model::stored::{Command, EventRecord};
use node_runtime::member::LocalMember;
use std::sync::Arc;

pub async fn list_sessions(
    State(node): State<Arc<LocalMember>>,
    _: Administrator,
) -> ApiResult<Vec<SessionInfo>> {
    let query = |id| EventQuery {
        id: Some(id),
        since: Some(format!("{SESSION_LIFETIME_MS}ms")),
        ..EventQuery::default()
    };
    let ended = super::events::own_events(&node, query(events::SessionsEnded::ENTRY.id))?
        .pop()
        .map(|event| event.time);
    let sign_ins = super::events::query_all_nodes(&node, query(events::SignedIn::ENTRY.id)).await?.events;
    let state = node.state()?;
    let to_session = |event: &EventRecord| {
        let field = |name| Some(event.fields.get(name)?.as_str()?.to_owned());
        let user = field("by").filter(|_| Some(event.time) > ended)?;
        if let Some(name) = user.strip_prefix("credential ") {
            state
                .credentials
                .iter()
                .find(|(known, credential)| known.as_str() == name && credential.created <= event.time)?;
        }
        Some(SessionInfo {
            user,
            from: field("from")?,
            node: event.node.to_string(),
            began: event.time.to_string(),
        })
    };
    Ok(Json(sign_ins.iter().filter_map(to_session).collect()))
}

pub async fn end_sessions(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
) -> ApiResult<Changed> {
    let written = node.write(actor, Command::EndSessions {}).await?;
    // The list of sessions is derived from the event log.
    node.catch_up(written.revision).await;
    node.log.flush().await;
    Ok(Json(Changed { revision: written.revision.0, text: "all sessions were terminated".to_owned() }))
}
