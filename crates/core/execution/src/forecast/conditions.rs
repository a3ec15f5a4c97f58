//! Derives the failover conditions from the leader's observations and the voters' reports.

use crate::leader::reachability::LinkFault;
use crate::leader::view::Observations;
use model::stored::ClusterState;
use model::{HookName, NodeId};
use planner::FailoverConditions;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The problems that a voter would have if it had to lead a failover. Exchanged between nodes of different versions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VoterFindings {
    /// The voter could not get the tiebreaker's vote. For a witness process only the leader knows this, because only
    /// the leader sends requests to it.
    pub lacks_vote_place: bool,
    /// The voter's next write to the database may fail.
    pub is_disk_full: bool,
    /// Why the voter's periodic synced write fails. `is_disk_full` is then set too. Since protocol 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_failure: Option<String>,
    /// The nodes that have fence devices, but that the voter could not fence.
    pub unusable_fences: BTreeSet<NodeId>,
    /// The notification recipients that the voter could not reach, with the errors. Since protocol 4.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failed_recipients: BTreeMap<HookName, String>,
}

/// The failover conditions, without takeover waits. `link_faults` lists each broken link with the node that reports it.
pub fn failover_conditions(
    state: &ClusterState,
    observed: &Observations,
    link_faults: &[(NodeId, LinkFault)],
    findings: &BTreeMap<NodeId, VoterFindings>,
) -> FailoverConditions {
    let name = |id: &NodeId| state.nodes.get(id).map(|member| member.name.clone());
    let tiebreaker = state.witnesses.iter().find(|(id, _)| observed.voters.contains(id));
    let mut conditions = FailoverConditions {
        voters: observed.voters.iter().filter_map(name).collect(),
        impaired: observed.impaired_nodes().iter().filter_map(name).collect(),
        tiebreaker: tiebreaker.map(|(_, witness)| witness.name.clone()),
        ..FailoverConditions::default()
    };
    for (id, fault) in link_faults {
        let (from, to) = match fault {
            LinkFault::NoHeartbeatsFrom(other) => (other, id),
            LinkFault::NoResponsesFrom(other) => (id, other),
        };
        match name(from).zip(name(to)) {
            Some(link) => drop(conditions.broken_links.insert(link)),
            None => conditions.without_tiebreaker.extend(name(id)),
        }
    }
    for (id, found) in findings.iter().filter(|(id, _)| observed.is_available(**id)) {
        conditions.unusable_fences.extend(found.unusable_fences.iter().filter_map(name));
        conditions.full_disks.extend(name(id).filter(|_| found.is_disk_full));
        conditions.without_tiebreaker.extend(name(id).filter(|_| found.lacks_vote_place));
    }
    conditions
}

#[cfg(test)]
crate::golden::formats!("forecast-conditions": VoterFindings);
