//! The two sentences at the top of the overview: is anything down, and what would the next failure do?

use crate::Snapshot;
use crate::words::{at_most, list};
use api::{GroupShown, LossOutcome, NodeLoss, Phase, ProtectionState, Status};
use planner::Takeover;
use std::collections::BTreeMap;

/// The headline, and the sentence below it.
pub(crate) fn headline(snapshot: &Snapshot) -> (String, String) {
    let status = &snapshot.status;
    match status.standing.phase {
        Phase::NoQuorum if status.quorum.present < status.quorum.needed => without_quorum(status),
        Phase::Member if snapshot.inputs.leads => {
            takeovers(snapshot).unwrap_or_else(|| (groups(snapshot), next_failure(snapshot)))
        }
        Phase::Member | Phase::NoQuorum => (
            format!("{} hears no leader.", status.node),
            "Until one is elected, it knows only its own groups.".to_owned(),
        ),
        _ => ("This node takes no part.".to_owned(), status.standing.text.clone()),
    }
}

/// A sentence about the groups that meet a condition, with its predicate for one and for several.
fn sentence(
    status: &Status,
    meets: impl Fn(&GroupShown) -> bool,
    [one, several]: [&str; 2],
) -> Option<String> {
    let names: Vec<&str> =
        status.groups.iter().filter(|group| meets(group)).map(|it| it.name.as_str()).collect();
    (!names.is_empty()).then(|| format!("{} {}.", list(&names), if names.len() == 1 { one } else { several }))
}

fn takeovers(snapshot: &Snapshot) -> Option<(String, String)> {
    let status = &snapshot.status;
    let lost = |group: &GroupShown| snapshot.lost_copy(group).filter(|_| group.state != "online");
    let needs_person = |group: &GroupShown| {
        let about = format!("group {} ", group.name);
        status
            .alarms
            .iter()
            .any(|it| it.event == events::TakeoverNotSafe::ENTRY.id && it.text.starts_with(&about))
    };
    if let Some(headline) = sentence(status, needs_person, ["waits for you", "wait for you"]) {
        return Some((
            headline,
            "A node is lost and may still be running. Switch it off, then confirm that.".to_owned(),
        ));
    }
    let is_moving = |it: &GroupShown| {
        lost(it).is_some() && (it.state == "pending" || it.if_lost.as_ref().is_some_and(|it| it.fenced))
    };
    let headline = sentence(status, is_moving, ["is being taken over", "are being taken over"])?;
    let free_at = |group| match lost(group)?.takeover {
        Takeover::At(unix_ms) => Some(unix_ms),
        _ => None,
    };
    let left_ms = status
        .groups
        .iter()
        .filter_map(free_at)
        .max()
        .map(|at| at.saturating_sub(snapshot.inputs.view.now.unix_ms));
    let more = match left_ms {
        Some(ms @ 1..) => format!("The wait for the lost node ends in {}.", at_most(ms)),
        _ => "The start follows as soon as the lost node is known to run nothing.".to_owned(),
    };
    Some((headline, more))
}

fn groups(snapshot: &Snapshot) -> String {
    let status = &snapshot.status;
    let is_down = |it: &GroupShown| {
        !["online", "pending"].contains(&it.state.as_str()) && !snapshot.is_wanted_offline(it)
    };
    let stopped =
        || sentence(status, |it| it.state != "online", ["was stopped on request", "were stopped on request"]);
    sentence(status, is_down, ["is down", "are down"])
        .or_else(|| {
            sentence(
                status,
                |it| it.state == "pending" && !snapshot.is_wanted_offline(it),
                ["is starting", "are starting"],
            )
        })
        .or_else(|| sentence(status, |it| it.degraded.is_some(), ["is degraded", "are degraded"]))
        .or_else(|| stopped().map(|stopped| format!("Nothing has failed; {stopped}")))
        .unwrap_or_else(|| {
            if status.groups.is_empty() { "Ready for the first group." } else { "Everything runs." }
                .to_owned()
        })
}

fn without_quorum(status: &Status) -> (String, String) {
    let quorum = &status.quorum;
    let missing: Vec<&str> = quorum.missing.iter().map(String::as_str).collect();
    (
        format!(
            "{} sees {} of {} votes, and has stopped what it ran.",
            status.node, quorum.present, quorum.votes
        ),
        format!("It cannot know what runs on {}. Nothing can be changed from here.", list(&missing)),
    )
}

/// The forecast of all groups, in one sentence.
fn next_failure(snapshot: &Snapshot) -> String {
    let Status { groups, nodes, quorum, .. } = &snapshot.status;
    let mut down_by_node: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (group, protection) in groups.iter().filter_map(|group| Some((group, group.protection.as_ref()?))) {
        // The first loss of a group that is not protected is fatal, even if a takeover is attempted.
        let is_fatal = |(index, loss): &(usize, &NodeLoss)| {
            loss.outcome == LossOutcome::Down
                || (*index == 0 && protection.state != ProtectionState::Protected)
        };
        for (_, loss) in protection.losses.iter().enumerate().filter(is_fatal) {
            down_by_node.entry(&loss.node).or_default().push(&group.name);
        }
    }
    let clause = |(node, groups): (&str, Vec<&str>)| {
        format!(
            "if {node} is lost, {} {} down",
            list(&groups),
            if groups.len() == 1 { "stays" } else { "stay" }
        )
    };
    let losses: Vec<String> = down_by_node.into_iter().map(clause).collect();
    match losses.as_slice() {
        _ if groups.is_empty() => String::new(),
        _ if nodes.len() == 1 => "There is no other node that could take over.".to_owned(),
        _ if snapshot.in_maintenance => "Maintenance mode is on: no group would be taken over.".to_owned(),
        _ if quorum.votes > 1 && quorum.present == quorum.needed => {
            "If one more vote is lost, everything stops.".to_owned()
        }
        [] if groups.iter().any(|group| group.protection.is_none()) => {
            "The leader has no forecast yet.".to_owned()
        }
        [] => "The loss of any one node would be survived.".to_owned(),
        [one] => format!("One loss would not be survived: {one}."),
        several => format!(
            "{} losses would not be survived: {}.",
            several.len(),
            several[..several.len().min(3)].join("; ")
        ),
    }
}
