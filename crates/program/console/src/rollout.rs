//! The rollout page: the stage of each node, what the rollout is waiting for, and why it stopped.

use crate::formatting::{date_and_time, render_inline_code};
use crate::frame::{Frame, Section, card, name_link, notice, table};
use crate::marks::Mark;
use api::verb::Verb;
use api::{RolloutNode, RolloutNodeState, RolloutState, RolloutStatus};
use maud::{Html, html};

/// Renders the rollout in progress, or else the most recent one.
pub fn page(frame: &Frame, rollout: Option<&RolloutStatus>) -> Html {
    let main = html! {
        @match rollout { Some(rollout) => (details(frame, rollout)), None => h1 { "No rollout has run yet." } }
        p { a href="/console/components" { "Back to the components" } }
    };
    frame.live_page(Some(Section::Components), "Rollout", &main)
}

fn details(frame: &Frame, rollout: &RolloutStatus) -> Html {
    let state = rollout.state;
    let row = |node: &RolloutNode| {
        vec![
            name_link("node", &node.name),
            stage_mark(node).with_label(node.state.as_str()),
            html! { (node.differ.unwrap_or(0)) },
        ]
    };
    html! {
        h1 aria-live="polite" {
            "The " (rollout.purpose) @if state == RolloutState::Failed { " has " } @else { " is " } (state) "."
        }
        p .lead { "Rollout " (rollout.id) ", started " (date_and_time(&rollout.started)) " by " (rollout.by) "." }
        @if let Some(command) = &rollout.command { p { "Command: " code { (command) } } }
        div {
            @if let Some(reason) = &rollout.reason { (notice(Mark::Warning, "Rollout stopped", reason, &html! {})) }
            @for remark in &rollout.remarks { (notice(Mark::Warning, "Manual action needed", remark, &html! {})) }
            @if let Some(at) = &rollout.at { p { (render_inline_code(at)) } }
        }
        p .verbs {
            @if state == RolloutState::Running { (frame.button(Verb::RolloutPause, "", "Pause")) }
            @if [RolloutState::Paused, RolloutState::Failed].contains(&state) {
                (frame.button(Verb::RolloutResume, "", "Resume"))
            }
            @if [RolloutState::Running, RolloutState::Paused, RolloutState::Failed].contains(&state) {
                (frame.button(Verb::RolloutAbort, "", "Abort"))
            }
        }
        (card("Nodes in rollout order", &table(&["Node", "Stage", "Differences"], rollout.nodes.iter().map(row))))
    }
}

fn stage_mark(node: &RolloutNode) -> Mark {
    match node.state {
        RolloutNodeState::Done => Mark::Good,
        RolloutNodeState::Failed => Mark::Bad,
        RolloutNodeState::Waiting => Mark::Ready,
        _ => Mark::Next,
    }
}

/// Renders the progress line at the top of every page.
pub(crate) fn progress_line(rollout: &RolloutStatus) -> Html {
    html! {
        p .progress {
            a href="/console/rollout" { "Rolling " (rollout.purpose) ": " (rollout.state) }
            @for node in &rollout.nodes { (stage_mark(node).with_label(&format!("{} {}", node.name, node.state))) }
        }
    }
}
