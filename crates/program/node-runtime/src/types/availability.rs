//! On every node: runs a monitor for each registered plug-in library, and records in the database which resource types
//! are unusable on this node.
//!
//! The planner on any node reads these records, including those of nodes that are down. A record is small and is
//! written only when it changes. It has the status of each registered type, and those of the other configured types
//! that are unusable.

use super::TypeDirectory;
use crate::member::obstacle::MembershipObstacle;
use crate::used_types::UsedTypes;
use model::TypeName;
use model::desired::ClusterSpec;
use model::stored::{Actor, Command, TypeProblem};
use monitor_supervisor::{Monitors, TypeAvailabilityMap};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The poll interval in the absence of change notifications.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The interval at which the configured agents are checked, which requires reading their directories.
const AGENT_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The delay after a write. The failure of one plug-in is often followed by others, which are then written together.
const COALESCE_DELAY: Duration = Duration::from_millis(200);

/// The delay after a failed write, whose cause is unlikely to change soon.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Reasons are truncated for display in `status`; the event has the full text.
const REASON_CHARS_MAX: usize = 500;

/// The maximum number of types in the record, which bounds its size.
const TYPES_MAX: usize = 1_000;

/// Reconciles the plug-in monitors and this node's record of resource types. Never returns.
pub(crate) async fn reconcile_types(type_directory: Arc<TypeDirectory>) {
    let node = &type_directory.node;
    let mut changes = type_directory.monitors.subscribe_availability();
    let mut cache = TypeCache::default();
    loop {
        tokio::select! {
            () = node.idle.next_poll(POLL_INTERVAL) => {}
            // The sender lives as long as the node. A monitor that is back makes all of its types usable again.
            _ = changes.changed() => cache.checked_at = None,
        }
        // Without the database the registered types are unknown, so nothing is changed.
        if node.engine().is_none() {
            continue;
        }
        let Ok(state) = node.state() else { continue };
        type_directory.monitors.register(&state.spec.types);
        let Some((id, record)) = node.id().and_then(|id| Some((id, state.nodes.get(&id)?))) else {
            continue;
        };
        let mut types = cache.types(&type_directory.monitors, &state.spec).await;
        // Keep the previous status of a library that has not been checked yet, so that a node that has just started is
        // not assigned a group that it cannot run.
        let earlier = record.types.iter().filter(|(kind, _)| state.spec.library(kind).is_some());
        for (kind, problem) in earlier {
            types.entry(kind.clone()).or_insert_with(|| problem.clone());
        }
        if record.types == types || *node.obstacle.borrow() != MembershipObstacle::None || !node.quorum().has
        {
            continue;
        }
        let command = Command::ReportTypes { node: id, types };
        match node.write(Actor::Node(node.name().clone()), command).await {
            Ok(_) => sleep(COALESCE_DELAY).await,
            Err(problem) => {
                tracing::warn!(%problem, "could not record the status of the resource types");
                sleep(WRITE_RETRY_DELAY).await;
            }
        }
    }
}

/// Caches the availability of the types that are not registered plug-ins.
#[derive(Default)]
struct TypeCache {
    configured: UsedTypes,
    used: BTreeSet<TypeName>,
    checked_at: Option<Instant>,
    others: TypeAvailabilityMap,
}

impl TypeCache {
    /// The status of each type: `None` if it is usable, otherwise the problem.
    async fn types(
        &mut self,
        monitors: &Monitors,
        spec: &Arc<ClusterSpec>,
    ) -> BTreeMap<TypeName, Option<TypeProblem>> {
        let all = self.configured.get(spec);
        let used: BTreeSet<TypeName> = all.filter(|kind| spec.library(kind).is_none()).cloned().collect();
        let fresh = self.checked_at.is_some_and(|checked_at| checked_at.elapsed() < AGENT_CHECK_INTERVAL);
        if !fresh || used != self.used {
            self.others = monitors.unusable_types(&used).await;
            (self.used, self.checked_at) = (used, Some(Instant::now()));
        }
        let all = self.others.clone().into_iter().chain(monitors.type_availability());
        let problem = |problem: monitor_supervisor::TypeProblem| TypeProblem {
            reason: problem.reason.chars().take(REASON_CHARS_MAX).collect(),
            event: problem.event,
        };
        all.take(TYPES_MAX).map(|(name, availability)| (name, availability.err().map(problem))).collect()
    }
}
