//! Tests of obstacles, which are not resource failures, and of newcomers, whose failures do not affect their group.

use super::*;

fn text(node: &TestNode, name: &str) -> String {
    let report = node.runner.report(0);
    let copy = report.groups.get(&group("web"));
    copy.and_then(|copy| copy.resources.get(&resource(name)))
        .map_or_else(String::new, |name| name.text.clone())
}

fn no_carrier() -> Outcome {
    Outcome::failed(Failure::Generic, "eth0 has no carrier")
}

#[test]
fn status_text_is_reported_until_resource_stops() {
    let mut node = TestNode::running(&spec(&[("d", "dummy")]));
    let with_text = |outcome: Outcome| Outcome { text: "reserved for this node".to_owned(), ..outcome };
    node.order(Action::Stop, Some("d"), 1).unwrap();
    node.finish_call(&Outcome::done());
    assert_eq!(text(&node, "d"), "");
    node.order(Action::Start, Some("d"), 1).unwrap();
    node.finish_call(&with_text(Outcome::done()));
    assert_eq!((node.state("d"), text(&node, "d").as_str()), (State::Online, "reserved for this node"));
    node.order(Action::Stop, Some("d"), 1).unwrap();
    node.finish_call(&with_text(Outcome::done()));
    assert_eq!(text(&node, "d"), "");
}

#[test]
fn external_cause_is_not_failure_and_is_reported_until_gone() {
    let spec = spec(&[("ip", "ip-address"), ("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let id = ResourceId { group: group("web"), resource: resource("ip") };
    node.runner.on_monitor_event(node.clock, &id, &no_carrier());
    node.execute_effects();
    assert_eq!(node.finish_call(&no_carrier()), "validate ip");
    assert_eq!(
        (node.state("ip"), text(&node, "ip").as_str()),
        (State::Failed, "cannot run here: eth0 has no carrier")
    );
    for name in ["d", "ip"] {
        node.order(Action::Stop, Some(name), 1).unwrap();
        node.finish_call(&Outcome::done());
    }
    assert_eq!(text(&node, "ip"), "cannot run here: eth0 has no carrier");
    assert_eq!(node.actions, [] as [&str; 0], "nothing failed");
    node.advance_ms(300);
    node.heartbeat(2);
    assert_eq!(node.finish_call(&no_carrier()), "validate ip");
    assert_eq!(text(&node, "ip"), "cannot run here: eth0 has no carrier");
    node.advance_ms(300);
    node.heartbeat(2);
    assert_eq!(node.finish_call(&Outcome::done()), "validate ip");
    assert_eq!(text(&node, "ip"), "");
}

/// The process follows the address by the default order, and only the health check has `depends_on`.
fn service_with_health_check() -> ClusterSpec {
    let mut spec = spec(&[("ip", "ip-address"), ("app", "process"), ("check", "health-check")]);
    spec.groups[0].resources[1].depends_on.clear();
    spec
}

fn standby_of(spec: &ClusterSpec) -> TestNode {
    let mut node = TestNode::new();
    node.apply_ownership(1, spec, None);
    for _ in &spec.groups[0].resources {
        node.finish_call(&Outcome::not_running());
    }
    node
}

#[test]
fn start_without_carrier_is_not_failure_although_later_resources_are_stopped() {
    let spec = service_with_health_check();
    let mut node = standby_of(&spec);
    node.apply_ownership(2, &spec, Some(1));
    node.heartbeat(2);
    node.order(Action::Start, Some("ip"), 1).unwrap();
    node.actions.clear();
    node.finish_call(&no_carrier());
    assert_eq!(node.finish_call(&no_carrier()), "validate ip");
    assert_eq!(text(&node, "ip"), "cannot run here: eth0 has no carrier");
    assert_eq!(node.actions, [] as [&str; 0], "nothing failed");
}

#[test]
fn standby_reports_address_without_carrier_before_takeover() {
    let mut node = standby_of(&service_with_health_check());
    let check = |node: &mut TestNode, links_down: &[&str]| {
        node.runner.check_standby_addresses(&Vec::from_iter(links_down.iter().map(ToString::to_string)));
        node.execute_effects();
        node.calls.len()
    };
    assert_eq!(check(&mut node, &[]), 0);

    assert_eq!(check(&mut node, &["eth1"]), 1);
    assert_eq!(node.finish_call(&Outcome::done()), "validate ip");
    assert_eq!((check(&mut node, &["eth1"]), text(&node, "ip").as_str()), (0, ""));

    check(&mut node, &["eth0"]);
    node.finish_call(&no_carrier());
    node.advance_ms(20_000);
    node.heartbeat(1);
    node.finish_call(&no_carrier());
    assert_eq!(text(&node, "ip"), "cannot run here: eth0 has no carrier");

    check(&mut node, &[]);
    node.finish_call(&Outcome::done());
    assert_eq!(text(&node, "ip"), "");
}

#[test]
fn standby_reports_missing_disk_unless_another_resource_may_provide_it() {
    let standby = |kinds: &[(&str, &str)], disk: usize| {
        let mut spec = spec(kinds);
        spec.groups[0].resources[disk]
            .parameters
            .insert("device".to_owned(), Value::Text("/dev/sdb".to_owned()));
        let mut node = TestNode::new();
        node.apply_ownership(1, &spec, None);
        node.finish_call(&Outcome::not_running());
        node.finish_call(&Outcome::not_running());
        node.heartbeat(1);
        node
    };
    assert_eq!(standby(&[("login", "ocf:heartbeat:iscsi"), ("disk", "physical-disk")], 1).calls.len(), 0);

    let mut node = standby(&[("disk", "physical-disk"), ("app", "process")], 0);
    assert_eq!(node.finish_call(&Outcome::done()), "validate disk");
    node.heartbeat(1);
    assert_eq!(node.calls.len(), 0, "the next check is not due");
    let missing = Outcome::failed(Failure::Arguments, "cannot find /dev/sdb");
    let reported = "cannot run here: a parameter is invalid on this node: cannot find /dev/sdb";
    for (outcome, expected) in [(&missing, reported), (&missing, reported), (&Outcome::done(), "")] {
        node.advance_ms(20_000);
        node.heartbeat(1);
        node.finish_call(outcome);
        assert_eq!(text(&node, "disk"), expected);
    }
}

#[test]
fn standby_reports_missing_program_as_unconfirmed_unless_a_disk_may_provide_it() {
    let standby = |kinds: &[(&str, &str)]| {
        let mut node = TestNode::new();
        node.apply_ownership(1, &spec(kinds), None);
        node.finish_call(&Outcome::not_running());
        node.finish_call(&Outcome::not_running());
        node.advance_ms(1_000);
        node.heartbeat(1);
        assert_eq!(node.calls.len(), 0, "the first check is delayed");
        node.advance_ms(5_000);
        node.heartbeat(1);
        node
    };
    assert_eq!(standby(&[("disk", "ocf:heartbeat:Filesystem"), ("app", "process")]).calls.len(), 0);

    let mut node = standby(&[("d", "dummy"), ("app", "systemd:app")]);
    assert_eq!(node.finish_call(&Outcome::failed(Failure::Generic, "no connection")), "validate app");
    assert_eq!(text(&node, "app"), "", "the check was inconclusive");
    let missing = Outcome::failed(Failure::NotInstalled, "no unit");
    for (outcome, is_reported) in [(&missing, true), (&missing, true), (&Outcome::done(), false)] {
        node.advance_ms(20_000);
        node.heartbeat(1);
        assert_eq!(node.finish_call(outcome), "validate app");
        assert_eq!(text(&node, "app").starts_with("could not run here: "), is_reported);
    }
}

#[test]
fn failed_start_with_successful_validation_is_failure() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.order(Action::Stop, Some("d"), 1).unwrap();
    node.finish_call(&Outcome::done());
    node.order(Action::Start, Some("d"), 1).unwrap();
    node.finish_call(&Outcome::failed(Failure::Generic, "it ended at once"));
    assert_eq!(node.state("d"), State::Starting, "the validation is in progress");
    assert_eq!(node.finish_call(&Outcome::done()), "validate d");
    assert_eq!(node.state("d"), State::Failed);
    assert_eq!(node.actions.last().unwrap(), "failed it ended at once");
}

/// The configuration with a different parameter value for the resource at `index`.
fn with_parameter(spec: &ClusterSpec, index: usize, value: &str) -> ClusterSpec {
    let mut spec = spec.clone();
    spec.groups[0].resources[index].parameters =
        [("folder".to_owned(), Value::Text(value.to_owned()))].into();
    spec
}

#[test]
fn rejected_parameters_block_start_until_corrected() {
    let before = with_parameter(&spec(&[("d", "ocf:home:strict")]), 0, "/srv");
    let mut node = TestNode::running(&before);
    node.apply_ownership(3, &with_parameter(&before, 0, "/svr"), Some(1));
    node.order(Action::Stop, Some("d"), 1).unwrap();
    assert_eq!(node.finish_call(&Outcome::done()), "offline d");
    node.order(Action::Start, Some("d"), 1).unwrap();
    let refused = Outcome::failed(Failure::NotInstalled, "/svr is not a directory");
    assert_eq!(node.finish_call(&refused), "probe d");
    assert_eq!((node.state("d"), node.calls.len()), (State::Offline, 0));
    assert!(text(&node, "d").starts_with("cannot run here: "), "{}", text(&node, "d"));
    node.apply_ownership(4, &before, Some(1));
    assert_eq!(text(&node, "d"), "");
    node.order(Action::Start, Some("d"), 1).unwrap();
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe d");
    assert_eq!(node.finish_call(&Outcome::done()), "online d");
    assert_eq!(node.state("d"), State::Online);
}

#[test]
fn lease_expiry_during_start_probe_prevents_start() {
    let before = with_parameter(&spec(&[("d", "dummy"), ("e", "dummy")]), 1, "a");
    let mut node = TestNode::running(&before);
    node.apply_ownership(3, &with_parameter(&before, 1, "b"), Some(1));
    node.order(Action::Stop, Some("e"), 1).unwrap();
    node.finish_call(&Outcome::done());
    node.order(Action::Start, Some("e"), 1).unwrap();
    node.advance_ms(1_401);
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe e");
    assert!(node.calls.iter().all(|(_, _, verb)| *verb == Verb::Offline), "{:?}", node.calls);
}

#[test]
fn newcomer_fails_alone_and_is_retried_after_backoff_or_clear() {
    let before = spec(&[("d", "dummy")]);
    let after = spec(&[("d", "dummy"), ("new", "dummy")]);
    let mut node = TestNode::running(&before);
    node.apply_ownership(3, &after, Some(1));
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe new");
    let fail = |node: &mut TestNode| {
        assert_eq!(node.finish_call(&Outcome::failed(Failure::Generic, "no")), "online new");
        node.order(Action::Stop, Some("new"), 1).unwrap();
        assert_eq!(node.finish_call(&Outcome::done()), "offline new");
        node.order(Action::Start, Some("new"), 1).unwrap();
        assert_eq!((node.state("new"), node.calls.len()), (State::Starting, 0), "the retry is delayed");
        assert_eq!(text(node, "new"), "no");
    };
    node.order(Action::Start, Some("new"), 1).unwrap();
    fail(&mut node);
    assert_eq!(node.actions, ["failed new in a running group: no"]);
    assert!(crate::order::is_newcomer_failure("new in a running group: no"));
    for _ in 0..2 {
        node.advance_ms(1_000);
        node.heartbeat(3);
    }
    fail(&mut node);
    // The failures are recorded in the database, and then cleared.
    let reported = node.runner.report(0).groups[&group("web")].failures.clone();
    for failure in &reported {
        node.runner.on_failure_recorded(&group("web"), failure);
    }
    node.runner.reset_cleared_backoffs(|_, _| true);
    node.heartbeat(3);
    assert!(node.calls.is_empty());
    node.runner.reset_cleared_backoffs(|_, _| false);
    node.heartbeat(3);
    assert_eq!(node.finish_call(&Outcome::done()), "online new");
    assert_eq!((node.state("new"), node.state("d")), (State::Online, State::Online));
}

#[test]
fn killed_stop_of_an_agent_is_repeated_eight_times_before_the_termination() {
    let mut node = TestNode::running(&spec(&[("app", "ocf:own:app")]));
    for _ in 0..2 {
        node.order(Action::Stop, Some("app"), 1).unwrap();
        for _ in 0..9 {
            assert_eq!(node.finish_call(&Outcome::failed(Failure::Crashed, "killed")), "offline app");
        }
        assert_eq!(node.finish_call(&Outcome::done()), "terminate app");
        node.order(Action::Start, Some("app"), 1).unwrap();
        node.finish_call(&Outcome::done());
    }
}
