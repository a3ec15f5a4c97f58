//! Starts a rollout on the node that received the request.

use super::selection::Selection;
use crate::{Node, RequestError, peer_endpoints};
use api::{RolloutNode, RolloutRequest, RolloutStarted};
use model::NodeId;
use model::stored::{
    Actor, ClusterState, Command, ReadinessRecord, RolloutPurpose, RolloutRecord, SignedBaseline,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The time that a node has to report its activity.
const ACTIVITY_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts a rollout to `target`, or to the current baseline if it is `None`.
///
/// # Errors
/// A named node does not exist, no baseline has been captured, or another rollout is in progress.
pub async fn begin(
    node: &Node,
    actor: Actor,
    purpose: RolloutPurpose,
    target: Option<Arc<SignedBaseline>>,
    request: &RolloutRequest,
) -> Result<RolloutStarted, RequestError> {
    let state = node.state()?;
    let is_os_update = matches!(purpose, RolloutPurpose::OsUpdate(_));
    if let RolloutPurpose::OsUpdate(update) = &purpose {
        baselines::os_update::command::validate(update)
            .map_err(|error| RequestError::Invalid(error.to_string()))?;
    } else if state.baselines.is_empty() {
        let text = "cannot start a rollout because no baseline has been captured";
        return Err(RequestError::conflict(text).next("steadfast baseline capture"));
    }
    let Selection { chosen, exceptions } = if !request.nodes.is_empty() {
        Selection::named(&state, &request.nodes)?
    } else if target.is_some() || is_os_update {
        Selection::all(&state)
    } else {
        Selection::damaged(node).await?
    };
    let order = baselines::rollout::order_nodes(&order_criteria(&state, &chosen), node.leader());
    let planned = |id: &NodeId| {
        let (name, state) = (state.nodes.get(id)?.name.to_string(), api::RolloutNodeState::Waiting);
        Some(RolloutNode { name, state, differ: difference_count(chosen.get(id)?) })
    };
    let nodes: Vec<RolloutNode> = order.iter().filter_map(planned).collect();
    let exceptions: String = exceptions.iter().flat_map(|clause| ["; ", clause]).collect();
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    if nodes.is_empty() {
        let text = format!("nothing to repair: no node has a required component that differs{exceptions}");
        return Ok(RolloutStarted { id: None, nodes, text });
    }
    let pace = if names.len() > 1 { ", one node at a time" } else { "" };
    if request.dry_run {
        let text = format!("{purpose} would run on {}{pace}{exceptions}", names.join(", "));
        return Ok(RolloutStarted { id: None, nodes, text });
    }
    let text = format!("{purpose} started on {}{pace}{exceptions}", names.join(", "));
    let command = Command::StartRollout { purpose, target, order, soak_s: request.soak_s };
    let revision = node.write(actor, command).await?;
    // This node may apply the change later than the leader, and the client polls this node.
    node.catch_up(revision).await;
    let id = node.state()?.rollout.as_ref().map(|rollout| rollout.id.0);
    Ok(RolloutStarted { id, nodes, text })
}

/// Returns, for each node, whether it is in maintenance and how many groups it owns.
fn order_criteria(
    state: &ClusterState,
    chosen: &BTreeMap<NodeId, ReadinessRecord>,
) -> BTreeMap<NodeId, (bool, usize)> {
    let criteria = chosen.iter().map(|(id, readiness)| {
        // A primary counts twice, so that its replicas come first and it is switched over only once.
        let instances = state.groups.values().filter_map(|group| group.ownerships.get(id));
        (*id, (readiness.maintenance, instances.map(|instance| 1 + usize::from(instance.primary)).sum()))
    });
    criteria.collect()
}

/// Returns the number of components that differ from the baseline on a node; `None` if none do.
fn difference_count(readiness: &ReadinessRecord) -> Option<u64> {
    readiness.generation.map(|_| readiness.count).filter(|count| *count > 0)
}

/// Returns the current activity of a rollout, as reported by the node whose turn it is or by the leader.
pub async fn node_progress(node: &Node, rollout: &RolloutRecord) -> Option<String> {
    let works = rollout.turn.as_ref().filter(|turn| !rollout.is_completed_by_leader(turn.stage));
    // The leader reports for a node that is down.
    let works = works.map(|turn| turn.node).filter(|id| node.is_up(*id));
    let id = works.or_else(|| node.leader())?;
    match Some(id) == node.id() {
        true => node.rollouts.activity(),
        false => node.call(id, peer_endpoints::ROLLOUT, &(), ACTIVITY_REQUEST_TIMEOUT).await.ok().flatten(),
    }
}
