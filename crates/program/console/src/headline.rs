//! The two sentences at the top of the overview: the current state, and the effect of the next failure.

use crate::Snapshot;
use crate::formatting::{format_max_delay, join_names};
use api::forecast::{ClusterProspect, Prospect};
use api::{GroupState, GroupStatus, Phase, Status};
use planner::Takeover;
use std::collections::BTreeMap;

/// Returns the headline and the sentence below it.
pub(crate) fn headline(snapshot: &Snapshot) -> (String, String) {
    let status = &snapshot.status;
    match status.membership.phase {
        Phase::NoQuorum if status.quorum.present < status.quorum.needed => no_quorum_headline(status),
        Phase::Member if snapshot.inputs.leads => takeover_headline(snapshot)
            .unwrap_or_else(|| (groups_headline(snapshot), forecast_summary(snapshot))),
        Phase::Member | Phase::NoQuorum => (
            format!("{} cannot reach a leader.", status.node),
            "Until a leader is elected, this node knows only the state of its own groups.".to_owned(),
        ),
        Phase::Refused => (
            format!("Another node refuses {}.", status.node),
            format!("The groups may be running there. This node has {}.", status.membership.text),
        ),
        _ => ("This node is not participating in a cluster.".to_owned(), status.membership.text.clone()),
    }
}

/// Builds a sentence about the groups that meet a condition, from its singular and plural predicates.
fn describe_groups(
    status: &Status,
    meets: impl Fn(&GroupStatus) -> bool,
    [singular, plural]: [&str; 2],
) -> Option<String> {
    let names: Vec<&str> =
        status.groups.iter().filter(|group| meets(group)).map(|group| group.name.as_str()).collect();
    (!names.is_empty())
        .then(|| format!("{} {}.", join_names(&names), if names.len() == 1 { singular } else { plural }))
}

fn takeover_headline(snapshot: &Snapshot) -> Option<(String, String)> {
    let status = &snapshot.status;
    let lost =
        |group: &GroupStatus| snapshot.lost_instance(group).filter(|_| group.state != GroupState::Online);
    let needs_confirmation = |group: &GroupStatus| {
        let about = format!("group {} ", group.name);
        status
            .alarms
            .iter()
            .any(|alarm| alarm.event == events::TakeoverNotSafe::ENTRY.id && alarm.text.starts_with(&about))
    };
    if let Some(headline) =
        describe_groups(status, needs_confirmation, ["needs confirmation", "need confirmation"])
    {
        return Some((
            headline,
            "A node is lost and may still be running. Power it off, then confirm that it is down.".to_owned(),
        ));
    }
    let is_moving = |group: &GroupStatus| {
        lost(group).is_some()
            && (group.state == GroupState::Pending || group.if_lost.as_ref().is_some_and(|loss| loss.fenced))
    };
    let headline = describe_groups(status, is_moving, ["is being taken over", "are being taken over"])?;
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
        Some(ms @ 1..) => format!("The takeover delay ends in {}.", format_max_delay(ms)),
        _ => "The takeover starts as soon as the lost node is known to run no groups.".to_owned(),
    };
    Some((headline, more))
}

fn groups_headline(snapshot: &Snapshot) -> String {
    let status = &snapshot.status;
    let is_down = |group: &GroupStatus| {
        !matches!(group.state, GroupState::Online | GroupState::Pending) && !snapshot.is_wanted_offline(group)
    };
    let is_partial = |group: &GroupStatus| is_down(group) && group.current_forecast().is_some();
    let stopped = || {
        describe_groups(
            status,
            |group| group.state != GroupState::Online,
            ["was stopped on request", "were stopped on request"],
        )
    };
    describe_groups(status, |group| is_down(group) && !is_partial(group), ["is down", "are down"])
        .or_else(|| describe_groups(status, is_partial, ["is only partly online", "are only partly online"]))
        .or_else(|| {
            describe_groups(
                status,
                |group| group.state == GroupState::Pending && !snapshot.is_wanted_offline(group),
                ["is starting", "are starting"],
            )
        })
        .or_else(|| {
            describe_groups(status, |group| group.degraded.is_some(), ["is degraded", "are degraded"])
        })
        .or_else(|| stopped().map(|stopped| format!("Nothing has failed; {stopped}")))
        .unwrap_or_else(|| {
            if status.groups.is_empty() { "No groups are configured yet." } else { "All groups are online." }
                .to_owned()
        })
}

fn no_quorum_headline(status: &Status) -> (String, String) {
    let quorum = &status.quorum;
    let missing: Vec<&str> = quorum.missing.iter().map(String::as_str).collect();
    (
        format!(
            "{} has no quorum ({} of {} votes) and has stopped its groups.",
            status.node, quorum.present, quorum.votes
        ),
        format!("The state of {} is unknown. No changes can be made from this node.", join_names(&missing)),
    )
}

/// Summarizes the forecast of all groups in one sentence.
fn forecast_summary(snapshot: &Snapshot) -> String {
    let status = &snapshot.status;
    let sentence = match status.prospect() {
        _ if status.groups.is_empty() => "",
        _ if status.stopped => "The cluster is stopped.",
        _ if status.nodes.len() == 1 => "There is no other node that could take over.",
        _ if snapshot.in_maintenance => "Maintenance mode is on: no group would be taken over.",
        ClusterProspect::LosesQuorum => {
            "If one more vote is lost, the cluster loses quorum and all groups stop."
        }
        ClusterProspect::Unknown => "The leader has no forecast yet.",
        ClusterProspect::NothingRuns => "There is no forecast until a group is running.",
        ClusterProspect::RunningGroupsSurvive => "The running groups would survive the loss of any one node.",
        ClusterProspect::Survives => "The cluster would survive the loss of any one node.",
        ClusterProspect::SinglePointsOfFailure(by_node) => return describe_fatal_losses(&by_node),
    };
    sentence.to_owned()
}

fn describe_fatal_losses(by_node: &BTreeMap<&str, BTreeMap<Prospect, Vec<&str>>>) -> String {
    let effect = |(prospect, groups): (&Prospect, &Vec<&str>)| {
        let verb = match prospect {
            Prospect::MayStayDown => "may stay",
            _ if groups.len() == 1 => "stays",
            _ => "stay",
        };
        format!("{} {verb} down", join_names(groups))
    };
    let clauses = by_node.iter().take(3).map(|(node, groups)| {
        format!("if {node} is lost, {}", groups.iter().map(effect).collect::<Vec<_>>().join(", and "))
    });
    let clauses = clauses.collect::<Vec<_>>().join("; ");
    match by_node.len() {
        1 => format!("One node is a single point of failure: {clauses}."),
        count => format!("{count} nodes are single points of failure: {clauses}."),
    }
}
