//! Drills that guard a change. The control is the previous definition, or the previous files, on the same node.

use super::examination::{describe_failure, local_plan, run_confirmed, run_uninterrupted};
use super::{Drills, open_books, publish, scan_footprints};
use crate::drill_turns::Urgency;
use execution::drill::DRILL_PROTOCOL;
use execution::drill::ledger::is_possible_owner;
use execution::drill::verdict::Progress;
use model::ResourceName;
use model::desired::GroupSpec;
use resource_api::drill::{DrillPlan, DrillStep};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The time for all groups of an edit on one node. It must leave room for the write within the client's timeout.
pub const EDIT_TIMEOUT: Duration = Duration::from_secs(12);

/// The time for all groups before a rollout changes a node, and again afterwards.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(300);

/// A group before and after an edit, both under its new names.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EditedGroup {
    /// The current definition.
    pub before: GroupSpec,
    /// The new definition.
    pub after: GroupSpec,
    /// The resources that the edit restarts.
    pub restarted: Vec<ResourceName>,
}

/// The result for an edited group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EditVerdict {
    /// The restarted resources start, or the drill says nothing about them.
    Accepted,
    /// The resource starts with the current definition, and fails with the new one for this reason.
    Rejected(ResourceName, String),
    /// The drill did not finish in time.
    Unfinished,
}

/// Drills the new definitions. The results are in the order of the request.
pub async fn drill_edits(drills: &Arc<Drills>, groups: &[EditedGroup]) -> Vec<EditVerdict> {
    let (deadline, mut verdicts) = (Instant::now() + EDIT_TIMEOUT, Vec::new());
    for group in groups {
        verdicts.push(match timeout_at(deadline, find_rejection(drills, group)).await {
            Ok(rejection) => rejection.unwrap_or(EditVerdict::Accepted),
            Err(_) => EditVerdict::Unfinished,
        });
    }
    verdicts
}

fn resource_of(step: &DrillStep) -> Option<&ResourceName> {
    match step {
        DrillStep::Resource { instance, .. } => Some(&instance.id.resource),
        DrillStep::Command(_) | DrillStep::Listeners(_) => None,
    }
}

/// Omits the steps after the last one that concerns one of `resources`. A command concerns all.
fn up_to(mut plan: DrillPlan, resources: &[ResourceName]) -> Option<DrillPlan> {
    let last =
        plan.steps.iter().rposition(|step| resource_of(step).is_none_or(|name| resources.contains(name)))?;
    plan.steps.truncate(last + 1);
    Some(plan)
}

async fn find_rejection(drills: &Arc<Drills>, group: &EditedGroup) -> Option<EditVerdict> {
    let state = drills.node.state().ok()?;
    let new_plan = up_to(local_plan(drills, &state, &group.after).ok()?, &group.restarted)?;
    let new = run_confirmed(drills, &new_plan, Urgency::Requested).await.ok()?;
    // A command does not depend on the definition, so its failure is not one of the edit.
    let failed = resource_of(new_plan.steps.get(new.failure.as_ref()?.step)?)?;
    let old_plan = up_to(local_plan(drills, &state, &group.before).ok()?, std::slice::from_ref(failed))?;
    let old = run_uninterrupted(drills, &old_plan, Urgency::Requested).await.ok()?;
    let is_regression = old.failure.is_none() && (old.has_refusals || !new.has_refusals);
    is_regression.then(|| EditVerdict::Rejected(failed.clone(), describe_failure(None, &new_plan, &new)))
}

/// The groups that this node may own and can drill now, with their runtime names.
fn local_plans(drills: &Drills) -> Vec<(GroupSpec, DrillPlan)> {
    let Ok(state) = drills.node.runtime_state() else { return Vec::new() };
    let Some(me) = drills.node.id().filter(|_| state.supports_protocol(DRILL_PROTOCOL)) else {
        return Vec::new();
    };
    let groups = state.spec.groups.iter().filter(|group| is_possible_owner(&state, group, me));
    groups.filter_map(|group| Some((group.clone(), local_plan(drills, &state, group).ok()?))).collect()
}

/// Records how far each group comes on this node, before a rollout changes its files.
pub async fn drill_before_change(drills: &Arc<Drills>) {
    let (deadline, here) = (Instant::now() + ROLLOUT_TIMEOUT, drills.clone());
    scan_footprints(drills).await;
    for (group, plan) in super::off_thread(move || local_plans(&here)).await {
        let known = open_books(drills).await.ledger.current(&group).map(|current| current.progress);
        let drilled = async {
            let result = run_uninterrupted(drills, &plan, Urgency::Requested).await.ok()?;
            Some(Progress::of(&plan, &result))
        };
        let progress = match known {
            None if Instant::now() < deadline => timeout_at(deadline, drilled).await.ok().flatten(),
            known => known,
        };
        if let Some(history) = open_books(drills).await.ledger.history_of(&group) {
            history.before_change = progress;
            history.best = history.best.or(progress);
        }
    }
    publish(drills, open_books(drills).await).await;
}

/// Describes a group that started in [`drill_before_change`], and no longer does.
pub async fn find_regression(drills: &Arc<Drills>) -> Option<String> {
    let (deadline, here) = (Instant::now() + ROLLOUT_TIMEOUT, drills.clone());
    scan_footprints(drills).await;
    for (group, mut plan) in super::off_thread(move || local_plans(&here)).await {
        let (before, current) = {
            let ledger = &mut open_books(drills).await.ledger;
            (ledger.history_of(&group).and_then(|history| history.before_change), ledger.current(&group))
        };
        let is_unchanged = |before: &Progress| current.as_ref().is_some_and(|it| it.progress == *before);
        let Some(before) = before.filter(|before| before.steps > 0 && !is_unchanged(before)) else {
            continue;
        };
        plan.steps.truncate(before.steps);
        let Ok(result) = timeout_at(deadline, run_confirmed(drills, &plan, Urgency::Requested)).await.ok()?
        else {
            continue;
        };
        if Progress::of(&plan, &result).is_regression_from(before) {
            let names = drills.node.runtime_names();
            let (group, error) =
                (names.configured_group(&group.name), describe_failure(Some(&names), &plan, &result));
            return Some(format!(
                "group {group} passed its drill before the change, and now fails it: {error}"
            ));
        }
    }
    None
}

#[cfg(test)]
crate::golden::formats!("drill-changes": EditedGroup, EditVerdict);
