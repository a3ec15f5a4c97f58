//! Selects the nodes of a new rollout.

use crate::components::cluster_inventories_within;
use crate::{Node, RequestError};
use baselines::evaluation::FindingClass;
use model::NodeId;
use model::stored::{ClusterState, ReadinessDegree, ReadinessRecord};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time that the nodes have to scan their files. A client waits 30 s for the whole request.
const SCAN_TIMEOUT: Duration = Duration::from_secs(15);

/// The nodes of a rollout.
#[derive(Default)]
pub(super) struct Selection {
    /// The latest known comparison of each node with the baseline.
    pub(super) chosen: BTreeMap<NodeId, ReadinessRecord>,
    /// A clause for each node that may need the rollout, and is not part of it.
    pub(super) exceptions: Vec<String>,
}

impl Selection {
    pub(super) fn all(state: &ClusterState) -> Self {
        let chosen = state.nodes.iter().map(|(id, record)| (*id, record.readiness.clone()));
        Self { chosen: chosen.collect(), ..Self::default() }
    }

    pub(super) fn named(state: &ClusterState, names: &[String]) -> Result<Self, RequestError> {
        let mut selection = Self::default();
        for name in names {
            let found = name.parse().ok().and_then(|name| state.node_named(&name));
            let (id, record) = found.ok_or_else(|| {
                let text = format!("no node named `{name}`");
                RequestError::NotFound { text, next: "steadfast node list".to_owned() }
            })?;
            selection.chosen.insert(id, record.readiness.clone());
        }
        Ok(selection)
    }

    /// Asks all nodes to scan their files, because a node's record is outdated after an installation or a boot.
    pub(super) async fn damaged(node: &Node) -> Result<Self, RequestError> {
        let (scans, _) = cluster_inventories_within(node, true, SCAN_TIMEOUT).await;
        let mut selection = Self::default();
        for (id, record) in &node.state()?.nodes {
            let (name, scan) = (&record.name, scans.get(&record.name));
            let readiness = scan.map_or(&record.readiness, |scan| &scan.readiness);
            if !node.is_up(*id) {
                // A rollout waits for each of its nodes. A node that is down gets the missing files when it returns.
                selection.exceptions.push(format!("{name} is skipped, because it is down"));
            } else if needs_repair(readiness) {
                selection.chosen.insert(*id, readiness.clone());
            } else if scan.is_none() {
                selection.exceptions.push(format!(
                    "{name} is skipped, because it has not reported its scan (`steadfast component scan` waits longer)"
                ));
            }
        }
        Ok(selection)
    }
}

/// Whether a difference prevents a resource from running on the node, or will unless a running package manager removes it.
fn needs_repair(readiness: &ReadinessRecord) -> bool {
    let installing = FindingClass::Installing.to_string();
    readiness.maintenance
        || readiness.resources.values().any(|verdict| verdict.degree > ReadinessDegree::Lowered)
        || readiness.findings.iter().any(|finding| finding.class == installing)
}
