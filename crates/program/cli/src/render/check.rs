//! The output of `check`: the groups that would be down, and after which failure.

use super::{labelled_lines, plan::input_summary, wrap};
use crate::offline::{InitialState, Scenario};
use crate::paint::{Tone, sanitize, tone};
use planner::foresight::{AffectedGroup, FailureLoss};
use planner::hypothesis::Hypothesis;
use planner::resilience::CheckResult;

/// Renders the result of a check.
pub(crate) fn check(scenario: &Scenario, found: &CheckResult, width: Option<u16>) -> String {
    let mut blocks = vec![labelled_lines(&input_summary(scenario), width)];
    if !found.down_already.is_empty() {
        let head = tone("without any failure:", Tone::Strong);
        blocks.push(format!("{head}\n{}", render_lost_groups(&found.down_already, "is down", width)));
    }
    blocks.extend(found.losses.iter().map(|loss| render_loss(loss, width)));
    blocks.extend(found.domain_losses.iter().map(|loss| render_loss(loss, width)));
    blocks.push(format!("{}\n{}", wrap(&summary(found), width, 0), domain_summary(found)));
    if let Some(assumptions) = describe_assumptions(scenario) {
        blocks.push(format!("{}\n", wrap(&assumptions, width, 0)));
    }
    blocks.join("\n")
}

/// Only a node knows the voters, and which protection each node has.
fn describe_assumptions(scenario: &Scenario) -> Option<String> {
    let needs_quorum = scenario.spec.groups.iter().any(|group| !group.runs_without_quorum());
    let tiebreaker =
        if scenario.view.nodes.len() == 2 && needs_quorum { " (two nodes need a tiebreaker)" } else { "" };
    (!matches!(scenario.start, InitialState::FromNode(_))).then(|| {
        format!(
            "this assumes that the cluster keeps quorum{tiebreaker}, and has the fence devices or watchdogs that its \
             groups need; `steadfast check` on a node checks both"
        )
    })
}

/// Renders one failure, with the groups that would be down or unreachable after it.
fn render_loss(loss: &FailureLoss, width: Option<u16>) -> String {
    let failures = loss.failures.iter().map(|failure| describe_failure(failure)).collect::<Vec<_>>();
    let head = tone(&format!("if {}:", failures.join(", and ")), Tone::Strong);
    let leaves = loss.leaves.iter().map(|leaves| format!("  {}\n", wrap(&sanitize(leaves), width, 2)));
    let down = render_lost_groups(&loss.down, "would be down", width);
    let unreachable = render_lost_groups(&loss.unreachable, "would be unreachable", width);
    format!("{}\n{}{down}{unreachable}", wrap(&head, width, 0), leaves.collect::<String>())
}

fn render_lost_groups(groups: &[AffectedGroup], predicate: &str, width: Option<u16>) -> String {
    let line = |lost: &AffectedGroup| {
        let group = tone(&format!("{} {predicate}:", sanitize(lost.group.as_str())), Tone::Bad);
        format!("  {}\n", wrap(&format!("{group} {}", sanitize(&lost.reason)), width, 4))
    };
    groups.iter().map(line).collect()
}

fn describe_failure(failure: &str) -> String {
    let text = match failure.parse() {
        Ok(Hypothesis::Node(node, _)) => format!("{node} is lost"),
        Ok(Hypothesis::Resource(Some(group), name)) => {
            format!("{group}/{name} fails permanently on its node")
        }
        Ok(Hypothesis::Type(kind, node)) => format!("{node} cannot run {kind} resources"),
        Ok(Hypothesis::Network(name)) => format!("network {name} is lost"),
        Ok(Hypothesis::Domain(name)) => format!("failure domain {name} is lost"),
        Ok(Hypothesis::Resource(None, _)) | Err(_) => failure.to_owned(),
    };
    sanitize(&text)
}

fn domain_summary(found: &CheckResult) -> String {
    let plural = if found.domains_tried == 1 { "" } else { "s" };
    match (found.domains_tried, found.domain_losses.len()) {
        (0, _) => String::new(),
        (tried, 0) => format!("{tried} failure domain{plural} checked: none would leave a group down\n"),
        (tried, fatal) => {
            format!("{tried} failure domain{plural} checked: {fatal} would leave a group down\n")
        }
    }
}

fn summary(found: &CheckResult) -> String {
    let losses_with =
        |failure_count: usize| found.losses.iter().filter(move |loss| loss.failures.len() == failure_count);
    let losses = |failure_count| losses_with(failure_count).filter(|loss| !loss.down.is_empty()).count();
    let describe = |tried: usize, lost: usize, what: &str| {
        let s = if tried == 1 { "" } else { "s" };
        match lost {
            0 => format!("{tried} {what}{s} checked: none would leave a group down"),
            lost => format!("{tried} {what}{s} checked: {lost} would leave a group down"),
        }
    };
    let mut text = describe(found.tried, losses(1), "failure");
    match losses_with(1).filter(|loss| loss.down.is_empty()).count() {
        0 => {}
        only => text.push_str(&format!(", {only} would only make a group unreachable")),
    }
    if found.pairs_tried > 0 {
        text.push_str(&format!("; {}", describe(found.pairs_tried, losses(2), "pair")));
        if found.pairs_tried < found.pairs {
            let order = "node and network failures first";
            text.push_str(&format!(" (of {}, {order})", found.pairs));
        }
        if losses(2) > 0 {
            text.push_str(" that survives either failure alone");
        }
    }
    match found.down_already.len() {
        0 => text,
        1 => format!("{text}; 1 group is already down"),
        more => format!("{text}; {more} groups are already down"),
    }
}
