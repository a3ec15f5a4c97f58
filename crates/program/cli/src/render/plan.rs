//! Renders plans: the placement, the steps and a summary.

use super::{format_duration, labelled_lines, wrap};
use crate::offline::{InitialState, Scenario};
use crate::paint::{Tone, sanitize, tone};
use crate::table::table;
use api::PlanSummary;
use model::desired::{Failback, TimeWindow};
use planner::{GroupReport, NodeEvaluation, Outcome, Plan, Step};
use std::collections::BTreeSet;

/// The maximum number of nodes named in the heading.
const NODES_MAX: usize = 12;

/// Renders successive plans: the first in full, and only the changes of the others.
pub(crate) fn plans(scenario: &Scenario, plans: &[Plan], width: Option<u16>) -> String {
    let mut blocks = vec![labelled_lines(&input_summary(scenario), width)];
    for (index, plan) in plans.iter().enumerate() {
        if index > 0 {
            let text = tone(
                "after these steps, assuming that all instances are equally fit for promotion:",
                Tone::Strong,
            );
            blocks.push(format!("{}\n", wrap(&text, width, 0)));
        }
        let visible = plan.report.groups.iter().filter(|group| index == 0 || group.outcome != Outcome::Stays);
        let row = |group: &GroupReport| {
            vec![
                sanitize(group.group.as_str()),
                outcome(group.outcome),
                format_placement(group),
                sanitize(&group.reason),
            ]
        };
        let rows: Vec<_> = visible.map(row).collect();
        if !rows.is_empty() {
            blocks.push(table(&["GROUP", "OUTCOME", "NODE", "REASON"], rows, width));
        }
        if !plan.steps.is_empty() {
            blocks.push(steps(scenario, plan.steps.iter(), width));
        }
        blocks.push(format!("{}\n", wrap(&summary(plan), width, 0)));
    }
    blocks.join("\n")
}

/// Renders the explanation of one group: the verdict for each node, and the group's steps.
pub(crate) fn group_explanation(
    scenario: &Scenario,
    report: &GroupReport,
    plan: &Plan,
    width: Option<u16>,
) -> String {
    let mut lines = vec![("group", sanitize(report.group.as_str()))];
    if let Some(text) = scenario.spec.group(&report.group).and_then(|group| group.description.as_deref()) {
        lines.push(("description", sanitize(text)));
    }
    lines.extend([
        ("outcome", outcome(report.outcome)),
        ("placement", format_placement(report)),
        ("reason", sanitize(&report.reason)),
    ]);
    lines.extend(input_summary(scenario));
    if let Some(next_ms) = plan.report.next_ms {
        let ms = next_ms.saturating_sub(scenario.view.now.unix_ms);
        lines.push((
            "may change",
            format!("in {}, when a lease or a failure expires or the hour changes", format_duration(ms)),
        ));
    }
    let mut blocks = vec![labelled_lines(&lines, width)];
    if !report.considered.is_empty() {
        let row = |node: &NodeEvaluation| {
            vec![sanitize(node.node.as_str()), verdict(&node.code), sanitize(&node.reason)]
        };
        let rows = report.considered.iter().map(row).collect();
        blocks.push(table(&["NODE", "VERDICT", "REASON"], rows, width));
    }
    let own = || plan.steps.iter().filter(|step| step.group == report.group);
    if own().next().is_none() {
        blocks.push("no steps are planned for this group\n".to_owned());
        return blocks.join("\n");
    }
    // Include the steps of other groups that this group's steps depend on.
    let visible: BTreeSet<usize> =
        own().flat_map(|step| step.after.iter().copied().chain([step.id])).collect();
    blocks.push(steps(scenario, plan.steps.iter().filter(|step| visible.contains(&step.id)), width));
    blocks.join("\n")
}

/// Renders the plan history, one plan per row.
pub(crate) fn history(plans: &[PlanSummary], width: Option<u16>) -> String {
    if plans.is_empty() {
        return "no plans yet; the leader creates a plan when the cluster changes\n".to_owned();
    }
    let row = |made: &PlanSummary| {
        let step_summary = match (made.steps, made.groups.as_slice()) {
            (0, _) => "none".to_owned(),
            (1, groups) => format!("1 step: {}", groups.join(", ")),
            (steps, groups) => format!("{steps} steps: {}", groups.join(", ")),
        };
        let time = made.time.split_once('.').map_or(made.time.as_str(), |(seconds, _)| seconds);
        vec![
            sanitize(&format!("{}:{}", made.node, made.seq)),
            sanitize(&time.replace('T', " ")),
            sanitize(&step_summary),
            sanitize(&made.cause),
        ]
    };
    table(&["PLAN", "TIME", "STEPS", "TRIGGER"], plans.iter().map(row).collect(), width)
}

/// Returns the heading lines that describe the plan's input.
pub(super) fn input_summary(scenario: &Scenario) -> Vec<(&'static str, String)> {
    let hypotheses =
        scenario.hypotheses.iter().map(|hypothesis| sanitize(&hypothesis.to_string())).collect::<Vec<_>>();
    let then = match hypotheses.as_slice() {
        [] => String::new(),
        all => format!(", then {}", tone(&all.join(" and "), Tone::Strong)),
    };
    let start = match &scenario.start {
        InitialState::Nothing => "nothing is running yet".to_owned(),
        InitialState::Settled => "everything is running as configured".to_owned(),
        InitialState::Status => "the cluster state in the saved status".to_owned(),
        InitialState::FromNode(description) => sanitize(description),
    };
    let mut lines = vec![("given", format!("{start}{then}")), ("nodes", nodes(scenario))];
    if depends_on_calendar(scenario) {
        let now = scenario.view.now;
        let (date, day, hour) = (now.date, now.day.as_str(), now.hour);
        lines.push(("at", format!("{day} {date}, {hour:02}:00 local time")));
    }
    lines
}

fn nodes(scenario: &Scenario) -> String {
    let all = &scenario.view.nodes;
    let name = |node: &planner::NodeView| match node.availability {
        planner::NodeAvailability::Up => sanitize(node.name.as_str()),
        other => {
            let state = api::NodeState::from(super::json_name(other).as_str());
            format!("{} ({})", sanitize(node.name.as_str()), super::colour_state(&state))
        }
    };
    let listed: Vec<_> = all.iter().take(NODES_MAX).map(name).collect();
    let more = all.len().saturating_sub(NODES_MAX);
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    format!("{}{more}", listed.join(", "))
}

/// Returns whether any failback window or rule in the configuration depends on the time.
fn depends_on_calendar(scenario: &Scenario) -> bool {
    scenario.spec.groups.iter().any(|group| {
        matches!(group.failback, Failback::Window { .. })
            || group.policy.rules.iter().any(|rule| rule.when != TimeWindow::default())
    })
}

fn outcome(outcome: Outcome) -> String {
    let emphasis = match outcome {
        Outcome::Stays => Tone::Good,
        Outcome::Starts | Outcome::Moves | Outcome::Recovers | Outcome::Frozen => Tone::Warning,
        Outcome::Stops | Outcome::Down => Tone::Bad,
    };
    tone(outcome.as_str(), emphasis)
}

fn verdict(code: &str) -> String {
    match code {
        "chosen" => tone("chosen", Tone::Good),
        "barred" => tone("barred", Tone::Bad),
        _ => "possible".to_owned(),
    }
}

fn format_placement(report: &GroupReport) -> String {
    if report.places.is_empty() {
        return tone("nowhere", Tone::Bad);
    }
    let place = |at: &planner::PlaceReport| {
        let primary = if at.primary { " (primary)" } else { "" };
        format!("{}{primary}", sanitize(at.node.as_str()))
    };
    report.places.iter().map(place).collect::<Vec<_>>().join(", ")
}

fn steps<'s>(scenario: &Scenario, steps: impl Iterator<Item = &'s Step>, width: Option<u16>) -> String {
    let row = |step: &Step| {
        let object = match &step.resource {
            Some(resource) => format!("{}/{resource}", step.group),
            None => step.group.to_string(),
        };
        let to = step.to.as_ref().map_or_else(String::new, |to| format!(" to {to}"));
        let mut after: Vec<String> = step.after.iter().map(usize::to_string).collect();
        if let Some(at_ms) = step.not_before_ms {
            let ms = at_ms.saturating_sub(scenario.view.now.unix_ms);
            after.push(format!("lease expiry ({})", format_duration(ms)));
        }
        let after = if after.is_empty() { "-".to_owned() } else { after.join(", ") };
        vec![
            step.id.to_string(),
            sanitize(&format!("{} {object}", step.action)),
            sanitize(&format!("{}{to}", step.node)),
            after,
            sanitize(&step.reason),
        ]
    };
    table(&["STEP", "ACTION", "NODE", "AFTER", "REASON"], steps.map(row).collect(), width)
}

/// Summarizes a plan, as in `6 steps: 2 groups start, 1 moves`.
fn summary(plan: &Plan) -> String {
    let count = |outcome: Outcome| plan.report.groups.iter().filter(|group| group.outcome == outcome).count();
    // Each outcome with its singular and plural verb.
    let verbs = [
        (Outcome::Starts, "starts", "start"),
        (Outcome::Moves, "moves", "move"),
        (Outcome::Recovers, "recovers", "recover"),
        (Outcome::Stops, "stops", "stop"),
        (Outcome::Stays, "stays", "stay"),
        (Outcome::Frozen, "is frozen", "are frozen"),
        (Outcome::Down, "cannot be placed and remains down", "cannot be placed and remain down"),
    ];
    let parts: Vec<String> = verbs
        .iter()
        .filter_map(|(outcome, singular, plural)| match count(*outcome) {
            0 => None,
            1 => Some((1, *singular)),
            more => Some((more, *plural)),
        })
        .enumerate()
        .map(|(index, (number, verb))| match (index, number) {
            (0, 1) => format!("1 group {verb}"),
            (0, _) => format!("{number} groups {verb}"),
            _ => format!("{number} {verb}"),
        })
        .collect();
    let parts = if parts.is_empty() { "the file has no groups".to_owned() } else { parts.join(", ") };
    match plan.steps.len() {
        // Without quorum, running groups stop although the plan has no steps.
        0 if count(Outcome::Down) > 0 => format!("no steps: {parts}"),
        0 => format!("nothing would change: {parts}"),
        1 => format!("1 step: {parts}"),
        steps => format!("{steps} steps: {parts}"),
    }
}
