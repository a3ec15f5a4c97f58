//! The requirements for a failover, beyond the generated configuration.

use execution::protection::always_needs_watchdog;
use model::desired::ClusterSpec;
use std::collections::BTreeSet;

/// The smallest cluster that keeps quorum without a tiebreaker when any one node is lost.
const SELF_SUFFICIENT_NODES_MIN: usize = 3;

/// Returns one sentence for each requirement.
pub(crate) fn list_requirements(spec: &ClusterSpec) -> Vec<String> {
    [describe_quorum(spec), describe_arbitration(spec), describe_fencing(spec)]
        .into_iter()
        .flatten()
        .collect()
}

fn describe_quorum(spec: &ClusterSpec) -> Option<String> {
    const TEXT: &str = "a node without quorum stops its groups, so a cluster of two nodes needs a tiebreaker to \
                        survive the loss of either; see `steadfast quorum set --help`";
    let owners = spec.groups.iter().flat_map(|group| &group.possible_owners);
    let nodes: BTreeSet<_> = spec.nodes.iter().map(|node| &node.name).chain(owners).collect();
    let needs_quorum = spec.groups.is_empty() || spec.groups.iter().any(|group| !group.runs_without_quorum());
    (needs_quorum && nodes.len() < SELF_SUFFICIENT_NODES_MIN).then(|| TEXT.to_owned())
}

fn describe_arbitration(spec: &ClusterSpec) -> Option<String> {
    let groups = spec.groups_without_quorum().map(|group| group.name.as_str()).collect::<Vec<_>>().join(", ");
    (!groups.is_empty()).then(|| {
        format!(
            "these groups run without quorum, so a partition of their network can put their addresses on both sides: \
             {groups}; if an address leads to a database or other data, remove `without_quorum` and add a tiebreaker"
        )
    })
}

fn describe_fencing(spec: &ClusterSpec) -> Option<String> {
    if !spec.nodes.is_empty() && spec.nodes.iter().all(|node| !node.fence.is_empty()) {
        return None;
    }
    let ungated = spec.groups.iter().filter_map(|group| {
        let resource = group.resources.iter().find(|resource| always_needs_watchdog(resource))?;
        Some(format!("{} (resource `{}`)", group.name, resource.name))
    });
    let groups = ungated.collect::<Vec<_>>().join(", ");
    (!groups.is_empty()).then(|| {
        format!(
            "these groups fail over from a lost node only if it has a fence device or a watchdog: {groups}; \
             `steadfast apply --dry-run` checks all groups against the real nodes"
        )
    })
}
