//! Forming a cluster of one node.

use super::{
    ACCEPT_MEMBERSHIP, Bootstrap, COMPLETION_TIMEOUT, install_identity, require_no_membership, tokens,
    wait_until,
};
use crate::member::LocalMember;
use crate::problems::internal;
use api::{InitResponse, Problem, ProblemKind};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use membership::timers::Timers;
use model::stored::{
    Actor, Backup, ClusterRecord, Command, Identity, MemberHint, NewNode, PROTOCOL, Proposal, SoftwareVersion,
};
use model::{ClusterId, ClusterName, NodeId, RequestId, Secret};
use node_data::clock;
use peer_network::tls::{self, authority};
use std::sync::Arc;

/// The advice of `restore` on a node that is already a member.
pub(super) const RESTORE_ELSEWHERE: &str = "restore on a node whose `data_dir` is empty";

/// Forms a new cluster with this node as its only member, and creates a first join token.
pub async fn form(
    bootstrap: &Arc<Bootstrap>,
    actor: Actor,
    name: ClusterName,
) -> Result<InitResponse, Problem> {
    form_from(bootstrap, actor, name, None).await
}

/// As [`form`]. With a backup, the cluster starts with the state of that backup.
pub(crate) async fn form_from(
    bootstrap: &Arc<Bootstrap>,
    actor: Actor,
    name: ClusterName,
    backup: Option<Box<Backup>>,
) -> Result<InitResponse, Problem> {
    let node = &bootstrap.node;
    let _guard = bootstrap.lock.lock().await;
    require_no_membership(node, if backup.is_some() { RESTORE_ELSEWHERE } else { ACCEPT_MEMBERSHIP })?;
    let identity = create_first_identity(bootstrap, actor.clone(), &name, backup).map_err(|error| {
        let problem = error.to_string();
        node.log.raise(events::FormFailed { cluster: name.clone(), problem });
        internal("cannot create the cluster's certificates", &error)
    })?;
    install_identity(node, identity).await.inspect_err(|problem| {
        node.log.raise(events::FormFailed { cluster: name.clone(), problem: problem.message.clone() });
    })?;
    let is_formed = || {
        // If a backup has another profile, the engine restarts with its timers.
        node.state().is_ok_and(|state| node.timers() == Timers::for_profile(state.spec.profile))
            && node.quorum().has
    };
    if !wait_until(is_formed, COMPLETION_TIMEOUT).await {
        let (text, _) = node.unavailable_reason();
        let problem =
            Problem::new(ProblemKind::Unavailable, format!("the cluster is not formed yet: {text}"));
        return Err(problem.next("steadfast status"));
    }
    discard_founding_backup(node);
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

/// Removes the copy of a restored backup from the identity file, which is read at every start.
fn discard_founding_backup(node: &LocalMember) {
    if !node.state().is_ok_and(|state| state.restore.is_some()) {
        return;
    }
    let Some(own) = node.identity.borrow().clone() else { return };
    if let Err(error) = node_data::identity::store(&node.dir, &Identity { founding: None, ..(*own).clone() })
    {
        tracing::warn!(%error, "could not remove the backup from the identity file");
    }
}

/// The first command of a cluster whose first member is `node`, with the given certificate fingerprint.
fn founding_command(
    node: &LocalMember,
    certificate: String,
    cluster: ClusterRecord,
    backup: Option<Box<Backup>>,
) -> Command {
    let node = NewNode {
        name: node.name().clone(),
        endpoints: node.config.endpoints.clone(),
        certificate,
        // A new cluster has no older member that the newest protocol would exclude.
        protocol: PROTOCOL.newest(),
        software: SoftwareVersion::current(),
    };
    match backup {
        Some(backup) => Command::Restore { cluster, node, backup },
        None => Command::Form { cluster, node },
    }
}

fn create_first_identity(
    bootstrap: &Bootstrap,
    actor: Actor,
    name: &ClusterName,
    backup: Option<Box<Backup>>,
) -> Result<Identity, tls::TlsError> {
    let node = &bootstrap.node;
    let authority = authority::create_ca(name)?;
    let key = bootstrap.join_key.key.clone();
    let certificate = authority::issue_own(&authority, node.name(), &key)?;
    let fingerprint = tls::fingerprint(&tls::parse_certificate(&certificate)?);
    let heartbeat_key = Secret::new(STANDARD.encode(clock::random::<32>()));
    let id = ClusterId(clock::random());
    // The IDs of the old nodes are not reused, because the restored state refers to them.
    let first = backup.as_ref().map_or(NodeId(1), |backup| backup.state.last_node.next());
    let cluster = ClusterRecord {
        id,
        name: name.clone(),
        formed: clock::wall(),
        ca_certificate: authority.certificate.clone(),
        ca_key: authority.key,
        heartbeat_key: heartbeat_key.clone(),
    };
    let command = founding_command(node, fingerprint.clone(), cluster, backup);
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
        rotation: None,
        members: vec![MemberHint {
            id: first,
            name: node.name().clone(),
            endpoints: node.config.endpoints.clone(),
            certificate: fingerprint,
            witness: false,
        }],
    })
}
