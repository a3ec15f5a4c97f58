//! The joining node's side of a join.

use super::{COMPLETE, enter, may_enter, wait_until};
use crate::node::Node;
use crate::problems::internal;
use api::{JoinDone, Problem, ProblemKind};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::stored::{JoinAnswer, JoinRequest, JoinToken, PROTOCOL, SoftwareVersion};
use model::{Endpoint, Secret};
use peer_network::admission::{self, AdmissionError};
use peer_network::tls::{self, authority};
use std::sync::Arc;

/// Joins the cluster of the member at `address`.
///
/// # Errors
/// Fails if the join is rejected or times out. Nothing changes on this node until the member has admitted it.
pub async fn join(node: &Arc<Node>, address: Endpoint, token: &str) -> Result<JoinDone, Problem> {
    let _one_at_a_time = node.entering.lock().await;
    may_enter(node)?;
    let failed = |problem: Problem| {
        node.log.raise(events::JoinFailed { address, problem: problem.message.clone() });
        problem
    };
    let token: JoinToken = token.parse().map_err(|error: model::stored::TokenError| {
        node.log.raise(events::JoinTokenDamaged { problem: error.to_string() });
        Problem::new(ProblemKind::BadRequest, error.to_string()).next("on a member: steadfast token create")
    })?;
    let response = {
        let _join_key = ShownKey::of_stranger(node)?;
        send_request(node, address, &token).await?
    };
    let identity = admission::identity(node.name(), &node.stranger.key, &token, &response)
        .map_err(|error| failed(refusal(error, address)))?;
    enter(node, identity).await.map_err(failed)?;
    let is_member = || node.state().nodes.get(&response.node).is_some_and(|record| record.confirmed);
    if !wait_until(|| is_member() || node.obstacle.borrow().bars_engine(), COMPLETE).await || !is_member() {
        let (text, _) = crate::status::why_not(node);
        let text = format!("this node was admitted but is not a full member yet ({text}); still retrying");
        return Err(failed(Problem::new(ProblemKind::Unavailable, text).next("steadfast status")));
    }
    Ok(JoinDone {
        cluster: response.cluster_name.to_string(),
        node: node.name().to_string(),
        voter: node.standing().is_some_and(|standing| standing.voters.contains(&response.node)),
        warnings: response.warnings,
    })
}

/// Makes the listener present the join key while a join request is pending, because the member connects back and
/// requires proof of that key. Dropping the guard restores the previous certificate.
struct ShownKey<'n> {
    node: &'n Node,
    before: Arc<rustls::ServerConfig>,
}

impl<'n> ShownKey<'n> {
    fn of_stranger(node: &'n Node) -> Result<Self, Problem> {
        let join_config = tls::serve::stranger(&node.stranger.certificate, &node.stranger.key)
            .map_err(|error| internal("the join key is not usable", &error))?;
        Ok(Self { node, before: node.listener.send_replace(join_config) })
    }
}

impl Drop for ShownKey<'_> {
    fn drop(&mut self) {
        self.node.listener.send_replace(self.before.clone());
    }
}

/// Sends the join request to a member.
async fn send_request(node: &Node, address: Endpoint, token: &JoinToken) -> Result<JoinAnswer, Problem> {
    let request = JoinRequest {
        token: token.id,
        secret: Secret::new(URL_SAFE_NO_PAD.encode(token.secret)),
        node: node.name().clone(),
        endpoints: node.config.endpoints.clone(),
        certificate_request: authority::request(&node.stranger.key, node.name())
            .map_err(|error| internal("cannot create the certificate request", &error))?,
        protocol: PROTOCOL,
        software: SoftwareVersion::current(),
        witness: false,
    };
    admission::request(address, token, &request).await.map_err(|error| {
        match &error {
            AdmissionError::Foreign(_) => {
                node.log.raise(events::JoinTokenForeign { address, token: token.id });
            }
            other => {
                node.log.raise(events::JoinFailed { address, problem: other.to_string() });
            }
        }
        refusal(error, address)
    })
}

/// Converts a failed join into the problem that is shown to the administrator, with the next command.
#[must_use]
pub fn refusal(error: AdmissionError, address: Endpoint) -> Problem {
    let text = error.to_string();
    match error {
        AdmissionError::Refused(problem) => problem,
        AdmissionError::Foreign(_) => {
            Problem::new(ProblemKind::Conflict, text).next("on a member of the cluster: steadfast token create")
        }
        AdmissionError::Unreachable { .. } => Problem::new(ProblemKind::Unavailable, text).next(format!(
            "on the member: steadfast status; on this node: check the address, port and firewall rules for {address}"
        )),
        AdmissionError::Unusable(_) => Problem::new(ProblemKind::Internal, text),
    }
}
