//! Joins clusters as their witness.

use crate::Witness;
use crate::cluster_membership::{Acceptance, ClusterMembership};
use api::{JoinCommand, JoinResponse, Problem, ProblemKind};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use membership::voters::VOTERS_MAX;
use model::stored::{Identity, JoinRequest, JoinToken, PROTOCOL, ProtocolRange, SoftwareVersion};
use model::{Endpoint, Secret};
use node_data::{DataDir, clock, identity};
use node_runtime::enter::{admission_problem, is_issued_by_cluster_of};
use node_runtime::problems::internal;
use peer_network::admission;
use peer_network::tls::authority;
use std::sync::Arc;
use std::time::Duration;
use store::engine::{IfMissing, open_file};
use tokio::time::Instant;

/// The time allowed for the cluster to make the witness a full member.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// How long to wait for promotion to voter in a cluster of more than two nodes, which never happens before protocol 3.
const VOTE_TIMEOUT: Duration = Duration::from_secs(3);

/// Witnesses exist since protocol 2. A witness can join a cluster that has not been upgraded to the newest protocol.
const WITNESS_PROTOCOL: ProtocolRange = ProtocolRange { min: 2, ..PROTOCOL };

/// Joins the cluster of the node at the given address. Returns when the witness has received the Raft log.
pub(crate) async fn join(witness: &Arc<Witness>, command: &JoinCommand) -> Result<JoinResponse, Problem> {
    let _guard = witness.join_lock.lock().await;
    let invalid = |error: &dyn std::fmt::Display| Problem::new(ProblemKind::BadRequest, error.to_string());
    let address: Endpoint = command.address.parse().map_err(|error| invalid(&error))?;
    let token: JoinToken = command.token.parse().map_err(|error: model::stored::TokenError| {
        invalid(&error).next("on a node of the cluster: steadfast token create --witness")
    })?;
    if command.if_not_member
        && let Some(response) = confirm_joined(witness, &token)
    {
        return Ok(response);
    }
    let (name, key) = (&witness.config.node, &witness.join_identity.key);
    let request = JoinRequest {
        token: token.id,
        secret: Secret::new(URL_SAFE_NO_PAD.encode(token.secret)),
        node: name.clone(),
        endpoints: witness.config.endpoints.clone(),
        certificate_request: authority::create_signing_request(key, name)
            .map_err(|error| internal("could not create the certificate signing request", &error))?,
        protocol: WITNESS_PROTOCOL,
        software: SoftwareVersion::current(),
        witness: true,
    };
    let response =
        admission::send_join_request(&witness.config.platform.peer_network(), address, &token, &request)
            .await
            .map_err(|error| admission_problem(error, address))?;
    let identity = admission::build_identity(name, key, &token, &response)
        .map_err(|error| admission_problem(error, address))?;
    let membership = create_membership(witness, identity).await?;
    let voter = wait_for_log(&membership).await?;
    let (cluster, node) = (response.cluster_name.to_string(), name.to_string());
    Ok(JoinResponse { cluster, node, voter, warnings: response.warnings, changed: true })
}

/// Returns the response to a repeated join, if this witness is a member of the cluster that issued the token.
fn confirm_joined(witness: &Witness, token: &JoinToken) -> Option<JoinResponse> {
    let membership = witness.all_memberships().into_iter().find(|membership| {
        is_issued_by_cluster_of(token, &membership.keys().identity)
            && !matches!(membership.acceptance(), Acceptance::Rejected(_))
    })?;
    Some(JoinResponse {
        cluster: membership.cluster_name.to_string(),
        node: witness.config.node.to_string(),
        voter: membership
            .engine()
            .is_some_and(|engine| engine.raft_status().voters.contains(&membership.id())),
        warnings: Vec::new(),
        changed: false,
    })
}

/// Creates the directory of a new membership and starts it. The files of an earlier membership in the same cluster are
/// moved aside.
async fn create_membership(
    witness: &Arc<Witness>,
    identity: Identity,
) -> Result<Arc<ClusterMembership>, Problem> {
    let former = witness.lock_memberships().remove(&identity.cluster);
    if let Some(former) = former {
        former.leave().await;
        while Arc::strong_count(&former) > 1 {
            // The aborted tasks exit at their next await point. The directory stays locked until then.
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    let failed = |error: &dyn std::fmt::Display| internal("could not set up the witness directory", error);
    let dir = DataDir::take(&witness.dir.path().join(identity.cluster.to_string()))
        .map_err(|error| failed(&error))?;
    let aside = dir.set_aside(&clock::wall().unix_ms().to_string()).map_err(|error| failed(&error))?;
    // The backup directory is empty unless there were earlier files. `remove_dir` keeps it if it is not empty.
    let _ = std::fs::remove_dir(&aside);
    open_file(&dir.database(), identity.node, IfMissing::Create).map_err(|error| failed(&error))?;
    identity::store(&dir, &identity).map_err(|error| failed(&error))?;
    ClusterMembership::start(witness, dir, identity).map_err(|error| failed(&error))
}

/// Waits until the leader has replicated its log. Returns whether this witness is a voter by then.
async fn wait_for_log(membership: &ClusterMembership) -> Result<bool, Problem> {
    let until = Instant::now() + JOIN_TIMEOUT;
    let mut has_log_since = None;
    while Instant::now() < until {
        if let Acceptance::Rejected(why) = membership.acceptance() {
            return Err(Problem::new(ProblemKind::Conflict, why));
        }
        let raft_status = membership.engine().map(|engine| engine.raft_status());
        // During joint consensus, the cluster still depends on the previous voters.
        if let Some(raft_status) = raft_status
            .filter(|status| status.leader.is_some() && status.applied.is_some() && !status.changing)
        {
            let votes = raft_status.voters.contains(&membership.id());
            // Promotion to voter follows shortly after the log has arrived.
            let nodes = membership.member_directory.members().iter().filter(|member| !member.witness).count();
            let may_get_vote = nodes.is_multiple_of(2) || nodes > VOTERS_MAX;
            let waited = has_log_since.get_or_insert_with(Instant::now).elapsed();
            let is_waiting = nodes == 2 || (may_get_vote && waited < VOTE_TIMEOUT);
            if votes || (raft_status.learners.contains(&membership.id()) && !is_waiting) {
                return Ok(votes);
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let text = format!(
        "this witness was admitted but is not a full member yet: it {}; the join continues in the background",
        membership.describe()
    );
    Err(Problem::new(ProblemKind::Unavailable, text).next("steadfast status"))
}
