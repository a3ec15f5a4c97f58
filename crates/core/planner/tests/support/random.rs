//! Generates random clusters: a valid configuration and a view.

use super::view::NOW_MS;
use model::desired::{
    AnyOf, Clones, ClusterSpec, Exclusive, Failback, FailureLimit, GroupPolicy, GroupSpec, NodeSpec, OnFail,
    ResourcePolicy, ResourceSpec, SeparationScope, Target,
};
use planner::{
    Degree, Failure, GroupView, InstanceView, Migration, NodeAvailability, NodeView, NotReady, Now, State,
    Takeover, View,
};
use std::collections::BTreeMap;
use test_support::Rng;

/// The size limits and features of a random cluster.
#[derive(Clone, Copy)]
pub struct ClusterShape {
    pub nodes_max: usize,
    pub groups_max: usize,
    /// Groups already have instances, some of them unhealthy.
    pub runs: bool,
    /// Groups have dependencies, colocations, affinities, clones and primaries.
    pub relations: bool,
}

/// Generates a cluster configuration.
pub fn random_spec(rng: &mut Rng, kind: ClusterShape) -> ClusterSpec {
    let nodes = 1 + rng.index(kind.nodes_max);
    let groups = 1 + rng.index(kind.groups_max);
    let limited = rng.one_in(2);
    let names: Vec<model::NodeName> = (1..=nodes).map(|n| format!("n{n}").parse().unwrap()).collect();
    let nodes = names
        .iter()
        .map(|name| NodeSpec {
            name: name.clone(),
            failure_domain: rng.one_in(2).then(|| format!("d{}", 1 + rng.index(2)).parse().unwrap()),
            attributes: BTreeMap::new(),
            capacity: match limited && !rng.one_in(4) {
                true => BTreeMap::from([("memory".to_owned(), 4 + rng.index(8) as u64)]),
                false => BTreeMap::new(),
            },
            fence: Vec::new(),
        })
        .collect();
    let mut spec = ClusterSpec { nodes, ..ClusterSpec::default() };
    for number in 0..groups {
        let group = random_group(rng, kind, &names, &spec.groups, number, limited);
        spec.groups.push(group);
    }
    if kind.relations && rng.one_in(3) {
        add_cyclic_preferences(rng, &mut spec.groups);
    }
    if kind.relations && rng.one_in(5) && groups > 1 {
        spec.one_at_a_time = vec![spec.groups.iter().map(|group| group.name.clone()).collect()];
    }
    spec
}

/// Adds preferences that may form cycles, and may therefore refer to groups later in the configuration.
fn add_cyclic_preferences(rng: &mut Rng, groups: &mut [GroupSpec]) {
    for index in 0..groups.len() {
        let other = groups[rng.index(groups.len())].name.clone();
        let policy = &mut groups[index].policy;
        match rng.index(4) {
            _ if groups[index].name == other => {}
            0 => {
                policy.near.insert(Target { group: other, primary: false }, rng.index(200) as i32 - 100);
            }
            1 => policy.prefer_after = vec![other],
            2 if !groups[index].anti_affinity.contains(&other) => groups[index].anti_affinity.push(other),
            _ => {}
        }
    }
}

fn random_group(
    rng: &mut Rng,
    kind: ClusterShape,
    nodes: &[model::NodeName],
    before: &[GroupSpec],
    number: usize,
    limited: bool,
) -> GroupSpec {
    let some = |rng: &mut Rng| -> Vec<model::NodeName> {
        nodes.iter().filter(|_| !rng.one_in(3)).cloned().collect()
    };
    let mut policy = GroupPolicy::default();
    if rng.one_in(3) {
        policy.priority = rng.index(3) as i32;
    }
    if limited {
        policy.uses = BTreeMap::from([("memory".to_owned(), 1 + rng.index(6) as u64)]);
    }
    if rng.one_in(3) {
        policy.scores = BTreeMap::from([(rng.pick(nodes).clone(), rng.index(200) as i32 - 100)]);
    }
    if rng.one_in(4) {
        policy.stickiness = rng.index(100) as i32;
    }
    if rng.one_in(6) {
        policy.restarts = Some(FailureLimit { max: rng.index(2) as u32, within_ms: 900_000 });
    }
    let target = |rng: &mut Rng| {
        let other: &GroupSpec = rng.pick(before);
        let primary = other.policy.clones.is_some_and(|clones| clones.primaries > 0) && rng.one_in(2);
        Target { group: other.name.clone(), primary }
    };
    if !before.is_empty() && rng.one_in(4) {
        policy.never_with = vec![target(rng)];
        if rng.one_in(4) {
            policy.apart_by = SeparationScope::FailureDomain;
        }
    }
    if kind.relations && !before.is_empty() {
        if rng.one_in(4) && policy.never_with.is_empty() {
            policy.runs_with = vec![target(rng)];
        }
        if rng.one_in(4) {
            policy.start_after = vec![match rng.one_in(2) {
                true => AnyOf::One(target(rng)),
                false => AnyOf::Any(vec![target(rng), target(rng)]),
            }];
        }
        if rng.one_in(4) {
            policy.near = BTreeMap::from([(target(rng), rng.index(200) as i32 - 100)]);
        }
        if rng.one_in(6) {
            policy.prefer_after = vec![target(rng).group];
        }
    }
    if kind.relations && rng.one_in(5) {
        policy.clones = Some(Clones {
            promote_stale: false,
            max: rng.one_in(2).then(|| 1 + rng.index(3) as u32),
            min: 1,
            interleave: rng.one_in(2),
            one_by_one: rng.one_in(3),
            primaries: rng.index(2) as u32,
        });
    }
    let resources = 1 + rng.index(3);
    let mut group = GroupSpec {
        name: format!("g{number}").parse().unwrap(),
        description: None,
        preferred_owners: if rng.one_in(3) { some(rng) } else { Vec::new() },
        possible_owners: if rng.one_in(3) { some(rng) } else { Vec::new() },
        anti_affinity: match kind.relations && !before.is_empty() && rng.one_in(5) {
            true => vec![rng.pick(before).name.clone()],
            false => Vec::new(),
        },
        failback: *rng.pick(&[Failback::Never, Failback::Never, Failback::Immediate]),
        policy,
        resources: Vec::new(),
    };
    for index in 0..resources {
        let earlier: Vec<model::ResourceName> =
            group.resources.iter().map(|spec| spec.name.clone()).collect();
        let spec = random_resource(rng, index, &earlier);
        group.resources.push(spec);
    }
    group
}

fn random_resource(rng: &mut Rng, index: usize, earlier: &[model::ResourceName]) -> ResourceSpec {
    let depends_on = match (earlier, rng.index(4)) {
        ([], _) | (_, 0) => Vec::new(),
        (earlier, 1) => vec![AnyOf::Any(earlier.to_vec())],
        (earlier, _) => vec![AnyOf::One(rng.pick(earlier).clone())],
    };
    let on_fail = match rng.index(12) {
        0 => OnFail::Failover,
        1 => OnFail::Ignore,
        2 => OnFail::Stop,
        3 => OnFail::Block,
        4 => OnFail::Drain,
        _ => OnFail::Restart,
    };
    ResourceSpec {
        name: format!("r{index}").parse().unwrap(),
        kind: rng.pick(&["dummy", "process", "ocf:heartbeat:Dummy", "ip-address"]).parse().unwrap(),
        depends_on,
        exclusive: Exclusive::None,
        policy: ResourcePolicy {
            on_fail,
            optional: rng.one_in(12),
            unmanaged: rng.one_in(25),
            ..ResourcePolicy::default()
        },
        parameters: BTreeMap::new(),
    }
}

/// Generates a view for a configuration.
pub fn random_view(rng: &mut Rng, spec: &ClusterSpec, kind: ClusterShape) -> View {
    let nodes = spec.nodes.iter().map(|node| NodeView {
        availability: match rng.index(10) {
            0 => NodeAvailability::Down,
            1 => *rng.pick(&[
                NodeAvailability::Draining,
                NodeAvailability::Paused,
                NodeAvailability::Isolated,
                NodeAvailability::Maintenance,
                NodeAvailability::Joining,
            ]),
            _ => NodeAvailability::Up,
        },
        not_ready: match rng.one_in(8) {
            true => vec![NotReady {
                kind: rng.pick(&["dummy", "process"]).parse().unwrap(),
                resource: None,
                reason: "broken".to_owned(),
                degree: *rng.pick(&[Degree::Unable, Degree::NotReady, Degree::NotReady, Degree::Lowered]),
            }],
            false => Vec::new(),
        },
        ..NodeView::new(node.name.clone(), NodeAvailability::Up)
    });
    let mut view = View {
        conditions: Default::default(),
        failback_due: Default::default(),
        imposed_drains: Default::default(),
        stopped: false,
        only_voter: None,
        unconfirmed_old_nodes: Vec::new(),
        now: Now { unix_ms: NOW_MS, hour: 12, ..Now::default() },
        nodes: nodes.collect(),
        groups: BTreeMap::new(),
        old_defaults: rng.one_in(4),
        witness: BTreeMap::new(),
    };
    if kind.runs {
        for group in &spec.groups {
            let known = random_group_view(rng, spec, group);
            view.groups.insert(group.name.clone(), known);
        }
    }
    view
}

fn random_group_view(rng: &mut Rng, spec: &ClusterSpec, group: &GroupSpec) -> GroupView {
    let mut known = GroupView {
        wanted_offline: rng.one_in(15),
        maintenance: rng.one_in(20),
        move_target: rng.one_in(15).then(|| rng.pick(&spec.nodes).name.clone()),
        ..GroupView::default()
    };
    let instances = match (&group.policy.clones, rng.index(5)) {
        (_, 0) => 0,
        (Some(_), more) => more.min(spec.nodes.len()),
        (None, 4) if spec.nodes.len() > 1 && rng.one_in(5) => 2,
        (None, _) => 1,
    };
    let first = rng.index(spec.nodes.len());
    let primaries = group.policy.clones.map_or(0, |clones| clones.primaries as usize);
    for index in 0..instances {
        let node = spec.nodes[(first + index) % spec.nodes.len()].name.clone();
        let resources = group.resources.iter().map(|spec| {
            let state = match rng.index(20) {
                0 => State::Offline,
                1 => State::Failed,
                2 => State::Changed,
                3 => State::Starting,
                4 => State::Stopping,
                5 if rng.one_in(3) => State::StopFailed,
                _ => State::Online,
            };
            (spec.name.clone(), state)
        });
        let resources: BTreeMap<_, _> = resources.collect();
        for (name, state) in &resources {
            if *state == State::Failed {
                let failure = Failure {
                    resource: name.clone(),
                    node: node.clone(),
                    at_ms: NOW_MS - 1000,
                    at_start: rng.one_in(3),
                };
                let times = 1 + rng.index(5);
                known.failures.extend(std::iter::repeat_n(failure, times));
            }
        }
        let primary = index < primaries && rng.one_in(2);
        known.instances.push(InstanceView {
            node,
            owned: group.policy.clones.is_some() || index == 0,
            takeover: match rng.index(6) {
                0 => Takeover::Never("no watchdog or fence device".to_owned()),
                1 => Takeover::At(NOW_MS + 2000),
                _ => Takeover::Now,
            },
            primary,
            chosen: !primary && index < primaries && rng.one_in(4),
            promotion: (primaries > 0 && !rng.one_in(3)).then(|| rng.index(100) as i32),
            resources,
        });
    }
    known
}

/// Adds what a leader sees between stable states: unprobed, added and removed resources, and live migrations.
pub fn add_transient_states(rng: &mut Rng, spec: &mut ClusterSpec, view: &mut View) {
    let nodes: Vec<model::NodeName> = spec.nodes.iter().map(|node| node.name.clone()).collect();
    for group in &mut spec.groups {
        let known = view.groups.entry(group.name.clone()).or_default();
        let other = rng.pick(&nodes).clone();
        let is_free = known.instances.iter().all(|instance| instance.node != other);
        if group.policy.clones.is_none() && known.instances.len() == 1 && is_free && rng.one_in(3) {
            add_migration(rng, group, known, other);
            continue;
        }
        if is_free && rng.one_in(4) {
            let resources = group.resources.iter().map(|spec| (spec.name.clone(), State::Unknown)).collect();
            known.instances.push(InstanceView {
                node: other,
                owned: false,
                takeover: Takeover::Now,
                primary: false,
                chosen: false,
                promotion: None,
                resources,
            });
        }
        for instance in &mut known.instances {
            let name = rng.pick(&group.resources).name.clone();
            match rng.index(10) {
                0 => instance.resources.values_mut().for_each(|state| *state = State::Unknown),
                1 => drop(instance.resources.insert(name, State::Unknown)),
                2 => drop(instance.resources.insert("removed".parse().unwrap(), State::Online)),
                3 => {
                    instance.resources.remove(&name);
                    known.added.entry(instance.node.clone()).or_default().insert(name);
                }
                _ => {}
            }
        }
    }
    view.abort_interrupted_migrations();
}

/// Turns a group with one instance into a guest that may be migrated, is being migrated, or could not be migrated.
fn add_migration(rng: &mut Rng, group: &mut GroupSpec, known: &mut GroupView, to: model::NodeName) {
    group.resources.truncate(1);
    let guest = &mut group.resources[0];
    guest.kind = "ocf:heartbeat:VirtualDomain".parse().unwrap();
    guest.policy = ResourcePolicy { live_migration: true, ..ResourcePolicy::default() };
    known.instances[0].resources = BTreeMap::from([(guest.name.clone(), State::Online)]);
    let source = known.instances[0].clone();
    known.migration = match rng.index(3) {
        0 => None,
        1 => Some(Migration::Failed { to, reason: "no route".to_owned() }),
        _ => {
            known.instances.push(InstanceView { node: to.clone(), resources: BTreeMap::new(), ..source });
            Some(Migration::InProgress { from: source.node, to })
        }
    };
}
