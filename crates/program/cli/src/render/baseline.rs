//! Renders baselines.

use super::{labelled_lines, wrap};
use crate::paint::{Tone, sanitize, tone};
use crate::table::table;
use api::{BaselineDiff, BaselineDraft, BaselineInfo, BaselineSummary, ChangeDirection, ComponentChange};

/// The maximum number of changes listed. `--json` lists all of them.
const CHANGES_MAX: usize = 40;

/// Renders a baseline, with the number of files of each subject.
pub(crate) fn show(baseline: &BaselineInfo, width: Option<u16>) -> String {
    let summary = &baseline.summary;
    let mut lines = vec![
        ("baseline", summary.generation.to_string()),
        ("created", sanitize(&format!("{} by {}", summary.made, summary.by))),
        ("origin", sanitize(&summary.origin)),
        ("signed by", sanitize(&summary.signers.join(", "))),
        ("files", summary.files.to_string()),
    ];
    lines.extend(summary.problem.iter().map(|problem| ("not used", tone(&sanitize(problem), Tone::Bad))));
    lines.extend(summary.reason.iter().map(|reason| ("reason", sanitize(reason))));
    lines.extend(summary.expires.iter().map(|at| ("downgrade until", sanitize(at))));
    lines.extend(
        baseline.floors.iter().map(|rule| ("floor", sanitize(&format!("{} {}", rule.package, rule.version)))),
    );
    lines.extend(
        baseline
            .order
            .iter()
            .map(|rule| ("order", sanitize(&format!("{} before {}", rule.first, rule.then)))),
    );
    for waiver in &baseline.waivers {
        let on = waiver.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
        lines.push((
            "waived",
            sanitize(&format!("{}{on} until {}: {}", waiver.path, waiver.until, waiver.reason)),
        ));
    }
    let row = |subject: &api::SubjectInfo| vec![sanitize(&subject.name), subject.files.len().to_string()];
    let subjects = table(&["SUBJECT", "FILES"], baseline.subjects.iter().map(row).collect(), width);
    format!("{}\n{subjects}", labelled_lines(&lines, width))
}

/// Renders the retained baselines.
pub(crate) fn history(history: &[BaselineSummary], width: Option<u16>) -> String {
    if history.is_empty() {
        return "no baseline has been captured yet\n".to_owned();
    }
    let row = |summary: &BaselineSummary| {
        let number = if summary.present {
            format!("{} *", summary.generation)
        } else {
            summary.generation.to_string()
        };
        // Truncate to seconds; `--json` has the full timestamp.
        let made = summary.made.split('.').next().unwrap_or_default().replace('T', " ");
        // Origin, signers and reason share the last column, the only one with room for long text.
        let signed = match &summary.problem {
            Some(_) => tone("not signed by an authorized signer", Tone::Bad),
            None => sanitize(&format!("signed by {}", summary.signers.join(", "))),
        };
        let reason =
            summary.reason.as_ref().map(|reason| sanitize(&format!(": {reason}"))).unwrap_or_default();
        vec![
            number,
            sanitize(&made),
            summary.files.to_string(),
            format!("{}, {signed}{reason}", sanitize(&summary.origin)),
        ]
    };
    table(&["BASELINE", "CREATED (UTC)", "FILES", "DETAILS"], history.iter().map(row).collect(), width)
}

/// Renders the differences between two baselines.
pub(crate) fn diff(found: &BaselineDiff, width: Option<u16>) -> String {
    if found.changes.is_empty() {
        return format!("baselines {} and {} have the same files\n", found.from, found.to);
    }
    changes(&found.changes, width)
}

/// Renders the changes that a draft baseline would make.
pub(crate) fn draft(draft: &BaselineDraft, width: Option<u16>) -> String {
    let is_first = draft.generation == 1;
    let mut text = match (draft.changes.len(), is_first) {
        (count, true) => format!("baseline 1: {count} files\n"),
        (0, false) => format!("baseline {}: no files changed\n", draft.generation),
        (_, false) => changes(&draft.changes, width),
    };
    if !draft.lowered.is_empty() {
        let line = format!("downgrades: {}", sanitize(&draft.lowered.join(", ")));
        text.push_str(&format!("{}\n", wrap(&tone(&line, Tone::Warning), width, 2)));
    }
    text
}

/// Renders changes as lines. A table would split long paths, which could then not be copied.
fn changes(changes: &[ComponentChange], width: Option<u16>) -> String {
    let line = |change: &ComponentChange| {
        let direction = match change.direction {
            ChangeDirection::Newer | ChangeDirection::Added => sanitize(change.direction.as_str()),
            _ => tone(&sanitize(change.direction.as_str()), Tone::Warning),
        };
        let arrow = if change.from.is_empty() || change.to.is_empty() { "" } else { " -> " };
        let line = format!(
            "{} {direction}: {}{arrow}{}",
            sanitize(&change.path),
            sanitize(&change.from),
            sanitize(&change.to)
        );
        format!("{}\n", wrap(&line, width, 2))
    };
    let mut text: String = changes.iter().take(CHANGES_MAX).map(line).collect();
    if changes.len() > CHANGES_MAX {
        text.push_str(&format!("and {} more; --json lists all\n", changes.len() - CHANGES_MAX));
    }
    text
}
