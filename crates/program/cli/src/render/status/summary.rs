//! Renders the first line of the status, and its numbered problems.

use super::problems::{PROBLEMS_MAX, Problem, Severity};
use crate::paint::{Tone, sanitize, tone};
use crate::render::{protection::subject, wrap};
use api::{GroupState, GroupStatus, Phase, ProtectionState, Status};
use std::collections::BTreeSet;

/// A cause of at least this many bytes is replaced with a reference when it occurs again.
const REFERENCE_BYTES_MIN: usize = 60;

/// Says whether anything is wrong. It begins with `OK` only if every group is online and protected.
pub(super) fn first_line(status: &Status, problems: &[Problem<'_>]) -> String {
    let Some(worst) = problems.first() else {
        if status.membership.phase == Phase::Witness {
            return format!(
                "{} a witness knows only its own state; query a node for the groups",
                tone("NOTE:", Tone::Warning)
            );
        }
        if !status.knows_cluster() {
            return format!("{} the cluster database is not open", tone("CRITICAL:", Tone::Bad));
        }
        return match (describe_exception(status), status.groups.is_empty()) {
            (Some(exception), _) => format!("{} no alarms, but {exception}", tone("NOTE:", Tone::Warning)),
            (None, true) => format!("{} no alarms", tone("OK:", Tone::Good)),
            (None, false) => {
                format!("{} no alarms; every group is online and protected", tone("OK:", Tone::Good))
            }
        };
    };
    let count = match problems.len() {
        1 => "1 problem".to_owned(),
        ..=PROBLEMS_MAX => format!("{} problems", problems.len()),
        _ => format!("over {PROBLEMS_MAX} problems"),
    };
    let outages = problems.iter().filter(|problem| problem.severity == Severity::Outage);
    // The groups that depend on one that is down wait without an alarm at first.
    let waiting = status
        .groups
        .iter()
        .filter(|group| group.state == GroupState::Pending)
        .map(|group| group.name.as_str());
    let down: BTreeSet<&str> =
        outages.flat_map(|problem| problem.groups.iter().copied()).chain(waiting).collect();
    let down = Vec::from_iter(down);
    let (word, emphasis, detail) = match worst.severity {
        Severity::Excluded => ("CRITICAL:", Tone::Bad, Some(sanitize(&worst.title))),
        Severity::Outage => {
            ("OUTAGE:", Tone::Bad, (!down.is_empty()).then(|| format!("{} affected", subject(&down))))
        }
        _ => ("WARNING:", Tone::Warning, describe_service(&status.groups)),
    };
    format!("{} {count}{}", tone(word, emphasis), detail.map(|text| format!("; {text}")).unwrap_or_default())
}

/// A clause that names the groups for which `holds` is true; `None` if there are none.
fn describe_groups(
    groups: &[GroupStatus],
    predicate: &str,
    holds: fn(&GroupStatus) -> bool,
) -> Option<String> {
    let names: Vec<&str> =
        groups.iter().filter(|group| holds(group)).map(|group| group.name.as_str()).collect();
    (!names.is_empty()).then(|| format!("{} {predicate}", subject(&names)))
}

fn describe_absent_groups(groups: &[GroupStatus]) -> Option<String> {
    describe_groups(groups, "not online", |group| group.state != GroupState::Online || group.is_starting())
}

fn describe_service(groups: &[GroupStatus]) -> Option<String> {
    describe_absent_groups(groups)
        .or_else(|| describe_groups(groups, "degraded", |group| group.degraded.is_some()))
        .or_else(|| (!groups.is_empty()).then(|| "every group is online".to_owned()))
}

/// The most important reason why a status without problems is not simply healthy.
fn describe_exception(status: &Status) -> Option<String> {
    let is_unprotected = |group: &GroupStatus| {
        group.current_forecast().is_some_and(|it| it.state != ProtectionState::Protected)
    };
    match status.membership.phase {
        Phase::Member => describe_absent_groups(&status.groups)
            .or_else(|| describe_groups(&status.groups, "unprotected by design", is_unprotected))
            .or_else(|| {
                describe_groups(&status.groups, "without a forecast", |it| it.current_forecast().is_none())
            })
            .or_else(|| {
                describe_groups(&status.groups, "keeping state that does not move", |it| {
                    it.describe_state_left_behind().is_some()
                })
            }),
        _ => Some(format!("{} is not a member of a cluster yet", sanitize(&status.node))),
    }
}

/// Renders each problem with its number, its causes and the next command.
pub(super) fn list(problems: &[Problem<'_>], width: Option<u16>) -> String {
    let (listed, hidden) = problems.split_at(problems.len().min(PROBLEMS_MAX));
    let indent = format!("{}. ", listed.len()).len();
    let mut text = String::new();
    for (index, problem) in listed.iter().enumerate() {
        let emphasis = if problem.severity <= Severity::Fault { Tone::Bad } else { Tone::Warning };
        let mut causes = problem.causes.iter().map(|cause| sanitize(&abridge(cause, &listed[..index])));
        let ids: Vec<String> = problem.alarms.iter().map(u32::to_string).collect();
        let alarms = if ids.is_empty() {
            String::new()
        } else {
            tone(&format!(" [alarm {}]", ids.join(", ")), Tone::Faint)
        };
        let first = format!(
            "{}: {}{alarms}",
            tone(&sanitize(&problem.title), emphasis),
            causes.next().unwrap_or_default()
        );
        text += &format!(
            "{:indent$}{}\n",
            format!("{}.", index + 1),
            wrap_around_commands(&first, width, indent)
        );
        let next =
            problem.next.iter().map(|next| format!("{} {}", tone("next:", Tone::Strong), sanitize(next)));
        text.extend(
            causes
                .chain(next)
                .map(|line| format!("{:indent$}{}\n", "", wrap_around_commands(&line, width, indent))),
        );
    }
    if !hidden.is_empty() {
        text += "`steadfast status --json` has the rest\n";
    }
    text
}

/// Keeps each quoted command on one line if it fits, so that it can be copied.
fn wrap_around_commands(text: &str, width: Option<u16>, indent: usize) -> String {
    /// Sanitized text has no control characters.
    const JOINER: &str = "\0";
    let room = width.map_or(0, usize::from).saturating_sub(indent + "(``);".len());
    let join = |(index, part): (usize, &str)| match index % 2 == 1 && part.len() <= room {
        true => part.replace(' ', JOINER),
        false => part.to_owned(),
    };
    let parts: Vec<String> = text.split('`').enumerate().map(join).collect();
    wrap(&parts.join("`"), width, indent).replace(JOINER, " ")
}

/// Replaces the long causes of `earlier` problems with references to them.
fn abridge(cause: &str, earlier: &[Problem<'_>]) -> String {
    let known = earlier
        .iter()
        .zip(1..)
        .flat_map(|(problem, number)| problem.causes.iter().map(move |it| (it, number)));
    known
        .filter(|(known, _)| known.len() >= REFERENCE_BYTES_MIN)
        .fold(cause.to_owned(), |text, (known, number)| text.replace(known, &format!("see problem {number}")))
}
