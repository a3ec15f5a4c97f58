//! Routes for the outage history of groups.

use super::events::parse_period;
use crate::http::ApiState;
use crate::http::caller::{Peer, Viewer};
use api::{History, HistoryQuery, Problem, ProblemKind};
use api_server::body::{Query, parse};
use api_server::problem::ApiResult;
use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use history::{BatchAck, Selection};
use model::Timestamp;
use node_data::clock;
use node_runtime::outages::{self, OutageHistory};
use std::ops::Range;
use std::sync::Arc;

/// The length of the period if the query has no `since`: 30 days.
const DEFAULT_PERIOD_MS: u64 = 30 * 24 * 3_600_000;

pub async fn outage_history(
    State(api): State<ApiState>,
    _: Viewer,
    Query(query): Query<HistoryQuery>,
) -> ApiResult<History> {
    let timelines = 0..usize::from(query.group.is_some());
    Ok(Json(query_history(&api, &query, timelines).await?))
}

/// Queries the history. The groups at the positions `timelines` get a timeline.
pub(super) async fn query_history(
    api: &ApiState,
    query: &HistoryQuery,
    timelines: Range<usize>,
) -> Result<History, Problem> {
    let selection = parse_selection(query, timelines, clock::wall())?;
    let Some(found) = outages::query_history(&api.outages, selection).await else {
        let (reason, next) = api.node.unavailable_reason();
        return Err(Problem { next, ..Problem::new(ProblemKind::Unavailable, reason) });
    };
    match &query.group {
        Some(group) if found.groups.is_empty() => {
            let problem = Problem::new(
                ProblemKind::NotFound,
                format!("no group named `{group}` is configured or has a history"),
            );
            Err(Problem { next: Some("steadfast history".to_owned()), ..problem })
        }
        _ => Ok(found),
    }
}

fn parse_selection(
    query: &HistoryQuery,
    timelines: Range<usize>,
    now: Timestamp,
) -> Result<Selection, Problem> {
    let bad = |text: String| Problem::new(ProblemKind::BadRequest, text);
    let (since, until) = parse_period(query.since.as_deref(), query.until.as_deref(), now)?;
    let until = until.map_or(now, |until| until.min(now));
    let since = since.unwrap_or(Timestamp::from_unix_ms(until.unix_ms().saturating_sub(DEFAULT_PERIOD_MS)));
    if since > until {
        return Err(bad(format!("the period starts in the future: `since` is {since}, and it is now {now}")));
    }
    let limit = query.limit.unwrap_or(HistoryQuery::DEFAULT_LIMIT);
    if !(1..=HistoryQuery::LIMIT_MAX).contains(&limit) {
        return Err(bad(format!("`limit` is {limit}: expected 1 to {}", HistoryQuery::LIMIT_MAX)));
    }
    let skipped_pages = query.page.unwrap_or(1).checked_sub(1);
    let skipped_pages = skipped_pages.ok_or_else(|| bad("`page` is 0: the first page is 1".to_owned()))?;
    let first = (skipped_pages as usize).saturating_mul(limit as usize);
    Ok(Selection {
        group: query.group.as_deref().map(parse).transpose()?,
        since,
        until,
        incidents: first..first.saturating_add(limit as usize),
        timelines,
    })
}

/// Adds the observations that another node sends.
pub(super) async fn receive_batch(
    State(outages): State<Arc<OutageHistory>>,
    _: Peer,
    body: Bytes,
) -> ApiResult<BatchAck> {
    Ok(Json(outages::replication::receive_batch(&outages, body).await?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn select(query: Value) -> Result<Selection, Problem> {
        parse_selection(
            &serde_json::from_value(query).unwrap(),
            0..0,
            "2026-11-30T00:00:00Z".parse().unwrap(),
        )
    }

    #[test]
    fn history_period_defaults_to_30_days_and_ends_now_at_the_latest() {
        let selection = select(json!({"until": "2030-01-01T00:00:00Z", "page": 3, "limit": 10})).unwrap();
        assert_eq!(selection.since.to_string(), "2026-10-31T00:00:00.000Z");
        assert_eq!(selection.until.to_string(), "2026-11-30T00:00:00.000Z");
        assert_eq!(selection.incidents, 20..30);
    }

    #[test]
    fn invalid_history_queries_are_refused() {
        for query in [
            json!({"since": "yesterday"}),
            json!({"since": "1h", "until": "2h"}),
            json!({"since": "2030-01-01T00:00:00Z"}),
            json!({"limit": 0}),
            json!({"limit": 1001}),
            json!({"page": 0}),
            json!({"group": "a b"}),
        ] {
            assert_eq!(select(query.clone()).unwrap_err().kind, ProblemKind::BadRequest, "{query}");
        }
    }
}
