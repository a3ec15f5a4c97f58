//! Forming a cluster of one node.

use super::{COMPLETION_TIMEOUT, install_identity, require_no_membership, tokens, wait_until};
use crate::node::Node;
use crate::problems::internal;
use api::{InitResponse, Problem, ProblemKind};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::stored::{
    Actor, ClusterRecord, Command, Identity, MemberHint, NewNode, PROTOCOL, Proposal, SoftwareVersion,
};
use model::{ClusterId, ClusterName, NodeId, RequestId, Secret};
use node_data::clock;
use peer_network::tls::{self, authority};
use std::sync::Arc;

/// Forms a new cluster with this node as its only member, and creates a first join token.
///
/// # Errors
/// Fails if this node is already a member, if its identity cannot be created, or if forming times out.
pub async fn form(node: &Arc<Node>, actor: Actor, name: ClusterName) -> Result<InitResponse, Problem> {
    let _guard = node.bootstrap_lock.lock().await;
    require_no_membership(node)?;
    let identity = create_first_identity(node, actor.clone(), &name).map_err(|error| {
        let problem = error.to_string();
        node.log.raise(events::FormFailed { cluster: name.clone(), problem });
        internal("cannot create the cluster's certificates", &error)
    })?;
    install_identity(node, identity).await.inspect_err(|problem| {
        node.log.raise(events::FormFailed { cluster: name.clone(), problem: problem.message.clone() });
    })?;
    let formed = wait_until(|| node.state().cluster.is_some() && node.quorum().has, COMPLETION_TIMEOUT).await;
    if !formed {
        let (text, _) = crate::status::unavailable_reason(node);
        let problem =
            Problem::new(ProblemKind::Unavailable, format!("the cluster is not formed yet: {text}"));
        return Err(problem.next("steadfast status"));
    }
    let created = tokens::create(node, actor, tokens::TokenOptions::default()).await?;
    Ok(InitResponse {
        cluster: name.to_string(),
        node: node.name().to_string(),
        address: created.address,
        token: Some(created.token),
        token_expires: Some(created.expires),
        changed: true,
    })
}

fn create_first_identity(node: &Node, actor: Actor, name: &ClusterName) -> Result<Identity, tls::TlsError> {
    let authority = authority::create_ca(name)?;
    let key = node.join_key.key.clone();
    let request = authority::SigningRequest::parse(&authority::create_signing_request(&key, node.name())?)?;
    let certificate = authority::issue_node(&authority, node.name(), &request, None)?;
    let fingerprint = tls::fingerprint(&tls::parse_certificate(&certificate)?);
    let heartbeat_key = Secret::new(STANDARD.encode(clock::random::<32>()));
    let id = ClusterId(clock::random());
    let first = NodeId(1);
    let command = Command::Form {
        cluster: ClusterRecord {
            id,
            name: name.clone(),
            formed: clock::wall(),
            ca_certificate: authority.certificate.clone(),
            ca_key: authority.key,
            heartbeat_key: heartbeat_key.clone(),
        },
        node: NewNode {
            name: node.name().clone(),
            endpoints: node.config.endpoints.clone(),
            certificate: fingerprint.clone(),
            // A new cluster has no older member that the newest protocol would exclude.
            protocol: PROTOCOL.newest(),
            software: SoftwareVersion::current(),
        },
    };
    // All attempts use the same request ID, so the cluster is formed only once.
    let founding = Proposal { request: RequestId(clock::random()), at: clock::wall(), actor, command };
    Ok(Identity {
        cluster: id,
        cluster_name: name.clone(),
        node: first,
        node_name: node.name().clone(),
        certificate,
        key,
        ca_certificate: authority.certificate,
        heartbeat_key,
        founding: serde_json::to_string(&founding).ok().map(Secret::new),
        members: vec![MemberHint {
            id: first,
            name: node.name().clone(),
            endpoints: node.config.endpoints.clone(),
            certificate: fingerprint,
            witness: false,
        }],
    })
}
