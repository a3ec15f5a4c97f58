//! Computes the effects of a change on groups, by running the planner on the state that the change would produce.

use crate::http::body::parse;
use crate::http::routes::groups::move_destination;
use api::verb::Verb;
use api::{Destination, GroupEffect, Intent, PlanInputs, Preview, Problem};
use model::GroupName;
use model::desired::ClusterSpec;
use model::stored::ClusterState;
use node_runtime::planning::moves::move_obstacle;
use planner::foresight::{assume_move_requested, assume_promotable};
use planner::hypothesis::Hypothesis;
use planner::{Action, GroupReport, NodeAvailability, Outcome, Plan, State, Step, Takeover, View};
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
    let group = intent.subject.split('/').next().unwrap_or_default();
    if intent.verb == Verb::Move
        && let Err(problem) = choose_destination(&mut preview, &spec, &mut view, intent)
    {
        preview.refusal.get_or_insert(problem.message);
    }
    if intent.verb == Verb::Promote
        && let (Ok(group), Ok(on)) = (group.parse(), intent.to.parse())
    {
        assume_promotable(view.groups.entry(group).or_default(), &on);
        preview.title += &format!(" on {on}");
        preview.command += &format!(" --on {on}");
        preview.to = Some(on.to_string());
    }
    view.stopped = intent.verb == Verb::ClusterStop || (view.stopped && intent.verb != Verb::ClusterStart);
    simulate_group_change(state, &spec, &mut view, intent);
    simulate_node_change(&spec, &mut view, intent.verb, &intent.subject);
    preview.groups = group_effects(&spec, &view, |name| name.as_str() == group);
    for node in drained {
        let mut drained_view = view.clone();
        simulate_node_change(&spec, &mut drained_view, Verb::Drain, node);
        preview.groups.extend(group_effects(&spec, &drained_view, |_| false));
    }
    preview
}

fn choose_destination(
    preview: &mut Preview,
    spec: &ClusterSpec,
    view: &mut View,
    intent: &Intent,
) -> Result<(), Problem> {
    let group: GroupName = parse(&intent.subject)?;
    let instances = view.groups.get(&group).map_or(&[][..], |known| &known.copies);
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
    assume_move_requested(view.groups.entry(group).or_default(), to);
    Ok(())
}

fn simulate_group_change(state: &ClusterState, spec: &ClusterSpec, view: &mut View, intent: &Intent) {
    let (name, resource) = intent.subject.split_once('/').unwrap_or((&intent.subject, ""));
    for group in spec.groups.iter().filter(|group| name.is_empty() || group.name.as_str() == name) {
        let known = view.groups.entry(group.name.clone()).or_default();
        match intent.verb {
            Verb::Online => (known.wanted_offline, known.failures, known.failovers) = Default::default(),
            Verb::Offline => known.wanted_offline = true,
            Verb::MaintenanceOn => known.maintenance = true,
            // Maintenance mode is turned off separately for the cluster and for each group.
            Verb::MaintenanceOff if name.is_empty() => {
                known.maintenance = state.groups.get(&group.name).is_some_and(|record| record.maintenance);
            }
            Verb::MaintenanceOff => known.maintenance = state.maintenance,
            Verb::Clear => {
                known.retry_migration();
                let runs = known.copies.iter().any(|instance| instance.owned);
                known.failures.retain(|failure| runs && failure.resource.as_str() != resource);
            }
            Verb::Restart => mark_changed(view, &group.name, resource),
            Verb::Fail => {
                let failure =
                    resource.parse().map(|name| Hypothesis::Resource(Some(group.name.clone()), name));
                let _ = failure.map(|failure| failure.apply(spec, view));
            }
            _ => {}
        }
    }
}

/// Marks a resource as changed, so that the planner restarts it wherever it runs.
pub(crate) fn mark_changed(view: &mut View, group: &GroupName, resource: &str) {
    let instances = view.groups.get_mut(group).into_iter().flat_map(|known| &mut known.copies);
    for (name, state) in instances.flat_map(|instance| &mut instance.resources) {
        if name.as_str() == resource && *state == State::Online {
            *state = State::Changed;
        }
    }
}

fn simulate_node_change(spec: &ClusterSpec, view: &mut View, verb: Verb, name: &str) {
    if verb == Verb::ConfirmDown {
        view.unconfirmed_old_nodes.retain(|old| old.as_str() != name);
        let instances = view.groups.values_mut().flat_map(|group| &mut group.copies);
        instances
            .filter(|instance| instance.node.as_str() == name)
            .for_each(|instance| instance.takeover = Takeover::Now);
    }
    let Some(node) = view.nodes.iter_mut().find(|node| node.name.as_str() == name) else { return };
    match verb {
        _ if node.standing == NodeAvailability::Down => {}
        Verb::Drain => {
            let _ = Hypothesis::Node(node.name.clone(), NodeAvailability::Draining).apply(spec, view);
        }
        Verb::Pause => node.standing = NodeAvailability::Paused,
        Verb::Resume => node.standing = NodeAvailability::Up,
        Verb::Evict => {
            let lost = Hypothesis::Node(node.name.clone(), NodeAvailability::Down);
            // Eviction also removes the vote, so the others keep quorum. Without networks, no node is seen as isolated.
            view.nodes.iter_mut().for_each(|node| node.networks.clear());
            let _ = lost.apply(spec, view);
        }
        _ => {}
    }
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
            let mut instances = view.groups.get(&report.group).into_iter().flat_map(|known| &known.copies);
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
