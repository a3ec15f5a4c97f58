//! The preview of a change: which groups it affects, for how long, and the equivalent command.

use crate::formatting::{build_url, render_inline_code};
use crate::frame::{Frame, Section, card, notice, refusal_notice};
use crate::marks::Mark;
use api::{GroupEffect, Intent, Preview, Problem};
use maud::{Html, html};

/// The maximum number of lines in a list; the rest is shown as a count.
const LINES_MAX: usize = 50;

/// Renders the preview. `problem` is the error of the previous submission, if it was refused.
pub fn page(frame: &Frame, intent: &Intent, preview: &Preview, problem: Option<&Problem>) -> Html {
    let main = html! {
        h1 { (preview.title) "?" }
        p .lead { (preview.meaning) }
        @if let Some(problem) = problem { (refusal_notice(problem)) }
        @if !preview.destinations.is_empty() { (card("Target node", &destination_choices(intent, preview))) }
        @if let Some(why) = &preview.refusal {
            (notice(Mark::Bad, "This would be refused", why, &html! { a href="/console/" { "Back to the overview" } }))
        } @else {
            @if !preview.outages.is_empty() {
                @let shown = &preview.outages[..preview.outages.len().min(LINES_MAX)];
                (notice(Mark::Bad, "This causes an outage", &shown.join("\n"), &html! {}))
            }
            (effects_card(&preview.groups, &preview.notes))
            @if frame.allows(intent.verb) { (confirmation_form(intent, preview)) }
        }
        p .quiet { "Equivalent command:" }
        pre { (preview.command) }
    };
    frame.static_page(Some(Section::Overview), &preview.title, &main)
}

fn confirmation_form(intent: &Intent, preview: &Preview) -> Html {
    let (verb, to) = (api::json_name(intent.verb), preview.to.as_deref().unwrap_or_default());
    let query =
        [("verb", &*verb), ("subject", &intent.subject), ("to", to), ("credentials", &intent.credentials)];
    html! {
        form .confirm method="post" action=(build_url("/console/do", &query)) {
            input type="hidden" name="revision" value=(preview.revision);
            @if intent.verb.is_irreversible() {
                label for="typed" { "This cannot be undone. Type " strong { (intent.subject) } " to confirm" }
                input #typed name="typed" autocomplete="off" required;
            }
            @if intent.verb.needs_reason() {
                label for="reason" { "Reason" }
                input #reason name="reason" value=(intent.reason) required;
            }
            button .primary type="submit" { (preview.title) }
            a href="/console/" { "Cancel" }
        }
    }
}

fn destination_choices(intent: &Intent, preview: &Preview) -> Html {
    html! {
        p .verbs { @for choice in preview.destinations.iter().filter(|destination| destination.refusal.is_none()) {
            @let query = [("verb", "move"), ("subject", &intent.subject), ("to", &choice.node)];
            @let is_chosen = preview.to.as_ref() == Some(&choice.node);
            a .button href=(build_url("/console/do", &query)) aria-current=[is_chosen.then_some("true")] { (choice.node) }
        } }
        @for choice in &preview.destinations {
            @if let Some(why) = &choice.refusal { p .quiet { (choice.node) " is not eligible: " (render_inline_code(why)) } }
        }
    }
}

/// Renders the card with the effects of a change.
pub(crate) fn effects_card(groups: &[GroupEffect], notes: &[String]) -> Html {
    let surplus = groups.len().saturating_sub(LINES_MAX) + notes.len().saturating_sub(LINES_MAX);
    let content = html! { ul .plain {
        @if groups.is_empty() { li { (Mark::Good.with_label("No group moves or stops now.")) } }
        @for effect in groups.iter().take(LINES_MAX) { li {
            (if effect.nodes.is_empty() { Mark::Bad } else { Mark::Next }.icon())
            strong { (effect.group) } " " (effect.describe()) "."
            span .quiet.below { (render_inline_code(&effect.reason)) }
        } }
        @for note in notes.iter().take(LINES_MAX) { li { (Mark::Neutral.icon()) (render_inline_code(note)) } }
        @if surplus > 0 { li .quiet { "and " (surplus) " more" } }
    } };
    card("Expected effects", &content)
}
