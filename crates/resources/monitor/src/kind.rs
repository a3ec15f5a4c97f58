//! The traits of resource types and of resources.

use crate::outbox::Outbox;
use model::{GroupName, TypeName};
use nonpoison::Mutex;
use resource_api::message::{MonitorEnvironment, TypeAvailability};
use resource_api::{Cluster, FromMonitor, Instance, Notes, Outcome, TypeDescription, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// A boxed future. Dropping it cancels its unfinished work, including any process that it started for that work.
pub(crate) type Future<T> = Pin<Box<dyn std::future::Future<Output = T> + Send>>;

pub(crate) trait ResourceType: Send + Sync {
    /// The reason why the type cannot be used on this node, if any. Must be cheap: it is called for each listed type.
    fn problem(&self) -> Option<String> {
        None
    }

    /// Describes the type. The error is the reason why no description is available.
    fn describe(&self) -> Future<Result<TypeDescription, String>>;

    /// Creates a resource of this type, without side effects.
    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome>;
}

/// A set of types whose names share a prefix, such as `ocf` in `ocf:heartbeat:Dummy`.
pub(crate) trait TypeFamily: Send + Sync {
    /// The type of this name, if there is one on this node.
    fn find(&self, kind: &TypeName) -> Option<Arc<dyn ResourceType>>;

    /// Explains why the type was not found, and how to fix that.
    fn explain_missing(&self, kind: &TypeName) -> String;

    /// Lists the types on this node. May read directories.
    fn list(&self) -> Vec<TypeAvailability>;
}

/// A resource. Calls never overlap, except that `terminate` may start while another call is being cancelled.
pub(crate) trait Resource: Send + Sync {
    /// Runs an operation. The caller enforces the deadline by dropping the future; the request includes the deadline
    /// for types that pass it on to an agent.
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome>;

    /// Removes the state that the type keeps between calls. Called when the resource is removed from the cluster.
    fn forget(self: Arc<Self>) -> Future<()> {
        Box::pin(async {})
    }

    /// Sends SIGKILL to the processes behind the resource's lease gate. `offline` follows, and cleans up.
    fn kill_processes(self: Arc<Self>) -> Future<()> {
        Box::pin(async {})
    }

    /// Resolves with the new state when the kernel or a service manager reports a change. Awaited only while the
    /// resource is watched, and created again after each call.
    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(std::future::pending())
    }
}

/// A call.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// The verb that is called.
    pub(crate) verb: Verb,
    /// The timeout of the call.
    pub(crate) deadline: Duration,
    /// Additional arguments of the verb.
    pub(crate) arguments: BTreeMap<String, String>,
}

/// The context that all resources of a monitor share: its environment and the channel to the daemon.
#[derive(Debug)]
pub(crate) struct MonitorContext {
    /// The node name, the runtime directory and the optional cgroup.
    pub(crate) place: MonitorEnvironment,
    pub(crate) outbox: Arc<Outbox>,
    /// The state received from the daemon, plus the notes that local agents have set since.
    pub(crate) facts: Mutex<ClusterFacts>,
    /// Notified when a note arrives from the daemon.
    pub(crate) note_received: tokio::sync::Notify,
    /// Signalled when the daemon sends a new view of the cluster.
    pub(crate) cluster_changed: tokio::sync::watch::Sender<()>,
    /// The groups whose instance on this node is a replica that streams from its primary.
    pub(crate) streaming_groups: tokio::sync::watch::Sender<BTreeSet<GroupName>>,
}

/// The facts about the cluster that agents may ask for.
#[derive(Debug)]
pub(crate) struct ClusterFacts {
    pub(crate) notes: Notes,
    pub(crate) cluster: Cluster,
    /// The names by which agents know the open resources.
    pub(crate) agent_names: std::collections::BTreeMap<resource_api::ResourceId, String>,
}

impl ClusterFacts {
    pub(crate) fn new(notes: Notes, cluster: Cluster) -> Self {
        Self { notes, cluster, agent_names: std::collections::BTreeMap::new() }
    }

    /// The name by which its agent knows a resource of this monitor.
    pub(crate) fn agent_name(&self, id: &resource_api::ResourceId) -> String {
        self.agent_names.get(id).cloned().unwrap_or_else(|| id.agent_name())
    }
}

impl MonitorContext {
    pub(crate) fn new(place: MonitorEnvironment, outbox: Arc<Outbox>) -> Self {
        let known = ClusterFacts::new(Notes::default(), Cluster::single_node(&place.node));
        let (note_received, cluster_changed, streaming_groups) = Default::default();
        Self { place, outbox, facts: Mutex::new(known), note_received, cluster_changed, streaming_groups }
    }

    pub(crate) fn cluster_facts(&self) -> MutexGuard<'_, ClusterFacts> {
        self.facts.lock()
    }

    /// The name by which administrators know the group with this runtime name.
    pub(crate) fn configured_group(&self, group: &GroupName) -> GroupName {
        self.cluster_facts().cluster.names.configured_group(group).clone()
    }

    pub(crate) fn set_cluster(&self, cluster: Cluster) {
        self.cluster_facts().cluster = cluster;
        self.cluster_changed.send_replace(());
    }

    pub(crate) fn set_streaming(&self, group: &GroupName, is_streaming: bool) {
        self.streaming_groups.send_if_modified(|groups| match is_streaming {
            true => groups.insert(group.clone()),
            false => groups.remove(group),
        });
    }

    /// Queues a message for the daemon.
    pub(crate) fn send(&self, message: FromMonitor) {
        self.outbox.push(message);
    }
}

impl Drop for MonitorContext {
    fn drop(&mut self) {
        // No sender is left.
        self.outbox.close();
    }
}

/// The outcome for a verb that a type does not implement.
pub(crate) fn unimplemented(verb: Verb) -> Outcome {
    let reason = format!("the resource type does not support `{verb}`");
    Outcome::failed(resource_api::Failure::Unimplemented, reason)
}
