//! The Configuration page: the cluster configuration as lists with edit forms, and the tiebreaker.
//!
//! * [`fields`]: the keys of each form. [`form`]: the forms. [`review`]: the diff and the resulting plan.
//! * [`service`], [`adoption`]: the forms that add a whole service. [`versions`]: the history.

pub mod adoption;
pub mod fields;
pub mod form;
pub mod review;
pub mod service;
pub mod versions;

use crate::Snapshot;
use crate::formatting::build_url;
use crate::frame::{Frame, Section, card, group_filter, name_link, table};
use crate::snapshot::GROUPS_MAX;
use api::verb::Verb;
use maud::{Html, html};
use model::desired::{Channel, GroupSpec, NotifySpec, ResourceSpec};

fn edit_button(frame: &Frame, section: &str, [group, name]: [&str; 2], label: &str) -> Html {
    let target =
        build_url("/console/configuration/edit", &[("section", section), ("group", group), ("name", name)]);
    html! { @if frame.has_quorum { a .button href=(target) { (label) "…" } } }
}

/// Renders the Configuration page for the groups whose names contain `filter`.
pub fn page(frame: &Frame, snapshot: &Snapshot, filter: &str) -> Html {
    let spec = &snapshot.inputs.spec;
    let groups: Vec<_> =
        spec.groups.iter().filter(|group| group.name.as_str().contains(filter)).take(GROUPS_MAX).collect();
    let nodes = snapshot.inputs.view.nodes.iter().map(|node| {
        let fence = spec.fence_devices(&node.name);
        let files = html! { @if fence.is_empty() { "none" } @for path in fence { code { (path) } " " } };
        vec![
            name_link("node", node.name.as_str()),
            files,
            edit_button(frame, "node", ["", node.name.as_str()], "Edit"),
        ]
    });
    let main = html! {
        h1 { "Configuration" }
        p .lead {
            "Each form edits the cluster configuration. You review the diff and the plan before anything is applied."
        }
        p .verbs {
            @if frame.has_quorum { a .button.primary href="/console/configuration/service" { "New service…" } }
            (edit_button(frame, "group", ["", ""], "Add a group"))
            (edit_button(frame, "cluster", ["", ""], "Cluster settings"))
            (frame.button(Verb::MaintenanceOn, "", "Begin maintenance"))
            @if snapshot.status.stopped { (frame.button(Verb::ClusterStart, "", "Start the cluster")) }
            @else { (frame.button(Verb::ClusterStop, "", "Stop the cluster")) }
            a href="/console/configuration/text" { "Edit as text" }
            a href="/console/configuration/versions" { "Versions" }
        }
        (group_filter(filter, groups.len(), spec.groups.len()))
        div { @for group in groups { (group_card(frame, group)) } }
        (card("Nodes and their fence devices", &table(&["Node", "Fence devices", ""], nodes)))
        (card("Notifications", &table(&["Name", "Channel", ""], spec.notify.iter().map(notify_row))))
        (card("Tiebreaker", &tiebreaker_section(frame, snapshot.status.quorum.witness.as_deref())))
        (crate::recovery::recovery_cards(frame))
    };
    frame.live_page(Some(Section::Configuration), "Configuration", &main)
}

fn group_card(frame: &Frame, group: &GroupSpec) -> Html {
    let name = group.name.as_str();
    let row = |resource: &ResourceSpec| {
        vec![
            html! { (resource.name) },
            html! { (resource.kind) },
            edit_button(frame, "resource", [name, resource.name.as_str()], "Edit"),
        ]
    };
    html! {
        section .card id={ "group-" (name) } {
            div .title {
                h2 { "Group " (name_link("group", name)) }
                (edit_button(frame, "resource", [name, ""], "Add a resource"))
                (edit_button(frame, "group", ["", name], "Edit the group"))
            }
            @if group.resources.is_empty() { p .quiet { "This group has no resources yet." } }
            @else { (table(&["Resource", "Type", ""], group.resources.iter().map(row))) }
        }
    }
}

fn tiebreaker_section(frame: &Frame, current: Option<&str>) -> Html {
    html! {
        p { (current.unwrap_or(
            "No tiebreaker is set. A two-node cluster needs one to survive the loss of either node; \
             a three-node cluster does not."
        )) }
        @if frame.has_quorum {
            form .search method="get" action="/console/do" {
                input type="hidden" name="verb" value="set-third-vote";
                label { "Location " input name="subject" required aria-describedby="places"; }
                label { "S3 credentials file " input name="credentials"; }
                button type="submit" { "Set…" }
                @if current.is_some() { (frame.button(Verb::ClearThirdVote, "", "Remove")) }
            }
            p .quiet #places {
                "The location is " code { "dir:/mnt/nas/vote" } ", " code { "s3:https://HOST/BUCKET/KEY" } ", "
                code { "disk:/dev/disk/by-id/…" } " or " code { "fence" } ". A witness joins with a "
                a href="/console/access" { "token" } ". The tiebreaker is not part of the cluster configuration."
            }
        }
    }
}

fn notify_row(recipient: &NotifySpec) -> Vec<Html> {
    let channel = match &recipient.channel {
        Channel::Command(_) => "command".to_owned(),
        Channel::Mail(addresses) => format!("email to {}", addresses.join(", ")),
        Channel::Webhook(_) => "webhook".to_owned(),
        Channel::ExtendedWebhook(webhook) => format!("webhook ({})", webhook.format.as_str()),
    };
    let test = html! {
        form method="post" action={ "/console/configuration/test/" (recipient.name) } { button type="submit" { "Send a test" } }
    };
    vec![html! { (recipient.name) }, html! { (channel) }, test]
}

/// Renders the confirmation page for a test notification.
pub fn test_sent_page(frame: &Frame, text: &str) -> Html {
    let main = html! {
        h1 { "The test notification is being sent." }
        p .lead { (text) }
        a href="/console/configuration" { "Back to the configuration" }
    };
    frame.static_page(Some(Section::Configuration), "Test", &main)
}
