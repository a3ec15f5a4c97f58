//! Drills a group on this node, obtains the controls for a failure, and records the verdict.

use super::controls::{ControlRequest, find_control};
use super::turns::run_drill;
use super::{Drills, off_thread, open_books, publish};
use crate::drill_turns::Urgency;
use crate::member::LocalMember;
use drill::DrillError;
use execution::drill::ledger::{Completed, Ledger};
use execution::drill::plan::{
    Undrillable, count_start_steps, definition_hash, plan_drill, with_listeners, with_timeout_limit,
};
use execution::drill::verdict::{Comparison, Control, FailedDrill, Progress, error_text, quote_error};
use execution::drill::{Finding, StandbyVerdict};
use model::desired::GroupSpec;
use model::stored::ClusterState;
use model::{GroupName, NodeId};
use node_data::clock;
use resource_api::drill::{DrillFiles, DrillPlan, DrillResult, DrillStep};
use resource_api::listener::Listener;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The time for each start in the first attempt. A start that hangs is thereby reported within a minute.
const FIRST_ATTEMPT_MS: u64 = 30_000;

/// A control that starts within this time shows that the first attempt was long enough.
const QUICK_CONTROL_MS: u64 = FIRST_ATTEMPT_MS / 3;

/// An event truncates a field at 500 characters.
const EVENT_REASON_CHARS: usize = 490;

/// The attempts of a drill that something waits for, if production interrupts it.
const ATTEMPTS_MAX: usize = 4;

/// The result of [`examine_now`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Examination {
    /// The verdict and its reason.
    pub finding: Finding,
    /// The last lines that the services logged.
    pub output: String,
    /// A warning if this node could not confirm that its copy of the cluster database is current, as without quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_read: Option<String>,
}

/// Asks a node to check and drill a group now.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ExaminationRequest {
    /// The runtime name.
    pub group: GroupName,
    /// The administrator who accepts the static checks that fail.
    pub accepted_by: Option<String>,
}

/// Why this node does not drill a group now.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error(transparent)]
    Undrillable(#[from] Undrillable),
    #[error(transparent)]
    Closed(#[from] crate::member::DatabaseClosed),
    /// An overlay is no snapshot.
    #[error("a group with local data is not drilled on the node that runs it")]
    DataInUse,
}

/// The plan of a drill on this node. `state` uses the same names as `group`.
pub(super) fn local_plan(
    drills: &Drills,
    state: &ClusterState,
    group: &GroupSpec,
) -> Result<DrillPlan, Refusal> {
    let is_owner = drills.node.id().is_some_and(|me| is_owner(state, &group.name, me));
    let has_container = group.resources.iter().any(model::desired::ResourceSpec::is_container);
    let image_store = drills.running.image_store.borrow().clone().filter(|_| has_container);
    // A state with runtime names has no mapping of its own.
    let needs_names = has_container && state.runtime_names.is_empty();
    let all_names = drills.node.runtime_names();
    let of_group = all_names.0.iter().filter(|(_, runtime)| needs_names && runtime.name == group.name);
    let names = model::stored::RuntimeNames(
        of_group.map(|(name, runtime)| (name.clone(), runtime.clone())).collect(),
    );
    let plan = DrillPlan { is_owner, image_store, names, ..plan_drill(&state.spec, group)? };
    if is_owner && group.local_database().is_some() { Err(Refusal::DataInUse) } else { Ok(plan) }
}

/// Adds the files that a takeover would install, in place of this node's own. If the node cannot obtain them, it is
/// no successor anyway, and has an alarm for that.
pub(super) async fn with_published_files(drills: &Drills, group: &GroupSpec, plan: DrillPlan) -> DrillPlan {
    let (local, state) = (&drills.running.files, drills.node.runtime_state());
    let published = state.ok().and_then(|state| execution::files::published_files(&state, group));
    let Some(set) = published.filter(|_| !plan.is_owner) else { return plan };
    let (Ok(()), Ok(store)) = (local.fetch_archive(set.archive).await, local.store().await) else {
        return plan;
    };
    DrillPlan { files: Some(DrillFiles { archive: store.path(&set.archive), scope: set.scope }), ..plan }
}

pub(super) fn is_owner(state: &ClusterState, group: &GroupName, node: NodeId) -> bool {
    state.groups.get(group).is_some_and(|record| record.ownerships.contains_key(&node))
}

/// Runs a drill, again after an interruption, and once more after a failure that may be accidental.
pub(super) async fn run_confirmed(
    drills: &Arc<Drills>,
    plan: &DrillPlan,
    urgency: Urgency,
) -> Result<DrillResult, DrillError> {
    let first = run_uninterrupted(drills, plan, urgency).await?;
    match first.failure.as_ref().filter(|failure| !failure.is_timeout) {
        Some(_) => run_uninterrupted(drills, plan, urgency).await,
        None => Ok(first),
    }
}

pub(super) async fn run_uninterrupted(
    drills: &Arc<Drills>,
    plan: &DrillPlan,
    urgency: Urgency,
) -> Result<DrillResult, DrillError> {
    for _ in 1..ATTEMPTS_MAX {
        match run_drill(drills, plan.clone(), urgency).await {
            Err(DrillError::Interrupted) => tokio::time::sleep(Duration::from_secs(1)).await,
            result => return result,
        }
    }
    run_drill(drills, plan.clone(), urgency).await
}

/// The failed step and the program's own error. The plan has runtime names if `names` is given.
pub(super) fn describe_failure(
    names: Option<&model::stored::RuntimeNames>,
    plan: &DrillPlan,
    result: &DrillResult,
) -> String {
    let Some(failure) = &result.failure else { return String::new() };
    let subject = match plan.steps.get(failure.step) {
        Some(DrillStep::Resource { instance, .. }) => names
            .map_or_else(|| instance.id.clone(), |names| instance.id.to_configured(names))
            .resource
            .to_string(),
        Some(DrillStep::Listeners(_)) => return quote_error(&failure.reason, &result.output),
        _ => "the drill command".to_owned(),
    };
    format!("{subject}: {}", quote_error(&failure.reason, &result.output))
}

/// Runs the static checks and the drill of a group for an administrator. Returns `None` if the group is unknown.
pub async fn examine_now(drills: &Arc<Drills>, request: ExaminationRequest) -> Option<Examination> {
    let node = &drills.node;
    let group = node.runtime_state().ok()?.spec.group(&request.group)?.clone();
    super::probes::probe_group(drills, &group.name).await;
    super::checks::check_groups(drills, Urgency::Requested).await;
    let mut examination = examine(drills, &group, Urgency::Requested).await;
    if let Some(by) =
        request.accepted_by.as_ref().filter(|_| examination.finding.verdict == StandbyVerdict::Failed)
    {
        examination = accept_regression(drills, &group, examination, by).await;
    }
    let mut books = open_books(drills).await;
    let (was_reported, name) = (books.ledger.fault(&group.name).is_some(), &group.name);
    let fault = books.ledger.settle_faults(name, request.accepted_by.is_some());
    publish(drills, books).await;
    let (group, finding) = (node.runtime_names().configured_group(name).clone(), &mut examination.finding);
    match (fault, request.accepted_by) {
        (Some(reason), Some(by)) => {
            let others = Some(&finding.reason).filter(|it| !it.is_empty()).map(|it| format!("{it}; "));
            finding.reason = format!("{}accepted: {reason}", others.unwrap_or_default());
            node.log.raise(events::StandbyCheckAccepted { group, reason, by });
        }
        (Some(reason), None) if finding.verdict != StandbyVerdict::Failed => {
            (finding.verdict, finding.reason) =
                (StandbyVerdict::Failed, format!("a static check failed: {reason}"));
            if !was_reported {
                node.log.raise(events::StandbyCheckFailed { group, reason });
            }
        }
        _ => {}
    }
    if finding.verdict != StandbyVerdict::Failed
        && let Some(reason) = find_wrong_image(node, &request.group)
    {
        (finding.verdict, finding.reason) = (StandbyVerdict::Failed, reason);
    }
    Some(examination)
}

/// Forgets that earlier drills came further, and drills again. A failure then counts only if another node passes.
async fn accept_regression(
    drills: &Arc<Drills>,
    group: &GroupSpec,
    failed: Examination,
    by: &str,
) -> Examination {
    let Some(best) = open_books(drills).await.ledger.history_of(group).and_then(|it| it.best.take()) else {
        return failed;
    };
    let examination = examine(drills, group, Urgency::Requested).await;
    if examination.finding.verdict != StandbyVerdict::Failed {
        let (group, by) = (drills.node.runtime_names().configured_group(&group.name).clone(), by.to_owned());
        drills.node.log.raise(events::StandbyCheckAccepted {
            group,
            reason: without_middle(&failed.finding.reason),
            by,
        });
    } else if let Some(history) = open_books(drills).await.ledger.history_of(group) {
        history.best = Some(best);
    }
    examination
}

/// A drill may pass with an image that the node must not run.
fn find_wrong_image(node: &LocalMember, group: &GroupName) -> Option<String> {
    let state = node.state().ok()?;
    let prefix = format!("{}/", state.runtime_names.configured_group(group));
    let mut images = execution::images::image_verdicts(&state, state.nodes.get(&node.id()?)?).into_iter();
    images.find(|(path, _)| path.starts_with(&prefix)).map(|(_, verdict)| verdict.reason)
}

/// Drills a group, which has its runtime names, and records the verdict.
pub(super) async fn examine(drills: &Arc<Drills>, group: &GroupSpec, urgency: Urgency) -> Examination {
    let input_version = open_books(drills).await.ledger.input_version(&group.name);
    let state = drills.node.runtime_state().map_err(Refusal::from);
    let plan = match state.and_then(|state| local_plan(drills, &state, group)) {
        Ok(plan) => with_published_files(drills, group, plan).await,
        Err(refusal) => {
            return Examination::new(StandbyVerdict::Inconclusive, refusal.to_string(), String::new());
        }
    };
    let plan = with_listeners(plan, open_books(drills).await.ledger.owner_listeners(&group.name));
    let is_slow = open_books(drills).await.ledger.history_of(group).is_some_and(|history| history.is_slow);
    let short = with_timeout_limit(plan.clone(), if is_slow { u64::MAX } else { FIRST_ATTEMPT_MS });
    let drill = Drill { drills, group, plan: &plan, urgency, input_version };
    let first = run_confirmed(drills, &short, urgency).await;
    if drill.has_outdated_input(&open_books(drills).await.ledger) {
        return drill.record(None).await;
    }
    let failure = first.as_ref().ok().and_then(|result| result.failure.as_ref());
    let cut_short = failure.filter(|it| it.is_timeout && short.steps.get(it.step) != plan.steps.get(it.step));
    let Some(step) = cut_short.map(|failure| failure.step) else {
        return drill.record(drill.judge(first, u64::MAX).await).await;
    };
    // If the service starts quickly elsewhere, the alarm does not wait for the whole timeout.
    let early = drill.judge(first, QUICK_CONTROL_MS).await;
    let early = match early.as_ref().is_some_and(|(it, _)| it.finding.verdict == StandbyVerdict::Failed) {
        true => Some(drill.record(early).await),
        false => None,
    };
    let is_final = urgency == Urgency::Requested || open_books(drills).await.ledger.is_hung(group);
    let repaired = async {
        let Some(early) = early else { return std::future::pending().await };
        while !is_final && open_books(drills).await.ledger.current(group).is_some() {
            clock::next_tick(super::POLL_INTERVAL).await;
        }
        early
    };
    let full = tokio::select! {
        biased;
        early = repaired => return early,
        full = run_uninterrupted(drills, &plan, urgency) => full,
    };
    if let Ok(result) = &full {
        open_books(drills).await.ledger.record_long_start(group, Progress::of(&plan, result).steps > step);
    }
    drill.record(drill.judge(full, u64::MAX).await).await
}

impl Examination {
    fn new(verdict: StandbyVerdict, reason: String, output: String) -> Self {
        Self { finding: Finding { verdict, at: clock::wall(), reason }, output, stale_read: None }
    }
}

/// The drill of a group on this node.
#[derive(Clone, Copy)]
struct Drill<'a> {
    drills: &'a Arc<Drills>,
    group: &'a GroupSpec,
    plan: &'a DrillPlan,
    urgency: Urgency,
    /// The [`Ledger::input_version`] before the plan was made.
    input_version: Option<u64>,
}

/// A judged drill; `None` if it was interrupted.
type Judged = Option<(Examination, Option<Completed>)>;

impl Drill<'_> {
    fn has_outdated_input(self, ledger: &Ledger) -> bool {
        ledger.input_version(&self.group.name) != self.input_version
    }

    fn awaited_listeners(self) -> BTreeSet<Listener> {
        match self.plan.steps.last() {
            Some(DrillStep::Listeners(listeners)) => listeners.clone(),
            _ => BTreeSet::new(),
        }
    }

    /// `control_ms` limits each start of a control.
    async fn judge(self, result: Result<DrillResult, DrillError>, control_ms: u64) -> Judged {
        let result = match result {
            Ok(result) => result,
            Err(DrillError::Interrupted) => return None,
            Err(error) => {
                return Some((
                    Examination::new(StandbyVerdict::Inconclusive, error.to_string(), String::new()),
                    None,
                ));
            }
        };
        let progress = Progress::of(self.plan, &result);
        let (verdict, reason) = match (&result.hidden_obstacle, &result.failure) {
            (Some(obstacle), _) => (StandbyVerdict::Failed, obstacle.clone()),
            (None, None) => match drill::describe_unconfined_drill(self.plan) {
                Some(limit) => (StandbyVerdict::Partial, limit.to_owned()),
                None => (StandbyVerdict::Passed, String::new()),
            },
            (None, Some(_)) => {
                let comparison = self.compare(progress, &result, control_ms).await;
                let error = describe_failure(Some(&self.drills.node.runtime_names()), self.plan, &result);
                (comparison.verdict, format!("{error} ({})", comparison.clause))
            }
        };
        let progress = Progress { steps: progress.steps.min(count_start_steps(self.plan)), ..progress };
        let completed = Completed {
            progress,
            footprint: result.footprint.into(),
            awaited_listeners: self.awaited_listeners(),
        };
        Some((Examination::new(verdict, reason, result.output), Some(completed)))
    }

    async fn record(self, judged: Judged) -> Examination {
        let Self { drills, group, plan, .. } = self;
        // An update that began during the drill may have caused its failure. So may a move of the group to this node,
        // after which the real service has the ports.
        let is_owner_now =
            |me| drills.node.runtime_state().is_ok_and(|state| is_owner(&state, &group.name, me));
        let has_moved_here = !plan.is_owner && drills.node.id().is_some_and(is_owner_now);
        let has_failed = judged.as_ref().is_some_and(|(it, _)| it.finding.verdict == StandbyVerdict::Failed);
        let is_void = has_failed
            && (has_moved_here
                || self.urgency == Urgency::Background && super::is_being_changed(drills).await);
        let mut books = open_books(drills).await;
        let Some((examination, completed)) =
            judged.filter(|_| !is_void && !self.has_outdated_input(&books.ledger))
        else {
            books.ledger.postpone(clock::moment(), &group.name);
            return Examination::new(
                StandbyVerdict::Inconclusive,
                DrillError::Interrupted.to_string(),
                String::new(),
            );
        };
        if !plan.is_owner {
            let previous =
                books.ledger.record(clock::moment(), group, examination.finding.clone(), completed);
            publish(drills, books).await;
            log_transition(&drills.node, &group.name, previous, &examination.finding);
        }
        examination
    }

    async fn compare(self, progress: Progress, result: &DrillResult, control_ms: u64) -> Comparison {
        let Self { drills, group, urgency, .. } = self;
        let recent = open_books(drills).await.ledger.recent_comparison(clock::moment(), group, progress);
        if let Some(recent) = recent.filter(|_| urgency == Urgency::Background) {
            return recent;
        }
        let request = ControlRequest {
            group: group.name.clone(),
            definition: definition_hash(group),
            steps: progress.steps + 1,
            is_requested: urgency == Urgency::Requested,
            timeout_ms: control_ms,
            listeners: self.awaited_listeners(),
        };
        let (control, digests) = (find_control(&drills.node, group, &request).await, result.digests.clone());
        let best = open_books(drills).await.ledger.history_of(group).and_then(|history| {
            let refutes = |it: &Control| it.steps <= progress.steps && it.refutes_regression(history.best_at);
            history.best = history.best.filter(|_| !control.as_ref().is_some_and(refutes));
            // An earlier drill may have had more time than a first attempt.
            history.best.filter(|_| control_ms == u64::MAX)
        });
        let error = error_text(result).unwrap_or_default();
        let comparison = off_thread(move || {
            FailedDrill { progress, error: &error, digests: &digests, control: control.as_ref(), best }
                .judge(std::path::Path::exists)
        })
        .await;
        open_books(drills).await.ledger.record_comparison(
            clock::moment(),
            group,
            progress,
            comparison.clone(),
        );
        comparison
    }
}

/// Fits a reason into the field of an event. Its end has the comparison with the control.
fn without_middle(reason: &str) -> String {
    let chars: Vec<char> = reason.chars().collect();
    match chars.len().checked_sub(EVENT_REASON_CHARS / 2).filter(|end| *end > EVENT_REASON_CHARS / 2) {
        Some(end) => chars[..EVENT_REASON_CHARS / 2].iter().chain(&['…']).chain(&chars[end..]).collect(),
        None => reason.to_owned(),
    }
}

fn log_transition(
    node: &LocalMember,
    group: &GroupName,
    previous: Option<StandbyVerdict>,
    finding: &Finding,
) {
    let group = node.runtime_names().configured_group(group).clone();
    match (previous == Some(StandbyVerdict::Failed), finding.verdict) {
        (false, StandbyVerdict::Failed) => {
            node.log.raise(events::DrillFailed { group, reason: without_middle(&finding.reason) });
        }
        (true, StandbyVerdict::Passed | StandbyVerdict::Partial) => {
            node.log.raise(events::DrillPassedAgain { group });
        }
        _ => {}
    }
}

#[cfg(test)]
crate::golden::formats!("drill-examination": Examination, ExaminationRequest);
