//! Tests of the runner, with a simulated node that executes its effects.

mod maintenance;
mod notes;
mod reconfiguration;
mod recovery;

use super::*;
use model::desired::{Exclusive, GroupSpec, ResourceSpec, StallPolicy, Value};
use model::stored::LeaseGrant;
use model::{ResourceName, TypeName};
use planner::State;
use resource_api::{Failure, Outcome};

/// A runner in a simulated node. Monitor calls stay pending until the test completes them.
struct TestNode {
    runner: Runner,
    clock: Clock,
    /// The pending monitor calls.
    calls: Vec<(u64, ResourceId, Verb)>,
    /// A one-line summary of each relevant effect.
    done: Vec<String>,
    /// The addresses whose lifetime the latest renewal extended.
    kept: Vec<IpAddr>,
    /// The resources registered with the monitors. `notes` holds the saved start notes.
    opened: BTreeMap<ResourceId, Instance>,
    notes: BTreeMap<ResourceId, ResourceSpec>,
    /// All effects, in order.
    log: Vec<Effect>,
}

fn group(name: &str) -> GroupName {
    GroupName::new(name).unwrap()
}

fn resource(name: &str) -> ResourceName {
    ResourceName::new(name).unwrap()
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
        let (exclusive, policy) = (Exclusive::default_for(&kind), Default::default());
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
        node.runner.applied(node.clock, Revision(0), &empty, BTreeMap::new(), BTreeSet::new());
        node.beat(0);
        node.later(1_500);
        node.silent_beat();
        node
    }

    /// A new incarnation that has had no lease yet, and may have a predecessor.
    fn restarted() -> Self {
        let ms = Duration::from_millis;
        let figures =
            crate::protection::figures(ms(100), ms(300), ms(1400), ms(50), StallPolicy::Strict, None);
        let settings = Settings::new(figures).unwrap();
        let clock = Clock { boot: Moment::from_ms(10_000), wall: Timestamp::from_unix_ms(1_000_000) };
        let runner = Runner::new(NodeId(1), Incarnation([1; 8]), settings, clock.boot);
        let (calls, done, kept) = (Vec::new(), Vec::new(), Vec::new());
        Self {
            runner,
            clock,
            calls,
            done,
            kept,
            opened: BTreeMap::new(),
            notes: BTreeMap::new(),
            log: Vec::new(),
        }
    }

    fn later(&mut self, ms: u64) {
        self.clock.boot = self.clock.boot.plus(Duration::from_millis(ms));
        self.clock.wall = Timestamp::from_unix_ms(self.clock.wall.unix_ms() + ms);
    }

    fn owned(&mut self, revision: u64, spec: &ClusterSpec, generation: Option<u64>) {
        let held = generation.map(|generation| (group("web"), Generation(generation))).into_iter().collect();
        self.runner.applied(self.clock, Revision(revision), &spec.clone().into(), held, BTreeSet::new());
        self.carry_out();
    }

    /// Runs a heartbeat, and grants the lease immediately.
    fn beat(&mut self, as_of: u64) {
        let request = self.runner.beat(self.clock);
        let grant = LeaseGrant {
            request,
            leader: NodeId(2),
            as_of: Revision(as_of),
            lease_ns: 1_400_000_000,
            clock_ns: 0,
        };
        self.runner.granted(self.clock, &grant);
        self.carry_out();
    }

    fn silent_beat(&mut self) {
        self.runner.beat(self.clock);
        self.carry_out();
    }

    fn carry_out(&mut self) {
        loop {
            let effects = self.runner.effects();
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                self.log.push(effect.clone());
                match effect {
                    Effect::Call { call, id, verb, .. } => self.calls.push((call, id, verb)),
                    Effect::OpenGate { pair, targets, .. } => {
                        self.done.push(format!("open {} {}", pair.generation, targets.len()));
                        self.runner.gate_opened(self.clock, &pair, Ok(()));
                    }
                    Effect::CloseGate(_) => self.done.push("close gate".to_owned()),
                    Effect::Closed { .. } => self.done.push("closed".to_owned()),
                    Effect::Release(pair) => self.done.push(format!("release {}", pair.generation)),
                    Effect::Record(_, failure) => self.done.push(format!("failed {}", failure.reason)),
                    Effect::Cancel(call) => {
                        self.done.push("cancel".to_owned());
                        self.calls.retain(|(other, ..)| *other != call);
                    }
                    Effect::Renew { up, .. } => self.kept = up,
                    Effect::Open(instance) => drop(self.opened.insert(instance.id.clone(), instance)),
                    Effect::NoteStart(id, spec) => drop(self.notes.insert(id, spec)),
                    Effect::NoteEnd(id) => drop(self.notes.remove(&id)),
                    Effect::StrayAddress(id, address) => self.done.push(format!("{id} has {address}")),
                    _ => {}
                }
            }
        }
    }

    /// Completes the oldest pending call, and returns its operation and resource.
    fn answer(&mut self, outcome: &Outcome) -> String {
        let (call, id, verb) = self.calls.remove(0);
        self.runner.outcome(self.clock, call, outcome);
        self.carry_out();
        format!("{verb} {}", id.resource)
    }

    fn order(&mut self, action: Action, name: Option<&str>, generation: u64) -> Result<u64, Refused> {
        let order = Order {
            action,
            group: group("web"),
            resource: name.map(resource),
            generation: Generation(generation),
            revision: Revision(0),
            reason: "it was ordered".to_owned(),
        };
        let result = self.runner.order(self.clock, &order);
        self.carry_out();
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
        node.owned(1, spec, None);
        for _ in &spec.groups[0].resources {
            node.answer(&Outcome::not_running());
        }
        node.owned(2, spec, Some(1));
        node.beat(2);
        for configured in &spec.groups[0].resources {
            node.order(Action::Start, Some(configured.name.as_str()), 1).unwrap();
            node.answer(&Outcome::done());
        }
        node.done.clear();
        node
    }
}

#[test]
fn a_group_is_opened_before_anything_of_it_starts() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::new();
    node.owned(1, &spec, Some(1));
    assert_eq!(node.answer(&Outcome::not_running()), "probe ip");
    let refused = node.order(Action::Start, Some("ip"), 1).unwrap_err();
    assert!(matches!(refused, Refused::Lease(_)), "{refused}");
    node.beat(1);
    node.order(Action::Start, Some("ip"), 1).unwrap();
    assert_eq!(node.done, ["open 1 1"]);
    assert_eq!(node.state("ip"), State::Starting);
    assert_eq!(node.answer(&Outcome::done()), "online ip");
    assert_eq!(node.state("ip"), State::Online);
}

#[test]
fn an_order_for_another_ownership_is_refused() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let refused = node.order(Action::Stop, Some("d"), 0).unwrap_err().to_string();
    assert_eq!(refused, "the order for group web is for generation 0, but this node owns generation 1");
    assert!(node.order(Action::Start, Some("d"), 2).is_err());
    assert_eq!(node.state("d"), State::Online);
}

#[test]
fn when_the_lease_ends_everything_is_stopped_in_order_closed_and_released() {
    let spec = spec(&[("ip", "ip-address"), ("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.later(1_401);
    node.silent_beat();
    assert_eq!(node.done, ["close gate"]);
    assert_eq!(node.answer(&Outcome::done()), "offline d", "the dependent is stopped first");
    assert_eq!(node.answer(&Outcome::done()), "offline ip");
    assert_eq!(node.done, ["close gate", "closed", "release 1"]);
    assert!(node.order(Action::Start, Some("ip"), 1).is_err(), "there is no lease");
}

#[test]
fn an_address_that_is_being_taken_away_is_not_kept_by_the_next_renewal() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::running(&spec);
    let address: IpAddr = "10.0.0.9".parse().unwrap();
    node.later(100);
    node.beat(2);
    assert_eq!(node.kept, [address]);
    node.order(Action::Stop, Some("ip"), 1).unwrap();
    node.later(100);
    node.beat(2);
    assert_eq!(node.kept, [] as [IpAddr; 0], "the monitor may remove the address at any moment");
}

#[test]
fn a_group_that_the_file_has_no_more_keeps_its_address_until_its_program_has_ended() {
    let spec = spec(&[("ip", "ip-address"), ("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.owned(3, &ClusterSpec::default(), Some(1));
    for _ in 0..30 {
        node.later(100);
        node.beat(3);
        assert_eq!(node.kept, ["10.0.0.9".parse::<IpAddr>().unwrap()]);
    }
    assert_eq!(node.answer(&Outcome::done()), "offline d");
    node.later(100);
    node.beat(3);
    assert_eq!(node.kept, [] as [IpAddr; 0], "the monitor may remove the address at any moment");
    assert_eq!(node.answer(&Outcome::done()), "offline ip");
    assert_eq!(node.done, ["closed", "release 1"]);
}

#[test]
fn a_group_that_is_open_and_of_which_nothing_runs_is_opened_anew_before_anything_starts() {
    let spec = spec(&[("ip", "ip-address"), ("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    for name in ["d", "ip"] {
        node.order(Action::Stop, Some(name), 1).unwrap();
        node.answer(&Outcome::done());
    }
    // Only reopening gives a new deadline to a monitor whose deadline passed while the daemon stalled.
    node.order(Action::Start, Some("ip"), 1).unwrap();
    node.answer(&Outcome::done());
    node.order(Action::Start, Some("d"), 1).unwrap();
    assert_eq!(node.done, ["open 1 1"], "opened once, before the first start");
}

#[test]
fn what_is_not_this_nodes_any_more_is_stopped_without_an_order() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.owned(3, &spec, None);
    assert_eq!(node.answer(&Outcome::done()), "offline d");
    assert_eq!(node.done, ["close gate", "closed", "release 1"]);
}

#[test]
fn who_is_to_stop_while_it_starts_is_cut_short() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::new();
    node.owned(1, &spec, Some(1));
    node.answer(&Outcome::not_running());
    node.beat(1);
    node.order(Action::Start, Some("d"), 1).unwrap();
    node.order(Action::Stop, Some("d"), 1).unwrap();
    assert_eq!(node.done, ["open 1 0", "cancel"]);
    assert_eq!(node.answer(&Outcome::done()), "offline d");
    assert_eq!(node.state("d"), State::Offline);
}

#[test]
fn a_stop_that_fails_is_enforced_and_where_that_fails_too_it_stays_and_is_tried_again() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let failed = Outcome::failed(Failure::TimedOut, "it hangs");
    node.order(Action::Stop, Some("d"), 1).unwrap();
    assert_eq!(node.answer(&failed), "offline d");
    assert_eq!(node.answer(&failed), "terminate d");
    assert_eq!(node.state("d"), State::StopFailed);
    let refused = node.order(Action::Release, None, 1).unwrap_err().to_string();
    assert_eq!(refused, "cannot release the group while web/d is stuck after a failed stop");
    node.later(10_000);
    node.silent_beat();
    assert_eq!(node.answer(&Outcome::done()), "terminate d");
    assert_eq!(node.done.last().unwrap(), "release 1");
}

#[test]
fn a_failure_is_recorded_until_the_database_has_it() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let id = ResourceId { group: group("web"), resource: resource("d") };
    node.runner.noticed(node.clock, &id, &Outcome::not_running());
    node.carry_out();
    assert_eq!(node.done, ["failed the resource is no longer running"]);
    let report = node.runner.report(0);
    let seen = report.groups[&group("web")].failures.clone();
    assert_eq!(seen.len(), 1);
    node.runner.recorded(&group("web"), &seen[0]);
    assert!(node.runner.report(0).groups[&group("web")].failures.is_empty());
    assert_eq!(node.state("d"), State::Failed);
}

#[test]
fn what_ends_while_its_node_shuts_down_has_not_failed() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.runner.leave();
    let id = ResourceId { group: group("web"), resource: resource("d") };
    node.runner.noticed(node.clock, &id, &Outcome::not_running());
    node.carry_out();
    assert_eq!(node.done, [""; 0]);
    assert_eq!(node.state("d"), State::Offline);
}

#[test]
fn what_is_found_running_and_owned_is_opened_as_soon_as_there_is_a_lease() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::restarted();
    node.owned(1, &spec, Some(4));
    assert_eq!(node.answer(&Outcome::running()), "probe ip");
    node.beat(1);
    assert_eq!(node.done, ["open 4 1"]);
    assert_eq!(node.runner.report(0).groups[&group("web")].open, Some(Generation(4)));
}

#[test]
fn a_gate_that_does_not_open_is_a_failed_start_and_nothing_is_left() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::new();
    node.owned(1, &spec, Some(1));
    node.answer(&Outcome::not_running());
    node.beat(1);
    let order = Order {
        action: Action::Start,
        group: group("web"),
        resource: Some(resource("ip")),
        generation: Generation(1),
        revision: Revision(0),
        reason: String::new(),
    };
    node.runner.order(node.clock, &order).unwrap();
    let effects = node.runner.effects();
    let Some(Effect::OpenGate { pair, .. }) = effects.first() else { panic!("{effects:?}") };
    node.runner.gate_opened(node.clock, pair, Err("no room".to_owned()));
    node.carry_out();
    assert_eq!(node.done, ["failed could not open the gate: no room", "closed", "release 1"]);
    assert_eq!(node.state("ip"), State::Offline);
}

#[test]
fn a_group_that_the_file_has_no_more_is_stopped_and_forgotten() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.owned(3, &ClusterSpec::default(), Some(1));
    assert_eq!(node.answer(&Outcome::done()), "offline d");
    assert_eq!(node.done, ["closed", "release 1"]);
    assert!(node.runner.report(0).groups[&group("web")].is_empty());
}

#[test]
fn changed_parameters_are_taken_up_by_what_does_not_run_and_noted_on_what_does() {
    let mut after = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::running(&after);
    after.groups[0].resources[0].parameters =
        [("address".to_owned(), Value::Text("10.0.0.10/24".to_owned()))].into();
    node.owned(3, &after, Some(1));
    assert_eq!(node.state("ip"), State::Changed);
    node.order(Action::Stop, Some("ip"), 1).unwrap();
    node.answer(&Outcome::done());
    assert_eq!(node.state("ip"), State::Offline);
    node.order(Action::Start, Some("ip"), 1).unwrap();
    assert_eq!(node.answer(&Outcome::not_running()), "probe ip", "the type may reject the new parameters");
    assert_eq!(node.answer(&Outcome::done()), "online ip");
    assert_eq!(node.state("ip"), State::Online);
}

#[test]
fn a_report_of_what_has_changed_says_nothing_else() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let number = node.runner.number();
    assert!(node.runner.report(number).groups.is_empty());
    node.order(Action::Stop, Some("d"), 1).unwrap();
    assert_eq!(node.runner.report(number).groups.len(), 1);
}

#[test]
fn that_a_copy_is_just_becoming_the_primary_is_told_at_once_and_asked_of_its_monitor_once() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let before = node.runner.number();
    let number = node.order(Action::Promote, None, 1).unwrap();
    let copy = |node: &TestNode, since| node.runner.report(since).groups.get(&group("web")).cloned();
    assert!(copy(&node, before).unwrap().promoting, "expected in report {number}");
    assert!(number > before);
    node.order(Action::Promote, None, 1).unwrap();
    assert_eq!(node.calls.len(), 1);
    assert_eq!(node.answer(&Outcome::done()), "promote d");
    let copy = copy(&node, number).unwrap();
    assert!(copy.primary && !copy.promoting);
}

#[test]
fn a_primary_that_has_ended_by_itself_is_stopped_instead_of_demoted() {
    let mut node = TestNode::running(&spec(&[("d", "dummy")]));
    node.order(Action::Promote, None, 1).unwrap();
    node.answer(&Outcome::done());
    let id = ResourceId { group: group("web"), resource: resource("d") };
    node.runner.noticed(node.clock, &id, &Outcome::not_running());
    node.carry_out();
    let is_primary = |node: &TestNode| node.runner.report(0).groups[&group("web")].primary;
    assert!(is_primary(&node), "the resource may still be partly running");
    node.order(Action::Demote, None, 1).unwrap();
    assert_eq!(node.answer(&Outcome::done()), "offline d");
    assert!(!is_primary(&node));
}

#[test]
fn what_is_found_running_without_a_lease_is_stopped_when_the_one_before_has_surely_ended() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::restarted();
    node.owned(1, &spec, Some(4));
    node.answer(&Outcome::running());
    node.silent_beat();
    assert!(node.calls.is_empty(), "the previous lease may still be valid");
    node.later(1_400);
    node.silent_beat();
    assert_eq!(node.answer(&Outcome::done()), "offline ip");
    assert_eq!(node.done, ["close gate", "closed", "release 4"]);
}

#[test]
fn what_was_released_is_not_opened_again_in_that_ownership() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.order(Action::Stop, Some("d"), 1).unwrap();
    node.answer(&Outcome::done());
    node.order(Action::Release, None, 1).unwrap();
    assert_eq!(node.done, ["closed", "release 1"]);
    // The database may already contain the release, and another node may own the group.
    let refused = node.order(Action::Start, Some("d"), 1).unwrap_err().to_string();
    assert_eq!(refused, "this node has released web in generation 1");
    node.owned(3, &spec, Some(2));
    node.order(Action::Start, Some("d"), 2).unwrap();
    assert_eq!(node.done.last().unwrap(), "open 2 0");
}

#[test]
fn what_a_life_before_had_and_does_not_run_is_given_back_and_not_started() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::restarted();
    node.owned(1, &spec, Some(4));
    node.beat(1);
    assert!(node.done.is_empty(), "the resource has not been probed yet");
    assert_eq!(node.answer(&Outcome::not_running()), "probe d");
    node.silent_beat();
    assert_eq!(node.done, ["closed", "release 4"]);
    assert!(node.order(Action::Start, Some("d"), 4).is_err(), "the predecessor may have released it");
    node.owned(2, &spec, Some(5));
    node.order(Action::Start, Some("d"), 5).unwrap();
}

#[test]
fn a_stop_whose_monitor_died_is_enforced_again_under_a_good_lease() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let died = Outcome::failed(Failure::Crashed, "its monitor ended");
    node.order(Action::Stop, Some("d"), 1).unwrap();
    assert_eq!(node.answer(&died), "offline d");
    assert_eq!(node.answer(&died), "terminate d");
    assert_eq!(node.state("d"), State::StopFailed);
    for _ in 0..10 {
        node.later(1_000);
        node.beat(2);
    }
    assert_eq!(node.answer(&Outcome::done()), "terminate d");
    assert_eq!(node.state("d"), State::Offline);
}

#[test]
fn where_less_guards_a_node_than_the_database_says_nothing_is_opened_there() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = TestNode::new();
    node.owned(1, &spec, Some(1));
    node.answer(&Outcome::not_running());
    node.beat(1);
    node.runner.keeps_its_word(false);
    let refused = node.order(Action::Start, Some("ip"), 1).unwrap_err().to_string();
    assert!(refused.contains("gate and watchdog are not recorded") && node.done.is_empty(), "{refused}");
    node.runner.keeps_its_word(true);
    node.order(Action::Start, Some("ip"), 1).unwrap();
    assert_eq!(node.done, ["open 1 1"]);
}

/// The watchdog deadline on a node that has a gate for addresses but none for processes.
fn fed_until(node: &mut TestNode) -> Moment {
    let means = model::stored::NodeMeans { gate: Some(model::stored::GateKind::Bpf), ..Default::default() };
    node.runner.feeding(&means).until
}

/// The expiry of a lease that was granted just now.
fn lease(node: &TestNode) -> Moment {
    node.clock.boot.plus(Duration::from_millis(1_400))
}

#[test]
fn a_watchdog_is_fed_until_the_deadline_of_what_nothing_else_protects() {
    // The first type has `exclusive = "gate"`, the second `exclusive = "process"`.
    for (kind, depends) in [("ip-address", false), ("physical-disk", true)] {
        let spec = spec(&[("r", kind)]);
        let mut node = TestNode::running(&spec);
        node.beat(2);
        let until = if depends { lease(&node) } else { Feeding::FOR_EVER.until };
        assert_eq!(fed_until(&mut node), until, "{kind}");
        // The lease expires while the resource keeps running. The deadline does not advance until it has stopped.
        node.later(2_000);
        node.silent_beat();
        assert_eq!(fed_until(&mut node), until, "{kind}");
        assert_eq!(node.answer(&Outcome::failed(Failure::TimedOut, "hangs")), "offline r");
        assert_eq!(fed_until(&mut node), until, "{kind}");
        assert_eq!(node.answer(&Outcome::done()), "terminate r");
        assert_eq!(fed_until(&mut node), Feeding::FOR_EVER.until, "{kind}");
    }
}

#[test]
fn a_new_life_feeds_no_watchdog_before_it_has_a_lease_and_knows_what_is_left() {
    let spec = spec(&[("d", "physical-disk")]);
    let not_fed = Feeding::NOT_YET.until;
    // An owned group may run until the lease expires, even before it has been probed.
    let mut node = TestNode::restarted();
    node.owned(1, &spec, Some(4));
    assert_eq!(fed_until(&mut node), not_fed);
    node.beat(1);
    assert_eq!(fed_until(&mut node), lease(&node));
    node.answer(&Outcome::running());
    assert_eq!(fed_until(&mut node), lease(&node));
    // The group is found running before the first lease. The lease of the previous incarnation is unknown.
    let mut node = TestNode::restarted();
    node.owned(1, &spec, Some(4));
    node.answer(&Outcome::running());
    node.silent_beat();
    assert_eq!(fed_until(&mut node), not_fed);
    node.beat(1);
    assert_eq!(fed_until(&mut node), lease(&node));
    // A group that this node no longer owns must not run here.
    let mut node = TestNode::restarted();
    node.owned(1, &spec, None);
    node.beat(1);
    assert_eq!(fed_until(&mut node), not_fed, "the resource has not been probed");
    node.answer(&Outcome::running());
    assert_eq!(fed_until(&mut node), not_fed, "the resource is running");
    node.order(Action::Stop, Some("d"), 4).unwrap();
    node.answer(&Outcome::done());
    assert_eq!(fed_until(&mut node), Feeding::FOR_EVER.until);
    // From then on, a resource that is started manually does not affect the watchdog.
    let id = ResourceId { group: group("web"), resource: resource("d") };
    node.runner.noticed(node.clock, &id, &Outcome::running());
    assert_eq!(fed_until(&mut node), Feeding::FOR_EVER.until);
}

#[test]
fn an_address_that_somebody_gave_to_this_node_is_told_only_if_it_is_found_and_not_owned() {
    let spec = spec(&[("ip", "ip-address")]);
    let here = BTreeSet::from(["10.0.0.9".parse().unwrap()]);
    let is_reported = |owned: Option<u64>, here: &BTreeSet<_>, found: &Outcome| {
        let mut node = TestNode::new();
        node.owned(1, &spec, None);
        node.answer(&Outcome::not_running());
        node.owned(2, &spec, owned);
        node.done.clear();
        node.runner.look_for_stray_addresses(here);
        node.carry_out();
        if !node.calls.is_empty() {
            node.answer(found);
        }
        node.done.iter().any(|done| done == "web/ip has 10.0.0.9")
    };
    assert!(is_reported(None, &here, &Outcome::running()));
    assert!(!is_reported(None, &here, &Outcome::not_running()), "the address was just removed");
    assert!(!is_reported(Some(4), &here, &Outcome::running()), "this node owns the group");
    assert!(!is_reported(None, &BTreeSet::new(), &Outcome::running()), "the address is not on this node");
}
