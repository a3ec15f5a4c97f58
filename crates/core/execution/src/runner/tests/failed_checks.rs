//! Tests of services whose health check fails, and of the reasons of failures.

use super::*;
use model::desired::{AnyOf, OnFail};

/// A disk, an address, a service of this type, a second service, and a check of the first three.
fn checked_group(kind: &str) -> ClusterSpec {
    let mut spec = spec(&[
        ("disk", "physical-disk"),
        ("ip", "ip-address"),
        ("other", "process"),
        ("app", kind),
        ("check", "health-check"),
    ]);
    let resources = &mut spec.groups[0].resources;
    resources[3].parameters.insert("command".to_owned(), Value::List(vec!["/bin/app".to_owned()]));
    resources[4].depends_on = ["disk", "ip", "app"].map(|name| AnyOf::One(resource(name))).into();
    spec
}

/// Fails the check. `validation` is the result of the validation that follows.
fn fail_check(node: &mut TestNode, validation: &Outcome) {
    let id = ResourceId { group: group("web"), resource: resource("check") };
    node.runner.on_monitor_event(node.clock, &id, &Outcome::failed(Failure::Generic, "no response"));
    node.execute_effects();
    if !node.calls.is_empty() {
        assert_eq!(node.finish_call(validation), "validate check");
    }
    assert_eq!(node.state("check"), State::Failed);
}

fn after_failed_check(spec: &ClusterSpec) -> TestNode {
    let mut node = TestNode::running(spec);
    fail_check(&mut node, &Outcome::done());
    node
}

/// Orders the stop of the service, and returns its timeout in seconds.
fn stop_timeout(node: &mut TestNode) -> u64 {
    node.order(Action::Stop, Some("app"), 1).unwrap();
    let Some(Effect::Call { timeout, verb: Verb::Offline, .. }) = node.log.last() else { panic!("no stop") };
    timeout.as_secs()
}

#[test]
fn failed_check_fails_the_services_that_it_names_but_no_disk_or_address() {
    for kind in ["process", "systemd:haproxy", "container", "web-site", "ocf:heartbeat:nginx", "ocf:own:app"]
    {
        let node = after_failed_check(&checked_group(kind));
        let states = ["disk", "ip", "other", "app"].map(|name| node.state(name));
        assert_eq!(states, [State::Online, State::Online, State::Online, State::Failed], "{kind}");
        assert_eq!(node.actions, ["failed no response"], "one failure is counted");
    }
    for kind in ["network-name", "health-check", "ocf:heartbeat:exportfs", "systemd:srv.mount"] {
        assert_eq!(after_failed_check(&checked_group(kind)).state("app"), State::Online, "{kind}");
    }
}

#[test]
fn unresponsive_service_is_killed_early_unless_it_has_data_or_a_timeout() {
    let mut node = after_failed_check(&checked_group("systemd:haproxy"));
    assert_eq!(stop_timeout(&mut node), 5);
    node.finish_call(&Outcome::failed(Failure::TimedOut, "still busy"));
    assert_eq!(node.finish_call(&Outcome::done()), "terminate app");
    node.order(Action::Start, Some("app"), 1).unwrap();
    node.finish_call(&Outcome::done());
    assert_eq!(stop_timeout(&mut node), 60, "the next stop is an ordinary one");
    for (kind, seconds) in [
        ("process", 5),
        ("container", 5),
        ("ocf:heartbeat:nginx", 5),
        ("systemd:mariadb", 60),
        ("ocf:heartbeat:VirtualDomain", 60),
    ] {
        assert_eq!(stop_timeout(&mut after_failed_check(&checked_group(kind))), seconds, "{kind}");
    }
    let mut spec = checked_group("process");
    spec.groups[0].resources[3].policy.offline_within_ms = Some(20_000);
    assert_eq!(stop_timeout(&mut after_failed_check(&spec)), 20);
}

#[test]
fn policies_of_the_check_and_the_service_are_honoured() {
    type Edit = fn(&mut [ResourceSpec]);
    let cases: [(Edit, State, usize); 8] = [
        (|all| all[4].policy.on_fail = OnFail::Ignore, State::Online, 1),
        (|all| all[4].policy.on_fail = OnFail::Block, State::Online, 1),
        (|all| all[4].policy.optional = true, State::Online, 1),
        (|all| all[3..].iter_mut().for_each(|it| it.policy.optional = true), State::Failed, 1),
        (|all| all[3].policy.on_fail = OnFail::Ignore, State::Online, 1),
        (|all| all[3].policy.on_fail = OnFail::Failover, State::Failed, 2),
        (|all| all[3].policy.unmanaged = true, State::Online, 1),
        (|all| all[2].policy.unmanaged = true, State::Online, 1),
    ];
    for (index, (edit, state, failures)) in cases.into_iter().enumerate() {
        let mut spec = checked_group("process");
        edit(&mut spec.groups[0].resources);
        let node = after_failed_check(&spec);
        assert_eq!((node.state("app"), node.actions.len()), (state, failures), "case {index}");
    }
}

#[test]
fn service_keeps_running_in_maintenance_mode_and_if_the_check_itself_is_broken() {
    let spec = checked_group("process");
    let mut node = TestNode::running(&spec);
    fail_check(&mut node, &Outcome::failed(Failure::NotInstalled, "no such command"));
    assert_eq!(node.state("app"), State::Online);

    let mut node = TestNode::running(&spec);
    let record =
        r#"{"copies": {"1": {"generation": 1, "stage": "held", "since": "2026-01-01T00:00:00.000Z"}}}"#;
    let mut state =
        model::stored::ClusterState { revision: Revision(2), maintenance: true, ..Default::default() };
    state.spec = spec.into();
    state.groups.insert(group("web"), serde_json::from_str(record).unwrap());
    node.runner.load_records(&state);
    fail_check(&mut node, &Outcome::done());
    assert_eq!(node.state("app"), State::Online);
}

#[test]
fn reason_of_a_failure_quotes_the_error_of_the_program() {
    let mut node = TestNode::running(&spec(&[("d", "dummy")]));
    let id = ResourceId { group: group("web"), resource: resource("d") };
    let exit = Outcome::not_running().with_output("starting\nunknown keyword 'lisen'\n");
    node.runner.on_monitor_event(node.clock, &id, &exit);
    node.execute_effects();
    assert_eq!(node.actions, ["failed the resource is no longer running: \"unknown keyword 'lisen'\""]);
}
