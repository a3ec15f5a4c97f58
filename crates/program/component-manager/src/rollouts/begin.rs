//! Rollouts are begun here, on the node that was asked.

use crate::{Node, RequestError, peer_requests};
use api::{RolloutNode, RolloutRequest, RolloutStarted};
use model::NodeId;
use model::stored::{
    Actor, ClusterState, Command, NodeRecord, ReadinessDegree, RolloutPurpose, RolloutRecord, RolloutStage,
    SignedBaseline,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// So long a node may take to describe its activity.
const ACTIVITY_MAX: Duration = Duration::from_secs(1);

/// Begins a rollout to that target, or to the present baseline.
///
/// # Errors
/// There is no such node, nothing was validated, or a rollout is under way.
pub async fn begin(
    node: &Node,
    actor: Actor,
    purpose: RolloutPurpose,
    target: Option<Arc<SignedBaseline>>,
    request: &RolloutRequest,
) -> Result<RolloutStarted, RequestError> {
    let state = node.state();
    if state.baselines.is_empty() {
        let text = "nothing was validated yet, so nobody knows what would be right";
        return Err(RequestError::conflict(text).next("steadfast baseline capture"));
    }
    let (chosen, down) = choose_nodes(node, &state, &request.nodes, target.is_some())?;
    let order = baselines::rollout::order(&chosen, node.leader());
    let planned = |id: &NodeId| {
        let record = state.nodes.get(id)?;
        let (name, state) = (record.name.to_string(), "waiting".to_owned());
        Some(RolloutNode { name, state, differ: differ(record) })
    };
    let nodes: Vec<RolloutNode> = order.iter().filter_map(planned).collect();
    let left_out = match down.is_empty() {
        true => String::new(),
        false => format!("; left out, because down: {}", down.join(", ")),
    };
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    if nodes.is_empty() {
        let text = format!("nothing is to be put right: no node differs in what it needs{left_out}");
        return Ok(RolloutStarted { id: None, nodes, text });
    }
    if request.dry_run {
        let text = format!("{purpose}: {}, one after the other{left_out}", names.join(", "));
        return Ok(RolloutStarted { id: None, nodes, text });
    }
    let text = format!("{purpose} was begun: {}, one after the other{left_out}", names.join(", "));
    let command = Command::StartRollout { purpose, target, order, soak_s: request.soak_s };
    let revision = node.write(actor, command).await?;
    // This node may learn of it a moment later than its leader, and the client looks here.
    node.catch_up(revision).await;
    let id = node.state().rollout.as_ref().map(|rollout| rollout.id.0);
    Ok(RolloutStarted { id, nodes, text })
}

/// The nodes of a rollout, each with whether it is in maintenance, and how many groups it owns; and the names of those that
/// are left out because they are down.
#[allow(clippy::type_complexity, reason = "what `baselines::rollout::order` takes, and names")]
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
        let needs_it = state.nodes.iter().filter(|(_, record)| is_for_all || is_wrong(record));
        for (id, record) in needs_it {
            // A rollout waits for its nodes. Who is down gets what it lacks when it is back.
            match node.is_up(*id) || is_for_all {
                true => drop(chosen.insert(*id, (false, 0))),
                false => down.push(record.name.to_string()),
            }
        }
    }
    for (id, (maintenance, owned)) in &mut chosen {
        *maintenance = state.nodes.get(id).is_some_and(|record| record.readiness.maintenance);
        *owned = state.groups.values().filter(|group| group.copies.contains_key(id)).count();
    }
    Ok((chosen, down))
}

/// The number of components in which a node differs, where it does.
fn differ(record: &NodeRecord) -> Option<u64> {
    record.readiness.generation.map(|_| record.readiness.count).filter(|count| *count > 0)
}

/// Whether a difference of components keeps a resource from a node.
fn is_wrong(record: &NodeRecord) -> bool {
    let verdicts = record.readiness.resources.values();
    record.readiness.maintenance || verdicts.into_iter().any(|it| it.degree > ReadinessDegree::Lowered)
}

/// The present activity of a rollout: of the node whose turn it is, or of the leader, which watches that node afterwards.
pub async fn node_progress(node: &Node, rollout: &RolloutRecord) -> Option<String> {
    let works = rollout.turn.as_ref().filter(|turn| turn.stage != RolloutStage::Soaking);
    // For a node without power the leader answers.
    let works = works.map(|turn| turn.node).filter(|id| node.is_up(*id));
    let id = works.or_else(|| node.leader())?;
    match Some(id) == node.id() {
        true => node.rollouts.activity(),
        false => node.call_json(id, peer_requests::ROLLOUT, &(), ACTIVITY_MAX).await.ok().flatten(),
    }
}
