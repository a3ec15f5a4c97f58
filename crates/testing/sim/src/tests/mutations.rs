//! Known defects, re-introduced in a simulated part: the oracles must notice, within some seeds.
//!
//! Each is noticed by the oracle that is there for its harm, not by any: a cluster that merely
//! stops would hide a defect as well as show it.

use crate::{Mutation, SCENARIOS, run};

const POWER: usize = 1;
const DISKS: usize = 2;
const ELECTIONS: usize = 4;
const LEASES: usize = 6;
const PLACE: usize = 8;
const FENCE: usize = 9;

/// What a client or a neighbour sees of a disk that forgets.
const FORGETTING: &[&str] = &["no lost write", "replicas agree"];

/// A change of the code can make it another seed that shows a defect; none needs more than these.
const SEEDS_MAX: u64 = 600;

/// Runs seeds until one of these oracles notices: the one that last showed it first, then others.
fn caught(mutation: Mutation, scenario: usize, oracles: &[&str], last: u64) {
    for seed in std::iter::once(last).chain(0..SEEDS_MAX) {
        let report = run(&SCENARIOS[scenario], seed, Some(mutation), false);
        let noticed = |violation: &&String| oracles.iter().any(|oracle| violation.starts_with(oracle));
        if let Some(violation) = report.violations.iter().find(noticed) {
            println!("{mutation:?}: seed {seed}: {violation}");
            return;
        }
    }
    panic!("{mutation:?}: {SEEDS_MAX} seeds, and none of {oracles:?} noticed");
}

#[test]
fn a_disk_whose_sync_does_nothing_at_times_is_noticed() {
    caught(Mutation::SyncLies, POWER, FORGETTING, 21);
}

#[test]
fn an_acknowledgement_before_the_flush_is_noticed() {
    caught(Mutation::AcknowledgeBeforeFlush, DISKS, FORGETTING, 37);
}

#[test]
fn a_failed_sync_that_is_not_made_good_before_the_file_is_trusted_is_noticed() {
    caught(Mutation::WriteBackSkipped, DISKS, &["no alarm"], 4);
}

#[test]
fn a_vote_that_is_forgotten_at_a_restart_is_noticed() {
    caught(Mutation::VoteForgotten, ELECTIONS, &["one leader"], 59);
}

#[test]
fn a_quorum_dated_by_the_arrival_of_its_answers_is_noticed() {
    caught(Mutation::MarkAtArrival, LEASES, &["a quorum behind leases"], 0);
    caught(Mutation::MarkAtArrival, LEASES, &["waits outlast leases"], 3);
}

#[test]
fn a_voter_that_does_not_note_whom_it_answered_is_noticed() {
    caught(Mutation::AnswersUnnoted, LEASES, &["voters tell the truth"], 0);
    caught(Mutation::AnswersUnnoted, LEASES, &["waits outlast leases"], 0);
}

#[test]
fn a_place_that_replaces_a_record_which_another_has_changed_is_noticed() {
    // An overwritten vote keeps a replaced leader in office, or elects two in one term. The latter is much rarer.
    caught(Mutation::PlaceIgnoresConditions, PLACE, SPLIT, 37);
}

#[test]
fn a_cache_that_answers_for_the_place_is_noticed() {
    caught(Mutation::PlaceAnswersFromCache, PLACE, &["a quorum behind leases"], 0);
}

/// What a node does harm with that has a vote which it should not have.
const SPLIT: &[&str] = &["no lost write", "replicas agree", "one leader", "real-time order", "no alarm"];

#[test]
fn a_fence_that_counts_without_an_answer_is_noticed() {
    caught(Mutation::UnknownFenceCounts, FENCE, SPLIT, 0);
}

#[test]
fn a_node_that_fences_before_it_has_met_the_other_is_noticed() {
    caught(Mutation::FenceOfUnknownLife, FENCE, SPLIT, 0);
}

#[test]
fn a_fence_that_counts_after_the_other_node_is_back_is_noticed() {
    caught(Mutation::FenceOutlastsContact, FENCE, SPLIT, 0);
}
