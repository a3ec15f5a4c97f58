//! Authentication and authorization of requests. Everything that no rule here allows is denied.
//!
//! Nodes and administrators are different kinds of callers. A node certificate grants access to the peer routes only.
//! A local user or a credential grants access to the administrative routes only. A credential grants more than
//! the viewer role only after the node has confirmed that its list of credentials is current.

use crate::http::ApiState;
use crate::http::freshness::confirm_current;
use crate::http::peer_endpoints::{INCARNATION, OPEN_TO_WITNESSES};
use api::endpoint::RequestParts;
use api::{Problem, ProblemKind};
use api_server::Connection;
use api_server::problem::ApiError;
use api_server::serve::Extractor;
use axum::extract::FromRequestParts;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use model::stored::{Actor, ClusterState, CredentialKind, Role};
use model::{CredentialName, Incarnation, NodeId, NodeName, Timestamp};
use node_data::clock;
use node_runtime::member::LocalMember;
use peer_network::member_directory::CertificateOwner;
use peer_network::tls::secret_hash;
use std::net::SocketAddr;
use std::sync::Arc;

/// A caller with the administrator role, which includes authorized local users.
#[derive(Debug, Clone)]
pub struct Administrator(pub Actor);

/// A caller with at least the operator role.
#[derive(Debug, Clone)]
pub struct Operator(pub Actor);

/// A caller with any role.
#[derive(Debug, Clone)]
pub struct Viewer(pub Actor);

/// Returns the current role of an actor, or `None` if its credential was revoked or has expired.
pub(crate) fn role_of(state: &ClusterState, now: Timestamp, actor: &Actor) -> Option<Role> {
    match actor {
        Actor::Credential(name) => state
            .credentials
            .get(name)
            .filter(|credential| credential.expires.is_none_or(|expires| now < expires))
            .map(|credential| credential.role),
        Actor::Local { .. } => Some(Role::Administrator),
        Actor::Node(_) => None,
    }
}

/// As [`role_of`], now. Without the database, only local callers have a role.
pub(crate) fn current_role(node: &LocalMember, actor: &Actor) -> Option<Role> {
    match node.state() {
        Ok(state) => role_of(&state, clock::wall(), actor),
        Err(_) => matches!(actor, Actor::Local { .. }).then_some(Role::Administrator),
    }
}

/// Rejects an actor whose role is lower than `needed`, or whose credential may have been revoked without this node's
/// knowledge. Viewers are served in that case, because monitoring must work during an outage.
pub(crate) async fn require_role(
    node: &LocalMember,
    actor: &Actor,
    needed: Role,
    request: &str,
) -> Result<(), Problem> {
    require_recorded_role(node, actor, needed, request)?;
    if needed == Role::Viewer || matches!(actor, Actor::Local { .. }) {
        return Ok(());
    }
    confirm_current(node).await?;
    require_recorded_role(node, actor, needed, request)
}

/// Whether a response to a viewer's route may include the parts of the configuration that are not harmless.
pub(crate) async fn may_read_configuration(node: &LocalMember, actor: &Actor) -> bool {
    let is_administrator = || current_role(node, actor) == Some(Role::Administrator);
    // A viewer's route does not wait for an election.
    matches!(actor, Actor::Local { .. })
        || (is_administrator()
            && node.quorum().has
            && confirm_current(node).await.is_ok()
            && is_administrator())
}

/// Rejects an actor whose role in this node's database is lower than `needed`, and raises an event that names the
/// request.
pub(crate) fn require_recorded_role(
    node: &LocalMember,
    actor: &Actor,
    needed: Role,
    request: &str,
) -> Result<(), Problem> {
    let role = current_role(node, actor);
    if role >= Some(needed) {
        return Ok(());
    }
    node.log.raise(events::CallerNotAuthorized { caller: actor.to_string(), request: request.to_owned() });
    let (has, needed) = (role.map_or("none", Role::as_str), needed.as_str());
    let text = format!("`{request}` requires the {needed} role, but the role of {actor} is {has}");
    Err(Problem::new(ProblemKind::Forbidden, text)
        .next(format!("on a member: steadfast credential create NAME --role {needed}")))
}

/// A cluster member whose request comes from the incarnation that this node currently accepts.
#[derive(Debug, Clone)]
pub struct Peer {
    /// The member's node id.
    pub id: NodeId,
    /// The member's name.
    pub name: NodeName,
    /// The source address of the request.
    pub from: SocketAddr,
}

/// A cluster member, whose incarnation has not been checked.
#[derive(Debug, Clone)]
pub struct AnyIncarnation(pub Peer);

/// Marks a request whose client certificate belonged to a member when the connection was opened.
#[derive(Debug, Clone)]
pub(super) struct OpenedByMember;

/// Associates each extractor with the caller of the same name in the declarations of endpoints.
macro_rules! declare_callers {
    ($($caller:ident),*) => { $(
        impl Extractor for $caller {
            type AddedTo<R: RequestParts> = (api::endpoint::caller::$caller, R::Path, R::Query, R::Body);
        }
    )* };
}

declare_callers!(Viewer, Operator, Administrator, Peer, AnyIncarnation);

fn connection_of(parts: &Parts) -> Result<Connection, ApiError> {
    // Every listener attaches this extension. Without it, the caller cannot be authenticated.
    let unidentified = || Problem::new(ProblemKind::Internal, "the listener did not identify the client");
    Ok(parts.extensions.get::<Connection>().cloned().ok_or_else(unidentified)?)
}

fn authenticate(node: &LocalMember, parts: &Parts) -> Result<Actor, ApiError> {
    match connection_of(parts)? {
        Connection::Local { uid } => authenticate_local(node, uid, parts),
        Connection::Tls { certificate, from } => {
            authenticate_remote(node, certificate.as_deref(), from, parts)
        }
    }
}

async fn authorize(node: &LocalMember, parts: &Parts, needed: Role) -> Result<Actor, ApiError> {
    let actor = authenticate(node, parts)?;
    require_role(node, &actor, needed, &format!("{} {}", parts.method, parts.uri.path())).await?;
    // While the node caught up, the credential may have been replaced by another one with the same name.
    authenticate(node, parts)?;
    if let Some(slot) = parts.extensions.get::<Arc<super::connection_limit::ConnectionSlot>>() {
        slot.mark_authenticated_user();
    }
    // Checked after authorization, so that the revision is not disclosed to unauthorized callers.
    if let Ok(state) = node.state() {
        node_runtime::expected_revision::check(&state)?;
    }
    Ok(actor)
}

macro_rules! extract_by_role {
    ($($role:ident),*) => { $(
        impl FromRequestParts<ApiState> for $role {
            type Rejection = ApiError;
            async fn from_request_parts(parts: &mut Parts, api: &ApiState) -> Result<Self, ApiError> {
                authorize(&api.node, parts, Role::$role).await.map(Self)
            }
        }
    )* };
}

extract_by_role!(Viewer, Operator, Administrator);

fn authenticate_local(node: &LocalMember, uid: u32, parts: &Parts) -> Result<Actor, ApiError> {
    if uid == 0 || uid == rustix::process::geteuid().as_raw() {
        return Ok(Actor::Local { node: node.name().clone(), uid });
    }
    node.log.raise(events::CallerNotAuthorized {
        caller: format!("uid {uid} on the local socket"),
        request: format!("{} {}", parts.method, parts.uri.path()),
    });
    let text =
        format!("permission denied for uid {uid}: only root and the daemon's user may administer this node");
    Err(Problem::new(ProblemKind::Forbidden, text).next("sudo steadfast …").into())
}

fn authenticate_remote(
    node: &LocalMember,
    certificate: Option<&str>,
    from: SocketAddr,
    parts: &Parts,
) -> Result<Actor, ApiError> {
    let state = node.state()?;
    let now = clock::wall();
    let bearer = parts.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let token_hash = bearer
        .and_then(|value| value.strip_prefix("Bearer "))
        .map(|token| secret_hash(token.trim().as_bytes()));
    let found = state.credentials.iter().find(|(_, credential)| match &credential.kind {
        // Hashes are compared instead of secrets, so the timing of the comparison reveals nothing about a secret.
        CredentialKind::Token { hash } => token_hash.as_ref() == Some(hash),
        CredentialKind::Certificate { fingerprint } => certificate == Some(fingerprint.as_str()),
    });
    match found {
        Some((name, credential)) if credential.expires.is_none_or(|expires| now < expires) => {
            Ok(Actor::Credential(CredentialName::clone(name)))
        }
        Some((name, _)) => Err(reject_unauthenticated(node, from, &format!("credential {name} has expired"))),
        None if certificate.is_some_and(|fingerprint| {
            matches!(node.members.certificate_owner(fingerprint), CertificateOwner::Member(..))
        }) =>
        {
            node.log.raise(events::CallerNotAuthorized {
                caller: format!("a node certificate from {}", from.ip()),
                request: format!("{} {}", parts.method, parts.uri.path()),
            });
            let text = "a node certificate cannot be used to administer the cluster";
            Err(Problem::new(ProblemKind::Forbidden, text).next("steadfast credential create NAME").into())
        }
        None if token_hash.is_some() => Err(reject_unauthenticated(node, from, "unknown API token")),
        None if certificate.is_some() => {
            Err(reject_unauthenticated(node, from, "unknown client certificate"))
        }
        None => Err(reject_unauthenticated(node, from, "no API token or client certificate was presented")),
    }
}

pub(super) fn reject_unauthenticated(node: &LocalMember, from: SocketAddr, reason: &str) -> ApiError {
    static EVENT_RATE_LIMITER: std::sync::LazyLock<node_runtime::rate_limit::SourceRateLimiter> =
        std::sync::LazyLock::new(Default::default);
    if let Some(count) = EVENT_RATE_LIMITER.record_occurrence(from.ip()) {
        node.log.raise(events::CallerNotAuthenticated {
            count,
            from: from.ip().to_string(),
            reason: reason.to_owned(),
        });
    }
    Problem::new(ProblemKind::Unauthenticated, reason)
        .next("on a member: steadfast credential create NAME")
        .into()
}

/// Rejects a request from a witness. A witness only votes; it may neither read nor change cluster data.
fn reject_witness(node: &LocalMember, name: &NodeName, parts: &Parts) -> ApiError {
    let request = format!("{} {}", parts.method, parts.uri.path());
    node.log.raise(events::CallerNotAuthorized { caller: format!("witness {name}"), request });
    Problem::new(ProblemKind::Forbidden, format!("{name} is a witness and is only permitted to vote")).into()
}

impl FromRequestParts<ApiState> for AnyIncarnation {
    type Rejection = ApiError;
    async fn from_request_parts(parts: &mut Parts, api: &ApiState) -> Result<Self, ApiError> {
        let Connection::Tls { certificate: Some(certificate), from } = connection_of(parts)? else {
            let text = "this endpoint requires the certificate of a cluster member";
            return Err(Problem::new(ProblemKind::Unauthenticated, text).into());
        };
        match api.node.members.certificate_owner(&certificate) {
            CertificateOwner::Member(id, name) => {
                if api.node.members.is_witness(id) && !OPEN_TO_WITNESSES.contains(&parts.uri.path()) {
                    return Err(reject_witness(&api.node, &name, parts));
                }
                Ok(Self(Peer { id, name, from }))
            }
            CertificateOwner::Evicted(name) => {
                static EVENT_RATE_LIMITER: std::sync::LazyLock<node_runtime::rate_limit::SourceRateLimiter> =
                    std::sync::LazyLock::new(Default::default);
                if EVENT_RATE_LIMITER.record_occurrence(from.ip()).is_some() {
                    api.node.log.raise(events::EvictedCertificateRefused {
                        node: name.clone(),
                        from: from.ip().to_string(),
                    });
                }
                let text = format!("node {name} was evicted from this cluster");
                Err(Problem::new(ProblemKind::Evicted, text)
                    .next("on a member: steadfast token create; then on this node: steadfast join ADDRESS --token -")
                    .into())
            }
            // TCP delivers such requests when a partition ends, so they are not worth an event.
            CertificateOwner::Unknown if parts.extensions.get::<OpenedByMember>().is_some() => {
                let text = "the certificate of this connection was replaced by a rotation of the keys";
                Err(Problem::new(ProblemKind::Unauthenticated, text).into())
            }
            CertificateOwner::Unknown => {
                node_runtime::hello::look_up_certificate(&api.hellos, &certificate, from.ip());
                let text = format!(
                    "{} does not know this certificate yet and is querying the other members",
                    api.node.name()
                );
                Err(Problem::new(ProblemKind::Unauthenticated, text).into())
            }
        }
    }
}

impl FromRequestParts<ApiState> for Peer {
    type Rejection = ApiError;
    async fn from_request_parts(parts: &mut Parts, api: &ApiState) -> Result<Self, ApiError> {
        let AnyIncarnation(peer) = AnyIncarnation::from_request_parts(parts, api).await?;
        let incarnation = parts.headers.get(INCARNATION).and_then(|value| value.to_str().ok());
        let incarnation: Option<Incarnation> = incarnation.and_then(|text| text.parse().ok());
        let now = clock::moment();
        let is_accepted = incarnation.is_some_and(|incarnation| {
            api.node.incarnations(|incarnations| incarnations.record_message(now, peer.id, incarnation))
        });
        if is_accepted {
            api.node.vote.record_peer_contact();
            return Ok(peer);
        }
        let text =
            format!("a different incarnation of {} is registered; send a hello request first", peer.name);
        Err(Problem::new(ProblemKind::Conflict, text).into())
    }
}
