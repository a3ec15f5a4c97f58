//! The Logs page: the output of a group's resources on all nodes.

use crate::formatting::{build_url, precise_time};
use crate::frame::{Frame, Section, card};
use api::{LogQuery, Logs};
use maud::{Html, html};
use model::stored::Role;

/// The choices for the number of lines.
const LINE_COUNTS: [u32; 4] = [20, LogQuery::LINES_DEFAULT, 1_000, LogQuery::LINES_MAX];

/// The logs that the user has selected.
#[derive(Debug)]
pub struct Selection<'a> {
    pub group: &'a str,
    /// The names of all its resources.
    pub resources: Vec<&'a str>,
    /// The filters.
    pub query: &'a LogQuery,
    /// Whether the page is refreshed every second.
    pub follow: bool,
}

/// Renders the Logs page.
pub fn page(frame: &Frame, selection: &Selection<'_>, logs: &Logs) -> Html {
    let sources = logs.lines.chunk_by(|a, b| (&a.node, &a.resource) == (&b.node, &b.resource));
    let main = html! {
        h1 data-poll[selection.follow] { "Logs of " a href={ "/console/group/" (selection.group) } { (selection.group) } }
        (filter_form(selection))
        div {
            @for silent in &logs.silent { p .quiet { "The logs of " (silent.node) " are missing: " (silent.reason) "." } }
            @for warning in &logs.warnings { p .quiet { "Warning: " (warning) "." } }
        }
        @if logs.lines.is_empty() { p { "No output. Only programs, OCF agents and systemd units have a log." } }
        // The current owners come last in the response, and first on the page.
        @for lines in sources.rev() {
            (card(&format!("{} on {}", lines[0].resource, lines[0].node), &html! {
                pre { @for line in lines {
                    @if let Some(time) = &line.time { (precise_time(time)) "  " }
                    (escape_controls(&line.text)) "\n"
                } }
            }))
        }
        (report_link(frame))
    };
    let title = format!("Logs of {}", selection.group);
    match selection.follow {
        true => frame.live_page(Some(Section::Overview), &title, &main),
        false => frame.static_page(Some(Section::Overview), &title, &main),
    }
}

fn filter_form(selection: &Selection<'_>) -> Html {
    let query = selection.query;
    html! {
        form .search method="get" {
            label { "Resource " select name="resource" {
                option value="" { "all" }
                @for name in &selection.resources {
                    option selected[query.resource.as_deref() == Some(*name)] { (name) }
                }
            } }
            label { "Node " input name="node" size="10" value=[&query.node]; }
            label { "Lines " select name="lines" {
                @for count in LINE_COUNTS {
                    option selected[query.lines.unwrap_or(LogQuery::LINES_DEFAULT) == count] { (count) }
                }
            } }
            label { input type="checkbox" name="follow" value="true" checked[selection.follow]; " Follow" }
            button type="submit" { "Show" }
        }
    }
}

/// Replaces control characters, and those that reverse the text direction, with visible escapes.
fn escape_controls(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match (c.is_control() && c != '\t') || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        {
            true => out.extend(c.escape_unicode()),
            false => out.push(c),
        }
    }
    out
}

/// Renders the link to the logs of a group or, if `resource` is not empty, of one resource. Viewers get no link.
pub(crate) fn logs_link(frame: &Frame, group: &str, resource: &str) -> Html {
    let target = build_url(&format!("/console/logs/{group}"), &[("resource", resource)]);
    html! { @if frame.role >= Some(Role::Operator) { a href=(target) { "Logs" } } }
}

/// Renders the link that downloads a support report, for administrators. A report needs no quorum.
pub(crate) fn report_link(frame: &Frame) -> Html {
    html! {
        @if frame.role == Some(Role::Administrator) { p { a href="/console/report" { "Download a support report" } } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_stays_text_and_only_a_followed_page_polls() {
        let text = "<script>\u{1b}[2J\u{202e}".to_owned();
        let line = api::LogLine { node: "n1".to_owned(), resource: "web/app".to_owned(), time: None, text };
        let (logs, query) = (Logs { lines: vec![line], ..Logs::default() }, LogQuery::default());
        for follow in [false, true] {
            let selection = Selection { group: "web", resources: vec!["app"], query: &query, follow };
            let html = page(&Frame::default(), &selection, &logs).into_string();
            assert!(
                html.contains("<h2>web/app on n1</h2><pre>&lt;script&gt;\\u{1b}[2J\\u{202e}\n</pre>"),
                "{html}"
            );
            assert_eq!(html.contains("data-poll"), follow);
        }
    }
}
