//! The node page: the node's networks, lease, groups and readiness.

use crate::Snapshot;
use crate::events::recent_events;
use crate::formatting::{build_url, date_and_time, node_state_label, render_inline_code};
use crate::frame::{Frame, Section, card, name_link, table};
use crate::marks::Mark;
use api::verb::Verb;
use api::{GroupStatus, NodeState, NodeStatus, NotReady, UpDown};
use maud::{Html, html};

/// Renders the node page.
pub fn page(frame: &Frame, snapshot: &Snapshot, node: &NodeStatus) -> Html {
    let name = &node.name;
    let is_here = |group: &&GroupStatus| group.is_owned_by(name);
    let groups = snapshot.status.groups.iter().filter(is_here);
    let groups = groups.map(|group| {
        vec![
            name_link("group", &group.name),
            html! { (group.state) },
            frame.button(Verb::Move, &group.name, "Move"),
        ]
    });
    let main = html! {
        h1 { (name) " is " (node_state_label(&node.state)) "." }
        p .lead {
            "Steadfast " (node.version) ", member since " (date_and_time(&node.joined))
            @if node.voter { ", voter" }
            @if let Some(domain) = &node.failure_domain { ", failure domain " (domain) }
        }
        p .verbs { (buttons(frame, snapshot, node)) }
        (card("Readiness", &readiness_table(node)))
        (card("Groups", &table(&["Group", "State", ""], groups)))
        (card("Networks and lease", &html! { ul .plain {
            @for network in &node.networks { li {
                @if network.state == UpDown::Up { (Mark::Good.with_label("up")) } @else { (Mark::Bad.with_label("down")) }
                " " (network.address)
            } }
            @if let Some(ms) = node.lease_remaining_ms { li { "Lease remaining: " (ms) " ms" } }
            @if let Some(ms) = node.last_seen_ms { li { "Last heartbeat: " (ms) " ms ago" } }
        } }))
        (recent_events(snapshot, |event| event.node.as_str() == name, &build_url("/console/events", &[("node", name)])))
    };
    frame.live_page(Some(Section::Overview), name, &main)
}

fn buttons(frame: &Frame, snapshot: &Snapshot, node: &NodeStatus) -> Html {
    let button = |verb, label| frame.button(verb, &node.name, label);
    html! {
        @match node.state {
            NodeState::Up => { (button(Verb::Drain, "Drain")) (button(Verb::Pause, "Pause")) }
            NodeState::Paused => { (button(Verb::Drain, "Drain")) (button(Verb::Resume, "Resume")) }
            NodeState::Draining => (button(Verb::Resume, "Resume")),
            NodeState::Down => (button(Verb::ConfirmDown, "Confirm down")),
            _ => {}
        }
        @if snapshot.components.nodes.iter().any(|entry| entry.node == node.name && entry.differ > 0) { (button(Verb::Repair, "Repair")) }
        (button(Verb::Evict, "Evict"))
        @if node.state != NodeState::Down { a href={ "/console/what-if?if=node:" (node.name) "=down" } { "What if it fails?" } }
    }
}

/// Returns `GROUP/RESOURCE`, or the resource type if the entry applies to all resources of that type.
pub(crate) fn resource_path(entry: &NotReady) -> String {
    match (&entry.group, &entry.resource) {
        (Some(group), Some(resource)) => format!("{group}/{resource}"),
        _ => entry.kind.clone(),
    }
}

/// Renders the degree of readiness as an icon with a label.
pub(crate) fn degree_state(entry: &NotReady) -> Html {
    match entry.degree {
        api::ReadinessLevel::Lowered => Mark::Ready.with_label("less preferred"),
        api::ReadinessLevel::NotReady => Mark::Warning.with_label("not ready"),
        api::ReadinessLevel::Unable | api::ReadinessLevel::Other(_) => Mark::Bad.with_label("cannot run"),
    }
}

fn readiness_table(node: &NodeStatus) -> Html {
    let entries = node.not_ready.iter().chain(&node.lowered);
    let rows: Vec<_> = entries
        .map(|entry| {
            vec![html! { (resource_path(entry)) }, degree_state(entry), render_inline_code(&entry.reason)]
        })
        .collect();
    html! {
        @if rows.is_empty() { p { (Mark::Good.with_label("The node has reported no readiness problems.")) } }
        @else { (table(&["Resource", "Readiness", "Reason"], rows)) }
    }
}
