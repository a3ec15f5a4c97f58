//! The table of groups and nodes: where each group runs, and the role of every other node.

use crate::Snapshot;
use crate::formatting::{format_max_delay, join_names, node_state_label, protection_label};
use crate::frame::{Frame, name_link};
use crate::marks::Mark;
use crate::what_if::url_with_failure;
use api::forecast::Prospect;
use api::verb::Verb;
use api::{GroupState, GroupStatus, NodeState, NodeStatus, ProtectionState, UpDown};
use maud::{Html, html};
use planner::verdicts::{GroupVerdicts, NodeVerdict, PlacementRole};

/// The maximum number of node columns. Larger clusters get one column per role instead.
const COLUMNS_MAX: usize = 8;

const ROLE_COLUMNS: [(PlacementRole, &str); 4] = [
    (PlacementRole::Has, "Runs on"),
    (PlacementRole::TakesOver, "Takes over"),
    (PlacementRole::Ready, "Also ready"),
    (PlacementRole::NotReady, "Not ready"),
];

/// Renders the table. `supposed` lists the simulated failures behind the snapshot; a simulation has no buttons.
pub(crate) fn matrix(
    frame: &Frame,
    snapshot: &Snapshot,
    verdicts: &[GroupVerdicts],
    supposed: &[String],
) -> Html {
    let (nodes, is_real) = (&snapshot.status.nodes, supposed.is_empty());
    let group_of = |placement: &GroupVerdicts| {
        snapshot.status.groups.iter().find(|group| group.name == placement.group.as_str())
    };
    html! {
        @if nodes.len() > COLUMNS_MAX {
            ul .nodes { @for node in nodes { li { (node_heading(frame, snapshot, node, supposed)) } } }
        }
        div .scroll { table .groups .dense[nodes.len() > 4] {
            thead { tr {
                th scope="col" { "Group" }
                @if nodes.len() > COLUMNS_MAX { @for (_, heading) in ROLE_COLUMNS { th scope="col" { (heading) } } } @else {
                    @for node in nodes {
                        th .node .lost[node.state == NodeState::Down] scope="col" { (node_heading(frame, snapshot, node, supposed)) }
                    }
                }
                @if is_real { th scope="col" { "Takeover delay" } th scope="col" { span .unseen { "Actions" } } }
            } }
            tbody { @for (group, placement) in verdicts.iter().filter_map(|placement| Some((group_of(placement)?, placement))) {
                tr id={ "group-" (group.name) } {
                    th scope="row" { (group_heading(snapshot, group)) }
                    @if nodes.len() > COLUMNS_MAX { @for (part, heading) in ROLE_COLUMNS { (role_cell(group, placement, part, heading)) } }
                    @else { @for verdict in &placement.nodes { (node_cell(snapshot, group, verdict)) } }
                    @if is_real {
                        td data-label="Takeover" { @if snapshot.inputs.leads { (takeover_wait(group)) } }
                        td .buttons {
                            @if snapshot.is_wanted_offline(group) { (frame.button(Verb::Online, &group.name, "Start")) }
                            @else { (frame.button(Verb::Move, &group.name, "Move")) }
                        }
                    }
                }
            } }
        } }
    }
}

fn group_heading(snapshot: &Snapshot, group: &GroupStatus) -> Html {
    let resources: Vec<&str> = group.resources.iter().map(|resource| resource.name.as_str()).collect();
    html! {
        (name_link("group", &group.name)) " "
        @if snapshot.is_wanted_offline(group) { span .tag { "stopped" } }
        @else if group.state == GroupState::Offline || group.state.is_failed_or_partial() {
            (Mark::Bad.with_label("down"))
        }
        @else if group.degraded.is_some() { (Mark::Warning.with_label("degraded")) }
        @if snapshot.group_view(group).is_some_and(|view| view.maintenance) { " " span .tag { "maintenance" } }
        span .quiet { (resources.join(", ")) }
    }
}

fn takeover_wait(group: &GroupStatus) -> Html {
    let Some(forecast) = group.current_forecast() else { return html! {} };
    html! {
        @match (forecast.state, forecast.after_ms) {
            (ProtectionState::Inactive | ProtectionState::Other(_), _) => {}
            (ProtectionState::Unprotected, _) => (Mark::Warning.with_label("unprotected")),
            (ProtectionState::ByDesign, _) => {
                @if forecast.next.is_some() { "until " strong { "confirmed" } } @else { "no automatic takeover" }
                span .quiet { (forecast.state.label()) }
            }
            (ProtectionState::Protected, Some(ms)) => {
                @let bound = format_max_delay(ms);
                @match bound.strip_suffix(" at most") { Some(time) => { strong { (time) } " at most" } None => (bound) }
                span .quiet { (protection_label(group)) }
            }
            (ProtectionState::Protected, None) => {
                @if forecast.successor.is_some() { "until " strong { "fenced" } }
                @else { "no delay" span .quiet { "other instances continue" } }
            }
        }
    }
}

fn node_heading(frame: &Frame, snapshot: &Snapshot, node: &NodeStatus, supposed: &[String]) -> Html {
    let (all, up) =
        (node.networks.len(), node.networks.iter().filter(|network| network.state == UpDown::Up).count());
    let (mark, state) = match node.state {
        NodeState::Up if up < all => (Mark::Warning, format!("up, {up} of {all} networks")),
        NodeState::Up if all > 1 => (Mark::Good, format!("up, {all} networks")),
        NodeState::Up => (Mark::Good, "up".to_owned()),
        NodeState::Down if !frame.has_quorum => (Mark::Bad, "unreachable".to_owned()),
        NodeState::Down | NodeState::Isolated | NodeState::Refusing => {
            (Mark::Bad, node_state_label(&node.state).to_owned())
        }
        other => (Mark::Warning, node_state_label(&other).to_owned()),
    };
    let question = if supposed.is_empty() { "What if it fails?" } else { "What if it also fails?" };
    html! {
        (name_link("node", &node.name))
        @if snapshot.status.leader.as_ref() == Some(&node.name) { " " span .tag { "leader" } }
        span .quiet { (mark.icon()) (state) }
        span .links {
            @if mark != Mark::Bad { a href=(url_with_failure(supposed, &format!("node:{}=down", node.name))) { (question) } }
            @if supposed.is_empty() { @match node.state {
                NodeState::Up => (frame.button(Verb::Drain, &node.name, "Drain")),
                NodeState::Paused | NodeState::Draining => (frame.button(Verb::Resume, &node.name, "Resume")),
                NodeState::Down => (frame.button(Verb::ConfirmDown, &node.name, "Confirm down")),
                _ => {}
            } }
        }
    }
}

fn is_down(snapshot: &Snapshot, verdict: &NodeVerdict) -> bool {
    snapshot
        .status
        .nodes
        .iter()
        .any(|node| node.name == verdict.node.as_str() && node.state == NodeState::Down)
}

/// The planner's role for a node, unless it is a takeover that the forecast does not promise. A simulation has no
/// forecast.
fn forecast_role(group: &GroupStatus, verdict: &NodeVerdict) -> PlacementRole {
    if verdict.part != PlacementRole::TakesOver || group.protection.is_none() {
        return verdict.part;
    }
    match group.owner_loss() {
        Some((_, Prospect::Survives)) => PlacementRole::TakesOver,
        Some((_, Prospect::MayStayDown)) => PlacementRole::NotReady,
        Some((_, Prospect::StaysDown)) | None => PlacementRole::Ready,
    }
}

/// Returns the icon and label for a node's role in a group.
pub(crate) fn role_label(
    snapshot: &Snapshot,
    group: &GroupStatus,
    verdict: &NodeVerdict,
) -> (Mark, &'static str) {
    let owns = group.is_owned_by(verdict.node.as_str());
    let is_own = verdict.node.as_str() == snapshot.status.node;
    let mut instances = snapshot.group_view(group).into_iter().flat_map(|view| &view.instances);
    match (forecast_role(group, verdict), group.state) {
        _ if !snapshot.inputs.leads && !is_own => {
            (Mark::Neutral, if owns { "last known here" } else { "unknown" })
        }
        _ if is_down(snapshot, verdict) => {
            if owns {
                (Mark::Bad, "ran here")
            } else {
                (Mark::Neutral, "lost")
            }
        }
        (_, GroupState::Online)
            if instances.any(|instance| instance.primary && instance.node == verdict.node) =>
        {
            (Mark::Good, "primary here")
        }
        (_, GroupState::Online) if owns => (Mark::Good, "runs here"),
        _ if !snapshot.inputs.leads => (Mark::Neutral, "not here"),
        (PlacementRole::Has, GroupState::Online | GroupState::Pending) => (Mark::Next, "starts here"),
        (PlacementRole::Has, GroupState::Offline) => (Mark::Ready, "assigned here"),
        (PlacementRole::Has, _) => (Mark::Bad, "failed here"),
        (PlacementRole::TakesOver, _) => (Mark::Next, "takes over"),
        (PlacementRole::Ready, _) => (Mark::Ready, "ready"),
        (PlacementRole::NotReady, _) => (Mark::Warning, "not ready"),
        (PlacementRole::Barred, _) => (Mark::Neutral, "not allowed"),
    }
}

fn node_cell(snapshot: &Snapshot, group: &GroupStatus, verdict: &NodeVerdict) -> Html {
    let (mark, word) = role_label(snapshot, group, verdict);
    // Shorten `/usr/lib/libpq.so.5 is older: …` to `libpq.so.5 is older`. The node page shows the full reason.
    let cause = match verdict.part {
        PlacementRole::TakesOver => "its takeover may fail",
        _ => verdict.reason.split(": ").next().unwrap_or_default(),
    };
    let cause = cause.rsplit_once('/').filter(|_| cause.starts_with('/')).map_or(cause, |(_, rest)| rest);
    let mut evidence = group.protection.iter().flat_map(|protection| &protection.evidence);
    let evidence =
        evidence.find(|it| it.node == verdict.node.as_str() && verdict.part != PlacementRole::Barred);
    let class = [(mark == Mark::Good, "here"), (is_down(snapshot, verdict), "lost")]
        .into_iter()
        .find(|choice| choice.0);
    html! {
        td class=[class.map(|choice| choice.1)] data-label=(verdict.node) {
            (mark.with_label(word))
            @if mark == Mark::Warning { a .cause href={ "/console/node/" (verdict.node) } { (cause) } }
            @else if let Some(evidence) = evidence { span .quiet title=(evidence.description()) { (evidence.label()) } }
        }
    }
}

fn role_cell(group: &GroupStatus, placement: &GroupVerdicts, part: PlacementRole, heading: &str) -> Html {
    let names: Vec<&str> = placement
        .nodes
        .iter()
        .filter(|verdict| forecast_role(group, verdict) == part)
        .map(|verdict| verdict.node.as_str())
        .collect();
    html! {
        td .here[part == PlacementRole::Has && !names.is_empty()] data-label=(heading) {
            @if names.is_empty() { span .quiet { "none" } } @else { (Mark::from(part).with_label(&join_names(&names))) }
        }
    }
}
