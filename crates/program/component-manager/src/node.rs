//! The node whose components are managed, and the traits through which the daemon supports that.

use crate::components::ComponentState;
use crate::error::{CallError, DatabaseClosed, WriteError};
use crate::rollouts::RolloutProgress;
use api::endpoint::{EncodesAs, PeerEndpoint, PeerResponse};
use baselines::last_ready::ComponentChecks;
use bytes::Bytes;
use futures::future::BoxFuture;
use model::stored::{Actor, ClusterState, Command, MemberHint};
use model::{GroupName, NodeId, NodeName, Revision, TypeName};
use node_data::idle::Idle;
use node_data::{DataDir, EventLog};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// This node's access to the cluster.
pub trait Cluster {
    /// This node's name.
    fn name(&self) -> &NodeName;
    /// This node's ID, once it has been assigned.
    fn id(&self) -> Option<NodeId>;
    fn is_evicted(&self) -> bool;
    /// The local copy of the cluster database. It is empty only on a node that belongs to no cluster.
    fn state(&self) -> Result<Arc<ClusterState>, DatabaseClosed>;
    /// The last revision that this node is known to have applied.
    fn last_revision(&self) -> Revision;
    fn others(&self) -> Vec<MemberHint>;
    /// Whether a member's heartbeats are arriving. Always true for this node.
    fn is_up(&self, id: NodeId) -> bool;
    /// The leader, if a majority supports one.
    fn leader(&self) -> Option<NodeId>;
    /// Whether this node is an active member and the cluster has quorum.
    fn can_write(&self) -> bool;
    /// The reason why this node has no cluster database.
    fn why_no_cluster(&self) -> String;
    /// Writes to the cluster database. Returns the revision that contains the change.
    fn write(&self, actor: Actor, command: Command) -> BoxFuture<'_, Result<Revision, WriteError>>;
    /// Waits up to a few seconds until the local copy of the cluster database has reached `revision`.
    fn catch_up(&self, revision: Revision) -> BoxFuture<'_, ()>;
    /// Sends a request to a member, and returns the response body.
    fn post<'c>(
        &'c self,
        to: NodeId,
        path: &'c str,
        body: Bytes,
        limit: Duration,
    ) -> BoxFuture<'c, Result<Bytes, CallError>>;
}

/// The resources that run on this node.
pub trait Workload {
    /// Whether no resource of the cluster is open here.
    fn is_idle(&self) -> bool;
    /// The directory that contains the cgroup of each resource, if cgroups are available.
    fn resources_cgroup(&self) -> Option<PathBuf>;
    /// The program that loads plug-ins.
    fn plugin_host(&self) -> PathBuf;
    /// Replaces those of `processes` that are resource monitors, and returns their PIDs. Resources keep running.
    fn replace_monitors(&self, processes: BTreeSet<u32>) -> BoxFuture<'_, BTreeSet<u32>>;
    /// Records how far the drills of the groups come on this node, before its files are changed.
    fn drill_before_change(&self) -> BoxFuture<'_, ()>;
    /// Describes a group whose drill no longer comes that far.
    fn find_drill_regression(&self) -> BoxFuture<'_, Option<String>>;
    /// Passes on the findings about the components of each resource (`GROUP/RESOURCE`), for the checks of a standby.
    fn set_component_checks(&self, checks: BTreeMap<String, Arc<ComponentChecks>>);
    /// The findings of those checks that every affected group has accepted.
    fn accepted_faults(&self) -> BoxFuture<'_, BTreeSet<String>>;
    /// The reason why one of these types is not usable here yet; `None` if all are usable.
    fn unusable_type(&self, kinds: BTreeSet<TypeName>) -> BoxFuture<'_, Option<String>>;
}

/// The leader's view of where groups run and where they could run.
pub trait Placement {
    /// Whether a member's daemon is shutting down and its groups are moving away.
    fn is_leaving(&self, node: NodeId) -> bool;
    /// The groups whose resources are all in service on a node.
    fn serving_groups(&self, state: &ClusterState, node: NodeId) -> BTreeSet<GroupName>;
    /// Whether a node reports an external cause, such as a missing program, that keeps it from running a group.
    fn has_obstacle(&self, node: NodeId, group: &GroupName) -> bool;
    /// The first of these groups that would move to a node if the move were requested.
    fn first_movable(&self, state: &ClusterState, groups: &[&GroupName], to: &NodeName) -> Option<GroupName>;
    /// For each of these nodes, the groups on it that no other ready node could take over.
    fn irreplaceable(&self, state: &ClusterState, nodes: &[NodeId]) -> BTreeMap<NodeId, Vec<String>>;
    /// A description of a group that is changing or whose replicas have not caught up, and the name of a group that
    /// has failed and runs nowhere.
    fn unsettled_and_failed(&self, state: &ClusterState) -> (Option<String>, Option<String>);
}

/// All services that the daemon provides to this crate.
pub trait Host: Cluster + Workload + Placement + Send + Sync + 'static {}

impl<T: Cluster + Workload + Placement + Send + Sync + 'static> Host for T {}

/// A handle to the node whose components are managed. Clones share the same state.
#[derive(Clone)]
pub struct Node {
    pub(crate) dir: Arc<DataDir>,
    pub(crate) log: EventLog,
    pub(crate) idle: Idle,
    pub(crate) components: Arc<ComponentState>,
    pub(crate) rollouts: Arc<RolloutProgress>,
    host: Arc<dyn Host>,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({})", self.name())
    }
}

impl Deref for Node {
    type Target = dyn Host;

    fn deref(&self) -> &Self::Target {
        &*self.host
    }
}

impl Node {
    /// Creates the handle. No files are monitored yet.
    pub fn new(host: Arc<dyn Host>, dir: Arc<DataDir>, log: EventLog, idle: Idle) -> std::io::Result<Self> {
        let components = Arc::new(ComponentState::new()?);
        Ok(Self { dir, log, idle, components, rollouts: Arc::default(), host })
    }

    /// The generation of the baseline that applies to this node.
    pub fn baseline_generation(&self) -> Option<u64> {
        self.components.baseline_generation()
    }

    /// The exceptions of that baseline that have expired.
    pub fn expired_exceptions(&self) -> Vec<String> {
        self.components.expired_exceptions()
    }

    /// A description of this node's current rollout activity.
    pub fn rollout_activity(&self) -> Option<String> {
        self.rollouts.activity()
    }

    /// Whether this node is the leader and is supported by a majority.
    pub(crate) fn is_leader(&self) -> bool {
        let leader = self.leader();
        leader.is_some() && leader == self.id()
    }

    /// Sends a request to a member, and decodes the response.
    pub(crate) async fn call<Caller, Request, Response: PeerResponse>(
        &self,
        to: NodeId,
        endpoint: PeerEndpoint<Caller, Request, Response>,
        request: &impl EncodesAs<Request>,
        limit: Duration,
    ) -> Result<Response::Decoded, CallError> {
        let unreadable = |error: serde_json::Error| CallError(format!("invalid JSON: {error}"));
        let body = request.to_body().map_err(unreadable)?;
        Response::from_body(self.post(to, endpoint.path, body, limit).await?).map_err(unreadable)
    }
}
