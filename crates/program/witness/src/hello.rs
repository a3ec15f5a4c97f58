//! Sends hello requests to the nodes of a cluster, to announce this witness's incarnation and fetch the member list.

use crate::cluster_membership::{Acceptance, ClusterMembership};
use api::ProblemKind;
use api::endpoint::{EncodesAs, PeerEndpoint, PeerResponse};
use model::stored::{Hello, HelloAnswer, PROTOCOL, SoftwareVersion};
use model::{Endpoint, NodeId};
use peer_network::links::CallError;
use peer_network::links::refusal::Refusal;
use peer_network::peer_endpoints;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of a request to a node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout of a certificate check. It is short, because the check delays the next round.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_millis(500);

/// The interval between rounds while no node has accepted this witness, and during a rotation of the keys.
const HELLO_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The interval between rounds after that. Members join and move, and a restarted node forgets earlier hello requests.
const HELLO_INTERVAL: Duration = Duration::from_secs(5);

/// Sends hello requests to all nodes periodically. Never returns.
pub(crate) async fn run_hello_loop(membership: Arc<ClusterMembership>) {
    loop {
        let mut outcome = None;
        for node in membership.member_directory.members().into_iter().filter(|member| !member.witness) {
            match send_hello(&membership, node.id).await {
                Some(refused @ Acceptance::Rejected(_)) => {
                    outcome = Some(refused);
                    break;
                }
                Some(acceptance) => outcome = Some(acceptance),
                None => {}
            }
        }
        let is_accepted = outcome == Some(Acceptance::Accepted);
        if let Some(outcome) = outcome {
            membership.foreign_endpoints.lock().clear();
            membership.set_acceptance(outcome);
        } else if membership.acceptance() == Acceptance::Accepted {
            find_foreign_endpoints(&membership).await;
        }
        let is_settled = is_accepted && membership.keys().heartbeat.former.is_none();
        tokio::select! {
            () = tokio::time::sleep(if is_settled { HELLO_INTERVAL } else { HELLO_RETRY_DELAY }) => {}
            () = membership.hello_requested.notified() => {}
        }
    }
}

/// Records the addresses at which another cluster responds. Heartbeats would cause warnings there.
async fn find_foreign_endpoints(membership: &ClusterMembership) {
    let nodes = membership.member_directory.members().into_iter().filter(|member| !member.witness);
    let mut unchecked: Vec<Endpoint> = nodes.flat_map(|node| node.endpoints).collect();
    unchecked.retain(|endpoint| !membership.foreign_endpoints.lock().contains(endpoint));
    for endpoint in unchecked {
        let found =
            membership.links.owner_at(endpoint, &membership.member_directory, CERTIFICATE_TIMEOUT).await;
        if found.is_err_and(|error| error.kind() == std::io::ErrorKind::InvalidData) {
            membership.foreign_endpoints.lock().push(endpoint);
        }
    }
}

/// Sends a hello request to one node. Returns `None` if the node is unreachable or has not decided yet.
async fn send_hello(membership: &ClusterMembership, node: NodeId) -> Option<Acceptance> {
    let endpoints = membership.witness.upgrade()?.config.endpoints.clone();
    let hello = Hello {
        node: membership.id(),
        incarnation: membership.incarnation(),
        history: membership.incarnation_history.clone(),
        endpoints,
        protocol: PROTOCOL,
        software: SoftwareVersion::current(),
    };
    let outdated = || {
        let text = "its data directory is outdated, because it was restored from a backup or cloned. Run \
                    `steadfast node evict` for this witness on a cluster node, then join the witness again";
        Acceptance::Rejected(text.to_owned())
    };
    match call_node(membership, node, peer_endpoints::HELLO, &hello).await {
        Ok(HelloAnswer::Welcome { .. }) => {
            if let Ok(briefing) = call_node(membership, node, peer_endpoints::WITNESS, &()).await {
                membership.apply_briefing(&briefing);
                let node = membership.member_directory.member(node)?;
                if let Err(error) = crate::keys::follow_rotation(membership, &node, briefing).await {
                    tracing::warn!(%error, "could not change to the cluster's new keys yet");
                }
            }
            Some(Acceptance::Accepted)
        }
        Ok(HelloAnswer::Contested) => None,
        Ok(HelloAnswer::Stale) => Some(outdated()),
        Err(CallError::Refused(problem)) if problem.kind == ProblemKind::Unauthenticated => {
            predates_rotation(membership, node, &hello).await.then(outdated)
        }
        Ok(HelloAnswer::Duplicate { seen_at, .. }) => Some(Acceptance::Rejected(format!(
            "another process with the same identity is running (last seen {seen_at})"
        ))),
        Ok(HelloAnswer::Incompatible { protocol, software }) => Some(Acceptance::Rejected(format!(
            "the cluster runs Steadfast {software} with protocol {protocol}, but this witness supports {PROTOCOL}"
        ))),
        Err(CallError::Refused(problem)) if problem.kind == ProblemKind::Evicted => {
            Some(Acceptance::Rejected(
                "it was evicted. To rejoin, run `steadfast token create --witness` on a node, then \
             `steadfast join ADDRESS --token -` on the witness"
                    .to_owned(),
            ))
        }
        Err(_) => None,
    }
}

/// Whether a node refuses a witness that has just started, because its files are older than a rotation of the keys.
async fn predates_rotation(membership: &ClusterMembership, node: NodeId, hello: &Hello) -> bool {
    let directory = &membership.member_directory;
    let Some(member) = directory.member(node).filter(|_| membership.acceptance() != Acceptance::Accepted)
    else {
        return false;
    };
    for at in &member.endpoints {
        if let Some(refusal) =
            membership.links.find_refusal(&member, *at, directory, hello, REQUEST_TIMEOUT).await
        {
            return refusal == Refusal::RotatedKeys;
        }
    }
    false
}

async fn call_node<Caller, Request, Response: PeerResponse>(
    membership: &ClusterMembership,
    to: NodeId,
    endpoint: PeerEndpoint<Caller, Request, Response>,
    request: &impl EncodesAs<Request>,
) -> Result<Response::Decoded, CallError> {
    let member = membership.member_directory.member(to).ok_or(CallError::NoAddress)?;
    membership.links.call(&member, endpoint, request, REQUEST_TIMEOUT).await
}
