//! The report's messages for a group and for each node that was evaluated for it.

use super::decision::Decision;
use super::formatting::{
    describe_missing_target, describe_retry, describe_target, describe_unmet_dependency, format_count,
    format_duration, format_node_list,
};
use super::{Outcome, obstacle, steps};
use crate::ids::{GroupIx, NodeIx};
use crate::ordering::Continuity;
use crate::placement::{Criterion, Exclusion, Placement, PlacementReason, Suitability, static_exclusion};
use crate::plan::Action;
use crate::problem::{FreezeReason, GroupTarget, Instance, Problem, restart_limit_reached};
use crate::view::State;
use model::desired::Failback;
use std::cmp::Reverse;

/// The stable, machine-readable code of a verdict.
pub(super) fn verdict_code(verdict: &Suitability) -> String {
    let word = match verdict {
        Suitability::Chosen => "chosen",
        Suitability::InstanceLimitReached => "enough",
        Suitability::Yields => "yields",
        Suitability::Excluded(_) => "barred",
        Suitability::Outranked(criterion) => match criterion {
            Criterion::Displacement => "makes_room",
            Criterion::Colocation => "carries",
            Criterion::MoveTarget => "asked",
            Criterion::FailedStart => "failed_start",
            Criterion::ReadSource => "read_source",
            Criterion::Stays => "stays",
            Criterion::Readiness => "ready",
            Criterion::Score => "score",
            Criterion::Domain => "domain",
            Criterion::CurrentNode => "here",
            Criterion::PlannedNode => "planned",
            Criterion::Utilization => "share",
            Criterion::GroupCount => "count",
            Criterion::JoinOrder => "order",
        },
    };
    word.to_owned()
}

/// Describes the verdict on a node.
pub(super) fn describe_verdict(
    problem: &Problem<'_>,
    placement: &Placement,
    ix: GroupIx,
    node: NodeIx,
    verdict: &Suitability,
) -> String {
    match verdict {
        Suitability::Chosen => {
            let eligible =
                placement.choices[ix].verdicts.iter().filter(|(_, other)| other.is_eligible()).count();
            if eligible > 1 { "best eligible node".to_owned() } else { "only eligible node".to_owned() }
        }
        Suitability::Excluded(exclusion) => obstacle::describe_for_node(problem, ix, node, exclusion),
        Suitability::Outranked(Criterion::Stays)
            if problem.groups[ix].instances.iter().any(Instance::is_unknown) =>
        {
            "eligible, but the resource state on the current node must be probed first".to_owned()
        }
        Suitability::Outranked(criterion) => describe_lost_criterion(*criterion).to_owned(),
        Suitability::Yields => "eligible, but another group would be left without a node".to_owned(),
        Suitability::InstanceLimitReached => {
            "eligible, but the maximum number of instances is already placed".to_owned()
        }
    }
}

fn describe_lost_criterion(criterion: Criterion) -> &'static str {
    match criterion {
        Criterion::Displacement => "eligible, but a lower-priority group would have to leave",
        Criterion::Colocation => "eligible, but can run fewer colocated groups",
        Criterion::MoveTarget => "eligible, but another node was requested as the move target",
        Criterion::FailedStart => "eligible, but the group recently failed to start on this node",
        Criterion::ReadSource => "eligible, but another node has a better instance to read from",
        Criterion::Stays => "eligible, but the failback policy currently keeps the group on its present node",
        Criterion::Readiness => "eligible, but its components deviate more from the baseline",
        Criterion::Score => {
            "eligible, but has a lower total score (preferred owners, scores, rules and affinities)"
        }
        Criterion::Domain => "eligible, but its failure domain already has more instances",
        Criterion::CurrentNode => "eligible with an equal score, but the group is already on another node",
        Criterion::PlannedNode => "eligible with an equal score, but an earlier plan chose another node",
        Criterion::Utilization => "eligible with an equal score, but more utilized",
        Criterion::GroupCount => "eligible with an equal score, but has more groups",
        Criterion::JoinOrder => "eligible with an equal score, but joined the cluster later",
    }
}

/// Describes the reason for a group's placement. Events and alarms embed this text.
pub(super) fn describe_group(
    problem: &Problem<'_>,
    placement: &Placement,
    continuity: &Continuity,
    ix: GroupIx,
    outcome: Outcome,
) -> String {
    let choice = &placement.choices[ix];
    match choice.reason {
        PlacementReason::Frozen(frozen) => {
            let mut nodes = choice.places.iter().map(|at| &problem.nodes[at.node]);
            let lost = nodes.find(|node| !node.availability.is_available());
            let lost = lost.map(|node| {
                format!("; {} is {}, and no node takes over", node.name, node.availability.as_str())
            });
            self::describe_frozen(problem, ix, frozen) + &lost.unwrap_or_default()
        }
        PlacementReason::WantedOffline if problem.stopped => {
            "the cluster is stopped; to start it, run `steadfast cluster start`".to_owned()
        }
        PlacementReason::WantedOffline => format!(
            "an administrator set the group offline; to start it, run `steadfast group online {}`",
            problem.groups[ix].name()
        ),
        PlacementReason::StoppedBy(resource) => {
            let (group, name) = (problem.groups[ix].name(), &problem.groups[ix].resource(resource).name);
            format!(
                "`{name}` failed and its on_fail policy is `stop`; to start the group, run \
                 `steadfast resource clear {group}/{name}`"
            )
        }
        PlacementReason::UnmetDependency(other) => describe_unmet_dependency(problem, other),
        PlacementReason::FailoverLimitReached(count, until_ms) => {
            let cause = match count {
                0 => "the group failed and its policy allows no failover".to_owned(),
                count => {
                    format!("the group recently failed over {}, which is its limit", format_count(count))
                }
            };
            let wait = format_duration(until_ms.saturating_sub(problem.now.unix_ms));
            let name = problem.groups[ix].name();
            format!("{cause}; next retry in {wait}, or after `steadfast group online {name}`")
        }
        PlacementReason::TakeoverBlocked(node) => describe_blocked_takeover(problem, ix, node),
        PlacementReason::NoEligibleNode => describe_unplaced(problem, placement, ix),
        PlacementReason::Stays | PlacementReason::Best => {
            describe_placed(problem, placement, continuity, ix, outcome)
        }
    }
}

fn describe_blocked_takeover(problem: &Problem<'_>, ix: GroupIx, node: NodeIx) -> String {
    let group = &problem.groups[ix];
    let why = group.instance_on(node).map(|instance| match &instance.view.takeover {
        crate::view::Takeover::Never(why) => why.as_str(),
        _ => "",
    });
    let node = problem.nodes[node].name;
    format!(
        "the group may still be running on `{node}` ({}); if you are certain that `{node}` is powered off, run \
         `steadfast node confirm-down {node}`",
        why.unwrap_or_default()
    )
}

/// Maximum number of excluded nodes that one message describes individually.
const DESCRIBED_NODES_MAX: usize = 3;

fn describe_unplaced(problem: &Problem<'_>, placement: &Placement, ix: GroupIx) -> String {
    let text = describe_exclusions(problem, placement, ix);
    let is_elsewhere = |(_, verdict): &(NodeIx, Suitability)| {
        matches!(verdict, Suitability::Excluded(Exclusion::DataElsewhere))
    };
    match placement.choices[ix].verdicts.iter().any(is_elsewhere) {
        true => format!("{text}; {}", obstacle::move_without_data_hint(problem, ix)),
        false => text,
    }
}

fn describe_exclusions(problem: &Problem<'_>, placement: &Placement, ix: GroupIx) -> String {
    let barred = placement.choices[ix].verdicts.iter().filter_map(|(node, verdict)| match verdict {
        Suitability::Excluded(exclusion) if !obstacle::is_permanent(problem, ix, *node, exclusion) => {
            Some((*node, exclusion))
        }
        _ => None,
    });
    let barred: Vec<(NodeIx, &Exclusion)> = barred.collect();
    let describe = |(node, exclusion): &(NodeIx, &Exclusion)| {
        let text = obstacle::describe_exclusion(problem, ix, *node, exclusion);
        obstacle::with_remedy(problem, ix, exclusion, text)
    };
    let required = barred.iter().find_map(|(_, exclusion)| match exclusion {
        Exclusion::RunsWith(other) => Some(*other),
        _ => None,
    });
    let is_anywhere = |other: &GroupTarget| {
        placement.choices[other.group].places.iter().any(|at| at.primary || !other.primary)
    };
    if let Some(other) = required.filter(|other| !is_anywhere(other)) {
        return format!(
            "the group must run with {}, but {}",
            describe_target(problem, other),
            describe_missing_target(problem, other)
        );
    }
    match barred.as_slice() {
        [] => "the group's possible owners and rules exclude every node".to_owned(),
        [only] if placement.choices[ix].verdicts.len() > 1 => {
            format!("the group is restricted to {}, but {}", problem.nodes[only.0].name, describe(only))
        }
        few if few.len() <= DESCRIBED_NODES_MAX => {
            format!("no node can run the group; {}", few.iter().map(describe).collect::<Vec<_>>().join("; "))
        }
        many => {
            let present = problem.groups[ix].instances.iter().find(|instance| instance.is_present());
            let was = present.map(|instance| instance.node);
            let first = many.iter().find(|(node, _)| Some(*node) == was).or(many.first());
            let first = first.map(describe).unwrap_or_default();
            let name = problem.groups[ix].name();
            format!(
                "none of the {} nodes can run the group; {first}; for all nodes, run `steadfast explain {name}`",
                many.len()
            )
        }
    }
}

fn describe_placed(
    problem: &Problem<'_>,
    placement: &Placement,
    continuity: &Continuity,
    ix: GroupIx,
    outcome: Outcome,
) -> String {
    let group = &problem.groups[ix];
    let places = &placement.choices[ix].places;
    let decision = Decision { problem, placement, ix };
    let sentence = match (outcome, decision.vacated_node()) {
        (Outcome::Stays, _) => {
            let nodes: Vec<NodeIx> = places.iter().map(|at| at.node).collect();
            let remark = describe_held_failback(problem, ix, &nodes);
            let remark = remark.as_deref().unwrap_or("no change needed");
            format!("online on {}; {remark}", format_node_list(problem, &nodes))
        }
        (Outcome::Recovers, _) => describe_recovery(&decision, continuity),
        (Outcome::Moves, Some(from)) => decision.explain_move(from),
        (_, None) if continuity.first_interruption(ix).is_some() => describe_recovery(&decision, continuity),
        _ => decision.explain_start(),
    };
    let sentence = sentence
        + &places.iter().find_map(|at| describe_waiting_resource(problem, ix, at.node)).unwrap_or_default();
    let desired = group.clones.map_or(0, |clones| clones.primaries as usize);
    match places.iter().filter(|at| at.primary).count() {
        0 if !group.view.replication.vetoes.is_empty() => describe_missing_primary(problem, ix),
        primaries if primaries < desired => format!("{sentence}; {}", describe_missing_primary(problem, ix)),
        _ => sentence,
    }
}

/// A clause about a move request that keeps a group from failing back, if there is one.
fn describe_held_failback(problem: &Problem<'_>, ix: GroupIx, nodes: &[NodeIx]) -> Option<String> {
    let group = &problem.groups[ix];
    let fails_back = group.spec.failback != Failback::Never && group.clones.is_none();
    let here = group.move_target.filter(|target| fails_back && nodes == [*target])?;
    let score = |node: &NodeIx| problem.configured_score(group, *node);
    let eligible =
        problem.nodes.indices().filter(|node| static_exclusion(problem, ix, *node, false).is_none());
    let best = eligible.min_by_key(|node| Reverse(score(node))).filter(|best| score(best) > score(&here))?;
    Some(format!(
        "{} has a higher score, but a move request applies until `steadfast group move {} --cancel`",
        problem.nodes[best].name,
        group.name()
    ))
}

/// A clause about a newly added resource that cannot run on the node, if there is one.
fn describe_waiting_resource(problem: &Problem<'_>, ix: GroupIx, node: NodeIx) -> Option<String> {
    let group = &problem.groups[ix];
    group.resources().find_map(|(resource, spec)| {
        let reason =
            &crate::problem::added_resources::blocking_problem(problem, group, resource, node)?.reason;
        Some(format!(
            "; the new resource `{}` cannot run on {}: {reason}",
            spec.name, problem.nodes[node].name
        ))
    })
}

/// Describes the recovery of a group that stays on its node.
///
/// These messages state what is needed rather than what is in progress: they also appear in events about a group whose
/// recovery cannot proceed.
fn describe_recovery(decision: &Decision<'_>, continuity: &Continuity) -> String {
    let Decision { problem, placement, ix } = *decision;
    let group = &problem.groups[ix];
    let node_name = |node: NodeIx| problem.nodes[node].name;
    for instance in group.instances.iter().filter(|instance| instance.is_present()) {
        if let Some((resource, _)) = instance.states.iter().find(|(_, state)| **state == State::Unknown) {
            let name = &group.resource(resource).name;
            return format!(
                "the state of `{name}` on {} is unknown and must be probed first",
                node_name(instance.node)
            );
        }
        if let Some(name) = instance.orphans.first() {
            return format!(
                "`{name}` must be stopped on {} because it is no longer configured",
                node_name(instance.node)
            );
        }
    }
    if let Some((node, resource, because)) = continuity.first_interruption(ix) {
        let name = &group.resource(resource).name;
        let optional = group.resource(resource).policy.optional;
        if let Some(limit) = restart_limit_reached(problem, group, resource, node).filter(|_| optional) {
            let (times, forgotten) = (format_count(limit.failures), describe_retry(problem, ix, &limit));
            return format!(
                "the group runs without the optional resource `{name}`, which recently failed {times} on {} \
                 ({forgotten})",
                node_name(node)
            );
        }
        let why = steps::describe_step_cause(problem, placement, ix, node, Action::Stop, because);
        return format!("`{name}` must be restarted on {} because {why}", node_name(node));
    }
    let places = &placement.choices[ix].places;
    let is_new = |place: &&crate::placement::ChosenNode| {
        place.primary && !group.instance_on(place.node).is_some_and(|instance| instance.view.primary)
    };
    match (places.iter().any(|place| is_new(&place)), decision.vacated_node()) {
        (true, _) => decision.explain_role_change(),
        (false, Some(from)) => decision.explain_departure(from),
        (false, None) => {
            let nodes: Vec<NodeIx> = places.iter().map(|place| place.node).collect();
            format!("not all resources are running on {}", format_node_list(problem, &nodes))
        }
    }
}

/// Explains why the group has fewer primaries than configured.
fn describe_missing_primary(problem: &Problem<'_>, ix: GroupIx) -> String {
    let lost = problem.groups[ix].instances.iter().find_map(|instance| match &instance.view.takeover {
        crate::view::Takeover::Never(why) if instance.view.may_be_primary() => {
            Some((problem.nodes[instance.node].name, why))
        }
        _ => None,
    });
    let available = problem.nodes.values().filter(|node| node.availability.is_available());
    let vetoes = &problem.groups[ix].view.replication.vetoes;
    let vetoes: Vec<&str> = available.filter_map(|node| vetoes.get(node.name)).map(String::as_str).collect();
    match lost {
        Some((node, why)) => {
            format!("no instance is promoted because `{node}` may still be the primary ({why})")
        }
        None if !vetoes.is_empty() => format!("no instance is promoted because {}", vetoes.join("; ")),
        None => "no instance is promoted yet because no running instance has reported a promotion score"
            .to_owned(),
    }
}

fn describe_frozen(problem: &Problem<'_>, ix: GroupIx, frozen: FreezeReason) -> String {
    let group = &problem.groups[ix];
    let name = |resource| &group.resource(resource).name;
    let node_name = |node: NodeIx| problem.nodes[node].name;
    match frozen {
        FreezeReason::Cluster => "the cluster is in maintenance mode, so nothing is started, stopped or moved".to_owned(),
        FreezeReason::Maintenance => "the group is in maintenance mode, so it is not started, stopped or moved".to_owned(),
        FreezeReason::Unmanaged => "the group is configured as unmanaged".to_owned(),
        FreezeReason::Restored => format!(
            "the cluster was restored from a backup, and starts nothing until `steadfast node confirm-down` is run for \
             the old nodes: {}",
            problem.unconfirmed_old_nodes.iter().map(|node| node.as_str()).collect::<Vec<_>>().join(", ")
        ),
        FreezeReason::UnmanagedResource(resource, node) => format!(
            "the unmanaged resource `{}` was started on {}, so the cluster takes no action on the group",
            name(resource),
            node_name(node)
        ),
        FreezeReason::StopFailed(resource, node) => format!(
            "`{}` could not be stopped on {}, so the group cannot start elsewhere; stop the resource manually, then \
             run `steadfast resource clear {}/{}`",
            name(resource),
            node_name(node),
            group.name(),
            name(resource)
        ),
        FreezeReason::Blocked(resource, node) => format!(
            "`{}` failed on {} and its on_fail policy is `block`; fix the problem, then run \
             `steadfast resource clear {}/{}`",
            name(resource),
            node_name(node),
            group.name(),
            name(resource)
        ),
        FreezeReason::HeldPrimary => format!(
            "the group stops as soon as its primary can be demoted: {}",
            group.view.replication.demotion_obstacles.values().next().map_or("", String::as_str)
        ),
        FreezeReason::FoundTwice => {
            "the group is running on more than one node and found_twice is `block`; stop it manually on all nodes but \
             one"
                .to_owned()
        }
    }
}
