//! Files that resources were seen to use, and that no reading of programs and scripts finds.
//!
//! A server loads modules while it runs, and a script makes up names. A file that was seen on one node is watched on
//! all: it is in the database, and becomes a part of baselines.

use super::Observation;
use crate::{Node, RequestError, WriteError};
use file_dependencies::Root;
use model::AbsolutePath;
use model::stored::{Actor, Baseline, ClusterState, Command};
use std::collections::{BTreeMap, BTreeSet};

/// So many files of one kind of resource are kept (the database's bound).
const USES_MAX: usize = 1_024;

/// Adds the recorded files to the search for those of each subject.
pub(super) fn add_recorded_files(subjects: &mut BTreeMap<String, Vec<Root>>, state: &ClusterState) {
    for (name, roots) in subjects {
        let known = state.uses.get(name).into_iter().flat_map(|files| files.iter());
        roots.extend(known.map(|path| Root::Used(path.to_path_buf())));
    }
}

/// The subject of a resource of this type with these parameters.
///
/// # Errors
/// It is no resource, or needs no files.
fn subject_name(
    kind: &str,
    parameters: &serde_json::Map<String, serde_json::Value>,
) -> Result<String, String> {
    let resource = serde_json::json!({
        "name": "used", "type": kind, "exclusive": "none", "parameters": parameters,
    });
    let group = serde_json::json!({ "groups": [{ "name": "used", "resources": [resource] }] });
    let spec = serde_json::from_value(group).map_err(|error| error.to_string())?;
    let node = "any".parse().map_err(|error: model::names::InvalidName| error.to_string())?;
    let found = super::subjects::subjects_of_node(&spec, &node, std::path::Path::new("/"));
    found.resources.into_values().next().ok_or_else(|| format!("a {kind} stands on no files of its own"))
}

/// Records the files that the observer saw in use.
///
/// # Errors
/// They cannot be written now.
pub(super) async fn record_observed(node: &Node, seen: &Observation) -> Result<(), WriteError> {
    for (subject, files) in &seen.used {
        record(node, Actor::Node(node.name().clone()), subject, files.clone()).await?;
    }
    Ok(())
}

/// Adds files that a resource of this type was seen to use, as far as reading does not find them. Returns its subject, and
/// how many there were.
///
/// # Errors
/// The resource or a path is malformed, no resource of the cluster has that subject, or nothing can be written now.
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
        let text = format!("no resource of this cluster stands on what `{subject}` stands on");
        RequestError::NotFound { text, next: "steadfast apply -f FILE".to_owned() }
    })?;
    let read = |path: &String| {
        path.parse::<AbsolutePath>().map_err(|error| RequestError::Invalid(error.to_string()))
    };
    let files = files.iter().map(read).collect::<Result<BTreeSet<_>, _>>()?;
    let is_news = |path: &AbsolutePath| {
        inventory::is_installed(path.as_path()) && !closure.files.contains_key(path.as_path())
    };
    let new: BTreeSet<AbsolutePath> = files.into_iter().filter(is_news).collect();
    let count = new.len();
    record(node, actor, &subject, new).await?;
    Ok((subject, count))
}

/// Adds files to those that a subject is recorded to use.
///
/// # Errors
/// It cannot be written now.
async fn record(
    node: &Node,
    actor: Actor,
    subject: &str,
    files: BTreeSet<AbsolutePath>,
) -> Result<(), WriteError> {
    let state = node.state();
    let before = state.uses.get(subject);
    let mut all: BTreeSet<AbsolutePath> = before.map(|files| (**files).clone()).unwrap_or_default();
    let count = all.len();
    all.extend(files);
    if all.len() > USES_MAX {
        // Only former versions had these files.
        all.retain(|path| path.as_path().exists());
        all = all.into_iter().take(USES_MAX).collect();
    }
    if before.map_or(all.is_empty(), |before| **before == all) || all.len() == count {
        return Ok(());
    }
    node.write(actor, Command::RecordUse { subject: subject.to_owned(), files: all }).await.map(drop)
}

/// Removes the recorded files that a new baseline does not have.
pub async fn forget_missing(node: &Node, actor: &Actor, baseline: &Baseline) {
    for (subject, files) in node.state().uses.clone() {
        let there = |path: &&AbsolutePath| baseline.components.contains_key(*path);
        let left: BTreeSet<AbsolutePath> = files.iter().filter(there).cloned().collect();
        if left.len() == files.len() {
            continue;
        }
        if let Err(error) = node.write(actor.clone(), Command::RecordUse { subject, files: left }).await {
            // It is looked for in vain until the next baseline.
            tracing::debug!(%error, "files that are not there any more stay recorded");
        }
    }
}
