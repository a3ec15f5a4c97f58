//! Coordinates a publication: compares the files with those of each owner, stores them on all nodes, drills them, tries
//! them on each owner, and commits.
//!
//! Nothing is in the cluster database before the commit. If this node is lost earlier, the owners end their trials and
//! return to the current version; if it is lost later, every node installs the new one by itself.

use super::comparison::OwnerComparison;
use super::requests::{Step, StepResult, request_step, request_steps};
use super::source::{Candidate, Draft, find_node, load_candidate, load_draft};
use super::{GroupFiles, conflict, group_with_files, is_frozen};
use crate::problems::{internal, rejected};
use api::{
    GroupState, Problem, ProblemKind, Publication, PublishRequest, ResetFilesRequest, RestoreFilesRequest,
};
use execution::drill::ledger::is_possible_owner;
use execution::files::risks::holding_nodes;
use execution::files::{current_version, published_files};
use model::desired::GroupSpec;
use model::stored::{Actor, ClusterState, Command, FileContents, FileSet, NodeFiles};
use model::{GroupName, NodeId, RequestId};
use node_data::clock;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a publication waits for a group that is moving or starting.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

const SETTLE_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How often a publication begins again because another was committed first.
const REPEATS_MAX: usize = 16;

/// Publishes the files of a group. It continues if the caller goes away.
pub async fn publish(
    files: Arc<GroupFiles>,
    actor: Actor,
    group: GroupName,
    request: PublishRequest,
) -> Result<Publication, Problem> {
    crate::expected_revision::check(&*files.node.state()?)?;
    group_with_files(&*files.node.state()?, &group)?;
    let task = scheduling::spawn(async move {
        let local = files.local.group(files.node.state()?.runtime_names.runtime_group(&group));
        let _turn = local.publishing.lock().await;
        files.node.read_barrier().await?;
        let state = files.node.state()?;
        let draft =
            load_draft(&files, &state, Coordinator::new(&files, &state, &group)?.group, &request).await?;
        publish_draft(&files, &actor, &group, (&draft, &request)).await
    });
    task.await.map_err(|error| internal("the publication failed", &error))?
}

/// Begins again whenever another publication is committed first.
async fn publish_draft(
    files: &Arc<GroupFiles>,
    actor: &Actor,
    group: &GroupName,
    (draft, request): (&Draft, &PublishRequest),
) -> Result<Publication, Problem> {
    let mut repeats = 0;
    loop {
        let state = files.node.state()?;
        let mut coordinator = Coordinator::new(files, &state, group)?;
        let candidate = load_candidate(files, &state, coordinator.group, (draft, request)).await?;
        if !candidate.is_changed {
            coordinator.result.warnings.extend(draft.replaced_edits.iter().cloned());
        }
        let problem = match coordinator.publish_candidate(actor, candidate, request).await {
            Ok(()) => return Ok(coordinator.result),
            // The commit may have succeeded.
            Err(problem) if problem.kind == ProblemKind::Unknown => {
                return Err(problem.next(format!("steadfast files history {group}")));
            }
            Err(problem) => problem,
        };
        if repeats == REPEATS_MAX
            || current_version(&*files.node.state()?, group) == current_version(&state, group)
        {
            return Err(coordinator.reject(problem, actor, request));
        }
        repeats += 1;
    }
}

/// Restores the unpublished files that an installation has replaced on a node.
pub async fn restore_copies(
    files: &Arc<GroupFiles>,
    group: &GroupName,
    request: RestoreFilesRequest,
) -> Result<Publication, Problem> {
    files.node.read_barrier().await?;
    let (state, me) = (files.node.state()?, files.node.member_id()?);
    let mut coordinator = Coordinator::new(files, &state, group)?;
    let on = request.node.map_or(Ok(me), |name| find_node(&state, &name))?;
    if on != me && !state.supports_protocol(5) {
        return Err(conflict("restoring the files of another node requires protocol 5")
            .next("run the command on that node, or run `steadfast cluster upgrade`"));
    }
    coordinator.run_step(on, Step::Restore { copy: request.copy }).await?;
    let version = Some(current_version(&state, group)).filter(|number| *number > 0);
    Ok(Publication { version, ..coordinator.result })
}

/// Replaces the unpublished changes on one node, or on all that are up.
pub async fn reset(
    files: &Arc<GroupFiles>,
    group: &GroupName,
    request: &ResetFilesRequest,
) -> Result<Publication, Problem> {
    files.node.read_barrier().await?;
    let state = files.node.state()?;
    let mut coordinator = Coordinator::new(files, &state, group)?;
    if published_files(&state, coordinator.group).is_none() {
        return Err(conflict(format!("group {group} has no published files"))
            .next(format!("steadfast files publish {group}")));
    }
    let nodes = match &request.node {
        Some(name) => vec![find_node(&state, name)?],
        None => coordinator.split_nodes(),
    };
    for (id, result) in request_steps(files, &nodes, coordinator.runtime_name, &Step::Reset).await {
        coordinator.record(id, &result.map_err(|problem| coordinator.locate(id, problem))?);
    }
    Ok(Publication { version: Some(current_version(&state, group)), ..coordinator.result })
}

struct Coordinator<'a> {
    files: &'a Arc<GroupFiles>,
    /// The database at the beginning.
    state: &'a ClusterState,
    group: &'a GroupSpec,
    runtime_name: &'a GroupName,
    result: Publication,
}

impl<'a> Coordinator<'a> {
    fn new(files: &'a Arc<GroupFiles>, state: &'a ClusterState, name: &GroupName) -> Result<Self, Problem> {
        let group = group_with_files(state, name)?;
        if is_frozen(state, group) {
            let text = format!(
                "the files of group {name} cannot be changed while it is unmanaged or in maintenance mode"
            );
            return Err(conflict(text).next(format!("steadfast explain {name}")));
        }
        Ok(Self {
            files,
            state,
            group,
            runtime_name: state.runtime_names.runtime_group(&group.name),
            result: Publication::default(),
        })
    }

    async fn publish_candidate(
        &mut self,
        actor: &Actor,
        candidate: Candidate,
        request: &PublishRequest,
    ) -> Result<(), Problem> {
        let (name, contents) = (&self.group.name, candidate.contents);
        self.result.version = Some(current_version(self.state, name)).filter(|number| *number > 0);
        if !candidate.is_changed {
            self.result.warnings.extend(self.describe_drift());
            return Ok(());
        }
        self.result.changed = true;
        self.result.summary.clone_from(&contents.summary);
        let expired = contents.certificates.iter().filter(|it| it.not_after <= clock::wall());
        self.result
            .warnings
            .extend(expired.map(|it| format!("the certificate {} expired at {}", it.path, it.not_after)));
        let roots = contents.files.scope.roots().iter();
        self.result
            .warnings
            .extend(roots.filter_map(|root| declaration::describe_system_path(root.as_path())));
        store::machine::check_room_for_files(self.state, name, contents.bytes).map_err(|it| rejected(&it))?;
        let (id, nodes) = (RequestId(clock::random()), self.split_nodes());
        let outcome = async {
            let unpublished = self.compare_owners(&contents.files, candidate.source, request).await?;
            let mask = |diff| self.files.node.secret_mask().apply(&format!("{unpublished}{diff}"));
            self.result.diff = candidate.diff.map(mask);
            self.run_steps(id, &nodes, (actor.clone(), contents), candidate.source, request).await
        };
        let outcome = outcome.await;
        if outcome.is_err() {
            // The error quotes only the warnings about the return to the current version.
            self.result.warnings.clear();
        }
        if !request.dry_run {
            self.finish(id, &nodes).await;
        }
        outcome
    }

    /// Fails if the files are a risk to an owner, unless the request accepts or only shows that. In a dry run, returns the
    /// diff from the owners' unpublished files.
    async fn compare_owners(
        &mut self,
        new: &FileSet,
        source: Option<NodeId>,
        request: &PublishRequest,
    ) -> Result<String, Problem> {
        if !self.find_owners(false)?.is_empty() {
            self.wait_until_settled().await;
        }
        let (state, mut diff) = (self.files.node.runtime_state()?, String::new());
        let spec = group_with_files(&state, self.runtime_name)?;
        let comparison = OwnerComparison { files: self.files, spec, new, source, with_diff: request.dry_run };
        let mut endangered = None;
        for (id, result) in comparison.compare_owners().await? {
            let node = self.files.node.members.name(id);
            self.result.risks.extend(result.risks.iter().map(|risk| format!("on {node}, {risk}")));
            endangered = endangered.or((!result.risks.is_empty()).then_some(node));
            diff.push_str(&result.diff);
            self.record(id, &result);
        }
        match endangered.filter(|_| !request.overwrite && !request.dry_run) {
            Some(node) => Err(conflict(std::mem::take(&mut self.result.risks).join("; ")).next(format!(
                "add --dry-run to see the differences, or --overwrite to continue regardless; to publish the files of {node} instead: steadfast files publish {} --node {node}",
                self.group.name
            ))),
            None => Ok(diff),
        }
    }

    /// Logs a failed publication, and returns its error.
    fn reject(&self, mut problem: Problem, actor: &Actor, request: &PublishRequest) -> Problem {
        let name = &self.group.name;
        let notes = self.result.risks.iter().filter(|_| request.dry_run).chain(&self.result.warnings);
        problem.message.extend(notes.map(|note| format!("; {note}")));
        if !request.dry_run {
            let (group, reason, by) = (name.clone(), problem.message.clone(), actor.to_string());
            self.files.node.log.raise(events::FilesRejected { group, reason, by });
        }
        let is_edit = request.upload.is_none() && request.version.is_none();
        let next = match problem.next.clone() {
            Some(next) => next,
            None if problem.kind == ProblemKind::Unavailable => "publish the files again".to_owned(),
            None if is_edit && published_files(self.state, self.group).is_some() => format!(
                "remove the cause and publish again, or run `steadfast files reset {name}`; a restart would use an edit that is still in place"
            ),
            None => "remove the cause, and publish the files again".to_owned(),
        };
        Problem::new(problem.kind, format!("the files of group {name} were not published: {problem}"))
            .next(next)
    }

    /// Names the other nodes that have reported unpublished changes, which the caller may have meant.
    fn describe_drift(&self) -> Vec<String> {
        let name = &self.group.name;
        let reports = self.state.files.get(name).into_iter().flat_map(|record| &record.nodes);
        let others = reports.filter(|(id, _)| Some(**id) != self.files.node.id());
        let describe = |(id, report): (&NodeId, &NodeFiles)| {
            let (node, paths) = (self.files.node.members.name(*id), report.drift.as_ref()?);
            Some(format!(
                "{node} has unpublished changes in {paths}; run `steadfast files publish {name} --node {node}`"
            ))
        };
        others.filter_map(describe).collect()
    }

    async fn run_steps(
        &mut self,
        id: RequestId,
        nodes: &[NodeId],
        (actor, contents): (Actor, FileContents),
        source: Option<NodeId>,
        request: &PublishRequest,
    ) -> Result<(), Problem> {
        let (node, name) = (&self.files.node, &self.group.name);
        let files = contents.files.clone();
        self.prepare_nodes(nodes, &files, request.allow_unprotected).await?;
        if let Some(on) =
            self.select_drill_node(nodes, &self.find_owners(true)?).filter(|_| !request.skip_drill)
        {
            self.run_step(on, Step::Drill(files.clone())).await?;
        }
        if request.dry_run {
            return Ok(());
        }
        let (base_version, coordinator) = (current_version(self.state, name), node.member_id()?);
        let refuses_risks = !request.overwrite && self.state.supports_protocol(5);
        let source = source.filter(|_| self.state.supports_protocol(5));
        let trial = Step::Try { id, files, base_version, coordinator, refuses_risks, source };
        self.try_on_owners(&trial, request.overwrite).await?;
        let group = node.runtime_names().configured_group(self.runtime_name).clone();
        let written =
            node.write(actor, Command::PublishFiles { group, contents, if_version: base_version }).await?;
        node.catch_up(written.revision).await;
        self.result.version = Some(base_version + 1);
        Ok(())
    }

    /// Runs the trial on one owner after another, including one that has taken the group over meanwhile.
    async fn try_on_owners(&mut self, trial: &Step, overwrite: bool) -> Result<(), Problem> {
        let mut tried = Vec::new();
        loop {
            self.wait_until_settled().await;
            let Some(owner) = self.find_owners(true)?.into_iter().find(|id| !tried.contains(id)) else {
                break;
            };
            self.run_step(owner, trial.clone()).await?;
            tried.push(owner);
        }
        // It would install the version when it returns, without any comparison.
        if let Some(owner) = self.find_owners(false)?.into_iter().find(|id| !overwrite && !tried.contains(id))
        {
            return Err(
                self.locate(owner, Problem::new(ProblemKind::Unavailable, "the group's owner is down"))
            );
        }
        if tried.is_empty() {
            self.result
                .warnings
                .push("the group is not running, so no service has tried the files".to_owned());
        }
        Ok(())
    }

    /// A group that stays pending may need these files to start.
    async fn wait_until_settled(&self) {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        while Instant::now() < deadline {
            let name = self.files.node.runtime_names().configured_group(self.runtime_name).to_string();
            let Ok(known) = crate::status::groups::cluster_groups(&self.files.overview).await else { return };
            if !known.groups.iter().any(|group| group.name == name && group.state == GroupState::Pending) {
                return;
            }
            tokio::time::sleep(SETTLE_POLL_INTERVAL).await;
        }
    }

    /// Returns the nodes that are up, and warns of the others.
    fn split_nodes(&mut self) -> Vec<NodeId> {
        let members = self.state.nodes.iter().filter(|(_, member)| member.confirmed);
        let (up, down): (Vec<_>, Vec<_>) = members.partition(|(id, _)| self.files.node.is_up(**id));
        let down = down.into_iter().filter(|(id, _)| is_possible_owner(self.state, self.group, **id));
        let down: Vec<_> = down.map(|(id, _)| self.describe_down(*id)).collect();
        self.result.warnings.extend(down);
        up.into_iter().map(|(id, _)| *id).collect()
    }

    fn describe_down(&self, id: NodeId) -> String {
        format!(
            "{} is down, and installs the current version when it returns",
            self.files.node.members.name(id)
        )
    }

    /// The owners that are up, or those that are down.
    fn find_owners(&self, is_up: bool) -> Result<Vec<NodeId>, crate::member::DatabaseClosed> {
        let state = self.files.node.runtime_state()?;
        let owners = state.spec.group(self.runtime_name).into_iter().flat_map(|it| holding_nodes(&state, it));
        Ok(owners.filter(|id| self.files.node.is_up(*id) == is_up).collect())
    }

    /// An owner, unless the group's data is in use there.
    fn select_drill_node(&self, nodes: &[NodeId], owners: &[NodeId]) -> Option<NodeId> {
        let has_data = self.group.local_database().is_some();
        let up = nodes.iter().copied().filter(|id| self.files.node.is_up(*id));
        let possible = up.filter(|id| is_possible_owner(self.state, self.group, *id));
        possible.min_by_key(|id| owners.contains(id) == has_data)
    }

    /// Stores the archive on every node, and checks that each can install it.
    async fn prepare_nodes(
        &mut self,
        nodes: &[NodeId],
        files: &FileSet,
        allow_unprotected: bool,
    ) -> Result<(), Problem> {
        let results =
            request_steps(self.files, nodes, self.runtime_name, &Step::Prepare(files.archive)).await;
        let prepared: Vec<_> =
            results.iter().filter_map(|(id, result)| Some((*id, result.as_ref().ok()?))).collect();
        let owners = || prepared.iter().filter(|(id, _)| is_possible_owner(self.state, self.group, *id));
        // A node that has gone down meanwhile is treated like one that was down before.
        let (up, down): (Vec<_>, Vec<_>) = results.iter().partition(|(id, _)| self.files.node.is_up(*id));
        let down: Vec<_> = down.into_iter().map(|(id, _)| self.describe_down(*id)).collect();
        self.result.warnings.extend(down);
        let failures =
            up.into_iter().filter_map(|(id, result)| Some(self.locate(*id, result.clone().err()?)));
        let mut obstacles: Vec<String> = failures.map(|problem| problem.message).collect();
        for (id, result) in owners() {
            let exists_elsewhere = |link| owners().any(|(_, other)| !other.dangling_links.contains_key(link));
            obstacles.extend(result.dangling_links.iter().find(|(link, _)| exists_elsewhere(*link)).map(|(link, target)| {
                format!("on {}, the link {link} would point to {target}, which does not exist; add that to `files`", self.files.node.members.name(*id))
            }));
        }
        if prepared.len() < self.state.nodes.values().filter(|member| member.confirmed).count().min(2) {
            obstacles.push(
                "no second node can store the version, so it would not survive the loss of this one"
                    .to_owned(),
            );
        }
        if let Some(first) = obstacles.first().filter(|_| !allow_unprotected) {
            return Err(
                conflict(first).next("remove the cause; or, to publish regardless, add --allow-unprotected")
            );
        }
        self.result.warnings.extend(obstacles);
        Ok(())
    }

    async fn run_step(&mut self, on: NodeId, step: Step) -> Result<(), Problem> {
        let result = request_step(self.files, on, self.runtime_name, step)
            .await
            .map_err(|problem| self.locate(on, problem))?;
        self.record(on, &result);
        Ok(())
    }

    /// Ends the trials, and waits until every node has installed whichever version is now current.
    async fn finish(&mut self, id: RequestId, nodes: &[NodeId]) {
        let up: Vec<_> = nodes.iter().copied().filter(|id| self.files.node.is_up(*id)).collect();
        for (on, result) in request_steps(self.files, &up, self.runtime_name, &Step::Finish(id)).await {
            match result {
                Ok(result) => self.record(on, &result),
                Err(problem) => self.result.warnings.push(self.locate(on, problem).message),
            }
        }
        // A command that follows on this node must see the reports.
        drop(self.files.node.read_barrier().await);
    }

    fn locate(&self, on: NodeId, problem: Problem) -> Problem {
        Problem { message: format!("on {}, {problem}", self.files.node.members.name(on)), ..problem }
    }

    fn record(&mut self, on: NodeId, result: &StepResult) {
        let name = self.files.node.members.name(on);
        self.result.steps.extend(result.actions.iter().map(|action| format!("{name}: {action}")));
        self.result.warnings.extend(result.warnings.iter().map(|warning| format!("on {name}, {warning}")));
    }
}
