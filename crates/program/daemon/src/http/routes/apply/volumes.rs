//! Checks the replicated volumes of a change, and has their nodes inspected before anything is created or stopped.

use super::{Scrutiny, run_off_thread};
use crate::http::caller::Peer;
use crate::http::peer_endpoints;
use crate::http::state::ConfigState;
use api::Problem;
use api_server::body::Body;
use axum::Json;
use axum::extract::State;
use declaration::{Diagnostic, ResourceFinding, Severity};
use execution::config_change::volumes::{Verdict, Volume, list_volumes};
use model::NodeId;
use model::desired::{ClusterSpec, ResourceSpec};
use model::stored::ClusterState;
use node_runtime::member::LocalMember;
use resource_api::volume::VolumeInspection;
use std::time::Duration;

/// The time that a node has for an inspection.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(12);

/// Returns the errors and the announcements. `next` is the database after the change, and `before` the previous
/// configuration under the new names.
pub(super) async fn check_volumes(
    node: &LocalMember,
    (next, before): (&ClusterState, &ClusterSpec),
    text: &str,
    scrutiny: Scrutiny,
) -> Result<(Vec<Diagnostic>, Vec<String>), Problem> {
    let (old, new) = (list_volumes(before), list_volumes(&next.spec));
    let mut verdicts: Vec<_> = old.iter().map(|volume| (volume, volume.judge_edit(next, &new))).collect();
    let inspections: Vec<_> =
        new.iter().map(|it| inspect_nodes(node, next, it, it.find_in(&old), scrutiny)).collect();
    verdicts.extend(new.iter().zip(futures::future::join_all(inspections).await));
    let (mut errors, mut announcements) = (Vec::new(), Vec::new());
    for (Volume { id, .. }, verdict) in verdicts {
        match verdict {
            Ok(announcement) => announcements.extend(announcement.map(|text| format!("{id} {text}"))),
            Err(reason) => {
                let message = format!("{id} {reason}");
                errors.push(ResourceFinding { id: id.clone(), severity: Severity::Error, message });
            }
        }
    }
    if errors.is_empty() {
        return Ok((Vec::new(), announcements));
    }
    let text = text.to_owned();
    Ok((run_off_thread(move || declaration::locate_findings(&text, errors)).await?, announcements))
}

async fn inspect_nodes(
    node: &LocalMember,
    next: &ClusterState,
    volume: &Volume<'_>,
    before: Option<&Volume<'_>>,
    scrutiny: Scrutiny,
) -> Verdict {
    let mut nodes = volume.select_inspected(before, next).map_err(|error| error.to_string())?;
    let Some(replica) = volume.replicas.resources.first().filter(|_| scrutiny != Scrutiny::None) else {
        return Ok(None);
    };
    // An existing volume must be able to grow while a node is down.
    nodes.retain(|id| before.is_none() || node.id() == Some(*id) || node.is_up(*id));
    let requests: Vec<_> = nodes.iter().map(|id| inspect_node(node, *id, replica)).collect();
    let names = nodes.iter().filter_map(|id| Some(next.nodes.get(id)?.name.clone()));
    let found: Vec<_> = names.zip(futures::future::join_all(requests).await).collect();
    volume.judge_inspections(before, next, &found)
}

async fn inspect_node(node: &LocalMember, id: NodeId, replica: &ResourceSpec) -> VolumeInspection {
    if node.id() == Some(id) {
        return inspect_locally(replica).await;
    }
    let response = node.call(id, peer_endpoints::INSPECT_VOLUME, replica, INSPECTION_TIMEOUT).await;
    response.unwrap_or_else(|error| to_failure(format!("the daemon does not respond ({error}); start it")))
}

async fn inspect_locally(replica: &ResourceSpec) -> VolumeInspection {
    let Some(settings) = replica.volume_settings() else {
        return to_failure("the parameters are invalid".to_owned());
    };
    match tokio::time::timeout(INSPECTION_TIMEOUT, volume_storage::inspect(&settings)).await {
        Ok(Ok(inspection)) => inspection,
        Ok(Err(error)) => to_failure(error.to_string()),
        Err(_) => to_failure("the storage does not respond; see `dmesg`".to_owned()),
    }
}

fn to_failure(problem: String) -> VolumeInspection {
    VolumeInspection { problem: Some(problem), ..VolumeInspection::default() }
}

/// Inspects this node for another one.
pub(in crate::http) async fn handle_inspection(
    _: State<ConfigState>,
    _: Peer,
    Body(replica): Body<ResourceSpec>,
) -> Json<VolumeInspection> {
    Json(inspect_locally(&replica).await)
}
