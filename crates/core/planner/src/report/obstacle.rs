//! Messages for the hard constraints that exclude a node for a group.

use super::formatting::{describe_retry, describe_target, format_count, resource_name};
use crate::ids::{GroupIx, NodeIx};
use crate::placement::Exclusion;
use crate::problem::{ConfigExclusion, Problem};
use crate::view::NodeAvailability;
use model::desired::CheckSpec;
use std::collections::BTreeMap;

/// Describes an exclusion for display next to the node's name, with the remedy if there is one.
pub(super) fn describe_for_node(
    problem: &Problem<'_>,
    ix: GroupIx,
    node: NodeIx,
    exclusion: &Exclusion,
) -> String {
    let text = match exclusion {
        Exclusion::Availability(availability) => self::describe_availability(*availability).to_owned(),
        Exclusion::DrainedByFailure(by) => {
            format!("drained because a resource of `{}` failed on this node", problem.groups[*by].name())
        }
        Exclusion::Config(ConfigExclusion::NotPossibleOwner) => "not a possible owner".to_owned(),
        Exclusion::Config(ConfigExclusion::Rule(rule)) => describe_rule(problem, ix, node, *rule),
        Exclusion::PendingCheck => describe_pending_check(problem, ix, node),
        Exclusion::DataElsewhere => format!("the group's data is on {}", data_node_name(problem, ix)),
        Exclusion::NotReady(..) => describe_not_ready(problem, ix, node, exclusion),
        Exclusion::RestartLimit(limit) => {
            let name = resource_name(problem, ix, limit.resource);
            format!("`{name}` recently failed {} on this node", format_count(limit.failures))
        }
        Exclusion::NeverWith(never) => {
            format!("`{}` is on this node and must not run with this group", problem.groups[*never].name())
        }
        Exclusion::RunsWith(other) => {
            format!("the group must run with {}, which is not on this node", describe_target(problem, *other))
        }
        Exclusion::ReadsFrom(database) => {
            format!(
                "this node has no instance of `{}` that is running and in sync",
                problem.groups[*database].name()
            )
        }
        Exclusion::SameDomain => "another instance is in the same failure domain".to_owned(),
        Exclusion::Capacity(..) => describe_insufficient_capacity(problem, exclusion),
    };
    with_remedy(problem, ix, exclusion, text)
}

/// Describes an exclusion as a complete clause that names the node.
pub(super) fn describe_exclusion(
    problem: &Problem<'_>,
    ix: GroupIx,
    node: NodeIx,
    exclusion: &Exclusion,
) -> String {
    let name = problem.nodes[node].name;
    match exclusion {
        Exclusion::Availability(availability) => {
            format!("{name} is {}", self::describe_availability(*availability))
        }
        Exclusion::DrainedByFailure(by) => {
            format!("{name} is drained because a resource of `{}` failed there", problem.groups[*by].name())
        }
        Exclusion::Config(ConfigExclusion::NotPossibleOwner) => format!("{name} is not a possible owner"),
        Exclusion::Config(ConfigExclusion::Rule(rule)) => {
            format!("{name} is {}", describe_rule(problem, ix, node, *rule))
        }
        Exclusion::PendingCheck => format!("{name} is {}", describe_pending_check(problem, ix, node)),
        Exclusion::DataElsewhere => {
            format!("{name} does not have the group's data, which is on {}", data_node_name(problem, ix))
        }
        Exclusion::NotReady(..) => format!("{name} is {}", describe_not_ready(problem, ix, node, exclusion)),
        Exclusion::RestartLimit(limit) => {
            let resource = resource_name(problem, ix, limit.resource);
            format!("`{resource}` recently failed {} on {name}", format_count(limit.failures))
        }
        Exclusion::NeverWith(never) => {
            format!("`{}` is on {name} and must not run with this group", problem.groups[*never].name())
        }
        Exclusion::RunsWith(other) => {
            format!("the group must run with {}, which is not on {name}", describe_target(problem, *other))
        }
        Exclusion::ReadsFrom(database) => {
            format!(
                "{name} has no instance of `{}` that is running and in sync",
                problem.groups[*database].name()
            )
        }
        Exclusion::SameDomain => format!("another instance is in the failure domain of {name}"),
        Exclusion::Capacity(..) => {
            format!("{name} has {}", describe_insufficient_capacity(problem, exclusion))
        }
    }
}

/// Appends the remedy to a message if the exclusion has one.
pub(super) fn with_remedy(
    problem: &Problem<'_>,
    ix: GroupIx,
    exclusion: &Exclusion,
    sentence: String,
) -> String {
    match exclusion {
        Exclusion::RestartLimit(limit) => format!("{sentence} ({})", describe_retry(problem, ix, limit)),
        _ => sentence,
    }
}

/// Names a rule, with the node's values of the attributes that it tests.
fn describe_rule(problem: &Problem<'_>, ix: GroupIx, node: NodeIx, rule: usize) -> String {
    let describe = |(name, value): (&str, Option<&str>)| match value {
        Some(value) => format!("{name} = {value}"),
        None => format!("{name} is not set"),
    };
    let values: Vec<String> = tested_attributes(problem, ix, node, rule).map(describe).collect();
    let values = if values.is_empty() { String::new() } else { format!(" ({})", values.join(", ")) };
    format!("excluded by rule {} of the group{values}", rule + 1)
}

/// Whether the configuration excludes the node even while all of its checks pass.
pub(super) fn is_permanent(problem: &Problem<'_>, ix: GroupIx, node: NodeIx, exclusion: &Exclusion) -> bool {
    match exclusion {
        Exclusion::Config(ConfigExclusion::Rule(rule)) => {
            tested_attributes(problem, ix, node, *rule).all(|(_, value)| value != Some(CheckSpec::FAILED))
        }
        Exclusion::Config(ConfigExclusion::NotPossibleOwner) => true,
        _ => false,
    }
}

fn tested_attributes<'p>(
    problem: &'p Problem<'_>,
    ix: GroupIx,
    node: NodeIx,
    rule: usize,
) -> impl Iterator<Item = (&'p str, Option<&'p str>)> {
    let names = problem.groups[ix].spec.policy.rules.get(rule).into_iter().flat_map(|rule| rule.node.keys());
    let attributes: &'p BTreeMap<&'p str, &'p str> = &problem.nodes[node].attributes;
    names.map(move |name| (name.as_str(), attributes.get(name.as_str()).copied()))
}

fn describe_not_ready(problem: &Problem<'_>, ix: GroupIx, node: NodeIx, exclusion: &Exclusion) -> String {
    let Exclusion::NotReady(resource, reason) = exclusion else { return String::new() };
    let spec = problem.groups[ix].resource(*resource);
    let reason = problem.nodes[node].not_ready.get(*reason).map_or("", |entry| entry.reason.as_str());
    format!("not ready for `{}` ({}): {reason}", spec.name, spec.kind)
}

/// The hint that names the command to start a group on a node without its current data.
pub(super) fn move_without_data_hint(problem: &Problem<'_>, ix: GroupIx) -> String {
    let group = problem.groups[ix].name();
    format!(
        "to start the group with whatever data another node has, run `steadfast group move {group} --to NODE`"
    )
}

fn data_node_name<'p>(problem: &'p Problem<'_>, ix: GroupIx) -> &'p str {
    problem.groups[ix].view.data_on.as_ref().map_or("another node", |data_node| data_node.as_str())
}

fn describe_insufficient_capacity(problem: &Problem<'_>, exclusion: &Exclusion) -> String {
    let Exclusion::Capacity(measure, needed, free) = exclusion else { return String::new() };
    format!("insufficient {} ({needed} required, {free} free)", problem.measures[*measure])
}

fn describe_availability(availability: NodeAvailability) -> &'static str {
    match availability {
        NodeAvailability::Up => "up",
        NodeAvailability::Paused => "paused (keeps its groups, accepts no new ones)",
        NodeAvailability::Draining => "being drained",
        NodeAvailability::Maintenance => "in maintenance mode",
        NodeAvailability::Joining => "not a full member yet",
        NodeAvailability::Isolated => "cut off from the majority",
        NodeAvailability::Down => "down",
    }
}

fn describe_pending_check(problem: &Problem<'_>, ix: GroupIx, node: NodeIx) -> String {
    let check = problem.pending_check(&problem.groups[ix], node, false).unwrap_or_default();
    format!("waiting for the first result of check `{check}`")
}
