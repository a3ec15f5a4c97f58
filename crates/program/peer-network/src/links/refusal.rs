//! Distinguishes a node that responds but refuses this member from a node that is down.

use super::{Links, Presented};
use crate::member_directory::{CertificateOwner, MemberDirectory};
use crate::peer_endpoints::HELLO;
use crate::tls::connect;
use api::{Problem, ProblemKind};
use hyper::StatusCode;
use model::Endpoint;
use model::stored::{Hello, HelloAnswer, MemberHint};
use std::time::Duration;

/// The reason why the daemon at a node's address does not cooperate with this member. That daemon belongs to a cluster,
/// and may be running its groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The node has newer keys than this member knows, and no longer accepts this member's.
    #[error("this node's certificate was replaced by a rotation of the keys that its data directory lacks")]
    RotatedKeys,
    /// The node does not know this member, for example because it was down when this member joined.
    #[error("it does not know this node's certificate")]
    UnknownClient,
    /// The server is a member of a cluster, but this member does not know its certificate.
    #[error("the daemon at its address belongs to another cluster, or has keys that this node does not know")]
    UnknownServer,
    /// This member was evicted.
    #[error("this node was evicted")]
    Evicted,
    /// The cluster knows a later incarnation of this member.
    #[error("this node's data directory is outdated")]
    Outdated,
    /// Another daemon has this member's identity.
    #[error("another daemon is running with this node's identity")]
    Duplicate,
    /// The two have no protocol version in common.
    #[error("the two have no protocol version in common")]
    Incompatible,
}

impl Links {
    /// Sends `hello` to one address of a node on a new connection. Returns `None` if the node accepts it, has not
    /// decided yet, or does not respond.
    pub async fn find_refusal(
        &self,
        to: &MemberHint,
        at: Endpoint,
        directory: &MemberDirectory,
        hello: &Hello,
        timeout: Duration,
    ) -> Option<Refusal> {
        let exchange = async {
            let stream = self.start_tls(self.connect_tcp(at, None).await.ok()?, to).await.ok()?;
            let chain = connect::server_chain(&stream);
            let presented = Presented::compare(chain, to);
            if presented == Presented::Other {
                // A daemon outside any cluster presents no CA. A known member may have taken over the address.
                let is_unknown = chain.len() > 1 && directory.chain_owner(chain) == CertificateOwner::Unknown;
                return is_unknown.then_some(Refusal::UnknownServer);
            }
            let request = serde_json::to_vec(hello).ok()?.into();
            let (status, body) = self.post_once(stream, HELLO.path, request).await.ok()?;
            classify_response(presented, status, &body)
        };
        tokio::time::timeout(timeout, exchange).await.ok().flatten()
    }
}

fn classify_response(presented: Presented, status: StatusCode, body: &[u8]) -> Option<Refusal> {
    if status == StatusCode::OK {
        return match serde_json::from_slice(body).ok()? {
            HelloAnswer::Welcome { .. } | HelloAnswer::Contested => None,
            HelloAnswer::Stale => Some(Refusal::Outdated),
            HelloAnswer::Duplicate { .. } => Some(Refusal::Duplicate),
            HelloAnswer::Incompatible { .. } => Some(Refusal::Incompatible),
        };
    }
    match serde_json::from_slice::<Problem>(body).ok()?.kind {
        ProblemKind::Evicted => Some(Refusal::Evicted),
        ProblemKind::Unauthenticated if presented == Presented::Successor => Some(Refusal::RotatedKeys),
        ProblemKind::Unauthenticated => Some(Refusal::UnknownClient),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::stored::{PROTOCOL, SoftwareVersion};

    #[test]
    fn each_rejection_of_a_hello_is_a_refusal() {
        let answer = |answer: HelloAnswer| {
            classify_response(Presented::Listed, StatusCode::OK, &serde_json::to_vec(&answer).unwrap())
        };
        let (protocol, software) = (PROTOCOL, SoftwareVersion::current);
        assert_eq!(answer(HelloAnswer::Welcome { protocol, software: software() }), None);
        assert_eq!(answer(HelloAnswer::Contested), None);
        assert_eq!(answer(HelloAnswer::Stale), Some(Refusal::Outdated));
        let incompatible = HelloAnswer::Incompatible { protocol, software: software() };
        assert_eq!(answer(incompatible), Some(Refusal::Incompatible));
        for (presented, kind, expected) in [
            (Presented::Listed, ProblemKind::Evicted, Some(Refusal::Evicted)),
            (Presented::Listed, ProblemKind::Unauthenticated, Some(Refusal::UnknownClient)),
            (Presented::Successor, ProblemKind::Unauthenticated, Some(Refusal::RotatedKeys)),
            (Presented::Successor, ProblemKind::Unavailable, None),
        ] {
            let body = serde_json::to_vec(&Problem::new(kind, "")).unwrap();
            assert_eq!(classify_response(presented, StatusCode::FORBIDDEN, &body), expected);
        }
        assert_eq!(classify_response(Presented::Listed, StatusCode::OK, b"<html>"), None);
    }
}
