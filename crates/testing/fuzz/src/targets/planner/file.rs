//! Generates valid cluster configurations. With `allow_cycles`, they may have dependency cycles between groups or
//! resources, which `apply` rejects.

use super::draw::Draw;
use model::desired::{
    AnyOf, Clones, ClusterSpec, Condition, Effect, Exclusive, Failback, FailureLimit, GroupPolicy, GroupSpec,
    MultipleActivePolicy, NodeSpec, OnFail, ResourcePolicy, ResourceSpec, Rule, SeparationScope, Target,
    TimeWindow,
};
use model::{GroupName, NodeName, ResourceName};
use std::collections::BTreeMap;
use std::str::FromStr;

/// The kinds of capacity that nodes provide and groups use.
const MEASURES: [&str; 2] = ["memory", "cpu"];
/// Resource types.
pub(super) const TYPES: [&str; 2] = ["dummy", "process"];

/// Builds a name of any name type from a prefix and a number, such as `n1`.
pub(super) fn name<T: FromStr>(kind: &str, number: usize) -> T {
    format!("{kind}{number}").parse().unwrap_or_else(|_| panic!("{kind}{number} is not a valid name"))
}

/// The nodes that the configuration may refer to. The last one is never a member.
fn nodes() -> Vec<NodeName> {
    (1..=5).map(|number| name("n", number)).collect()
}

/// Generates a cluster configuration.
pub(super) fn generate_spec(draw: &mut Draw<'_>, allow_cycles: bool) -> ClusterSpec {
    let mut spec = ClusterSpec { maintenance: draw.one_in(50), ..ClusterSpec::default() };
    for node in draw.some_of(&nodes(), 2) {
        spec.nodes.push(NodeSpec {
            name: node,
            failure_domain: draw.optional(2, |draw| name("d", draw.below(2))),
            attributes: attributes(draw),
            capacity: amounts(draw, 12),
            fence: Vec::new(),
        });
    }
    let count = 1 + draw.below(6);
    for number in 0..count {
        let others = if allow_cycles { count } else { number };
        let group = group(draw, number, &spec.groups, others);
        spec.groups.push(group);
    }
    let names: Vec<GroupName> = spec.groups.iter().map(|group| group.name.clone()).collect();
    spec.one_at_a_time = draw.optional(6, |draw| draw.some_of(&names, 2)).into_iter().collect();
    spec
}

pub(super) fn attributes(draw: &mut Draw<'_>) -> BTreeMap<String, String> {
    let value = |draw: &mut Draw<'_>| ["yes", "8", ""][draw.below(3)].to_owned();
    draw.optional(3, value).into_iter().map(|value| ("ssd".to_owned(), value)).collect()
}

fn amounts(draw: &mut Draw<'_>, below: usize) -> BTreeMap<String, u64> {
    let measures = draw.some_of(&MEASURES, 3);
    measures.into_iter().map(|measure| (measure.to_owned(), draw.below(below) as u64)).collect()
}

/// Adds constraints on other groups to `policy`, and returns the anti-affinity groups.
fn add_constraints(draw: &mut Draw<'_>, targets: Vec<Target>, policy: &mut GroupPolicy) -> Vec<GroupName> {
    let mut anti_affinity = Vec::new();
    // At most one constraint per other group, because two could contradict each other.
    for target in targets {
        match draw.below(16) {
            10 => policy.runs_with.push(target),
            11 => policy.never_with.push(Target { primary: false, ..target }),
            12 => drop(policy.near.insert(target, [100, -100][draw.below(2)])),
            13 => policy.start_after.push(AnyOf::One(target)),
            14 => policy.prefer_after.push(target.group),
            15 => anti_affinity.push(target.group),
            9 => match policy.start_after.last_mut() {
                Some(AnyOf::Any(any)) => any.push(target),
                _ => policy.start_after.push(AnyOf::Any(vec![target])),
            },
            _ => {}
        }
    }
    anti_affinity
}

/// Generates a group that may refer to the first `others` groups, except itself.
fn group(draw: &mut Draw<'_>, number: usize, before: &[GroupSpec], others: usize) -> GroupSpec {
    let clones = draw.optional(4, clones);
    let nodes = nodes();
    let targets: Vec<Target> =
        (0..others).filter(|other| *other != number).map(|other| target(draw, before, other)).collect();
    let mut policy = GroupPolicy {
        priority: [0, 0, 1, -1, i32::MAX][draw.below(5)],
        stickiness: [0, 100, 1_000_000][draw.below(3)],
        rules: draw.optional(3, |draw| rule(draw, clones)).into_iter().collect(),
        apart_by: if draw.one_in(4) { SeparationScope::FailureDomain } else { SeparationScope::Node },
        uses: amounts(draw, 8),
        unmanaged: draw.one_in(30),
        restarts: draw.optional(5, limit),
        failovers: draw.optional(5, limit),
        found_twice: [
            MultipleActivePolicy::StopAll,
            MultipleActivePolicy::KeepOwner,
            MultipleActivePolicy::Block,
        ][draw.below(3)],
        clones,
        ..GroupPolicy::default()
    };
    policy.scores =
        draw.some_of(&nodes, 5).into_iter().map(|node| (node, [100, -100][draw.below(2)])).collect();
    let anti_affinity = add_constraints(draw, targets, &mut policy);
    let count = 1 + draw.below(3);
    let allow_cycles = others > number;
    GroupSpec {
        name: name("g", number),
        description: None,
        preferred_owners: draw.optional(3, |draw| draw.some_of(&nodes, 2)).unwrap_or_default(),
        possible_owners: draw.optional(5, |draw| draw.some_of(&nodes, 2)).unwrap_or_default(),
        anti_affinity,
        failback: [Failback::Never, Failback::Immediate, Failback::Window { first: 22, until: 6 }]
            [draw.below(3)],
        resources: (0..count)
            .map(|index| resource(draw, index, if allow_cycles { count } else { index }, clones))
            .collect(),
        policy,
    }
}

/// A reference to another group, which may not have been generated yet, or to its primary.
fn target(draw: &mut Draw<'_>, before: &[GroupSpec], other: usize) -> Target {
    let clones = before.get(other).and_then(|group| group.policy.clones);
    let primary = clones.is_some_and(|clones| clones.primaries > 0) && draw.one_in(2);
    Target { group: name("g", other), primary }
}

fn clones(draw: &mut Draw<'_>) -> Clones {
    let max = draw.optional(2, |draw| 1 + draw.below(3) as u32);
    let max_instances = max.unwrap_or(3) as usize;
    Clones {
        promote_stale: false,
        max,
        min: 1 + draw.below(max_instances) as u32,
        interleave: draw.one_in(3),
        one_by_one: draw.one_in(3),
        primaries: draw.below(max_instances.min(2) + 1) as u32,
    }
}

fn limit(draw: &mut Draw<'_>) -> FailureLimit {
    [
        FailureLimit { max: 0, within_ms: 0 },
        FailureLimit { max: 1, within_ms: 60_000 },
        FailureLimit { max: 3, within_ms: 1_000 },
    ][draw.below(3)]
}

fn rule(draw: &mut Draw<'_>, clones: Option<Clones>) -> Rule {
    let conditions = [Condition::Is("yes".to_owned()), Condition::AtLeast(8), Condition::NotSet];
    let node = draw.optional(2, |draw| draw.one_of(&conditions)).flatten();
    Rule {
        node: node.into_iter().map(|condition| ("ssd".to_owned(), condition)).collect(),
        when: TimeWindow {
            hours: draw.optional(3, |draw| (draw.below(24) as u8, draw.below(24) as u8)),
            ..TimeWindow::default()
        },
        primary: clones.is_some_and(|clones| clones.primaries > 0) && draw.one_in(3),
        then: [Effect::Score(50), Effect::Never, Effect::Only][draw.below(3)],
    }
}

fn resource(draw: &mut Draw<'_>, number: usize, others: usize, clones: Option<Clones>) -> ResourceSpec {
    let others: Vec<ResourceName> =
        (0..others).filter(|other| *other != number).map(|other| name("r", other)).collect();
    let depends_on = match draw.below(4) {
        3 if others.len() > 1 => vec![AnyOf::Any(others)],
        2 | 3 => others.into_iter().map(AnyOf::One).collect(),
        1 => others.into_iter().take(1).map(AnyOf::One).collect(),
        _ => Vec::new(),
    };
    let on_fail = match draw.one_in(3) {
        true => OnFail::ALL[draw.below(OnFail::ALL.len())],
        false => OnFail::Restart,
    };
    let can_be_demoted = clones.is_some_and(|clones| clones.primaries > 0);
    ResourceSpec {
        name: name("r", number),
        kind: name_of_type(draw.below(TYPES.len())),
        depends_on,
        exclusive: Exclusive::None,
        policy: ResourcePolicy {
            on_fail: if on_fail == OnFail::Demote && !can_be_demoted { OnFail::Restart } else { on_fail },
            optional: draw.one_in(8),
            restarts: draw.optional(6, limit),
            unmanaged: draw.one_in(20),
            live_migration: draw.one_in(8),
            ..ResourcePolicy::default()
        },
        parameters: BTreeMap::new(),
    }
}

pub(super) fn name_of_type(index: usize) -> model::TypeName {
    TYPES[index].parse().unwrap_or_else(|_| panic!("{} is not a valid type name", TYPES[index]))
}
