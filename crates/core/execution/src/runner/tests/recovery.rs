//! Tests of obstacles, which are not resource failures, and of newcomers, whose failures do not affect their group.

use super::*;

fn text(node: &TestNode, name: &str) -> String {
    let report = node.runner.report(0);
    let copy = report.groups.get(&group("web"));
    copy.and_then(|copy| copy.resources.get(&resource(name))).map_or_else(String::new, |name| name.text.clone())
}

fn no_carrier() -> Outcome {
    Outcome::failed(Failure::Generic, "eth0 has no carrier")
}

#[test]
fn the_words_of_a_type_about_a_resource_that_runs_are_told_until_it_is_stopped() {
    let mut node = TestNode::running(&spec(&[("d", "dummy")]));
    let with_text = |outcome: Outcome| Outcome { text: "reserved for this node".to_owned(), ..outcome };
    node.order(Action::Stop, Some("d"), 1).unwrap();
    node.answer(&Outcome::done());
    assert_eq!(text(&node, "d"), "");
    node.order(Action::Start, Some("d"), 1).unwrap();
    node.answer(&with_text(Outcome::done()));
    assert_eq!((node.state("d"), text(&node, "d").as_str()), (State::Online, "reserved for this node"));
    node.order(Action::Stop, Some("d"), 1).unwrap();
    node.answer(&with_text(Outcome::done()));
    assert_eq!(text(&node, "d"), "");
}

#[test]
fn a_start_that_fails_for_a_cause_outside_is_no_failure_and_the_cause_is_told_until_it_is_gone() {
    let spec = spec(&[("ip", "ip-address"), ("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    let id = ResourceId { group: group("web"), resource: resource("ip") };
    node.runner.noticed(node.clock, &id, &no_carrier());
    node.carry_out();
    assert_eq!(node.answer(&no_carrier()), "validate ip");
    assert_eq!(
        (node.state("ip"), text(&node, "ip").as_str()),
        (State::Failed, "cannot run here: eth0 has no carrier")
    );
    for name in ["d", "ip"] {
        node.order(Action::Stop, Some(name), 1).unwrap();
        node.answer(&Outcome::done());
    }
    assert_eq!(text(&node, "ip"), "cannot run here: eth0 has no carrier");
    assert_eq!(node.done, [] as [&str; 0], "nothing failed");
    node.later(300);
    node.beat(2);
    assert_eq!(node.answer(&no_carrier()), "validate ip");
    assert_eq!(text(&node, "ip"), "cannot run here: eth0 has no carrier");
    node.later(300);
    node.beat(2);
    assert_eq!(node.answer(&Outcome::done()), "validate ip");
    assert_eq!(text(&node, "ip"), "");
}

#[test]
fn a_standby_reports_an_address_without_carrier_before_it_has_to_start_it() {
    // The process follows the address by the default order, without `depends_on`.
    let mut spec = spec(&[("ip", "ip-address"), ("app", "process")]);
    spec.groups[0].resources[1].depends_on.clear();
    let mut node = TestNode::new();
    node.owned(1, &spec, None);
    node.answer(&Outcome::not_running());
    node.answer(&Outcome::not_running());
    let check = |node: &mut TestNode, links_down: &[&str]| {
        node.runner.check_standby_addresses(&Vec::from_iter(links_down.iter().map(ToString::to_string)));
        node.carry_out();
        node.calls.len()
    };
    assert_eq!(check(&mut node, &[]), 0);

    assert_eq!(check(&mut node, &["eth1"]), 1);
    assert_eq!(node.answer(&Outcome::done()), "validate ip");
    assert_eq!((check(&mut node, &["eth1"]), text(&node, "ip").as_str()), (0, ""));

    check(&mut node, &["eth0"]);
    node.answer(&no_carrier());
    node.later(20_000);
    node.beat(1);
    node.answer(&no_carrier());
    assert_eq!(text(&node, "ip"), "cannot run here: eth0 has no carrier");

    check(&mut node, &[]);
    node.answer(&Outcome::done());
    assert_eq!(text(&node, "ip"), "");
}

#[test]
fn a_start_that_fails_where_the_resource_could_run_is_a_failure() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.order(Action::Stop, Some("d"), 1).unwrap();
    node.answer(&Outcome::done());
    node.order(Action::Start, Some("d"), 1).unwrap();
    node.answer(&Outcome::failed(Failure::Generic, "it ended at once"));
    assert_eq!(node.state("d"), State::Starting, "the validation is in progress");
    assert_eq!(node.answer(&Outcome::done()), "validate d");
    assert_eq!(node.state("d"), State::Failed);
    assert_eq!(node.done.last().unwrap(), "failed it ended at once");
}

/// The configuration with a different parameter value for the resource at `index`.
fn changed(spec: &ClusterSpec, index: usize, value: &str) -> ClusterSpec {
    let mut spec = spec.clone();
    spec.groups[0].resources[index].parameters = [("folder".to_owned(), Value::Text(value.to_owned()))].into();
    spec
}

#[test]
fn parameters_that_the_type_refuses_are_never_started_with_and_corrected_ones_are() {
    let before = changed(&spec(&[("d", "ocf:home:strict")]), 0, "/srv");
    let mut node = TestNode::running(&before);
    node.owned(3, &changed(&before, 0, "/svr"), Some(1));
    node.order(Action::Stop, Some("d"), 1).unwrap();
    assert_eq!(node.answer(&Outcome::done()), "offline d");
    node.order(Action::Start, Some("d"), 1).unwrap();
    let refused = Outcome::failed(Failure::NotInstalled, "/svr is not a directory");
    assert_eq!(node.answer(&refused), "probe d");
    assert_eq!((node.state("d"), node.calls.len()), (State::Offline, 0));
    assert!(text(&node, "d").starts_with("cannot run here: "), "{}", text(&node, "d"));
    node.owned(4, &before, Some(1));
    assert_eq!(text(&node, "d"), "");
    node.order(Action::Start, Some("d"), 1).unwrap();
    assert_eq!(node.answer(&Outcome::not_running()), "probe d");
    assert_eq!(node.answer(&Outcome::done()), "online d");
    assert_eq!(node.state("d"), State::Online);
}

#[test]
fn nothing_is_started_after_the_lease_ended_during_the_look_before_a_start() {
    let before = changed(&spec(&[("d", "dummy"), ("e", "dummy")]), 1, "a");
    let mut node = TestNode::running(&before);
    node.owned(3, &changed(&before, 1, "b"), Some(1));
    node.order(Action::Stop, Some("e"), 1).unwrap();
    node.answer(&Outcome::done());
    node.order(Action::Start, Some("e"), 1).unwrap();
    node.later(1_401);
    assert_eq!(node.answer(&Outcome::not_running()), "probe e");
    assert!(node.calls.iter().all(|(_, _, verb)| *verb == Verb::Offline), "{:?}", node.calls);
}

#[test]
fn a_new_member_of_a_running_group_fails_alone_and_is_tried_again_after_a_pause_or_when_cleared() {
    let before = spec(&[("d", "dummy")]);
    let after = spec(&[("d", "dummy"), ("new", "dummy")]);
    let mut node = TestNode::running(&before);
    node.owned(3, &after, Some(1));
    assert_eq!(node.answer(&Outcome::not_running()), "probe new");
    let fail = |node: &mut TestNode| {
        assert_eq!(node.answer(&Outcome::failed(Failure::Generic, "no")), "online new");
        node.order(Action::Stop, Some("new"), 1).unwrap();
        assert_eq!(node.answer(&Outcome::done()), "offline new");
        node.order(Action::Start, Some("new"), 1).unwrap();
        assert_eq!((node.state("new"), node.calls.len()), (State::Starting, 0), "the retry is delayed");
        assert_eq!(text(node, "new"), "no");
    };
    node.order(Action::Start, Some("new"), 1).unwrap();
    fail(&mut node);
    assert_eq!(node.done, ["failed new in a running group: no"]);
    assert!(crate::order::is_of_newcomer("new in a running group: no"));
    for _ in 0..2 {
        node.later(1_000);
        node.beat(3);
    }
    fail(&mut node);
    // The failures are recorded in the database, and then cleared.
    let seen = node.runner.report(0).groups[&group("web")].failures.clone();
    for failure in &seen {
        node.runner.recorded(&group("web"), failure);
    }
    node.runner.failures_known(|_, _| true);
    node.beat(3);
    assert!(node.calls.is_empty());
    node.runner.failures_known(|_, _| false);
    node.beat(3);
    assert_eq!(node.answer(&Outcome::done()), "online new");
    assert_eq!((node.state("new"), node.state("d")), (State::Online, State::Online));
}
