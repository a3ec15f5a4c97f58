//! Renders the forecast: which groups survive the loss of a node.

use super::{format_duration, wrap};
use crate::paint::{Tone, sanitize, tone};
use api::{Evidence, EvidenceBasis, Protection, ProtectionState};
use std::collections::BTreeMap;

/// A line names at most this many groups, and otherwise counts them.
const GROUPS_NAMED_MAX: usize = 8;

/// More distinct forecasts in one state than this are summarised.
const LINES_PER_STATE_MAX: usize = 12;

/// Renders the forecasts of several groups. Groups with the same forecast share a line; stopped groups are omitted.
pub(crate) fn summary<'a>(
    groups: impl Iterator<Item = (&'a str, &'a Protection)>,
    width: Option<u16>,
) -> String {
    let mut by_state: BTreeMap<ProtectionState, BTreeMap<&str, (&Protection, Vec<&str>)>> = BTreeMap::new();
    let mut evidence = BTreeMap::new();
    for (name, protection) in groups.filter(|(_, protection)| protection.state != ProtectionState::Inactive) {
        evidence.extend(successor_evidence(protection).map(|found| (name, found)));
        let lines = by_state.entry(protection.state).or_default();
        lines.entry(&protection.reason).or_insert((protection, Vec::new())).1.push(name);
    }
    let evidence_of = |groups: &[&str]| {
        let found: Vec<_> = groups.iter().filter_map(|name| Some((*name, *evidence.get(name)?))).collect();
        summarize_evidence(&found)
            .iter()
            .map(|line| format!("  {}\n", wrap(line, width, 4)))
            .collect::<String>()
    };
    let mut text = String::new();
    for (state, lines) in by_state {
        let mut lines: Vec<_> = lines.into_values().collect();
        lines.sort_by(|a, b| a.1.cmp(&b.1));
        let hidden = lines.split_off(if lines.len() > LINES_PER_STATE_MAX {
            truncation_index(state)
        } else {
            lines.len()
        });
        for (protection, groups) in lines {
            let line = format!("{} {}: {}", subject(&groups), verdict(state), sanitize(&protection.reason));
            text +=
                &format!("{}\n{}{}", wrap(&line, width, 2), evidence_of(&groups), advice(protection, width));
        }
        if !hidden.is_empty() {
            text += &format!("{}\n", wrap(&summarize_hidden(state, &hidden), width, 2));
            text += &evidence_of(&hidden.into_iter().flat_map(|(_, groups)| groups).collect::<Vec<_>>());
        }
    }
    text
}

/// The evidence that "protected" rests on.
pub(super) fn successor_evidence(protection: &Protection) -> Option<&Evidence> {
    let successor =
        protection.successor.as_ref().filter(|_| protection.state == ProtectionState::Protected)?;
    protection.evidence.iter().find(|evidence| evidence.node == *successor)
}

/// One line for each of a few groups, or one that counts the kinds of evidence.
fn summarize_evidence(groups: &[(&str, &Evidence)]) -> Vec<String> {
    let count = |bases: &[EvidenceBasis]| groups.iter().filter(|(_, it)| bases.contains(&it.basis)).count();
    match groups {
        [(_, only)] => vec![sanitize(&format!("evidence on {}: {}", only.node, only.description()))],
        few if few.len() <= GROUPS_NAMED_MAX => {
            let line =
                |(group, it): &(&str, &Evidence)| format!("evidence for {group}: {}", it.description());
            few.iter().map(|entry| sanitize(&line(entry))).collect()
        }
        _ => vec![format!(
            "evidence: a drill for {}, a running replica for {}, static checks only for {}",
            count(&[EvidenceBasis::Drill, EvidenceBasis::PartialDrill]),
            count(&[EvidenceBasis::Replica]),
            count(&[EvidenceBasis::Static])
        )],
    }
}

/// Returns the index at which a long list is truncated. Protected groups need no attention, so all are only counted.
fn truncation_index(state: ProtectionState) -> usize {
    if state == ProtectionState::Protected { 0 } else { LINES_PER_STATE_MAX }
}

fn summarize_hidden(state: ProtectionState, lines: &[(&Protection, Vec<&str>)]) -> String {
    let count: usize = lines.iter().map(|(_, groups)| groups.len()).sum();
    let longest_ms = lines.iter().filter_map(|(protection, _)| protection.after_ms).max();
    match longest_ms.filter(|_| state == ProtectionState::Protected) {
        Some(ms) => {
            format!(
                "{count} groups are {}; the longest wait for a lease is {}",
                verdict(state),
                format_duration(ms)
            )
        }
        None => format!("{count} groups are {}; `steadfast explain GROUP` shows the details", verdict(state)),
    }
}

/// Renders the forecast of one group, with a line for each node whose loss affects it.
pub(crate) fn details(group: &str, protection: &Protection, width: Option<u16>) -> String {
    let losses =
        protection.losses.iter().map(|loss| format!("  {}\n", wrap(&sanitize(&loss.reason), width, 4)));
    let head = format!("{} {}:", subject(&[group]), verdict(protection.state));
    let evidence =
        protection.evidence.iter().map(|it| format!("evidence on {}: {}", it.node, it.description()));
    let evidence = evidence.map(|line| format!("  {}\n", wrap(&sanitize(&line), width, 4)));
    format!("{head}\n{}{}", losses.chain(evidence).collect::<String>(), advice(protection, width))
}

fn advice(protection: &Protection, width: Option<u16>) -> String {
    let next = protection.next.iter().map(|command| format!("after that loss, run `{}`", sanitize(command)));
    let remedy = protection.remedy.iter().map(|remedy| format!("remedy: {}", sanitize(remedy)));
    next.chain(remedy).map(|line| format!("  {}\n", wrap(&line, width, 4))).collect()
}

/// Renders the state in its colour.
pub(super) fn verdict(state: ProtectionState) -> String {
    let colour = match state {
        ProtectionState::Protected => Tone::Good,
        ProtectionState::Unprotected => Tone::Bad,
        _ => Tone::Warning,
    };
    tone(&sanitize(state.label()), colour)
}

/// The names or the number of the groups, with `is` or `are`.
pub(super) fn subject(groups: &[&str]) -> String {
    match groups {
        [] => String::new(),
        [group] => format!("{} is", sanitize(group)),
        _ if groups.len() > GROUPS_NAMED_MAX => format!("{} groups are", groups.len()),
        [most @ .., last] => format!("{} and {} are", sanitize(&most.join(", ")), sanitize(last)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::paint::paint;

    fn protection(state: ProtectionState, reason: &str) -> Protection {
        let (successor, next, remedy, losses) = Default::default();
        Protection {
            evidence: Vec::new(),
            state,
            successor,
            after_ms: Some(1_453),
            reason: reason.to_owned(),
            next,
            remedy,
            losses,
        }
    }

    #[test]
    fn equal_forecasts_share_line_and_unprotected_groups_get_advice() {
        let takeover = protection(ProtectionState::Protected, "if n1 is lost, n2 takes over after 1.4 s");
        let manual = Protection {
            next: Some("steadfast node confirm-down n1".to_owned()),
            remedy: Some("a fence device".to_owned()),
            ..protection(ProtectionState::ByDesign, "if n1 is lost, it stays down")
        };
        let offline = protection(ProtectionState::Inactive, "it does not run");
        let groups = [("db", &manual), ("mail", &takeover), ("old", &offline), ("web", &takeover)];
        assert_eq!(
            paint(&summary(groups.into_iter(), Some(72)), false),
            "mail and web are protected: if n1 is lost, n2 takes over after 1.4 s\n\
             db is unprotected by design: if n1 is lost, it stays down\n  \
             after that loss, run `steadfast node confirm-down n1`\n  remedy: a fence device\n"
        );
    }

    #[test]
    fn many_different_forecasts_are_summarised() {
        let lines = |state| {
            let all: Vec<_> =
                (0..300).map(|n| (format!("g{n}"), protection(state, &n.to_string()))).collect();
            paint(&summary(all.iter().map(|(name, protection)| (name.as_str(), protection)), None), false)
        };
        assert_eq!(
            lines(ProtectionState::Protected),
            "300 groups are protected; the longest wait for a lease is 1.4 s\n"
        );
        let unprotected = lines(ProtectionState::Unprotected);
        assert_eq!(unprotected.lines().count(), LINES_PER_STATE_MAX + 1);
        assert!(
            unprotected.contains("288 groups are unprotected; `steadfast explain GROUP`"),
            "{unprotected}"
        );
    }
}
