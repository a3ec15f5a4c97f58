//! The pages about the past: the outage history, and the event search.

use super::{Page, Visitor, html};
use crate::http::compute;
use crate::http::event_tails::TAIL_LEN;
use crate::http::routes::events::{EventFilter, query_all_nodes};
use crate::http::routes::history::query_history;
use api::{EventQuery, Events, HistoryQuery, NodeState, UnresponsiveNode};
use api_server::body::Query;
use axum::http::StatusCode;
use console::history::GroupPage;

/// The number of events on a page.
const EVENTS_PER_PAGE: u32 = 200;

/// Removes the fields that a browser submits although they are empty.
fn drop_empty_fields<const N: usize>(fields: [&mut Option<String>; N]) {
    for field in fields {
        field.take_if(|text| text.is_empty());
    }
}

pub(super) async fn outages(
    visitor: Visitor,
    Query(mut query): Query<HistoryQuery>,
    Query(group_page): Query<GroupPage>,
) -> Page {
    drop_empty_fields([&mut query.group, &mut query.since, &mut query.until]);
    query.limit = None;
    let (found, frame) =
        (query_history(&visitor.api, &query, group_page.positions()).await?, visitor.frame());
    let page = compute::run_short(move || console::history::page(&frame, &query, group_page, &found));
    Ok(html(StatusCode::OK, page.await?))
}

pub(super) async fn events(visitor: Visitor, Query(mut query): Query<EventQuery>) -> Page {
    let EventQuery { group, node, about, text, since, until, before, .. } = &mut query;
    drop_empty_fields([group, node, about, text, since, until, before]);
    (query.limit, query.after) = (Some(EVENTS_PER_PAGE), None);
    let found = match search_cached_events(&visitor, &query).await? {
        Some(found) => found,
        None => query_all_nodes(&visitor.api.node, query.clone()).await?,
    };
    let frame = visitor.frame();
    Ok(html(StatusCode::OK, compute::run_short(move || console::events::page(&frame, &query, &found)).await?))
}

/// Answers a query from the cached tails of the event logs, unless the page may reach further back than they do.
async fn search_cached_events(visitor: &Visitor, query: &EventQuery) -> Result<Option<Events>, api::Problem> {
    let filter = EventFilter::new(query.clone())?;
    // The snapshot has one copy of each change event, and is not in the log order of a single node.
    if query.node.is_some() {
        return Ok(None);
    }
    let snapshot = visitor.watcher.snapshot().await?;
    let tails = visitor.watcher.tails.current(&visitor.api.node).await;
    let up_count = snapshot.status.nodes.iter().filter(|node| node.state != NodeState::Down).count();
    if tails.values().filter(|tail| !tail.is_empty()).count() < up_count {
        return Ok(None);
    }
    let truncated = tails.values().filter(|tail| tail.len() >= TAIL_LEN as usize);
    let complete_after = truncated.filter_map(|tail| Some(tail.first()?.time)).max();
    compute::run_short(move || {
        let complete = snapshot.events.iter().filter(|event| Some(event.time) > complete_after);
        let matching = complete.rev().filter(|event| filter.matches(event));
        let mut events: Vec<_> = matching.take(EVENTS_PER_PAGE as usize + 1).cloned().collect();
        events.reverse();
        let older = filter.keep_last_page(&mut events);
        let down = snapshot.status.nodes.iter().filter(|node| node.state == NodeState::Down);
        let silent =
            down.map(|node| UnresponsiveNode { node: node.name.clone(), reason: String::new() }).collect();
        (older.is_some() || complete_after.is_none()).then_some(Events { events, silent, older })
    })
    .await
}
