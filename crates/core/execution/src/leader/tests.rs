//! Tests of the leader's inbox, and of the changes that cause a new plan.

use super::*;
use model::Timestamp;

#[test]
fn reports_of_an_earlier_term_are_discarded() {
    let (node, incarnation, revision) = (NodeId(2), Incarnation([1; 8]), Revision(1));
    let report = |number, since| Report {
        node,
        incarnation,
        number,
        since,
        revision,
        leaving: false,
        groups: BTreeMap::new(),
    };
    let mut inbox = Inbox::default();
    inbox.enter_term(3);
    inbox.receive(report(4, 0));
    inbox.enter_term(3);
    assert!(inbox.reports.latest(node).is_some());
    let version = inbox.version;
    inbox.enter_term(5);
    assert!(inbox.reports.latest(node).is_none() && inbox.version > version);
    assert_eq!(inbox.receive(report(5, 4)), ReportAck::SendAll);
}

#[test]
fn wall_clock_step_is_detected_and_normal_progress_is_not() {
    let at =
        |boot_ms, wall_ms| Clock { boot: Moment::from_ms(boot_ms), wall: Timestamp::from_unix_ms(wall_ms) };
    let day_ms = 86_400_000;
    let was_set = |boot_ms, wall_ms| wall_clock_was_stepped(at(5_000, day_ms), at(boot_ms, wall_ms));
    assert!(!was_set(6_000, day_ms + 1_000));
    assert!(!was_set(6_000, day_ms + 1_090), "the clocks are not read at the same instant");
    assert!(was_set(6_000, 1_000), "a day back");
    assert!(was_set(6_000, 2 * day_ms), "a day ahead");
    assert!(!was_set(3_605_000, day_ms + 3_600_000), "an hour without a plan");
}

fn fingerprint() -> Fingerprint {
    Fingerprint {
        revision: Revision(7),
        inbox_version: 1,
        standings: BTreeMap::new(),
        impaired: Vec::new(),
        unprobed: 0,
        occupied: 0,
        clock: Clock { boot: Moment::from_ms(5_000), wall: Timestamp::from_unix_ms(5_000) },
    }
}

#[test]
fn end_of_the_wait_for_probes_causes_a_plan() {
    let waiting = || Fingerprint { unprobed: 1, ..fingerprint() };
    let awaited_reports = BTreeSet::new();
    let last = LastPlan { fingerprint: waiting(), next_ms: None, steps: Vec::new(), awaited_reports };
    let cause = |current| last.cause_to_replan(&current, &ClusterState::default(), &Reports::default());
    assert_eq!(cause(waiting()), None);
    assert_eq!(cause(fingerprint()).as_deref(), Some(CAUSE_REPORT));
}

#[test]
fn report_without_changes_causes_a_plan_if_a_revoked_ownership_awaits_its_revision() {
    let (node, revoked_at) = (NodeId(1), Revision(7));
    let reports_as_of = |revision| {
        let (incarnation, groups) = (Incarnation([1; 8]), BTreeMap::new());
        let mut reports = Reports::default();
        reports.merge(Report { node, incarnation, number: 1, since: 0, revision, leaving: false, groups });
        reports
    };
    let cause = |stage, reported_before, reported_now| {
        let state = ClusterState { owned_as_of: revoked_at, ..crate::executor::tests::state(stage) };
        let awaited_reports = list_awaited_reports(&state, &reports_as_of(reported_before));
        let last = LastPlan { fingerprint: fingerprint(), next_ms: None, steps: Vec::new(), awaited_reports };
        last.cause_to_replan(&fingerprint(), &state, &reports_as_of(reported_now))
    };
    let (held, revoked, earlier) = (OwnershipStage::Held, OwnershipStage::Revoked, Revision(6));
    assert_eq!(cause(revoked, earlier, revoked_at).as_deref(), Some(CAUSE_REPORT));
    assert_eq!(cause(revoked, earlier, earlier), None, "the revocation is not applied yet");
    assert_eq!(cause(revoked, revoked_at, revoked_at), None, "the last plan has seen this report");
    assert_eq!(cause(held, earlier, revoked_at), None, "no ownership awaits a release");
}
