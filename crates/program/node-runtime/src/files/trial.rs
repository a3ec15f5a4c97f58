//! Runs a group with new files on its owner. The standbys keep the current version meanwhile, so that a failover has
//! files that are known to work.

use super::GroupFiles;
use super::requests::StepResult;
use super::services::Services;
use super::sync::{self, Drift, describe_saved};
use crate::local_files::LocalGroup;
use execution::files::{Trial, current_version, list_paths, published_files};
use model::desired::{GroupSpec, OnFail};
use model::stored::{Actor, Command};

/// Installs the files, reloads the services and checks them. After a failure, the previous files are in effect again.
pub(super) async fn run_trial(
    files: &GroupFiles,
    spec: &GroupSpec,
    trial: Trial,
) -> Result<StepResult, String> {
    let local = files.local.group(&spec.name);
    let _activity = local.activity.lock().await;
    let (mut group, state) = (files.local.open(&local, spec).await, files.node.runtime_state());
    if group.has_open_trial() || current_version(&state, &spec.name) != trial.base_version {
        return Err("another publication is in progress, or has just ended".to_owned());
    }
    let (scope, published) = (spec.file_scope(), published_files(&state, spec));
    if super::is_frozen(&state, spec) || trial.files.scope.roots_outside(&scope).next().is_some() {
        return Err("the group's `files` or its maintenance mode were changed in the meantime".to_owned());
    }
    if published.as_ref().is_none_or(|published| published.scope != scope) {
        let archive = published.map(|published| published.archive);
        group
            .with_installation(move |installation, store| installation.keep_fallback(store, &scope, archive))
            .await?;
    }
    let new = group.state.trial.insert(trial).files.clone();
    let installed = group.install(&new, || files.running.may_use_files(spec)).await;
    let (services, installations) = (Services::find(files, spec), group.state.installations);
    drop(group);
    let replaced = installed.as_ref().ok().and_then(Option::as_ref).map(describe_saved);
    let result = async {
        installed?;
        let warnings = replaced.iter().cloned().chain(services.describe_untried()).collect();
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
        Err(why) => {
            let undone = undo_trial(files, &local, spec, &services).await;
            Err([why, undone].into_iter().chain(replaced).collect::<Vec<_>>().join("; "))
        }
    }
}

/// Returns to the current version, and describes the result. The caller holds the group's `activity`.
async fn undo_trial(
    files: &GroupFiles,
    local: &LocalGroup,
    spec: &GroupSpec,
    services: &Services<'_>,
) -> String {
    files.local.open(local, spec).await.state.trial = None;
    let restored = sync::synchronize(files, local, spec, Drift::Keep).await;
    if services.has_only_new_failures() {
        forgive_failures(files, spec).await;
    }
    let result = match restored {
        Ok(_) => "the node has its previous files again".to_owned(),
        Err(error) => format!("and with the previous files, {error}"),
    };
    let installed = files.local.open(local, spec).await.state.unreported.take();
    let Some(saved) = installed.and_then(|installed| installed.saved) else { return result };
    format!(
        "{result}; the rejected contents of {} are kept in {}",
        list_paths(&saved.paths),
        saved.directory.display()
    )
}

/// The failures were those of the files, and must not keep the group off this node.
async fn forgive_failures(files: &GroupFiles, spec: &GroupSpec) {
    let node = &files.node;
    if spec.resources.iter().any(|resource| matches!(resource.policy.on_fail, OnFail::Stop | OnFail::Block)) {
        return;
    }
    let group = node.state().runtime_names.configured_group(&spec.name).clone();
    let command = Command::ClearFailures { group, resource: None, node: node.id() };
    if let Err(error) = node.write(Actor::Node(node.name().clone()), command).await {
        tracing::warn!(%error, "could not clear the failures that rejected files have caused");
    }
}
