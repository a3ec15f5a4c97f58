//! Drills the resources that a change would restart, before the change is stored.

use super::run_off_thread;
use crate::http::caller::Peer;
use crate::http::peer_endpoints;
use crate::http::state::ConfigState;
use api::Problem;
use api_server::body::Body;
use axum::Json;
use axum::extract::State;
use declaration::{Diagnostic, ResourceFinding, Severity};
use execution::config_change::find_candidates;
use execution::drill::DRILL_PROTOCOL;
use execution::drill::ledger::is_possible_owner;
use execution::drill::plan::check_drillable;
use model::desired::{ClusterSpec, GroupSpec};
use model::stored::ClusterState;
use model::{GroupName, HumanDuration, NodeId, ResourceName};
use node_runtime::drills::Drills;
use node_runtime::drills::changes::{EDIT_TIMEOUT, EditVerdict, EditedGroup, drill_edits};
use node_runtime::member::LocalMember;
use resource_api::ResourceId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The time for the request to a node, in addition to its drills.
const PEER_MARGIN: Duration = Duration::from_secs(2);

/// Returns an error for each resource that passes its drill with the current definition, but not with the new one.
/// `state` is the database after the change, and `before` the previous configuration under the new names.
pub(super) async fn drill_change(
    api: &ConfigState,
    state: &ClusterState,
    before: &Arc<ClusterSpec>,
    text: &str,
) -> Result<Vec<Diagnostic>, Problem> {
    if !state.supports_protocol(DRILL_PROTOCOL) {
        return Ok(Vec::new());
    }
    let (before, after) = (before.clone(), state.spec.clone());
    let mut by_node: BTreeMap<NodeId, Vec<EditedGroup>> = BTreeMap::new();
    for group in run_off_thread(move || edited_groups(&before, &after)).await? {
        if let Some(id) = select_node(&api.node, state, &group.after) {
            by_node.entry(id).or_default().push(group);
        }
    }
    let requests = by_node.iter().map(|(id, groups)| drill_on(api, *id, groups));
    let findings: Vec<_> = futures::future::join_all(requests).await.into_iter().flatten().collect();
    if findings.is_empty() {
        return Ok(Vec::new());
    }
    let text = text.to_owned();
    run_off_thread(move || declaration::locate_findings(&text, findings)).await
}

fn edited_groups(before: &ClusterSpec, after: &ClusterSpec) -> Vec<EditedGroup> {
    let mut restarted: BTreeMap<GroupName, Vec<ResourceName>> = BTreeMap::new();
    for candidate in find_candidates(before, after).into_iter().filter(|candidate| candidate.is_conclusive) {
        restarted.entry(candidate.id.group).or_default().push(candidate.id.resource);
    }
    let edited = |(name, restarted)| {
        let after = after.group(&name).filter(|group| check_drillable(group).is_ok())?;
        Some(EditedGroup { before: before.group(&name)?.clone(), after: after.clone(), restarted })
    };
    restarted.into_iter().filter_map(edited).collect()
}

/// The node on which the group will restart, or a standby if the group's data is in use there.
fn select_node(node: &LocalMember, state: &ClusterState, group: &GroupSpec) -> Option<NodeId> {
    let owners = &state.groups.get(&group.name)?.ownerships;
    let owner = owners.keys().copied().find(|id| node.is_up(*id))?;
    let is_standby =
        |id: &NodeId| node.is_up(*id) && !owners.contains_key(id) && is_possible_owner(state, group, *id);
    if group.local_database().is_some() { state.nodes.keys().copied().find(is_standby) } else { Some(owner) }
}

async fn drill_on(api: &ConfigState, id: NodeId, groups: &[EditedGroup]) -> Vec<ResourceFinding> {
    let node = &api.node;
    let verdicts = match node.id() == Some(id) {
        true => Ok(drill_edits(&api.drills, groups).await),
        false => {
            node.call(id, peer_endpoints::DRILL_EDITS, &Vec::from_iter(groups), EDIT_TIMEOUT + PEER_MARGIN)
                .await
        }
    };
    let verdicts = verdicts.unwrap_or_else(|_| vec![EditVerdict::Unfinished; groups.len()]);
    let unfinished = verdicts.iter().filter(|verdict| **verdict == EditVerdict::Unfinished).count();
    let (name, mut is_first) = (node.members.name(id), true);
    let to_finding = |(group, verdict): (&EditedGroup, EditVerdict)| {
        let id = |resource| ResourceId { group: group.after.name.clone(), resource };
        match verdict {
            EditVerdict::Rejected(resource, error) => {
                let message = format!(
                    "group {} fails its drill on {name} with the new configuration: {error}",
                    group.after.name
                );
                Some(ResourceFinding { id: id(resource), severity: Severity::Error, message })
            }
            EditVerdict::Unfinished if std::mem::take(&mut is_first) => {
                let others =
                    if unfinished > 1 { format!(" and {} more", unfinished - 1) } else { String::new() };
                let (subject, limit) = (&group.after.name, HumanDuration(EDIT_TIMEOUT));
                let message =
                    format!("group {subject}{others} could not be drilled on {name} within {limit}");
                Some(ResourceFinding {
                    id: id(group.restarted.first()?.clone()),
                    severity: Severity::Warning,
                    message,
                })
            }
            EditVerdict::Accepted | EditVerdict::Unfinished => None,
        }
    };
    groups.iter().zip(verdicts).filter_map(to_finding).collect()
}

/// Drills new definitions for another node.
pub(in crate::http) async fn handle_edits(
    State(drills): State<Arc<Drills>>,
    _: Peer,
    Body(groups): Body<Vec<EditedGroup>>,
) -> Json<Vec<EditVerdict>> {
    Json(drill_edits(&drills, &groups).await)
}
