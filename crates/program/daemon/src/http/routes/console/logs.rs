//! The Logs page and the download of a support report.

use super::{Page, Visitor, html};
use crate::http::compute;
use crate::http::routes::{logs, report};
use api::{LogQuery, ReportQuery};
use api_server::body::Query;
use axum::extract::Path;
use axum::http::StatusCode;
use model::stored::Role;

pub(super) async fn logs_page(
    visitor: Visitor,
    Path(group): Path<String>,
    Query(mut query): Query<LogQuery>,
    Query(options): Query<PageOptions>,
) -> Page {
    visitor.require_role(Role::Operator, "GET /console/logs").await?;
    // Browsers also submit empty form fields.
    for field in [&mut query.resource, &mut query.node] {
        field.take_if(|text| text.is_empty());
    }
    let found = logs::collect_logs(&visitor.api, &group, &query).await?;
    let (frame, state) = (visitor.frame(), visitor.api.node.state()?);
    let page = compute::run_short(move || {
        let specs = state.spec.groups.iter().filter(|spec| spec.name.as_str() == group);
        let selection = console::logs::Selection {
            group: &group,
            resources: specs
                .flat_map(|spec| &spec.resources)
                .map(|resource| resource.name.as_str())
                .collect(),
            query: &query,
            follow: options.follow,
        };
        console::logs::page(&frame, &selection, &found)
    });
    Ok(html(StatusCode::OK, page.await?))
}

#[derive(serde::Deserialize)]
pub(super) struct PageOptions {
    #[serde(default)]
    follow: bool,
}

pub(super) async fn download_report(visitor: Visitor, query: Query<ReportQuery>) -> Page {
    let administrator = visitor.as_administrator("GET /console/report").await?;
    report::create_report(visitor.state(), visitor.manager(), administrator, query).await
}
