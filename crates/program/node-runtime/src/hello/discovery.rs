//! Finds members whose addresses have changed together with this node's, so that neither can reach the other.
//!
//! A candidate address comes from an administrator or from another member. It is never stored. This node only sends a
//! hello there, which announces its own addresses. The peer then announces its addresses with a hello of its own, which
//! passes the usual checks of certificate and incarnation.

use super::Hellos;
use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use crate::{hello, peer_endpoints};
use api::{DiscoveredAddress, Problem, ProblemKind};
use futures::future::join_all;
use model::stored::{HelloAnswer, MemberHint};
use model::{Endpoint, NodeId};
use peer_network::CallError;
use peer_network::member_directory::CertificateOwner;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of addresses in one request.
const ADDRESSES_MAX: usize = 256;

/// The timeout of one connection attempt or request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The time that a member has to connect back. Its current round of hellos may first time out on several old addresses.
const CONNECT_BACK_TIMEOUT: Duration = Duration::from_secs(60);

/// The delay between hellos while a member has not connected back.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Contacts the members at these addresses, and waits until they are up.
pub async fn discover_members(
    node: &LocalMember,
    addresses: &[Endpoint],
) -> Result<Vec<DiscoveredAddress>, Problem> {
    if !(1..=ADDRESSES_MAX).contains(&addresses.len()) {
        let text = format!("expected 1 to {ADDRESSES_MAX} addresses, but got {}", addresses.len());
        return Err(Problem::new(ProblemKind::BadRequest, text));
    }
    node.member_id()?;
    Ok(join_all(addresses.iter().map(|address| discover_at(node, *address))).await)
}

/// The reason why no connection to a member was established.
#[derive(Debug, thiserror::Error)]
enum DiscoveryError {
    #[error("no member of this cluster responds: {0}")]
    NoMember(std::io::Error),
    #[error("the daemon at this address was evicted as {0}")]
    Evicted(model::NodeName),
    #[error("the daemon at this address joined while this node was down; run the command on another node")]
    UnknownMember,
    #[error("the member rejects this node; see `steadfast status` on this node")]
    Rejected,
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(
        "the member responds, but sends no heartbeats; see `steadfast status` there, and check the firewalls"
    )]
    NoHeartbeats,
}

async fn discover_at(node: &LocalMember, address: Endpoint) -> DiscoveredAddress {
    let (member, result) = match identify_member(node, address).await {
        Ok(member) => (Some(member.name.to_string()), connect_member(node, &member).await),
        Err(error) => (None, Err(error)),
    };
    DiscoveredAddress {
        address: address.to_string(),
        member,
        problem: result.err().map(|error| error.to_string()),
    }
}

/// Returns the member that listens at `address`, with that address as its only endpoint.
async fn identify_member(node: &LocalMember, address: Endpoint) -> Result<MemberHint, DiscoveryError> {
    let owner = node.links.owner_at(address, &node.members, REQUEST_TIMEOUT).await;
    let member = match owner.map_err(DiscoveryError::NoMember)? {
        CertificateOwner::Member(id, _) => node.members.member(id),
        CertificateOwner::Evicted(name) => return Err(DiscoveryError::Evicted(name)),
        CertificateOwner::Unknown => None,
    };
    Ok(MemberHint { endpoints: vec![address], ..member.ok_or(DiscoveryError::UnknownMember)? })
}

/// Sends hellos to a member until its heartbeats arrive and it has announced the address.
async fn connect_member(node: &LocalMember, member: &MemberHint) -> Result<(), DiscoveryError> {
    let deadline = Instant::now() + CONNECT_BACK_TIMEOUT;
    let is_connected = || {
        let known = node.members.endpoints(member.id);
        node.is_up(member.id) && member.endpoints.iter().all(|address| known.contains(address))
    };
    while Some(member.id) != node.id() && !is_connected() {
        if Instant::now() >= deadline {
            return Err(DiscoveryError::NoHeartbeats);
        }
        match announce_to(node, member).await? {
            HelloAnswer::Welcome { .. } | HelloAnswer::Contested => tokio::time::sleep(RETRY_DELAY).await,
            _ => return Err(DiscoveryError::Rejected),
        }
    }
    Ok(())
}

/// Sends a hello to the endpoints in `member`, instead of those in the member directory.
async fn announce_to(node: &LocalMember, member: &MemberHint) -> Result<HelloAnswer, CallError> {
    let hello = hello::own_hello(node, node.id().ok_or(CallError::NoAddress)?);
    node.links.call(member, peer_endpoints::HELLO, &hello, REQUEST_TIMEOUT).await
}

/// After each round of hellos in which a member did not respond, queries another node for that member's addresses. The
/// nodes are queried in turn, so one node that knows an address is enough. Never returns.
pub(crate) async fn find_moved_members(hellos: Arc<Hellos>) {
    let node = &hellos.node;
    let mut rounds = hellos.unanswered.subscribe();
    let mut last_queried = NodeId::default();
    // The sender is part of `hellos`, so the channel is never closed.
    while rounds.changed().await.is_ok() {
        let unanswered = rounds.borrow_and_update().clone();
        if unanswered.is_empty() || *node.obstacle.borrow() != MembershipObstacle::None {
            continue;
        }
        let responding = node.other_nodes().into_iter().map(|other| other.id);
        let responding = responding.filter(|id| !unanswered.contains(id));
        let Some(next) = responding.min_by_key(|id| (*id <= last_queried, *id)) else { continue };
        last_queried = next;
        let listed = node.call(next, peer_endpoints::MEMBERS, &(), REQUEST_TIMEOUT).await;
        let candidates = listed.unwrap_or_default().into_iter().filter_map(|listed| {
            let known = node.members.member(listed.id).filter(|_| unanswered.contains(&listed.id))?;
            (known.endpoints != listed.endpoints)
                .then_some(MemberHint { endpoints: listed.endpoints, ..known })
        });
        let candidates: Vec<MemberHint> = candidates.collect();
        // A failure means that the other node's address is the outdated one, or that the member is down.
        join_all(candidates.iter().map(|member| announce_to(node, member))).await;
    }
}
