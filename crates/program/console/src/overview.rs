//! The overview page: what is down, what needs action, and the effect of the next failure.

use crate::Snapshot;
use crate::frame::{Frame, Section, card, group_filter};
use crate::headline::headline;
use crate::marks::Mark;
use crate::matrix::matrix;
use crate::notices::notices;
use api::TiebreakerSummary;
use maud::{Html, html};

/// Renders the overview for the groups whose names contain `filter`.
pub fn page(frame: &Frame, snapshot: &Snapshot, filter: &str) -> Html {
    let (headline, more) = headline(snapshot);
    let filtered = (!filter.is_empty()).then(|| snapshot.verdicts_matching(filter));
    let verdicts = filtered.as_ref().unwrap_or(&snapshot.verdicts);
    let main = html! {
        h1 aria-live="polite" { (headline) }
        p .lead { (more) }
        div { (notices(frame, snapshot)) }
        @if snapshot.status.groups.is_empty() { (first_group_card(frame)) } @else {
            (card("Group placement and failover targets", &html! {
                (group_filter(filter, verdicts.len(), snapshot.status.groups.len()))
                (matrix(frame, snapshot, verdicts, &[]))
            }))
        }
        @if let Some(summary) = &snapshot.status.quorum.witness { (tiebreaker_card(summary)) }
        (crate::events::recent_events(snapshot, |_| true, "/console/events"))
    };
    frame.live_page(Some(Section::Overview), &headline, &main)
}

fn tiebreaker_card(summary: &str) -> Html {
    let is_up = TiebreakerSummary::parse(summary).is_some_and(|tiebreaker| tiebreaker.is_up);
    let mark = if is_up { Mark::Good } else { Mark::Bad };
    card("Tiebreaker", &html! { p { (mark.icon()) (summary) } })
}

fn first_group_card(frame: &Frame) -> Html {
    let content = html! {
        p { "A group is a set of resources that run on one node and move together." }
        @if frame.allows_administration() {
            p .verbs {
                a .button.primary href="/console/configuration/service" { "New service…" }
                a .button href="/console/configuration/edit?section=group" { "Add a group…" }
            }
        }
        p { "On the command line, write " code { "cluster.toml" } " and apply it:" }
        pre {
            "[cluster]\nname = \"" (frame.cluster.as_deref().unwrap_or_default()) "\"\n\n[[group]]\nname = \"web\"\n\n"
            "[[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\naddress = \"10.0.0.10/24\""
        }
        pre { "steadfast apply --file cluster.toml --dry-run\nsteadfast apply --file cluster.toml" }
    };
    card("Create the first group", &content)
}
