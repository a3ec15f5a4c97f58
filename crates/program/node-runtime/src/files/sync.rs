//! Keeps this node at the current version of each group's files, and reports its version and its drift.

use super::requests::StepResult;
use super::services::Services;
use super::{GroupFiles, is_frozen};
use crate::local_files::{LocalGroup, OpenGroup, own_generation};
use crate::tasks::off_thread;
use execution::drill::ledger::is_possible_owner;
use execution::files::risks::{holding_nodes, runs_elsewhere};
use execution::files::{FileAlarm, current_version, find_alarms, list_paths, published_files};

use model::desired::{ClusterSpec, FileScope, GroupSpec};
use model::stored::{Actor, ClusterState, Command, NodeFiles};
use model::{AbsolutePath, GroupName, Moment, NodeId, RequestId};
use node_data::clock;
use planner::State;
use rustix::fs::{Access, AtFlags, CWD, accessat, statvfs};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the database is checked for a version that this node lacks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The interval at which the files are compared.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);

/// Drift is reported by the second scan that finds it, so that a hook can begin to publish it first.
const DRIFT_DELAY: Duration = Duration::from_secs(4);

/// How long a path may stay unpublished, or a certificate near its expiry, before an event is logged.
const EVENT_DELAY: Duration = Duration::from_secs(60);

/// The maximum length of a problem in the database, in characters.
const PROBLEM_CHARS_MAX: usize = 400;

/// The treatment of unpublished changes if the node has the current version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Drift {
    Keep,
    Replace,
}

/// Never returns.
pub(crate) async fn run(files: Arc<GroupFiles>) {
    let (node, mut known): (_, (Arc<ClusterSpec>, Vec<GroupSpec>)) = (&files.node, Default::default());
    let (mut alarms, mut next_scan, mut owners) = (BTreeMap::new(), Moment::default(), Vec::new());
    loop {
        match known.1.is_empty() {
            true => node.idle.next_poll_or(2 * POLL_INTERVAL, SCAN_INTERVAL).await,
            false => node.idle.next_poll(POLL_INTERVAL).await,
        }
        let Ok(state) = node.runtime_state() else { continue };
        if !Arc::ptr_eq(&known.0, &state.spec) {
            known = (
                state.spec.clone(),
                state.spec.groups.iter().filter(|it| !it.policy.files.is_empty()).cloned().collect(),
            );
        }
        let latest: Vec<_> = known.1.iter().flat_map(|spec| holding_nodes(&state, spec)).collect();
        let has_moved = std::mem::replace(&mut owners, latest) != owners;
        let is_scan = (has_moved || next_scan <= clock::moment()) && !known.1.is_empty();
        if is_scan {
            next_scan = clock::moment().plus(SCAN_INTERVAL);
            log_lasting_alarms(&files, &mut alarms);
        }
        for spec in known.1.iter().filter(|_| node.quorum().has) {
            let local = files.local.group(&spec.name);
            if (is_scan || node.id().is_some_and(|me| is_behind(&state, spec, me)))
                && let Ok(activity) = local.activity.clone().try_lock_owned()
            {
                let (files, spec) = (files.clone(), spec.clone());
                scheduling::spawn(async move {
                    // The node's report has the error.
                    drop((synchronize(&files, &local, &spec, Drift::Keep).await, activity));
                });
            }
        }
    }
}

/// Whether the node has yet to report on the current version. After a problem, the scans repeat the attempt.
fn is_behind(state: &ClusterState, spec: &GroupSpec, me: NodeId) -> bool {
    let report = state.files.get(&spec.name).and_then(|record| record.nodes.get(&me));
    published_files(state, spec).is_some()
        && is_possible_owner(state, spec, me)
        && report.is_none_or(|it| it.version != current_version(state, &spec.name) && it.problem.is_none())
}

/// On the leader, logs each alarm once that no node's report announces. `since` is `None` for those that were logged.
fn log_lasting_alarms(files: &GroupFiles, since: &mut BTreeMap<(GroupName, FileAlarm), Option<Moment>>) {
    let (node, Ok(state), now) = (&files.node, files.node.state(), clock::moment()) else { return };
    let alarms = if node.is_leader() { find_alarms(&state, clock::wall()) } else { Vec::new() };
    let keys = alarms.into_iter().map(|(group, alarm)| (group.clone(), alarm));
    *since = keys
        .map(|key| (since.get(&key).copied().unwrap_or(Some(now)), key))
        .map(|(at, key)| (key, at))
        .collect();
    for ((group, alarm), began) in since {
        let group = group.clone();
        match (began.take_if(|began| now.since(*began) >= EVENT_DELAY), alarm.clone()) {
            (Some(_), FileAlarm::Unpublished(paths)) => {
                node.log.raise(events::FilesUnpublished { group, paths });
            }
            (Some(_), FileAlarm::Expiry(certificate)) => {
                node.log.raise(events::PublishedCertificateExpiring { group, certificate });
            }
            _ => {}
        }
    }
}

/// As [`synchronize`], after any that is in progress, and after ending the trial with this ID.
pub(super) async fn synchronize_now(
    files: &GroupFiles,
    spec: &GroupSpec,
    ended_trial: Option<RequestId>,
    drift: Drift,
) -> Result<StepResult, String> {
    let local = files.local.group(&spec.name);
    let _activity = local.activity.lock().await;
    let mut group = files.local.open(&local, spec).await;
    group.state.trial.take_if(|trial| Some(trial.id) == ended_trial);
    group.state.publishing_until = Moment::default();
    group.state.unreported.take_if(|_| ended_trial.is_none());
    drop(group);
    let reloads = synchronize(files, &local, spec, drift).await?;
    let mut group = files.local.open(&local, spec).await;
    let mut result = take_installation(files, spec, &mut group);
    if drift == Drift::Replace {
        // These edits were discarded on purpose, so the next publication does not mention them.
        group.state.last_saved.clear();
    }
    result.actions.extend(reloads);
    Ok(result)
}

/// Describes the last installation once. A poll or a takeover may have made it before the coordinator's request arrived.
fn take_installation(files: &GroupFiles, spec: &GroupSpec, group: &mut OpenGroup<'_>) -> StepResult {
    let Some(installed) = group.state.unreported.take() else { return StepResult::default() };
    let warnings =
        installed.saved.iter().map(|saved| files.local.describe_saved(&spec.name, saved)).collect();
    StepResult { actions: vec!["installed".to_owned()], warnings, ..StepResult::default() }
}

/// Installs the files that the node must have, reloads the services, and reports. Returns the reloads. The caller
/// holds the group's `activity`.
pub(super) async fn synchronize(
    files: &GroupFiles,
    local: &LocalGroup,
    spec: &GroupSpec,
    drift: Drift,
) -> Result<Vec<String>, String> {
    let (node, state) = (&files.node, files.node.runtime_state()?);
    let noted = note_other_owner(files, local, spec).await;
    let is_owner = own_generation(node, &state, &spec.name).is_some();
    if !is_owner && !node.id().is_some_and(|me| is_possible_owner(&state, spec, me)) {
        return noted.map(|()| Vec::new());
    }
    if files.local.open(local, spec).await.has_open_trial() {
        return if drift == Drift::Keep {
            Ok(Vec::new())
        } else {
            Err("a publication is in progress".to_owned())
        };
    }
    // Every error must reach the report, or the previous report would keep the node a successor.
    let result = async {
        noted?;
        install_wanted(files, local, spec, drift).await?;
        reload_if_due(files, local, spec).await
    };
    let result = result.await;
    report_state(files, local, spec, result.as_ref().err()).await;
    result
}

/// Once the group runs on another node, the next start on this one is a takeover.
async fn note_other_owner(files: &GroupFiles, local: &LocalGroup, spec: &GroupSpec) -> Result<(), String> {
    let node = &files.node;
    let is_standby = || {
        node.id().zip(node.runtime_state().ok()).is_some_and(|(me, state)| runs_elsewhere(&state, spec, me))
    };
    if is_standby() && files.local.open(local, spec).await.is_last_owner().await? {
        // After a restart, this node's database may still show an earlier owner.
        node.read_barrier().await.map_err(|problem| problem.message)?;
        let group = files.local.open(local, spec).await;
        if is_standby() {
            group.set_last_owner(false).await?;
        }
    }
    Ok(())
}

pub(super) async fn install_wanted(
    files: &GroupFiles,
    local: &LocalGroup,
    spec: &GroupSpec,
    drift: Drift,
) -> Result<(), String> {
    let mut is_confirmed = false;
    loop {
        let mut group = files.local.open(local, spec).await;
        let Some(wanted) = group.wanted_files().await? else {
            group.state.managed = Some(FileScope::default());
            return Ok(());
        };
        // A standby may have installed the same archive before its paths were unlisted, and changed.
        let is_widened =
            group.state.managed.as_ref().is_some_and(|it| wanted.scope.roots_outside(it).next().is_some());
        if !group.has(&wanted).await?
            || is_widened && !group.is_last_owner().await?
            || drift == Drift::Replace
                && (!group.find_drift(&wanted).await?.is_empty()
                    || read_reload_problem(&group).await.is_some())
        {
            // This node's database may lag behind the files that it has installed, as after a restart or a trial.
            if !std::mem::replace(&mut is_confirmed, true) {
                drop(group);
                files.node.read_barrier().await.map_err(|problem| problem.message)?;
                continue;
            }
            if !group.install_if_still_wanted(&wanted, || files.running.may_use_files(spec)).await? {
                continue;
            }
        }
        group.state.managed = Some(wanted.scope);
        return group.reload_systemd_if_due().await;
    }
}

async fn reload_if_due(
    files: &GroupFiles,
    local: &LocalGroup,
    spec: &GroupSpec,
) -> Result<Vec<String>, String> {
    let (mut group, state) = (files.local.open(local, spec).await, files.node.runtime_state()?);
    let states = files.running.resource_states(&spec.name);
    if states.is_empty() || states.values().any(|state| *state == State::Unknown) {
        return Ok(Vec::new());
    }
    match files.running.may_use_files(spec) {
        true if own_generation(&files.node, &state, &spec.name).is_some() => {
            group.set_last_owner(true).await?;
        }
        true => {}
        false => group.mark_reloaded(None).await?,
    }
    let mut result = Ok(Vec::new());
    if group.with_installation(|installation, _| Ok(installation.needs_reload())).await? {
        if is_frozen(&state, spec) {
            return Err("the services are not reloaded while the group is unmanaged or in maintenance mode"
                .to_owned());
        }
        let installations = group.state.installations;
        drop(group);
        result = Services::find(files, spec).reload_and_check().await;
        group = files.local.open(local, spec).await;
        // Otherwise a start has installed other files, and the next scan reloads again.
        if group.state.installations == installations {
            group.mark_reloaded(result.as_ref().err().cloned()).await?;
        }
    }
    group
        .with_installation(|it, _| if it.fallback().is_some() { it.drop_fallback() } else { Ok(()) })
        .await?;
    result
}

async fn read_reload_problem(group: &OpenGroup<'_>) -> Option<String> {
    group.with_installation(|installation, _| Ok(installation.reload_problem().cloned())).await.ok()?
}

/// The error that a replacement of `path` would have because it is immutable, or its file system is read-only or full.
/// It writes nothing, because the scans of an idle node must cause no flush.
fn find_write_error(path: &Path) -> Option<Errno> {
    let check =
        |path: &Path| accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS | AtFlags::SYMLINK_NOFOLLOW);
    let access = path.ancestors().map(check).find(|result| *result != Err(Errno::NOENT))?;
    if let Err(error @ (Errno::ROFS | Errno::PERM)) = access {
        return Some(error);
    }
    let space = path.ancestors().skip(1).find_map(|directory| statvfs(directory).ok())?;
    // A file system without a limit reports a total of 0.
    let is_full = (space.f_blocks > 0 && space.f_bavail == 0) || (space.f_files > 0 && space.f_favail == 0);
    is_full.then_some(Errno::NOSPC)
}

/// The reason why a takeover could not replace the `drift` of a standby, which is then no successor.
async fn find_takeover_obstacle(drift: Result<Vec<AbsolutePath>, String>) -> Option<String> {
    let describe_unwritable = |path: &AbsolutePath| {
        let error = find_write_error(path.as_path())?;
        Some(format!("the unpublished change of {path} cannot be replaced: {error}"))
    };
    match drift {
        Ok(paths) if paths.is_empty() => None,
        Ok(paths) => off_thread(move || paths.iter().find_map(describe_unwritable)).await,
        Err(why) => Some(format!("the files cannot be compared: {why}")),
    }
}

async fn report_state(files: &GroupFiles, local: &LocalGroup, spec: &GroupSpec, error: Option<&String>) {
    let (node, mut group) = (&files.node, files.local.open(local, spec).await);
    let Ok(state) = node.runtime_state() else { return };
    let Some((me, published)) = node.id().zip(published_files(&state, spec)) else { return };
    let known = state.files.get(&spec.name).and_then(|record| record.nodes.get(&me));
    let mut report =
        NodeFiles { problem: error.cloned().or(read_reload_problem(&group).await), ..NodeFiles::default() };
    if group.has(&published).await == Ok(true) {
        report.version = current_version(&state, &spec.name);
        let found = group.find_drift(&published).await;
        let drift = match &found {
            Ok(paths) => Some(list_paths(paths)).filter(|paths| !paths.is_empty()),
            Err(why) => Some(format!("(unknown: {why})")),
        };
        let now = clock::moment();
        group.state.drift_since = drift.as_ref().map(|_| group.state.drift_since.unwrap_or(now));
        let is_lasting = group.state.drift_since.is_some_and(|since| now.since(since) >= DRIFT_DELAY)
            && now >= group.state.publishing_until;
        report.drift = drift.filter(|_| is_lasting || known.is_some_and(|known| known.drift.is_some()));
        if (is_lasting || known.is_none_or(|known| known.version != report.version))
            && group.is_last_owner().await != Ok(true)
            && let Some(problem) = find_takeover_obstacle(found).await
        {
            report = NodeFiles { problem: Some(problem), ..NodeFiles::default() };
        }
    }
    drop(group);
    for text in [&mut report.drift, &mut report.problem].into_iter().flatten() {
        *text = text.chars().take(PROBLEM_CHARS_MAX).collect();
    }
    if known != Some(&report) {
        let group = node.runtime_names().configured_group(&spec.name).clone();
        // The next scan repeats a write that fails.
        if let Ok(written) = node
            .write(Actor::Node(node.name().clone()), Command::ReportFiles { group, node: me, report })
            .await
        {
            node.catch_up(written.revision).await;
        }
    }
}
