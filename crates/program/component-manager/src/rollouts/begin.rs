//! Starts a rollout on the node that received the request.

use crate::{Node, RequestError, peer_endpoints};
use api::{RolloutNode, RolloutRequest, RolloutStarted};
use model::NodeId;
use model::stored::{
    Actor, ClusterState, Command, NodeRecord, ReadinessDegree, RolloutPurpose, RolloutRecord, SignedBaseline,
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
    let (chosen, down) = choose_nodes(node, &state, &request.nodes, target.is_some() || is_os_update)?;
    let order = baselines::rollout::order_nodes(&chosen, node.leader());
    let planned = |id: &NodeId| {
        let record = state.nodes.get(id)?;
        let (name, state) = (record.name.to_string(), api::RolloutNodeState::Waiting);
        Some(RolloutNode { name, state, differ: difference_count(record) })
    };
    let nodes: Vec<RolloutNode> = order.iter().filter_map(planned).collect();
    let skipped = match down.is_empty() {
        true => String::new(),
        false => format!("; skipped (down): {}", down.join(", ")),
    };
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    if nodes.is_empty() {
        let text = format!("nothing to repair: no node has a required component that differs{skipped}");
        return Ok(RolloutStarted { id: None, nodes, text });
    }
    let pace = if names.len() > 1 { ", one node at a time" } else { "" };
    if request.dry_run {
        let text = format!("{purpose} would run on {}{pace}{skipped}", names.join(", "));
        return Ok(RolloutStarted { id: None, nodes, text });
    }
    let text = format!("{purpose} started on {}{pace}{skipped}", names.join(", "));
    let command = Command::StartRollout { purpose, target, order, soak_s: request.soak_s };
    let revision = node.write(actor, command).await?;
    // This node may apply the change later than the leader, and the client polls this node.
    node.catch_up(revision).await;
    let id = node.state()?.rollout.as_ref().map(|rollout| rollout.id.0);
    Ok(RolloutStarted { id, nodes, text })
}

/// Selects the nodes of a rollout. Returns, for each node, whether it is in maintenance and how many groups it owns;
/// and the names of the nodes that are skipped because they are down.
#[allow(clippy::type_complexity, reason = "the argument type of `baselines::rollout::order`, plus names")]
fn choose_nodes(
    node: &Node,
    state: &ClusterState,
    names: &[String],
    is_for_all: bool,
) -> Result<(BTreeMap<NodeId, (bool, usize)>, Vec<String>), RequestError> {
    let mut chosen: BTreeMap<NodeId, (bool, usize)> = BTreeMap::new();
    for name in names {
        let found = name.parse().ok().and_then(|name| state.node_named(&name));
        let (id, _) = found.ok_or_else(|| {
            let text = format!("no node named `{name}`");
            RequestError::NotFound { text, next: "steadfast node list".to_owned() }
        })?;
        chosen.insert(id, (false, 0));
    }
    let mut down = Vec::new();
    if chosen.is_empty() {
        let candidates = state.nodes.iter().filter(|(_, record)| is_for_all || needs_repair(record));
        for (id, record) in candidates {
            // A rollout waits for each of its nodes. A node that is down gets the missing files when it returns.
            match node.is_up(*id) || is_for_all {
                true => drop(chosen.insert(*id, (false, 0))),
                false => down.push(record.name.to_string()),
            }
        }
    }
    for (id, (maintenance, owned)) in &mut chosen {
        *maintenance = state.nodes.get(id).is_some_and(|record| record.readiness.maintenance);
        // A primary counts twice, so that its replicas come first and it is switched over only once.
        let instances = state.groups.values().filter_map(|group| group.ownerships.get(id));
        *owned = instances.map(|instance| 1 + usize::from(instance.primary)).sum();
    }
    Ok((chosen, down))
}

/// Returns the number of components that differ from the baseline on a node; `None` if none do.
fn difference_count(record: &NodeRecord) -> Option<u64> {
    record.readiness.generation.map(|_| record.readiness.count).filter(|count| *count > 0)
}

/// Whether a component difference prevents a resource from running on the node.
fn needs_repair(record: &NodeRecord) -> bool {
    let verdicts = record.readiness.resources.values();
    record.readiness.maintenance
        || verdicts.into_iter().any(|verdict| verdict.degree > ReadinessDegree::Lowered)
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
