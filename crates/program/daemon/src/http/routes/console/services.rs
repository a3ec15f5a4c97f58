//! The "New service" pages, which add the groups of an example, or a running service, to the cluster configuration.

use super::configuration::{Draft, PAGE, bad_request, review_page};
use super::{Page, Visitor, html, not_found, status_of};
use crate::http::routes::apply::current_text;
use crate::http::{ApiState, compute};
use api::Problem;
use api_server::problem::ApiError;
use axum::Router;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use axum::routing::get;
use console::configuration::adoption::{AdoptionForm, form_page, proposal_page};
use console::configuration::service::{self, Service};
use std::collections::BTreeMap;

/// The units of one form. Each costs a call of `systemctl`.
const UNITS_MAX: usize = 32;

pub(super) fn routes() -> Router<ApiState> {
    Router::new()
        .route(console::configuration::adoption::PATH, get(show_adoption_form).post(propose_group))
        .route("/console/configuration/service", get(list_services))
        .route("/console/configuration/service/{name}", get(show_form).post(review_form))
}

async fn find_service(visitor: &Visitor, name: &str) -> Result<&'static Service, Problem> {
    visitor.as_administrator(PAGE).await?;
    Service::find(name).ok_or_else(|| not_found(&format!("service {name}")))
}

async fn list_services(visitor: Visitor) -> Page {
    visitor.as_administrator(PAGE).await?;
    Ok(html(StatusCode::OK, service::choice_page(&visitor.frame())))
}

async fn show_form(visitor: Visitor, Path(name): Path<String>) -> Page {
    let service = find_service(&visitor, &name).await?;
    Ok(html(StatusCode::OK, service.form_page(&visitor.frame(), &BTreeMap::new(), None)))
}

/// The form shows nothing of the current configuration, so its groups are always added to the current version.
async fn review_form(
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

async fn show_adoption_form(visitor: Visitor) -> Page {
    visitor.as_administrator(PAGE).await?;
    let node = visitor.api.node.name().as_str();
    Ok(html(StatusCode::OK, form_page(&visitor.frame(), node, &AdoptionForm::default(), None)))
}

async fn propose_group(visitor: Visitor, Form(sent): Form<AdoptionForm>) -> Page {
    visitor.as_administrator(PAGE).await?;
    let (node, frame, values) = (&visitor.api.node, visitor.frame(), sent.clone());
    let inspected = scheduling::run_at_normal_priority(move || inspect_services(&values)).await;
    Ok(match inspected.unwrap_or_else(|error| Err(bad_request(error.to_string()))) {
        Ok(group) => {
            let state = node.state()?;
            html(StatusCode::OK, proposal_page(&frame, &current_text(&state), &group, state.revision.0))
        }
        Err(problem) => {
            html(status_of(&problem), form_page(&frame, node.name().as_str(), &sent, Some(&problem)))
        }
    })
}

fn inspect_services(form: &AdoptionForm) -> Result<String, Problem> {
    let units: Vec<String> =
        form.units.split([',', ' ']).filter(|it| !it.is_empty()).map(str::to_owned).collect();
    if !(1..=UNITS_MAX).contains(&units.len()) {
        return Err(bad_request(format!("`units` must name 1 to {UNITS_MAX} services")));
    }
    let address =
        form.address.trim().parse().map_err(|why| bad_request(format!("`address` is invalid: {why}")))?;
    let name = Some(form.name.trim()).filter(|name| !name.is_empty()).map(str::parse::<model::GroupName>);
    let name = name.transpose().map_err(|error| bad_request(error.to_string()))?;
    adoption::propose_group(&units, address, name.as_ref(), None)
        .map_err(|error| bad_request(error.to_string()).next(error.next))
}
