//! The steps that a coordinator asks of a node, which may be itself.

use super::{GroupFiles, comparison, conflict, group_with_files, restore, sync, trial};
use crate::drills::files::drill_files;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use api::{Problem, ProblemKind};
use execution::drill::ledger::is_possible_owner;
use execution::files::{current_version, published_files};
use group_files::Accounts;
use model::desired::GroupSpec;
use model::stored::FileSet;
use model::{ContentHash, GroupName, NodeId, RequestId, Revision};
use peer_network::CallError;
use resource_api::drill::DrillFiles;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Runs a step. Since protocol 4.
pub const FILE_STEP: PeerEndpoint<Peer, StepRequest, StepResult> = PeerEndpoint::new("/peer/v1/file-step");

/// The timeout of a step that only reads, transfers and writes files.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout of a step that waits for services: their restart, and another with the previous files.
pub(super) const SERVICE_TIMEOUT: Duration = Duration::from_secs(600);

/// The error of a step on a node that has the trial of another publication begins with these words. Since protocol 4.
pub(super) const IN_PROGRESS: &str = "another publication is in progress";

/// How long a step waits for that publication.
const IN_PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A step for a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StepRequest {
    /// The runtime name.
    group: GroupName,
    /// The node first applies the database up to this revision.
    revision: Revision,
    step: Step,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Step {
    /// Store the node's files as an archive.
    Capture,
    /// Compare the node's files with the current version.
    Diff,
    /// Store an archive, and check that it can be installed.
    Prepare(ContentHash),
    /// Drill the group with these files.
    Drill(FileSet),
    /// Run the group with these files until they are published, or the trial ends.
    Try {
        id: RequestId,
        files: FileSet,
        base_version: u64,
        coordinator: NodeId,
        /// Repeat [`Step::Compare`] first, and fail if it finds a risk. Since protocol 5.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        refuses_risks: bool,
        /// The node on which this publication has captured exactly these files. Since protocol 5.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        source: Option<NodeId>,
    },
    /// End this trial, and install the current version now.
    Finish(RequestId),
    /// Replace unpublished changes.
    Reset,
    /// Compare the node's files with these. Since protocol 5.
    Compare {
        files: FileSet,
        with_diff: bool,
        /// The node on which this publication has captured exactly these files.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        source: Option<NodeId>,
    },
    /// Restore the saved copies with this name, or else the newest. Since protocol 5.
    Restore { copy: Option<String> },
}

/// The result of a step. Each step fills the fields that concern it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StepResult {
    /// The actions of the node, as clauses.
    pub(super) actions: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) captured: Option<ContentHash>,
    pub(super) diff: String,
    /// The links to unlisted paths that do not exist on the node, with their targets.
    pub(super) dangling_links: BTreeMap<String, String>,
    /// The effects on the node that would lose contents or break the service. Since protocol 5.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) risks: Vec<String>,
    /// The group has run on this node last. Since protocol 5.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_last_owner: bool,
}

/// Runs a step on a node. `group` is the runtime name, which a rename leaves unchanged. A node that does not respond is `Unavailable`.
/// While the node has the trial of another publication, the step waits, unless that has made it obsolete.
pub(super) async fn request_step(
    files: &Arc<GroupFiles>,
    on: NodeId,
    group: &GroupName,
    step: Step,
) -> Result<StepResult, Problem> {
    let deadline = tokio::time::Instant::now() + IN_PROGRESS_TIMEOUT;
    loop {
        let result = send_step(files, on, group, step.clone()).await;
        let version = current_version(&*files.node.runtime_state()?, group);
        if !result.as_ref().is_err_and(|problem| problem.message.starts_with(IN_PROGRESS))
            || matches!(step, Step::Try { base_version, .. } if base_version != version)
            || tokio::time::Instant::now() >= deadline
        {
            return result;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn send_step(
    files: &Arc<GroupFiles>,
    on: NodeId,
    group: &GroupName,
    step: Step,
) -> Result<StepResult, Problem> {
    let (node, state) = (&files.node, files.node.state()?);
    let is_transfer = matches!(step, Step::Capture | Step::Diff | Step::Prepare(_));
    let request = StepRequest { group: group.clone(), revision: state.revision, step };
    if node.id() == Some(on) {
        return run_step(files.clone(), request).await;
    }
    let unavailable = |why: String| Problem::new(ProblemKind::Unavailable, why);
    // A node that has lost its power closes no connection.
    let lost = async {
        while node.is_up(on) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        response = node.call(on, FILE_STEP, &request, if is_transfer { TRANSFER_TIMEOUT } else { SERVICE_TIMEOUT }) => {
            response.map_err(|error| match error {
                CallError::Refused(problem) => problem,
                error => unavailable(format!("the node did not respond: {error}")),
            })
        }
        () = lost => Err(unavailable("the node is down".to_owned())),
    }
}

/// Runs a step on several nodes concurrently.
pub(super) async fn request_steps(
    files: &Arc<GroupFiles>,
    nodes: &[NodeId],
    group: &GroupName,
    step: &Step,
) -> Vec<(NodeId, Result<StepResult, Problem>)> {
    let request = async |id: &NodeId| (*id, request_step(files, *id, group, step.clone()).await);
    futures::future::join_all(nodes.iter().map(request).collect::<Vec<_>>()).await
}

/// Runs a step on this node. It continues if the caller goes away.
pub async fn run_step(files: Arc<GroupFiles>, request: StepRequest) -> Result<StepResult, Problem> {
    let task = scheduling::spawn(async move {
        files.node.catch_up(request.revision).await;
        let state = files.node.runtime_state()?;
        if state.revision < request.revision {
            return Err(Problem::new(
                ProblemKind::Unavailable,
                "the node has not caught up with the cluster database",
            ));
        }
        let group = group_with_files(&state, &request.group)?;
        dispatch_step(&files, group, request.step).await.map_err(conflict)
    });
    task.await.map_err(|error| crate::problems::internal("a step of the publication failed", &error))?
}

async fn dispatch_step(files: &GroupFiles, group: &GroupSpec, step: Step) -> Result<StepResult, String> {
    match step {
        Step::Capture => capture_files(files, group).await,
        Step::Diff => diff_node(files, group).await,
        Step::Prepare(archive) => prepare_archive(files, group, archive).await,
        Step::Drill(new) => drill_archive(files, group, new).await,
        Step::Try { id, files: new, base_version, coordinator, refuses_risks, source } => {
            let deadline = node_data::clock::moment().plus(SERVICE_TIMEOUT);
            trial::run_trial(
                files,
                group,
                execution::files::Trial { id, files: new, base_version, coordinator, deadline },
                refuses_risks,
                source,
            )
            .await
        }
        Step::Finish(id) => sync::synchronize_now(files, group, Some(id), sync::Drift::Keep).await,
        Step::Reset => sync::synchronize_now(files, group, None, sync::Drift::Replace).await,
        Step::Compare { files: new, with_diff, source } => {
            comparison::run_comparison(files, group, &new, source, with_diff).await
        }
        Step::Restore { copy } => restore::restore_local(files, group, copy).await,
    }
}

async fn capture_files(files: &GroupFiles, group: &GroupSpec) -> Result<StepResult, String> {
    let (local, scope) = (files.local.group(&group.name), group.file_scope());
    files.local.check_scope(&scope)?;
    let _activity = local.activity.lock().await;
    let mut open = files.local.open(&local, group).await;
    if open.state.trial.is_some() {
        return Err(IN_PROGRESS.to_owned());
    }
    open.state.publishing_until = node_data::clock::moment().plus(TRANSFER_TIMEOUT);
    let capture =
        move |store: &_| group_files::store_archive(store, &group_files::capture_node(&scope)?.encode()?);
    let captured = Some(files.local.with_store(capture).await?);
    open.state.captured = captured;
    let warnings =
        open.state.last_saved.iter().map(|it| files.local.describe_saved(&group.name, it)).collect();
    Ok(StepResult { captured, warnings, ..StepResult::default() })
}

async fn diff_node(files: &GroupFiles, group: &GroupSpec) -> Result<StepResult, String> {
    let Some(FileSet { archive, scope }) = published_files(&*files.node.runtime_state()?, group) else {
        return Ok(StepResult::default());
    };
    files.local.fetch_archive(archive).await?;
    let name = files.node.name().to_string();
    let render = move |store: &_| {
        let (published, own) =
            (group_files::load_archive(store, &archive)?, group_files::capture_node(&scope)?);
        Ok(group_files::render_diff(&published, &own, &scope, ["published", &name]))
    };
    Ok(StepResult { diff: files.local.with_store(render).await?, ..StepResult::default() })
}

async fn prepare_archive(
    files: &GroupFiles,
    group: &GroupSpec,
    archive: ContentHash,
) -> Result<StepResult, String> {
    files.local.open(&files.local.group(&group.name), group).await.state.unreported = None;
    let archive = files.local.load_archive(archive).await?;
    let state = files.node.runtime_state()?;
    if !files.node.id().is_some_and(|me| is_possible_owner(&state, group, me)) {
        return Ok(StepResult::default());
    }
    files.local.check_scope(archive.scope())?;
    let check = move |_: &_| {
        Accounts::read()?.check_owners(&archive)?;
        let dangling = archive.outside_links().filter(|(_, target)| !target.exists());
        Ok(dangling.map(|(link, target)| (link.to_string(), target.display().to_string())).collect())
    };
    Ok(StepResult { dangling_links: files.local.with_store(check).await?, ..StepResult::default() })
}

async fn drill_archive(files: &GroupFiles, group: &GroupSpec, new: FileSet) -> Result<StepResult, String> {
    let store = files.local.store().await?;
    let locate = |set: FileSet| DrillFiles { archive: store.path(&set.archive), scope: set.scope };
    files.local.fetch_archive(new.archive).await?;
    let mut current = published_files(&*files.node.runtime_state()?, group);
    if let Some(archive) = current.as_ref().map(|set| set.archive)
        && files.local.fetch_archive(archive).await.is_err()
    {
        current = None;
    }
    Ok(match drill_files(&files.drills, group, locate(new), current.map(locate)).await? {
        None => StepResult { actions: vec!["the drill passed".to_owned()], ..StepResult::default() },
        Some(doubt) => StepResult { warnings: vec![doubt], ..StepResult::default() },
    })
}

#[cfg(test)]
crate::golden::formats!("files": StepRequest, Step, StepResult);
