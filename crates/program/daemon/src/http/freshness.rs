//! Confirms that this node's credentials and sessions are current, before a remote caller gets more than a viewer's
//! access. A node that is cut off from the others does not learn of a revocation.
//!
//! The confirmation writes nothing, so a client that polls causes no disk flushes.

use super::peer_endpoints;
use api::{Problem, ProblemKind};
use model::Revision;
use node_runtime::member::LocalMember;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait for an election and for missing changes. It ends before the shortest timeout of a client.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(8);

/// The timeout of one request to the leader, which may just have been lost.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Waits until this node has quorum, and has applied the changes that the leader has applied.
pub(super) async fn confirm_current(node: &LocalMember) -> Result<(), Problem> {
    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    loop {
        let quorum = node.quorum();
        if quorum.knows_voters() && !quorum.is_reachable() {
            return Err(explain_refusal(node, &node.no_quorum(&quorum, false)));
        }
        match tokio::time::timeout_at(deadline, has_caught_up(node)).await {
            Ok(true) => return Ok(()),
            Ok(false) if Instant::now() < deadline => tokio::time::sleep(RETRY_DELAY).await,
            Ok(false) | Err(_) => break,
        }
    }
    let text = "no leader has confirmed that this node's copy of the cluster database is current";
    Err(explain_refusal(node, &Problem::new(ProblemKind::Unavailable, text)))
}

async fn has_caught_up(node: &LocalMember) -> bool {
    if node.is_leader() {
        return true;
    }
    let Some(Ok(leader)) = node.call_leader(peer_endpoints::PROGRAM, &(), LEADER_TIMEOUT).await else {
        return false;
    };
    node.catch_up(Revision(leader.revision)).await;
    // A leader whose database has closed reports revision 0.
    leader.revision > 0 && node.engine().is_some_and(|engine| engine.state().revision.0 >= leader.revision)
}

fn explain_refusal(node: &LocalMember, cause: &Problem) -> Problem {
    let name = node.name();
    let text = format!(
        "{name} cannot verify that your access has not been revoked, so it grants only the viewer role: {}",
        cause.message
    );
    Problem::new(cause.kind, text).next(format!(
        "use a node that has quorum; or, as root on {name}, run the command or `steadfast console`"
    ))
}
