//! `steadfast cluster stop` and `steadfast cluster start`.

use super::waiting::{Subject, WaitOptions, dry_run, wait};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use api::{Changed, GroupState, GroupStatus, PlanInputs, PlanInputsQuery};
use planner::foresight::fully_settled;
use std::collections::BTreeSet;

pub(super) async fn run(
    stopped: bool,
    options: WaitOptions,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    if options.dry_run {
        return dry_run(context, Subject::Cluster, options.format, |view| view.stopped = stopped).await;
    }
    let client = context.client()?;
    let changed = client.set_cluster_stopped(stopped).await?;
    options.format.print_change(&changed, context.out)?;
    if options.no_wait {
        return Ok(Exit::Done);
    }
    let inputs = client.plan_inputs(&PlanInputsQuery::default()).await?;
    let exit = match stopped {
        true => wait_until_stopped(&inputs, &changed, context).await?,
        false => wait_until_started(inputs, &changed, context).await?,
    };
    if exit == Exit::Done {
        report_exceptions(stopped, context).await?;
    }
    Ok(exit)
}

/// Waits for all managed groups. One that is in maintenance mode makes the wait fail, and is named in the error.
async fn wait_until_stopped(
    inputs: &PlanInputs,
    changed: &Changed,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let unmanaged = inputs.spec.groups.iter().filter(|group| group.policy.unmanaged);
    let unmanaged: Vec<&str> = unmanaged.map(|group| group.name.as_str()).collect();
    let is_active = |group: &GroupStatus| !is_stopped(group) && !unmanaged.contains(&group.name.as_str());
    let is_done = |groups: &[GroupStatus]| !groups.iter().any(is_active);
    wait(context, changed, is_active, is_done, Some("steadfast cluster start")).await
}

fn is_stopped(group: &GroupStatus) -> bool {
    group.state == GroupState::Offline && group.owners.is_empty()
}

/// Waits for the groups that the planner can place, and for their primaries.
async fn wait_until_started(
    inputs: PlanInputs,
    changed: &Changed,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let settled = fully_settled(&inputs.spec, planner::View { stopped: false, ..inputs.view });
    let placed = settled.groups.iter().filter(|(_, group)| !group.copies.is_empty() && !group.maintenance);
    let names: BTreeSet<&str> = placed.map(|(name, _)| name.as_str()).collect();
    let is_expected = |group: &GroupStatus| names.contains(group.name.as_str());
    let is_started = |group: &GroupStatus| {
        group.state == GroupState::Online && group.primaries.as_ref().is_none_or(|all| !all.is_empty())
    };
    let is_done = |groups: &[GroupStatus]| groups.iter().filter(|group| is_expected(group)).all(is_started);
    wait(context, changed, is_expected, is_done, Some("steadfast cluster stop")).await
}

/// Names the groups that the command has not waited for, with the reason for their state.
async fn report_exceptions(stopped: bool, context: &mut Context<'_>) -> Result<(), CliError> {
    let expected = if stopped { GroupState::Offline } else { GroupState::Online };
    let groups = context.client()?.groups().await?;
    let (reached, others): (Vec<_>, Vec<_>) = groups.iter().partition(|group| group.state == expected);
    for group in others {
        context.out.message(&sanitize(&format!("{} is {}: {}", group.name, group.state, group.reason)));
    }
    context.out.message(&format!("{} of {} groups are {expected}", reached.len(), groups.len()));
    Ok(())
}
