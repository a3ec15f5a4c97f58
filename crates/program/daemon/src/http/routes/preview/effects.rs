//! Computes the effects of a change on groups, by running the planner on the state that the change would produce.

use crate::http::routes::groups::move_destination;
use api::verb::Verb;
use api::{Destination, GroupEffect, Intent, PlanInputs, Preview, Problem};
use api_server::body::parse;
use model::GroupName;
use model::desired::ClusterSpec;
use model::stored::ClusterState;
use node_runtime::planning::moves::move_obstacle;
use planner::request::Request;
use planner::{Action, GroupReport, Outcome, Plan, Step, View};
use std::collections::BTreeMap;

/// Adds the group effects to a preview. `drained` lists the nodes that a rollout would drain, one at a time.
pub(super) fn with_group_effects(
    mut preview: Preview,
    state: &ClusterState,
    inputs: PlanInputs,
    intent: &Intent,
    drained: &[String],
) -> Preview {
    let PlanInputs { spec, mut view, .. } = inputs;
    if intent.verb == Verb::Move
        && let Err(problem) = choose_destination(&mut preview, &spec, &view, intent)
    {
        preview.refusal.get_or_insert(problem.message);
    }
    let request = to_request(state, intent, preview.to.as_deref().unwrap_or(&intent.to));
    if let Some(Request::Promote(_, on)) = &request {
        preview.title += &format!(" on {on}");
        preview.command += &format!(" --on {on}");
        preview.to = Some(on.to_string());
    }
    if let Some(request) = request.filter(|_| intent.verb != Verb::Move || preview.to.is_some()) {
        preview.outages = describe_outages(&request, &spec, &view);
        preview.notes.extend(request.describe_data_left_behind(&view));
        request.apply(&spec, &mut view);
    }
    let group = intent.subject.split('/').next().unwrap_or_default();
    preview.groups = group_effects(&spec, &view, |name| name.as_str() == group);
    for drain in drained.iter().filter_map(|node| node.parse().ok()).map(Request::Drain) {
        let mut drained_view = view.clone();
        drain.apply(&spec, &mut drained_view);
        preview.groups.extend(group_effects(&spec, &drained_view, |_| false));
    }
    preview
}

/// The planner's form of an intent whose target node is `to`. `None` if the verb does not affect placement itself, or
/// if a name is invalid.
pub(super) fn to_request(state: &ClusterState, intent: &Intent, to: &str) -> Option<Request> {
    let (name, resource) = intent.subject.split_once('/').unwrap_or((&intent.subject, ""));
    let (group, node) = (|| name.parse::<GroupName>().ok(), || name.parse().ok());
    Some(match intent.verb {
        Verb::Move => Request::Move(group()?, to.parse().ok()?),
        Verb::Promote => Request::Promote(group()?, to.parse().ok()?),
        Verb::Online => Request::Online(group()?),
        Verb::Offline => Request::Offline(group()?),
        Verb::MaintenanceOn => Request::BeginMaintenance(group()),
        Verb::MaintenanceOff => {
            let replicas = group().and_then(|group| state.spec.volume_replicas_of(&group)).map(|it| &it.name);
            let remains = |other: &&GroupName| {
                let is_set = state.groups.get(*other).is_some_and(|record| record.maintenance);
                (is_set && other.as_str() != name && replicas != Some(other))
                    || (state.maintenance && !name.is_empty())
            };
            let names = state.spec.groups.iter().map(|group| &group.name);
            Request::EndMaintenance { remaining: names.filter(remains).cloned().collect() }
        }
        Verb::ClusterStop => Request::StopCluster,
        Verb::ClusterStart => Request::StartCluster,
        Verb::Clear => Request::Clear(group()?, resource.parse().ok()?),
        Verb::Restart => Request::Restart(group()?, resource.parse().ok()?),
        Verb::Fail => Request::Fail(group()?, resource.parse().ok()?),
        Verb::Drain => Request::Drain(node()?),
        Verb::Pause => Request::Pause(node()?),
        Verb::Resume => Request::Resume(node()?),
        Verb::ConfirmDown => Request::ConfirmDown(node()?),
        Verb::Evict => Request::Evict(node()?),
        Verb::Repair
        | Verb::RolloutPause
        | Verb::RolloutResume
        | Verb::RolloutAbort
        | Verb::Capture
        | Verb::Raise
        | Verb::Waive
        | Verb::Rollback
        | Verb::SetThirdVote
        | Verb::ClearThirdVote
        | Verb::Revoke
        | Verb::EndSessions => return None,
    })
}

fn describe_outages(request: &Request, spec: &ClusterSpec, view: &View) -> Vec<String> {
    let outages = request.find_outages(spec, view).into_iter();
    outages.map(|outage| format!("group {} would be down: {}", outage.group, outage.reason)).collect()
}

fn choose_destination(
    preview: &mut Preview,
    spec: &ClusterSpec,
    view: &View,
    intent: &Intent,
) -> Result<(), Problem> {
    let group: GroupName = parse(&intent.subject)?;
    let instances = view.groups.get(&group).map_or(&[][..], |known| &known.instances);
    let has_roles = instances.iter().any(|instance| instance.primary);
    let is_there = |name| {
        instances
            .iter()
            .any(|instance| instance.owned && instance.node == name && instance.primary == has_roles)
    };
    let others = view.nodes.iter().filter(|node| !is_there(node.name.clone()));
    preview.destinations = others
        .map(|node| Destination {
            node: node.name.to_string(),
            refusal: move_obstacle(spec, view, &group, &node.name),
        })
        .collect();
    let requested = (!intent.to.is_empty()).then(|| parse(&intent.to)).transpose()?;
    let to = move_destination(spec, view, &group, requested.as_ref())?;
    preview.title += &format!(" to {to}");
    preview.command += &format!(" --to {to}");
    preview.to = Some(to.to_string());
    Ok(())
}

/// Returns the effects on the groups that the plan changes. A group that is already down and stays down is included
/// only if `concerns` selects it.
pub(crate) fn group_effects(
    spec: &ClusterSpec,
    view: &View,
    concerns: impl Fn(&GroupName) -> bool,
) -> Vec<GroupEffect> {
    let plan = planner::plan(spec, view);
    let is_affected = |report: &&GroupReport| match report.outcome {
        Outcome::Stays | Outcome::Frozen => false,
        Outcome::Down => {
            let mut instances = view.groups.get(&report.group).into_iter().flat_map(|known| &known.instances);
            concerns(&report.group) || instances.any(|instance| instance.owned)
        }
        _ => true,
    };
    let effect = |report: &GroupReport| GroupEffect {
        group: report.group.to_string(),
        outcome: report.outcome.as_str().into(),
        nodes: report.places.iter().map(|place| place.node.to_string()).collect(),
        reason: report.reason.clone(),
        interruption_limit_ms: interruption_limit_ms(spec, &plan, &report.group),
    };
    plan.report.groups.iter().filter(is_affected).map(effect).collect()
}

/// If the plan stops and starts the group, returns the longest chain of timeouts that ends in one of its steps.
fn interruption_limit_ms(spec: &ClusterSpec, plan: &Plan, group: &GroupName) -> Option<u64> {
    let own = || plan.steps.iter().filter(|step| step.group == *group);
    own().find(|step| step.action == Action::Stop).and(own().find(|step| step.action == Action::Start))?;
    let limit_ms = |step: &Step| {
        let resource = spec
            .group(&step.group)?
            .resources
            .iter()
            .find(|resource| Some(&resource.name) == step.resource.as_ref())?;
        match step.action {
            Action::Start => Some(
                resource
                    .policy
                    .online_within_ms
                    .unwrap_or(execution::DEFAULT_ONLINE_TIMEOUT.as_millis() as u64),
            ),
            Action::Stop => Some(
                resource
                    .policy
                    .offline_within_ms
                    .unwrap_or(execution::DEFAULT_OFFLINE_TIMEOUT.as_millis() as u64),
            ),
            _ => None,
        }
    };
    let mut ends_ms: BTreeMap<usize, u64> = BTreeMap::new();
    for step in &plan.steps {
        let begins_ms = step.after.iter().filter_map(|id| ends_ms.get(id)).max().copied().unwrap_or(0);
        ends_ms.insert(step.id, begins_ms + limit_ms(step).unwrap_or(0));
    }
    own().filter_map(|step| ends_ms.get(&step.id)).max().copied()
}
