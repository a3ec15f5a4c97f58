//! `steadfast cluster stop` and `steadfast cluster start`.

use super::waiting::{WaitOptions, dry_run, wait};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use api::client::Client;
use api::{Changed, GroupState, GroupStatus, PlanInputs, PlanInputsQuery};
use model::desired::{ClusterSpec, GroupSpec};
use planner::View;
use planner::foresight::fully_settled;
use planner::request::Request;
use std::collections::{BTreeMap, BTreeSet};

pub(super) async fn run(
    stopped: bool,
    options: WaitOptions,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    if options.dry_run {
        let request = if stopped { Request::StopCluster } else { Request::StartCluster };
        return dry_run(context, &request, options.format).await;
    }
    let client = context.client()?;
    let changed = if stopped { client.stop_cluster().await? } else { client.start_cluster().await? };
    options.format.print_change(&changed, context.out)?;
    if options.no_wait {
        return Ok(Exit::Done);
    }
    let inputs = client.plan_inputs(&PlanInputsQuery::default()).await?;
    let exit = match stopped {
        true => wait_until_stopped(&inputs, &changed, context).await?,
        false => wait_until_started(&inputs, &changed, context).await?,
    };
    if exit == Exit::Done {
        report_exceptions(stopped, &inputs, context).await?;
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
    inputs: &PlanInputs,
    changed: &Changed,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let settled = fully_settled(&inputs.spec, View { stopped: false, ..inputs.view.clone() });
    let placed = settled.groups.iter().filter(|(_, group)| !group.instances.is_empty() && !group.maintenance);
    let names: BTreeSet<&str> = placed.map(|(name, _)| name.as_str()).collect();
    let is_expected = |group: &GroupStatus| names.contains(group.name.as_str());
    let is_started = |group: &GroupStatus| {
        group.state == GroupState::Online && group.primaries.as_ref().is_none_or(|all| !all.is_empty())
    };
    let is_done = |groups: &[GroupStatus]| groups.iter().filter(|group| is_expected(group)).all(is_started);
    wait(context, changed, is_expected, is_done, Some("steadfast cluster stop")).await
}

/// Names the groups that the command has not waited for, with the reason for their state. After a start, fails if one
/// of them should be online.
async fn report_exceptions(
    stopped: bool,
    inputs: &PlanInputs,
    context: &mut Context<'_>,
) -> Result<(), CliError> {
    let expected = if stopped { GroupState::Offline } else { GroupState::Online };
    let groups = read_groups(&context.client()?).await?;
    let (reached, others): (Vec<_>, Vec<_>) = groups.iter().partition(|group| group.state == expected);
    let exempt = ExemptGroups::new(&inputs.spec, &inputs.view);
    let (others, failed): (Vec<_>, Vec<_>) =
        others.into_iter().partition(|group| stopped || exempt.allows(&group.name, group.state));
    let describe =
        |group: &GroupStatus| sanitize(&format!("{} is {}: {}", group.name, group.state, group.reason));
    for group in others {
        context.out.message(&describe(group));
    }
    let summary = format!("{} of {} groups are {expected}", reached.len(), groups.len());
    let Some(first) = failed.first() else {
        context.out.message(&summary);
        return Ok(());
    };
    let error = CliError::new(format!("the cluster is started, but only {summary}"));
    let error = failed.iter().map(|group| describe(group)).fold(error, CliError::because);
    Err(error.next(format!("steadfast explain {}", first.name)))
}

/// The groups, with current reasons for those that run nowhere. The leader's plan may still precede the request, and a
/// new leader has none yet, so that it reports these groups as pending.
async fn read_groups(client: &Client) -> Result<Vec<GroupStatus>, CliError> {
    let mut groups = client.groups().await?;
    let inputs = client.plan_inputs(&PlanInputsQuery::default()).await?;
    let reports = planner::plan(&inputs.spec, &inputs.view).report.groups;
    let mut reasons: BTreeMap<_, _> =
        reports.into_iter().map(|it| (it.group.to_string(), it.reason)).collect();
    let runs_nowhere = |group: &GroupStatus| match group.state {
        GroupState::Pending => group.owners.is_empty(),
        state => state == GroupState::Offline,
    };
    for group in groups.iter_mut().filter(|group| runs_nowhere(group)) {
        if let Some(reason) = reasons.remove(&group.name) {
            group.reason = reason;
        }
    }
    Ok(groups)
}

/// The groups that `cluster start` is not meant to start.
struct ExemptGroups<'s> {
    /// The groups that are set offline, unmanaged or in maintenance mode.
    direct: BTreeSet<&'s str>,
    /// These, and the groups that depend on them, directly or transitively.
    with_dependents: BTreeSet<&'s str>,
}

impl<'s> ExemptGroups<'s> {
    fn new(spec: &'s ClusterSpec, view: &View) -> Self {
        let is_exempt = |group: &&GroupSpec| {
            let is_held =
                view.groups.get(&group.name).is_some_and(|group| group.wanted_offline || group.maintenance);
            is_held || group.policy.unmanaged || spec.maintenance
        };
        let direct: BTreeSet<_> =
            spec.groups.iter().filter(is_exempt).map(|group| group.name.as_str()).collect();
        let mut with_dependents = direct.clone();
        loop {
            let known = with_dependents.len();
            for group in &spec.groups {
                if group.policy.prerequisites().any(|needed| with_dependents.contains(needed.as_str())) {
                    with_dependents.insert(group.name.as_str());
                }
            }
            if with_dependents.len() == known {
                return Self { direct, with_dependents };
            }
        }
    }

    /// Whether a group that is not online may be in `state`. A dependency explains why it is offline, but no failure.
    fn allows(&self, group: &str, state: GroupState) -> bool {
        self.direct.contains(group) || (state == GroupState::Offline && self.with_dependents.contains(group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use planner::GroupView;
    use serde_json::{from_value, json};

    #[test]
    fn start_exempts_only_groups_that_are_not_meant_to_run() {
        let spec: ClusterSpec = from_value(json!({"groups": [
            {"name": "proxy", "policy": {"runs_with": ["app"]}},
            {"name": "app", "policy": {"start_after": ["db"]}},
            {"name": "db"},
            {"name": "legacy", "policy": {"unmanaged": true}},
            {"name": "web"},
        ]}))
        .unwrap();
        let offline = GroupView { wanted_offline: true, ..GroupView::default() };
        let view = View { groups: [("db".parse().unwrap(), offline)].into(), ..View::default() };
        let exempt = ExemptGroups::new(&spec, &view);
        let allowed =
            |state| ["proxy", "app", "db", "legacy", "web"].map(|group| exempt.allows(group, state));
        assert_eq!(allowed(GroupState::Offline), [true, true, true, true, false]);
        assert_eq!(allowed(GroupState::Failed), [false, false, true, true, false]);
    }
}
