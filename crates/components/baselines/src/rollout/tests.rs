//! Tests of a rollout's progress: the next node, and the reasons for waiting.

use super::*;
use crate::samples::at;
use model::RolloutId;
use std::collections::BTreeSet;

fn rollout() -> RolloutRecord {
    RolloutRecord {
        id: RolloutId(1),
        purpose: RolloutPurpose::Repair,
        target: None,
        started: at(0),
        by: "root on n1".to_owned(),
        order: vec![NodeId(3), NodeId(2), NodeId(1)],
        soak_s: 10,
        done: BTreeSet::new(),
        turn: None,
        state: RolloutState::Running,
        remarks: BTreeSet::new(),
    }
}

fn members() -> BTreeMap<NodeId, RolloutMember> {
    let of = |id: u64| {
        let member = RolloutMember {
            name: format!("n{id}"),
            up: true,
            reports_target: true,
            ..RolloutMember::default()
        };
        (NodeId(id), member)
    };
    (1..=3).map(of).collect()
}

fn members_with(id: u64, change: impl FnOnce(&mut RolloutMember)) -> BTreeMap<NodeId, RolloutMember> {
    let mut members = members();
    change(members.get_mut(&NodeId(id)).unwrap());
    members
}

fn soaking(since: u64) -> RolloutRecord {
    let turn = RolloutTurn {
        node: NodeId(3),
        stage: RolloutStage::Soaking,
        since: at(since),
        tries: BTreeSet::new(),
        failed: None,
    };
    RolloutRecord { turn: Some(turn), ..rollout() }
}

fn assert_waits(
    rollout: &RolloutRecord,
    members: &BTreeMap<NodeId, RolloutMember>,
    now: u64,
    expected: &str,
) {
    match decide_next(rollout, members, at(now)) {
        RolloutDecision::Wait(reason) => assert!(reason.contains(expected), "{reason}"),
        other => panic!("expected to wait because `{expected}`, got {other:?}"),
    }
}

#[test]
fn repair_that_can_end_an_outage_does_not_wait_for_a_lost_node() {
    let mut members = members_with(3, |member| member.up = false);
    members.get_mut(&NodeId(2)).unwrap().blocks_recovery = true;
    assert_eq!(decide_next(&rollout(), &members, at(0)), RolloutDecision::Begin(NodeId(2)));
    let rollback = RolloutRecord { purpose: RolloutPurpose::Rollback, ..rollout() };
    assert_waits(&rollback, &members, 0, "n3 is next but is down");
}

#[test]
fn soak_fails_if_the_trial_group_stays_blocked() {
    let reason = "group db cannot start on n3";
    let members = members_with(3, |member| member.trial_obstacle = Some(reason.to_owned()));
    assert_waits(&soaking(0), &members, 12_000, reason);
    let failure = RolloutFailure { stage: RolloutStage::Soaking, reason: reason.to_owned() };
    assert_eq!(decide_next(&soaking(0), &members, at(16_000)), RolloutDecision::Failed(NodeId(3), failure));
}

#[test]
fn next_node_begins_only_while_all_others_are_available() {
    assert_eq!(decide_next(&rollout(), &members(), at(0)), RolloutDecision::Begin(NodeId(3)));
    assert_waits(&rollout(), &members_with(3, |member| member.up = false), 0, "n3 is next but is down");
    assert_waits(
        &rollout(),
        &members_with(1, |member| member.up = false),
        0,
        "n3 cannot be taken out of service while n1 is down",
    );
    assert_waits(&rollout(), &members_with(1, |member| member.drained = true), 0, "n1 is drained");
    // A node in maintenance mode does not count as unavailable.
    let joins = members_with(1, |member| (member.maintenance, member.up) = (true, false));
    assert_eq!(decide_next(&rollout(), &joins, at(0)), RolloutDecision::Begin(NodeId(3)));
    let through = RolloutRecord { done: BTreeSet::from([NodeId(3), NodeId(2)]), ..rollout() };
    assert_eq!(decide_next(&through, &members(), at(0)), RolloutDecision::Begin(NodeId(1)));
    let mut fewer = members();
    fewer.remove(&NodeId(1));
    assert_eq!(decide_next(&through, &fewer, at(0)), RolloutDecision::Finish, "an evicted node is skipped");
}

#[test]
fn node_with_irreplaceable_group_is_postponed_or_waits() {
    let keeps = |ids: &[u64]| {
        let mut members = members();
        ids.iter().for_each(|id| {
            members.get_mut(&NodeId(*id)).unwrap().irreplaceable_groups = vec!["db".to_owned()];
        });
        members
    };
    assert_eq!(decide_next(&rollout(), &keeps(&[3]), at(0)), RolloutDecision::Begin(NodeId(2)));
    assert_waits(
        &rollout(),
        &keeps(&[1, 2, 3]),
        0,
        "`steadfast group offline db` so that n3 can be taken out",
    );
}

#[test]
fn trial_group_must_start_before_next_node() {
    let trying = || members_with(3, |member| member.trial_group = Some("db".to_owned()));
    assert_waits(&soaking(1_000), &trying(), 100_000, "starting group db on n3");
    assert!(matches!(
        decide_next(&soaking(1_000), &trying(), at(1_000_000)),
        RolloutDecision::Failed(NodeId(3), _)
    ));
}

#[test]
fn paused_or_failed_rollout_reports_cause() {
    let paused = RolloutRecord { state: RolloutState::Paused { by: "alice".to_owned() }, ..rollout() };
    assert_waits(&paused, &members(), 0, "paused by alice");
    let failure = RolloutFailure { stage: RolloutStage::Probing, reason: "it crashed".to_owned() };
    let failed = RolloutState::Failed { node: NodeId(3), failure, at: at(0) };
    assert_waits(&RolloutRecord { state: failed, ..rollout() }, &members(), 0, "it crashed");
}

#[test]
fn node_passes_when_ready_without_failures_for_soak_time() {
    assert_waits(&soaking(1_000), &members(), 2_000, "monitoring n3 for another 9 s");
    assert_eq!(decide_next(&soaking(1_000), &members(), at(11_000)), RolloutDecision::Passed(NodeId(3)));
    let not_ready = || members_with(3, |member| member.not_ready = vec!["a library is older".to_owned()]);
    assert_waits(&soaking(1_000), &not_ready(), 90_000, "a library is older");
    let late = decide_next(&soaking(1_000), &not_ready(), at(200_000));
    assert!(
        matches!(late, RolloutDecision::Failed(NodeId(3), failure) if failure.reason.contains("still not ready"))
    );
    assert_waits(
        &soaking(1_000),
        &members_with(3, |member| member.reports_target = false),
        20_000,
        "has not rescanned",
    );
    let failed = decide_next(
        &soaking(1_000),
        &members_with(3, |member| member.failures = vec!["db/data failed".to_owned()]),
        at(2_000),
    );
    assert!(matches!(failed, RolloutDecision::Failed(_, failure) if failure.reason == "db/data failed"));
    assert_waits(&soaking(1_000), &members_with(3, |member| member.up = false), 90_000, "is not responding");
    let mut works = soaking(1_000);
    works.turn.iter_mut().for_each(|turn| turn.stage = RolloutStage::Applying);
    assert_eq!(
        decide_next(&works, &members(), at(2_000)),
        RolloutDecision::NodeWorking,
        "the node drives the earlier stages"
    );
}

#[test]
fn maintenance_nodes_come_first_and_leader_last_among_equals() {
    let nodes = BTreeMap::from([
        (NodeId(1), (false, 0)),
        (NodeId(2), (false, 3)),
        (NodeId(3), (false, 0)),
        (NodeId(4), (true, 0)),
    ]);
    assert_eq!(order_nodes(&nodes, Some(NodeId(1))), [4, 3, 1, 2].map(NodeId));
}
