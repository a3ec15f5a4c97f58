//! The node on which components are managed, and what the daemon provides for that.

use crate::components::ComponentState;
use crate::error::{CallError, WriteError};
use crate::rollouts::RolloutProgress;
use bytes::Bytes;
use futures::future::BoxFuture;
use model::stored::{Actor, ClusterState, Command, MemberHint};
use model::{GroupName, NodeId, NodeName, Revision, TypeName};
use node_data::{DataDir, EventLog};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The cluster, as this node takes part in it.
pub trait Cluster {
    /// This node's name.
    fn name(&self) -> &NodeName;
    /// This node's number, once it has one.
    fn id(&self) -> Option<NodeId>;
    /// The cluster database as this node has it; empty before there is one.
    fn state(&self) -> Arc<ClusterState>;
    /// The other members.
    fn others(&self) -> Vec<MemberHint>;
    /// Whether a member is heard from; this node always is.
    fn is_up(&self, id: NodeId) -> bool;
    /// The leader, if a majority stands behind one.
    fn leader(&self) -> Option<NodeId>;
    /// Whether this node takes part, and a majority is there.
    fn can_write(&self) -> bool;
    /// Why this node has no cluster database.
    fn why_no_cluster(&self) -> String;
    /// Changes the cluster database; returns its revision with the change.
    fn write(&self, actor: Actor, command: Command) -> BoxFuture<'_, Result<Revision, WriteError>>;
    /// Waits, for some seconds at most, until this node has the cluster database as of that revision.
    fn catch_up(&self, revision: Revision) -> BoxFuture<'_, ()>;
    /// Sends a request to a member; returns the body of its answer.
    fn call<'c>(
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
    /// The folder in which each resource has its cgroup, where there are cgroups.
    fn resources_cgroup(&self) -> Option<PathBuf>;
    /// The program that loads plug-ins.
    fn plugin_host(&self) -> PathBuf;
    /// Replaces the resource monitors among these processes, and returns which were. Resources go on running.
    fn replace_monitors(&self, processes: BTreeSet<u32>) -> BoxFuture<'_, BTreeSet<u32>>;
    /// Why one of these types cannot be used here yet; nothing, if all can.
    fn unusable_type(&self, kinds: BTreeSet<TypeName>) -> BoxFuture<'_, Option<String>>;
}

/// The leader's knowledge of where groups run, and where they could.
pub trait Placement {
    /// Whether the daemon of a member stops, and its groups move away.
    fn is_leaving(&self, node: NodeId) -> bool;
    /// The groups whose resources all serve on a node.
    fn serving_groups(&self, state: &ClusterState, node: NodeId) -> BTreeSet<GroupName>;
    /// The first of these groups that would come to a node if that were asked for.
    fn first_movable(&self, state: &ClusterState, groups: &[&GroupName], to: &NodeName) -> Option<GroupName>;
    /// For each of these nodes, the groups on it that no other ready node could take over.
    fn irreplaceable(&self, state: &ClusterState, nodes: &[NodeId]) -> BTreeMap<NodeId, Vec<String>>;
}

/// All that the daemon provides.
pub trait Host: Cluster + Workload + Placement + Send + Sync + 'static {}

impl<T: Cluster + Workload + Placement + Send + Sync + 'static> Host for T {}

/// The node on which components are managed; clones are the same node.
#[derive(Clone)]
pub struct Node {
    pub(crate) dir: Arc<DataDir>,
    pub(crate) log: EventLog,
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
    /// The node of this host, with its files. Nothing is watched yet.
    ///
    /// # Errors
    /// This process may not open more files.
    pub fn new(host: Arc<dyn Host>, dir: Arc<DataDir>, log: EventLog) -> std::io::Result<Self> {
        let components = Arc::new(ComponentState::new()?);
        Ok(Self { dir, log, components, rollouts: Arc::default(), host })
    }

    /// The generation of the baseline that applies to this node.
    #[must_use]
    pub fn baseline_generation(&self) -> Option<u64> {
        self.components.baseline_generation()
    }

    /// The exceptions of that baseline that have expired.
    #[must_use]
    pub fn expired_exceptions(&self) -> Vec<String> {
        self.components.expired_exceptions()
    }

    /// The present activity of this node in a rollout, in words.
    #[must_use]
    pub fn rollout_activity(&self) -> Option<String> {
        self.rollouts.activity()
    }

    /// Whether this node leads, with a majority behind it.
    pub(crate) fn leads(&self) -> bool {
        let leader = self.leader();
        leader.is_some() && leader == self.id()
    }

    /// Sends a request to a member as JSON, and reads its answer as JSON.
    pub(crate) async fn call_json<T: serde::de::DeserializeOwned>(
        &self,
        to: NodeId,
        path: &str,
        body: &impl serde::Serialize,
        limit: Duration,
    ) -> Result<T, CallError> {
        let unreadable = |error: serde_json::Error| CallError(format!("not understood: {error}"));
        let body = serde_json::to_vec(body).map_err(unreadable)?;
        let answer = self.call(to, path, body.into(), limit).await?;
        serde_json::from_slice(&answer).map_err(unreadable)
    }
}
