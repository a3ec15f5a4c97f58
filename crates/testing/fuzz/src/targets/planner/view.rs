//! Generates views of a cluster. Some are ordinary; others are older or newer than the configuration, or contain
//! multiple owners, unknown nodes and resources, or impossible states.

use super::draw::Draw;
use super::file::{TYPES, attributes, name, name_of_type};
use model::desired::{ClusterSpec, Day, GroupSpec};
use model::{NodeName, ResourceName};
use planner::{
    Degree, Failure, GroupView, InstanceView, NodeAvailability, NodeView, NotReady, Now, State, Takeover,
    View,
};
use std::collections::BTreeMap;

/// The current time in every view, in Unix milliseconds.
const NOW_MS: u64 = 100_000_000;

/// Generates a view for `spec`.
pub(super) fn generate_view(draw: &mut Draw<'_>, spec: &ClusterSpec) -> View {
    let now = Now {
        unix_ms: NOW_MS,
        hour: draw.below(24) as u8,
        day: Day::ALL[draw.below(Day::ALL.len())],
        ..Now::default()
    };
    let names: Vec<NodeName> = (1..=1 + draw.below(4)).map(|number| name("n", number)).collect();
    let nodes = names.iter().map(|name| node(draw, name)).collect();
    let mut view = View {
        conditions: Default::default(),
        failback_due: Default::default(),
        imposed_drains: Default::default(),
        stopped: false,
        only_voter: None,
        unconfirmed_old_nodes: Vec::new(),
        now,
        nodes,
        groups: BTreeMap::new(),
        old_defaults: draw.below(4) == 0,
        witness: BTreeMap::new(),
    };
    for spec in &spec.groups {
        if !draw.one_in(5) {
            view.groups.insert(spec.name.clone(), group(draw, spec, &names));
        }
    }
    if let Some(first) = spec.groups.first().filter(|_| draw.one_in(10)) {
        // A group that was removed from the configuration.
        view.groups.insert(name("gone", 1), group(draw, first, &names));
    }
    view
}

fn node(draw: &mut Draw<'_>, name: &NodeName) -> NodeView {
    use NodeAvailability::{Down, Draining, Isolated, Joining, Maintenance, Paused, Up};
    let availabilities =
        [Up, Up, Up, Up, Up, Up, Down, Down, Paused, Draining, Maintenance, Joining, Isolated];
    let not_ready = |draw: &mut Draw<'_>| NotReady {
        kind: name_of_type(draw.below(TYPES.len())),
        resource: draw.optional(2, |draw| format!("g{}/r{}", draw.below(6), draw.below(3))),
        reason: "it is broken".to_owned(),
        degree: [Degree::Unable, Degree::NotReady, Degree::Lowered][draw.below(3)],
    };
    NodeView {
        availability: availabilities[draw.below(availabilities.len())],
        not_ready: draw.optional(8, not_ready).into_iter().collect(),
        attributes: attributes(draw),
        ..NodeView::new(name.clone(), NodeAvailability::Up)
    }
}

fn group(draw: &mut Draw<'_>, spec: &GroupSpec, nodes: &[NodeName]) -> GroupView {
    let mut group_view = GroupView {
        wanted_offline: draw.one_in(12),
        maintenance: draw.one_in(20),
        move_target: draw.optional(8, |draw| name("n", 1 + draw.below(5))),
        ..GroupView::default()
    };
    let is_clone = spec.policy.clones.is_some();
    let first = draw.below(nodes.len() + 1);
    for (index, node) in nodes.iter().enumerate() {
        if index + 1 == first || draw.one_in(if is_clone { 2 } else { 8 }) {
            group_view.instances.push(generate_instance(draw, spec, node));
        }
    }
    if draw.one_in(20) {
        // A node that is no longer a member.
        group_view.instances.push(generate_instance(draw, spec, &name("n", 9)));
    }
    for _ in 0..draw.below(6).saturating_sub(2) {
        let resource: ResourceName = name("r", draw.below(4));
        let failure = Failure {
            resource,
            node: name("n", 1 + draw.below(5)),
            at_ms: NOW_MS.saturating_add_signed([-1_000, 0, -100_000_000, 1_000][draw.below(4)]),
            at_start: draw.one_in(3),
        };
        group_view.failures.extend(std::iter::repeat_n(failure, 1 + draw.below(5)));
    }
    group_view.failovers = vec![NOW_MS - 1_000; draw.below(8).saturating_sub(5)];
    group_view
}

fn generate_instance(draw: &mut Draw<'_>, spec: &GroupSpec, node: &NodeName) -> InstanceView {
    use State::{Changed, Failed, Offline, Online, Starting, StopFailed, Stopping, Unknown};
    let states = [Online, Online, Offline, Starting, Changed, Stopping, Failed, StopFailed, Unknown];
    let is_healthy = !draw.one_in(3);
    let mut resources = BTreeMap::new();
    for resource in &spec.resources {
        let state = if is_healthy { Online } else { states[draw.below(states.len())] };
        resources.insert(resource.name.clone(), state);
    }
    if draw.one_in(10) {
        resources.insert(name("stranger", 1), states[draw.below(states.len())]);
    }
    InstanceView {
        node: node.clone(),
        owned: !draw.one_in(8),
        takeover: match draw.below(6) {
            3 => Takeover::At(NOW_MS + 5_000),
            4 => Takeover::At(NOW_MS - 5_000),
            5 => Takeover::Never("nobody knows".to_owned()),
            _ => Takeover::Now,
        },
        primary: spec.policy.clones.is_some_and(|clones| clones.primaries > 0) && draw.one_in(2),
        chosen: spec.policy.clones.is_some_and(|clones| clones.primaries > 0) && draw.one_in(4),
        promotion: draw.optional(2, |draw| [100, 0, -1, i32::MAX][draw.below(4)]),
        resources,
    }
}
