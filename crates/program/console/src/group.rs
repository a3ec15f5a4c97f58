//! The group page: the reasons for the group's placement, its replication, its takeover delay, and its resources.

use crate::Snapshot;
use crate::events::recent_events;
use crate::formatting::{build_url, format_max_delay, render_inline_code};
use crate::frame::{Frame, Section, card, name_link, table};
use crate::marks::Mark;
use crate::matrix::role_label;
use api::verb::Verb;
use api::{
    GroupOutlook, GroupState, GroupStatus, ProtectionState, ReplicaRole, ReplicaState, ReplicaStatus,
    ResourceState, ResourceStatus, ResourceWait,
};
use maud::{Html, html};
use planner::verdicts::NodeVerdict;

/// Renders the group page.
pub fn page(
    frame: &Frame,
    snapshot: &Snapshot,
    group: &GroupStatus,
    outlook: &GroupOutlook,
    history: &api::History,
) -> Html {
    let name = &group.name;
    let location = group.owner.as_deref().map_or_else(String::new, |owner| format!(" on {owner}"));
    let verdicts = outlook.nodes.iter().map(|verdict| verdict_row(frame, snapshot, group, verdict));
    let resources = group.resources.iter().map(|resource| resource_row(frame, snapshot, group, resource));
    let main = html! {
        h1 { (name) " is " (group.state) (location) "." }
        p .lead { (render_inline_code(&group.reason)) }
        (crate::history::current_state(history))
        @if let Some(reason) = &group.degraded { p { (Mark::Warning.with_label("degraded")) " " (render_inline_code(reason)) } }
        p .verbs {
            (frame.button(Verb::Move, name, "Move"))
            @if group.state != GroupState::Online { (frame.button(Verb::Online, name, "Start")) }
            @if !snapshot.is_wanted_offline(group) { (frame.button(Verb::Offline, name, "Stop")) }
            @if snapshot.group_view(group).is_some_and(|view| view.maintenance) {
                (frame.button(Verb::MaintenanceOff, if snapshot.in_maintenance { "" } else { name }, "End maintenance"))
            } @else { (frame.button(Verb::MaintenanceOn, name, "Begin maintenance")) }
            (crate::logs::logs_link(frame, name, ""))
            @if frame.allows_administration() { a href=(build_url("/console/configuration", &[("groups", name)])) { "Configure" } }
        }
        (card("Placement", &table(&["Node", "Role", "Reason", ""], verdicts)))
        @if let Some(replicas) = group.replication.as_deref().filter(|replicas| !replicas.is_empty()) {
            (card("Replication", &replication_table(frame, name, replicas)))
        }
        @if group.owner.is_some() { (card("If a node is lost", &takeover_section(group, &outlook.takeover))) }
        (card("Resources", &table(&["Resource", "Type", "State", ""], resources)))
        (crate::history::group_card(name, history))
        (recent_events(snapshot, |event| event.group() == Some(name), &build_url("/console/events", &[("group", name)])))
    };
    frame.live_page(Some(Section::Overview), name, &main)
}

fn verdict_row(frame: &Frame, snapshot: &Snapshot, group: &GroupStatus, verdict: &NodeVerdict) -> Vec<Html> {
    let ((mark, word), node) = (role_label(snapshot, group, verdict), verdict.node.as_str());
    let target = build_url("/console/do", &[("verb", "move"), ("subject", &group.name), ("to", node)]);
    let may_move = frame.allows(Verb::Move) && matches!(mark, Mark::Next | Mark::Ready);
    let button = html! { @if may_move { a .button href=(target) { "Move here…" } } };
    vec![name_link("node", node), mark.with_label(word), render_inline_code(&verdict.reason), button]
}

fn replication_table(frame: &Frame, group: &str, replicas: &[ReplicaStatus]) -> Html {
    let has_primary = replicas.iter().any(|replica| replica.role == ReplicaRole::Primary);
    let row = |replica: &ReplicaStatus| {
        let mark = match replica.state {
            ReplicaState::Primary | ReplicaState::Streaming => Mark::Good,
            ReplicaState::Recovering | ReplicaState::Cloning | ReplicaState::Rewinding => Mark::Next,
            ReplicaState::Blocked => Mark::Bad,
            ReplicaState::Unknown => Mark::Neutral,
            _ => Mark::Warning,
        };
        let state = html! {
            (mark.with_label(replica.state.as_str()))
            @if let Some(progress) = replica.describe_progress() { span .quiet { (progress) } }
            @if let Some(warning) = replica.describe_missing_slots() { span .quiet { (warning) } }
            @if let Some(problem) = &replica.problem { span .quiet { (render_inline_code(problem)) } }
        };
        let in_sync = replica.in_sync.map_or("unknown", |in_sync| if in_sync { "yes" } else { "no" });
        let target =
            build_url("/console/do", &[("verb", "promote"), ("subject", group), ("to", &replica.node)]);
        let is_stale = replica.in_sync == Some(false) && replica.state == ReplicaState::Disconnected;
        let may_promote = frame.allows(Verb::Promote) && is_stale && !has_primary;
        let button = html! { @if may_promote { a .button href=(target) { "Promote…" } } };
        vec![name_link("node", &replica.node), html! { (replica.role) }, state, html! { (in_sync) }, button]
    };
    table(&["Node", "Role", "State", "In sync", ""], replicas.iter().map(row))
}

fn takeover_section(group: &GroupStatus, waits: &[ResourceWait]) -> Html {
    let row = |wait: &ResourceWait| {
        let sum = html! {
            (wait.wait_ms.map_or_else(|| "until confirmed".to_owned(), format_max_delay))
            @for term in &wait.terms { span .quiet { (term.name) ": " @if term.times > 1 { (term.times) " × " } (term.ms) " ms" } }
        };
        vec![
            html! { (wait.resource) },
            render_inline_code(&wait.protection),
            sum,
            render_inline_code(&wait.shorter_with.join("; or ")),
        ]
    };
    html! {
        @if let Some(forecast) = group.current_forecast() {
            p { @match forecast.state {
                ProtectionState::Protected => (Mark::Good.with_label("protected")),
                ProtectionState::ByDesign => (Mark::Neutral.with_label("unprotected by design")),
                _ => (Mark::Warning.with_label("unprotected")),
            } }
            ul .plain { @for loss in &forecast.losses { li { (render_inline_code(&loss.reason)) } } }
            @for evidence in &forecast.evidence {
                p { "Evidence on " (evidence.node) ": " (render_inline_code(&evidence.description())) "." }
            }
            @if let Some(command) = &forecast.next { p { "After that loss, run " code { (command) } "." } }
            @if let Some(remedy) = &forecast.remedy { p { "Remedy: " (render_inline_code(remedy)) "." } }
        }
        @if let Some(note) = group.describe_state_left_behind() { p { (render_inline_code(&note)) "." } }
        @if group.stays_down_if_owner_is_lost() { p { "The following waits apply only once a takeover is possible." } }
        (table(&["Resource", "Protection", "Wait", "To shorten the wait"], waits.iter().map(row)))
    }
}

fn resource_row(
    frame: &Frame,
    snapshot: &Snapshot,
    group: &GroupStatus,
    resource: &ResourceStatus,
) -> Vec<Html> {
    let mark = match resource.state {
        _ if resource.starting => Mark::Next,
        ResourceState::Online => Mark::Good,
        ResourceState::Pending => Mark::Next,
        ResourceState::Failed => Mark::Bad,
        _ => Mark::Ready,
    };
    let path = format!("{}/{}", group.name, resource.name);
    let failures = snapshot.group_view(group).into_iter().flat_map(|view| &view.failures);
    let failures = failures.filter(|failure| failure.resource.as_str() == resource.name).count();
    let state = html! {
        (mark.with_label(if resource.starting { "starting" } else { resource.state.as_str() }))
        @if let Some(reason) = &resource.reason { span .quiet { (render_inline_code(reason)) } }
        @if let Some(failure) = &resource.last_failure { span .quiet.below { (render_inline_code(failure)) } }
        @if failures > 0 { span .quiet { "recent failures: " (failures) } }
    };
    let buttons = html! {
        @if failures > 0 || mark == Mark::Bad { (frame.button(Verb::Clear, &path, "Clear")) }
        @if mark == Mark::Good { (frame.button(Verb::Restart, &path, "Restart")) }
        (crate::logs::logs_link(frame, &group.name, &resource.name))
    };
    vec![html! { (resource.name) }, html! { (resource.kind) }, state, buttons]
}
