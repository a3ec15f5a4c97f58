//! The rules that the model does not cover: first promotions, rolled-back data, consent, and the selection of replicas.

use model::stored::{
    DataIdentity, Lineage, LogPosition, ReplicaChange, ReplicaRecord, ReplicaRequest, ReplicationReport,
    ReplicationState,
};
use model::{Moment, NodeId};
use replication::eligibility::{Candidate, Veto, check_candidate, rank_stale_replicas};
use replication::record::{
    RecordError, allow_promotion, apply_request, check_node, distrust, promotion_position,
};
use replication::repair::{Repair, choose_repair};
use replication::selection::{ADDITION_LAG_MAX_BYTES, Replica, Selector};
use std::collections::BTreeSet;

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);

fn identity(id: &str) -> DataIdentity {
    DataIdentity { id: id.to_owned(), format: 15 }
}

fn position(timeline: u64, offset: u64) -> LogPosition {
    LogPosition { timeline, offset }
}

/// N1 is the primary on timeline 3, and N2 is in sync.
fn established_record() -> ReplicaRecord {
    ReplicaRecord {
        identity: Some(identity("a")),
        epoch: 3,
        primary: Some(N1),
        in_sync: [N1, N2].into(),
        position: Some(position(3, 500)),
        lineage: Some(Lineage { timeline: 3, forks: vec![position(1, 100)] }),
        ..ReplicaRecord::default()
    }
}

fn report_of(state: ReplicationState, id: Option<&str>, offset: Option<u64>) -> ReplicationReport {
    let position = offset.map(|offset| position(3, offset));
    ReplicationReport { state, identity: id.map(identity), position, ..ReplicationReport::default() }
}

fn restarted_at(offset: u64) -> ReplicationReport {
    report_of(ReplicationState::Disconnected, Some("a"), Some(offset))
}

/// Checks N1, while N2 has this report and is expected to report or not.
fn check_pair(
    record: &ReplicaRecord,
    own: &ReplicationReport,
    other: Option<&ReplicationReport>,
    is_expected: bool,
) -> Result<(), Veto> {
    check_candidate(record, N1, own, &[Candidate { node: N2, report: other, is_expected }])
}

fn promote_node(
    record: &mut ReplicaRecord,
    node: NodeId,
    id: &str,
    offset: u64,
    promotes_stale: bool,
) -> Result<(), RecordError> {
    let change = ReplicaChange::Promote { identity: identity(id), position: Some(position(3, offset)) };
    let request = ReplicaRequest { if_version: record.version, token: 7, change };
    apply_request(record, node, &request, promotes_stale)
}

#[test]
fn first_primary_needs_a_report_from_every_node() {
    let record = ReplicaRecord::default();
    let empty = report_of(ReplicationState::Empty, None, None);
    let data = report_of(ReplicationState::Idle, Some("a"), None);
    assert_eq!(check_pair(&record, &empty, None, false), Err(Veto::AwaitsFirstReport(N2)));
    assert_eq!(check_pair(&record, &empty, Some(&empty), true), Ok(()));
    assert_eq!(check_pair(&record, &data, Some(&empty), true), Ok(()));
    assert_eq!(check_pair(&record, &empty, Some(&data), true), Err(Veto::DataElsewhere(N2)));
    let blocked = ReplicationReport { state: ReplicationState::Blocked, ..data.clone() };
    assert_eq!(check_pair(&record, &empty, Some(&blocked), true), Err(Veto::DataElsewhere(N2)));
    assert_eq!(check_pair(&record, &data, Some(&data), true), Err(Veto::SeveralDatabases(N2)));
    assert_eq!(check_pair(&ReplicaRecord { consent: Some(N1), ..record }, &data, Some(&data), true), Ok(()));
}

#[test]
fn first_primary_among_running_replicas_must_have_been_compared() {
    let (record, unverified) = (ReplicaRecord::default(), restarted_at(0));
    assert_eq!(check_pair(&record, &unverified, Some(&unverified), true), Err(Veto::AwaitsFirstReport(N2)));
    assert_eq!(
        check_pair(&record, &ReplicationReport { is_verified: true, ..unverified }, None, true),
        Ok(())
    );
}

#[test]
fn only_the_primary_sets_the_members_and_it_can_leave_the_set() {
    let mut record = established_record();
    let change = ReplicaChange::SetMembers { members: [N2].into() };
    let request = ReplicaRequest { if_version: 0, token: 7, change };
    assert_eq!(apply_request(&mut record, N2, &request, false), Err(RecordError::NotPrimary));
    assert_eq!(apply_request(&mut record, N1, &request, false), Ok(()));
    assert_eq!(check_node(&record, N1, false), Err(RecordError::Stale));
    assert_eq!(check_node(&record, N2, false), Ok(()));
    assert_eq!(apply_request(&mut record, N1, &request, false), Err(RecordError::VersionMoved));
}

#[test]
fn member_with_replaced_data_is_not_promoted() {
    let record = established_record();
    let check = |own: ReplicationReport| check_pair(&record, &own, None, false);
    assert_eq!(check(restarted_at(500)), Ok(()));
    assert_eq!(check(restarted_at(499)), Err(Veto::Record(RecordError::RolledBack)));
    assert_eq!(
        check(report_of(ReplicationState::Empty, None, None)),
        Err(Veto::NotReady(ReplicationState::Empty))
    );
    assert_eq!(
        check(report_of(ReplicationState::Idle, Some("b"), None)),
        Err(Veto::Record(RecordError::OtherIdentity))
    );
    assert_eq!(promote_node(&mut record.clone(), N2, "a", 499, false), Err(RecordError::RolledBack));
    assert_eq!(promote_node(&mut record.clone(), N2, "b", 500, true), Err(RecordError::OtherIdentity));
}

#[test]
fn restarted_member_is_compared_with_reachable_members() {
    let (record, own) = (established_record(), restarted_at(600));
    assert_eq!(check_pair(&record, &own, None, true), Err(Veto::AwaitsComparison(N2)));
    assert_eq!(check_pair(&record, &own, Some(&restarted_at(601)), true), Err(Veto::Behind(N2)));
    assert_eq!(check_pair(&record, &own, Some(&restarted_at(600)), true), Ok(()));
    assert_eq!(check_pair(&record, &ReplicationReport { is_verified: true, ..own }, None, true), Ok(()));
}

#[test]
fn stale_replica_needs_consent_and_then_is_the_only_member() {
    let mut record = established_record();
    assert_eq!(check_node(&record, N3, false), Err(RecordError::Stale));
    assert_eq!(promote_node(&mut record, N3, "a", 400, false), Err(RecordError::Stale));
    allow_promotion(&mut record, N3);
    assert_eq!(promote_node(&mut record, N3, "a", 400, false), Ok(()));
    assert_eq!((&record.in_sync, record.position, record.consent), (&[N3].into(), None, None));
    assert_eq!((record.epoch, record.lossy_epoch), (4, 4));
}

#[test]
fn forced_quorum_requires_consent_also_for_members() {
    let mut record = established_record();
    distrust(&mut record);
    assert_eq!(check_node(&record, N2, false), Err(RecordError::Distrusted));
    allow_promotion(&mut record, N2);
    assert_eq!(promote_node(&mut record, N2, "a", 500, false), Ok(()));
    assert!(!record.is_distrusted && record.epoch > 4);
}

#[test]
fn stale_replicas_are_ranked_only_when_no_member_is_starting() {
    let (behind, ahead) = (restarted_at(1), restarted_at(2));
    let mut all = [(N1, None), (N3, Some(&behind)), (NodeId(4), Some(&ahead))]
        .map(|(node, report)| Candidate { node, report, is_expected: true });
    assert_eq!(rank_stale_replicas(&established_record(), &all), []);
    all[0].is_expected = false;
    assert_eq!(rank_stale_replicas(&established_record(), &all), [NodeId(4), N3]);
}

#[test]
fn diverged_data_is_rewound_unless_writes_were_lost() {
    let record = established_record();
    assert_eq!(choose_repair(&record, N3, position(1, 100)), Repair::NotNeeded);
    assert_eq!(choose_repair(&record, N3, position(1, 101)), Repair::Rewind(100));
    assert_eq!(choose_repair(&record, N3, position(2, 150)), Repair::Rewind(100));
    assert_eq!(choose_repair(&record, N2, position(1, 101)), Repair::Wait);
    let lossy = ReplicaRecord { lossy_epoch: 3, ..record };
    assert_eq!(choose_repair(&lossy, N3, position(1, 101)), Repair::SetAside);
    assert_eq!(choose_repair(&lossy, N3, position(1, 100)), Repair::NotNeeded);
}

fn replica_at(node: NodeId, flushed: Option<u64>) -> Replica {
    Replica { node, is_up: true, is_fit: true, is_move_target: false, flushed }
}

#[test]
fn member_is_dropped_when_it_is_lost_disconnected_or_stalled() {
    let is_kept_after = |ms: u64, replica: Replica| {
        let (mut selector, members) = (Selector::default(), BTreeSet::from([N2]));
        selector.select_replicas(Moment::from_ms(0), 10, &[replica], &members, 1);
        selector.select_replicas(Moment::from_ms(ms), 10, &[replica], &members, 1).contains(&N2)
    };
    assert!(!is_kept_after(0, Replica { is_up: false, ..replica_at(N2, Some(10)) }));
    assert!(is_kept_after(999, replica_at(N2, None)) && !is_kept_after(1_000, replica_at(N2, None)));
    assert!(is_kept_after(1_999, replica_at(N2, Some(9))) && !is_kept_after(2_000, replica_at(N2, Some(9))));
    assert!(is_kept_after(60_000, replica_at(N2, Some(10))));
}

#[test]
fn better_replica_joins_before_a_member_leaves() {
    let select = |replicas: &[Replica], members: &[NodeId], flushed: u64| {
        let members = members.iter().copied().collect();
        Vec::from_iter(Selector::default().select_replicas(
            Moment::from_ms(0),
            flushed,
            replicas,
            &members,
            1,
        ))
    };
    let (second, third) = (replica_at(N2, Some(0)), replica_at(N3, Some(0)));
    assert_eq!(select(&[second, third], &[N3], 0), [N3]);
    assert_eq!(select(&[Replica { is_move_target: true, ..second }, third], &[N3], 0), [N2, N3]);
    let unfit = Replica { is_fit: false, ..third };
    assert_eq!(select(&[second, unfit], &[N3], 0), [N2, N3]);
    assert_eq!(select(&[second, unfit], &[N2, N3], 0), [N2]);
    assert_eq!(select(&[second], &[], ADDITION_LAG_MAX_BYTES + 1), []);
}

#[test]
fn choice_among_unrecorded_data_skips_the_timelines_that_other_nodes_may_have() {
    let (mut record, own, other) = (ReplicaRecord::default(), position(2, 100), position(3, 100));
    assert_eq!(promotion_position(&record, N1, own), own, "the only data needs no gap");
    allow_promotion(&mut record, N1);
    let position = Some(promotion_position(&record, N1, own));
    let change = ReplicaChange::Promote { identity: identity("a"), position };
    let request = ReplicaRequest { if_version: record.version, token: 1, change };
    apply_request(&mut record, N1, &request, false).unwrap();
    record.lineage = Some(Lineage { timeline: record.epoch, forks: vec![own] });
    assert_eq!(choose_repair(&record, N2, other), Repair::SetAside);
}
