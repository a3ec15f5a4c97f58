//! Checks that the protocol is safe, and that each of its rules is necessary.

use crate::model::world::{Kind, Mutation, World};
use stateright::{Checker, HasDiscoveries, Model};

const PROPERTY: &str = "one owner is effective at a time";

/// The base scenario, with a single leader.
const SINGLE_LEADER: World = World {
    mutation: Mutation::None,
    kind: Kind::Gate,
    succession: false,
    pauses: false,
    restarts: false,
    round_before: false,
    may_regain: false,
    end: 6,
    requests: 2,
    last_request_tick: 1,
    rounds: 2,
};

/// B may succeed A. Only time intervals matter, so H sends its single request in the first tick.
const SUCCESSION: World =
    World { succession: true, end: 5, requests: 1, last_request_tick: 0, rounds: 1, ..SINGLE_LEADER };

/// H is a virtual machine that may be paused for one tick.
const GUEST: World = World { pauses: true, requests: 1, last_request_tick: 0, rounds: 1, ..SINGLE_LEADER };

/// A watchdog terminates H's processes.
const WITH_WATCHDOG: World =
    World { kind: Kind::Process, end: 17, requests: 1, last_request_tick: 0, rounds: 1, ..SINGLE_LEADER };

fn assert_safe(world: World) {
    let checker = world.checker().threads(2).spawn_bfs().join();
    checker.assert_properties();
}

/// Asserts that the mutation produces a counterexample. The search stops at the first one.
fn assert_counterexample(mutation: Mutation, world: World) {
    let world = World { mutation, ..world };
    let found = HasDiscoveries::AnyOf([PROPERTY].into_iter().collect());
    let checker = world.checker().threads(2).finish_when(found).spawn_bfs().join();
    assert!(checker.discovery(PROPERTY).is_some(), "{mutation:?} was not detected");
}

#[test]
#[ignore = "cargo xtask test"]
fn ownership_is_exclusive_with_one_leader() {
    assert_safe(SINGLE_LEADER);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn ownership_is_exclusive_until_takeover_by_new_leader() {
    assert_safe(SUCCESSION);
}

#[test]
#[ignore = "cargo xtask test"]
fn ownership_is_exclusive_across_leader_change_and_voter_restart() {
    // The run ends before a successor that waits correctly can start, so only the safety property is checked.
    let world = World { restarts: true, end: 2, ..SUCCESSION };
    world.checker().threads(2).spawn_bfs().join().assert_no_discovery(PROPERTY);
}

#[test]
#[ignore = "cargo xtask test"]
fn ownership_is_exclusive_if_holder_regains_group() {
    assert_safe(World { may_regain: true, end: 5, requests: 1, last_request_tick: 4, ..SINGLE_LEADER });
}

#[test]
fn ownership_is_exclusive_with_paused_guest() {
    assert_safe(GUEST);
}

#[test]
#[ignore = "cargo xtask test"]
fn ownership_is_exclusive_with_watchdog() {
    assert_safe(WITH_WATCHDOG);
}

#[test]
#[ignore = "cargo xtask test"]
fn bound_must_include_clock_drift() {
    assert_counterexample(Mutation::NoDrift, SINGLE_LEADER);
}

#[test]
#[ignore = "cargo xtask test"]
fn bound_must_include_in_flight_time() {
    assert_counterexample(Mutation::NoInFlight, SINGLE_LEADER);
}

#[test]
fn guest_bound_must_include_longest_pause() {
    assert_counterexample(Mutation::NoPause, GUEST);
}

#[test]
#[ignore = "cargo xtask test"]
fn process_bound_must_include_three_watchdog_timeouts() {
    assert_counterexample(Mutation::WatchdogTwice, WITH_WATCHDOG);
}

#[test]
#[ignore = "cargo xtask test"]
fn lease_must_not_start_at_receipt() {
    assert_counterexample(Mutation::FromReceipt, SINGLE_LEADER);
}

#[test]
#[ignore = "cargo xtask test"]
fn renewal_must_not_be_dated_before_arrival() {
    assert_counterexample(Mutation::ArrivalDatedEarly, SINGLE_LEADER);
}

#[test]
#[ignore = "cargo xtask test"]
fn grant_requires_quorum() {
    assert_counterexample(Mutation::NoQuorum, SUCCESSION);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn round_started_before_request_is_insufficient() {
    assert_counterexample(
        Mutation::RoundBefore,
        World { round_before: true, last_request_tick: 1, ..SUCCESSION },
    );
}

#[test]
#[ignore = "cargo xtask test"]
fn wait_must_not_start_before_revocation_is_applied() {
    assert_counterexample(Mutation::WaitBeforeRevocation, SINGLE_LEADER);
}

#[test]
#[ignore = "cargo xtask test"]
fn grant_must_not_take_effect_before_its_revision_is_applied() {
    assert_counterexample(Mutation::RenewedAfterRevocation, SINGLE_LEADER);
}

#[test]
#[ignore = "cargo xtask test"]
fn successor_must_not_start_before_ownership_is_committed() {
    assert_counterexample(
        Mutation::StartBeforeCommit,
        World { may_regain: true, end: 5, requests: 1, last_request_tick: 4, ..SINGLE_LEADER },
    );
}

#[test]
#[ignore = "cargo xtask test"]
fn new_leader_must_wait() {
    assert_counterexample(Mutation::NewLeaderDoesNotWait, SUCCESSION);
}

#[test]
#[ignore = "cargo xtask test"]
fn evidence_requires_majority() {
    assert_counterexample(Mutation::EvidenceOfOne, SUCCESSION);
}

#[test]
#[ignore = "cargo xtask test"]
fn restarted_voter_must_report_its_start_time() {
    assert_counterexample(Mutation::RestartedVoterForgets, World { restarts: true, end: 2, ..SUCCESSION });
}

#[test]
#[ignore = "cargo xtask test"]
fn voter_must_not_respond_to_old_leader_after_reporting() {
    assert_counterexample(Mutation::VoterAnswersBoth, SUCCESSION);
}

#[test]
fn gate_requires_absolute_deadline() {
    assert_counterexample(
        Mutation::RelativeGate,
        World { requests: 1, last_request_tick: 0, rounds: 1, ..SINGLE_LEADER },
    );
}
