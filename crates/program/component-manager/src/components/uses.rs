//! Records files that resources use at run time and that static analysis of programs and scripts does not find.
//!
//! Servers load modules at run time, and scripts construct file names. A file observed on one node is monitored on all
//! nodes: it is recorded in the cluster database and becomes part of later baselines.

use super::Observation;
use crate::{Node, RequestError, WriteError};
use file_dependencies::Root;
use model::AbsolutePath;
use model::stored::{Actor, Baseline, ClusterState, Command};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of recorded files per subject, which is the limit of the cluster database.
const USES_MAX: usize = 1_024;

/// Adds the recorded files to the search roots of each subject.
pub(super) fn add_recorded_files(subjects: &mut BTreeMap<String, Vec<Root>>, state: &ClusterState) {
    for (name, roots) in subjects {
        let known = state.uses.get(name).into_iter().flat_map(|files| files.iter());
        roots.extend(known.map(|path| Root::Used(path.to_path_buf())));
    }
}

/// The subject of a resource of this type with these parameters.
fn subject_name(
    kind: &str,
    parameters: &serde_json::Map<String, serde_json::Value>,
) -> Result<String, String> {
    let resource = serde_json::json!({
        "name": "used", "type": kind, "exclusive": "none", "parameters": parameters,
    });
    let group = serde_json::json!({ "groups": [{ "name": "used", "resources": [resource] }] });
    let spec = serde_json::from_value(group).map_err(|error| error.to_string())?;
    let state = ClusterState { spec, ..ClusterState::default() };
    let node = "any".parse().map_err(|error: model::names::ParseNameError| error.to_string())?;
    let found = super::subjects::subjects_of_node(&state, &node, std::path::Path::new("/"));
    found.resources.into_values().next().ok_or_else(|| format!("type {kind} has no file dependencies"))
}

/// Records the files that the observer saw in use.
pub(super) async fn record_observed(node: &Node, observation: &Observation) -> Result<(), WriteError> {
    for (subject, files) in &observation.used {
        record_files(node, Actor::Node(node.name().clone()), subject, files.clone()).await?;
    }
    Ok(())
}

/// Records files that a resource of this type was observed to use, except those that are already known dependencies.
/// Returns the subject and the number of new files.
pub async fn add_used_files(
    node: &Node,
    actor: Actor,
    kind: &str,
    parameters: &serde_json::Map<String, serde_json::Value>,
    files: &[String],
) -> Result<(String, usize), RequestError> {
    let subject = subject_name(kind, parameters).map_err(RequestError::Invalid)?;
    let known = node.components.observation();
    let closure = known.as_ref().and_then(|known| known.closures.get(&subject)).ok_or_else(|| {
        let text = format!("no resource in this cluster has the same dependencies as `{subject}`");
        RequestError::NotFound { text, next: "steadfast apply -f FILE".to_owned() }
    })?;
    let read = |path: &String| {
        path.parse::<AbsolutePath>().map_err(|error| RequestError::Invalid(error.to_string()))
    };
    let files = files.iter().map(read).collect::<Result<BTreeSet<_>, _>>()?;
    let is_new = |path: &AbsolutePath| {
        inventory::is_installed(path.as_path()) && !closure.files.contains_key(path.as_path())
    };
    let new: BTreeSet<AbsolutePath> = files.into_iter().filter(is_new).collect();
    let count = new.len();
    record_files(node, actor, &subject, new).await?;
    Ok((subject, count))
}

/// Adds files to those that a subject is recorded to use.
async fn record_files(
    node: &Node,
    actor: Actor,
    subject: &str,
    files: BTreeSet<AbsolutePath>,
) -> Result<(), WriteError> {
    let state = node.state().map_err(|closed| WriteError(closed.0))?;
    let before = state.uses.get(subject);
    let mut all: BTreeSet<AbsolutePath> = before.map(|files| (**files).clone()).unwrap_or_default();
    let count = all.len();
    all.extend(files);
    if all.len() > USES_MAX {
        // Drop files that existed only in earlier versions.
        all.retain(|path| path.as_path().exists());
        all = all.into_iter().take(USES_MAX).collect();
    }
    if before.map_or(all.is_empty(), |before| **before == all) || all.len() == count {
        return Ok(());
    }
    node.write(actor, Command::RecordUse { subject: subject.to_owned(), files: all }).await.map(drop)
}

/// Removes the recorded files that a new baseline does not have.
pub async fn remove_obsolete_uses(node: &Node, actor: &Actor, baseline: &Baseline) {
    let Ok(state) = node.state() else { return };
    for (subject, files) in state.uses.clone() {
        let is_in_baseline = |path: &&AbsolutePath| baseline.components.contains_key(*path);
        let left: BTreeSet<AbsolutePath> = files.iter().filter(is_in_baseline).cloned().collect();
        if left.len() == files.len() {
            continue;
        }
        if let Err(error) = node.write(actor.clone(), Command::RecordUse { subject, files: left }).await {
            // Harmless: the files are searched for unnecessarily until the next baseline.
            tracing::debug!(%error, "could not remove the records of files that no longer exist");
        }
    }
}
