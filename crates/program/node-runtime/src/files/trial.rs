//! Runs a group with new files on its owner. The standbys keep the current version meanwhile, so that a failover has
//! files that are known to work.

use super::GroupFiles;
use super::comparison::compare_local;
use super::requests::{IN_PROGRESS, StepResult};
use super::services::Services;
use super::sync::{self, Drift};
use crate::local_files::{LocalGroup, OpenGroup};
use execution::files::{Trial, current_version, list_paths, published_files};
use model::NodeId;
use model::desired::{GroupSpec, OnFail};
use model::stored::{Actor, Command, FileSet};
use node_data::clock;

/// Installs the files, reloads the services and checks them. After a failure, the previous files are in effect again.
/// With `refuses_risks`, nothing is installed if the comparison with this node's files finds any.
pub(super) async fn run_trial(
    files: &GroupFiles,
    spec: &GroupSpec,
    trial: Trial,
    refuses_risks: bool,
    source: Option<NodeId>,
) -> Result<StepResult, String> {
    let local = files.local.group(&spec.name);
    let _activity = local.activity.lock().await;
    let (mut group, new) = (files.local.open(&local, spec).await, trial.files.clone());
    let no_starts = group.prepare_installation(&new).await?;
    check_reason(files, &mut group, spec, &trial)?;
    if refuses_risks {
        let risks = compare_local(files, &group, spec, &new, source, false).await?.risks;
        if !risks.is_empty() {
            return Err(format!("the files have changed during the publication: {}", risks.join("; ")));
        }
    }
    keep_fallback(files, &group, spec).await?;
    let is_source = group.is_source_of(&new, source);
    let installed = group.begin_trial(no_starts, trial, source, || files.running.may_use_files(spec)).await;
    let (services, installations) = (Services::find(files, spec), group.state.installations);
    let replaced: Vec<_> =
        group.state.last_saved.iter().map(|it| files.local.describe_saved(&spec.name, it)).collect();
    let later_changes = if is_source { describe_later_changes(&group, &new).await } else { None };
    drop(group);
    let result = async {
        installed?;
        let warnings =
            replaced.iter().cloned().chain(later_changes).chain(services.describe_untried()).collect();
        let actions = services.reload_and_check().await?;
        let mut group = files.local.open(&local, spec).await;
        if !group.has_open_trial() || group.state.installations != installations {
            return Err("the trial was interrupted".to_owned());
        }
        group.mark_reloaded(None).await?;
        Ok::<_, String>(StepResult { actions, warnings, ..StepResult::default() })
    };
    match result.await {
        Ok(result) => Ok(result),
        Err(why) => Err(format!("{why}; {}", undo_trial(files, &local, spec, &services, replaced).await)),
    }
}

/// Checks that the files can still be committed.
fn check_reason(
    files: &GroupFiles,
    group: &mut OpenGroup<'_>,
    spec: &GroupSpec,
    trial: &Trial,
) -> Result<(), String> {
    let state = files.node.runtime_state()?;
    let version = current_version(&state, &spec.name);
    if group.has_open_trial() || version != trial.base_version {
        return Err(format!("{IN_PROGRESS}, or has just ended"));
    }
    if !trial.is_open(clock::moment(), version, files.node.is_up(trial.coordinator)) {
        return Err("the publication has timed out, or its coordinator is down".to_owned());
    }
    let allows_trial = |spec: &GroupSpec| {
        !super::is_frozen(&state, spec)
            && trial.files.scope.roots_outside(&spec.file_scope()).next().is_none()
    };
    match state.spec.group(&spec.name).is_some_and(allows_trial) {
        true => Ok(()),
        false => Err("the group's `files` or its maintenance mode were changed in the meantime".to_owned()),
    }
}

/// Stores the node's own files in the paths that have no version.
async fn keep_fallback(files: &GroupFiles, group: &OpenGroup<'_>, spec: &GroupSpec) -> Result<(), String> {
    let (scope, published) = (spec.file_scope(), published_files(&*files.node.runtime_state()?, spec));
    if published.as_ref().is_some_and(|published| published.scope == scope) {
        return Ok(());
    }
    let keep = group.with_installation(move |installation, store| {
        // The archive may have paths that were unlisted for a time. Without it, the node's own files are stored.
        let load = |set: FileSet| {
            Some(group_files::load_archive(store, &set.archive).ok()?.restricted_to(&set.scope))
        };
        let part = published.and_then(load).map(|part| group_files::store_archive(store, &part.encode()?));
        installation.keep_fallback(store, &scope, part.transpose()?)
    });
    keep.await
}

async fn describe_later_changes(group: &OpenGroup<'_>, captured: &FileSet) -> Option<String> {
    match group.find_drift(captured).await {
        Ok(paths) if paths.is_empty() => None,
        Ok(paths) => Some(format!(
            "changes that were made during the publication remain unpublished: {}",
            list_paths(paths)
        )),
        Err(why) => Some(format!("the files cannot be checked for later changes: {why}")),
    }
}

/// Returns to the files from before the trial, and describes the result. The caller holds the group's `activity`.
async fn undo_trial(
    files: &GroupFiles,
    local: &LocalGroup,
    spec: &GroupSpec,
    services: &Services<'_>,
    replaced: Vec<String>,
) -> String {
    files.local.open(local, spec).await.state.trial = None;
    let restored = sync::synchronize(files, local, spec, Drift::Keep).await;
    if services.has_only_new_failures() {
        forgive_failures(files, spec).await;
    }
    let mut clauses = match restored {
        Ok(_) => vec!["the node has its previous files again".to_owned()],
        Err(error) => [format!("and with the previous files, {error}")].into_iter().chain(replaced).collect(),
    };
    let installed = files.local.open(local, spec).await.state.unreported.take();
    clauses.extend(installed.into_iter().flat_map(|installed| installed.saved).map(|saved| {
        let copies = files.local.describe_copies(&spec.name, &saved);
        format!("the rejected contents of {} are kept in {copies}", list_paths(&saved.paths))
    }));
    clauses.join("; ")
}

/// The failures were those of the files, and must not keep the group off this node.
async fn forgive_failures(files: &GroupFiles, spec: &GroupSpec) {
    let node = &files.node;
    if spec.resources.iter().any(|resource| matches!(resource.policy.on_fail, OnFail::Stop | OnFail::Block)) {
        return;
    }
    let group = node.runtime_names().configured_group(&spec.name).clone();
    let command = Command::ClearFailures { group, resource: None, node: node.id() };
    if let Err(error) = node.write(Actor::Node(node.name().clone()), command).await {
        tracing::warn!(%error, "could not clear the failures that rejected files have caused");
    }
}
