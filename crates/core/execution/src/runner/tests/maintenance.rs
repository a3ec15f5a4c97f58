//! Daemon restarts in maintenance mode.

use super::reconfiguration::{database, id};
use super::*;
use model::stored::{ClusterState, CopyStage, RestartGrace};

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
fn deadline(world: &TestNode) -> Moment {
    let written = world.log.iter().rev().find_map(|effect| match effect {
        Effect::Renew { until, .. } | Effect::OpenGate { until, .. } => Some(*until),
        _ => None,
    });
    written.unwrap()
}

/// A new daemon whose predecessor had started the group.
fn successor(spec: &ClusterSpec, state: &ClusterState) -> TestNode {
    let mut world = TestNode::restarted();
    world.runner.started_before(TestNode::running(spec).notes);
    world.follow(state);
    world
}

#[test]
fn every_kind_of_maintenance_keeps_a_group() {
    let spec = spec(&[("ip", "ip-address")]);
    let kinds: [fn(&mut ClusterState); 4] = [
        |state| state.maintenance = true,
        |state| state.groups.get_mut(&group("web")).unwrap().maintenance = true,
        |state| Arc::make_mut(&mut state.spec).maintenance = true,
        |state| Arc::make_mut(&mut state.spec).groups[0].policy.unmanaged = true,
    ];
    for turn_on in kinds {
        let (mut world, mut state) = (TestNode::running(&spec), database(3, &spec, &spec));
        world.follow(&state);
        assert!(world.runner.open_in_maintenance().is_empty());
        turn_on(&mut state);
        world.follow(&state);
        let kept = world.runner.open_in_maintenance();
        world.runner.close_all_except(world.clock, &kept);
        assert!(world.runner.is_empty_except(&kept) && world.state("ip") == State::Online);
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
        let mut world = TestNode::running(&spec);
        let (requested, lease) = (world.clock.boot, lease(&world));
        world.follow(&in_maintenance(3, &spec, grace_for));
        world.later(delay_ms);
        assert_eq!(world.runner.extend_for_restart(world.clock, requested).len(), usize::from(is_extended));
        world.carry_out();
        assert_eq!(deadline(&world), if is_extended { requested.plus(RestartGrace::PERIOD) } else { lease });
    }
}

#[test]
fn the_next_daemon_shortens_the_deadline_before_it_ends_the_grace_period() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut world = successor(&spec, &in_maintenance(3, &spec, Some(PREVIOUS_DAEMON)));
    world.answer(&Outcome::running());
    for _ in 0..20 {
        world.later(1_000);
        world.silent_beat();
    }
    assert!(world.calls.is_empty(), "it waits for a leader as long as the grace period lasts");
    assert_eq!(world.next_proposals(), [], "the gate still had the extended deadline");
    assert_eq!(deadline(&world), lease(&world));
    let groups = vec![(group("web"), PREVIOUS_DAEMON)];
    assert_eq!(world.next_proposals(), [Command::EndRestartGrace { node: NodeId(1), groups }]);
    assert_eq!((world.state("ip"), world.notices()), (State::Online, Vec::new()));
}

#[test]
fn without_a_lease_the_next_daemon_stops_the_group_after_the_grace_period() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut world = successor(&spec, &in_maintenance(3, &spec, Some(PREVIOUS_DAEMON)));
    world.answer(&Outcome::running());
    world.later(46_400);
    world.silent_beat();
    assert_eq!(world.answer(&Outcome::done()), "offline ip");
}

#[test]
fn a_group_that_was_revoked_meanwhile_is_not_left_running_behind_a_closed_gate() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut state = in_maintenance(3, &spec, Some(PREVIOUS_DAEMON));
    state.groups.get_mut(&group("web")).unwrap().copies.get_mut(&NodeId(1)).unwrap().stage =
        CopyStage::Revoked;
    let mut world = successor(&spec, &state);
    world.answer(&Outcome::running());
    world.beat(3);
    world.beat(3);
    assert_eq!(world.answer(&Outcome::done()), "offline ip");
    world.beat(3);
    assert_eq!(world.done, ["close gate", "closed", "release 1"]);
    assert_eq!(world.notices(), [Notice::LeaseExpired(group("web"))]);
}

#[test]
fn a_resource_that_stopped_while_no_daemon_ran_is_reported() {
    let spec = spec(&[("ip", "ip-address")]);
    let mut world = successor(&spec, &in_maintenance(3, &spec, None));
    world.answer(&Outcome::not_running());
    assert_eq!(world.notices(), [Notice::StoppedWithoutDaemon(id("ip"))]);
}
