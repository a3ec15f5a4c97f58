//! What the protection of a group rests on, and the alarms of failed drills, as `status` shows them.

use api::{Alarm, Evidence, EvidenceBasis};
use execution::Report;
use execution::drill::faults::NoteKind;
use execution::drill::ledger::is_possible_owner;
use execution::drill::plan::check_drillable;
use execution::drill::{DRILL_PROTOCOL, Doubt, StandbyReport, StandbyVerdict, doubted_groups};
use model::NodeId;
use model::desired::GroupSpec;
use model::stored::ClusterState;
use node_data::clock;

/// In a larger cluster, only the successor and the nodes whose drill has failed are listed.
const NODES_LISTED_MAX: usize = 8;

/// The evidence for each node that could take a group over. `live` are the reports of the nodes that are not down.
pub(crate) fn collect_evidence(
    state: &ClusterState,
    live: &[&Report],
    group: &GroupSpec,
    successor: Option<&str>,
) -> Vec<Evidence> {
    let record = state.groups.get(&group.name);
    let serves = |id: NodeId| {
        let copy = record.and_then(|record| record.ownerships.get(&id));
        copy.is_some_and(|copy| copy.primary || !group.has_primaries())
    };
    let standbys =
        live.iter().filter(|report| !serves(report.node) && is_possible_owner(state, group, report.node));
    let is_listed = |evidence: &Evidence| {
        state.nodes.len() <= NODES_LISTED_MAX
            || Some(evidence.node.as_str()) == successor
            || matches!(evidence.basis, EvidenceBasis::FailedDrill | EvidenceBasis::FailedCheck)
    };
    standbys.filter_map(|report| evidence_of(state, report, group)).filter(is_listed).collect()
}

fn evidence_of(state: &ClusterState, report: &Report, group: &GroupSpec) -> Option<Evidence> {
    let standby = report.groups.get(&group.name).and_then(|copy| copy.standby.as_ref());
    let finding = standby.and_then(|standby| standby.finding.as_ref());
    let runs_replica = report.groups.get(&group.name).is_some_and(|copy| {
        copy.open.is_some()
            && !copy.resources.is_empty()
            && copy.resources.values().all(|it| it.state.is_serving())
    });
    let failed_check = standby.and_then(StandbyReport::doubt).and_then(|doubt| match doubt {
        Doubt::Check(reason) => Some(reason),
        Doubt::Drill(_) => None,
    });
    let only_static = |reason: &str| (EvidenceBasis::Static, reason.to_owned());
    let (basis, reason) =
        match (finding.map(|finding| (finding.verdict, &finding.reason)), check_drillable(group)) {
            _ if runs_replica && group.has_primaries() && group.replicated_resource().is_none() => (
                EvidenceBasis::Replica,
                "it is unknown whether it replicates, because only its agent can tell".to_owned(),
            ),
            _ if runs_replica => (EvidenceBasis::Replica, String::new()),
            _ if let Some(reason) = failed_check => (EvidenceBasis::FailedCheck, reason.to_owned()),
            (_, Err(why)) => only_static(&why.to_string()),
            _ if !state.supports_protocol(DRILL_PROTOCOL) => {
                only_static("drills begin with `steadfast cluster upgrade`")
            }
            (None, _) => only_static("the first drill is pending"),
            (Some((StandbyVerdict::Passed, _)), _) => (EvidenceBasis::Drill, String::new()),
            (Some((StandbyVerdict::Partial, reason)), _) => (EvidenceBasis::PartialDrill, reason.clone()),
            (Some((StandbyVerdict::Failed, reason)), _) => (EvidenceBasis::FailedDrill, reason.clone()),
            (Some((StandbyVerdict::Inconclusive, reason)), _) => {
                only_static(&format!("the drill is inconclusive: {reason}"))
            }
            (Some((StandbyVerdict::Outdated, _)), _) => {
                only_static("files have changed, and the next drill is pending")
            }
        };
    Some(Evidence {
        node: state.nodes.get(&report.node)?.name.to_string(),
        basis,
        reason,
        drill_age_ms: finding
            .map(|it| u64::try_from(clock::wall().since(it.at).as_millis()).unwrap_or(u64::MAX)),
        last_start: standby.and_then(|standby| standby.last_start).map(|at| at.to_string()),
        failed_start: standby.and_then(|standby| standby.failed_start).map(|at| at.to_string()),
        notes: standby.iter().flat_map(|standby| standby.notes.values()).cloned().collect(),
    })
}

/// The alarms about a node's failed drills and static checks, its lasting differences and its certificates.
pub(crate) fn drill_alarms(state: &ClusterState, report: &Report) -> Vec<Alarm> {
    let Some(member) = state.nodes.get(&report.node) else { return Vec::new() };
    let alarm = |(GroupSpec { name, .. }, doubt): (&GroupSpec, Doubt<'_>)| {
        let (event, text) = match doubt {
            Doubt::Drill(reason) => {
                (events::DrillFailed::ENTRY, format!("the drill of group {name} failed: {reason}"))
            }
            Doubt::Check(reason) => (
                events::StandbyCheckFailed::ENTRY,
                format!("a static check of group {name} failed: {reason}"),
            ),
        };
        Alarm { event: event.id, node: member.name.to_string(), text }
    };
    let notes = report.groups.iter().flat_map(|(name, copy)| {
        copy.standby.iter().flat_map(|standby| &standby.notes).map(move |(kind, text)| (name, kind, text))
    });
    let node = &member.name;
    let note_alarms = notes.filter_map(|(name, kind, text)| {
        let (event, text) = match kind {
            NoteKind::LastingDifference => (
                events::StandbyDiffers::ENTRY,
                format!(
                    "in group {name}, {text}; copy it, or run `steadfast drill {name} --node {node} --accept`"
                ),
            ),
            NoteKind::Expiry => (
                events::PublishedCertificateExpiring::ENTRY,
                format!("in group {name}, {text}; renew it, and reload the service on its owner"),
            ),
            NoteKind::OwnerBlocked => {
                (events::OwnerBlocked::ENTRY, format!("group {name} may not serve its clients: {text}"))
            }
            NoteKind::Difference | NoteKind::Unknown => return None,
        };
        Some(Alarm { event: event.id, node: node.to_string(), text })
    });
    doubted_groups(state, report).map(alarm).chain(note_alarms).collect()
}
