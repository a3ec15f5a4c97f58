//! The caller of a request, and its rights: nothing is allowed unless a rule here says so.
//!
//! Nodes and administrators are different kinds of callers. A node's certificate opens the peer
//! paths and nothing else; a local user or a credential opens the administrator's paths and
//! nothing else.

use super::problem::Failed;
use api::{Problem, ProblemKind};
use axum::extract::FromRequestParts;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use model::stored::{Actor, ClusterState, CredentialKind, Role};
use model::{CredentialName, Incarnation, NodeId, NodeName, Timestamp};
use node_data::clock;
use node_runtime::Node;
use peer_network::book::Holder;
use peer_network::paths::{INCARNATION, OPEN_TO_WITNESSES};
use peer_network::tls::secret_hash;
use std::net::SocketAddr;
use std::sync::Arc;

/// The properties of a connection; the listener puts them into each of its requests.
#[derive(Debug, Clone)]
pub enum Connection {
    /// On the local socket.
    Local {
        /// The user at the other end, by the kernel's word.
        uid: u32,
    },
    /// Over TLS.
    Tls {
        /// The SHA-256 of the certificate that was shown; it chains to the cluster's authority.
        certificate: Option<String>,
        /// Where it comes from.
        from: SocketAddr,
    },
}

/// An administrator, or a local user who may act as one.
#[derive(Debug, Clone)]
pub struct Administrator(pub Actor);

/// A caller with the role operator, or a stronger one.
#[derive(Debug, Clone)]
pub struct Operator(pub Actor);

/// A caller with any role.
#[derive(Debug, Clone)]
pub struct Viewer(pub Actor);

/// The present role of an actor; none if its credential was revoked or has expired.
pub(crate) fn role_of(state: &ClusterState, now: Timestamp, actor: &Actor) -> Option<Role> {
    match actor {
        Actor::Credential(name) => state
            .credentials
            .get(name)
            .filter(|it| it.expires.is_none_or(|expires| now < expires))
            .map(|it| it.role),
        Actor::Local { .. } => Some(Role::Administrator),
        Actor::Node(_) => None,
    }
}

/// Refuses an actor whose role is weaker than `needed`, with an event that names the request.
pub(crate) fn require_role(node: &Node, actor: &Actor, needed: Role, request: &str) -> Result<(), Problem> {
    let role = role_of(&node.state(), clock::wall(), actor);
    if role >= Some(needed) {
        return Ok(());
    }
    node.log.raise(events::CallerNotAuthorized { caller: actor.to_string(), request: request.to_owned() });
    let (has, needed) = (role.map_or("none", Role::as_str), needed.as_str());
    let text = format!("{actor} has the role {has}, and `{request}` needs the role {needed}");
    Err(Problem::new(ProblemKind::Forbidden, text)
        .next(format!("on a member: steadfast credential create NAME --role {needed}")))
}

/// A member, in the life of it that this node listens to.
#[derive(Debug, Clone)]
pub struct Peer {
    /// Its number.
    pub id: NodeId,
    /// Its name.
    pub name: NodeName,
    /// Where it asks from.
    pub from: SocketAddr,
}

/// A member, in whichever life.
#[derive(Debug, Clone)]
pub struct AnyLife(pub Peer);

fn connection(parts: &Parts) -> Result<Connection, Failed> {
    // Each listener adds it; without it nobody is anybody.
    let nobody = || Problem::new(ProblemKind::Internal, "the listener did not say who is connected");
    Ok(parts.extensions.get::<Connection>().cloned().ok_or_else(nobody)?)
}

fn authorized(node: &Node, parts: &Parts, needed: Role) -> Result<Actor, Failed> {
    let actor = match connection(parts)? {
        Connection::Local { uid } => local(node, uid, parts)?,
        Connection::Tls { certificate, from } => remote(node, certificate.as_deref(), from, parts)?,
    };
    require_role(node, &actor, needed, &format!("{} {}", parts.method, parts.uri.path()))?;
    if let Some(place) = parts.extensions.get::<Arc<super::doors::Place>>() {
        place.move_to_users();
    }
    // Not before: the revision is no stranger's business.
    node_runtime::expected_revision::check(&node.state())?;
    Ok(actor)
}

macro_rules! extract_by_role {
    ($($role:ident),*) => { $(
        impl FromRequestParts<Arc<Node>> for $role {
            type Rejection = Failed;
            async fn from_request_parts(parts: &mut Parts, node: &Arc<Node>) -> Result<Self, Failed> {
                authorized(node, parts, Role::$role).map(Self)
            }
        }
    )* };
}

extract_by_role!(Viewer, Operator, Administrator);

fn local(node: &Node, uid: u32, parts: &Parts) -> Result<Actor, Failed> {
    if uid == 0 || uid == rustix::process::geteuid().as_raw() {
        return Ok(Actor::Local { node: node.name().clone(), uid });
    }
    node.log.raise(events::CallerNotAuthorized {
        caller: format!("uid {uid} on the local socket"),
        request: format!("{} {}", parts.method, parts.uri.path()),
    });
    let text = format!("user {uid} may not administer this node: only root and the daemon's own user may");
    Err(Problem::new(ProblemKind::Forbidden, text).next("sudo steadfast …").into())
}

fn remote(node: &Node, certificate: Option<&str>, from: SocketAddr, parts: &Parts) -> Result<Actor, Failed> {
    let state = node.state();
    let now = clock::wall();
    let bearer = parts.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let token_hash = bearer
        .and_then(|value| value.strip_prefix("Bearer "))
        .map(|token| secret_hash(token.trim().as_bytes()));
    let found = state.credentials.iter().find(|(_, credential)| match &credential.kind {
        // Hashes are compared, not secrets, so the comparison's duration tells nothing of a secret.
        CredentialKind::Token { hash } => token_hash.as_ref() == Some(hash),
        CredentialKind::Certificate { fingerprint } => certificate == Some(fingerprint.as_str()),
    });
    match found {
        Some((name, credential)) if credential.expires.is_none_or(|expires| now < expires) => {
            Ok(Actor::Credential(CredentialName::clone(name)))
        }
        Some((name, _)) => Err(unauthenticated(node, from, &format!("credential {name} has expired"))),
        None if certificate.is_some_and(|shown| matches!(node.book.holder(shown), Holder::Member(..))) => {
            node.log.raise(events::CallerNotAuthorized {
                caller: format!("a node's certificate, from {}", from.ip()),
                request: format!("{} {}", parts.method, parts.uri.path()),
            });
            let text = "a node's certificate does not administer a cluster";
            Err(Problem::new(ProblemKind::Forbidden, text).next("steadfast credential create NAME").into())
        }
        None if token_hash.is_some() => Err(unauthenticated(node, from, "the API token is not known")),
        None if certificate.is_some() => Err(unauthenticated(node, from, "the certificate is not known")),
        None => Err(unauthenticated(node, from, "neither an API token nor a client certificate was shown")),
    }
}

pub(super) fn unauthenticated(node: &Node, from: SocketAddr, reason: &str) -> Failed {
    static TOLD: std::sync::LazyLock<node_runtime::rate::PerSource> =
        std::sync::LazyLock::new(Default::default);
    if let Some(count) = TOLD.count(from.ip()) {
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

/// A witness votes, and neither changes nor reads anything.
fn refuse_witness(node: &Node, name: &NodeName, parts: &Parts) -> Failed {
    let request = format!("{} {}", parts.method, parts.uri.path());
    node.log.raise(events::CallerNotAuthorized { caller: format!("witness {name}"), request });
    Problem::new(ProblemKind::Forbidden, format!("{name} is a witness, which may do no more than vote"))
        .into()
}

impl FromRequestParts<Arc<Node>> for AnyLife {
    type Rejection = Failed;
    async fn from_request_parts(parts: &mut Parts, node: &Arc<Node>) -> Result<Self, Failed> {
        let Connection::Tls { certificate: Some(certificate), from } = connection(parts)? else {
            let text = "only a member's certificate opens this path";
            return Err(Problem::new(ProblemKind::Unauthenticated, text).into());
        };
        match node.book.holder(&certificate) {
            Holder::Member(id, name) => {
                if node.book.is_witness(id) && !OPEN_TO_WITNESSES.contains(&parts.uri.path()) {
                    return Err(refuse_witness(node, &name, parts));
                }
                Ok(Self(Peer { id, name, from }))
            }
            Holder::Evicted(name) => {
                static TOLD: std::sync::LazyLock<node_runtime::rate::PerSource> =
                    std::sync::LazyLock::new(Default::default);
                if TOLD.count(from.ip()).is_some() {
                    node.log.raise(events::EvictedCertificateRefused {
                        node: name.clone(),
                        from: from.ip().to_string(),
                    });
                }
                let text = format!("node {name} was evicted from this cluster");
                Err(Problem::new(ProblemKind::Evicted, text)
                    .next("on a member: steadfast token create; then here: steadfast join ADDRESS --token -")
                    .into())
            }
            Holder::Unknown => {
                node_runtime::hello::introduce(node, &certificate, from.ip());
                let text = format!(
                    "this certificate is not known here yet; {} asks the members it knows",
                    node.name()
                );
                Err(Problem::new(ProblemKind::Unauthenticated, text).into())
            }
        }
    }
}

impl FromRequestParts<Arc<Node>> for Peer {
    type Rejection = Failed;
    async fn from_request_parts(parts: &mut Parts, node: &Arc<Node>) -> Result<Self, Failed> {
        let AnyLife(peer) = AnyLife::from_request_parts(parts, node).await?;
        let life = parts.headers.get(INCARNATION).and_then(|value| value.to_str().ok());
        let life: Option<Incarnation> = life.and_then(|text| text.parse().ok());
        let now = clock::moment();
        let heard = life.is_some_and(|life| node.incarnations(|lives| lives.heard(now, peer.id, life)));
        if heard {
            node.third_vote.note_contact();
            return Ok(peer);
        }
        let text = format!("another life of {} is listened to; say hello first", peer.name);
        Err(Problem::new(ProblemKind::Conflict, text).into())
    }
}
