//! Derives incidents from sequences of observations, and checks replication and the size limits.

use crate::*;
use api::{History, IncidentCause, PeriodKind};
use model::stored::ClusterState;
use model::{Generation, GroupName, Incarnation, Timestamp};

const NOW_MS: u64 = 100_000;

fn at(ms: u64) -> Timestamp {
    Timestamp::from_unix_ms(ms)
}

fn web() -> GroupName {
    "web".parse().unwrap()
}

/// Generation `number` on node `n{number}`.
fn instance(number: u64) -> Instance {
    Instance { generation: Generation(number), node: format!("n{number}").parse().unwrap() }
}

fn serving(number: u64) -> Fact {
    Fact::Serving { instance: instance(number), start_ms: 50, primary: false, exclusive: true }
}

fn stopped(number: u64, cause: StopCause) -> Fact {
    Fact::Stopped { instance: instance(number), cause, detail: String::new() }
}

fn lost(number: u64, has_quorum: bool) -> Fact {
    let (detection_ms, lease_ms, wait_ms) = (1_000, 1_200, Some(1_450));
    Fact::Lost(Loss {
        instance: instance(number),
        detection_ms,
        lease_ms,
        wait_ms,
        has_quorum,
        is_estimate: false,
    })
}

fn empty_store(origin: u8) -> Store {
    Store::new(Incarnation([origin; 8]), at(0), Vec::new(), false)
}

fn store_with(facts: impl IntoIterator<Item = (u64, Fact)>) -> Store {
    let mut store = empty_store(1);
    facts.into_iter().for_each(|(ms, fact)| store.add_own(Some(&web()), at(ms), fact));
    store
}

fn history_since(store: &Store, since_ms: u64) -> History {
    let (since, until) = (at(since_ms), at(NOW_MS));
    let selection = Selection { group: Some(web()), since, until, incidents: 0..50, timelines: 0..1 };
    build_history(store, &ClusterState::default(), &selection, until, None)
}

fn changes(store: &Store) -> Vec<PeriodKind> {
    history_since(store, 0).groups[0].timeline.iter().map(|period| period.kind).collect()
}

#[test]
fn node_loss_has_detection_lease_wait_and_start() {
    let store = store_with([(0, serving(1)), (10_000, lost(1, true)), (11_500, serving(2))]);
    let history = history_since(&store, 0);
    let incident = &history.incidents[0];
    assert_eq!((incident.cause, incident.duration_ms), (IncidentCause::NodeLost, 1_500));
    assert_eq!(incident.describe_phases(), "detection 1 s, lease wait 450 ms, start 50 ms");
    assert_eq!(incident.describe_outcome(), "failed over to n2");
    assert_eq!(history.groups[0].availability_percent, Some(98.5));
    assert_eq!(changes(&store), [PeriodKind::Online, PeriodKind::Down, PeriodKind::Moved]);
    assert_eq!(history_since(&store, 11_000).groups[0].downtime_ms, 500, "only the overlap counts");
}

#[test]
fn live_migration_is_move_without_outage_despite_clock_skew() {
    let arrived = || Fact::Serving { instance: instance(2), start_ms: 0, primary: false, exclusive: true };
    let with_arrival =
        |ms| store_with([(0, serving(1)), (10_000, stopped(1, StopCause::Migrated)), (ms, arrived())]);
    for arrival_ms in [9_000, 10_000, 10_400] {
        assert_eq!(changes(&with_arrival(arrival_ms)), [PeriodKind::Online, PeriodKind::Moved]);
    }
    assert_eq!(
        history_since(&with_arrival(30_000), 0).groups[0].downtime_ms,
        20_000,
        "this is a later start"
    );
}

#[test]
fn time_without_quorum_is_cause_and_phase() {
    let mut store =
        store_with([(0, serving(1)), (10_000, stopped(1, StopCause::LeaseExpired)), (28_100, serving(1))]);
    Recorder::record_quorum(&mut store, at(9_000), at(28_000));
    let incident = history_since(&store, 0).incidents.remove(0);
    assert_eq!((incident.cause, incident.is_failover), (IncidentCause::NoQuorum, false));
    assert_eq!(incident.describe_phases(), "no quorum 18 s, lease wait 50 ms, start 50 ms");
}

#[test]
fn owner_refutes_loss_reported_by_minority() {
    let mut store = store_with([(0, serving(1)), (10_000, lost(1, false))]);
    assert!(history_since(&store, 0).incidents[0].is_unconfirmed);
    assert_eq!(store.report_totals(&web(), at(NOW_MS)).downtime_ms, 0);
    store.add_own(Some(&web()), at(20_000), serving(1));
    assert_eq!(changes(&store), [PeriodKind::Online]);
}

#[test]
fn owner_without_quorum_is_not_reported_as_lost() {
    for observer_has_quorum in [false, true] {
        for cause in [StopCause::LeaseExpired, StopCause::LeaseExpiredWhileReachable] {
            let mut store = store_with([
                (0, serving(1)),
                (10_000, lost(1, observer_has_quorum)),
                (11_200, stopped(1, cause)),
                (21_000, serving(2)),
            ]);
            Recorder::record_quorum(&mut store, at(11_400), at(20_900));
            let incident = history_since(&store, 0).incidents.remove(0);
            assert_eq!((incident.cause, incident.start), (IncidentCause::NoQuorum, at(11_200).to_string()));
            assert_eq!(store.report_totals(&web(), at(NOW_MS)).downtime_ms, 9_800);
        }
    }
}

#[test]
fn only_majority_overrules_owner() {
    for (has_quorum, expected) in
        [(true, (IncidentCause::NodeLost, 1_500)), (false, (IncidentCause::LeaseExpired, 300))]
    {
        let mut store = store_with([
            (0, serving(1)),
            (10_000, lost(1, has_quorum)),
            (10_001, lost(1, false)),
            (11_201, stopped(1, StopCause::LeaseExpired)),
            (11_501, serving(2)),
        ]);
        // The previous owner returns and becomes the leader.
        Recorder::record_quorum(&mut store, at(11_000), at(30_000));
        let incident = history_since(&store, 0).incidents.remove(0);
        assert_eq!((incident.cause, incident.duration_ms), expected);
    }
}

fn failed_start(start_ms: u64) -> Fact {
    Fact::Failed { node: instance(1).node, start_ms: Some(start_ms), detail: "app: bad root".to_owned() }
}

#[test]
fn failed_start_is_in_reason_and_counts_as_recovery() {
    let store = store_with([
        (0, serving(1)),
        (10_000, stopped(1, StopCause::Ordered)),
        (10_500, failed_start(470)),
        (11_080, serving(1)),
    ]);
    let incident = history_since(&store, 0).incidents.remove(0);
    assert_eq!(incident.reason, "stopped on n1; then a failure on n1: app: bad root");
    assert_eq!(incident.describe_phases(), "stop 30 ms, recovery 1 s, start 50 ms");

    let store = store_with([(79_950, failed_start(20)), (80_000, Fact::Wanted { online: true })]);
    let incident = history_since(&store, 0).incidents.remove(0);
    assert!(incident.reason.ends_with("promptly; then a failure on n1: app: bad root"), "{incident:?}");
    assert_eq!(incident.describe_phases(), "recovery 20 s");
}

#[test]
fn tracker_reports_each_failure_once() {
    use crate::tracker::Change;
    use execution::runner::{Interruption, ServiceStatus};
    let mut tracker = Tracker::default();
    for (ms, is_serving, has_failed) in [
        (0, true, false),
        (10, false, true),
        (20, false, true),
        (30, false, false),
        (70, false, true),
        (80, false, true),
    ] {
        let status = ServiceStatus {
            group: web(),
            serving: is_serving.then_some(Generation(1)),
            is_starting: !is_serving && !has_failed,
            interruption: has_failed.then(|| Interruption::Failure("app: bad root".to_owned())),
        };
        tracker.observe_status(at(ms), &ClusterState::default(), status);
    }
    let changes: Vec<Change> =
        tracker.take_transitions().into_iter().map(|transition| transition.change).collect();
    assert!(
        matches!(
            changes[..],
            [Change::Serving { .. }, Change::Stopped { .. }, Change::Failed { start_ms: Some(40), .. }]
        ),
        "{changes:?}"
    );
}

#[test]
fn time_offline_on_request_is_not_downtime() {
    let wanted = Fact::Wanted { online: true };
    let store = store_with([
        (0, serving(1)),
        (10_000, stopped(1, StopCause::Offline)),
        (50_000, wanted),
        (51_000, serving(2)),
    ]);
    assert_eq!(changes(&store), [PeriodKind::Online, PeriodKind::Offline, PeriodKind::Online]);
    assert_eq!(history_since(&store, 0).groups[0].availability_percent, Some(100.0));
}

/// Inserts past outages of n1, and returns the start and the duration of all incidents, oldest first.
fn incidents_with(store: &mut Store, outages: &[(u64, u64)]) -> Vec<(u64, u64)> {
    for (began, ended) in outages {
        let (began, ended, cause) = (at(*began), at(*ended), StopCause::Failure);
        let downtime = past_outage::Downtime { began, ended, cause, detail: String::new() };
        downtime.insert(store, &web(), &instance(1).node);
    }
    let incidents = history_since(store, 0).incidents.into_iter().rev();
    incidents.map(|it| (it.start.parse::<Timestamp>().unwrap().unix_ms(), it.duration_ms)).collect()
}

#[test]
fn past_outage_is_recorded_once_at_its_own_time() {
    // The second observation is the adoption by a new daemon.
    let mut store = store_with([(0, serving(1)), (20_000, serving(1))]);
    assert_eq!(incidents_with(&mut store, &[(10_000, 10_800)]), [(10_000, 800)]);
    assert_eq!(incidents_with(&mut store, &[(9_998, 10_798), (10_002, 10_802)]), [(10_000, 800)]);
    assert_eq!(store.all_observations().len(), 4);
    store.add_own(Some(&web()), at(30_000), stopped(1, StopCause::Ordered));
    assert_eq!(incidents_with(&mut store, &[]), [(10_000, 800), (30_000, 70_000)]);
}

#[test]
fn past_outages_that_overlap_add_up_to_their_union() {
    let mut store = store_with([(0, serving(1))]);
    let incidents = incidents_with(&mut store, &[(13_000, 15_000), (10_000, 18_000)]);
    assert_eq!(incidents, [(10_000, 5_000), (15_001, 2_999)]);
}

#[test]
fn past_outage_changes_no_time_in_which_its_node_did_not_serve() {
    let mut store =
        store_with([(5_000, serving(1)), (10_000, stopped(1, StopCause::Ordered)), (11_000, serving(2))]);
    assert_eq!(
        incidents_with(&mut store, &[(1_000, 2_000), (10_100, 10_900), (20_000, 21_000)]),
        [(10_000, 1_000)]
    );
}

#[test]
fn group_that_never_starts_is_down() {
    let history = history_since(&store_with([(0, Fact::Wanted { online: true })]), 0);
    assert_eq!(
        (history.incidents[0].cause, history.groups[0].downtime_ms),
        (IncidentCause::NotStarted, NOW_MS)
    );
}

#[test]
fn clone_is_down_only_without_any_instance_and_promotion_is_recorded() {
    let member = |number, primary| Fact::Serving {
        instance: instance(number),
        start_ms: 0,
        primary,
        exclusive: primary,
    };
    let clone = store_with([(0, member(1, false)), (5, member(2, false)), (10_000, lost(1, true))]);
    assert_eq!(changes(&clone), [PeriodKind::Online]);
    let database = store_with([(0, member(1, true)), (10_000, lost(1, true)), (12_000, member(2, true))]);
    assert_eq!(changes(&database), [PeriodKind::Promoted, PeriodKind::Down, PeriodKind::Promoted]);
}

#[test]
fn flapping_group_is_limited_and_its_counters_keep_growing() {
    let (mut store, quiet) = (empty_store(1), "quiet".parse::<GroupName>().unwrap());
    store.add_own(Some(&quiet), at(0), serving(1));
    for round in 0..700 {
        store.add_own(Some(&web()), at(round * 100), serving(1));
        store.add_own(Some(&web()), at(round * 100 + 10), stopped(1, StopCause::Failure));
        store.enforce_limits(at(round * 100 + 10));
    }
    assert!(store.observations_of(Some(&web())).len() <= GROUP_OBSERVATIONS_MAX);
    assert_eq!(store.observations_of(Some(&quiet)).len(), 1);
    assert_eq!(store.report_totals(&web(), at(70_000)).downtime_ms, 700 * 90);
}

#[test]
fn batches_are_bounded_idempotent_and_converted_to_clock_of_receiver() {
    let source = store_with((0..600).map(|ms| (ms, Fact::Wanted { online: ms % 2 == 0 })));
    let mut target = empty_store(2);
    for expected in [BATCH_LEN_MAX, 100, 0] {
        let batch = source.missing_from(target.version_vector(), 5_000);
        assert_eq!(batch.len(), expected);
        target.merge_batch(batch.clone(), at(NOW_MS));
        target.merge_batch(batch, at(NOW_MS));
    }
    assert_eq!(
        (target.all_observations().len(), target.observations_of(Some(&web()))[0].at),
        (600, at(5_000))
    );
    assert_eq!([1_050, 9_000].map(|peer| clock_offset_ms(at(1_000), at(peer), at(1_010))), [0, 7_990]);
}

#[test]
fn stored_format_is_stable() {
    let line = concat!(
        r#"{"origin":"0101010101010101","seq":1,"at":"1970-01-01T00:00:00.007Z","group":"web","#,
        r#""fact":{"stopped":{"instance":{"generation":2,"node":"n2"},"cause":"lease-expired","detail":""}}}"#
    );
    let store = store_with([(7, stopped(2, StopCause::LeaseExpired))]);
    assert_eq!(serde_json::to_string(&**store.all_observations().next().unwrap()).unwrap(), line);
}

#[test]
fn takeover_without_quorum_begins_with_the_silence_unless_the_owner_kept_serving() {
    for (stop_ms, cause, downtime_ms) in [
        (11_200, StopCause::LeaseExpired, 1_500),
        (20_000, StopCause::Crash, 1_500),
        (20_000, StopCause::LeaseExpired, 0),
    ] {
        let mut facts =
            [(0, serving(1)), (10_000, lost(1, false)), (11_500, serving(2)), (stop_ms, stopped(1, cause))];
        for (_, fact) in &mut facts {
            if let Fact::Serving { instance, .. }
            | Fact::Stopped { instance, .. }
            | Fact::Lost(Loss { instance, .. }) = fact
            {
                instance.generation = Generation::ARBITRATED;
            }
        }
        let store = store_with(facts);
        assert_eq!(history_since(&store, 0).groups[0].downtime_ms, downtime_ms, "{cause:?} at {stop_ms}");
        assert_eq!(changes(&store).contains(&PeriodKind::TwoOwners), downtime_ms == 0);
    }
}
