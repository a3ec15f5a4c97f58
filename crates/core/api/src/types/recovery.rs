//! Types for backups and restores, and for finding members at new addresses.

use super::InitResponse;
use model::stored::{Backup, CredentialKind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The options of a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct BackupQuery {
    /// Back up the node's local copy of the database, which needs no quorum and may lack the latest changes.
    #[serde(default)]
    pub allow_stale: bool,
}

/// A summary of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupInfo {
    /// The cluster name.
    pub cluster: String,
    /// The ID of the cluster that was backed up.
    pub cluster_id: String,
    /// The creation time (RFC 3339).
    pub created: String,
    /// The user who created the backup.
    pub by: String,
    /// The software version of the node that created the backup.
    pub version: String,
    /// The revision of the cluster database.
    pub revision: u64,
    /// The names of the nodes.
    pub nodes: Vec<String>,
    /// The names of the groups.
    pub groups: Vec<String>,
    /// The tasks that a restore leaves to the administrator, such as creating the credentials again.
    pub remarks: Vec<String>,
}

impl From<&Backup> for BackupInfo {
    fn from(backup: &Backup) -> Self {
        let state = &backup.state;
        Self {
            cluster: backup.name.to_string(),
            cluster_id: backup.cluster.to_string(),
            created: backup.created.to_string(),
            by: backup.by.clone(),
            version: backup.software.to_string(),
            revision: state.revision.0,
            nodes: state.nodes.values().map(|node| node.name.to_string()).collect(),
            groups: state.spec.groups.iter().map(|group| group.name.to_string()).collect(),
            remarks: restore_remarks(backup),
        }
    }
}

fn restore_remarks(backup: &Backup) -> Vec<String> {
    let state = &backup.state;
    let tiebreakers = state.witnesses.values().map(|witness| match &witness.place {
        Some(place) => format!("the tiebreaker {} is not restored: run `steadfast quorum set`", place.at),
        None => {
            format!("the witness {} must join again: run `steadfast token create --witness`", witness.name)
        }
    });
    let credentials = state.credentials.iter().map(|(name, credential)| {
        let role = credential.role.as_str();
        let form = if matches!(credential.kind, CredentialKind::Certificate { .. }) { " --certificate" } else { "" };
        format!(
            "credential {name} is not restored: run `steadfast credential create {name} --role {role}{form} --out DIR`"
        )
    });
    let replicated = state.spec.groups.iter().filter(|group| !group.promotes_stale());
    let replicated = replicated.map(|group| &group.name).filter(|name| state.replicas.contains_key(name));
    let replicated = replicated.map(|name| {
        format!(
            "group {name} has no primary until you choose one: run `steadfast group promote {name} --on NODE \
             --accept-data-loss`"
        )
    });
    let local = state.groups.iter().filter_map(|(name, group)| {
        let data_node = group.data_node?;
        let former = || state.evicted.get(&data_node).map(|evicted| &evicted.name);
        let node = state.nodes.get(&data_node).map(|node| &node.name).or_else(former)?;
        Some(format!(
            "group {name} expects its data on {node}: put it there before you confirm the old nodes"
        ))
    });
    let baseline = state.baselines.last().map(|_| {
        "a node runs no groups until it matches the baseline: see `steadfast component diff`".to_owned()
    });
    let modes = [
        (state.stopped, "the cluster is stopped: run `steadfast cluster start`"),
        (state.maintenance, "the cluster is in maintenance mode: run `steadfast maintenance off`"),
    ];
    let modes = modes.into_iter().filter(|(is_on, _)| *is_on).map(|(_, remark)| remark.to_owned());
    tiebreakers.chain(credentials).chain(replicated).chain(local).chain(baseline).chain(modes).collect()
}

/// The result of a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreResponse {
    /// The backup that was restored.
    pub backup: BackupInfo,
    /// The new cluster, with a join token for its next node.
    pub formed: InitResponse,
    /// The old nodes that must be confirmed down before any group starts.
    pub unconfirmed: Vec<String>,
}

/// A request to look for members at new addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiscoverRequest {
    /// One address (`IP:PORT`) of each node or witness that has moved; at most 256.
    pub addresses: Vec<String>,
}

/// The result for one address of a [`DiscoverRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiscoveredAddress {
    /// The address.
    pub address: String,
    /// The node or witness that responded at the address, if any.
    pub member: Option<String>,
    /// The reason why no connection was established; null on success.
    pub problem: Option<String>,
}

#[cfg(test)]
crate::golden::formats!("recovery": BackupQuery);
