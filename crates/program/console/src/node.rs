//! A node: its networks and lease, its groups, and what it is not ready for.

use crate::Snapshot;
use crate::events::latest;
use crate::frame::{Frame, Section, card, name_link, table};
use crate::marks::Mark;
use crate::words::{address, date_and_time, node_state, prose};
use api::verb::Verb;
use api::{GroupShown, NodeShown, NodeState, NotReady, UpDown};
use maud::{Markup, html};

/// The page.
#[must_use]
pub fn page(frame: &Frame, snapshot: &Snapshot, node: &NodeShown) -> Markup {
    let name = &node.name;
    let is_here =
        |group: &&GroupShown| group.owner.iter().flat_map(|it| it.split(", ")).any(|owner| owner == name);
    let groups = snapshot.status.groups.iter().filter(is_here);
    let groups = groups.map(|it| {
        vec![name_link("group", &it.name), html! { (it.state) }, frame.button(Verb::Move, &it.name, "Move")]
    });
    let main = html! {
        h1 { (name) " is " (node_state(node.state)) "." }
        p .lead {
            "Steadfast " (node.version) ", member since " (date_and_time(&node.joined))
            @if node.voter { ", votes" }
            @if let Some(domain) = &node.failure_domain { ", in " (domain) }
        }
        p .verbs { (buttons(frame, snapshot, node)) }
        (card("Readiness", &readiness(node)))
        (card("Groups", &table(&["Group", "State", ""], groups)))
        (card("Networks and lease", &html! { ul .plain {
            @for network in &node.networks { li {
                @if network.state == UpDown::Up { (Mark::Good.state("up")) } @else { (Mark::Bad.state("silent")) }
                " " (network.address)
            } }
            @if let Some(ms) = node.lease_remaining_ms { li { "Its lease had " (ms) " ms left." } }
            @if let Some(ms) = node.last_seen_ms { li { "Its latest heartbeat was " (ms) " ms old." } }
        } }))
        (latest(snapshot, |event| event.node.as_str() == name, &address("/console/events", &[("node", name)])))
    };
    frame.page(Some(Section::Overview), name, &main)
}

fn buttons(frame: &Frame, snapshot: &Snapshot, node: &NodeShown) -> Markup {
    let button = |verb, label| frame.button(verb, &node.name, label);
    html! {
        @match node.state {
            NodeState::Up => { (button(Verb::Drain, "Drain")) (button(Verb::Pause, "Pause")) }
            NodeState::Paused => { (button(Verb::Drain, "Drain")) (button(Verb::Resume, "Resume")) }
            NodeState::Draining => (button(Verb::Resume, "Resume")),
            NodeState::Down => (button(Verb::ConfirmDown, "It is off")),
            _ => {}
        }
        @if snapshot.components.nodes.iter().any(|it| it.node == node.name && it.differ > 0) { (button(Verb::Repair, "Repair")) }
        (button(Verb::Evict, "Evict"))
        @if node.state != NodeState::Down { a href={ "/console/what-if?if=node:" (node.name) "=down" } { "What if it fails?" } }
    }
}

/// `GROUP/RESOURCE`, or the type if all of its resources are meant.
pub(crate) fn resource_path(entry: &NotReady) -> String {
    match (&entry.group, &entry.resource) {
        (Some(group), Some(resource)) => format!("{group}/{resource}"),
        _ => entry.kind.clone(),
    }
}

/// The degree of readiness as a mark with its words.
pub(crate) fn degree_state(entry: &NotReady) -> Markup {
    match entry.degree {
        api::Degree::Lowered => Mark::Ready.state("others go first"),
        api::Degree::NotReady => Mark::Warning.state("not ready"),
        api::Degree::Unable => Mark::Bad.state("cannot run"),
    }
}

fn readiness(node: &NodeShown) -> Markup {
    let entries = node.not_ready.iter().chain(&node.lowered);
    let rows: Vec<_> =
        entries.map(|it| vec![html! { (resource_path(it)) }, degree_state(it), prose(&it.reason)]).collect();
    html! {
        @if rows.is_empty() { p { (Mark::Good.state("It has reported no obstacle to any resource.")) } }
        @else { (table(&["Resource", "Verdict", "Why"], rows)) }
    }
}
