//! The leader's inputs to a rolling OS update, and the new baseline at its end.

use crate::components::{check_signed, draft, signed_text};
use crate::{Node, RequestError};
use api::{BaselineDraftRequest, BaselineKind};
use baselines::os_update::{ClusterFacts, drain_obstacle};
use model::stored::{
    Actor, ClusterState, RolloutChange, RolloutRecord, RolloutStage, RolloutState, SignedBaseline,
};
use std::sync::Arc;

/// Collects the state of the groups and the witness.
pub(super) fn cluster_facts(node: &Node, state: &ClusterState, rollout: &RolloutRecord) -> ClusterFacts {
    let mut facts = ClusterFacts::default();
    // Planning is skipped while no decision depends on it.
    let needs_plan = match &rollout.turn {
        Some(turn) => matches!(turn.stage, RolloutStage::Draining | RolloutStage::Soaking),
        None => rollout.state == RolloutState::Running,
    };
    if needs_plan {
        (facts.unsettled, facts.failed_group) = node.unsettled_and_failed(state);
    }
    facts.down_witness =
        state.witnesses.iter().find(|(id, _)| !node.is_up(**id)).map(|(_, record)| record.name.to_string());
    let is_maintenance = state.maintenance || state.spec.maintenance;
    let drain = rollout.turn.as_ref().filter(|turn| turn.stage == RolloutStage::Draining);
    for (name, record) in &state.groups {
        if let Some(turn) = drain {
            facts.add_moved_instances(name.as_str(), record, turn.since, node_data::clock::wall());
        }
        for owner in record.ownerships.keys() {
            facts.owned_group.insert(*owner, name.to_string());
            let obstacle = state
                .spec
                .group(name)
                .and_then(|group| drain_obstacle(group, record, *owner, is_maintenance));
            facts.drain_obstacle.extend(obstacle.map(|why| (*owner, why)));
        }
    }
    facts
}

/// Returns the change that finishes the update, with the raised baseline or the reason why there is none.
pub(super) async fn finish(node: &Node, rollout: &RolloutRecord) -> RolloutChange {
    node.rollouts.set_lead(Some("raising the baseline".to_owned()));
    match raised_baseline(node, rollout).await {
        Ok(baseline) => RolloutChange::FinishOsUpdate { baseline: baseline.map(Arc::new), not_raised: None },
        Err(error) => {
            let reason =
                format!("{error}; see `steadfast component diff`, then run `steadfast baseline raise`");
            RolloutChange::FinishOsUpdate { baseline: None, not_raised: Some(reason) }
        }
    }
}

/// Drafts and signs a baseline exactly as `steadfast baseline raise` does. `None` if no new baseline is needed.
async fn raised_baseline(
    node: &Node,
    rollout: &RolloutRecord,
) -> Result<Option<SignedBaseline>, RequestError> {
    if node.state()?.baselines.is_empty() {
        return Ok(None);
    }
    let request = BaselineDraftRequest {
        reason: Some(format!("OS update (rollout {}), started by {}", rollout.id.0, rollout.by)),
        ..BaselineDraftRequest::new(BaselineKind::Raise)
    };
    let actor = Actor::Node(node.name().clone());
    let draft = draft(node, &actor, &request).await?;
    if draft.is_redundant {
        return Ok(None);
    }
    if draft.before.as_ref().is_some_and(|before| before.expires.is_some()) {
        return Err(RequestError::conflict("raising it would make its temporary downgrade permanent"));
    }
    let unsigned = SignedBaseline { text: signed_text(&draft.baseline), signatures: Vec::new() };
    Ok(Some(check_signed(node, &actor, unsigned, true).await?.0))
}
