//! Alarms: conditions that need a person now, not events that passed.

use super::groups::ClusterGroups;
use crate::leading::concerns;
use crate::node::obstacle::Obstacle;
use crate::node::{Node, quorum::Quorum};
use api::Alarm;
use model::stored::{ClusterState, NodeRecord, RolloutState};
use model::{GroupName, NodeId};
use node_data::disk_space;
use std::collections::BTreeMap;
use store::engine::Stopped;

/// Said while this node lacks changes that it had acknowledged.
const LOST: &str = "its database lacks changes that it had acknowledged: it was restored from a backup, or its disk lost \
                    them. Until a leader has sent them, it elects only a member that has them";

/// The alarms, worst first.
pub(super) fn alarms(
    node: &Node,
    state: &ClusterState,
    quorum: &Quorum,
    known: &ClusterGroups,
) -> Vec<Alarm> {
    let mut alarms = Vec::new();
    let mut alarm = |event: u32, about: String, text: String| alarms.push(Alarm { event, node: about, text });
    let here = node.name().to_string();
    match &*node.obstacle.borrow() {
        Obstacle::None => {}
        Obstacle::Evicted { told_by } => {
            alarm(events::NotAMember::ENTRY.id, here.clone(), format!("evicted, says {told_by}"));
        }
        Obstacle::Duplicate { text, .. } => {
            alarm(events::DuplicateIdentityHere::ENTRY.id, here.clone(), text.clone());
        }
        Obstacle::Incompatible { told_by, theirs, .. } => {
            let text = format!("{told_by} speaks protocol {theirs}");
            alarm(events::VersionIncompatible::ENTRY.id, here.clone(), text);
        }
        Obstacle::Unusable { problem, .. } => {
            alarm(events::DatabaseUnreadable::ENTRY.id, here.clone(), problem.clone());
        }
        Obstacle::Diverged { .. } => {
            alarm(events::DatabaseUnreadable::ENTRY.id, here.clone(), Stopped::Diverged.to_string());
        }
        Obstacle::Stopped { problem } => {
            alarm(events::DatabaseStopped::ENTRY.id, here.clone(), problem.clone());
        }
    }
    if node.standing().is_some_and(|standing| standing.lost.is_some()) {
        alarm(events::AcknowledgedChangesLost::ENTRY.id, here.clone(), LOST.to_owned());
    }
    if let Some(free) = disk_space::free_bytes(node.dir.path()).filter(|free| *free < disk_space::NEARLY_FULL)
    {
        let text = format!("{} MiB are free for {}", free >> 20, node.dir.path().display());
        alarm(events::DiskNearlyFull::ENTRY.id, here.clone(), text);
    }
    if let Some(problem) = node.running.watchdog.problem() {
        alarm(events::WatchdogNotArmed::ENTRY.id, here.clone(), problem);
    }
    if node.id().is_some() && quorum.votes > 0 && !quorum.has {
        let counts =
            format!("{} of {} voters are there, {} are needed", quorum.present, quorum.votes, quorum.needed);
        let text =
            quorum.obstacle().map_or_else(|| counts.clone(), |obstacle| format!("{counts}. {obstacle}"));
        alarm(events::QuorumLost::ENTRY.id, here, text);
    }
    if let Some(problem) = node.third_vote.problem() {
        let text = format!("the third vote cannot be relied on: {problem}");
        alarm(events::ThirdVoteUnusable::ENTRY.id, node.name().to_string(), text);
    }
    for (of, problem) in node.leading.fences.unusable() {
        let text = format!("its fence device cannot be relied on: {problem}");
        alarm(events::FenceDeviceUnusable::ENTRY.id, of.to_string(), text);
    }
    for other in node.other_members() {
        let name = other.name.to_string();
        if !node.is_up(other.id) {
            let ago = node.last_seen(other.id);
            let text = ago.map_or_else(
                || "not heard from since this node started".to_owned(),
                |ago| format!("not heard from for {} s", ago.as_secs()),
            );
            alarm(events::NodeDown::ENTRY.id, name, text);
            continue;
        }
        for (place, endpoint) in other.endpoints.iter().enumerate() {
            if !node.is_network_up(other.id, place) {
                let text = format!("no heartbeats arrive from {endpoint}");
                alarm(events::PeerNetworkLost::ENTRY.id, name.clone(), text);
            }
        }
        if node.peers(|peers| peers.clock_differs(other.id)) {
            let text = "its clock differs from this node's".to_owned();
            alarm(events::ClockDiffers::ENTRY.id, name.clone(), text);
        }
    }
    alarms.extend(crate::running::watchdog::alarms(node));
    alarms.extend(crate::third_vote::alarms(node));
    crate::leading::reachability::merge_alarms(&mut alarms, &known.alarms);
    for group in known.groups.iter().filter(|group| matches!(group.state.as_str(), "failed" | "partial")) {
        let about = group.owner.clone().unwrap_or_else(|| node.name().to_string());
        let failed = group.resources.iter().filter(|resource| resource.state == "failed");
        let causes = failed.filter_map(|it| Some(format!("; {}: {}", it.name, it.reason.as_ref()?)));
        let causes: String = causes.collect();
        let text = format!("group {} is {}: {}{causes}", group.name, group.state, group.reason);
        alarms.push(Alarm { event: events::GroupFailed::ENTRY.id, node: about, text });
    }
    for record in state.nodes.values() {
        alarms.extend(lost_types(record));
        alarms.extend(components(record));
    }
    alarms.extend(rollout(state));
    alarms.extend(crate::leading::fencing::records::alarms(node, state));
    alarms.extend(crate::running::alarms::unsafe_gates(state, node.name().as_str()));
    alarms
}

/// A rollout that stopped, and waits for somebody.
fn rollout(state: &ClusterState) -> Option<Alarm> {
    let rollout = state.rollout.as_ref()?;
    let RolloutState::Failed { node, failure, .. } = &rollout.state else { return None };
    let node = state.nodes.get(node)?.name.to_string();
    let text = format!(
        "rollout {} stopped at {}: {}; `steadfast rollout status`",
        rollout.id.0, failure.stage, failure.reason
    );
    Some(Alarm { event: events::RolloutNodeFailed::ENTRY.id, node, text })
}

/// The components of a node that differ from the baseline: one alarm, since one installation changes many files.
fn components(record: &NodeRecord) -> Option<Alarm> {
    let (readiness, node) = (&record.readiness, record.name.to_string());
    let generation = readiness.generation.map_or(0, |it| it.0);
    if readiness.maintenance {
        let text = format!(
            "it runs nothing: {} of its components differ from baseline {generation}; `steadfast component diff {node}`",
            readiness.count
        );
        return Some(Alarm { event: events::NodeInMaintenance::ENTRY.id, node, text });
    }
    let excludes = readiness.resources.values().any(|it| it.degree > model::stored::ReadinessDegree::Lowered);
    let first = readiness.findings.first().filter(|_| excludes)?;
    let more = match readiness.count {
        0 | 1 => String::new(),
        count => format!(" (and {} more: `steadfast component diff {node}`)", count - 1),
    };
    let is_broken = first.class == baselines::judge::Class::Broken.to_string();
    let event =
        if is_broken { events::ResolutionBroken::ENTRY.id } else { events::ComponentBroken::ENTRY.id };
    Some(Alarm { event, node, text: format!("{}{more}", first.text) })
}

/// The groups of lost nodes that wait for a person; known to the leader.
pub(super) fn not_safe(node: &Node) -> Vec<Alarm> {
    let alarm = |(group, owner, why): (GroupName, NodeId, String)| Alarm {
        event: events::TakeoverNotSafe::ENTRY.id,
        node: execution::overview::name(&node.state(), owner)
            .map_or_else(|| node.book.name(owner), Into::into),
        text: format!("group {group} stays down until somebody confirms that this node is down: {why}"),
    };
    concerns::not_safe(node, &node.state()).into_iter().map(alarm).collect()
}

/// A witness whose heartbeats arrive while its answers come too late to count; known to the leader.
pub(crate) fn slow_witness(node: &Node) -> Option<Alarm> {
    let (state, timers) = (node.state(), node.timers());
    let (id, record) = state.witnesses.iter().find(|(id, it)| it.place.is_none() && node.is_up(**id))?;
    let age = node.standing()?.peers.get(id)?.answered_age?;
    (age > timers.silence * 2).then(|| Alarm {
        event: events::ThirdVoteUnusable::ENTRY.id,
        node: record.name.to_string(),
        text: format!(
            "the witness does not answer within {} ms, so a takeover may fail; check the network and the firewall for its TCP port, or use a slower profile",
            timers.heartbeat.as_millis()
        ),
    })
}

/// The types that cannot be loaded on a node: one alarm for all with the same reason.
fn lost_types(record: &NodeRecord) -> Vec<Alarm> {
    let mut kinds_of: BTreeMap<(u32, &str), Vec<&str>> = BTreeMap::new();
    for (kind, problem) in &record.types {
        let Some((event, reason)) = problem.as_ref().and_then(|it| Some((it.event?, it.reason.as_str())))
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
