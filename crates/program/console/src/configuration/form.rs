//! The forms that edit one section of the cluster configuration, or its full text. Each form posts to its own URL.

use super::fields::{Field, SectionKind, Target};
use crate::formatting::{build_url, render_inline_code};
use crate::frame::{Frame, Section, card, notice, refusal_notice, table};
use crate::marks::Mark;
use api::{Diagnostic, Problem};
use declaration::edit::Shape;
use declaration::merge::Merged;
use maud::{Html, html};

/// The number of fields that are always visible. Further fields are collapsed unless they are required or set.
const ALWAYS_VISIBLE_FIELDS: usize = 4;

/// Renders the first step of adding a resource: choosing its type. `installed` lists the types on the nodes.
pub fn type_choice_page(frame: &Frame, group: &str, installed: &[String]) -> Html {
    let built_in = declaration::types().iter().map(|kind| {
        let query = [("section", "resource"), ("group", group), ("type", kind.name)];
        vec![
            html! { a href=(build_url("/console/configuration/edit", &query)) { (kind.name) } },
            render_inline_code(kind.summary),
        ]
    });
    let main = html! {
        h1 { "Add a resource to " (group) }
        (card("Built-in types", &table(&["Type", "Purpose"], built_in)))
        (card("An agent, a systemd unit or a plug-in", &html! {
            form .search method="get" {
                input type="hidden" name="section" value="resource";
                input type="hidden" name="group" value=(group);
                label { "Type " input name="type" list="types" size="30" required; }
                datalist #types { @for name in installed { option value=(name) {} } }
                button type="submit" { "Continue" }
            }
            p .quiet { "For example " code { "ocf:heartbeat:pgsql" } " or " code { "systemd:nginx" } "." }
        }))
    };
    frame.static_page(Some(Section::Configuration), "Add a resource", &main)
}

/// Renders the form for a section. `problem` is the error of the previous submission, if it was rejected.
pub fn section_form(
    frame: &Frame,
    target: &Target,
    fields: &[Field],
    revision: u64,
    problem: Option<&Problem>,
) -> Html {
    let Target { group, name, kind, .. } = target;
    let title = match (target.section, target.is_new()) {
        (SectionKind::Cluster, _) => "Cluster settings".to_owned(),
        (SectionKind::Node, _) => format!("Edit node {name}"),
        (SectionKind::Group, true) => "Add a group".to_owned(),
        (SectionKind::Group, false) => format!("Edit group {name}"),
        (SectionKind::Resource, true) => format!("Add a resource of type {kind} to {group}"),
        (SectionKind::Resource, false) => format!("Edit {group}/{name}"),
    };
    let is_open = |(index, field): &(usize, &Field)| {
        *index < ALWAYS_VISIBLE_FIELDS || field.is_required || !field.value.is_empty()
    };
    let (open, folded): (Vec<_>, Vec<_>) = fields.iter().enumerate().partition(is_open);
    let main = html! {
        h1 { (title) }
        p .lead { "Leave a field empty to use its default." }
        (submission_errors(problem))
        form method="post" {
            input type="hidden" name=".revision" value=(revision);
            div .card {
                @for (index, field) in open { (input(index, field)) }
                @if !folded.is_empty() { details { summary { "More settings" } @for (index, field) in folded { (input(index, field)) } } }
            }
            div .confirm {
                button .primary type="submit" { "Review the change…" }
                @if !target.is_new() && matches!(target.section, SectionKind::Group | SectionKind::Resource) {
                    button type="submit" name=".remove" value="true" formnovalidate { "Remove " (name) "…" }
                }
                a href="/console/configuration" { "Cancel" }
            }
        }
    };
    frame.static_page(Some(Section::Configuration), &title, &main)
}

pub(super) fn input(index: usize, field: &Field) -> Html {
    let Field { key, value, is_required, .. } = field;
    let (id, help) = (format!("field-{index}"), format!("help-{index}"));
    html! {
        div .field {
            label for=(id) { (key.trim_start_matches("parameters.")) @if *is_required { " " span .tag { "required" } } }
            @if field.shape == Shape::Lines || value.contains('\n') {
                textarea id=(id) name=(key) rows="3" required[*is_required] aria-describedby=(help) spellcheck="false" { (value) }
            } @else if !field.choices.is_empty() && (value.is_empty() || field.choices.contains(&value.as_str())) {
                select id=(id) name=(key) required[*is_required] aria-describedby=(help) {
                    option value="" { "not set" }
                    @for choice in &field.choices { option selected[choice == value] { (choice) } }
                }
            } @else {
                input id=(id) name=(key) value=(value) required[*is_required] aria-describedby=(help) autocomplete="off";
            }
            span .quiet id=(help) {
                (render_inline_code(&field.help))
                @match field.shape { Shape::Lines => " One per line.", Shape::Names => " Comma-separated.", _ => {} }
            }
        }
    }
}

/// Renders the form that edits the cluster configuration as text.
pub fn text_form(frame: &Frame, text: &str, revision: u64, problem: Option<&Problem>) -> Html {
    text_editor(frame, text, revision, &submission_errors(problem))
}

/// Renders the text editor after an edit could only partly be merged into the current version.
pub fn conflict_form(frame: &Frame, merged: &Merged, revision: u64) -> Html {
    let explanation = "The text below is the current version with the rest of your change. The following parts of your \
                       change are not in it. Add them again if they still apply.";
    let notices = html! {
        div role="alert" {
            (notice(Mark::Warning, "Another user has changed the same settings.", explanation, &html! {}))
        }
        @for conflict in &merged.conflicts {
            (card(&conflict.location, &html! {
                @if conflict.edited.is_empty() { p { "You removed this." } } @else { pre { (conflict.edited) } }
            }))
        }
    };
    text_editor(frame, &merged.text, revision, &notices)
}

pub(super) fn text_editor(frame: &Frame, text: &str, revision: u64, notices: &Html) -> Html {
    let main = html! {
        h1 { label for="text" { "Cluster configuration" } }
        p .lead { "This is the text that " code { "steadfast export" } " prints." }
        (notices)
        form method="post" action="/console/configuration/text" {
            input type="hidden" name="revision" value=(revision);
            // Browsers drop the first line break of a text area.
            textarea #text name="text" rows="24" spellcheck="false" { "\n" (text) }
            div .confirm {
                @if frame.has_quorum { button .primary type="submit" { "Review the change…" } }
                a href="/console/configuration" { "Cancel" }
            }
        }
    };
    frame.static_page(Some(Section::Configuration), "Cluster configuration", &main)
}

pub(super) fn submission_errors(problem: Option<&Problem>) -> Html {
    html! { @match problem {
        Some(problem) if problem.diagnostics.is_empty() => (refusal_notice(problem)),
        Some(problem) => div role="alert" { (diagnostics(Mark::Bad, &problem.diagnostics)) },
        None => {}
    } }
}

/// Renders up to 20 errors or warnings, each with its source line.
pub(super) fn diagnostics(mark: Mark, all: &[Diagnostic]) -> Html {
    html! { @for diagnostic in all.iter().take(20) {
        @let suggestion = diagnostic.suggestion.as_ref().map(|text| format!("\nSuggestion: {text}")).unwrap_or_default();
        (notice(mark, &diagnostic.message, &format!("Line {}: `{}`{suggestion}", diagnostic.line, diagnostic.source_line), &html! {}))
    } }
}
