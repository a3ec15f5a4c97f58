//! Alarms: current conditions that need an administrator's attention. Events, in contrast, record the past.

use super::StatusSources;
use super::groups::ClusterGroups;
use crate::forecast::probe::{OWN_ALARM_EVENTS, own_alarms};
use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use crate::member::quorum::Quorum;
use crate::member::sightings::{
    MISSING_ADDRESS_ADVICE, Sighting, current_sightings, describe_missing_addresses, describe_silence,
    lacks_all_addresses,
};
use crate::planning::unsafe_takeovers;
use crate::recipient_failures::recipient_alarms;
use api::{Alarm, GroupStatus, ResourceState};
use model::stored::{ClusterState, NodeRecord, RolloutState};
use model::{GroupName, NodeId};
use node_data::disk_space;
use std::collections::BTreeMap;
use store::engine::EngineStopReason;

/// The alarm text while this node lacks changes that it had acknowledged.
const LOST_CHANGES_TEXT: &str = "the database on this node lacks changes that the node had acknowledged: it was restored from a \
                    backup, or the disk lost writes. Until a leader has sent these changes, this node votes only for \
                    members that have them";

/// All alarms, the most severe first.
pub(crate) fn collect_alarms(
    overview: &StatusSources,
    state: &ClusterState,
    quorum: &Quorum,
    known: &ClusterGroups,
) -> Vec<Alarm> {
    let node = &overview.node;
    let mut alarms = local_alarms(overview, quorum);
    alarms.extend(old_node_alarms(state));
    alarms.extend(super::arbitrated::withdrawal_alarms(node, state));
    alarms.extend(member_alarms(overview, quorum, &known.alarms));
    alarms.extend(node.rejected_hello_alarms());
    alarms.extend(crate::requirements::requirement_alarms(&overview.requirements));
    alarms.extend(crate::running::watchdog::watchdog_alarms(&overview.running));
    alarms.extend(crate::tiebreaker::shared_disk_alarms(node));
    alarms.extend(known.groups.iter().flat_map(crate::running::disks::unreserved_disk_alarms));
    crate::reachability::merge_alarms(&mut alarms, &known.alarms);
    // The leader learns of this node's recipients, disk and paths only with its next probe.
    let is_probed =
        |event| event == events::NotificationFailed::ENTRY.id || OWN_ALARM_EVENTS.contains(&event);
    alarms.retain(|it| !is_probed(it.event) || it.node != node.name().as_str());
    alarms.extend(own_alarms(&overview.forecaster));
    alarms.extend(recipient_alarms(node.name().as_str(), &node.recipients.current_errors(&state.spec)));
    for group in known.groups.iter().filter(|group| group.state.is_failed_or_partial()) {
        alarms.push(failed_group_alarm(node, state, group, known.failed_on.get(&group.name)));
    }
    for record in state.nodes.values() {
        alarms.extend(unusable_type_alarms(record));
        alarms.extend(component_alarm(record));
        alarms.extend(crate::running::images::image_alarms(state, record));
    }
    alarms.extend(rollout_alarm(state));
    alarms.extend(super::files::file_alarms(node, state).into_iter().map(|(_, alarm)| alarm));
    alarms.extend(crate::fence_devices::records::fence_device_alarms(&overview.fences, state));
    alarms.extend(crate::running::alarms::unsafe_gates(state, node.name().as_str()));
    alarms
}

/// The alarm for a group that has failed or is only partly online. `failed_on` reports a failed resource.
fn failed_group_alarm(
    node: &LocalMember,
    state: &ClusterState,
    group: &GroupStatus,
    failed_on: Option<&String>,
) -> Alarm {
    let record = GroupName::new(&group.name).ok().and_then(|name| state.groups.get(&name));
    let last_failure = record.and_then(|record| record.failures.iter().max_by_key(|failure| failure.at));
    let about = failed_on.or(group.owners.first()).cloned();
    let about =
        about.or_else(|| Some(execution::overview::node_name(state, last_failure?.node)?.to_string()));
    let failed = group.resources.iter().filter(|resource| resource.state == ResourceState::Failed);
    let causes = failed.filter_map(|res| Some(format!("; {}: {}", res.name, res.reason.as_ref()?)));
    let mut causes: String = causes.collect();
    // Once the group has stopped everywhere, no resource reports the cause any more.
    if let Some(failure) = last_failure.filter(|it| causes.is_empty() && !group.reason.contains(&it.reason)) {
        causes = format!("; last failure of {}: {}", failure.resource, failure.reason);
    }
    let condition =
        if group.state == api::GroupState::Failed { "has failed" } else { "is only partly online" };
    Alarm {
        event: events::GroupFailed::ENTRY.id,
        node: about.unwrap_or_else(|| node.name().to_string()),
        text: format!("group {} {condition}: {}{causes}", group.name, group.reason),
    }
}

/// The alarms about this node.
fn local_alarms(overview: &StatusSources, quorum: &Quorum) -> Vec<Alarm> {
    let node = &overview.node;
    let mut alarms = Vec::new();
    let mut alarm =
        |event: u32, text: String| alarms.push(Alarm { event, node: node.name().to_string(), text });
    if let Some((event, text)) = obstacle_alarm(&node.obstacle.borrow()) {
        alarm(event, text);
    }
    if let Some(cause) = describe_missing_addresses(node) {
        alarm(events::InterfaceFailed::ENTRY.id, format!("{cause}; {MISSING_ADDRESS_ADVICE}"));
    }
    if node.raft_status().is_some_and(|raft_status| raft_status.lost.is_some()) {
        alarm(events::AcknowledgedChangesLost::ENTRY.id, LOST_CHANGES_TEXT.to_owned());
    }
    if let Some(free) =
        disk_space::free_bytes(node.dir.path()).filter(|free| *free < disk_space::NEARLY_FULL_BYTES)
    {
        let text = format!("only {} MiB of disk space is free for {}", free >> 20, node.dir.path().display());
        alarm(events::DiskNearlyFull::ENTRY.id, text);
    }
    if let Some(problem) = overview.running.watchdog.problem() {
        alarm(events::WatchdogNotArmed::ENTRY.id, problem);
    }
    if node.id().is_some() && quorum.knows_voters() && !quorum.has {
        let counts =
            format!("{} of {} voters are up, {} are needed", quorum.present, quorum.votes, quorum.needed);
        let text =
            quorum.obstacle().map_or_else(|| counts.clone(), |obstacle| format!("{counts}. {obstacle}"));
        alarm(events::QuorumLost::ENTRY.id, text);
    }
    if let Some(problem) = node.vote.problem() {
        let text = format!("the tiebreaker is unreliable: {problem}");
        alarm(events::ThirdVoteUnusable::ENTRY.id, text);
    }
    alarms
}

/// The event ID and the text of the alarm for an obstacle.
fn obstacle_alarm(obstacle: &MembershipObstacle) -> Option<(u32, String)> {
    Some(match obstacle {
        MembershipObstacle::None => return None,
        MembershipObstacle::Evicted { reported_by } => {
            (events::NotAMember::ENTRY.id, format!("evicted, according to {reported_by}"))
        }
        MembershipObstacle::Duplicate { first: None, text, .. } => {
            (events::DataDirectoryOutdated::ENTRY.id, text.clone())
        }
        MembershipObstacle::Duplicate { text, .. } => (events::DuplicateIdentityHere::ENTRY.id, text.clone()),
        MembershipObstacle::Incompatible { reported_by, theirs, .. } => {
            let text = format!("incompatible with {reported_by}, which supports protocol {theirs}");
            (events::VersionIncompatible::ENTRY.id, text)
        }
        MembershipObstacle::Unusable { problem, .. } => {
            (events::DatabaseUnreadable::ENTRY.id, problem.clone())
        }
        MembershipObstacle::Diverged { next } => {
            (events::DatabaseUnreadable::ENTRY.id, format!("{}; {next}", EngineStopReason::Diverged))
        }
        MembershipObstacle::Stopped { problem } => (events::DatabaseStopped::ENTRY.id, problem.clone()),
    })
}

/// The alarms about the fence devices, heartbeats and clocks of members.
fn member_alarms(overview: &StatusSources, quorum: &Quorum, of_leader: &[Alarm]) -> Vec<Alarm> {
    let node = &overview.node;
    let mut alarms = Vec::new();
    let mut alarm = |event: u32, about: String, text: String| alarms.push(Alarm { event, node: about, text });
    for (of, problem) in overview.fences.unusable_devices() {
        let text = format!("the fence device check failed: {problem}");
        alarm(events::FenceDeviceUnusable::ENTRY.id, of.to_string(), text);
    }
    let sightings = current_sightings(node);
    let (refusals, lasting) = (node.current_refusals(), node.lasting_refusals());
    // A node that is rejected, or has no usable database, receives no heartbeats, so their absence shows nothing.
    let obstacle = node.obstacle.borrow().clone();
    let is_excluded = obstacle.is_rejection() || matches!(obstacle, MembershipObstacle::Unusable { .. });
    for other in node.other_members() {
        let name = other.name.to_string();
        if let Some(refusal) = lasting.get(&other.id) {
            alarm(events::PeerRefuses::ENTRY.id, name.clone(), node.describe_refusal(other.id, *refusal));
        }
        // With quorum, the cluster treats a node that refuses like one that is down.
        if is_excluded || !quorum.has && refusals.contains_key(&other.id) {
            continue;
        }
        if !node.is_up(other.id) {
            if !crate::reachability::has_link_alarm(node, other.id, of_leader) {
                let evidence = sightings.iter().find(|sighting| sighting.is_about(other.id));
                alarm(events::NodeDown::ENTRY.id, name, describe_down_member(node, other.id, evidence));
            }
            continue;
        }
        for (network, endpoint) in other.endpoints.iter().enumerate() {
            if !node.is_network_up(other.id, network) {
                let text = format!("no heartbeats from {endpoint}");
                alarm(events::PeerNetworkLost::ENTRY.id, name.clone(), text);
            }
        }
        if node.peers(|peers| peers.clock_differs(other.id)) {
            let text = "the clock differs from this node's clock".to_owned();
            alarm(events::ClockDiffers::ENTRY.id, name, text);
        }
    }
    alarms
}

/// The alarm text for a member whose heartbeats are missing, with the cause if it is known.
fn describe_down_member(node: &LocalMember, id: NodeId, evidence: Option<&Sighting>) -> String {
    if lacks_all_addresses(node) {
        return format!("its state is unknown, because {} has lost its own address", node.name());
    }
    let text = node.last_seen(id).map_or_else(
        || "no heartbeat received since this node started".to_owned(),
        |ago| format!("no heartbeat for {}", model::HumanDuration(ago)),
    );
    match (describe_silence(node, id), evidence) {
        (Some(cause), _) => format!("{text}, but {cause}; run `steadfast status` there"),
        (None, Some(sighting)) => format!("{text}, but the node is alive: {}", sighting.describe(node).1),
        (None, None) => text,
    }
}

/// The alarms for the old nodes that a restored cluster waits for.
fn old_node_alarms(state: &ClusterState) -> impl Iterator<Item = Alarm> {
    execution::former_members::unconfirmed_old_nodes(state).into_iter().map(|name| Alarm {
        event: events::OldNodeUnconfirmed::ENTRY.id,
        text: format!(
            "the restored cluster starts no group until this old node is confirmed down; power it off, then run \
             `steadfast node confirm-down {name}`"
        ),
        node: name.into(),
    })
}

/// The alarm for a failed rollout, which waits for an administrator.
fn rollout_alarm(state: &ClusterState) -> Option<Alarm> {
    let rollout = state.rollout.as_ref()?;
    let RolloutState::Failed { node, failure, .. } = &rollout.state else { return None };
    let node = state.nodes.get(node)?.name.to_string();
    let text = format!(
        "rollout {} stopped at {}: {}; see `steadfast rollout status`",
        rollout.id.0, failure.stage, failure.reason
    );
    Some(Alarm { event: events::RolloutNodeFailed::ENTRY.id, node, text })
}

/// One alarm for all components of a node that differ from the baseline, because one installation changes many files.
fn component_alarm(record: &NodeRecord) -> Option<Alarm> {
    let (readiness, node) = (&record.readiness, record.name.to_string());
    if readiness.maintenance {
        let reason = match readiness.generation {
            Some(generation) if readiness.count == 0 => {
                format!("until its components match baseline {}", generation.0)
            }
            Some(generation) => {
                format!("because {} of its components differ from baseline {}", readiness.count, generation.0)
            }
            None => "until its components have been compared with the baseline".to_owned(),
        };
        let text = format!("the node runs no groups {reason}; see `steadfast component diff {node}`");
        return Some(Alarm { event: events::NodeInMaintenance::ENTRY.id, node, text });
    }
    let excludes =
        readiness.resources.values().any(|verdict| verdict.degree > model::stored::ReadinessDegree::Lowered);
    let first = readiness.findings.first().filter(|_| excludes)?;
    let more = match readiness.count {
        0 | 1 => String::new(),
        count => format!(" (and {} more; see `steadfast component diff {node}`)", count - 1),
    };
    let is_broken = first.class == baselines::evaluation::FindingClass::Broken.to_string();
    let event =
        if is_broken { events::ResolutionBroken::ENTRY.id } else { events::ComponentBroken::ENTRY.id };
    Some(Alarm { event, node, text: format!("{}{more}", first.text) })
}

/// The alarms for groups of lost nodes that wait for `confirm-down`. Only the leader knows them.
pub(super) fn unsafe_takeover_alarms(overview: &StatusSources, state: &ClusterState) -> Vec<Alarm> {
    let node = &overview.node;
    let alarm = |(group, owner, reason): (GroupName, NodeId, String)| Alarm {
        event: events::TakeoverNotSafe::ENTRY.id,
        node: execution::overview::node_name(state, owner)
            .map_or_else(|| node.members.name(owner), Into::into),
        text: format!(
            "group {group} stays down until an administrator confirms that this node is down: {reason}"
        ),
    };
    unsafe_takeovers(&overview.planning, state).into_iter().map(alarm).collect()
}

/// The alarms for resources that have left the configuration, but that a node cannot stop. No group shows them.
pub(super) fn unstopped_resource_alarms(state: &ClusterState, report: &execution::Report) -> Vec<Alarm> {
    let Some(member) = state.nodes.get(&report.node) else { return Vec::new() };
    let mut alarms = Vec::new();
    for (group, copy) in &report.groups {
        for (name, resource) in copy.resources.iter().filter(|(_, it)| it.state == planner::State::StopFailed)
        {
            if state.spec.group(group).is_none_or(|spec| spec.resources.iter().all(|it| it.name != *name)) {
                let text = format!(
                    "{group}/{name} was removed from the configuration, but may still be running: {}; stop it by hand, \
                     or restart the machine",
                    resource.text
                );
                alarms.push(Alarm {
                    event: events::ResourceFailed::ENTRY.id,
                    node: member.name.to_string(),
                    text,
                });
            }
        }
    }
    alarms
}

/// The alarms for resource types that cannot be loaded on a node. Types with the same reason share one alarm.
fn unusable_type_alarms(record: &NodeRecord) -> Vec<Alarm> {
    let mut kinds_of: BTreeMap<(u32, &str), Vec<&str>> = BTreeMap::new();
    for (kind, problem) in &record.types {
        let Some((event, reason)) =
            problem.as_ref().and_then(|problem| Some((problem.event?, problem.reason.as_str())))
        else {
            continue;
        };
        kinds_of.entry((event, reason)).or_default().push(kind.as_str());
    }
    let alarm = |((event, reason), kinds): ((u32, &str), Vec<&str>)| Alarm {
        event,
        node: record.name.to_string(),
        text: format!("{} cannot be used: {reason}", kinds.join(", ")),
    };
    kinds_of.into_iter().map(alarm).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_in_maintenance_is_not_described_with_a_count_of_zero() {
        let alarm = |readiness: &str| {
            let record = format!(
                r#"{{"name": "n1", "endpoints": [], "certificate": "", "protocol": {{"min": 3, "max": 3}},
                "software": "0.3.0", "joined": "2026-01-01T00:00:00.000Z", "confirmed": true,
                "readiness": {{{readiness} "maintenance": true}}}}"#
            );
            component_alarm(&serde_json::from_str(&record).unwrap()).unwrap().text
        };
        assert!(alarm("").contains("until its components have been compared with the baseline"));
        assert!(alarm(r#""generation": 2,"#).contains("until its components match baseline 2"));
        assert!(
            alarm(r#""generation": 2, "count": 3,"#).contains("3 of its components differ from baseline 2")
        );
    }
}
