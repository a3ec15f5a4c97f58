//! Routes that form, join and upgrade a cluster, force a quorum, and create join tokens and console links.

use crate::http::ApiState;
use crate::http::caller::{Administrator, Viewer};
use crate::http::routes::apply::complete_declaration;
use crate::http::session::SignInCodes;
use api::{
    Changed, ConsoleLink, InitRequest, InitResponse, JoinCommand, JoinResponse, Problem, ProblemKind,
    QuorumForce, TokenInfo, TokenRequest, TokenResponse, Upgraded,
};
use api_server::Connection;
use api_server::body::{Body, parse};
use api_server::problem::ApiResult;
use axum::extract::State;
use axum::{Extension, Json};
use node_runtime::enter::{self, Bootstrap};
use node_runtime::member::LocalMember;
use node_runtime::reconcile::upgrade as upgrading;
use std::sync::Arc;
use std::time::Duration;

/// Rejects remote callers. These operations change which cluster controls the node, so they require local access.
pub(super) fn require_local(connection: &Connection) -> Result<(), Problem> {
    match connection {
        Connection::Local { .. } => Ok(()),
        Connection::Tls { .. } => Err(Problem::new(
            ProblemKind::Forbidden,
            "this operation is only permitted on the node's local socket",
        )),
    }
}

pub async fn init(
    State(bootstrap): State<Arc<Bootstrap>>,
    Administrator(actor): Administrator,
    Extension(connection): Extension<Connection>,
    Body(request): Body<InitRequest>,
) -> ApiResult<InitResponse> {
    require_local(&connection)?;
    let name = parse(&request.name)?;
    if request.if_not_member
        && let Some(response) = enter::confirm_formed(&bootstrap, &name).await?
    {
        return Ok(Json(response));
    }
    Ok(Json(enter::form(&bootstrap, actor, name).await?))
}

pub async fn join(
    State(bootstrap): State<Arc<Bootstrap>>,
    _: Administrator,
    Extension(connection): Extension<Connection>,
    Body(request): Body<JoinCommand>,
) -> ApiResult<JoinResponse> {
    require_local(&connection)?;
    let address = parse(&request.address)?;
    if request.if_not_member
        && let Some(response) = enter::confirm_joined(&bootstrap, &request.token).await?
    {
        return Ok(Json(response));
    }
    Ok(Json(enter::join(&bootstrap, address, &request.token).await?))
}

pub async fn upgrade(
    State(api): State<ApiState>,
    Administrator(actor): Administrator,
) -> ApiResult<Upgraded> {
    let upgraded = upgrading::upgrade(&api.node, actor.clone()).await?;
    complete_declaration(&api.node, actor).await?;
    Ok(Json(upgraded))
}

pub async fn force_quorum(
    State(api): State<ApiState>,
    Administrator(actor): Administrator,
    Extension(connection): Extension<Connection>,
    Body(request): Body<QuorumForce>,
) -> ApiResult<Changed> {
    require_local(&connection)?;
    let revision = node_runtime::force::force(&api.forcing, actor, &request).await?;
    let mut text = match api
        .node
        .state()?
        .nodes
        .values()
        .map(|record| record.name.as_str())
        .collect::<Vec<_>>()
        .as_slice()
    {
        [alone] => format!("{alone} is now the only node; join new nodes and a new witness"),
        all => {
            format!("the cluster now consists of {}; join new nodes and a new witness", all.join(", "))
        }
    };
    if request.fence {
        text.push_str(
            "; the lost nodes remain powered off: erase their `data_dir` before their daemons start again",
        );
    }
    Ok(Json(Changed { revision: revision.0, text }))
}

pub async fn console_link(
    State(node): State<Arc<LocalMember>>,
    Viewer(actor): Viewer,
    Extension(codes): Extension<Arc<SignInCodes>>,
) -> ApiResult<ConsoleLink> {
    if node.state()?.cluster.is_none() {
        let text = "the console is unavailable because this node is not a member of a cluster";
        return Err(Problem::new(ProblemKind::NoCluster, text).next("steadfast init --name CLUSTER").into());
    }
    let certificate = crate::http::console_certificate::current(&node).await;
    let unusable = |text| {
        Problem::new(ProblemKind::Conflict, text).next("correct the file, or remove `console_certificate`")
    };
    let fingerprint = certificate.map_err(unusable)?.fingerprint;
    let code = codes.create(actor);
    let port = node.config.endpoints.first().map_or(0, |endpoint| endpoint.0.port());
    let named = node.config.console_names.iter().map(|name| format!("{name}:{port}"));
    let addresses = named.chain(node.config.endpoints.iter().map(ToString::to_string));
    let links = addresses.map(|address| format!("https://{address}/console/#{code}")).collect();
    Ok(Json(ConsoleLink { links, fingerprint }))
}

pub async fn create_token(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
    Body(request): Body<TokenRequest>,
) -> ApiResult<TokenResponse> {
    let options = enter::TokenWanted {
        node: request.node.as_deref().map(parse).transpose()?,
        ttl: request.ttl_s.map_or(enter::DEFAULT_TOKEN_TTL, Duration::from_secs),
        witness: request.witness,
    };
    Ok(Json(enter::create_token(&node, actor, options).await?))
}

pub async fn list_tokens(
    State(node): State<Arc<LocalMember>>,
    _: Administrator,
) -> ApiResult<Vec<TokenInfo>> {
    Ok(Json(enter::list_tokens(&*node.state()?)))
}
