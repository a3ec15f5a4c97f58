//! The "New service" pages, which add the groups of an example to the cluster configuration.

use super::configuration::{Draft, PAGE, bad_request, review_page};
use super::{Page, Visitor, html, not_found, status_of};
use crate::http::compute;
use crate::http::routes::apply::current_text;
use api::Problem;
use api_server::problem::ApiError;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use console::configuration::service::{self, Service};
use std::collections::BTreeMap;

async fn find_service(visitor: &Visitor, name: &str) -> Result<&'static Service, Problem> {
    visitor.as_administrator(PAGE).await?;
    Service::find(name).ok_or_else(|| not_found(&format!("service {name}")))
}

pub(super) async fn list_services(visitor: Visitor) -> Page {
    visitor.as_administrator(PAGE).await?;
    Ok(html(StatusCode::OK, service::choice_page(&visitor.frame())))
}

pub(super) async fn show_form(visitor: Visitor, Path(name): Path<String>) -> Page {
    let service = find_service(&visitor, &name).await?;
    Ok(html(StatusCode::OK, service.form_page(&visitor.frame(), &BTreeMap::new(), None)))
}

/// The form shows nothing of the current configuration, so its groups are always added to the current version.
pub(super) async fn review_form(
    visitor: Visitor,
    Path(name): Path<String>,
    Form(sent): Form<BTreeMap<String, String>>,
) -> Page {
    let service = find_service(&visitor, &name).await?;
    let (state, values) = (visitor.api.node.state()?, sent.clone());
    let revision = state.revision.0;
    let reviewed = async {
        let text = compute::run_short(move || service.add_to(&current_text(&state), &state.spec, &values));
        let text = text.await?.map_err(|error| bad_request(error.to_string()))?;
        review_page(&visitor, &Draft::new(text, revision)).await
    };
    reviewed.await.or_else(|ApiError(problem)| {
        Ok(html(status_of(&problem), service.form_page(&visitor.frame(), &sent, Some(&problem))))
    })
}
