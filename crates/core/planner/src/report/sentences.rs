//! The report's messages for a group and for each node that was evaluated for it.

use super::decision::Decision;
use super::words::{aim, forgotten, missing, names, needs, span, times};
use super::{Outcome, obstacle, steps};
use crate::ids::{GroupIx, NodeIx};
use crate::ordering::Continuity;
use crate::placement::{Bar, Criterion, Placement, PlacementReason, Verdict};
use crate::plan::Action;
use crate::problem::{Aim, Copy, Frozen, Problem, worn_resource};
use crate::view::State;

/// The stable, machine-readable code of a verdict.
pub(super) fn code(verdict: &Verdict) -> String {
    let word = match verdict {
        Verdict::Chosen => "chosen",
        Verdict::Enough => "enough",
        Verdict::Yields => "yields",
        Verdict::Barred(_) => "barred",
        Verdict::Less(criterion) => match criterion {
            Criterion::MakesRoom => "makes_room",
            Criterion::Carries => "carries",
            Criterion::Asked => "asked",
            Criterion::FailedStart => "failed_start",
            Criterion::Stays => "stays",
            Criterion::Ready => "ready",
            Criterion::Score => "score",
            Criterion::Domain => "domain",
            Criterion::Here => "here",
            Criterion::Share => "share",
            Criterion::Count => "count",
            Criterion::Order => "order",
        },
    };
    word.to_owned()
}

/// Describes the verdict on a node.
pub(super) fn verdict(
    problem: &Problem<'_>,
    placement: &Placement,
    ix: GroupIx,
    node: NodeIx,
    verdict: &Verdict,
) -> String {
    match verdict {
        Verdict::Chosen => {
            let eligible = placement.choices[ix].weighed.iter().filter(|(_, other)| other.is_open()).count();
            if eligible > 1 {
                "best eligible node".to_owned()
            } else {
                "only eligible node".to_owned()
            }
        }
        Verdict::Barred(exclusion) => obstacle::beside(problem, ix, node, exclusion),
        Verdict::Less(Criterion::Stays) if problem.groups[ix].copies.iter().any(Copy::is_unknown) => {
            "eligible, but the resource state on the current node must be probed first".to_owned()
        }
        Verdict::Less(criterion) => less(*criterion).to_owned(),
        Verdict::Yields => "eligible, but another group would be left without a node".to_owned(),
        Verdict::Enough => "eligible, but the maximum number of instances is already placed".to_owned(),
    }
}

fn less(criterion: Criterion) -> &'static str {
    match criterion {
        Criterion::MakesRoom => "eligible, but a lower-priority group would have to leave",
        Criterion::Carries => "eligible, but can run fewer colocated groups",
        Criterion::Asked => "eligible, but another node was requested as the move target",
        Criterion::FailedStart => "eligible, but the group recently failed to start on this node",
        Criterion::Stays => {
            "eligible, but the failback policy currently keeps the group on its present node"
        }
        Criterion::Ready => "eligible, but its components deviate more from the baseline",
        Criterion::Score => {
            "eligible, but has a lower total score (preferred owners, scores, rules and affinities)"
        }
        Criterion::Domain => "eligible, but its failure domain already has more instances",
        Criterion::Here => "eligible with an equal score, but the group is already on another node",
        Criterion::Share => "eligible with an equal score, but more utilized",
        Criterion::Count => "eligible with an equal score, but has more groups",
        Criterion::Order => "eligible with an equal score, but joined the cluster later",
    }
}

/// Describes the reason for a group's placement. Events and alarms embed this text.
pub(super) fn group(
    problem: &Problem<'_>,
    placement: &Placement,
    continuity: &Continuity,
    ix: GroupIx,
    outcome: Outcome,
) -> String {
    let choice = &placement.choices[ix];
    match choice.why {
        PlacementReason::Frozen(frozen) => {
            let mut nodes = choice.places.iter().map(|at| &problem.nodes[at.node]);
            let lost = nodes.find(|node| !node.standing.is_available());
            let lost = lost
                .map(|node| format!("; {} is {}, and no node takes over", node.name, node.standing.as_str()));
            self::frozen(problem, ix, frozen) + &lost.unwrap_or_default()
        }
        PlacementReason::WantedOffline => format!(
            "an administrator set the group offline; to start it, run `steadfast group online {}`",
            problem.groups[ix].name()
        ),
        PlacementReason::StoppedBy(resource) => {
            let name = &problem.groups[ix].resource(resource).name;
            format!(
                "`{name}` failed and its on_fail policy is `stop`; to start the group, run \
                 `steadfast resource clear {name}`"
            )
        }
        PlacementReason::Needs(other) => needs(problem, other),
        PlacementReason::GivenUp(count, until_ms) => {
            let cause = match count {
                0 => "the group failed and its policy allows no failover".to_owned(),
                count => format!("the group recently failed over {}, which is its limit", times(count)),
            };
            let wait = span(until_ms.saturating_sub(problem.now.unix_ms));
            let name = problem.groups[ix].name();
            format!("{cause}; next retry in {wait}, or after `steadfast group online {name}`")
        }
        PlacementReason::Held(node) => held(problem, ix, node),
        PlacementReason::Nowhere => nowhere(problem, placement, ix),
        PlacementReason::Stays | PlacementReason::Best => placed(problem, placement, continuity, ix, outcome),
    }
}

fn held(problem: &Problem<'_>, ix: GroupIx, node: NodeIx) -> String {
    let group = &problem.groups[ix];
    let why = group.on(node).map(|instance| match &instance.view.takeover {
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
const TOLD_MAX: usize = 3;

fn nowhere(problem: &Problem<'_>, placement: &Placement, ix: GroupIx) -> String {
    let text = barred_everywhere(problem, placement, ix);
    let is_elsewhere =
        |(_, verdict): &(NodeIx, Verdict)| matches!(verdict, Verdict::Barred(Bar::DataElsewhere));
    match placement.choices[ix].weighed.iter().any(is_elsewhere) {
        true => format!("{text}; {}", obstacle::without_data(problem, ix)),
        false => text,
    }
}

fn barred_everywhere(problem: &Problem<'_>, placement: &Placement, ix: GroupIx) -> String {
    let barred = placement.choices[ix].weighed.iter().filter_map(|(node, verdict)| match verdict {
        Verdict::Barred(exclusion) if !matches!(exclusion, Bar::Unfit(_)) => Some((*node, exclusion)),
        _ => None,
    });
    let barred: Vec<(NodeIx, &Bar)> = barred.collect();
    let describe = |(node, exclusion): &(NodeIx, &Bar)| {
        obstacle::with_remedy(problem, ix, exclusion, obstacle::sentence(problem, ix, *node, exclusion))
    };
    let required = barred.iter().find_map(|(_, exclusion)| match exclusion {
        Bar::Elsewhere(other) => Some(*other),
        _ => None,
    });
    let is_anywhere =
        |other: &Aim| placement.choices[other.group].places.iter().any(|at| at.primary || !other.primary);
    if let Some(other) = required.filter(|other| !is_anywhere(other)) {
        return format!("the group must run with {}, but {}", aim(problem, other), missing(problem, other));
    }
    match barred.as_slice() {
        [] => "the group's possible owners and rules exclude every node".to_owned(),
        [only] if placement.choices[ix].weighed.len() > 1 => {
            format!("the group is restricted to {}, but {}", problem.nodes[only.0].name, describe(only))
        }
        few if few.len() <= TOLD_MAX => {
            format!("no node can run the group; {}", few.iter().map(describe).collect::<Vec<_>>().join("; "))
        }
        many => {
            let was = problem.groups[ix].copies.iter().find(|instance| instance.is_here()).map(|instance| instance.node);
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

fn placed(
    problem: &Problem<'_>,
    placement: &Placement,
    continuity: &Continuity,
    ix: GroupIx,
    outcome: Outcome,
) -> String {
    let group = &problem.groups[ix];
    let places = &placement.choices[ix].places;
    let decision = Decision { problem, placement, ix };
    let sentence = match (outcome, decision.left()) {
        (Outcome::Stays, _) => {
            let nodes: Vec<NodeIx> = places.iter().map(|at| at.node).collect();
            format!("online on {}; no change needed", names(problem, &nodes))
        }
        (Outcome::Recovers, _) => recovers(&decision, continuity),
        (Outcome::Moves, Some(from)) => decision.moves(from),
        (_, None) if continuity.interrupted(ix).is_some() => recovers(&decision, continuity),
        _ => decision.starts(),
    };
    let sentence =
        sentence + &places.iter().find_map(|at| waiting_resource(problem, ix, at.node)).unwrap_or_default();
    let wanted = group.clones.map_or(0, |clones| clones.primaries as usize);
    match places.iter().filter(|at| at.primary).count() {
        primaries if primaries < wanted => format!("{sentence}; {}", no_primary(problem, ix)),
        _ => sentence,
    }
}

/// A clause about a newly added resource that cannot run on the node, if there is one.
fn waiting_resource(problem: &Problem<'_>, ix: GroupIx, node: NodeIx) -> Option<String> {
    let group = &problem.groups[ix];
    group.resources().find_map(|(resource, spec)| {
        let reason = &crate::problem::added::obstacle(problem, group, resource, node)?.reason;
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
fn recovers(decision: &Decision<'_>, continuity: &Continuity) -> String {
    let Decision { problem, placement, ix } = *decision;
    let group = &problem.groups[ix];
    let node_name = |node: NodeIx| problem.nodes[node].name;
    for instance in group.copies.iter().filter(|instance| instance.is_here()) {
        if let Some((resource, _)) = instance.states.iter().find(|(_, state)| **state == State::Unknown) {
            let name = &group.resource(resource).name;
            return format!(
                "the state of `{name}` on {} is unknown and must be probed first",
                node_name(instance.node)
            );
        }
        if let Some(name) = instance.strangers.first() {
            return format!("`{name}` must be stopped on {} because it is no longer configured", node_name(instance.node));
        }
    }
    if let Some((node, resource, because)) = continuity.interrupted(ix) {
        let name = &group.resource(resource).name;
        let optional = group.resource(resource).policy.optional;
        if let Some(limit) = worn_resource(problem, group, resource, node).filter(|_| optional) {
            let (times, forgotten) = (times(limit.failures), forgotten(problem, ix, &limit));
            return format!(
                "the group runs without the optional resource `{name}`, which recently failed {times} on {} \
                 ({forgotten})",
                node_name(node)
            );
        }
        let why = steps::because(problem, placement, ix, node, Action::Stop, because);
        return format!("`{name}` must be restarted on {} because {why}", node_name(node));
    }
    let places = &placement.choices[ix].places;
    let is_new = |place: &&crate::placement::Chosen| {
        place.primary && !group.on(place.node).is_some_and(|instance| instance.view.primary)
    };
    match (places.iter().any(|place| is_new(&place)), decision.left()) {
        (true, _) => decision.primary(),
        (false, Some(from)) => decision.leaves(from),
        (false, None) => {
            let nodes: Vec<NodeIx> = places.iter().map(|place| place.node).collect();
            format!("not all resources are running on {}", names(problem, &nodes))
        }
    }
}

/// Explains why the group has fewer primaries than configured.
fn no_primary(problem: &Problem<'_>, ix: GroupIx) -> String {
    let lost = problem.groups[ix].copies.iter().find_map(|instance| match &instance.view.takeover {
        crate::view::Takeover::Never(why) if instance.view.may_be_primary() => {
            Some((problem.nodes[instance.node].name, why))
        }
        _ => None,
    });
    match lost {
        Some((node, why)) => format!("no instance is promoted because `{node}` may still be the primary ({why})"),
        None => "no instance is promoted yet because no running instance has reported a promotion score".to_owned(),
    }
}

fn frozen(problem: &Problem<'_>, ix: GroupIx, frozen: Frozen) -> String {
    let group = &problem.groups[ix];
    let name = |resource| &group.resource(resource).name;
    let node_name = |node: NodeIx| problem.nodes[node].name;
    match frozen {
        Frozen::Cluster => "the cluster is in maintenance mode, so nothing is started, stopped or moved".to_owned(),
        Frozen::Maintenance => "the group is in maintenance mode, so it is not started, stopped or moved".to_owned(),
        Frozen::Unmanaged => "the group is configured as unmanaged".to_owned(),
        Frozen::UnmanagedResource(resource, node) => format!(
            "the unmanaged resource `{}` is running on {}, so the cluster takes no action on the group",
            name(resource),
            node_name(node)
        ),
        Frozen::StopFailed(resource, node) => format!(
            "`{}` could not be stopped on {}, so the group cannot start elsewhere; stop the resource manually, then \
             run `steadfast resource clear {}`",
            name(resource),
            node_name(node),
            name(resource)
        ),
        Frozen::Blocked(resource, node) => format!(
            "`{}` failed on {} and its on_fail policy is `block`; fix the problem, then run \
             `steadfast resource clear {}`",
            name(resource),
            node_name(node),
            name(resource)
        ),
        Frozen::FoundTwice => {
            "the group is running on more than one node and found_twice is `block`; stop it manually on all nodes but \
             one"
                .to_owned()
        }
    }
}
