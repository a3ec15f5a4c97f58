//! Tests of what a restarted daemon continues: an action that has begun, a requested restart, and an outage.

use super::*;

fn app() -> ResourceId {
    ResourceId { group: group("web"), resource: resource("app") }
}

/// The next incarnation on the same node, with pending probes and without a lease.
fn restart_daemon(previous: TestNode, spec: &ClusterSpec, generation: Option<u64>) -> TestNode {
    let mut node = TestNode::restarted();
    node.notes = previous.notes;
    node.established = previous.established;
    node.runner.load_saved_state(node.notes.clone(), node.established.clone());
    node.apply_ownership(2, spec, generation);
    node
}

fn stopping_app(spec: &ClusterSpec) -> TestNode {
    let mut node = TestNode::running(spec);
    node.order(Action::Stop, Some("app"), 1).unwrap();
    node
}

fn is_serving(node: &TestNode) -> bool {
    node.runner.service_changes(node.clock, 0).any(|status| status.serving.is_some())
}

#[test]
fn restarted_daemon_continues_a_stop_under_its_lease() {
    let spec = spec(&[("app", "process")]);
    for probe in [Outcome::running(), Outcome::failed(Failure::Undefined, "its workers still run")] {
        let mut node = restart_daemon(stopping_app(&spec), &spec, Some(1));
        assert_eq!(node.finish_call(&probe), "probe app");
        assert_eq!(node.state("app"), State::Stopping);
        node.heartbeat_without_grant();
        node.heartbeat(2);
        assert!(!is_serving(&node));
        assert_eq!(node.finish_call(&Outcome::done()), "offline app");
        assert_eq!(node.actions, ["open 1 1"], "the stop is no failure");
        assert!(node.notes.is_empty());
    }
}

/// The probe of a systemd unit waits for the end of its stop.
#[test]
fn unfinished_stop_gets_a_lease_before_its_probe_returns_unless_the_ownership_has_ended() {
    let spec = spec(&[("app", "process")]);
    let removed = ClusterSpec::default();
    for (next, generation) in [(&spec, Some(1)), (&removed, Some(1)), (&spec, None)] {
        let mut node = restart_daemon(stopping_app(&spec), next, generation);
        node.heartbeat(2);
        assert_eq!(node.actions, Vec::from_iter(generation.map(|_| "open 1 1")));
    }
}

#[test]
fn requested_restart_outlasts_the_daemon_an_edit_and_a_probe() {
    let mut spec = spec(&[("app", "process")]);
    let mut node = TestNode::running(&spec);
    node.runner.restart(&app()).unwrap();
    node.execute_effects();
    let mut node = restart_daemon(node, &spec, Some(1));
    node.finish_call(&Outcome::running());
    node.heartbeat(2);
    assert_eq!(node.state("app"), State::Changed);

    spec.groups[0].description = Some("the shop".to_owned());
    node.apply_ownership(3, &spec, Some(1));
    assert_eq!(node.state("app"), State::Changed);
    node.order(Action::Probe, Some("app"), 1).unwrap();
    node.finish_call(&Outcome::running());
    assert_eq!(node.state("app"), State::Changed);

    node.order(Action::Stop, Some("app"), 1).unwrap();
    let cause = node.runner.service_changes(node.clock, 0).find_map(|status| status.interruption);
    assert_eq!(cause, Some(Interruption::Ordered("an administrator requested the restart".to_owned())));
    node.finish_call(&Outcome::done());
    assert!(node.notes.is_empty());
}

#[test]
fn only_an_agent_whose_start_was_interrupted_is_restarted() {
    for (kind, has_returned, state) in [
        ("ocf:heartbeat:mysql", false, State::Changed),
        ("ocf:heartbeat:mysql", true, State::Online),
        ("process", false, State::Online),
    ] {
        let spec = spec(&[("app", kind)]);
        let mut node = stopping_app(&spec);
        node.finish_call(&Outcome::done());
        node.order(Action::Start, Some("app"), 1).unwrap();
        if has_returned {
            assert_eq!(node.finish_call(&Outcome::done()), "online app");
        }
        let mut node = restart_daemon(node, &spec, Some(1));
        node.finish_call(&Outcome::running());
        assert_eq!(node.state("app"), state, "{kind}, {has_returned}");
    }
}

#[test]
fn stop_is_repeated_after_a_crash_of_the_monitor_until_the_lease_expires() {
    let crash = Outcome::failed(Failure::Crashed, "the monitor has exited");
    for kind in ["process", "systemd:mariadb"] {
        let mut node = stopping_app(&spec(&[("app", kind)]));
        node.finish_call(&crash);
        node.advance_ms(1_401);
        node.heartbeat_without_grant();
        assert_eq!(node.finish_call(&crash), "offline app");
        assert_eq!(node.finish_call(&Outcome::done()), "terminate app");
    }
}

#[test]
fn adopted_group_does_not_serve_until_its_missing_resource_runs() {
    let spec = spec(&[("ip", "ip-address"), ("app", "process")]);
    let mut node = restart_daemon(TestNode::running(&spec), &spec, Some(1));
    assert_eq!(node.finish_call(&Outcome::running()), "probe ip");
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe app");
    node.heartbeat(2);
    assert!(!is_serving(&node));
    node.order(Action::Start, Some("app"), 1).unwrap();
    assert_eq!(node.finish_call(&Outcome::done()), "online app");
    assert!(is_serving(&node));
}

/// Restarts the daemon, finds only `ip` running, and returns whether a failed start of `app` is that of a newcomer.
fn is_newcomer_after_restart(previous: TestNode, spec: &ClusterSpec) -> bool {
    let mut node = restart_daemon(previous, spec, Some(1));
    assert_eq!(node.finish_call(&Outcome::running()), "probe ip");
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe app");
    node.heartbeat(2);
    node.order(Action::Start, Some("app"), 1).unwrap();
    while !node.calls.is_empty() {
        let outcome = match node.calls[0].2 {
            Verb::Online => Outcome::failed(Failure::Undefined, "it has exited"),
            Verb::Probe => Outcome::not_running(),
            _ => Outcome::done(),
        };
        node.finish_call(&outcome);
    }
    let failure =
        node.actions.iter().find(|action| action.starts_with("failed")).expect("the start has failed");
    failure.contains("new in a running group")
}

#[test]
fn resource_that_does_not_run_is_a_newcomer_after_a_restart_only_if_it_was_added() {
    let (before, spec) = (spec(&[("ip", "ip-address")]), spec(&[("ip", "ip-address"), ("app", "process")]));
    let added = || {
        let mut node = TestNode::running(&before);
        node.apply_ownership(3, &spec, Some(1));
        node.finish_call(&Outcome::not_running());
        node.order(Action::Start, Some("app"), 1).unwrap();
        node
    };
    let stopped = |mut node: TestNode| {
        node.order(Action::Stop, Some("app"), 1).unwrap();
        node.finish_call(&Outcome::done());
        node
    };
    let mut admitted = added();
    admitted.finish_call(&Outcome::done());
    let mut not_started = TestNode::new();
    not_started.apply_ownership(1, &spec, None);
    (0..2).for_each(|_| drop(not_started.finish_call(&Outcome::not_running())));
    not_started.apply_ownership(2, &spec, Some(1));
    not_started.heartbeat(2);
    not_started.order(Action::Start, Some("ip"), 1).unwrap();
    for (case, node, is_newcomer) in [
        ("exited without a daemon", TestNode::running(&spec), false),
        ("stopped", stopped(TestNode::running(&spec)), false),
        ("not started yet", not_started, false),
        ("added, started and stopped", stopped(admitted), false),
        ("added and starting", added(), true),
        ("added without a daemon", TestNode::running(&before), true),
    ] {
        assert_eq!(is_newcomer_after_restart(node, &spec), is_newcomer, "{case}");
    }
}

#[test]
fn resource_that_was_changed_between_two_restarts_is_a_newcomer() {
    let before = spec(&[("ip", "ip-address"), ("app", "process")]);
    let mut after = before.clone();
    after.groups[0].resources[1].parameters.insert("command".to_owned(), Value::Text("/bin/new".to_owned()));
    let mut node = restart_daemon(TestNode::running(&before), &after, Some(1));
    assert_eq!(node.finish_call(&Outcome::running()), "probe ip");
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe app");
    assert!(is_newcomer_after_restart(node, &after));
}

#[test]
fn established_resources_are_deleted_when_the_group_closes() {
    let spec = spec(&[("ip", "ip-address"), ("app", "process")]);
    let mut node = TestNode::running(&spec);
    assert_eq!(node.established[&group("web")].len(), 2);
    node.apply_ownership(3, &ClusterSpec::default(), None);
    (0..2).for_each(|_| drop(node.finish_call(&Outcome::done())));
    assert!(node.established[&group("web")].is_empty());
}

#[test]
fn removed_service_stops_before_its_implicit_dependency_after_a_restart() {
    let mut spec = spec(&[("ip", "ip-address"), ("app", "process")]);
    spec.groups[0].resources[1].depends_on.clear();
    let mut node = restart_daemon(TestNode::running(&spec), &ClusterSpec::default(), Some(1));
    node.heartbeat(2);
    (0..2).for_each(|_| drop(node.finish_call(&Outcome::running())));
    assert_eq!(node.calls.len(), 1, "{:?}", node.calls);
    assert_eq!(node.finish_call(&Outcome::done()), "offline app");
    assert_eq!(node.finish_call(&Outcome::done()), "offline ip");
}

#[test]
fn dependency_of_a_removed_resource_does_not_stop_before_the_first_lease() {
    let without_app = spec(&[("db", "process")]);
    let previous = TestNode::running(&spec(&[("db", "process"), ("app", "process")]));
    let mut node = restart_daemon(previous, &without_app, Some(1));
    assert_eq!(node.finish_call(&Outcome::running()), "probe db");
    let refusal = node.order(Action::Stop, Some("db"), 1).unwrap_err().to_string();
    assert!(refusal.contains("web/app was removed and has not been probed yet"), "{refusal}");
    node.heartbeat(2);
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe app");
    node.order(Action::Stop, Some("db"), 1).unwrap();
}
