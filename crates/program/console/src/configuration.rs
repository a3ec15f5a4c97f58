//! Configuration: the declarative file as lists with forms, and the third vote.
//!
//! * [`fields`]: the keys that each form has. [`form`]: the forms. [`review`]: the difference and the plan.

pub mod fields;
pub mod form;
pub mod review;

use crate::Snapshot;
use crate::frame::{Frame, Section, card, group_filter, name_link, table};
use crate::snapshot::GROUPS_MAX;
use crate::words::address;
use api::verb::Verb;
use maud::{Markup, html};
use model::desired::{Channel, GroupSpec, NotifySpec, ResourceSpec};

fn edit_button(frame: &Frame, section: &str, [group, name]: [&str; 2], label: &str) -> Markup {
    let target =
        address("/console/configuration/edit", &[("section", section), ("group", group), ("name", name)]);
    html! { @if frame.has_quorum { a .button href=(target) { (label) "…" } } }
}

/// The page, with the groups that have `filter` in their names.
#[must_use]
pub fn page(frame: &Frame, snapshot: &Snapshot, filter: &str) -> Markup {
    let spec = &snapshot.inputs.spec;
    let groups: Vec<_> =
        spec.groups.iter().filter(|it| it.name.as_str().contains(filter)).take(GROUPS_MAX).collect();
    let nodes = snapshot.inputs.view.nodes.iter().map(|node| {
        let fence = spec.fence(&node.name);
        let files = html! { @if fence.is_empty() { "none" } @for path in fence { code { (path) } " " } };
        vec![
            name_link("node", node.name.as_str()),
            files,
            edit_button(frame, "node", ["", node.name.as_str()], "Change"),
        ]
    });
    let main = html! {
        h1 { "Configuration" }
        p .lead { "Each form edits the declarative file. You see the difference and the plan before anything is applied." }
        p .verbs {
            (edit_button(frame, "group", ["", ""], "Add a group"))
            (edit_button(frame, "cluster", ["", ""], "Cluster settings"))
            (frame.button(Verb::MaintenanceOn, "", "Begin maintenance"))
            a href="/console/configuration/text" { "The file as text" }
        }
        (group_filter(filter, groups.len(), spec.groups.len()))
        div { @for group in groups { (group_card(frame, group)) } }
        (card("Nodes and their fence devices", &table(&["Node", "Fence devices", ""], nodes)))
        (card("Notifications", &table(&["Name", "Way", ""], spec.notify.iter().map(notify_row))))
        (card("Third vote", &third_vote(frame, snapshot.status.quorum.witness.as_deref())))
    };
    frame.page(Some(Section::Configuration), "Configuration", &main)
}

fn group_card(frame: &Frame, group: &GroupSpec) -> Markup {
    let name = group.name.as_str();
    let row = |it: &ResourceSpec| {
        vec![
            html! { (it.name) },
            html! { (it.kind) },
            edit_button(frame, "resource", [name, it.name.as_str()], "Change"),
        ]
    };
    html! {
        section .card id={ "group-" (name) } {
            div .title {
                h2 { "Group " (name_link("group", name)) }
                (edit_button(frame, "resource", [name, ""], "Add a resource"))
                (edit_button(frame, "group", ["", name], "Change the group"))
            }
            @if group.resources.is_empty() { p .quiet { "It has no resource yet." } }
            @else { (table(&["Resource", "Type", ""], group.resources.iter().map(row))) }
        }
    }
}

fn third_vote(frame: &Frame, present: Option<&str>) -> Markup {
    html! {
        p { (present.unwrap_or("There is none. Two nodes need one to survive the loss of either; three nodes do not.")) }
        @if frame.has_quorum {
            form .search method="get" action="/console/do" {
                input type="hidden" name="verb" value="set-third-vote";
                label { "Place " input name="subject" required aria-describedby="places"; }
                label { "File with S3 keys " input name="credentials"; }
                button type="submit" { "Set…" }
                @if present.is_some() { (frame.button(Verb::ClearThirdVote, "", "Remove")) }
            }
            p .quiet #places {
                "A place is " code { "dir:/mnt/nas/vote" } ", " code { "s3:https://HOST/BUCKET/KEY" } ", "
                code { "disk:/dev/disk/by-id/…" } " or " code { "fence" } ". A witness joins with a "
                a href="/console/access" { "token" } ". The vote is stored beside the file, not in it."
            }
        }
    }
}

fn notify_row(recipient: &NotifySpec) -> Vec<Markup> {
    let way = match &recipient.channel {
        Channel::Command(_) => "command".to_owned(),
        Channel::Mail(addresses) => format!("mail to {}", addresses.join(", ")),
        Channel::Webhook(_) => "web hook".to_owned(),
    };
    let test = html! {
        form method="post" action={ "/console/configuration/test/" (recipient.name) } { button type="submit" { "Send a test" } }
    };
    vec![html! { (recipient.name) }, html! { (way) }, test]
}

/// The page after a test of a notification.
#[must_use]
pub fn test_sent(frame: &Frame, text: &str) -> Markup {
    let main = html! { h1 { "The test is on its way." } p .lead { (text) } a href="/console/configuration" { "Back to the configuration" } };
    frame.still_page(Some(Section::Configuration), "Test", &main)
}
