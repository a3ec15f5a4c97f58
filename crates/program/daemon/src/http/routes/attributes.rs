//! Routes for the cluster attributes and node attributes that are set by command.

use crate::http::caller::{Administrator, Viewer, may_read_configuration};
use api::{Attribute, Changed, Problem, ProblemKind};
use api_server::body::{Body, parse};
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::State;
use model::HookName;
use model::stored::{ClusterState, Command, Rejection};
use node_runtime::member::LocalMember;
use node_runtime::problems::rejected;
use std::sync::Arc;

fn stored_attributes(state: &ClusterState) -> Vec<Attribute> {
    let of_nodes = state.nodes.values().map(|node| (Some(node.name.to_string()), &node.attributes));
    let all = [(None, &state.attributes)].into_iter().chain(of_nodes);
    all.flat_map(|(node, attributes)| {
        attributes.iter().map(move |(name, value)| Attribute {
            name: name.clone(),
            value: Some(value.clone()),
            node: node.clone(),
        })
    })
    .collect()
}

pub async fn list_attributes(
    State(node): State<Arc<LocalMember>>,
    Viewer(actor): Viewer,
) -> ApiResult<Vec<Attribute>> {
    let is_restricted = !may_read_configuration(&node, &actor).await;
    let state = node.state()?;
    let mut attributes = stored_attributes(&state);
    for Attribute { name, value, .. } in attributes.iter_mut().filter(|_| is_restricted) {
        value.iter_mut().for_each(|value| state.spec.hide_attribute(name, value));
    }
    Ok(Json(attributes))
}

pub async fn set_attribute(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
    Body(request): Body<Attribute>,
) -> ApiResult<Changed> {
    let (state, Attribute { name, value, node: holder }) = (node.state()?, request.clone());
    let id_of = |name: &String| {
        state
            .node_named(&parse(name)?)
            .map(|(id, _)| id)
            .ok_or_else(|| rejected(&Rejection::UnknownNode { name: name.clone() }))
    };
    let id = holder.as_ref().map(id_of).transpose()?;
    let refused = |kind, text: String| Err(Problem::new(kind, text).next("steadfast attribute list").into());
    let exists =
        stored_attributes(&state).iter().any(|attribute| attribute.name == name && attribute.node == holder);
    let holder = holder.unwrap_or_else(|| "the cluster".to_owned());
    match &value {
        None if !exists => {
            return refused(ProblemKind::NotFound, format!("{holder} has no attribute `{name}`"));
        }
        Some(_) if !exists => drop(parse::<HookName>(&name)?),
        _ => {}
    }
    let written =
        node.write(actor.clone(), Command::SetAttribute { node: id, name: name.clone(), value }).await?;
    node.catch_up(written.revision).await;
    if request.value.is_some() && !stored_attributes(&*node.state()?).contains(&request) {
        return refused(
            ProblemKind::BadRequest,
            format!(
                "attribute `{name}` was not stored: {holder} is limited to 1,000 attributes of 4 KiB each"
            ),
        );
    }
    let text = format!(
        "attribute {name} of {holder} was {}",
        if request.value.is_some() { "set" } else { "removed" }
    );
    node.log.raise(events::AttributeChanged { attribute: name, holder, by: actor.to_string() });
    Ok(Json(Changed { revision: written.revision.0, text }))
}
