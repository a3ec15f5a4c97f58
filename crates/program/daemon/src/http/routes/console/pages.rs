//! The read-only pages.

use super::{Page, Visitor, html, not_found};
use crate::http::compute;
use crate::http::routes::{self, assessment, plan};
use api::{ComponentsQuery, HistoryQuery, PlanInputsQuery, PlanSummary, PlansQuery};
use api_server::body::{Query, parse};
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use model::Timestamp;
use serde::Deserialize;

/// The number of incidents on a group's page.
const RECENT_INCIDENTS_MAX: u32 = 5;

/// A plan is associated with an event if it was computed within this time before or after the event.
const PLAN_DISTANCE_MS: u64 = 60_000;

#[derive(Deserialize)]
pub(super) struct GroupFilter {
    #[serde(default)]
    pub(super) groups: String,
}

pub(super) async fn overview(visitor: Visitor, Query(filter): Query<GroupFilter>) -> Page {
    visitor
        .render(move |frame, snapshot| Ok(console::overview::page(frame, snapshot, filter.groups.trim())))
        .await
}

pub(super) async fn group(visitor: Visitor, Path(name): Path<String>) -> Page {
    let state = visitor.api.node.state()?;
    let query = HistoryQuery {
        group: Some(name.clone()),
        limit: Some(RECENT_INCIDENTS_MAX),
        ..HistoryQuery::default()
    };
    let history = routes::history::query_history(&visitor.api, &query, 0..1).await;
    let page = visitor.render(move |frame, snapshot| {
        let outlook = assessment::group_outlooks(&state, &snapshot.inputs, &[parse(&name)?]).pop();
        let found = snapshot.status.groups.iter().find(|group| group.name == name).zip(outlook);
        let (group, outlook) = found.ok_or_else(|| not_found(&format!("group {name}")))?;
        Ok(console::group::page(frame, snapshot, group, &outlook, &history?))
    });
    page.await
}

pub(super) async fn node(visitor: Visitor, Path(name): Path<String>) -> Page {
    let page = visitor.render(move |frame, snapshot| {
        let node = snapshot.status.nodes.iter().find(|node| node.name == name);
        Ok(console::node::page(frame, snapshot, node.ok_or_else(|| not_found(&format!("node {name}")))?))
    });
    page.await
}

pub(super) async fn components(visitor: Visitor) -> Page {
    let query = Query(ComponentsQuery::default());
    let Json(found) =
        routes::components::list(visitor.state(), visitor.manager(), visitor.as_viewer(), query).await?;
    visitor.render(move |frame, snapshot| Ok(console::components::page(frame, snapshot, &found))).await
}

pub(super) async fn rollout(visitor: Visitor) -> Page {
    let Json(rollout) =
        routes::rollouts::show(visitor.state(), visitor.manager(), visitor.as_viewer()).await?;
    Ok(html(StatusCode::OK, console::rollout::page(&visitor.frame(), rollout.as_ref())))
}

pub(super) async fn article(visitor: Visitor, Path(id): Path<String>) -> Page {
    let article = articles::find(&id).ok_or_else(|| not_found(&format!("article {id}")))?;
    visitor.render(move |frame, snapshot| Ok(console::notices::article_page(frame, snapshot, article))).await
}

/// The group and time of the event whose link was followed.
#[derive(Deserialize)]
pub(super) struct EventContext {
    group: Option<String>,
    time: Option<String>,
}

pub(super) async fn event(
    visitor: Visitor,
    Path(id): Path<String>,
    Query(context): Query<EventContext>,
) -> Page {
    let entry = id.parse().ok().and_then(::events::entry).ok_or_else(|| not_found(&format!("event {id}")))?;
    let plan = nearest_plan(&visitor, context).await;
    visitor
        .render(move |frame, snapshot| {
            Ok(console::events::explanation_page(frame, snapshot, entry, plan.as_ref()))
        })
        .await
}

/// Returns the recorded plan for the group that is closest in time to the event, with its steps.
async fn nearest_plan(visitor: &Visitor, context: EventContext) -> Option<(PlanSummary, Vec<String>)> {
    let (group, time) = (context.group?, context.time?.parse::<Timestamp>().ok()?);
    let query = Query(PlansQuery { limit: Some(1_000) });
    let Json(history) = plan::list(visitor.state(), visitor.as_viewer(), query).await.ok()?;
    let distance_ms = |plan: &PlanSummary| {
        plan.time.parse::<Timestamp>().map_or(u64::MAX, |at| at.unix_ms().abs_diff(time.unix_ms()))
    };
    let near = history
        .plans
        .into_iter()
        .filter(|plan| plan.groups.contains(&group) && distance_ms(plan) < PLAN_DISTANCE_MS);
    let nearest = near.min_by_key(distance_ms)?;
    let query = PlanInputsQuery { at: Some(nearest.seq), node: Some(nearest.node.clone()) };
    Some((nearest, plan::inputs_at(&visitor.api, query).await.ok()?.0.steps))
}

pub(super) async fn what_if(visitor: Visitor, Query(query): Query<api::PlanQuery>) -> Page {
    let hypotheses = query.suppose.unwrap_or_default();
    let hypotheses: Vec<String> =
        hypotheses.split(',').filter(|text| !text.is_empty()).map(str::to_owned).collect();
    let (snapshot, frame) = (visitor.watcher.snapshot().await?, visitor.frame());
    Ok(html(
        StatusCode::OK,
        compute::run_long(move || console::what_if::page(&frame, &snapshot, &hypotheses)).await?,
    ))
}

pub(super) async fn changes(Visitor { api, watcher, session, .. }: Visitor) -> impl IntoResponse {
    watcher.stream(move || {
        api.node.state().is_ok_and(|state| session.role(&state, node_data::clock::wall()).is_some())
    })
}
