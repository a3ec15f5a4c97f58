//! Drills a group with files that are about to be published. The control is the current version on the same node.

use super::examination::{describe_failure, local_plan, run_confirmed, run_uninterrupted};
use super::{Drills, off_thread};
use crate::drill_turns::Urgency;
use drill::DrillError;
use execution::drill::plan::with_timeout_limit;
use execution::drill::verdict::Progress;
use model::HumanDuration;
use model::desired::{DrillPolicy, GroupSpec};
use resource_api::drill::{DrillFiles, DrillPlan, DrillResult};
use std::sync::Arc;
use std::time::Duration;

/// The time for each start. The control shows how far the services come within it.
const START_TIMEOUT_MS: u64 = 30_000;

/// The time for the drill and its control.
const DRILL_TIMEOUT: Duration = Duration::from_secs(180);

/// Fails if the new files break the group. Otherwise returns the reason why the drill does not show that they work, if
/// any. Without `current`, the control has the node's own files. `group` has its runtime names.
pub(crate) async fn drill_files(
    drills: &Arc<Drills>,
    group: &GroupSpec,
    new: DrillFiles,
    current: Option<DrillFiles>,
) -> Result<Option<String>, String> {
    let not_drilled = |why: &dyn std::fmt::Display| Ok(Some(format!("the files were not drilled: {why}")));
    let plan = match local_plan(drills, &*drills.node.runtime_state()?, group) {
        // The drill of an owner would not report its listeners.
        Ok(plan) => {
            DrillPlan { files: current, is_owner: false, ..with_timeout_limit(plan, START_TIMEOUT_MS) }
        }
        Err(refusal) => return not_drilled(&refusal),
    };
    let (new_plan, control, result) = match tokio::time::timeout(DRILL_TIMEOUT, run_both(drills, &plan, new))
        .await
    {
        Ok(Ok(results)) => results,
        Ok(Err(error)) => return not_drilled(&error),
        Err(_) => return not_drilled(&format!("the drill took more than {}", HumanDuration(DRILL_TIMEOUT))),
    };
    let names = drills.node.state()?.runtime_names.clone();
    if result.failure.is_some() {
        let error = describe_failure(Some(&names), &new_plan, &result);
        let is_command = matches!(group.policy.drill, DrillPolicy::Command(_));
        return match is_command
            || Progress::of(&new_plan, &result).is_regression_from(Progress::of(&plan, &control))
        {
            true => Err(format!("the drill failed: {error}")),
            false => Ok(Some(format!(
                "the drill is inconclusive, because the current files fail in it too: {error}"
            ))),
        };
    }
    let is_partial = new_plan.steps.len() < plan.steps.len();
    let doubt = is_partial
        .then(|| format!("the drill is partial: {}", describe_failure(Some(&names), &plan, &control)));
    // A proxy that cannot bind a new port keeps its previous configuration, and its reload still succeeds.
    let is_comparable = control.failure.is_none() || is_partial;
    let find_port = move || drill::find_added_port_in_use(&control.footprint, &result.footprint);
    match off_thread(find_port).await.filter(|_| is_comparable) {
        Some(port) => Err(format!("the new files need TCP port {port}, on which another program listens")),
        None => Ok(doubt),
    }
}

/// Returns the plan for the new files, the result of the control, and that of the new files.
async fn run_both(
    drills: &Arc<Drills>,
    plan: &DrillPlan,
    new: DrillFiles,
) -> Result<(DrillPlan, DrillResult, DrillResult), DrillError> {
    let control = run_uninterrupted(drills, plan, Urgency::Requested).await?;
    let mut new_plan = DrillPlan { files: Some(new), ..plan.clone() };
    // A step that timed out would do so again.
    if let Some(failure) = control.failure.as_ref().filter(|failure| failure.is_timeout && failure.step > 0) {
        new_plan.steps.truncate(failure.step);
    }
    let result = run_confirmed(drills, &new_plan, Urgency::Requested).await?;
    Ok((new_plan, control, result))
}
