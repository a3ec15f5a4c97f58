//! The review of a changed file: the difference, the plan, and the button that applies it.

use super::form::diagnostics;
use crate::frame::{Frame, Section, card};
use crate::marks::Mark;
use api::{ApplyAnswer, GroupEffect};
use maud::{Markup, html};
use similar::{ChangeTag, TextDiff};
use std::time::Duration;

/// A changed file that is not applied yet.
#[derive(Debug)]
pub struct Review {
    /// The present text.
    pub before: String,
    /// The new one.
    pub after: String,
    /// The new one in an encoding that a form returns byte for byte.
    pub encoded: String,
    /// The answer of a dry run.
    pub answer: ApplyAnswer,
    /// The plan for the new file.
    pub effects: Vec<GroupEffect>,
}

/// The page.
#[must_use]
pub fn page(frame: &Frame, review: &Review) -> Markup {
    let answer = &review.answer;
    let is_touched = |group: &String| review.effects.iter().any(|effect| effect.group == *group);
    let is_at_risk =
        |state| matches!(state, api::ProtectionState::Unprotected | api::ProtectionState::ByDesign);
    let waiting = answer.protection.iter().filter(|(group, it)| is_at_risk(it.state) && is_touched(group));
    let waiting = waiting.map(|(group, it)| format!("{group} would be unprotected: {}", it.reason));
    let notes: Vec<String> = answer.interrupts.iter().cloned().chain(waiting).collect();
    let main = html! {
        @if answer.changed {
            h1 { "Apply this change?" }
            (diagnostics(Mark::Warning, &answer.warnings))
            (card("The difference", &difference(&review.before, &review.after)))
            (crate::verb::effects(&review.effects, &notes))
            form .confirm method="post" action="/console/configuration/apply" {
                input type="hidden" name="revision" value=(answer.revision);
                input type="hidden" name="text" value=(review.encoded);
                button .primary type="submit" { "Apply the change" }
                a href="/console/configuration" { "Cancel" }
            }
            p .quiet { "The same on the command line, with the changed file:" }
            pre { "steadfast apply --file cluster.toml --if-revision " (answer.revision) }
        } @else {
            h1 { "Nothing would change." }
            p { a href="/console/configuration" { "Back to the configuration" } }
        }
    };
    frame.still_page(Some(Section::Configuration), "Review", &main)
}

fn difference(before: &str, after: &str) -> Markup {
    let diff = TextDiff::configure().timeout(Duration::from_secs(1)).diff_lines(before, after);
    html! { @for hunk in diff.grouped_ops(3) {
        pre .diff { @for change in hunk.iter().flat_map(|operation| diff.iter_changes(operation)) {
            @let line = change.value().trim_end_matches(['\r', '\n']);
            @match change.tag() {
                ChangeTag::Insert => ins { "+ " (line) },
                ChangeTag::Delete => del { "- " (line) },
                ChangeTag::Equal => span { "  " (line) },
            }
        } }
    } }
}
