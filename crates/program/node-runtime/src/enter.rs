//! Becoming a member, by forming a cluster or by joining one.
//!
//! Both end with the same three steps: create the database file, store the identity, activate the identity. In this
//! order, a daemon that is killed between two steps either is still no member or resumes at its next start.

mod admit;
pub mod backup;
mod form;
mod join;
mod repeat;
mod tokens;

pub use admit::admit;
pub use form::form;
pub(crate) use form::form_from;
pub use join::{admission_problem, join};
pub use repeat::{confirm_formed, confirm_joined, is_issued_by_cluster_of};
pub use tokens::{
    DEFAULT_TOKEN_TTL, TokenOptions as TokenWanted, create as create_token, list as list_tokens,
};

use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use crate::problems::internal;
use crate::rate_limit::SourceRateLimiter;
use api::{Problem, ProblemKind};
use model::stored::Identity;
use node_data::{clock, identity};
use peer_network::tls::authority::CertificateAndKey;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::engine::{IfMissing, open_file};

/// The advice of `init` and `join` on a node that is already a member. `restore` has no such option.
const ACCEPT_MEMBERSHIP: &str = "to accept an existing membership of the same cluster, add --if-not-member";

/// The time that forming or joining may take to complete once it can no longer be rejected.
pub(crate) const COMPLETION_TIMEOUT: Duration = Duration::from_secs(60);

/// Forms and joins a cluster, and admits other nodes.
pub struct Bootstrap {
    node: Arc<LocalMember>,
    /// The private key with which this node joins, and the certificate that it presents until then.
    join_key: CertificateAndKey,
    /// Serializes `init`, `join` and `quorum force`.
    pub(crate) lock: tokio::sync::Mutex<()>,
    /// Limits the events about rejected join requests, by event number.
    event_limiters: nonpoison::Mutex<BTreeMap<u32, SourceRateLimiter>>,
}

impl Bootstrap {
    pub(crate) fn new(node: &Arc<LocalMember>, join_key: &CertificateAndKey) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            join_key: join_key.clone(),
            lock: tokio::sync::Mutex::default(),
            event_limiters: nonpoison::Mutex::default(),
        })
    }
}

/// Checks that this node may form or join a cluster: it is not a member, or its membership is no longer usable.
/// `alternative` is the advice besides an eviction.
fn require_no_membership(node: &LocalMember, alternative: &str) -> Result<(), Problem> {
    let obstacle = node.obstacle.borrow().clone();
    if matches!(
        obstacle,
        MembershipObstacle::Evicted { .. }
            | MembershipObstacle::Unusable { .. }
            | MembershipObstacle::Duplicate { .. }
            | MembershipObstacle::Diverged { .. }
    ) {
        return Ok(());
    }
    let Some(identity) = node.identity.borrow().clone() else { return Ok(()) };
    let text = format!("this node is already a member of cluster {}", identity.cluster_name);
    let evict = format!("to remove this node, run on another member: steadfast node evict {}", node.name());
    Err(Problem::new(ProblemKind::Conflict, text).next(format!("{alternative}; {evict}")))
}

/// Installs a new identity. The order of the steps is safe against a crash at any point.
async fn install_identity(node: &LocalMember, identity: Identity) -> Result<(), Problem> {
    crate::engine::stop_and_forget(node).await;
    let backup_dir = node
        .dir
        .set_aside(&clock::wall().unix_ms().to_string())
        .map_err(|error| internal("cannot move the old data files aside", &error))?;
    // Removes the backup directory only if it is empty, that is, if there were no old files.
    let _ = std::fs::remove_dir(&backup_dir);
    let (path, id) = (node.dir.database(), identity.node);
    let created = scheduling::spawn_blocking(move || open_file(&path, id, IfMissing::Create).map(drop)).await;
    created
        .map_err(|error| internal("cannot create the cluster database", &error))?
        .map_err(|error| internal("cannot create the cluster database", &error))?;
    // The file may have been lost together with the database. Without it, the next start would be rejected as a copy.
    identity::store_incarnations(&node.dir, &node.incarnation_history)
        .map_err(|error| internal("cannot store the incarnations", &error))?;
    identity::store(&node.dir, &identity).map_err(|error| internal("cannot store the identity", &error))?;
    node.become_member(identity).map_err(|error| internal("the new certificate is not usable", &error))
}

/// Polls until `done` returns `true`. Returns `false` if the timeout expires first.
pub(crate) async fn wait_until(mut done: impl FnMut() -> bool, timeout: Duration) -> bool {
    let deadline = tokio::time::Instant::now() + timeout;
    while !done() {
        if tokio::time::Instant::now() >= deadline {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    true
}
