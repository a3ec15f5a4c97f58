//! The joining node's side of a join.

use super::{
    ACCEPT_MEMBERSHIP, Bootstrap, COMPLETION_TIMEOUT, install_identity, require_no_membership, wait_until,
};
use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use crate::problems::internal;
use api::{JoinResponse, Problem, ProblemKind};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::stored::{JoinAnswer, JoinRequest, JoinToken, PROTOCOL, SoftwareVersion};
use model::{Endpoint, Secret};
use peer_network::admission::{self, AdmissionError};
use peer_network::tls::{self, authority};
use std::sync::Arc;
use std::time::Duration;

/// How long a member waits for the news of its eviction, which a script may have requested just before the join.
const EVICTION_NOTICE_TIMEOUT: Duration = Duration::from_secs(5);

async fn await_no_membership(node: &LocalMember) -> Result<(), Problem> {
    let check = || require_no_membership(node, ACCEPT_MEMBERSHIP);
    wait_until(|| check().is_ok(), EVICTION_NOTICE_TIMEOUT).await;
    check()
}

/// Joins the cluster of the member at `address`.
///
/// Fails if the join is rejected or times out. Nothing changes on this node until the member has admitted it.
pub async fn join(
    bootstrap: &Arc<Bootstrap>,
    address: Endpoint,
    token: &str,
) -> Result<JoinResponse, Problem> {
    let node = &bootstrap.node;
    let _guard = bootstrap.lock.lock().await;
    // The cluster cannot tell a node whose certificate it does not know that it was evicted.
    let refused_by = node.current_refusals().into_keys().next().filter(|_| !node.quorum().has);
    let refused_by = refused_by.and_then(|id| node.members.member(id));
    if refused_by.is_none() {
        await_no_membership(node).await?;
    }
    let failed = |problem: Problem| {
        node.log.raise(events::JoinFailed { address, problem: problem.message.clone() });
        problem
    };
    let token: JoinToken = token.parse().map_err(|error: model::stored::TokenError| {
        node.log.raise(events::JoinTokenDamaged { problem: error.to_string() });
        Problem::new(ProblemKind::BadRequest, error.to_string()).next("on a member: steadfast token create")
    })?;
    let response = {
        let _join_key = JoinKeyGuard::install(bootstrap)?;
        send_request(bootstrap, address, &token).await?
    };
    let identity = admission::build_identity(node.name(), &bootstrap.join_key.key, &token, &response)
        .map_err(|error| failed(admission_problem(error, address)))?;
    if let Some(member) = refused_by {
        // The admission ends the previous membership. The obstacle keeps its database closed.
        node.obstacle.send_replace(MembershipObstacle::Evicted { reported_by: member.name });
    }
    install_identity(node, identity).await.map_err(failed)?;
    let is_member = || {
        node.state().is_ok_and(|state| state.nodes.get(&response.node).is_some_and(|record| record.confirmed))
    };
    if !wait_until(|| is_member() || node.obstacle.borrow().blocks_engine(), COMPLETION_TIMEOUT).await
        || !is_member()
    {
        let (text, _) = node.unavailable_reason();
        let text = format!("this node was admitted but is not a full member yet ({text}); still retrying");
        return Err(failed(Problem::new(ProblemKind::Unavailable, text).next("steadfast status")));
    }
    Ok(JoinResponse {
        cluster: response.cluster_name.to_string(),
        node: node.name().to_string(),
        voter: node.raft_status().is_some_and(|raft_status| raft_status.voters.contains(&response.node)),
        warnings: response.warnings,
        changed: true,
    })
}

/// Makes the listener present the join key while a join request is pending, because the member connects back and
/// requires proof of that key. Dropping the guard restores the previous certificate.
struct JoinKeyGuard<'n> {
    node: &'n LocalMember,
    previous: Arc<rustls::ServerConfig>,
}

impl<'n> JoinKeyGuard<'n> {
    fn install(bootstrap: &'n Bootstrap) -> Result<Self, Problem> {
        let join_config =
            tls::serve::non_member_config(&bootstrap.join_key.certificate, &bootstrap.join_key.key)
                .map_err(|error| internal("the join key is not usable", &error))?;
        Ok(Self { node: &bootstrap.node, previous: bootstrap.node.listener.send_replace(join_config) })
    }
}

impl Drop for JoinKeyGuard<'_> {
    fn drop(&mut self) {
        self.node.listener.send_replace(self.previous.clone());
    }
}

/// Sends the join request to a member.
async fn send_request(
    bootstrap: &Bootstrap,
    address: Endpoint,
    token: &JoinToken,
) -> Result<JoinAnswer, Problem> {
    let node = &bootstrap.node;
    let request = JoinRequest {
        token: token.id,
        secret: Secret::new(URL_SAFE_NO_PAD.encode(token.secret)),
        node: node.name().clone(),
        endpoints: node.config.endpoints.clone(),
        certificate_request: authority::create_signing_request(&bootstrap.join_key.key, node.name())
            .map_err(|error| internal("cannot create the certificate request", &error))?,
        protocol: PROTOCOL,
        software: SoftwareVersion::current(),
        witness: false,
    };
    admission::send_join_request(&node.config.platform.peer_network(), address, token, &request)
        .await
        .map_err(|error| {
            match &error {
                AdmissionError::ForeignCluster(_) => {
                    node.log.raise(events::JoinTokenForeign { address, token: token.id });
                }
                other => {
                    node.log.raise(events::JoinFailed { address, problem: other.to_string() });
                }
            }
            admission_problem(error, address)
        })
}

/// Converts a failed join into the problem that is shown to the administrator, with the next command.
pub fn admission_problem(error: AdmissionError, address: Endpoint) -> Problem {
    let text = error.to_string();
    match error {
        AdmissionError::Refused(problem) => problem,
        AdmissionError::ForeignCluster(_) => {
            Problem::new(ProblemKind::Conflict, text).next("on a member of the cluster: steadfast token create; a rotation of its keys ends all earlier tokens")
        }
        AdmissionError::Unreachable { .. } => Problem::new(ProblemKind::Unavailable, text).next(format!(
            "on the member: steadfast status; on this node: check the address, port and firewall rules for {address}"
        )),
        AdmissionError::InvalidResponse(_) => Problem::new(ProblemKind::Internal, text),
    }
}
