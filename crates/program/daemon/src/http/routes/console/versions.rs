//! The history of the cluster configuration: the list of versions, one version, and the review of a rollback.

use super::configuration::{Draft, PAGE, review_draft};
use super::{Page, Visitor, html, not_found};
use crate::http::compute;
use crate::http::routes::config_versions::{self, state_with_history, version_text};
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use console::configuration::versions;

pub(super) async fn list_versions(visitor: Visitor) -> Page {
    visitor.as_administrator(PAGE).await?;
    let Json(all) = config_versions::list_versions(visitor.state(), visitor.as_viewer()).await?;
    Ok(html(StatusCode::OK, versions::list_page(&visitor.frame(), &all)))
}

pub(super) async fn show_version(visitor: Visitor, version: Path<String>) -> Page {
    let Json(shown) =
        config_versions::show_version(visitor.state(), visitor.as_administrator(PAGE).await?, version)
            .await?;
    let Json(all) = config_versions::list_versions(visitor.state(), visitor.as_viewer()).await?;
    let info = all.into_iter().find(|info| info.version == shown.version);
    let info = info.ok_or_else(|| not_found(&format!("version {}", shown.version)))?;
    let previous = match shown.version.checked_sub(1) {
        Some(previous) => version_text(&visitor.api.node.state()?, previous).await.ok(),
        None => None,
    };
    let frame = visitor.frame();
    let page = move || versions::version_page(&frame, &info, previous.as_deref(), &shown.text);
    Ok(html(StatusCode::OK, compute::run_short(page).await?))
}

pub(super) async fn review_rollback(visitor: Visitor, version: Path<String>) -> Page {
    let user = visitor.as_administrator(PAGE).await?;
    let revision = state_with_history(&visitor.api.node)?.revision.0;
    let Json(shown) = config_versions::show_version(visitor.state(), user, version).await?;
    Ok(review_draft(&visitor, Draft::new(shown.text, revision)).await)
}
