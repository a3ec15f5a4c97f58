//! Runs many seeds that must be free of violations, and checks that every mutation causes one.

use crate::seed_range::seeds;
use crate::simulation::world::{Mutation, run};

/// The number of seeds in a full run. Each seed simulates three nodes for 24 s.
const SEEDS: u64 = 2_500;

/// Enough seeds to detect every mutation, including the rarest.
const MUTATION_SEEDS: u64 = 5_000;

#[test]
#[ignore = "cargo xtask test"]
fn groups_stay_exclusive_and_recover_in_all_seeds() {
    let (mut moves, mut count) = (0, 0);
    for seed in seeds(SEEDS) {
        let outcome = run(seed, Mutation::None);
        assert!(outcome.violations.is_empty(), "seed {seed}: {:?}", outcome.violations);
        assert!(outcome.all_run, "seed {seed}: not all groups are running at the end");
        moves += outcome.moves;
        count += 1;
    }
    assert!(moves > 3 * count, "{moves} moves are too few to exercise takeovers");
}

/// Asserts that some seed detects the mutation. `last` is the seed that detected it most recently and is tried first;
/// after a code change another seed may be needed.
fn assert_detected(mutation: Mutation, last: u64) {
    let mut seeds = std::iter::once(last).chain(0..MUTATION_SEEDS);
    let found = seeds.find(|seed| !run(*seed, mutation).violations.is_empty());
    assert!(found.is_some(), "{mutation:?} was not detected in {MUTATION_SEEDS} seeds");
}

macro_rules! broken {
    ($($name:ident: $broken:ident = $seed:literal,)*) => {
        $(
            #[test]
            fn $name() {
                assert_detected(Mutation::$broken, $seed);
            }
        )*
    };
}

broken! {
    bound_without_drift_is_detected: NoDrift = 37,
    bound_without_in_flight_time_is_detected: NoInFlight = 37,
    bound_without_pauses_is_detected: NoPause = 372,
    lease_counted_from_receipt_is_detected: FromReceipt = 37,
    early_arrival_timestamp_is_detected: ArrivalDatedEarly = 9,
    grant_without_quorum_is_detected: NoQuorum = 27,
    round_started_before_request_is_detected: RoundBefore = 27,
    renewal_after_revocation_is_detected: RenewedAfterRevocation = 183,
    start_before_commit_is_detected: StartBeforeCommit = 0,
    new_leader_without_wait_is_detected: NewLeaderDoesNotWait = 1,
    evidence_of_one_voter_is_detected: EvidenceOfOne = 653,
    restarted_voter_without_start_time_is_detected: RestartedVoterForgets = 92,
    voter_responding_to_both_leaders_is_detected: VoterAnswersBoth = 1061,
    gate_with_relative_timeout_is_detected: RelativeGate = 37,
    reused_incarnation_is_detected: SameIncarnation = 4439,
    adopted_gate_extended_without_grant_is_detected: ExtendsAdoptedGate = 382,
    release_before_close_is_detected: ReleasedBeforeClosed = 213,
    write_reordered_after_close_is_detected: WritesOutOfOrder = 2,
    clock_that_stops_in_suspend_is_detected: MonotonicClock = 11,
    wait_without_peer_clock_confirmation_is_detected: NoPeerClock = 6,
}
