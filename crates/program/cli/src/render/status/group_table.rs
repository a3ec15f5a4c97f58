//! Renders the groups in the status: one row for each, and notes for those that need more.

use super::problems::{PROBLEMS_MAX, Problem};
use crate::paint::{Tone, sanitize, tone};
use crate::render::{groups, or_dash, protection, replication, wrap};
use crate::table::table;
use api::{GroupState, GroupStatus, Protection, ProtectionState, ReplicaState, ReplicaStatus, Status};
use std::collections::BTreeMap;

/// Renders the table. A row refers to the group's problems, and does not repeat them.
pub(super) fn render(all: &[GroupStatus], problems: &[Problem<'_>], width: Option<u16>) -> String {
    if all.is_empty() {
        return "no groups\n".to_owned();
    }
    let mut first_problems = BTreeMap::new();
    for (index, problem) in problems.iter().enumerate().take(PROBLEMS_MAX).rev() {
        first_problems.extend(problem.groups.iter().map(|group| (*group, (index + 1, problem))));
    }
    let row = |group: &GroupStatus| {
        let is_running = group.state == GroupState::Online && !group.is_starting();
        let detail = match (first_problems.get(group.name.as_str()), group.current_forecast()) {
            (Some((number, problem)), _) if is_running || problem.causes.contains(&group.reason) => {
                format!("see problem {number}")
            }
            (None, Some(forecast)) if is_running && group.degraded.is_none() => summarize_forecast(forecast),
            _ => sanitize(groups::select_reason(group)),
        };
        let owner = or_dash(groups::owners_with_roles(group).as_deref());
        vec![sanitize(&group.name), groups::group_state(group), owner, detail]
    };
    table(&["GROUP", "STATE", "OWNER", "DETAIL"], all.iter().map(row).collect(), width)
}

fn summarize_forecast(forecast: &Protection) -> String {
    let successor = forecast.successor.iter().filter(|_| forecast.state == ProtectionState::Protected);
    let evidence = protection::successor_evidence(forecast).map(|evidence| format!(", {}", evidence.label()));
    let details: String = successor.map(|node| format!(" by {node}")).chain(evidence).collect();
    protection::verdict(forecast.state) + &sanitize(&details)
}

/// Renders what is no problem, but should be known. It is empty for healthy groups.
pub(super) fn notes(status: &Status, width: Option<u16>) -> String {
    let all = &status.groups;
    let has_alarm_with = |text: &str| status.alarms.iter().any(|alarm| alarm.text.contains(text));
    let forecasts = || all.iter().filter_map(|group| Some((group, group.current_forecast()?)));
    // The forecast of a group that runs without quorum states the risk of two owners.
    let limited = forecasts().filter(|(group, forecast)| match forecast.state {
        ProtectionState::Protected => group.runs_without_quorum,
        state => state != ProtectionState::Unprotected,
    });
    let differences = forecasts().flat_map(|(group, forecast)| {
        let notes = forecast.evidence.iter().flat_map(|it| it.notes.iter().map(|note| (&it.node, note)));
        notes.map(|(node, note)| (&group.name, node, note))
    });
    let differences = differences.take(PROBLEMS_MAX).filter(|(.., note)| !has_alarm_with(note)).map(
        |(group, node, note)| {
            let line = format!(
                "{} {}",
                tone("note:", Tone::Warning),
                sanitize(&format!("{group} on {node}: {note}"))
            );
            format!("{}\n", wrap(&line, width, 2))
        },
    );
    // Without quorum, the in-sync set may be outdated, and would show a stale replica as current.
    let lagging =
        all.iter().filter(|group| status.quorum.has && !group.replication.iter().flatten().all(is_current));
    let parts = [
        replication::summary(lagging, width),
        protection::summary(limited.map(|(group, forecast)| (group.name.as_str(), forecast)), width),
        differences.collect(),
        groups::failures(all.iter().filter(|group| !group.state.is_failed_or_partial()), width),
        groups::state_left_behind(all, width),
    ];
    parts.iter().map(|part| part.trim_start_matches('\n')).collect()
}

/// Whether a promotion of the replica would neither lose anything nor wait.
fn is_current(replica: &ReplicaStatus) -> bool {
    matches!(replica.state, ReplicaState::Primary | ReplicaState::Streaming)
        && replica.in_sync == Some(true)
        && replica.replay_lag_bytes.is_none()
        && replica.source.is_none()
        && replica.missing_slots.is_empty()
}
