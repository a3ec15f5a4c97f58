//! The leader's side: the database follows the owner that the arbitration has chosen.

use crate::executor::ExecutorInputs;
use crate::overview::node_name;
use crate::{Dispatch, InstanceReport, Order, Report, Reports, RequestKey};
use model::desired::GroupSpec;
use model::stored::{ClusterState, OwnershipStage};
use model::{Generation, GroupName, NodeId};
use planner::{Action, Degree, GroupView, InstanceView, NodeAvailability, NotReady, State, Takeover};

/// Whether `node` reports that it has the arbitrated lease.
pub(crate) fn has_lease(node: NodeId, instance: &InstanceReport) -> bool {
    instance.arbitration.as_ref().is_some_and(|it| it.owner == Some(node))
}

/// Whether a start waits until its node reports the arbitrated lease. The node would refuse it.
pub(crate) fn defers_step(
    state: &ClusterState,
    step: &planner::Step,
    node: NodeId,
    report: Option<&InstanceReport>,
) -> bool {
    let is_arbitrated = || state.spec.group(&step.group).is_some_and(|group| state.is_arbitrated(group));
    step.action == Action::Start && is_arbitrated() && !report.is_some_and(|it| has_lease(node, it))
}

/// The owner of a group that runs without quorum and is no clone, from the reports of the nodes that are up. If that
/// owner has sent none of them, the second value is whether it advertises that the group serves.
pub fn find_owner(
    state: &ClusterState,
    group: &GroupSpec,
    reports: &[&Report],
) -> Option<(NodeId, Option<bool>)> {
    if !group.runs_without_quorum() || group.policy.clones.is_some() {
        return None;
    }
    let instances =
        || reports.iter().filter_map(|report| Some((report.node, report.groups.get(&group.name)?)));
    let latest = state.groups.get(&group.name).map(|record| record.generation);
    // The report of a node that has stalled may be outdated.
    let reporting = instances().filter(|(node, it)| has_lease(*node, it) && it.open.is_some());
    let reporting =
        reporting.min_by_key(|(node, it)| (it.open != latest, *node)).map(|(node, _)| (node, None));
    let observations = instances().filter_map(|(_, instance)| instance.arbitration.as_ref());
    let mut observed = observations.filter_map(|it| Some((it.owner?, Some(it.is_serving_elsewhere))));
    reporting.or_else(|| observed.find(|(owner, _)| reports.iter().all(|report| report.node != *owner)))
}

/// Makes the arbitrated owner the only one in the planner's view. The other nodes close the group without an order.
pub(crate) fn add_to_view(
    state: &ClusterState,
    group: &GroupSpec,
    reports: &[&Report],
    is_up: impl Fn(NodeId) -> bool,
    view: &mut GroupView,
) {
    let Some((owner, advertised)) = find_owner(state, group, reports) else { return };
    let Some(name) = node_name(state, owner) else { return };
    let is_closed = |report: &&&Report| report.groups.get(&group.name).is_some_and(|it| it.open.is_none());
    let closed: Vec<_> =
        reports.iter().filter(is_closed).filter_map(|report| node_name(state, report.node)).collect();
    view.instances.retain(|it| match it.node == name {
        true => advertised.is_none(),
        false => closed.contains(&it.node) && !it.resources.is_empty(),
    });
    view.instances.iter_mut().for_each(|it| it.owned = it.node == name);
    // As after any takeover, the record of the ownership will cancel a move to another node.
    let own = reports.iter().find(|report| report.node == owner).and_then(|it| it.groups.get(&group.name));
    if own.is_some_and(|it| it.open == Some(Generation::ARBITRATED)) {
        view.move_target.take_if(|target| *target != name);
    }
    if let Some(is_serving) = advertised {
        let mut instance = create_remote_instance(group, name, is_serving);
        // The node has not reported yet. Its other groups are unknown, and would count as interrupted dependencies.
        if is_up(owner) {
            instance.resources.values_mut().for_each(|state| *state = State::Unknown);
        }
        view.instances.push(instance);
    }
}

/// The instance on a node that advertises it, and takes no orders from the planning node.
pub(super) fn create_remote_instance(
    group: &GroupSpec,
    node: model::NodeName,
    is_serving: bool,
) -> InstanceView {
    let state = if is_serving { State::Online } else { State::Starting };
    InstanceView {
        takeover: Takeover::Never(format!("{node} still runs the group, without quorum")),
        node,
        owned: true,
        primary: false,
        chosen: false,
        promotion: None,
        resources: group.resources.iter().map(|resource| (resource.name.clone(), state)).collect(),
    }
}

/// The resources of the groups whose arbitration a node cannot win.
pub(crate) fn list_obstructed<'a>(
    state: &'a ClusterState,
    reports: &'a Reports,
    node: NodeId,
) -> impl Iterator<Item = NotReady> + 'a {
    let instances = reports.latest(node).into_iter().flat_map(|report| &report.groups);
    instances.filter_map(|(name, instance)| {
        let reason = instance.arbitration.as_ref()?.obstacle.clone()?;
        let resource = state
            .spec
            .group(name)?
            .resources
            .iter()
            .find(|it| !it.policy.optional && !it.policy.unmanaged)?;
        let path = Some(format!("{name}/{}", resource.name));
        Some(NotReady { kind: resource.kind.clone(), resource: path, reason, degree: Degree::Unable })
    })
}

/// The requests that record the ownerships that the database lacks.
pub(crate) fn record_owners(inputs: &ExecutorInputs<'_>) -> Vec<(RequestKey, Dispatch)> {
    let is_up = |report: &&Report| {
        inputs.availabilities.get(&report.node).is_some_and(|it| *it != NodeAvailability::Down)
    };
    let mut requests = Vec::new();
    for group in inputs.state.spec.groups_without_quorum() {
        let is_unrecorded = |report: &&Report| {
            let instance = report.groups.get(&group.name);
            instance.is_some_and(|it| has_lease(report.node, it) && it.open == Some(Generation::ARBITRATED))
        };
        let mut owners = inputs.reports.iter().filter(is_up).filter(is_unrecorded);
        requests.extend(owners.find_map(|report| record_owner(inputs, group, report.node)));
    }
    requests
}

/// An ownership that conflicts ends first: a lost node's is revoked, and one that `node` cannot use is released by it.
fn record_owner(
    inputs: &ExecutorInputs<'_>,
    spec: &GroupSpec,
    node: NodeId,
) -> Option<(RequestKey, Dispatch)> {
    let (group, record) = (spec.name.clone(), inputs.state.groups.get(&spec.name));
    let mut held =
        record.iter().flat_map(|it| &it.ownerships).filter(|(_, it)| it.stage == OwnershipStage::Held);
    if let Some((other, ownership)) = held.find(|(other, _)| **other == node || spec.policy.clones.is_none())
    {
        return order_release(inputs, &group, *other, ownership.generation);
    }
    let if_generation = record.map(|record| record.generation).unwrap_or_default();
    let key = RequestKey::Step(Action::Acquire, group.clone(), None, node);
    Some((key, Dispatch::Own { group, node, if_generation, failover: false }))
}

fn order_release(
    inputs: &ExecutorInputs<'_>,
    group: &GroupName,
    node: NodeId,
    generation: Generation,
) -> Option<(RequestKey, Dispatch)> {
    let report = inputs.reports.latest(node)?;
    let is_closed = report.groups.get(group).is_none_or(|it| it.open.is_none());
    let order = Order {
        action: Action::Release,
        group: inputs.state.runtime_names.runtime_group(group).clone(),
        resource: None,
        generation,
        incarnation: Some(report.incarnation),
        revision: inputs.state.owned_as_of,
        reason: "another node has started the group without quorum".to_owned(),
        stays_primary: false,
    };
    is_closed.then(|| {
        (RequestKey::Step(Action::Release, group.clone(), None, node), Dispatch::Order { node, order })
    })
}
