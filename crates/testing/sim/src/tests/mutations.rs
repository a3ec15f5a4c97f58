//! Mutation tests: each injects a known defect into a simulated component, and expects the oracles to detect it.
//!
//! Each test names the oracles that cover the specific harm of its defect. Accepting any violation would be too weak,
//! because a cluster that merely stops making progress does not show that harm.

use crate::{Mutation, SCENARIOS, run};

const POWER: usize = 1;
const DISKS: usize = 2;
const ELECTIONS: usize = 4;
const LEASES: usize = 6;
const VOTE_STORAGE: usize = 8;
const FENCE: usize = 9;

/// The oracles that detect a disk which loses acknowledged writes.
const LOST_WRITE_ORACLES: &[&str] = &["no lost write", "replicas agree"];

/// The limit of the search. A code change can alter which seed detects a mutation.
const SEEDS_MAX: u64 = 600;

/// Asserts that one of `oracles` detects the mutation. `known_seed` detected it most recently, and is tried first.
fn assert_detected(mutation: Mutation, scenario: usize, oracles: &[&str], known_seed: u64) {
    for seed in std::iter::once(known_seed).chain(0..SEEDS_MAX) {
        let report = run(&SCENARIOS[scenario], seed, Some(mutation), false);
        let is_expected = |violation: &&String| oracles.iter().any(|oracle| violation.starts_with(oracle));
        if let Some(violation) = report.violations.iter().find(is_expected) {
            println!("{mutation:?}: seed {seed}: {violation}");
            return;
        }
    }
    panic!("{mutation:?} was not detected by any of {oracles:?} in {SEEDS_MAX} seeds");
}

#[test]
#[ignore = "cargo xtask test"]
fn skipped_sync_is_detected() {
    assert_detected(Mutation::SyncSkipped, POWER, LOST_WRITE_ORACLES, 6);
}

#[test]
#[ignore = "cargo xtask test"]
fn acknowledgement_before_flush_is_detected() {
    assert_detected(Mutation::AcknowledgeBeforeFlush, DISKS, LOST_WRITE_ORACLES, 30);
}

#[test]
#[ignore = "cargo xtask test"]
fn missing_write_back_after_failed_sync_is_detected() {
    assert_detected(Mutation::WriteBackSkipped, DISKS, &["no alarm"], 24);
}

#[test]
#[ignore = "cargo xtask test"]
fn vote_lost_at_restart_is_detected() {
    assert_detected(Mutation::VoteForgotten, ELECTIONS, &["one leader"], 95);
}

#[test]
#[ignore = "cargo xtask test"]
fn quorum_timestamped_at_response_arrival_is_detected() {
    assert_detected(Mutation::MarkAtArrival, LEASES, &["lease quorum"], 0);
    assert_detected(Mutation::MarkAtArrival, LEASES, &["waits outlast leases"], 4);
}

#[test]
#[ignore = "cargo xtask test"]
fn voter_that_does_not_record_responses_is_detected() {
    assert_detected(Mutation::ResponsesNotRecorded, LEASES, &["truthful evidence"], 0);
    assert_detected(Mutation::ResponsesNotRecorded, LEASES, &["waits outlast leases"], 0);
}

#[test]
#[ignore = "cargo xtask test"]
fn vote_storage_without_conditional_writes_is_detected() {
    // An overwritten vote keeps a replaced leader in office, or elects two in one term. The latter is much rarer.
    assert_detected(Mutation::StorageIgnoresVersion, VOTE_STORAGE, SPLIT_BRAIN_ORACLES, 451);
}

#[test]
#[ignore = "cargo xtask test"]
fn cache_in_front_of_vote_storage_is_detected() {
    assert_detected(Mutation::StorageRespondsFromCache, VOTE_STORAGE, &["lease quorum"], 0);
}

/// The oracles that detect a split brain, which results if a node obtains a vote that it must not have.
const SPLIT_BRAIN_ORACLES: &[&str] =
    &["no lost write", "replicas agree", "one leader", "real-time order", "no alarm"];

#[test]
#[ignore = "cargo xtask test"]
fn unconfirmed_fence_is_detected() {
    assert_detected(Mutation::UnconfirmedFenceCounts, FENCE, SPLIT_BRAIN_ORACLES, 363);
}

#[test]
#[ignore = "cargo xtask test"]
fn fence_by_unrecorded_incarnation_is_detected() {
    assert_detected(Mutation::FenceByUnknownIncarnation, FENCE, SPLIT_BRAIN_ORACLES, 0);
}

#[test]
#[ignore = "cargo xtask test"]
fn fence_that_counts_after_peer_returns_is_detected() {
    assert_detected(Mutation::FenceOutlastsContact, FENCE, SPLIT_BRAIN_ORACLES, 6);
}
