//! Messages for the hard constraints that exclude a node for a group.

use super::words::{aim, forgotten, resource, times};
use crate::ids::{GroupIx, NodeIx};
use crate::placement::Bar;
use crate::problem::{Problem, Unfit};
use crate::view::Standing;

/// Describes an exclusion for display next to the node's name, with the remedy if there is one.
pub(super) fn beside(problem: &Problem<'_>, ix: GroupIx, node: NodeIx, exclusion: &Bar) -> String {
    let text = match exclusion {
        Bar::Standing(standing) => self::standing(*standing).to_owned(),
        Bar::Emptied(by) => {
            format!("drained because a resource of `{}` failed on this node", problem.groups[*by].name())
        }
        Bar::Unfit(Unfit::NotPossible) => "not a possible owner".to_owned(),
        Bar::Unfit(Unfit::Rule(rule)) => format!("excluded by rule {} of the group", rule + 1),
        Bar::DataElsewhere => format!("the group's data is on {}", home(problem, ix)),
        Bar::NotReady(..) => not_ready(problem, ix, node, exclusion),
        Bar::Worn(limit) => {
            let name = resource(problem, ix, limit.resource);
            format!("`{name}` recently failed {} on this node", times(limit.failures))
        }
        Bar::Apart(never) => {
            format!("`{}` is on this node and must not run with this group", problem.groups[*never].name())
        }
        Bar::Elsewhere(other) => format!("the group must run with {}, which is not on this node", aim(problem, *other)),
        Bar::SameDomain => "another instance is in the same failure domain".to_owned(),
        Bar::Room(..) => room(problem, exclusion),
    };
    with_remedy(problem, ix, exclusion, text)
}

/// Describes an exclusion as a complete clause that names the node.
pub(super) fn sentence(problem: &Problem<'_>, ix: GroupIx, node: NodeIx, exclusion: &Bar) -> String {
    let name = problem.nodes[node].name;
    match exclusion {
        Bar::Standing(standing) => format!("{name} is {}", self::standing(*standing)),
        Bar::Emptied(by) => {
            format!("{name} is drained because a resource of `{}` failed there", problem.groups[*by].name())
        }
        Bar::Unfit(Unfit::NotPossible) => format!("{name} is not a possible owner"),
        Bar::Unfit(Unfit::Rule(rule)) => format!("{name} is excluded by rule {} of the group", rule + 1),
        Bar::DataElsewhere => format!("{name} does not have the group's data, which is on {}", home(problem, ix)),
        Bar::NotReady(..) => format!("{name} is {}", not_ready(problem, ix, node, exclusion)),
        Bar::Worn(limit) => {
            let resource = resource(problem, ix, limit.resource);
            format!("`{resource}` recently failed {} on {name}", times(limit.failures))
        }
        Bar::Apart(never) => {
            format!("`{}` is on {name} and must not run with this group", problem.groups[*never].name())
        }
        Bar::Elsewhere(other) => {
            format!("the group must run with {}, which is not on {name}", aim(problem, *other))
        }
        Bar::SameDomain => format!("another instance is in the failure domain of {name}"),
        Bar::Room(..) => format!("{name} has {}", room(problem, exclusion)),
    }
}

/// Appends the remedy to a message if the exclusion has one.
pub(super) fn with_remedy(problem: &Problem<'_>, ix: GroupIx, exclusion: &Bar, sentence: String) -> String {
    match exclusion {
        Bar::Worn(limit) => format!("{sentence} ({})", forgotten(problem, ix, limit)),
        _ => sentence,
    }
}

fn not_ready(problem: &Problem<'_>, ix: GroupIx, node: NodeIx, exclusion: &Bar) -> String {
    let Bar::NotReady(resource, reason) = exclusion else { return String::new() };
    let spec = problem.groups[ix].resource(*resource);
    let reason = problem.nodes[node].not_ready.get(*reason).map_or("", |entry| entry.reason.as_str());
    format!("not ready for `{}` ({}): {reason}", spec.name, spec.kind)
}

/// The hint that names the command to start a group on a node without its current data.
pub(super) fn without_data(problem: &Problem<'_>, ix: GroupIx) -> String {
    let group = problem.groups[ix].name();
    format!("to start the group with whatever data another node has, run `steadfast group move {group} --to NODE`")
}

fn home<'p>(problem: &'p Problem<'_>, ix: GroupIx) -> &'p str {
    problem.groups[ix].view.data_on.as_ref().map_or("another node", |home| home.as_str())
}

fn room(problem: &Problem<'_>, exclusion: &Bar) -> String {
    let Bar::Room(measure, needed, free) = exclusion else { return String::new() };
    format!("insufficient {} ({needed} required, {free} free)", problem.measures[*measure])
}

fn standing(standing: Standing) -> &'static str {
    match standing {
        Standing::Up => "up",
        Standing::Paused => "paused (keeps its groups, accepts no new ones)",
        Standing::Draining => "being drained",
        Standing::Maintenance => "in maintenance mode",
        Standing::Joining => "not a full member yet",
        Standing::Isolated => "cut off from the majority",
        Standing::Down => "down",
    }
}
