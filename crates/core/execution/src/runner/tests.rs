//! Tests of the runner, with a simulated node that executes its effects.

mod arbitration;
mod enforcement;
mod failed_checks;
mod gates;
mod intents;
mod invariants;
mod maintenance;
mod names;
mod notes;
mod reconfiguration;
mod recovery;
mod role_recovery;
mod scale;
mod shutdown;
mod virtual_ips;

use super::*;
use crate::order::Order;
use lease::GroupGeneration;
use model::desired::{Exclusive, GroupSpec, ResourceSpec, StallPolicy, Value};
use model::stored::{Command, LeaseGrant};
use model::{ResourceName, TypeName};
use planner::Action;
use planner::State;
use resource_api::Instance;
use resource_api::{Failure, Outcome};

/// A runner in a simulated node. Monitor calls stay pending until the test completes them.
struct TestNode {
    runner: Runner,
    clock: Clock,
    /// The pending monitor calls.
    calls: Vec<(u64, ResourceId, Verb)>,
    /// A one-line summary of each relevant effect.
    actions: Vec<String>,
    /// The addresses whose lifetime the latest renewal extended.
    addresses_up: Vec<IpAddr>,
    /// The resources registered with the monitors. `notes` holds the saved start notes.
    registered: BTreeMap<ResourceId, Instance>,
    notes: BTreeMap<ResourceId, StartNote>,
    established: BTreeMap<GroupName, BTreeSet<ResourceName>>,
    /// All effects, in order.
    log: Vec<Effect>,
}

fn group(name: &str) -> GroupName {
    GroupName::new(name).unwrap()
}

fn resource(name: &str) -> ResourceName {
    ResourceName::new(name).unwrap()
}

fn order_for_web(action: Action, name: Option<&str>, generation: u64) -> Order {
    Order {
        action,
        group: group("web"),
        resource: name.map(resource),
        generation: Generation(generation),
        incarnation: None,
        revision: Revision(0),
        reason: "it was ordered".to_owned(),
        stays_primary: false,
    }
}

fn spec(kinds: &[(&str, &str)]) -> ClusterSpec {
    let mut before = None;
    let mut resources = Vec::new();
    for (name, kind) in kinds {
        let kind = TypeName::new(*kind).unwrap();
        let parameters = match kind.as_str() {
            "ip-address" => [("address".to_owned(), Value::Text("10.0.0.9/24".to_owned()))].into(),
            _ => BTreeMap::new(),
        };
        let depends_on = before.take().into_iter().map(model::desired::AnyOf::One).collect();
        before = Some(resource(name));
        let (exclusive, policy) = (kind.facts().default_exclusive, Default::default());
        resources.push(ResourceSpec {
            name: resource(name),
            kind,
            depends_on,
            exclusive,
            policy,
            parameters,
        });
    }
    let web = GroupSpec {
        name: group("web"),
        description: None,
        preferred_owners: Vec::new(),
        possible_owners: Vec::new(),
        anti_affinity: Vec::new(),
        failback: Default::default(),
        policy: Default::default(),
        resources,
    };
    ClusterSpec { groups: vec![web], ..ClusterSpec::default() }
}

impl TestNode {
    /// A node that owns no group, and whose first lease has expired.
    fn new() -> Self {
        let mut node = Self::restarted();
        let empty = std::sync::Arc::default();
        node.runner.apply_revision(node.clock, Revision(0), &empty, BTreeMap::new(), BTreeSet::new());
        node.heartbeat(0);
        node.advance_ms(1_500);
        node.heartbeat_without_grant();
        node
    }

    /// A new incarnation that has had no lease yet, and may have a predecessor.
    fn restarted() -> Self {
        let ms = Duration::from_millis;
        let figures =
            crate::protection::lease_config(ms(100), ms(300), ms(1400), ms(50), StallPolicy::Strict, None);
        let settings = Settings::new(figures).unwrap();
        let clock = Clock { boot: Moment::from_ms(10_000), wall: Timestamp::from_unix_ms(1_000_000) };
        let runner = Runner::new(NodeId(1), Incarnation([1; 8]), settings, clock.boot);
        let (calls, done, retained) = (Vec::new(), Vec::new(), Vec::new());
        Self {
            runner,
            clock,
            calls,
            actions: done,
            addresses_up: retained,
            registered: BTreeMap::new(),
            notes: BTreeMap::new(),
            established: BTreeMap::new(),
            log: Vec::new(),
        }
    }

    fn advance_ms(&mut self, ms: u64) {
        self.clock.boot = self.clock.boot.plus(Duration::from_millis(ms));
        self.clock.wall = Timestamp::from_unix_ms(self.clock.wall.unix_ms() + ms);
    }

    fn apply_ownership(&mut self, revision: u64, spec: &ClusterSpec, generation: Option<u64>) {
        let held = generation.map(|generation| (group("web"), Generation(generation))).into_iter().collect();
        self.runner.apply_revision(
            self.clock,
            Revision(revision),
            &spec.clone().into(),
            held,
            BTreeSet::new(),
        );
        self.execute_effects();
    }

    /// Runs a heartbeat, and grants the lease immediately.
    fn heartbeat(&mut self, as_of: u64) {
        let request = self.runner.on_heartbeat(self.clock);
        let grant = LeaseGrant {
            request,
            leader: NodeId(2),
            as_of: Revision(as_of),
            lease_ns: 1_400_000_000,
            clock_ns: 0,
        };
        self.runner.on_lease_granted(self.clock, &grant);
        self.execute_effects();
    }

    fn heartbeat_without_grant(&mut self) {
        self.runner.on_heartbeat(self.clock);
        self.execute_effects();
    }

    fn execute_effects(&mut self) {
        loop {
            let effects = self.runner.take_effects();
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                self.log.push(effect.clone());
                match effect {
                    Effect::Call { call, id, verb, .. } => self.calls.push((call, id, verb)),
                    Effect::OpenGate { ownership: group_gen, targets, .. } => {
                        self.actions.push(format!("open {} {}", group_gen.generation, targets.len()));
                        self.runner.on_gate_opened(self.clock, &group_gen, Ok(()));
                    }
                    Effect::CloseGate(_) => self.actions.push("close gate".to_owned()),
                    Effect::GroupClosed { .. } => self.actions.push("closed".to_owned()),
                    Effect::Release(group_gen) => {
                        self.actions.push(format!("release {}", group_gen.generation));
                    }
                    Effect::RecordFailure(_, failure) => {
                        self.actions.push(format!("failed {}", failure.reason));
                    }
                    Effect::CancelCall(call) => {
                        self.actions.push("cancel".to_owned());
                        self.calls.retain(|(other, ..)| *other != call);
                    }
                    Effect::ExtendDeadline { addresses_up: up, .. } => self.addresses_up = up,
                    Effect::RegisterResource(instance) => {
                        drop(self.registered.insert(instance.id.clone(), instance));
                    }
                    Effect::SaveStartNote(id, note) => drop(self.notes.insert(id, *note)),
                    Effect::DeleteStartNote(id) => drop(self.notes.remove(&id)),
                    Effect::SaveEstablishedResources(group, names) => {
                        drop(self.established.insert(group, names));
                    }
                    Effect::StrayAddress(id, address) => self.actions.push(format!("{id} has {address}")),
                    _ => {}
                }
            }
        }
    }

    /// Completes the oldest pending call, and returns its operation and resource.
    fn finish_call(&mut self, outcome: &Outcome) -> String {
        let (call, id, verb) = self.calls.remove(0);
        self.runner.on_call_finished(self.clock, call, outcome);
        self.execute_effects();
        format!("{verb} {}", id.resource)
    }

    fn order(&mut self, action: Action, name: Option<&str>, generation: u64) -> Result<u64, OrderError> {
        let result = self.runner.execute_order(self.clock, &order_for_web(action, name, generation));
        self.execute_effects();
        result
    }

    fn state(&self, name: &str) -> State {
        let report = self.runner.report(0);
        let copy = report.groups.get(&group("web"));
        copy.and_then(|copy| copy.resources.get(&resource(name))).map_or(State::Offline, |name| name.state)
    }

    /// A node on which all resources of the group are online.
    fn running(spec: &ClusterSpec) -> Self {
        let mut node = Self::new();
        node.apply_ownership(1, spec, None);
        for _ in &spec.groups[0].resources {
            node.finish_call(&Outcome::not_running());
        }
        node.apply_ownership(2, spec, Some(1));
        node.heartbeat(2);
        for configured in &spec.groups[0].resources {
            node.order(Action::Start, Some(configured.name.as_str()), 1).unwrap();
            node.finish_call(&Outcome::done());
        }
        node.actions.clear();
        node
    }
}

#[test]
fn group_is_opened_before_any_resource_starts() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::new();
    node.apply_ownership(1, &spec, Some(1));
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe ip");
    let refused = node.order(Action::Start, Some("ip"), 1).unwrap_err();
    assert!(matches!(refused, OrderError::Lease(_)), "{refused}");
    node.heartbeat(1);
    node.order(Action::Start, Some("ip"), 1).unwrap();
    assert_eq!(node.actions, ["open 1 1"]);
    assert_eq!(node.state("ip"), State::Starting);
    assert_eq!(node.finish_call(&Outcome::done()), "online ip");
    assert_eq!(node.state("ip"), State::Online);
}

#[test]
fn order_for_other_generation_is_refused() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let refused = node.order(Action::Stop, Some("d"), 0).unwrap_err().to_string();
    assert_eq!(refused, "the order for group web is for generation 0, but this node owns generation 1");
    assert!(node.order(Action::Start, Some("d"), 2).is_err());
    assert_eq!(node.state("d"), State::Online);
}

#[test]
fn expired_lease_stops_closes_and_releases_group() {
    let spec = spec(&[("ip", "ip-address"), ("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.advance_ms(1_401);
    node.heartbeat_without_grant();
    assert_eq!(node.actions, ["close gate"]);
    assert_eq!(node.finish_call(&Outcome::done()), "offline d", "the dependent is stopped first");
    assert_eq!(node.finish_call(&Outcome::done()), "offline ip");
    assert_eq!(node.actions, ["close gate", "closed", "release 1"]);
    assert!(node.order(Action::Start, Some("ip"), 1).is_err(), "there is no lease");
}

#[test]
fn renewal_does_not_extend_stopping_address() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::running(&spec);
    let address: IpAddr = "10.0.0.9".parse().unwrap();
    node.advance_ms(100);
    node.heartbeat(2);
    assert_eq!(node.addresses_up, [address]);
    node.order(Action::Stop, Some("ip"), 1).unwrap();
    node.advance_ms(100);
    node.heartbeat(2);
    assert_eq!(node.addresses_up, [] as [IpAddr; 0], "the monitor may remove the address at any moment");
}

#[test]
fn removed_group_keeps_address_until_dependent_has_stopped() {
    let spec = spec(&[("ip", "ip-address"), ("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.apply_ownership(3, &ClusterSpec::default(), Some(1));
    for _ in 0..30 {
        node.advance_ms(100);
        node.heartbeat(3);
        assert_eq!(node.addresses_up, ["10.0.0.9".parse::<IpAddr>().unwrap()]);
    }
    assert_eq!(node.finish_call(&Outcome::done()), "offline d");
    node.advance_ms(100);
    node.heartbeat(3);
    assert_eq!(node.addresses_up, [] as [IpAddr; 0], "the monitor may remove the address at any moment");
    assert_eq!(node.finish_call(&Outcome::done()), "offline ip");
    assert_eq!(node.actions, ["closed", "release 1"]);
}

#[test]
fn idle_open_group_is_reopened_before_start() {
    let spec = spec(&[("ip", "ip-address"), ("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    for name in ["d", "ip"] {
        node.order(Action::Stop, Some(name), 1).unwrap();
        node.finish_call(&Outcome::done());
    }
    // Only reopening gives a new deadline to a monitor whose deadline passed while the daemon stalled.
    node.order(Action::Start, Some("ip"), 1).unwrap();
    node.finish_call(&Outcome::done());
    node.order(Action::Start, Some("d"), 1).unwrap();
    assert_eq!(node.actions, ["open 1 1"], "opened once, before the first start");
}

#[test]
fn group_no_longer_owned_is_stopped_without_order() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.apply_ownership(3, &spec, None);
    assert_eq!(node.finish_call(&Outcome::done()), "offline d");
    assert_eq!(node.actions, ["close gate", "closed", "release 1"]);
}

#[test]
fn stop_cancels_start() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::new();
    node.apply_ownership(1, &spec, Some(1));
    node.finish_call(&Outcome::not_running());
    node.heartbeat(1);
    node.order(Action::Start, Some("d"), 1).unwrap();
    node.order(Action::Stop, Some("d"), 1).unwrap();
    assert_eq!(node.actions, ["open 1 0", "cancel"]);
    assert_eq!(node.finish_call(&Outcome::done()), "offline d");
    assert_eq!(node.state("d"), State::Offline);
}

#[test]
fn failed_stop_escalates_to_termination_which_is_retried() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let failed = Outcome::failed(Failure::TimedOut, "it hangs");
    node.order(Action::Stop, Some("d"), 1).unwrap();
    assert_eq!(node.finish_call(&failed), "offline d");
    assert_eq!(node.finish_call(&failed), "terminate d");
    assert_eq!(node.state("d"), State::StopFailed);
    let refused = node.order(Action::Release, None, 1).unwrap_err().to_string();
    assert_eq!(refused, "cannot release the group while web/d is stuck after a failed stop");
    node.advance_ms(10_000);
    node.heartbeat_without_grant();
    assert_eq!(node.finish_call(&Outcome::done()), "terminate d");
    assert_eq!(node.actions.last().unwrap(), "release 1");
}

#[test]
fn failure_is_reported_until_recorded_in_database() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let id = ResourceId { group: group("web"), resource: resource("d") };
    node.runner.on_monitor_event(node.clock, &id, &Outcome::not_running());
    node.execute_effects();
    assert_eq!(node.actions, ["failed the resource is no longer running"]);
    let report = node.runner.report(0);
    let reported = report.groups[&group("web")].failures.clone();
    assert_eq!(reported.len(), 1);
    node.runner.on_failure_recorded(&group("web"), &reported[0]);
    assert!(node.runner.report(0).groups[&group("web")].failures.is_empty());
    assert_eq!(node.state("d"), State::Failed);
}

#[test]
fn owned_group_found_running_is_opened_with_first_lease() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::restarted();
    node.apply_ownership(1, &spec, Some(4));
    assert_eq!(node.finish_call(&Outcome::running()), "probe ip");
    node.heartbeat(1);
    assert_eq!(node.actions, ["open 4 1"]);
    assert_eq!(node.runner.report(0).groups[&group("web")].open, Some(Generation(4)));
}

#[test]
fn order_that_was_planned_for_the_previous_daemon_is_refused() {
    let mut node = TestNode::running(&spec(&[("app", "dummy")]));
    let stop_for = |incarnation| Order { incarnation, ..order_for_web(Action::Stop, Some("app"), 1) };
    let refusal = node.runner.execute_order(node.clock, &stop_for(Some(Incarnation([2; 8]))));
    assert_eq!((refusal, node.state("app")), (Err(OrderError::WrongIncarnation), State::Online));
    // The leaders of earlier releases name no incarnation.
    for incarnation in [None, Some(node.runner.report(0).incarnation)] {
        node.runner.execute_order(node.clock, &stop_for(incarnation)).unwrap();
        assert_eq!(node.state("app"), State::Stopping);
    }
}

#[test]
fn gate_error_fails_start_and_releases_group() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::new();
    node.apply_ownership(1, &spec, Some(1));
    node.finish_call(&Outcome::not_running());
    node.heartbeat(1);
    node.runner.execute_order(node.clock, &order_for_web(Action::Start, Some("ip"), 1)).unwrap();
    let effects = node.runner.take_effects();
    let Some(Effect::OpenGate { ownership: group_gen, .. }) = effects.first() else { panic!("{effects:?}") };
    node.runner.on_gate_opened(node.clock, group_gen, Err("no room".to_owned()));
    node.execute_effects();
    assert_eq!(node.actions, ["failed could not open the gate: no room", "closed", "release 1"]);
    assert_eq!(node.state("ip"), State::Offline);
}

#[test]
fn removed_group_is_stopped_and_unregistered() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.apply_ownership(3, &ClusterSpec::default(), Some(1));
    assert_eq!(node.finish_call(&Outcome::done()), "offline d");
    assert_eq!(node.actions, ["closed", "release 1"]);
    assert!(node.runner.report(0).groups[&group("web")].is_empty());
}

#[test]
fn changed_parameters_apply_only_after_stop() {
    let mut after = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::running(&after);
    after.groups[0].resources[0].parameters =
        [("address".to_owned(), Value::Text("10.0.0.10/24".to_owned()))].into();
    node.apply_ownership(3, &after, Some(1));
    assert_eq!(node.state("ip"), State::Changed);
    node.order(Action::Stop, Some("ip"), 1).unwrap();
    node.finish_call(&Outcome::done());
    assert_eq!(node.state("ip"), State::Offline);
    node.order(Action::Start, Some("ip"), 1).unwrap();
    assert_eq!(
        node.finish_call(&Outcome::not_running()),
        "probe ip",
        "the type may reject the new parameters"
    );
    assert_eq!(node.finish_call(&Outcome::done()), "online ip");
    assert_eq!(node.state("ip"), State::Online);
}

#[test]
fn incremental_report_contains_only_changes() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let number = node.runner.report_number();
    assert!(node.runner.report(number).groups.is_empty());
    node.order(Action::Stop, Some("d"), 1).unwrap();
    assert_eq!(node.runner.report(number).groups.len(), 1);
}

#[test]
fn promotion_is_reported_immediately_and_called_once() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let before = node.runner.report_number();
    let number = node.order(Action::Promote, None, 1).unwrap();
    let copy = |node: &TestNode, since| node.runner.report(since).groups.get(&group("web")).cloned();
    assert!(copy(&node, before).unwrap().promoting, "expected in report {number}");
    assert!(number > before);
    node.order(Action::Promote, None, 1).unwrap();
    assert_eq!(node.calls.len(), 1);
    assert_eq!(node.finish_call(&Outcome::done()), "promote d");
    let copy = copy(&node, number).unwrap();
    assert!(copy.primary && !copy.promoting);
}

#[test]
fn exited_primary_is_stopped_instead_of_demoted() {
    let mut node = TestNode::running(&spec(&[("d", "dummy")]));
    node.order(Action::Promote, None, 1).unwrap();
    node.finish_call(&Outcome::done());
    let id = ResourceId { group: group("web"), resource: resource("d") };
    node.runner.on_monitor_event(node.clock, &id, &Outcome::not_running());
    node.execute_effects();
    let is_primary = |node: &TestNode| node.runner.report(0).groups[&group("web")].primary;
    assert!(is_primary(&node), "the resource may still be partly running");
    node.order(Action::Demote, None, 1).unwrap();
    assert_eq!(node.finish_call(&Outcome::done()), "offline d");
    assert!(!is_primary(&node));
}

#[test]
fn group_found_running_without_lease_is_stopped_after_previous_lease() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::restarted();
    node.apply_ownership(1, &spec, Some(4));
    node.finish_call(&Outcome::running());
    node.heartbeat_without_grant();
    assert!(node.calls.is_empty(), "the previous lease may still be valid");
    node.advance_ms(1_400);
    node.heartbeat_without_grant();
    assert_eq!(node.finish_call(&Outcome::done()), "offline ip");
    assert_eq!(node.actions, ["close gate", "closed", "release 4"]);
}

#[test]
fn released_generation_is_not_reopened() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.order(Action::Stop, Some("d"), 1).unwrap();
    node.finish_call(&Outcome::done());
    node.order(Action::Release, None, 1).unwrap();
    assert_eq!(node.actions, ["closed", "release 1"]);
    // The database may already contain the release, and another node may own the group.
    let refused = node.order(Action::Start, Some("d"), 1).unwrap_err().to_string();
    assert_eq!(refused, "this node has released web in generation 1");
    node.apply_ownership(3, &spec, Some(2));
    node.order(Action::Start, Some("d"), 2).unwrap();
    assert_eq!(node.actions.last().unwrap(), "open 2 0");
}

#[test]
fn stopped_inherited_group_is_released_and_not_started() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::restarted();
    node.apply_ownership(1, &spec, Some(4));
    node.heartbeat(1);
    assert!(node.actions.is_empty(), "the resource has not been probed yet");
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe d");
    node.heartbeat_without_grant();
    assert_eq!(node.actions, ["closed", "release 4"]);
    assert!(node.order(Action::Start, Some("d"), 4).is_err(), "the predecessor may have released it");
    node.apply_ownership(2, &spec, Some(5));
    node.order(Action::Start, Some("d"), 5).unwrap();
}

#[test]
fn termination_is_retried_under_valid_lease_after_monitor_crash() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let died = Outcome::failed(Failure::Crashed, "its monitor ended");
    node.order(Action::Stop, Some("d"), 1).unwrap();
    for _ in 0..9 {
        assert_eq!(node.finish_call(&died), "offline d");
    }
    assert_eq!(node.finish_call(&died), "terminate d");
    assert_eq!(node.state("d"), State::StopFailed);
    for _ in 0..10 {
        node.advance_ms(1_000);
        node.heartbeat(2);
    }
    assert_eq!(node.finish_call(&Outcome::done()), "terminate d");
    assert_eq!(node.state("d"), State::Offline);
}

#[test]
fn no_group_opens_while_protection_is_weaker_than_recorded() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::new();
    node.apply_ownership(1, &spec, Some(1));
    node.finish_call(&Outcome::not_running());
    node.heartbeat(1);
    node.runner.set_protection_matches_record(false);
    let refused = node.order(Action::Start, Some("ip"), 1).unwrap_err().to_string();
    assert!(refused.contains("gate and watchdog are not recorded") && node.actions.is_empty(), "{refused}");
    node.runner.set_protection_matches_record(true);
    node.order(Action::Start, Some("ip"), 1).unwrap();
    assert_eq!(node.actions, ["open 1 1"]);
}

/// The watchdog deadline on a node that has a gate for addresses but none for processes.
fn fed_until(node: &mut TestNode) -> Moment {
    let capabilities =
        model::stored::NodeCapabilities { gate: Some(model::stored::GateKind::Bpf), ..Default::default() };
    node.runner.watchdog_deadline(&capabilities).until
}

/// The expiry of a lease that was granted just now.
fn lease(node: &TestNode) -> Moment {
    node.clock.boot.plus(Duration::from_millis(1_400))
}

#[test]
fn watchdog_is_fed_until_deadline_of_ungated_group() {
    // The first type has `exclusive = "gate"`, the second `exclusive = "process"`.
    for (kind, depends) in [("ip-address", false), ("physical-disk", true)] {
        let spec = spec(&[("r", kind)]);
        let mut node = TestNode::running(&spec);
        node.heartbeat(2);
        let until = if depends { lease(&node) } else { WatchdogDeadline::UNLIMITED.until };
        assert_eq!(fed_until(&mut node), until, "{kind}");
        // The lease expires while the resource keeps running. The deadline does not advance until it has stopped.
        node.advance_ms(2_000);
        node.heartbeat_without_grant();
        assert_eq!(fed_until(&mut node), until, "{kind}");
        assert_eq!(node.finish_call(&Outcome::failed(Failure::TimedOut, "hangs")), "offline r");
        assert_eq!(fed_until(&mut node), until, "{kind}");
        assert_eq!(node.finish_call(&Outcome::done()), "terminate r");
        assert_eq!(fed_until(&mut node), WatchdogDeadline::UNLIMITED.until, "{kind}");
    }
}

#[test]
fn new_incarnation_feeds_watchdog_only_after_lease_and_probes() {
    let spec = spec(&[("d", "physical-disk")]);
    let not_fed = WatchdogDeadline::UNKNOWN.until;
    // An owned group may run until the lease expires, even before it has been probed.
    let mut node = TestNode::restarted();
    node.apply_ownership(1, &spec, Some(4));
    assert_eq!(fed_until(&mut node), not_fed);
    node.heartbeat(1);
    assert_eq!(fed_until(&mut node), lease(&node));
    node.finish_call(&Outcome::running());
    assert_eq!(fed_until(&mut node), lease(&node));
    // The group is found running before the first lease. The lease of the previous incarnation is unknown.
    let mut node = TestNode::restarted();
    node.apply_ownership(1, &spec, Some(4));
    node.finish_call(&Outcome::running());
    node.heartbeat_without_grant();
    assert_eq!(fed_until(&mut node), not_fed);
    node.heartbeat(1);
    assert_eq!(fed_until(&mut node), lease(&node));
    // A group that this node no longer owns must not run here.
    let mut node = TestNode::restarted();
    node.apply_ownership(1, &spec, None);
    node.heartbeat(1);
    assert_eq!(fed_until(&mut node), not_fed, "the resource has not been probed");
    node.finish_call(&Outcome::running());
    assert_eq!(fed_until(&mut node), not_fed, "the resource is running");
    node.order(Action::Stop, Some("d"), 4).unwrap();
    node.finish_call(&Outcome::done());
    assert_eq!(fed_until(&mut node), WatchdogDeadline::UNLIMITED.until);
    // From then on, a resource that is started manually does not affect the watchdog.
    let id = ResourceId { group: group("web"), resource: resource("d") };
    node.runner.on_monitor_event(node.clock, &id, &Outcome::running());
    assert_eq!(fed_until(&mut node), WatchdogDeadline::UNLIMITED.until);
}

#[test]
fn stray_address_is_reported_only_if_found_and_not_owned() {
    let spec = spec(&[("ip", "ip-address")]);
    let here = BTreeSet::from(["10.0.0.9".parse().unwrap()]);
    let is_reported = |owned: Option<u64>, here: &BTreeSet<_>, found: &Outcome| {
        let mut node = TestNode::new();
        node.apply_ownership(1, &spec, None);
        node.finish_call(&Outcome::not_running());
        node.apply_ownership(2, &spec, owned);
        node.actions.clear();
        node.runner.probe_stray_addresses(here);
        node.execute_effects();
        if !node.calls.is_empty() {
            node.finish_call(found);
        }
        node.actions.iter().any(|done| done == "web/ip has 10.0.0.9")
    };
    assert!(is_reported(None, &here, &Outcome::running()));
    assert!(!is_reported(None, &here, &Outcome::not_running()), "the address was just removed");
    assert!(!is_reported(Some(4), &here, &Outcome::running()), "this node owns the group");
    assert!(!is_reported(None, &BTreeSet::new(), &Outcome::running()), "the address is not on this node");
}
