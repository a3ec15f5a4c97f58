//! Sends hello requests to the nodes of a cluster, to announce this witness's incarnation and fetch the member list.

use crate::seat::{Seat, Welcome};
use api::ProblemKind;
use model::NodeId;
use model::stored::{Hello, HelloAnswer, PROTOCOL, SoftwareVersion, WitnessBriefing};
use peer_network::links::CallError;
use peer_network::paths;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of a request to a node.
const LIMIT: Duration = Duration::from_secs(2);

/// The interval between rounds while no node has accepted this witness.
const AGAIN: Duration = Duration::from_millis(500);

/// The interval between rounds after that. Members join and move, and a restarted node forgets earlier hello requests.
const CALM: Duration = Duration::from_secs(5);

/// Sends hello requests to all nodes periodically. Never returns.
pub(crate) async fn greet(membership: Arc<Seat>) {
    loop {
        let mut outcome = None;
        for node in membership.book.members().into_iter().filter(|member| !member.witness) {
            match greet_one(&membership, node.id).await {
                Some(refused @ Welcome::Refused(_)) => {
                    outcome = Some(refused);
                    break;
                }
                Some(acceptance) => outcome = Some(acceptance),
                None => {}
            }
        }
        let is_accepted = outcome == Some(Welcome::Given);
        if let Some(outcome) = outcome {
            membership.set_welcome(outcome);
        }
        tokio::select! {
            () = tokio::time::sleep(if is_accepted { CALM } else { AGAIN }) => {}
            () = membership.greeting_wanted.notified() => {}
        }
    }
}

/// Sends a hello request to one node. Returns `None` if the node is unreachable or has not decided yet.
async fn greet_one(membership: &Seat, node: NodeId) -> Option<Welcome> {
    let endpoints = membership.witness.upgrade()?.config.endpoints.clone();
    let hello = Hello {
        node: membership.id(),
        incarnation: membership.incarnation(),
        history: membership.lives.clone(),
        endpoints,
        protocol: PROTOCOL,
        software: SoftwareVersion::current(),
    };
    match call::<HelloAnswer>(membership, node, paths::HELLO, &hello).await {
        Ok(HelloAnswer::Welcome { .. }) => {
            if let Ok(briefing) = call::<WitnessBriefing>(membership, node, paths::WITNESS, &()).await {
                membership.take_briefing(briefing);
            }
            Some(Welcome::Given)
        }
        Ok(HelloAnswer::Contested) => None,
        Ok(HelloAnswer::Stale) => Some(Welcome::Refused(
            "its data directory is outdated, because it was restored from a backup or cloned. Run \
             `steadfast node evict` for this witness on a cluster node, then join the witness again"
                .to_owned(),
        )),
        Ok(HelloAnswer::Duplicate { seen_at, .. }) => {
            Some(Welcome::Refused(format!("another process with the same identity is running (last seen {seen_at})")))
        }
        Ok(HelloAnswer::Incompatible { protocol, software }) => Some(Welcome::Refused(format!(
            "the cluster runs Steadfast {software} with protocol {protocol}, but this witness supports {PROTOCOL}"
        ))),
        Err(CallError::Refused(problem)) if problem.kind == ProblemKind::Evicted => Some(Welcome::Refused(
            "it was evicted. To rejoin, run `steadfast token create --witness` on a node, then \
             `steadfast join ADDRESS --token -` on the witness"
                .to_owned(),
        )),
        Err(_) => None,
    }
}

async fn call<T: DeserializeOwned>(
    membership: &Seat,
    to: NodeId,
    path: &str,
    body: &impl Serialize,
) -> Result<T, CallError> {
    let unreadable = |error: serde_json::Error| CallError::NoAnswer(format!("invalid message: {error}"));
    let member = membership.book.member(to).ok_or(CallError::NoAddress)?;
    let body = serde_json::to_vec(body).map_err(unreadable)?;
    let response = membership.links.call(&member, |_| true, path, body.into(), LIMIT).await?;
    serde_json::from_slice(&response).map_err(unreadable)
}
