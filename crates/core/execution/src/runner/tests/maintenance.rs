//! Tests of maintenance mode, and of the resources that a restarted daemon inherits.

use super::reconfiguration::{database, id};
use super::*;
use model::stored::{ClusterState, OwnershipStage, RestartGrace};

const THIS_DAEMON: Incarnation = Incarnation([1; 8]);
const PREVIOUS_DAEMON: Incarnation = Incarnation([9; 8]);

fn in_maintenance(revision: u64, spec: &ClusterSpec, grace_for: Option<Incarnation>) -> ClusterState {
    let mut state = ClusterState { maintenance: true, ..database(revision, spec, spec) };
    let grace =
        |incarnation| RestartGrace { generation: Generation(1), incarnation, since: Timestamp::default() };
    let record = state.groups.get_mut(&group("web")).unwrap();
    record.restart_grace.extend(grace_for.map(|incarnation| (NodeId(1), grace(incarnation))));
    state
}

/// The deadline that was written last.
fn deadline(node: &TestNode) -> Moment {
    let written = node.log.iter().rev().find_map(|effect| match effect {
        Effect::ExtendDeadline { until, .. } | Effect::OpenGate { until, .. } => Some(*until),
        _ => None,
    });
    written.unwrap()
}

/// A new daemon whose predecessor had started the group.
fn successor(spec: &ClusterSpec, state: &ClusterState) -> TestNode {
    let mut node = TestNode::restarted();
    node.runner.load_saved_state(TestNode::running(spec).notes, BTreeMap::new());
    node.apply_database(state);
    node
}

#[test]
fn every_kind_of_maintenance_keeps_group_running() {
    let spec = spec(&[("ip", "ip-address")]);
    let kinds: [fn(&mut ClusterState); 4] = [
        |state| state.maintenance = true,
        |state| state.groups.get_mut(&group("web")).unwrap().maintenance = true,
        |state| Arc::make_mut(&mut state.spec).maintenance = true,
        |state| Arc::make_mut(&mut state.spec).groups[0].policy.unmanaged = true,
    ];
    for turn_on in kinds {
        let (mut node, mut state) = (TestNode::running(&spec), database(3, &spec, &spec));
        node.apply_database(&state);
        assert!(node.runner.open_in_maintenance().is_empty());
        turn_on(&mut state);
        node.apply_database(&state);
        let exempt = node.runner.open_in_maintenance();
        node.runner.close_all_except(node.clock, &exempt);
        assert!(node.runner.is_all_closed_except(&exempt) && node.state("ip") == State::Online);
    }
}

#[test]
fn deadlines_are_extended_only_by_a_recorded_grace_period_of_this_daemon_under_a_lease() {
    let spec = spec(&[("ip", "ip-address")]);
    for (grace_for, delay_ms, is_extended) in [
        (None, 0, false),
        (Some(PREVIOUS_DAEMON), 0, false),
        (Some(THIS_DAEMON), 1_400, false),
        (Some(THIS_DAEMON), 100, true),
    ] {
        let mut node = TestNode::running(&spec);
        let (requested, lease) = (node.clock.boot, lease(&node));
        node.apply_database(&in_maintenance(3, &spec, grace_for));
        node.advance_ms(delay_ms);
        assert_eq!(node.runner.extend_for_restart(node.clock, requested).len(), usize::from(is_extended));
        node.execute_effects();
        assert_eq!(deadline(&node), if is_extended { requested.plus(RestartGrace::PERIOD) } else { lease });
    }
}

#[test]
fn next_daemon_shortens_deadline_before_ending_grace_period() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = successor(&spec, &in_maintenance(3, &spec, Some(PREVIOUS_DAEMON)));
    node.finish_call(&Outcome::running());
    for _ in 0..20 {
        node.advance_ms(1_000);
        node.heartbeat_without_grant();
    }
    assert!(node.calls.is_empty(), "the daemon waits for a leader until the grace period ends");
    assert_eq!(node.next_proposals(), [], "the gate still had the extended deadline");
    assert_eq!(deadline(&node), lease(&node));
    // The first lease lasts 1.4 s, and these heartbeats are 0.5 s apart.
    for _ in 0..2 {
        assert_eq!(node.next_proposals(), [], "the leader may still count this node as down");
    }
    let groups = vec![(group("web"), PREVIOUS_DAEMON)];
    assert_eq!(node.next_proposals(), [Command::EndRestartGrace { node: NodeId(1), groups }]);
    assert_eq!((node.state("ip"), node.notices()), (State::Online, Vec::new()));
}

#[test]
fn next_daemon_without_lease_stops_group_after_grace_period() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = successor(&spec, &in_maintenance(3, &spec, Some(PREVIOUS_DAEMON)));
    node.finish_call(&Outcome::running());
    node.advance_ms(46_400);
    node.heartbeat_without_grant();
    assert_eq!(node.finish_call(&Outcome::done()), "offline ip");
}

#[test]
fn group_revoked_during_restart_is_stopped() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut state = in_maintenance(3, &spec, Some(PREVIOUS_DAEMON));
    state.groups.get_mut(&group("web")).unwrap().ownerships.get_mut(&NodeId(1)).unwrap().stage =
        OwnershipStage::Revoked;
    let mut node = successor(&spec, &state);
    node.finish_call(&Outcome::running());
    node.heartbeat(3);
    node.heartbeat(3);
    assert_eq!(node.finish_call(&Outcome::done()), "offline ip");
    node.heartbeat(3);
    assert_eq!(node.actions, ["close gate", "closed", "release 1"]);
    assert_eq!(node.notices(), [Notice::LeaseExpired(group("web"))]);
}

#[test]
fn resource_that_stopped_while_no_daemon_ran_is_reported() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut node = successor(&spec, &in_maintenance(3, &spec, None));
    node.finish_call(&Outcome::not_running());
    assert_eq!(node.notices(), [Notice::StoppedWithoutDaemon(id("ip"))]);
}

#[test]
fn agent_or_plugin_whose_start_was_interrupted_is_stopped_before_the_release() {
    for kind in ["ocf:own:app", "vendor-disk"] {
        let spec = spec(&[("app", kind)]);
        let mut node = successor(&spec, &database(3, &spec, &spec));
        assert_eq!(node.finish_call(&Outcome::not_running()), "probe app");
        node.heartbeat(3);
        assert_eq!((node.state("app"), node.actions.len()), (State::Unknown, 0), "{kind}");
        assert_eq!(node.finish_call(&Outcome::done()), "offline app");
        node.heartbeat(3);
        assert_eq!(node.actions, ["closed", "release 1"]);
    }
}

#[test]
fn agent_that_another_node_may_have_taken_over_gets_no_late_stop() {
    for exclusive in [Exclusive::Gate, Exclusive::None] {
        let mut spec = spec(&[("app", "ocf:own:app")]);
        spec.groups[0].resources[0].exclusive = exclusive;
        let mut node = successor(&spec, &database(3, &spec, &spec));
        node.finish_call(&Outcome::not_running());
        assert_eq!((node.state("app"), node.calls.len()), (State::Offline, 0), "{exclusive:?}");
    }
}

#[test]
fn remnants_that_cannot_be_removed_keep_the_ownership() {
    let spec = spec(&[("app", "ocf:own:app")]);
    let mut node = successor(&spec, &database(3, &spec, &spec));
    node.finish_call(&Outcome::not_running());
    for call in ["offline app", "terminate app"] {
        assert_eq!(node.finish_call(&Outcome::failed(Failure::Generic, "busy")), call);
    }
    node.heartbeat(3);
    assert_eq!((node.state("app"), node.actions.len()), (State::StopFailed, 0));
}

/// A node on which `app` has exited in maintenance mode, one heartbeat ago.
fn after_exit(spec: &ClusterSpec) -> TestNode {
    let mut node = TestNode::running(spec);
    node.apply_database(&in_maintenance(3, spec, None));
    node.runner.on_monitor_event(node.clock, &id("app"), &Outcome::not_running());
    node.heartbeat(3);
    node
}

#[test]
fn failed_resource_is_checked_in_maintenance_mode_until_it_runs_again() {
    let mut node = after_exit(&spec(&[("app", "systemd:app")]));
    assert_eq!(node.finish_call(&Outcome::not_running()), "is-alive app");
    for _ in 0..5 {
        assert_eq!((node.state("app"), node.calls.len()), (State::Failed, 0));
        node.advance_ms(1_000);
        node.heartbeat(3);
    }
    assert_eq!(node.finish_call(&Outcome::running()), "is-alive app");
    assert_eq!(node.state("app"), State::Online);

    node.runner.fail_on_demand(node.clock, &id("app"), "injected".to_owned()).unwrap();
    node.heartbeat(3);
    assert_eq!((node.state("app"), node.calls.len()), (State::Failed, 0));
}

#[test]
fn failed_agent_behind_a_gate_stays_failed_until_it_is_stopped() {
    let mut node = after_exit(&spec(&[("app", "ocf:heartbeat:nginx")]));
    assert_eq!(node.calls.len(), 0);
    // A new leader orders probes.
    node.order(Action::Probe, Some("app"), 1).unwrap();
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe app");
    assert_eq!(node.state("app"), State::Failed);
}
