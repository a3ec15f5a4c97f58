//! The Components page: which files differ from the baseline on which node, since when, and who changed them.

use crate::Snapshot;
use crate::formatting::{date_and_time, join_names, render_inline_code};
use crate::frame::{Frame, Section, card, notice, table};
use crate::marks::Mark;
use crate::node::{degree_state, resource_path};
use api::verb::Verb;
use api::{ComponentState, Components, FindingInfo, NodeComponents, NodeStatus, NotReady};
use maud::{Html, html};
use model::stored::EventRecord;

/// The maximum number of rows in a table. The command line shows all of them.
const ROWS_MAX: usize = 30;

/// Renders the Components page.
pub fn page(frame: &Frame, snapshot: &Snapshot, found: &Components) -> Html {
    let findings = || found.nodes.iter().flat_map(|node| &node.findings);
    let needs_attention =
        |node: &&NodeComponents| node.differ > 0 || !node.stale.is_empty() || !node.troubles.is_empty();
    let main = html! {
        h1 { (headline(found)) }
        @if let Some(baseline) = found.baseline {
            p .lead { "Compared with baseline " (baseline) ", the most recently validated set of files." }
            p .verbs {
                @if findings().next().is_some() { (frame.button(Verb::Repair, "", "Repair all nodes")) }
                @if findings().any(|finding| finding.class == ComponentState::Newer) {
                    (frame.button(Verb::Raise, "", "Raise the baseline"))
                }
                @if baseline > 1 { (frame.button(Verb::Rollback, "", "Roll back")) }
                a href="/console/rollout" { "Latest rollout" }
            }
        } @else {
            p .lead {
                "When everything works, capture the current files as the baseline. "
                "Steadfast then detects any change to them."
            }
            p .verbs { (frame.button(Verb::Capture, "", "Capture a baseline")) code { "steadfast baseline capture" } }
        }
        @for silent in &found.silent {
            (notice(Mark::Warning, &format!("{} did not respond", silent.node), "Its components are unknown.", &html! {}))
        }
        @for node in found.nodes.iter().filter(needs_attention) { (node_card(frame, snapshot, node)) }
        (card("Node readiness by resource", &readiness_table(snapshot)))
    };
    frame.live_page(Some(Section::Components), "Components", &main)
}

fn headline(found: &Components) -> String {
    let differing: Vec<&str> =
        found.nodes.iter().filter(|node| node.differ > 0).map(|node| node.node.as_str()).collect();
    match (found.baseline, differing.as_slice()) {
        (None, _) => "No baseline has been captured yet.".to_owned(),
        (_, []) if found.silent.is_empty() => "All nodes have the validated components.".to_owned(),
        (_, []) => "All responding nodes have the validated components.".to_owned(),
        (_, [name]) => format!("{name} differs from the baseline."),
        (_, several) => format!("{} differ from the baseline.", join_names(several)),
    }
}

fn node_card(frame: &Frame, snapshot: &Snapshot, node: &NodeComponents) -> Html {
    let surplus = (node.differ as usize).saturating_sub(node.findings.len().min(ROWS_MAX));
    let rows =
        node.findings.iter().take(ROWS_MAX).map(|finding| finding_row(frame, snapshot, &node.node, finding));
    let content = html! {
        @if node.maintenance { p { "This node has joined, but runs no groups until it matches the baseline." } }
        @for (resource, files) in &node.stale { p { (resource) " still runs with files that were replaced: " (files.join(", ")) } }
        @for trouble in &node.troubles { p { (render_inline_code(trouble)) } }
        @if node.differ > 0 {
            (table(&["File", "Difference", "Since", ""], rows))
            @if surplus > 0 { p .quiet { "and " (surplus) " more: " code { "steadfast component diff " (node.node) } } }
            p .actions { (frame.button(Verb::Repair, &node.node, &format!("Repair {}", node.node))) }
        }
    };
    card(&format!("On {}", node.node), &content)
}

fn finding_row(frame: &Frame, snapshot: &Snapshot, node: &str, finding: &FindingInfo) -> Vec<Html> {
    let mark = if finding.class.is_non_blocking_difference() { Mark::Warning } else { Mark::Bad };
    // Strip the path and the class, which the row already shows.
    let reason = finding
        .text
        .strip_prefix(&format!("{} is {}: ", finding.what, finding.class))
        .unwrap_or(&finding.text);
    let concerns_file = |event: &&EventRecord| {
        event.node.as_str() == node && event.fields.get("path").is_some_and(|path| *path == *finding.what)
    };
    let since = html! { @if let Some(event) = snapshot.events.iter().rfind(concerns_file) {
        (date_and_time(&event.time.to_string()))
        @if let Some(process) = event.fields.get("process").and_then(|value| value.as_str()) { span .quiet { "by " (process) } }
    } };
    vec![
        html! { code { (finding.what) } },
        html! { (mark.with_label(finding.class.as_str())) span .quiet { (render_inline_code(reason)) } },
        since,
        html! { @if finding.what.starts_with('/') { (frame.button(Verb::Waive, &finding.what, "Waive")) } },
    ]
}

fn find_obstacle<'n>(node: &'n NodeStatus, path: &str, kind: &str) -> Option<&'n NotReady> {
    node.not_ready
        .iter()
        .chain(&node.lowered)
        .find(|entry| entry.kind == kind && [path, kind].contains(&&*resource_path(entry)))
}

fn readiness_table(snapshot: &Snapshot) -> Html {
    let (nodes, groups) = (&snapshot.status.nodes, &snapshot.status.groups);
    let all = groups.iter().flat_map(|group| {
        group.resources.iter().map(|resource| (format!("{}/{}", group.name, resource.name), &resource.kind))
    });
    let mut all: Vec<_> = all.collect();
    all.sort_by_cached_key(|(path, kind)| nodes.iter().all(|node| find_obstacle(node, path, kind).is_none()));
    let rows = all.iter().take(ROWS_MAX).map(|(path, kind)| {
        let cell = |node| {
            find_obstacle(node, path, kind).map_or_else(|| Mark::Good.with_label("ready"), degree_state)
        };
        [html! { (path) }].into_iter().chain(nodes.iter().map(cell)).collect()
    });
    let headings: Vec<&str> =
        ["Resource"].into_iter().chain(nodes.iter().map(|node| node.name.as_str())).collect();
    html! {
        @if all.len() > ROWS_MAX { p .quiet { "Showing " (ROWS_MAX) " of " (all.len()) " resources, problems first" } }
        (table(&headings, rows))
    }
}
