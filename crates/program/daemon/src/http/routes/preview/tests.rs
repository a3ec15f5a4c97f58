//! Compares the predicted effect of every verb with the effect of its commands on the cluster database.

use super::effects::to_request;
use crate::http::routes::{groups, resources};
use api::Intent;
use api::verb::{SubjectKind, VERBS, Verb};
use execution::leader::view::{Environment, Inputs, NodeAttributes, Observations};
use execution::{Clock, InstanceReport, Report, Reports, ResourceReport};
use model::stored::{
    Actor, ClusterRecord, ClusterState, Command, DataIdentity, FailedMigration, GroupChange, NodeIntent,
    Outcome, PROTOCOL, Proposal, ReplicationReport, ReplicationState,
};
use model::{ClusterId, GroupName, Incarnation, Moment, NodeId, RequestId, Secret, Timestamp};
use planner::request::Request;
use planner::{Action, Now, State, Takeover, View};
use serde_json::{Value, from_value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const NOW_MS: u64 = 1_800_000_000_000;

const NODES: [&str; 3] = ["n1", "n2", "n3"];

fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

/// Three nodes. n1 is the leader, and runs `web` and `only-n1`; `only-n3` has no owner.
#[derive(Clone)]
struct Cluster {
    state: ClusterState,
    proposals: u64,
    down: BTreeSet<NodeId>,
    leaving: BTreeSet<NodeId>,
    /// The resources of owned groups that are not online, by `GROUP/RESOURCE`.
    states: BTreeMap<String, State>,
}

fn group(name: &str, possible_owners: &[&str], policy: &Value) -> Value {
    let resource = |name| json!({"name": name, "type": "dummy", "exclusive": "none"});
    json!({"name": name, "possible_owners": possible_owners, "policy": policy,
        "resources": [resource("a"), resource("b")]})
}

impl Cluster {
    fn new() -> Self {
        let member = |(id, name): (u64, &str)| {
            let record = json!({"name": name, "endpoints": [format!("10.0.0.{id}:7400")], "certificate": "",
                "protocol": {"min": PROTOCOL.max, "max": PROTOCOL.max}, "software": "",
                "joined": Timestamp::default(), "confirmed": true});
            (NodeId(id), from_value(record).unwrap())
        };
        let record = ClusterRecord {
            id: ClusterId([1; 16]),
            name: name("shop"),
            formed: Timestamp::default(),
            ca_certificate: String::new(),
            ca_key: Secret::new(""),
            heartbeat_key: Secret::new(""),
        };
        let nodes = (1..).zip(NODES).map(member).collect();
        let state = ClusterState { cluster: Some(record), nodes, ..ClusterState::default() };
        let (down, leaving, states) = Default::default();
        let mut cluster = Self { state, proposals: 0, down, leaving, states };
        cluster.configure(&[
            group("web", &[], &json!({})),
            group("only-n1", &["n1"], &json!({})),
            group("only-n3", &["n3"], &json!({})),
        ]);
        cluster.own("web", 1);
        cluster.own("only-n1", 1);
        cluster
    }

    /// Adds groups to the configuration.
    fn configure(&mut self, added: &[Value]) {
        let mut spec = Arc::unwrap_or_clone(self.state.spec.clone());
        spec.groups.extend(added.iter().map(|group| from_value(group.clone()).unwrap()));
        let text = format!("# {} groups", spec.groups.len());
        self.commit(Command::Configure { cluster: name("shop"), spec, text, if_revision: None });
    }

    fn propose(&mut self, command: Command) -> Outcome {
        self.proposals += 1;
        let request = RequestId(u128::from(self.proposals).to_be_bytes());
        let (at, actor) = (Timestamp::from_unix_ms(NOW_MS), Actor::Local { node: name("n1"), uid: 0 });
        store::machine::apply(&mut self.state, &Proposal { request, at, actor, command }).0
    }

    #[track_caller]
    fn commit(&mut self, command: Command) {
        let outcome = self.propose(command);
        assert!(matches!(outcome, Outcome::Done { .. }), "{outcome:?}");
    }

    fn own(&mut self, group: &str, node: u64) {
        let group: GroupName = name(group);
        let if_generation = self.state.groups.get(&group).map(|record| record.generation).unwrap_or_default();
        self.commit(Command::Own { group, node: NodeId(node), if_generation, failover: false });
    }

    fn set(&mut self, group: &str, change: GroupChange) {
        self.commit(Command::SetGroup { group: name(group), change });
    }

    fn set_intent(&mut self, node: &str, intent: NodeIntent) {
        self.commit(Command::SetNodeIntent { node: name(node), intent });
    }

    fn fail(&mut self, group: &str, resource: &str, node: u64, reason: &str) {
        let (group, resource, reason) = (name(group), name(resource), reason.to_owned());
        self.commit(Command::RecordFailure { group, resource, node: NodeId(node), at_start: true, reason });
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.state.nodes.contains_key(&node) && !self.down.contains(&node)
    }

    fn report(&self, node: NodeId) -> Report {
        let instance = |group: &model::desired::GroupSpec| {
            let record = self.state.groups.get(&group.name)?.ownerships.get(&node)?;
            let resources = group.resources.iter().map(|resource| {
                let state = self.states.get(&format!("{}/{}", group.name, resource.name));
                let state = state.copied().unwrap_or(State::Online);
                (resource.name.clone(), ResourceReport { state, text: String::new() })
            });
            let replication = group.replicated_resource().map(|_| ReplicationReport {
                state: ReplicationState::Disconnected,
                identity: Some(data_identity()),
                is_verified: true,
                ..ReplicationReport::default()
            });
            let (open, resources) = (Some(record.generation), resources.collect());
            Some((
                group.name.clone(),
                InstanceReport { open, resources, replication, ..InstanceReport::default() },
            ))
        };
        let groups = self.state.spec.groups.iter().filter_map(instance).collect();
        let (incarnation, revision) = (Incarnation([1; 8]), self.state.revision);
        Report {
            node,
            incarnation,
            number: 1,
            since: 0,
            revision,
            leaving: self.leaving.contains(&node),
            groups,
        }
    }

    /// The view that the leader builds.
    fn view(&self) -> View {
        let up: Vec<NodeId> = self.state.nodes.keys().copied().filter(|id| self.is_up(*id)).collect();
        let mut reports = Reports::default();
        for id in &up {
            reports.merge(self.report(*id));
        }
        let observed = Observations {
            me: up.first().copied(),
            has_quorum: true,
            voters: self.state.nodes.keys().copied().collect(),
            heartbeat_networks: up.iter().map(|id| (*id, [0].into())).collect(),
            ..Observations::default()
        };
        Inputs { state: &self.state, reports: &reports, observed: &observed, environment: self }.build_view()
    }

    /// Executes an intent as its route does. Returns `false` if the route or the database rejects it.
    fn execute(&mut self, intent: &Intent) -> bool {
        let (subject, resource) = intent.subject.split_once('/').unwrap_or((&intent.subject, ""));
        let set = |change| Command::SetGroup { group: name(subject), change };
        let set_intent = |intent| Command::SetNodeIntent { node: name(subject), intent };
        let on = intent.verb == Verb::MaintenanceOn;
        let commands = match intent.verb {
            Verb::Move => vec![set(GroupChange::Move(Some(name(&intent.to))))],
            Verb::Promote => vec![Command::AllowPromotion { group: name(subject), node: name(&intent.to) }],
            Verb::Online => {
                let clear = groups::clear_failures_command(&self.state, &name(subject));
                clear.into_iter().chain([set(GroupChange::Online)]).collect()
            }
            Verb::Offline => vec![set(GroupChange::Offline)],
            Verb::MaintenanceOn | Verb::MaintenanceOff if subject.is_empty() => {
                vec![Command::SetMaintenance { on }]
            }
            Verb::MaintenanceOn | Verb::MaintenanceOff => vec![set(GroupChange::Maintenance(on))],
            Verb::ClusterStop => vec![Command::SetStopped { stopped: true }],
            Verb::ClusterStart => vec![Command::SetStopped { stopped: false }],
            Verb::Clear => vec![resources::clear_command(&self.state, &name(subject), &name(resource))],
            Verb::Restart | Verb::Fail => return self.execute_on_owners(intent.verb, subject, resource),
            Verb::Drain => vec![set_intent(NodeIntent::Draining)],
            Verb::Pause => vec![set_intent(NodeIntent::Paused)],
            Verb::Resume => vec![set_intent(NodeIntent::Active)],
            Verb::ConfirmDown if self.is_up(self.state.node_named(&name(subject)).unwrap().0) => {
                return false;
            }
            Verb::ConfirmDown => vec![Command::ConfirmDown { node: name(subject), incarnation: None }],
            Verb::Evict => vec![Command::Evict { node: name(subject) }],
            other => panic!("{other:?} has a request, so this test needs its commands"),
        };
        commands.into_iter().all(|command| matches!(self.propose(command), Outcome::Done { .. }))
    }

    /// The owners report the new state of the resource, and record a failure.
    fn execute_on_owners(&mut self, verb: Verb, group: &str, resource: &str) -> bool {
        let record = self.state.groups.get(&name::<GroupName>(group));
        let owners: Vec<NodeId> =
            record.into_iter().flat_map(|record| record.ownerships.keys().copied()).collect();
        if owners.is_empty() || owners.iter().any(|owner| !self.is_up(*owner)) {
            return false;
        }
        let state = if verb == Verb::Fail { State::Failed } else { State::Changed };
        self.states.insert(format!("{group}/{resource}"), state);
        for node in owners.into_iter().filter(|_| verb == Verb::Fail) {
            let (group, resource, reason) = (name(group), name(resource), "injected".to_owned());
            self.commit(Command::RecordFailure { group, resource, node, at_start: false, reason });
        }
        true
    }

    /// Every intent with this verb: for each subject and, if the verb has one, each target.
    fn intents(&self, verb: Verb) -> Vec<Intent> {
        let groups = self.state.spec.groups.iter();
        let subjects: Vec<String> = match verb.entry().subject {
            SubjectKind::Group => groups.map(|group| group.name.to_string()).collect(),
            SubjectKind::GroupOrAll => {
                groups.map(|group| group.name.to_string()).chain([String::new()]).collect()
            }
            SubjectKind::Resource => groups.map(|group| format!("{}/a", group.name)).collect(),
            SubjectKind::Node | SubjectKind::NodeOrAll => NODES.map(str::to_owned).into(),
            SubjectKind::Text | SubjectKind::Nothing => vec![String::new()],
        };
        let targets = if matches!(verb, Verb::Move | Verb::Promote) { &NODES[..] } else { &[""] };
        let with_targets = |subject: &String| {
            let intent = |to| from_value(json!({"verb": verb, "subject": subject, "to": to})).unwrap();
            targets.iter().map(intent).collect::<Vec<_>>()
        };
        subjects.iter().flat_map(with_targets).collect()
    }

    fn predict(&self, request: &Request) -> planner::Plan {
        let mut view = self.view();
        request.apply(&self.state.spec, &mut view);
        planner::plan(&self.state.spec, &view)
    }

    fn outages(&self, request: &Request) -> Vec<String> {
        let outages = request.find_outages(&self.state.spec, &self.view());
        outages.into_iter().map(|outage| outage.group.to_string()).collect()
    }
}

impl Environment for Cluster {
    fn clock(&self) -> Clock {
        Clock { boot: Moment::from_ms(0), wall: Timestamp::from_unix_ms(NOW_MS) }
    }

    fn local_time(&self) -> Now {
        Now::at(NOW_MS, 0)
    }

    fn takeover_after(&self, _: &GroupName, owner: NodeId, _: lease::Wait) -> Takeover {
        if self.down.contains(&owner) {
            Takeover::Never("it may be running".to_owned())
        } else {
            Takeover::Now
        }
    }

    fn will_fence(&self, _: &ClusterState, _: NodeId) -> bool {
        false
    }

    fn agent_attributes(&self) -> NodeAttributes {
        NodeAttributes::new()
    }
}

fn data_identity() -> DataIdentity {
    DataIdentity { id: "1".to_owned(), format: 15 }
}

/// `only-n3` has failed on its only possible owner, and may not be restarted.
fn fail_permanently(cluster: &mut Cluster) {
    let never = from_value(json!({"restarts": "never"})).unwrap();
    Arc::make_mut(&mut cluster.state.spec).groups[2].policy = never;
    cluster.fail("only-n3", "b", 3, "exit code 1");
}

/// A database has lost its primary n3, the only member of the in-sync set.
fn lose_primary(cluster: &mut Cluster) {
    cluster.configure(&[json!({"name": "db", "policy": {"clones": {"primaries": 1}},
        "resources": [{"name": "a", "type": "postgresql", "exclusive": "gate"}]})]);
    cluster.own("db", 1);
    cluster.own("db", 2);
    let record = cluster.state.replicas.entry(name("db")).or_default();
    (record.identity, record.in_sync) = (Some(data_identity()), [NodeId(3)].into());
    cluster.down.insert(NodeId(3));
}

/// The live migration of a virtual machine from n2 has failed.
fn fail_migration(cluster: &mut Cluster) {
    cluster.configure(&[
        json!({"name": "vm", "resources": [{"name": "a", "type": "ocf:heartbeat:VirtualDomain",
        "exclusive": "none", "policy": {"live_migration": true}}]}),
    ]);
    cluster.own("vm", 2);
    cluster.set_intent("n2", NodeIntent::Draining);
    let failed = FailedMigration { target: NodeId(3), reason: "no memory".to_owned() };
    cluster.state.groups.get_mut(&name::<GroupName>("vm")).unwrap().failed_migration = Some(failed);
    assert!(cluster.view().groups[&name::<GroupName>("vm")].migration.is_some());
}

/// Changes to the initial cluster, which the test also combines in pairs.
const SITUATIONS: [fn(&mut Cluster); 17] = [
    |_| {},
    fail_permanently,
    lose_primary,
    fail_migration,
    |cluster| cluster.fail("only-n3", "a", 3, &resource_api::Failure::Corrupt.to_string()),
    |cluster| {
        cluster.fail("web", "a", 2, "exit code 1");
        cluster.state.groups.get_mut(&name::<GroupName>("web")).unwrap().failovers =
            vec![Timestamp::from_unix_ms(NOW_MS); 9];
    },
    |cluster| cluster.fail("web", "b", 3, "exit code 1"),
    |cluster| _ = cluster.down.insert(NodeId(3)),
    |cluster| _ = cluster.down.insert(NodeId(1)),
    |cluster| _ = cluster.leaving.insert(NodeId(3)),
    |cluster| cluster.state.nodes.get_mut(&NodeId(3)).unwrap().readiness.maintenance = true,
    |cluster| cluster.set_intent("n3", NodeIntent::Draining),
    |cluster| cluster.set("web", GroupChange::Move(Some(name("n2")))),
    |cluster| cluster.set("only-n3", GroupChange::Offline),
    |cluster| cluster.set("only-n3", GroupChange::Maintenance(true)),
    |cluster| cluster.commit(Command::SetMaintenance { on: true }),
    |cluster| cluster.commit(Command::SetStopped { stopped: true }),
];

/// Asserts that the predicted view and the leader's next view give the same plan.
fn assert_predicted(before: &Cluster, after: &Cluster, request: &Request, context: &str) {
    let (spec, mut predicted, actual) = (&before.state.spec, before.view(), after.view());
    request.apply(spec, &mut predicted);
    let summary = |view: &View| {
        let plan = planner::plan(spec, view);
        let steps = plan.steps.into_iter().map(|step| (step.action, step.group, step.resource, step.node));
        let places =
            plan.report.groups.into_iter().map(|report| (report.group, report.outcome, report.places));
        (steps.collect::<Vec<_>>(), places.collect::<Vec<_>>())
    };
    assert_eq!(summary(&predicted), summary(&actual), "{request:?} {context}");
    // These affect later plans, even if they do not affect the next one.
    let requests_and_history = |view: &View| {
        let of_group = |group: &planner::GroupView| {
            let history = (group.failures.len(), group.failovers.len(), group.migration.clone());
            (group.wanted_offline, group.maintenance, group.move_target.clone(), history)
        };
        view.groups.values().map(of_group).collect::<Vec<_>>()
    };
    assert_eq!(requests_and_history(&predicted), requests_and_history(&actual), "{request:?} {context}");
}

#[test]
fn prediction_of_every_verb_matches_the_state_machine() {
    let mut compared = BTreeSet::new();
    let count = SITUATIONS.len();
    for (first, second) in (0..count).flat_map(|first| (first + 1..count).map(move |second| (first, second)))
    {
        let mut before = Cluster::new();
        SITUATIONS[first](&mut before);
        SITUATIONS[second](&mut before);
        for intent in VERBS.iter().flat_map(|entry| before.intents(entry.verb)) {
            let Some(request) = to_request(&before.state, &intent, &intent.to) else { continue };
            let mut after = before.clone();
            if after.execute(&intent) {
                assert_predicted(&before, &after, &request, &format!("in situations {first} and {second}"));
                compared.insert(intent.verb as usize);
            }
        }
    }
    // The verbs after `evict` start rollouts or do not affect placement.
    assert_eq!(compared, (0..=Verb::Evict as usize).collect());
}

fn starts(plan: &planner::Plan, group: &str) -> bool {
    plan.steps.iter().any(|step| step.action == Action::Start && step.group.as_str() == group)
}

#[test]
fn online_starts_a_group_that_has_failed_on_its_only_possible_owner() {
    let mut cluster = Cluster::new();
    fail_permanently(&mut cluster);
    assert!(!starts(&planner::plan(&cluster.state.spec, &cluster.view()), "only-n3"));
    assert!(starts(&cluster.predict(&Request::Online(name("only-n3"))), "only-n3"));
}

#[test]
fn resume_starts_nothing_on_a_node_that_is_down() {
    let mut cluster = Cluster::new();
    cluster.set_intent("n3", NodeIntent::Draining);
    assert!(starts(&cluster.predict(&Request::Resume(name("n3"))), "only-n3"));
    cluster.down.insert(NodeId(3));
    assert!(!starts(&cluster.predict(&Request::Resume(name("n3"))), "only-n3"));
}

#[test]
fn outages_are_the_groups_that_go_down_as_a_side_effect() {
    let mut cluster = Cluster::new();
    cluster.configure(&[group("app", &[], &json!({"start_after": ["only-n1"]}))]);
    cluster.own("app", 2);
    assert_eq!(cluster.outages(&Request::Drain(name("n1"))), ["app", "only-n1"]);
    assert_eq!(cluster.outages(&Request::Evict(name("n1"))), ["app", "only-n1"]);
    assert_eq!(cluster.outages(&Request::Offline(name("only-n1"))), ["app"]);
    for harmless in [Request::Drain(name("n2")), Request::Pause(name("n1")), Request::StopCluster] {
        assert_eq!(cluster.outages(&harmless), [""; 0], "{harmless:?}");
    }
    cluster.set("only-n1", GroupChange::Offline);
    assert_eq!(cluster.outages(&Request::Drain(name("n1"))), [""; 0], "the groups go down anyway");
}

#[test]
fn loss_of_the_only_possible_primary_is_an_outage() {
    let mut cluster = Cluster::new();
    lose_primary(&mut cluster);
    cluster.state.replicas.values_mut().for_each(|record| record.in_sync = [NodeId(2)].into());
    assert_eq!(cluster.outages(&Request::Drain(name("n2"))), ["db"]);
}
