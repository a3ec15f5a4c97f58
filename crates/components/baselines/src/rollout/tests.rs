//! Tests of a rollout's progress: the next node, and the reasons for waiting.

use super::*;
use crate::samples::at;
use model::RolloutId;
use model::stored::RolloutPurpose;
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

fn members() -> BTreeMap<NodeId, Member> {
    let of = |id: u64| {
        let member = Member { name: format!("n{id}"), up: true, says: true, ..Member::default() };
        (NodeId(id), member)
    };
    (1..=3).map(of).collect()
}

fn with(id: u64, change: impl FnOnce(&mut Member)) -> BTreeMap<NodeId, Member> {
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

fn waits(rollout: &RolloutRecord, members: &BTreeMap<NodeId, Member>, now: u64, expected: &str) {
    match next(rollout, members, at(now)) {
        Next::Wait(reason) => assert!(reason.contains(expected), "{reason}"),
        other => panic!("expected to wait because `{expected}`, got {other:?}"),
    }
}

#[test]
fn the_next_in_order_begins_only_while_nobody_else_is_away() {
    assert_eq!(next(&rollout(), &members(), at(0)), Next::Begin(NodeId(3)));
    waits(&rollout(), &with(3, |member| member.up = false), 0, "n3 is next but is down");
    waits(
        &rollout(),
        &with(1, |member| member.up = false),
        0,
        "n3 cannot be taken out of service while n1 is down",
    );
    waits(&rollout(), &with(1, |member| member.drained = true), 0, "n1 is drained");
    // A node in maintenance mode does not count as unavailable.
    let joins = with(1, |member| (member.maintenance, member.up) = (true, false));
    assert_eq!(next(&rollout(), &joins, at(0)), Next::Begin(NodeId(3)));
    let through = RolloutRecord { done: BTreeSet::from([NodeId(3), NodeId(2)]), ..rollout() };
    assert_eq!(next(&through, &members(), at(0)), Next::Begin(NodeId(1)));
    let mut fewer = members();
    fewer.remove(&NodeId(1));
    assert_eq!(next(&through, &fewer, at(0)), Next::Finish, "an evicted node is skipped");
}

#[test]
fn who_has_what_nobody_else_is_ready_for_comes_later_or_waits_for_a_person() {
    let keeps = |ids: &[u64]| {
        let mut members = members();
        ids.iter().for_each(|id| members.get_mut(&NodeId(*id)).unwrap().keeps = vec!["db".to_owned()]);
        members
    };
    assert_eq!(next(&rollout(), &keeps(&[3]), at(0)), Next::Begin(NodeId(2)));
    waits(&rollout(), &keeps(&[1, 2, 3]), 0, "`steadfast group offline db` so that n3 can be taken out");
}

#[test]
fn what_stands_on_replaced_files_is_started_before_the_next_node_is_touched() {
    let trying = || with(3, |member| member.trying = Some("db".to_owned()));
    waits(&soaking(1_000), &trying(), 100_000, "starting group db on n3");
    assert!(matches!(next(&soaking(1_000), &trying(), at(1_000_000)), Next::Failed(NodeId(3), _)));
}

#[test]
fn whoever_stops_it_is_named() {
    let paused = RolloutRecord { state: RolloutState::Paused { by: "alice".to_owned() }, ..rollout() };
    waits(&paused, &members(), 0, "paused by alice");
    let failure = RolloutFailure { stage: RolloutStage::Probing, reason: "it crashed".to_owned() };
    let failed = RolloutState::Failed { node: NodeId(3), failure, at: at(0) };
    waits(&RolloutRecord { state: failed, ..rollout() }, &members(), 0, "it crashed");
}

#[test]
fn a_node_is_proven_when_it_was_ready_and_nothing_failed_for_as_long_as_was_wanted() {
    waits(&soaking(1_000), &members(), 2_000, "monitoring n3 for another 9 s");
    assert_eq!(next(&soaking(1_000), &members(), at(11_000)), Next::Proven(NodeId(3)));
    let not_ready = || with(3, |member| member.not_ready = vec!["a library is older".to_owned()]);
    waits(&soaking(1_000), &not_ready(), 90_000, "a library is older");
    let late = next(&soaking(1_000), &not_ready(), at(200_000));
    assert!(matches!(late, Next::Failed(NodeId(3), failure) if failure.reason.contains("still not ready")));
    waits(&soaking(1_000), &with(3, |member| member.says = false), 20_000, "has not rescanned");
    let failed =
        next(&soaking(1_000), &with(3, |member| member.failed = vec!["db/data failed".to_owned()]), at(2_000));
    assert!(matches!(failed, Next::Failed(_, failure) if failure.reason == "db/data failed"));
    waits(&soaking(1_000), &with(3, |member| member.up = false), 90_000, "is not responding");
    let mut works = soaking(1_000);
    works.turn.iter_mut().for_each(|turn| turn.stage = RolloutStage::Applying);
    assert_eq!(next(&works, &members(), at(2_000)), Next::Works, "the node drives the earlier stages");
}

#[test]
fn whoever_takes_no_part_comes_first_and_the_leader_last_of_those_that_own_as_much() {
    let nodes = BTreeMap::from([
        (NodeId(1), (false, 0)),
        (NodeId(2), (false, 3)),
        (NodeId(3), (false, 0)),
        (NodeId(4), (true, 0)),
    ]);
    assert_eq!(order(&nodes, Some(NodeId(1))), [4, 3, 1, 2].map(NodeId));
}
