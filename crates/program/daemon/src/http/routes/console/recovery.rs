//! The console's backup download, and its form for members at new addresses.

use super::{Page, Visitor, html};
use crate::http::routes::recovery;
use api::{BackupQuery, DiscoverRequest};
use api_server::body::{Body, Query};
use axum::Json;
use axum::extract::Form;
use axum::http::StatusCode;

pub(super) async fn download_backup(visitor: Visitor, Form(query): Form<BackupQuery>) -> Page {
    recovery::download_backup(visitor.state(), visitor.as_administrator("Backup").await?, Query(query)).await
}

#[derive(serde::Deserialize)]
pub(super) struct DiscoverForm {
    /// Separated by spaces or commas.
    addresses: String,
}

pub(super) async fn discover_members(visitor: Visitor, Form(form): Form<DiscoverForm>) -> Page {
    let user = visitor.as_administrator("Discover members").await?;
    let addresses = form.addresses.replace(',', " ").split_whitespace().map(str::to_owned).collect();
    let Json(results) =
        recovery::discover_members(visitor.state(), user, Body(DiscoverRequest { addresses })).await?;
    Ok(html(StatusCode::OK, console::recovery::discovery_page(&visitor.frame(), &results)))
}
