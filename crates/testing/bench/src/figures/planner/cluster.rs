//! Generates large clusters as planner input.
//!
//! Each group is a dependency chain of four dummy resources. `rich` clusters also have a fixed mix of preferred
//! owners, colocation and order constraints, and capacity requirements.

use model::desired::{AnyOf, ClusterSpec, Exclusive, GroupPolicy, GroupSpec, NodeSpec, ResourceSpec};
use model::{GroupName, NodeName};
use planner::hypothesis::Hypothesis;
use planner::{GroupView, InstanceView, NodeAvailability, NodeView, Now, State, Takeover, View};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

/// Resources of each group.
pub(super) const OF_GROUP: usize = 4;
/// Memory used by each group that declares a requirement.
const USES: u64 = 10;

/// The graph that `runs_with` forms between the groups of a cluster.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    Chain,
    Star,
    /// A balanced binary tree.
    Tree,
}

impl Shape {
    pub(super) const ALL: [Self; 3] = [Self::Chain, Self::Star, Self::Tree];

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Chain => "chain",
            Self::Star => "star",
            Self::Tree => "tree",
        }
    }

    /// Returns the number of the group with which a group runs. Group 0 runs with none.
    fn target_of(self, number: usize) -> Option<usize> {
        let previous = number.checked_sub(1)?;
        Some(match self {
            Self::Chain => previous,
            Self::Star => 0,
            Self::Tree => previous / 2,
        })
    }
}

/// A cluster configuration and the planner's view of its state.
pub(super) struct Cluster {
    pub(super) spec: ClusterSpec,
    pub(super) view: View,
}

impl Cluster {
    /// Returns a cluster in which no group is running.
    pub(super) fn cold(nodes: usize, groups: usize, rich: bool) -> Self {
        // Capacity is 1.5 times the average use, so not every group that prefers a node fits there.
        let capacity = USES * (groups / nodes / 2 + 1) as u64;
        let of_node = |number: usize| NodeSpec {
            name: node(number),
            failure_domain: None,
            attributes: BTreeMap::new(),
            capacity: BTreeMap::from([("memory".to_owned(), capacity)]),
            fence: Vec::new(),
        };
        let spec = ClusterSpec {
            nodes: (0..nodes).filter(|_| rich).map(of_node).collect(),
            groups: (0..groups).map(|number| group(number, nodes, rich)).collect(),
            ..ClusterSpec::default()
        };
        let up = |number: usize| NodeView::new(node(number), NodeAvailability::Up);
        let now = Now { unix_ms: 1_700_000_000_000, ..Now::default() };
        let view = View { now, nodes: (0..nodes).map(up).collect(), ..View::default() };
        Self { spec, view }
    }

    /// Returns a cold cluster of three nodes with one group, whose resources form a chain or are independent.
    pub(super) fn one_group(resources: usize, is_chain: bool) -> Self {
        let mut cluster = Self::cold(3, 1, false);
        let member = |number| match is_chain {
            true => resource(number),
            false => ResourceSpec { depends_on: Vec::new(), ..resource(number) },
        };
        cluster.spec.groups[0].resources = (0..resources).map(member).collect();
        cluster
    }

    /// Returns a cold cluster in which each group runs with, and starts after, its target in the shape.
    pub(super) fn colocated(nodes: usize, groups: usize, shape: Shape) -> Self {
        let mut cluster = Self::cold(nodes, groups, false);
        for (number, group) in cluster.spec.groups.iter_mut().enumerate() {
            let Some(target) = shape.target_of(number) else { continue };
            let target = model::desired::Target { group: named("g", target), primary: false };
            group.policy.start_after = vec![AnyOf::One(target.clone())];
            group.policy.runs_with = vec![target];
        }
        cluster
    }

    /// Returns a cold cluster with insufficient capacity. Some groups cannot be placed, and the planner has to
    /// consider displacing groups that were placed earlier.
    pub(super) fn too_small(nodes: usize, groups: usize) -> Self {
        let mut cluster = Self::cold(nodes, groups, true);
        for capacity in cluster.spec.nodes.iter_mut().flat_map(|node| node.capacity.values_mut()) {
            *capacity = *capacity * 6 / 10;
        }
        cluster
    }

    /// Returns a cluster with all groups online, placed round-robin. This satisfies their preferred owners
    /// and anti-affinity constraints.
    pub(super) fn placed(nodes: usize, groups: usize, rich: bool) -> Self {
        Self::cold(nodes, groups, rich).with_groups_online(|number| at(number, rich) % nodes)
    }

    /// Returns the cluster with every group online. `owner_of` maps the number of a group to that of its node.
    pub(super) fn with_groups_online(mut self, owner_of: impl Fn(usize) -> usize) -> Self {
        for (number, group) in self.spec.groups.iter().enumerate() {
            let copy = InstanceView {
                node: node(owner_of(number)),
                owned: true,
                takeover: Takeover::Now,
                primary: false,
                chosen: false,
                promotion: None,
                resources: group.resources.iter().map(|one| (one.name.clone(), State::Online)).collect(),
            };
            let known = GroupView { instances: vec![copy], ..GroupView::default() };
            self.view.groups.insert(group.name.clone(), known);
        }
        self
    }

    /// Returns the view after applying a hypothesis.
    pub(super) fn after(&self, what: &Hypothesis) -> View {
        let mut view = self.view.clone();
        // Cannot fail: the hypotheses use only names from this cluster.
        let _ = what.apply(&self.spec, &mut view);
        view
    }

    /// The first node is lost.
    pub(super) fn lose_a_node(&mut self) {
        let _ = lost(0).apply(&self.spec, &mut self.view);
    }
}

/// A node is lost.
pub(super) fn lost(number: usize) -> Hypothesis {
    Hypothesis::Node(node(number), NodeAvailability::Down)
}

/// Returns a group's position in the round-robin placement. A colocated group shares its neighbor's position.
pub(super) fn at(number: usize, rich: bool) -> usize {
    if rich && number % 10 == 7 { number - 1 } else { number }
}

/// Returns a group whose constraints refer only to its neighbor by number. All constraints are therefore
/// satisfiable, and they form no unrealistic chains.
fn group(number: usize, nodes: usize, rich: bool) -> GroupSpec {
    let before: GroupName = named("g", number.saturating_sub(1));
    let mut policy = GroupPolicy::default();
    let mut group = GroupSpec {
        name: named("g", number),
        description: None,
        preferred_owners: Vec::new(),
        possible_owners: Vec::new(),
        anti_affinity: Vec::new(),
        failback: model::desired::Failback::Never,
        policy: GroupPolicy::default(),
        resources: (0..OF_GROUP).map(resource).collect(),
    };
    if !rich {
        return group;
    }
    if (number / nodes).is_multiple_of(2) {
        group.preferred_owners = vec![node(number % nodes), node((number + 1) % nodes)];
    }
    match number % 10 {
        1 => group.anti_affinity = vec![before],
        3 => policy.never_with = vec![model::desired::Target { group: before, primary: false }],
        5 => policy.start_after = vec![AnyOf::One(model::desired::Target { group: before, primary: false })],
        7 => policy.runs_with = vec![model::desired::Target { group: before, primary: false }],
        _ => {}
    }
    if number.is_multiple_of(3) {
        policy.uses = BTreeMap::from([("memory".to_owned(), USES)]);
    }
    group.policy = policy;
    group
}

fn resource(number: usize) -> ResourceSpec {
    ResourceSpec {
        name: named("r", number),
        kind: named("dummy", ""),
        depends_on: number.checked_sub(1).map(|before| AnyOf::One(named("r", before))).into_iter().collect(),
        exclusive: Exclusive::None,
        policy: model::desired::ResourcePolicy::default(),
        parameters: BTreeMap::new(),
    }
}

/// A node's name.
pub(super) fn node(number: usize) -> NodeName {
    named("n", number)
}

fn named<T: FromStr>(kind: &str, number: impl Display) -> T {
    let name = format!("{kind}{number}");
    name.parse().unwrap_or_else(|_| panic!("{name} is not a valid name"))
}
