//! The review page for a configuration change: the diff, the plan, and the button that applies it.

use super::form::diagnostics;
use crate::frame::{Frame, Section, card, notice};
use crate::marks::Mark;
use api::{ApplyResponse, GroupEffect};
use maud::{Html, html};
use similar::{ChangeTag, TextDiff};
use std::time::Duration;

/// A configuration change that has not been applied yet.
#[derive(Debug)]
pub struct Review {
    /// The current text.
    pub before: String,
    /// The new text.
    pub after: String,
    /// The new text, encoded so that it survives a form submission byte for byte.
    pub encoded: String,
    /// The result of a dry run.
    pub response: ApplyResponse,
    /// The planned effect on each group.
    pub effects: Vec<GroupEffect>,
    /// The cluster changed during the edit, and the edit was applied to the current version.
    pub is_reapplied: bool,
    /// Whether the cluster's protocol version supports waiting for a change.
    pub can_wait: bool,
    /// The preselected choice.
    pub after_apply: AfterApply,
}

/// The choice on the review page of what follows the apply.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AfterApply {
    /// Return when the change is committed.
    #[default]
    Return,
    /// Wait until the change runs or fails.
    Wait,
    /// Wait, and restore the previous version after a failure.
    RollBack,
}

/// Renders the review page.
pub fn page(frame: &Frame, review: &Review) -> Html {
    let response = &review.response;
    let is_touched = |group: &String| review.effects.iter().any(|effect| effect.group == *group);
    let is_at_risk =
        |state| matches!(state, api::ProtectionState::Unprotected | api::ProtectionState::ByDesign);
    let at_risk = response
        .protection
        .iter()
        .filter(|(group, forecast)| is_at_risk(forecast.state) && is_touched(group));
    let at_risk =
        at_risk.map(|(group, forecast)| format!("{group} would be unprotected: {}", forecast.reason));
    let notes: Vec<String> = response.interrupts.iter().cloned().chain(at_risk).collect();
    let main = html! {
        @if response.changed {
            h1 { "Apply this change?" }
            @if review.is_reapplied { (reapplied_notice()) }
            (diagnostics(Mark::Warning, &response.warnings))
            (card("Changes", &render_diff(&review.before, &review.after)))
            (crate::verb::effects_card(&review.effects, &notes))
            form .confirm method="post" action="/console/configuration/apply" {
                input type="hidden" name="revision" value=(response.revision);
                input type="hidden" name="text" value=(review.encoded);
                @if review.can_wait { (after_apply_choice(review.after_apply)) }
                button .primary type="submit" { "Apply the change" }
                a href="/console/configuration" { "Cancel" }
            }
            p .quiet { "Equivalent command, with the changed file:" }
            pre { "steadfast apply --file cluster.toml --if-revision " (response.revision) }
        } @else {
            h1 { "Nothing would change." }
            p { a href="/console/configuration" { "Back to the configuration" } }
        }
    };
    frame.static_page(Some(Section::Configuration), "Review", &main)
}

fn reapplied_notice() -> Html {
    let text = "Nothing has been applied yet. The diff shows your change against the current version.";
    html! { div role="alert" { (notice(Mark::Warning, "The cluster changed in the meantime.", text, &html! {})) } }
}

fn after_apply_choice(chosen: AfterApply) -> Html {
    html! {
        label {
            "Afterwards "
            select name="then" {
                option value="return" { "Do not wait" }
                option value="wait" selected[chosen == AfterApply::Wait] { "Wait until it runs" }
                option value="roll-back" selected[chosen == AfterApply::RollBack] { "Wait, roll back on failure" }
            }
        }
    }
}

pub(super) fn render_diff(before: &str, after: &str) -> Html {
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
