//! What keeps a resource from running here is no failure of it, and new members fail alone.

use super::*;

fn text(world: &TestNode, one: &str) -> String {
    let report = world.runner.report(0);
    let copy = report.groups.get(&group("web"));
    copy.and_then(|copy| copy.resources.get(&resource(one))).map_or_else(String::new, |one| one.text.clone())
}

fn no_carrier() -> Outcome {
    Outcome::failed(Failure::Generic, "eth0 has no carrier")
}

#[test]
fn the_words_of_a_type_about_a_resource_that_runs_are_told_until_it_is_stopped() {
    let mut world = TestNode::running(&spec(&[("d", "dummy")]));
    let says = |outcome: Outcome| Outcome { text: "reserved for this node".to_owned(), ..outcome };
    world.order(Action::Stop, Some("d"), 1).unwrap();
    world.answer(&Outcome::done());
    assert_eq!(text(&world, "d"), "");
    world.order(Action::Start, Some("d"), 1).unwrap();
    world.answer(&says(Outcome::done()));
    assert_eq!((world.state("d"), text(&world, "d").as_str()), (State::Online, "reserved for this node"));
    world.order(Action::Stop, Some("d"), 1).unwrap();
    world.answer(&says(Outcome::done()));
    assert_eq!(text(&world, "d"), "");
}

#[test]
fn a_start_that_fails_for_a_cause_outside_is_no_failure_and_the_cause_is_told_until_it_is_gone() {
    let spec = spec(&[("ip", "ip-address"), ("d", "dummy")]);
    let mut world = TestNode::running(&spec);
    let id = ResourceId { group: group("web"), resource: resource("ip") };
    world.runner.noticed(world.clock, &id, &no_carrier());
    world.carry_out();
    assert_eq!(world.answer(&no_carrier()), "validate ip");
    assert_eq!(
        (world.state("ip"), text(&world, "ip").as_str()),
        (State::Failed, "cannot run here: eth0 has no carrier")
    );
    for one in ["d", "ip"] {
        world.order(Action::Stop, Some(one), 1).unwrap();
        world.answer(&Outcome::done());
    }
    assert_eq!(text(&world, "ip"), "cannot run here: eth0 has no carrier");
    assert_eq!(world.done, [] as [&str; 0], "nothing failed");
    world.later(300);
    world.beat(2);
    assert_eq!(world.answer(&no_carrier()), "validate ip");
    assert_eq!(text(&world, "ip"), "cannot run here: eth0 has no carrier");
    world.later(300);
    world.beat(2);
    assert_eq!(world.answer(&Outcome::done()), "validate ip");
    assert_eq!(text(&world, "ip"), "");
}

#[test]
fn a_standby_reports_an_address_without_carrier_before_it_has_to_start_it() {
    // The process follows the address by the default order, without `depends_on`.
    let mut spec = spec(&[("ip", "ip-address"), ("app", "process")]);
    spec.groups[0].resources[1].depends_on.clear();
    let mut world = TestNode::new();
    world.owned(1, &spec, None);
    world.answer(&Outcome::not_running());
    world.answer(&Outcome::not_running());
    let check = |world: &mut TestNode, links_down: &[&str]| {
        world.runner.check_standby_addresses(&Vec::from_iter(links_down.iter().map(ToString::to_string)));
        world.carry_out();
        world.calls.len()
    };
    assert_eq!(check(&mut world, &[]), 0);

    assert_eq!(check(&mut world, &["eth1"]), 1);
    assert_eq!(world.answer(&Outcome::done()), "validate ip");
    assert_eq!((check(&mut world, &["eth1"]), text(&world, "ip").as_str()), (0, ""));

    check(&mut world, &["eth0"]);
    world.answer(&no_carrier());
    world.later(20_000);
    world.beat(1);
    world.answer(&no_carrier());
    assert_eq!(text(&world, "ip"), "cannot run here: eth0 has no carrier");

    check(&mut world, &[]);
    world.answer(&Outcome::done());
    assert_eq!(text(&world, "ip"), "");
}

#[test]
fn a_start_that_fails_where_the_resource_could_run_is_a_failure() {
    let spec = spec(&[("d", "dummy")]);
    let mut world = TestNode::running(&spec);
    world.order(Action::Stop, Some("d"), 1).unwrap();
    world.answer(&Outcome::done());
    world.order(Action::Start, Some("d"), 1).unwrap();
    world.answer(&Outcome::failed(Failure::Generic, "it ended at once"));
    assert_eq!(world.state("d"), State::Starting, "the cause is being looked for");
    assert_eq!(world.answer(&Outcome::done()), "validate d");
    assert_eq!(world.state("d"), State::Failed);
    assert_eq!(world.done.last().unwrap(), "failed it ended at once");
}

/// The group with another parameter of its resource.
fn changed(spec: &ClusterSpec, one: usize, value: &str) -> ClusterSpec {
    let mut spec = spec.clone();
    spec.groups[0].resources[one].parameters = [("folder".to_owned(), Value::Text(value.to_owned()))].into();
    spec
}

#[test]
fn parameters_that_the_type_refuses_are_never_started_with_and_corrected_ones_are() {
    let before = changed(&spec(&[("d", "ocf:home:strict")]), 0, "/srv");
    let mut world = TestNode::running(&before);
    world.owned(3, &changed(&before, 0, "/svr"), Some(1));
    world.order(Action::Stop, Some("d"), 1).unwrap();
    assert_eq!(world.answer(&Outcome::done()), "offline d");
    world.order(Action::Start, Some("d"), 1).unwrap();
    let refused = Outcome::failed(Failure::NotInstalled, "/svr is no folder");
    assert_eq!(world.answer(&refused), "probe d");
    assert_eq!((world.state("d"), world.calls.len()), (State::Offline, 0));
    assert!(text(&world, "d").starts_with("cannot run here: "), "{}", text(&world, "d"));
    world.owned(4, &before, Some(1));
    assert_eq!(text(&world, "d"), "");
    world.order(Action::Start, Some("d"), 1).unwrap();
    assert_eq!(world.answer(&Outcome::not_running()), "probe d");
    assert_eq!(world.answer(&Outcome::done()), "online d");
    assert_eq!(world.state("d"), State::Online);
}

#[test]
fn nothing_is_started_after_the_lease_ended_during_the_look_before_a_start() {
    let before = changed(&spec(&[("d", "dummy"), ("e", "dummy")]), 1, "a");
    let mut world = TestNode::running(&before);
    world.owned(3, &changed(&before, 1, "b"), Some(1));
    world.order(Action::Stop, Some("e"), 1).unwrap();
    world.answer(&Outcome::done());
    world.order(Action::Start, Some("e"), 1).unwrap();
    world.later(1_401);
    assert_eq!(world.answer(&Outcome::not_running()), "probe e");
    assert!(world.calls.iter().all(|(_, _, verb)| *verb == Verb::Offline), "{:?}", world.calls);
}

#[test]
fn a_new_member_of_a_running_group_fails_alone_and_is_tried_again_after_a_pause_or_when_cleared() {
    let before = spec(&[("d", "dummy")]);
    let after = spec(&[("d", "dummy"), ("new", "dummy")]);
    let mut world = TestNode::running(&before);
    world.owned(3, &after, Some(1));
    assert_eq!(world.answer(&Outcome::not_running()), "probe new");
    let fail = |world: &mut TestNode| {
        assert_eq!(world.answer(&Outcome::failed(Failure::Generic, "no")), "online new");
        world.order(Action::Stop, Some("new"), 1).unwrap();
        assert_eq!(world.answer(&Outcome::done()), "offline new");
        world.order(Action::Start, Some("new"), 1).unwrap();
        assert_eq!((world.state("new"), world.calls.len()), (State::Starting, 0), "it waits");
        assert_eq!(text(world, "new"), "no");
    };
    world.order(Action::Start, Some("new"), 1).unwrap();
    fail(&mut world);
    assert_eq!(world.done, ["failed new in a running group: no"]);
    assert!(crate::order::is_of_newcomer("new in a running group: no"));
    for _ in 0..2 {
        world.later(1_000);
        world.beat(3);
    }
    fail(&mut world);
    // The failures are in the database, and then cleared there.
    let seen = world.runner.report(0).groups[&group("web")].failures.clone();
    for failure in &seen {
        world.runner.recorded(&group("web"), failure);
    }
    world.runner.failures_known(|_, _| true);
    world.beat(3);
    assert!(world.calls.is_empty());
    world.runner.failures_known(|_, _| false);
    world.beat(3);
    assert_eq!(world.answer(&Outcome::done()), "online new");
    assert_eq!((world.state("new"), world.state("d")), (State::Online, State::Online));
}
