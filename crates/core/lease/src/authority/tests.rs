//! Tests of the leader's grants and takeover decisions.

use super::*;
use crate::testing::{at, ms};
use model::Incarnation;
use test_support::assert_panics;

const LEADER: NodeId = NodeId(1);
const HOLDER: NodeId = NodeId(2);
const TERM: u64 = 5;
const WAIT: Wait = Wait::For(Duration::from_millis(1_453));

fn group() -> GroupName {
    "web".parse().unwrap()
}

fn voters(ids: impl IntoIterator<Item = u64>) -> BTreeSet<NodeId> {
    ids.into_iter().map(NodeId).collect()
}

fn request(number: u64) -> LeaseRequest {
    LeaseRequest { node: HOLDER, incarnation: Incarnation([1; 8]), number }
}

/// The leader of three nodes, elected at 10,000 ms. Its own voter responded to a previous leader 400 ms earlier.
struct Leader {
    authority: Authority,
    voter: Voter,
}

impl Leader {
    fn new() -> Self {
        let mut voter = Voter::new(at(0));
        voter.record_leader_message(at(9_600), TERM - 1).unwrap();
        let authority = Authority::new(at(10_000), LEADER, TERM, vec![voters(1..=3)], &mut voter);
        Self { authority, voter }
    }

    fn apply_stage(&mut self, entry_term: u64, revision: u64, stage: Stage) {
        let ownership = Ownership { owner: HOLDER, generation: Generation(7), stage };
        self.authority.apply_ownerships(AppliedOwnerships {
            entry_term,
            as_of: Revision(revision),
            lease: ms(1_400),
            groups: &BTreeMap::from([(group(), ownership)]),
        });
    }

    /// Queues a request and completes a round that started after it. Returns the granted request numbers.
    fn renew(&mut self, at_ms: u64, number: u64) -> Vec<u64> {
        self.authority.enqueue_request(at(at_ms), RoundMark(at_ms), request(number));
        self.issue_grants(at_ms, at_ms + 1)
    }

    fn issue_grants(&mut self, now_ms: u64, quorum: u64) -> Vec<u64> {
        let grants = self.authority.issue_grants(at(now_ms), RoundMark(quorum), &mut self.voter);
        grants.iter().map(|grant| grant.request.number).collect()
    }

    fn takeover(&self, now_ms: u64) -> Takeover {
        self.authority.earliest_takeover(at(now_ms), &group(), WAIT, &PeerClocks::default(), &[])
    }
}

/// Returns a leader that has applied an entry of its own term, with the group at `stage`.
fn leader_at_stage(stage: Stage) -> Leader {
    let mut leader = Leader::new();
    leader.apply_stage(TERM, 20, stage);
    leader
}

#[test]
fn request_is_granted_only_by_round_started_after_its_arrival() {
    let mut leader = leader_at_stage(Stage::Held);
    leader.authority.enqueue_request(at(11_000), RoundMark(500), request(1));
    assert_eq!(leader.issue_grants(11_010, 499), [0; 0]);
    assert_eq!(leader.issue_grants(11_010, 500), [0; 0], "a round with the same mark is not later");
    assert_eq!(leader.issue_grants(11_010, 501), [1]);
    assert_eq!(leader.issue_grants(11_020, 502), [0; 0], "a request is granted only once");
}

#[test]
fn grant_contains_revision_duration_and_arrival_time() {
    let mut leader = leader_at_stage(Stage::Held);
    leader.authority.enqueue_request(at(11_000), RoundMark(500), request(1));
    let grants = leader.authority.issue_grants(at(11_200), RoundMark(501), &mut leader.voter);
    let expected = LeaseGrant {
        request: request(1),
        leader: LEADER,
        as_of: Revision(20),
        lease_ns: 1_400_000_000,
        clock_ns: 11_000_000_000,
    };
    assert_eq!(grants, [expected]);
}

#[test]
fn rounds_slower_than_requests_still_grant() {
    let mut leader = leader_at_stage(Stage::Held);
    for number in 1..=6 {
        leader.authority.enqueue_request(at(10_900 + 100 * number), RoundMark(100 * number), request(number));
    }
    assert_eq!(leader.issue_grants(11_500, 250), [2], "the latest request before the round is granted");
    assert_eq!(leader.issue_grants(11_600, 350), [3]);
}

#[test]
fn request_queue_is_bounded_without_quorum() {
    let mut leader = leader_at_stage(Stage::Held);
    for number in 0..1_000 {
        leader.authority.enqueue_request(at(11_000), RoundMark(number), request(number));
    }
    assert_eq!(leader.authority.pending[&HOLDER].len(), PENDING_REQUESTS_MAX);
    leader.authority.enqueue_request(at(12_400), RoundMark(2_000), request(1_001));
    assert_eq!(leader.authority.pending[&HOLDER].len(), 1, "expired requests are dropped");
}

#[test]
fn new_leader_allows_no_grant_or_takeover_before_entry_of_own_term() {
    let mut leader = Leader::new();
    assert_eq!(leader.renew(10_100, 1), [0; 0]);
    leader.apply_stage(TERM - 1, 20, Stage::Released);
    assert_eq!(leader.issue_grants(10_200, 99_999), [0; 0]);
    assert_eq!(leader.takeover(99_000), Takeover::Never(TakeoverObstacle::NotYetKnown));
    leader.apply_stage(TERM, 20, Stage::Released);
    assert_eq!(leader.issue_grants(10_300, 99_999), [1]);
    assert_eq!(leader.takeover(10_300), Takeover::Now);
}

#[test]
fn leader_stops_granting_after_reporting_to_successor() {
    let mut leader = leader_at_stage(Stage::Held);
    leader.voter.report_evidence(at(10_900), TERM + 1).unwrap();
    assert_eq!(leader.renew(11_000, 1), [0; 0]);
}

#[test]
fn grants_are_recorded_as_evidence_for_successor() {
    let mut leader = leader_at_stage(Stage::Held);
    assert_eq!(leader.renew(11_000, 1), [1]);
    assert_eq!(leader.issue_grants(11_900, 99_999), [0; 0]);
    assert_eq!(
        leader.voter.report_evidence(at(12_000), TERM + 1),
        Some(ms(1_000)),
        "only grants are recorded"
    );
}

#[test]
fn wait_starts_at_last_renewal_before_revocation() {
    let mut leader = leader_at_stage(Stage::Held);
    leader.renew(11_000, 1);
    leader.authority.enqueue_request(at(11_100), RoundMark(11_100), request(2));
    leader.issue_grants(11_700, 11_101);
    assert_eq!(leader.takeover(12_000), Takeover::Never(TakeoverObstacle::StillHeld(HOLDER)));
    leader.apply_stage(TERM, 21, Stage::Revoked);
    assert_eq!(leader.takeover(12_000), Takeover::At(at(11_100 + 1_453)));
    leader.renew(12_100, 3);
    leader.apply_stage(TERM, 21, Stage::Revoked);
    assert_eq!(leader.takeover(12_552), Takeover::At(at(12_553)), "later renewals do not cover it");
    assert_eq!(leader.takeover(12_553), Takeover::Now);
}

#[test]
fn new_generation_waits_for_its_own_last_renewal() {
    let mut leader = leader_at_stage(Stage::Revoked);
    leader.renew(13_000, 1);
    let of = |generation, stage| BTreeMap::from([(group(), Ownership { owner: HOLDER, generation, stage })]);
    for (revision, generation, stage) in [(22, 8, Stage::Held), (23, 8, Stage::Revoked)] {
        let groups = of(Generation(generation), stage);
        let as_of = Revision(revision);
        leader.authority.apply_ownerships(AppliedOwnerships {
            entry_term: TERM,
            as_of,
            lease: ms(1_400),
            groups: &groups,
        });
    }
    assert_eq!(leader.takeover(13_500), Takeover::At(at(14_453)));
}

#[test]
fn stale_state_is_ignored() {
    let mut leader = leader_at_stage(Stage::Revoked);
    leader.apply_stage(TERM, 19, Stage::Held);
    assert_ne!(leader.takeover(10_100), Takeover::Never(TakeoverObstacle::StillHeld(HOLDER)));
}

#[test]
fn released_or_never_owned_group_is_free_immediately() {
    let leader = leader_at_stage(Stage::Released);
    assert_eq!(leader.takeover(10_001), Takeover::Now);
    assert_eq!(
        leader.authority.earliest_takeover(
            at(10_001),
            &"other".parse().unwrap(),
            WAIT,
            &PeerClocks::default(),
            &[]
        ),
        Takeover::Now
    );
}

#[test]
fn group_with_zero_wait_is_free_once_revoked() {
    let leader = leader_at_stage(Stage::Revoked);
    assert_eq!(
        leader.authority.earliest_takeover(
            at(10_001),
            &group(),
            Wait::For(ms(0)),
            &PeerClocks::default(),
            &[]
        ),
        Takeover::Now
    );
    let leader = leader_at_stage(Stage::Held);
    let held = leader.authority.earliest_takeover(
        at(10_001),
        &group(),
        Wait::For(ms(0)),
        &PeerClocks::default(),
        &[],
    );
    assert_eq!(held, Takeover::Never(TakeoverObstacle::StillHeld(HOLDER)));
}

#[test]
fn unprotected_group_is_never_free_and_reports_reason() {
    let leader = leader_at_stage(Stage::Revoked);
    let never = leader.authority.earliest_takeover(
        at(99_000),
        &group(),
        Wait::Never(MissingProtection::PauseLimit),
        &PeerClocks::default(),
        &[],
    );
    let Takeover::Never(why) = never else { panic!("{never:?}") };
    assert!(why.to_string().contains("virtual machine"), "{why}");
    let held = TakeoverObstacle::StillHeld(HOLDER).to_string();
    assert_eq!(held, "node 2 owns the group until its ownership is revoked or released");
    assert!(TakeoverObstacle::NotYetKnown.to_string().contains("new leader"));
}

#[test]
fn wait_starts_at_election_without_evidence() {
    let leader = leader_at_stage(Stage::Revoked);
    assert_eq!(leader.takeover(10_100), Takeover::At(at(11_453)));
}

#[test]
fn majority_evidence_starts_wait_at_last_response_to_previous_leader() {
    let mut leader = leader_at_stage(Stage::Revoked);
    // The leader's own voter last responded at 9,600 ms, and node 3 at 9,700 ms.
    leader.authority.record_evidence(at(10_100), NodeId(3), ms(400));
    assert_eq!(leader.takeover(10_100), Takeover::At(at(11_153)));
    leader.authority.record_evidence(at(10_300), NodeId(3), ms(550));
    assert_eq!(leader.takeover(10_300), Takeover::At(at(11_153)), "a slower report is a weaker bound");
    leader.authority.record_evidence(at(10_300), NodeId(2), ms(900));
    assert_eq!(
        leader.takeover(10_300),
        Takeover::At(at(11_053)),
        "the earliest majority is used: 9,400 and 9,600"
    );
}

#[test]
fn restarted_voter_does_not_delay_wait_beyond_election() {
    let mut leader = leader_at_stage(Stage::Revoked);
    leader.authority.record_evidence(at(10_400), NodeId(3), ms(100));
    assert_eq!(leader.takeover(10_400), Takeover::At(at(11_453)));
}

#[test]
fn joint_membership_requires_evidence_from_both_majorities() {
    let mut voter = Voter::new(at(0));
    voter.record_leader_message(at(9_600), TERM - 1).unwrap();
    let electorates = vec![voters(1..=3), voters(4..=6)];
    let authority = Authority::new(at(10_000), LEADER, TERM, electorates, &mut voter);
    let mut leader = Leader { authority, voter };
    leader.apply_stage(TERM, 20, Stage::Revoked);
    leader.authority.record_evidence(at(10_000), NodeId(2), ms(500));
    leader.authority.record_evidence(at(10_000), NodeId(4), ms(300));
    assert_eq!(leader.takeover(10_000), Takeover::At(at(11_453)), "one of three is not a majority");
    leader.authority.record_evidence(at(10_000), NodeId(5), ms(300));
    assert_eq!(leader.takeover(10_000), Takeover::At(at(11_153)));
}

#[test]
fn single_voter_uses_its_own_evidence() {
    let mut voter = Voter::new(at(9_000));
    let authority = Authority::new(at(10_000), LEADER, TERM, vec![voters([1])], &mut voter);
    let mut leader = Leader { authority, voter };
    leader.apply_stage(TERM, 20, Stage::Revoked);
    assert_eq!(leader.takeover(10_000), Takeover::At(at(10_453)), "the wait starts at its start time");
}

#[test]
fn unconfirmed_wait_is_retried_shortly() {
    let mut leader = leader_at_stage(Stage::Held);
    leader.apply_stage(TERM, 21, Stage::Revoked);
    let (end, other) = (10_000 + 1_453, NodeId(3));
    let mut clocks = PeerClocks::default();
    let takeover_at = |clocks: &PeerClocks, at_ms: u64| {
        leader.authority.earliest_takeover(at(at_ms), &group(), WAIT, clocks, &[other])
    };
    let mut receive_heartbeat = |at_ms: u64| {
        clocks.record_heartbeat(at(at_ms), other, Incarnation([1; 8]), at(at_ms));
        clocks.clone()
    };
    (9_500..9_900).step_by(100).for_each(|at_ms| drop(receive_heartbeat(at_ms)));
    let before = receive_heartbeat(9_900);
    assert_eq!(takeover_at(&before, end - 1), Takeover::At(at(end)));
    assert_eq!(takeover_at(&before, end), Takeover::At(at(end).plus(ms(10))));
    assert_eq!(takeover_at(&receive_heartbeat(end), end), Takeover::Now);
}

#[test]
fn evidence_is_ignored_if_voter_clock_jumped_ahead() {
    let mut leader = leader_at_stage(Stage::Held);
    leader.apply_stage(TERM, 21, Stage::Revoked);
    let voter = NodeId(2);
    let mut clocks = PeerClocks::default();
    for at_ms in (8_000..10_000).step_by(100) {
        clocks.record_heartbeat(at(at_ms), voter, Incarnation([1; 8]), at(at_ms));
    }
    // The voter reports no response to a previous leader for 5 s, but its clock has just jumped ahead by 5 s.
    leader.authority.record_evidence(at(10_100), NodeId(1), ms(2_000));
    leader.authority.record_evidence(at(10_100), voter, ms(5_000));
    let takeover_at =
        |clocks: &PeerClocks| leader.authority.earliest_takeover(at(10_300), &group(), WAIT, clocks, &[]);
    clocks.record_heartbeat(at(10_200), voter, Incarnation([1; 8]), at(10_200));
    assert_eq!(takeover_at(&clocks), Takeover::Now, "no heartbeat has revealed the jump yet");
    clocks.record_heartbeat(at(10_250), voter, Incarnation([1; 8]), at(15_250));
    assert_eq!(takeover_at(&clocks), Takeover::At(at(10_000 + 1_453)));
}

#[test]
fn request_with_earlier_mark_does_not_confirm_the_one_before_it() {
    let mut leader = leader_at_stage(Stage::Held);
    leader.authority.enqueue_request(at(11_000), RoundMark(600), request(1));
    leader.authority.enqueue_request(at(11_001), RoundMark(400), request(2));
    assert_eq!(leader.issue_grants(11_010, 500), [0; 0]);
    assert_eq!(leader.issue_grants(11_020, 601), [2]);
}

#[test]
fn takeover_of_ownership_that_has_not_ended_panics() {
    let take_over = |stage, now_ms, wait| {
        let ownership = Ownership { owner: HOLDER, generation: Generation(7), stage };
        TrackedOwnership { ownership, last_renewal: Some(at(11_000)) }.assert_ended(at(now_ms), wait);
    };
    let unprotected = Wait::Never(MissingProtection::Enforcement);
    take_over(Stage::Revoked, 12_453, WAIT);
    take_over(Stage::Revoked, 10_000, Wait::For(Duration::ZERO));
    take_over(Stage::Released, 11_000, unprotected);
    assert_panics("the last renewal", || take_over(Stage::Revoked, 12_452, WAIT));
    assert_panics("a held ownership", || take_over(Stage::Held, 20_000, WAIT));
    assert_panics("an unprotected group", || take_over(Stage::Revoked, 20_000, unprotected));
}

#[test]
fn corrupted_state_is_detected() {
    let corrupted = |corrupt: fn(&mut Authority)| {
        let mut leader = leader_at_stage(Stage::Held);
        leader.renew(11_000, 1);
        leader.apply_stage(TERM, 21, Stage::Revoked);
        corrupt(&mut leader.authority);
        leader
    };
    assert_panics("a grant requires", || {
        corrupted(|authority| authority.grant_terms = None).renew(11_100, 2)
    });
    assert_panics("ownerships require", || {
        corrupted(|authority| (authority.grant_terms, authority.last_renewals) = (None, BTreeMap::new()))
            .renew(11_100, 2)
    });
    assert_panics("bounded", || {
        let pending = PendingRequest { request: request(2), arrived: at(11_100), mark: RoundMark(0) };
        let mut leader = Leader::new();
        leader.authority.pending.insert(HOLDER, [pending; PENDING_REQUESTS_MAX + 1].into());
        leader.renew(11_100, 3)
    });
    let forgetful = corrupted(|authority| authority.last_renewals.clear());
    assert_panics("only with its owner", || forgetful.takeover(11_100));
    let grant =
        LeaseGrant { request: request(1), leader: LEADER, as_of: Revision(20), lease_ns: 1, clock_ns: 1 };
    assert_panics("recorded as a renewal", || forgetful.authority.assert_recorded(&grant));
}
