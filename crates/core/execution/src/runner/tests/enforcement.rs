//! Tests of deadlines that a monitor or the kernel enforces under a valid lease.

use super::*;

fn web() -> TestNode {
    TestNode::running(&spec(&[("ip", "ip-address"), ("d", "dummy")]))
}

fn id(name: &str) -> ResourceId {
    ResourceId { group: group("web"), resource: resource(name) }
}

impl TestNode {
    /// Reports an enforcement that happened `ago_ms` ago, and returns the interruptions that the history gets.
    fn enforce(&mut self, by: Enforcer, ago_ms: u64) -> Vec<Option<Interruption>> {
        let (at, since) =
            (Moment(self.clock.boot.0 - Duration::from_millis(ago_ms)), self.runner.report_number());
        self.runner.on_deadline_enforced(self.clock, &group("web"), Enforcement { at, by });
        self.execute_effects();
        self.interruptions_since(since)
    }

    /// Like [`Self::enforce`], for the lifetime of an address.
    fn expire_address(&mut self, address: IpAddr, at: Moment) -> Vec<Option<Interruption>> {
        let since = self.runner.report_number();
        self.runner.on_address_expired(self.clock, address, at);
        self.execute_effects();
        self.interruptions_since(since)
    }

    fn interruptions_since(&self, report: u64) -> Vec<Option<Interruption>> {
        self.runner.service_changes(self.clock, report).map(|status| status.interruption).collect()
    }

    fn compare(&mut self, state: &MonitorState) {
        self.runner.compare_with_monitors(self.clock, state);
        self.execute_effects();
    }
}

#[test]
fn group_that_its_monitor_stopped_is_released_without_a_failure() {
    let mut node = web();
    node.advance_ms(300);
    let missed = Interruption::DeadlineMissed(Duration::from_millis(200), Enforcer::Monitor);
    assert_eq!(node.enforce(Enforcer::Monitor, 200), [Some(missed)]);
    assert_eq!(node.enforce(Enforcer::Monitor, 200), [], "a repeated report changes nothing");
    node.runner.on_monitor_event(node.clock, &id("ip"), &Outcome::not_running());
    assert_eq!(node.finish_call(&Outcome::done()), "offline d");
    assert_eq!(node.finish_call(&Outcome::done()), "offline ip");
    assert_eq!(node.actions, ["closed", "release 1"]);
}

#[test]
fn call_that_the_expiry_cancelled_is_no_failure() {
    let mut node = web();
    node.order(Action::Promote, None, 1).unwrap();
    node.enforce(Enforcer::Monitor, 0);
    assert_eq!(node.finish_call(&Outcome::failed(Failure::Cancelled, "")), "promote ip");
    while !node.calls.is_empty() {
        node.finish_call(&Outcome::done());
    }
    assert_eq!(node.actions, ["cancel", "closed", "release 1"]);
}

#[test]
fn expiry_of_an_earlier_opening_is_ignored() {
    let mut node = web();
    assert_eq!(node.enforce(Enforcer::Monitor, 1), []);
    assert_eq!((node.state("d"), node.calls.len()), (State::Online, 0));
}

#[test]
fn gate_that_was_renewed_late_is_an_outage_without_a_restart() {
    let mut node = web();
    node.advance_ms(300);
    let missed = Interruption::DeadlineMissed(Duration::from_millis(40), Enforcer::LateGate);
    assert_eq!(node.enforce(Enforcer::LateGate, 40), [Some(missed), None]);
    assert_eq!((node.state("d"), node.calls.len()), (State::Online, 0));
}

#[test]
fn expired_address_is_added_again_and_is_an_outage_without_a_restart() {
    let mut node = web();
    node.advance_ms(300);
    let (address, at) = (node.runner.address_of(&id("ip")).unwrap(), node.clock.boot);
    let missed =
        |ms| Interruption::DeadlineMissed(Duration::from_millis(ms), Enforcer::AddressLifetime(address));
    assert_eq!(node.expire_address("10.0.0.8".parse().unwrap(), at), [], "it is not a virtual IP");
    assert_eq!(node.expire_address(address, at), [Some(missed(0))]);
    node.runner.on_monitor_event(node.clock, &id("ip"), &Outcome::not_running());

    node.advance_ms(20);
    let since = node.runner.report_number();
    assert_eq!(node.finish_call(&Outcome::done()), "online ip");
    assert_eq!(node.interruptions_since(since), [Some(missed(20)), None]);
    assert_eq!(node.finish_call(&Outcome::running()), "probe ip");
    assert_eq!(node.expire_address(address, at), [], "a repeated report changes nothing");
    assert_eq!((node.state("ip"), node.state("d")), (State::Online, State::Online));
    assert_eq!((node.calls.len(), node.actions.len()), (0, 0));
}

#[test]
fn expired_address_that_cannot_be_added_again_has_failed() {
    let mut node = web();
    node.expire_address(node.runner.address_of(&id("ip")).unwrap(), node.clock.boot);
    assert_eq!(node.finish_call(&Outcome::failed(Failure::Generic, "no such interface")), "online ip");
    while !node.calls.is_empty() {
        node.finish_call(&Outcome::done());
    }
    assert_eq!(node.state("ip"), State::Failed);
}

#[test]
fn expired_address_is_not_added_again_after_the_lease() {
    let mut node = web();
    node.clock.boot = node.clock.boot.plus(Duration::from_secs(60));
    node.expire_address(node.runner.address_of(&id("ip")).unwrap(), node.clock.boot);
    assert_eq!(node.finish_call(&Outcome::done()), "offline d");
    assert_eq!(node.finish_call(&Outcome::done()), "offline ip");
}

#[test]
fn address_lifetime_is_extended_while_a_probe_waits_for_the_monitor() {
    let mut node = web();
    node.order(Action::Probe, Some("ip"), 1).unwrap();
    node.advance_ms(100);
    node.heartbeat(2);
    assert_eq!(node.addresses_up, ["10.0.0.9".parse::<IpAddr>().unwrap()]);
}

#[test]
fn comparison_finds_what_no_event_reported() {
    let failed: BTreeMap<_, _> = [(id("d"), Outcome::not_running())].into();
    let mut node = web();
    let state = MonitorState { failed: failed.clone(), ..MonitorState::default() };
    node.compare(&state);
    node.compare(&state);
    assert_eq!(node.actions, ["failed the resource is no longer running"]);

    let mut node = web();
    node.compare(&MonitorState { failed, expired: [(group("web"), node.clock.boot)].into() });
    assert_eq!((node.state("d"), node.actions.len()), (State::Stopping, 0));
}

fn outcomes_of_a_stop() -> [Outcome; 2] {
    [Outcome::not_running(), Outcome::failed(Failure::Generic, "killed by signal 9")]
}

#[test]
fn stop_by_the_monitor_of_the_previous_daemon_is_no_failure() {
    for outcome in outcomes_of_a_stop() {
        for (delay_ms, state) in [(1_000, State::Stopping), (6_000, State::Online)] {
            let mut node = web();
            node.runner.on_adopted_after_deadline(node.clock, &group("web"));
            for _ in 0..delay_ms / 500 {
                node.advance_ms(500);
                node.heartbeat(2);
            }
            node.runner.attribute_to_previous_monitor(node.clock, &id("d"), &outcome);
            assert_eq!(node.state("d"), state, "{outcome:?} after {delay_ms} ms");
        }
    }
}

#[test]
fn stop_before_the_first_lease_of_a_new_daemon_is_no_failure() {
    for outcome in outcomes_of_a_stop() {
        let mut node = TestNode::restarted();
        node.apply_ownership(1, &spec(&[("ip", "ip-address")]), Some(4));
        node.finish_call(&Outcome::running());
        node.heartbeat_without_grant();
        node.runner.attribute_to_previous_monitor(node.clock, &id("ip"), &Outcome::running());
        assert_eq!(node.state("ip"), State::Online);

        node.runner.attribute_to_previous_monitor(node.clock, &id("ip"), &outcome);
        node.runner.on_monitor_event(node.clock, &id("ip"), &outcome);
        node.execute_effects();
        assert_eq!(node.finish_call(&Outcome::done()), "offline ip");
        assert_eq!(node.actions, ["close gate", "closed", "release 4"]);
    }
}

#[test]
fn only_programs_that_rely_on_the_gate_and_store_no_data_are_killed_at_the_deadline() {
    let mut spec = spec(&[
        ("ip", "ip-address"),
        ("unit", "systemd:haproxy"),
        ("agent", "ocf:heartbeat:nginx"),
        ("database", "systemd:redis-server"),
        ("launcher", "systemd:docker"),
        ("mount", "ocf:heartbeat:Filesystem"),
    ]);
    spec.groups[0].resources.iter_mut().for_each(|resource| resource.policy.default_exclusive = true);
    let mut node = TestNode::new();
    node.apply_ownership(1, &spec, None);
    assert_eq!(node.runner.killed_at_deadline(&group("web")), [resource("agent"), resource("unit")]);
}
