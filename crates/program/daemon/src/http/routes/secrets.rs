//! Routes that set, list and remove secrets. No route returns a value.

use crate::http::caller::Administrator;
use api::{Changed, Problem, ProblemKind, SecretInfo, SecretRequest};
use api_server::body::{Body, parse};
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::{Path, State};
use model::SecretName;
use model::desired::SecretUser;
use model::stored::{Command, Rejection, SECRET_BYTES_MAX, SECRET_BYTES_MIN};
use node_runtime::WriteError;
use node_runtime::member::LocalMember;
use std::sync::Arc;

pub async fn list_secrets(
    State(node): State<Arc<LocalMember>>,
    _: Administrator,
) -> ApiResult<Vec<SecretInfo>> {
    let state = node.state()?;
    let users = state.spec.secret_users();
    let listed = state.secrets.iter().map(|(name, record)| SecretInfo {
        name: name.to_string(),
        changed: record.changed.to_string(),
        by: record.by.clone(),
        used_by: users.get(name).into_iter().flatten().map(ToString::to_string).collect(),
    });
    Ok(Json(listed.collect()))
}

pub async fn set_secret(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
    Body(SecretRequest { name, value }): Body<SecretRequest>,
) -> ApiResult<Changed> {
    let (name, text): (SecretName, _) = (parse(&name)?, value.expose_secret());
    if !(SECRET_BYTES_MIN..=SECRET_BYTES_MAX).contains(&text.len()) || text.contains('\0') {
        let rule = format!("{SECRET_BYTES_MIN} to {SECRET_BYTES_MAX} bytes and no NUL character");
        let message = format!("secret `{name}` was not set: a value must have {rule}");
        return Err(Problem::new(ProblemKind::BadRequest, message).into());
    }
    let state = node.state()?;
    let is_same = state.secrets.get(&name).is_some_and(|record| record.value == value);
    let written = node.write(actor, Command::SetSecret { name: name.clone(), value: Some(value) }).await?;
    // A following `apply` on this node must find the secret.
    node.catch_up(written.revision).await;
    let users = state.spec.secret_users().remove(&name).unwrap_or_default();
    let text = match users.first() {
        _ if is_same => format!("secret {name} is unchanged"),
        Some(SecretUser::Resource(group, resource)) => format!(
            "secret {name} was set; running processes keep the previous value until they are restarted, as with \
             `steadfast resource restart {group}/{resource}`"
        ),
        _ => format!("secret {name} was set"),
    };
    Ok(Json(Changed { revision: written.revision.0, text }))
}

pub async fn remove_secret(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    let written = match node.write(actor, Command::SetSecret { name: parse(&name)?, value: None }).await {
        // The text of this rejection advises creating the secret, which suits a configuration that refers to it.
        Err(WriteError::Rejected(Rejection::UnknownSecret { name })) => {
            let problem = Problem::new(ProblemKind::NotFound, format!("no secret named `{name}`"));
            return Err(problem.next("steadfast secret list").into());
        }
        written => written?,
    };
    node.catch_up(written.revision).await;
    Ok(Json(Changed { revision: written.revision.0, text: format!("secret {name} was removed") }))
}
