//! The work of a plan grows linearly with the number of groups that `runs_with` connects.
//!
//! Work is counted in lookups by a typed index. Every stage reads groups and nodes that way, and unlike time, the count
//! is the same in every run.

use crate::check::simulate_plan;
use crate::hypothesis::Hypothesis;
use crate::{NodeAvailability, NodeView, State, View, plan};
use model::GroupName;
use model::desired::{AnyOf, Clones, ClusterSpec, GroupSpec, Target};
use std::cell::Cell;

thread_local! {
    static LOOKUPS: Cell<u64> = const { Cell::new(0) };
}

pub(crate) fn count_lookup() {
    LOOKUPS.set(LOOKUPS.get() + 1);
}

/// Four times the groups take 4 times the work if it is linear, 5.3 times if it is N log N, and 16 times if it is
/// quadratic.
const GROWTH_MAX: u64 = 6;

const TEMPLATE: &str = r#"
    cluster = { name = "c" }
    node = [{ name = "n1" }, { name = "n2" }, { name = "n3" }]
    group = [{ name = "g", resource = [{ name = "r", type = "dummy" }] }]
"#;

/// The graph of `runs_with`. Group 0 is the start of the chain, the centre of the star, or the root of the tree.
#[derive(Debug, Clone, Copy)]
enum Shape {
    Chain,
    Star,
    Tree,
    /// The centre runs with every other group.
    InvertedStar,
    /// Each group runs with its two children.
    InvertedTree,
    /// Group 0 runs with the ends of two chains.
    JoinedChains,
}

impl Shape {
    fn targets_of(self, number: usize, size: usize) -> Vec<usize> {
        let targets = match (self, number) {
            (Self::Chain | Self::Star | Self::Tree, 0) | (Self::InvertedStar, 1..) => Vec::new(),
            (Self::Chain, _) => vec![number - 1],
            (Self::Star, _) => vec![0],
            (Self::Tree, _) => vec![(number - 1) / 2],
            (Self::InvertedStar, 0) => (1..size).collect(),
            (Self::InvertedTree, _) | (Self::JoinedChains, 0) => vec![2 * number + 1, 2 * number + 2],
            (Self::JoinedChains, _) => vec![number + 2],
        };
        targets.into_iter().filter(|target| *target < size).collect()
    }
}

/// The order of the names and priorities, relative to the numbers of the groups.
#[derive(Debug, Clone, Copy)]
enum Order {
    Ascending,
    Descending,
}

/// The policy that the groups have in addition to `runs_with`.
#[derive(Debug, Clone, Copy)]
enum Policy {
    None,
    StartAfter,
    /// Each group has its own priority and uses capacity, of which every node has enough.
    Priorities,
    /// A node has capacity for three quarters of the groups.
    InsufficientCapacity,
    /// Group 0 cannot run on one node, and the last group on another.
    PossibleOwners,
    /// Group 0 and the last group never run with an unrelated group.
    NeverWith,
    Clones,
}

/// The numbers of groups that are compared.
fn compared_sizes(shape: Shape, policy: Policy) -> [usize; 2] {
    match (shape, policy) {
        // Each unplaced leaf starts a search. Their work is quadratic until it reaches the budget of a pass.
        (Shape::Star | Shape::Tree, Policy::InsufficientCapacity) => [400, 1_600],
        _ => [64, 256],
    }
}

#[derive(Debug, Clone, Copy)]
struct Cluster {
    shape: Shape,
    order: Order,
    policy: Policy,
    size: usize,
}

impl Cluster {
    fn rank_of(self, number: usize) -> usize {
        match self.order {
            Order::Ascending => number,
            Order::Descending => self.size - number,
        }
    }

    fn name_of(self, number: usize) -> GroupName {
        format!("g{:05}", self.rank_of(number)).parse().unwrap()
    }

    fn build_group(self, template: &ClusterSpec, number: usize) -> GroupSpec {
        let mut group = GroupSpec { name: self.name_of(number), ..template.groups[0].clone() };
        let targets = self.shape.targets_of(number, self.size).into_iter();
        let policy = &mut group.policy;
        policy.runs_with = targets.map(|to| Target { group: self.name_of(to), primary: false }).collect();
        let is_end = number == 0 || number == self.size - 1;
        match self.policy {
            Policy::StartAfter => {
                policy.start_after = policy.runs_with.iter().cloned().map(AnyOf::One).collect();
            }
            Policy::Priorities | Policy::InsufficientCapacity => {
                policy.priority = self.rank_of(number) as i32;
                policy.uses.insert("memory".to_owned(), 4);
            }
            Policy::PossibleOwners if is_end => {
                let nodes = [0, 1 + number.min(1)];
                group.possible_owners = nodes.map(|node| template.nodes[node].name.clone()).into();
            }
            Policy::NeverWith if is_end => {
                policy.never_with = vec![Target { group: template.groups[0].name.clone(), primary: false }];
            }
            Policy::Clones => policy.clones = Some(Clones::default()),
            Policy::None | Policy::PossibleOwners | Policy::NeverWith => {}
        }
        group
    }

    fn build_spec(self) -> ClusterSpec {
        let mut spec = declaration::parse(TEMPLATE).unwrap().spec;
        let groups: Vec<_> = (0..self.size).map(|number| self.build_group(&spec, number)).collect();
        spec.groups.extend(groups);
        let per_group = if matches!(self.policy, Policy::InsufficientCapacity) { 3 } else { 4 };
        for node in &mut spec.nodes {
            node.capacity.insert("memory".to_owned(), per_group * self.size as u64);
        }
        spec
    }
}

/// The states of a cluster that are planned, each with its name.
fn build_views(spec: &ClusterSpec) -> [(&'static str, View); 5] {
    let nodes = spec.nodes.iter().map(|node| NodeView::new(node.name.clone(), NodeAvailability::Up));
    let cold = View { nodes: nodes.collect(), ..View::default() };
    let steady = simulate_plan(spec, &cold, &plan(spec, &cold));
    let mut acquired = steady.clone();
    for instance in acquired.groups.values_mut().flat_map(|group| &mut group.instances) {
        instance.resources.values_mut().for_each(|state| *state = State::Offline);
    }
    let instances = steady.groups.values().flat_map(|group| &group.instances);
    let owner = &instances.last().expect("the first plan starts groups").node;
    let with_owner = |availability| {
        let mut view = steady.clone();
        Hypothesis::Node(owner.clone(), availability).apply(spec, &mut view).unwrap();
        view
    };
    let (lost, drained) = (with_owner(NodeAvailability::Down), with_owner(NodeAvailability::Draining));
    [("cold", cold), ("acquired", acquired), ("steady", steady), ("lost", lost), ("drained", drained)]
}

fn count_work(cluster: Cluster) -> [(&'static str, u64); 5] {
    let spec = cluster.build_spec();
    build_views(&spec).map(|(state, view)| {
        LOOKUPS.set(0);
        drop(plan(&spec, &view));
        (state, LOOKUPS.get())
    })
}

#[test]
fn work_grows_linearly_with_colocated_groups() {
    use {Policy::*, Shape::*};
    let mut errors = String::new();
    for shape in [Chain, Star, Tree, InvertedStar, InvertedTree, JoinedChains] {
        for policy in [None, StartAfter, Priorities, InsufficientCapacity, PossibleOwners, NeverWith, Clones]
        {
            for order in [Order::Ascending, Order::Descending] {
                let sizes = compared_sizes(shape, policy);
                let [few, many] = sizes.map(|size| count_work(Cluster { shape, order, policy, size }));
                for ((state, few), (_, many)) in few.into_iter().zip(many) {
                    if many >= GROWTH_MAX * few {
                        errors += &format!("{shape:?}, {policy:?}, {order:?}, {state}: ");
                        errors += &format!("{few} and {many} lookups for {sizes:?} groups\n");
                    }
                }
            }
        }
    }
    assert!(errors.is_empty(), "{errors}");
}
