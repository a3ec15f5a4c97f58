//! Derives the failover conditions from the leader's observations and the voters' reports.

use super::paths::PathFault;
use crate::leader::reachability::LinkFault;
use crate::leader::view::Observations;
use model::stored::{ClusterState, NodeRecord};
use model::{HookName, NodeId};
use planner::FailoverConditions;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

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
    /// The files that the node needs for a restart and has lost. `is_disk_full` is then set too. Since protocol 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_files: Option<String>,
    /// The paths on which the voter's full-size probes fail. Since protocol 5.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub path_faults: Vec<PathFault>,
    /// Where the voter finds the tiebreaker. Since protocol 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiebreaker_site: Option<TiebreakerSite>,
}

/// Where one node finds the tiebreaker. Since protocol 5.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TiebreakerSite {
    /// Its server has an address of each of these nodes.
    Nodes(BTreeMap<NodeId, IpAddr>),
    /// It is a directory on a local file system of this node.
    LocalDirectory,
    /// Nothing shows that it is on a node.
    Elsewhere,
}

impl TiebreakerSite {
    /// The site of a server with the addresses `server`, as seen by node `own`, to which `assigned` are assigned now.
    pub fn of_server(state: &ClusterState, own: NodeId, assigned: &[IpAddr], server: &[IpAddr]) -> Self {
        let host_of = |address: IpAddr| {
            if address.is_loopback() || address.is_unspecified() || assigned.contains(&address) {
                return Some((own, address));
            }
            let has_address =
                |node: &NodeRecord| node.endpoints.iter().any(|it| it.0.ip().to_canonical() == address);
            state.nodes.iter().find(|(_, node)| has_address(node)).map(|(id, _)| (*id, address))
        };
        let hosts: BTreeMap<_, _> = server.iter().map(IpAddr::to_canonical).filter_map(host_of).collect();
        if hosts.is_empty() { Self::Elsewhere } else { Self::Nodes(hosts) }
    }
}

/// The nodes on which the tiebreaker runs, each with the evidence. `sites` has the observation of each node.
///
/// A directory that is local on all nodes belongs to a host that they share, as containers do.
fn tiebreaker_hosts(sites: &[(NodeId, &TiebreakerSite)]) -> BTreeMap<NodeId, String> {
    let is_mounted_remotely = sites.iter().any(|(_, site)| **site != TiebreakerSite::LocalDirectory);
    let mut hosts = BTreeMap::new();
    for (observer, site) in sites {
        match site {
            TiebreakerSite::Nodes(nodes) => {
                hosts.extend(nodes.iter().map(|(id, address)| (*id, format!("at its address {address}"))));
            }
            TiebreakerSite::LocalDirectory if is_mounted_remotely => {
                hosts.insert(*observer, "in its local file system".to_owned());
            }
            TiebreakerSite::LocalDirectory | TiebreakerSite::Elsewhere => {}
        }
    }
    hosts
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
        leader: observed.me.as_ref().and_then(name),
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
    let mut sites = Vec::new();
    for (id, found) in findings.iter().filter(|(id, _)| observed.is_available(**id)) {
        sites.extend(found.tiebreaker_site.as_ref().map(|site| (*id, site)));
        conditions.unusable_fences.extend(found.unusable_fences.iter().filter_map(name));
        conditions.full_disks.extend(name(id).filter(|_| found.is_disk_full));
        conditions.without_tiebreaker.extend(name(id).filter(|_| found.lacks_vote_place));
        for fault in found.path_faults.iter().filter(|fault| !fault.has_alternative) {
            match name(id).zip(name(&fault.to)) {
                Some(link) => drop(conditions.broken_links.insert(link)),
                None => conditions.without_tiebreaker.extend(name(id)),
            }
        }
    }
    conditions.tiebreaker_hosts = tiebreaker_hosts(&sites)
        .into_iter()
        .filter_map(|(id, evidence)| Some((name(&id)?, evidence)))
        .collect();
    conditions
}

#[cfg(test)]
crate::golden::formats!("forecast-conditions": VoterFindings, TiebreakerSite);

#[cfg(test)]
mod tests {
    use super::TiebreakerSite::{Elsewhere, LocalDirectory, Nodes};
    use super::*;

    #[test]
    fn tiebreaker_is_on_the_node_that_has_its_address_now() {
        let peer = serde_json::json!({
            "name": "n2", "endpoints": ["10.0.0.2:7400"], "certificate": "", "protocol": { "min": 5, "max": 5 },
            "software": "1", "joined": model::Timestamp::default(), "confirmed": true,
        });
        let nodes = [(NodeId(2), serde_json::from_value(peer).unwrap())].into();
        let state = ClusterState { nodes, ..ClusterState::default() };
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let on = |id, address| Nodes([(NodeId(id), ip(address))].into());
        for (server, expected) in [
            ("10.0.0.9", Elsewhere),
            ("10.0.0.100", on(1, "10.0.0.100")),
            ("127.0.1.1", on(1, "127.0.1.1")),
            ("::1", on(1, "::1")),
            ("0.0.0.0", on(1, "0.0.0.0")),
            ("::ffff:10.0.0.2", on(2, "10.0.0.2")),
        ] {
            let server = [ip("10.0.0.8"), ip(server)];
            assert_eq!(TiebreakerSite::of_server(&state, NodeId(1), &[ip("10.0.0.100")], &server), expected);
        }
    }

    #[test]
    fn directory_is_on_the_node_from_which_the_others_mount_it() {
        let hosts = |other| tiebreaker_hosts(&[(NodeId(1), &LocalDirectory), (NodeId(2), other)]);
        assert_eq!(hosts(&Elsewhere), [(NodeId(1), "in its local file system".to_owned())].into());
        assert_eq!(hosts(&LocalDirectory), BTreeMap::new());
    }
}
