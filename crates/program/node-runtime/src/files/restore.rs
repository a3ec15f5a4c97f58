//! Restores the unpublished files that an installation has replaced on this node.

use super::requests::{IN_PROGRESS, StepResult};
use super::{GroupFiles, sync};
use execution::drill::ledger::is_possible_owner;
use execution::files::list_paths;
use model::desired::GroupSpec;

/// Restores the copies with this name, or else the newest, and reloads the services.
pub(super) async fn restore_local(
    files: &GroupFiles,
    spec: &GroupSpec,
    name: Option<String>,
) -> Result<StepResult, String> {
    let state = files.node.runtime_state()?;
    if !files.node.id().is_some_and(|me| is_possible_owner(&state, spec, me)) {
        return Err("the group's files are not installed, because the node is no possible owner".to_owned());
    }
    let local = files.local.group(&spec.name);
    let _activity = local.activity.lock().await;
    if files.local.open(&local, spec).await.has_open_trial() {
        return Err(IN_PROGRESS.to_owned());
    }
    // A version that is due would replace the files again.
    sync::install_wanted(files, &local, spec, sync::Drift::Keep).await?;
    let name = select_copies(files, spec, name).await?;
    let mut group = files.local.open(&local, spec).await;
    let no_starts = group.exclude_starts().await;
    if files.node.runtime_state()?.spec.group(&spec.name).map(GroupSpec::file_scope)
        != Some(spec.file_scope())
    {
        return Err("the group's `files` were changed in the meantime".to_owned());
    }
    let restored = group.restore_copies(&no_starts, files.local.edits_dir().join(&name)).await?;
    group.complete_change(&no_starts, || files.running.may_use_files(spec)).await?;
    drop((no_starts, group));
    if restored.paths.is_empty() {
        return Ok(StepResult::default());
    }
    let done = format!("restored {} from {name}", list_paths(&restored.paths));
    let warnings: Vec<_> =
        restored.saved.iter().map(|it| files.local.describe_saved(&spec.name, it)).collect();
    match sync::synchronize(files, &local, spec, sync::Drift::Keep).await {
        Ok(reloads) => {
            Ok(StepResult { actions: [vec![done], reloads].concat(), warnings, ..StepResult::default() })
        }
        Err(why) => Err([vec![format!("{done}, but {why}")], warnings].concat().join("; ")),
    }
}

/// Only a name from the list is accepted, so that a request cannot name another directory.
async fn select_copies(files: &GroupFiles, spec: &GroupSpec, name: Option<String>) -> Result<String, String> {
    let (edits, scope) = (files.local.edits_dir(), spec.file_scope());
    let names = files.local.with_store(move |_| group_files::list_saved_copies(&edits, &scope)).await?;
    match (name, names.first()) {
        (_, None) => Err(format!("{} has no copies that can be restored", files.local.edits_dir().display())),
        (None, Some(newest)) => Ok(newest.clone()),
        (Some(name), _) if names.contains(&name) => Ok(name),
        (Some(name), _) => {
            Err(format!("no copies are named {name:?}; the newest are {}", list_paths(&names)))
        }
    }
}
