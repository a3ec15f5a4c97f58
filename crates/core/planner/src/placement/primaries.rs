//! Chooses the primaries among the instances of a clone.
//!
//! Only a running instance that has reported a promotion score can be promoted. A starting instance reports its score
//! once it is up, and the next plan promotes it. An eligible primary is kept, and so is an instance whose promotion is
//! in progress, because the reported scores change during a promotion.

use super::colocation::Followers;
use super::pass::PlacementPass;
use super::{ChosenNode, constraints};
use crate::ids::GroupIx;
use crate::problem::is_acceptable;
use crate::view::{GroupView, InstanceView, State, Takeover};
use model::desired::{OnFail, SeparationScope};

/// Marks the chosen nodes whose instances are to be primaries.
pub(super) fn choose_primaries(pass: &PlacementPass<'_>, ix: GroupIx, places: &mut [ChosenNode]) {
    let (problem, group) = (pass.problem, &pass.problem.groups[ix]);
    let desired = count_available_roles(pass, ix);
    if desired == 0 {
        return;
    }
    let followers = match places.len() > desired {
        true => Followers::of_primary(pass, ix),
        false => Followers::none(pass, ix),
    };
    let mut candidates: Vec<_> = places
        .iter()
        .enumerate()
        .filter_map(|(index, at)| {
            let instance = group.instance_on(at.node)?;
            let is_well =
                |(resource, state): (_, &_)| is_acceptable(problem, group, resource, at.node, *state);
            let runs = instance.states.iter().all(is_well);
            let must_demote = instance.states.iter().any(|(resource, state)| {
                *state == State::Failed && group.resource(resource).policy.on_fail == OnFail::Demote
            });
            let (stale_rank, reported) = reported_score(group.view, instance.view)?;
            let is_held = group.held_on == Some(at.node);
            let configured = problem
                .primary_score(group, at.node)
                .or(is_held.then_some(0))
                .filter(|_| runs || (instance.view.primary && !must_demote))?;
            // A `never_with` group that was placed earlier excludes the node for the primary.
            let conflicts = |(other, scope): &(GroupIx, SeparationScope)| {
                pass.presence_of(*other, at.node, *scope) == constraints::Presence::Placed
            };
            let has_role = instance.view.may_be_primary();
            let is_pending = !has_role && problem.pending_check(group, at.node, true).is_some();
            if is_pending || group.primary_never_with.iter().any(conflicts) {
                return None;
            }
            let is_sticky = has_role && !group.may_fail_back && pass.feasible_move_target(ix).is_none();
            let is_requested = pass.feasible_move_target(ix) == Some(at.node);
            let score = i64::from(reported) + i64::from(configured) + followers.score(at.node);
            let penalty = followers.penalty(at.node);
            let is_diskless = group.view.replication.diskless_primary.as_ref() == Some(&instance.view.node);
            let fitness = (stale_rank, penalty, !is_held, is_diskless);
            Some(((fitness, !is_requested, !is_sticky, -score, !has_role, at.node), index))
        })
        .collect();
    candidates.sort_unstable();
    for (_, index) in candidates.into_iter().take(desired) {
        places[index].primary = true;
    }
}

/// The number of primaries that may be chosen.
fn count_available_roles(pass: &PlacementPass<'_>, ix: GroupIx) -> usize {
    let (problem, group) = (pass.problem, &pass.problem.groups[ix]);
    let desired = group.clones.map_or(0, |clones| clones.primaries as usize);
    // A lost primary that may still be running counts toward the limit.
    let lost = group.instances.iter().filter(|instance| {
        let gone = !constraints::is_available(problem.nodes[instance.node].availability);
        gone && instance.view.may_be_primary() && matches!(instance.view.takeover, Takeover::Never(_))
    });
    desired.saturating_sub(lost.count())
}

/// The promotion score of an instance. One that is only a last resort has its rank among those instead. A primary has a
/// veto only if it was replaced, or if its replica record is distrusted.
fn reported_score(group: &GroupView, instance: &InstanceView) -> Option<(Option<usize>, i32)> {
    if instance.primary && group.replication.vetoes.contains_key(&instance.node) {
        return None;
    }
    match instance.promotion.filter(|score| *score >= 0).or(instance.primary.then_some(0)) {
        Some(score) => Some((None, score)),
        None => {
            Some((Some(group.replication.last_resort.iter().position(|node| *node == instance.node)?), 0))
        }
    }
}
