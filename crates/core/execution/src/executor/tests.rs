//! Tests of the executor: which requests it dispatches, and that it dispatches each only once.

use super::*;
use crate::order::{InstanceReport, Report, ResourceReport};
use model::Timestamp;
use model::desired::{ClusterSpec, Exclusive, GroupSpec, ResourceSpec};
use model::stored::{NodeRecord, OwnershipRecord, PROTOCOL, SoftwareVersion};
use planner::{GroupView, InstanceView, NodeView, Now, View};

fn member(name: &str) -> NodeRecord {
    NodeRecord {
        name: name.parse().unwrap(),
        endpoints: Vec::new(),
        certificate: String::new(),
        protocol: PROTOCOL,
        software: SoftwareVersion::current(),
        joined: Timestamp::default(),
        confirmed: true,
        token: None,
        incarnation: None,
        types: BTreeMap::new(),
        intent: Default::default(),
        capabilities: Default::default(),
        readiness: Default::default(),
        attributes: Default::default(),
        place: None,
    }
}

/// Two members, and a group that n1 owns in the given stage.
pub(crate) fn state(stage: OwnershipStage) -> ClusterState {
    let resource = ResourceSpec {
        name: "d".parse().unwrap(),
        kind: "dummy".parse().unwrap(),
        depends_on: Vec::new(),
        exclusive: Exclusive::Gate,
        policy: Default::default(),
        parameters: BTreeMap::new(),
    };
    let group = GroupSpec {
        name: "web".parse().unwrap(),
        description: None,
        preferred_owners: vec!["n2".parse().unwrap()],
        possible_owners: vec!["n2".parse().unwrap()],
        anti_affinity: Vec::new(),
        failback: Default::default(),
        policy: Default::default(),
        resources: vec![resource],
    };
    let copy = OwnershipRecord {
        generation: Generation(3),
        stage,
        primary: false,
        needs: Vec::new(),
        since: Timestamp::default(),
        follows: false,
    };
    let record = GroupRecord {
        generation: Generation(3),
        ownerships: BTreeMap::from([(NodeId(1), copy)]),
        ..GroupRecord::default()
    };
    ClusterState {
        nodes: BTreeMap::from([(NodeId(1), member("n1")), (NodeId(2), member("n2"))]),
        groups: BTreeMap::from([("web".parse().unwrap(), record)]),
        spec: ClusterSpec { groups: vec![group], ..ClusterSpec::default() }.into(),
        ..ClusterState::default()
    }
}

/// The requests dispatched while both nodes are up and the group is not open anywhere.
fn dispatched(executor: &mut Executor, now_ms: u64, may_take: bool) -> Vec<Dispatch> {
    dispatched_with_reports(&Reports::default(), executor, now_ms, may_take)
}

/// The revision of the latest change of ownership.
const REVOKED: Revision = Revision(7);

fn dispatched_with_reports(
    reports: &Reports,
    executor: &mut Executor,
    now_ms: u64,
    may_take: bool,
) -> Vec<Dispatch> {
    let state = ClusterState { owned_as_of: REVOKED, ..state(OwnershipStage::Revoked) };
    let availabilities =
        BTreeMap::from([(NodeId(1), NodeAvailability::Up), (NodeId(2), NodeAvailability::Up)]);
    let nodes = ["n1", "n2"].map(|name| NodeView::new(name.parse().unwrap(), NodeAvailability::Up));
    let stopped = InstanceView {
        node: "n1".parse().unwrap(),
        owned: false,
        takeover: planner::Takeover::Now,
        primary: false,
        chosen: false,
        promotion: None,
        resources: BTreeMap::new(),
    };
    let group = GroupView { instances: vec![stopped], ..GroupView::default() };
    let groups = BTreeMap::from([("web".parse().unwrap(), group)]);
    let view = View { now: Now::at(1_000, 0), nodes: nodes.to_vec(), groups, ..View::default() };
    let plan = planner::plan(&state.spec, &view);
    let at = ExecutorInputs {
        now: Moment::from_ms(now_ms),
        wall_ms: 1_000,
        state: &state,
        reports,
        availabilities: &availabilities,
        may_take_over: &|_, _| may_take,
        awaits_probes: &|_| false,
    };
    executor.next_dispatches(&at, &plan).into_iter().map(|(_, dispatch)| dispatch).collect()
}

#[test]
fn revoked_ownership_is_released_when_returned_node_reports_nothing_running() {
    let run_with_report = |revision: Revision, copy: InstanceReport| {
        let groups = BTreeMap::from([("web".parse().unwrap(), copy)]);
        let (node, incarnation) = (NodeId(1), Incarnation([1; 8]));
        let mut reports = Reports::default();
        reports.merge(Report { node, incarnation, number: 1, since: 0, revision, leaving: false, groups });
        dispatched_with_reports(&reports, &mut Executor::default(), 5_000, false)
    };
    let resource = |state| {
        let report = ResourceReport { state, text: "it ended".to_owned() };
        InstanceReport {
            resources: BTreeMap::from([("d".parse().unwrap(), report)]),
            ..InstanceReport::default()
        }
    };
    let free =
        [Dispatch::Free { node: NodeId(1), ownerships: vec![("web".parse().unwrap(), Generation(3))] }];
    assert_eq!(run_with_report(REVOKED, InstanceReport::default()), free);
    assert_eq!(run_with_report(REVOKED, resource(State::Offline)), free);
    assert_eq!(
        run_with_report(Revision(6), InstanceReport::default()),
        [],
        "the revocation may not be applied yet"
    );
    assert_eq!(
        run_with_report(REVOKED, resource(State::Unknown)),
        [],
        "the resource has not been probed yet"
    );
    let open = InstanceReport { open: Some(Generation(3)), ..InstanceReport::default() };
    assert_eq!(run_with_report(REVOKED, open), [], "the node closes the group itself");
}

#[test]
fn revoked_ownership_of_a_removed_group_is_released_only_when_its_node_confirms_the_stop() {
    let configured = ClusterState { owned_as_of: REVOKED, ..state(OwnershipStage::Revoked) };
    let removed = ClusterState { spec: ClusterSpec::default().into(), ..configured.clone() };
    let should_release = |state: &ClusterState, revision, is_lost| {
        let (node, incarnation, groups) = (NodeId(1), Incarnation([1; 8]), BTreeMap::new());
        let mut reports = Reports::default();
        reports.merge(Report { node, incarnation, number: 1, since: 0, revision, leaving: false, groups });
        let inputs = ExecutorInputs {
            now: Moment::from_ms(5_000),
            wall_ms: 1_000,
            state,
            reports: &reports,
            availabilities: &BTreeMap::new(),
            may_take_over: &|_, _| true,
            awaits_probes: &|_| false,
        };
        inputs.should_release(&"web".parse().unwrap(), node, is_lost)
    };
    assert!(should_release(&removed, REVOKED, false));
    assert!(!should_release(&removed, Revision(6), false), "the revocation may not be applied yet");
    assert!(!should_release(&removed, REVOKED, true), "the report of a lost node is outdated");
    assert!(!should_release(&configured, REVOKED, false), "the next ownership replaces this one");
}

/// While thousands of groups are being assigned, each plan may balance the remaining ones differently.
#[test]
fn group_is_not_assigned_elsewhere_until_its_earlier_assignment_has_a_result() {
    let earlier = RequestKey::Step(Action::Acquire, "web".parse().unwrap(), None, NodeId(1));
    let with_earlier_assignment = || {
        let mut executor = Executor::default();
        executor.requests.insert(earlier.clone(), RequestState::Sent { requested_again: false });
        assert_eq!(dispatched(&mut executor, 5_000, true), []);
        executor
    };
    let mut executor = with_earlier_assignment();
    executor.record_committed(&earlier, Revision(1));
    assert_eq!(executor.next_wakeup(), Some(Moment::default()));
    for now_ms in [5_001, 5_002] {
        assert_eq!(dispatched(&mut executor, now_ms, true), [], "the revision has not been applied");
    }

    let mut executor = with_earlier_assignment();
    executor.record_refused(Moment::from_ms(5_000), &earlier);
    assert!(executor.next_wakeup().is_some());
    let assigned = dispatched(&mut executor, 5_001, true);
    assert!(matches!(assigned[..], [Dispatch::Own { node: NodeId(2), .. }]), "{assigned:?}");
}

#[test]
fn blocked_assignment_is_polled_without_input_change() {
    let mut executor = Executor::default();
    assert_eq!(dispatched(&mut executor, 5_000, false), []);
    assert_eq!(executor.next_wakeup(), Some(Moment::from_ms(5_000).plus(TAKEOVER_POLL_INTERVAL)));
    let own = Dispatch::Own {
        group: "web".parse().unwrap(),
        node: NodeId(2),
        if_generation: Generation(3),
        failover: false,
    };
    assert_eq!(
        dispatched(&mut executor, 5_001, true),
        [own],
        "dispatched without waiting for the poll interval"
    );
}

/// The leader's state for a clone with two instances and one primary.
struct PromotionFixture {
    executor: Executor,
    state: ClusterState,
    reports: Reports,
    now: Moment,
}

const PG: &str = r#"{"name": "pg", "policy": {"clones": {"primaries": 1}},
                     "resources": [{"name": "d", "type": "dummy", "exclusive": "none"}]}"#;

impl PromotionFixture {
    fn new() -> Self {
        let mut state = state(OwnershipStage::Held);
        let mut copy = state.groups.pop_first().unwrap().1.ownerships.remove(&NodeId(1)).unwrap();
        std::sync::Arc::make_mut(&mut state.spec).groups = vec![serde_json::from_str(PG).unwrap()];
        copy.primary = false;
        let ownerships = BTreeMap::from([(NodeId(1), copy.clone()), (NodeId(2), copy)]);
        let record = GroupRecord { generation: Generation(3), ownerships, ..GroupRecord::default() };
        state.groups.insert("pg".parse().unwrap(), record);
        let (reports, now) = (Reports::default(), Moment::from_ms(5_000));
        let mut new = Self { executor: Executor::default(), state, reports, now };
        new.receive_report(1, 1, "10", "");
        new.receive_report(2, 1, "5", "");
        new
    }

    /// Receives a node's report with its promotion score and its role (`primary`, `promoting` or empty).
    fn receive_report(&mut self, node: u64, number: u64, score: &str, role: &str) {
        let copy = crate::order::InstanceReport {
            open: Some(Generation(3)),
            primary: role == "primary",
            promoting: role == "promoting",
            promotion: score.parse().ok(),
            resources: serde_json::from_str(r#"{"d": {"state": "online"}}"#).unwrap(),
            ..Default::default()
        };
        self.reports.merge(crate::order::Report {
            node: NodeId(node),
            incarnation: Incarnation([1; 8]),
            number,
            since: 0,
            revision: Revision(1),
            leaving: false,
            groups: BTreeMap::from([("pg".parse().unwrap(), copy)]),
        });
    }

    /// The requests dispatched now, each with a one-line summary.
    fn dispatch(&mut self) -> Vec<(RequestKey, String)> {
        self.dispatch_with(&|_| false)
    }

    fn dispatch_with(&mut self, awaits_probes: &dyn Fn(&GroupName) -> bool) -> Vec<(RequestKey, String)> {
        let availabilities =
            BTreeMap::from([(NodeId(1), NodeAvailability::Up), (NodeId(2), NodeAvailability::Up)]);
        let nodes = ["n1", "n2"].map(|name| NodeView::new(name.parse().unwrap(), NodeAvailability::Up));
        let groups = crate::overview::group_views(&self.state, &self.reports, &availabilities, |_, _, _| {
            planner::Takeover::Now
        });
        let view = View { now: Now::at(1_000, 0), nodes: nodes.to_vec(), groups, ..View::default() };
        let plan = planner::plan(&self.state.spec, &view);
        let at = ExecutorInputs {
            now: self.now,
            wall_ms: 1_000,
            state: &self.state,
            reports: &self.reports,
            availabilities: &availabilities,
            may_take_over: &|_, _| true,
            awaits_probes,
        };
        let summarize = |dispatch: Dispatch| match dispatch {
            Dispatch::SetPrimary { node, primary, .. } => format!("write {node} {primary}"),
            Dispatch::Order { node, order } => {
                assert_eq!(order.incarnation, self.reports.latest(node).map(|report| report.incarnation));
                format!("{} {node}", order.action)
            }
            other => format!("{other:?}"),
        };
        self.executor
            .next_dispatches(&at, &plan)
            .into_iter()
            .map(|(key, dispatch)| (key, summarize(dispatch)))
            .collect()
    }

    /// Asserts the summary of the last dispatched request, and returns its key.
    fn expect_request(&mut self, expected: &str) -> RequestKey {
        let (key, summary) =
            self.dispatch().pop().unwrap_or_else(|| panic!("no request, expected {expected}"));
        assert_eq!(summary, expected);
        key
    }

    /// n1 is designated as primary in the database, and has accepted the promotion order as of its report 2.
    fn with_promotion_ordered() -> Self {
        let mut new = Self::new();
        let key = new.expect_request("write 1 true");
        assert_eq!(new.dispatch(), [], "the write has no response yet");
        new.state.revision = Revision(7);
        let record = new.state.groups.values_mut().next().unwrap();
        record.ownerships.get_mut(&NodeId(1)).unwrap().primary = true;
        new.executor.record_committed(&key, Revision(7));
        let key = new.expect_request("promote 1");
        new.executor.record_accepted(new.now, &key, Incarnation([1; 8]), 2);
        new
    }

    fn advance_ms(&mut self, ms: u64) {
        self.now = self.now.plus(Duration::from_millis(ms));
    }
}

#[test]
fn pending_probe_delays_a_promotion_but_not_the_designation_of_a_running_primary() {
    let mut world = PromotionFixture::new();
    assert_eq!(world.dispatch_with(&|_| true), []);
    world.receive_report(2, 2, "5", "primary");
    let requests = Vec::from_iter(world.dispatch_with(&|_| true).into_iter().map(|(_, summary)| summary));
    assert_eq!(requests, ["write 2 true"]);
}

#[test]
fn unreported_promotion_is_neither_repeated_nor_withdrawn() {
    let mut world = PromotionFixture::with_promotion_ordered();
    assert_eq!(world.dispatch(), [], "the promotion is not reported yet");
    // Before the promotion is reported, n2 reports a higher score and n1 withdraws its score.
    world.receive_report(2, 2, "1000", "");
    assert_eq!(world.dispatch(), []);
    world.reports.forget(NodeId(1));
    world.receive_report(1, 1, "", "");
    assert_eq!(world.dispatch(), []);
}

#[test]
fn slow_promotion_is_neither_repeated_nor_withdrawn() {
    let mut world = PromotionFixture::with_promotion_ordered();
    world.receive_report(1, 2, "10", "promoting");
    world.receive_report(2, 2, "1000", "");
    for _ in 0..5 {
        world.advance_ms(1_500);
        assert_eq!(world.dispatch(), []);
    }
    world.receive_report(1, 3, "10", "primary");
    assert_eq!(world.dispatch(), [], "n1 remains the primary");
}

#[test]
fn designated_primary_without_score_is_replaced() {
    let mut world = PromotionFixture::with_promotion_ordered();
    world.receive_report(1, 2, "", "");
    let key = world.expect_request("write 1 false");
    world.state.revision = Revision(8);
    let record = world.state.groups.values_mut().next().unwrap();
    record.ownerships.get_mut(&NodeId(1)).unwrap().primary = false;
    world.executor.record_committed(&key, Revision(8));
    world.expect_request("write 2 true");
}

#[test]
fn instance_is_not_promoted_while_its_designation_is_being_withdrawn() {
    let mut world = PromotionFixture::with_promotion_ordered();
    world.receive_report(1, 2, "", "");
    let withdrawals = world.dispatch();
    assert!(!withdrawals.is_empty() && withdrawals.iter().all(|(_, summary)| summary == "write 1 false"));
    world.receive_report(1, 3, "10", "");
    assert_eq!(world.dispatch(), [], "the withdrawal has no response yet");
    for (key, _) in &withdrawals {
        world.executor.record_committed(key, Revision(8));
    }
    assert_eq!(world.dispatch(), [], "the withdrawal is not applied yet");
    assert_eq!(world.dispatch(), [], "the withdrawal is not forgotten");
    world.state.revision = Revision(8);
    let record = world.state.groups.values_mut().next().unwrap();
    record.ownerships.get_mut(&NodeId(1)).unwrap().primary = false;
    world.expect_request("write 1 true");
}

#[test]
fn primary_keeps_its_designation_while_a_restarted_daemon_probes_it() {
    let mut world = PromotionFixture::with_promotion_ordered();
    let mut report = world.reports.latest(NodeId(1)).unwrap().clone();
    (report.incarnation, report.number) = (Incarnation([2; 8]), 1);
    let instance = report.groups.values_mut().next().unwrap();
    (instance.promotion, instance.resources.values_mut().next().unwrap().state) = (None, State::Unknown);
    world.reports.forget(NodeId(1));
    world.reports.merge(report);
    assert_eq!(world.dispatch().into_iter().map(|(_, summary)| summary).collect::<Vec<_>>(), ["probe 1"]);
}

#[test]
fn instance_whose_probe_or_promotion_failed_keeps_its_designation_until_it_has_stopped() {
    for open in [None, Some(Generation(3))] {
        let mut world = PromotionFixture::with_promotion_ordered();
        let mut requests_with = |state| {
            let mut report = world.reports.latest(NodeId(1)).unwrap().clone();
            report.number += 1;
            let instance = report.groups.values_mut().next().unwrap();
            (instance.open, instance.promotion) = (open, None);
            instance.resources.values_mut().next().unwrap().state = state;
            world.reports.merge(report);
            world.executor = Executor::default();
            world.dispatch().into_iter().map(|(_, summary)| summary).collect::<Vec<_>>()
        };
        let withdrawal = "write 1 false".to_owned();
        let requests = requests_with(State::Failed);
        assert!(requests.iter().any(|it| it == "stop 1" || it == "demote 1"), "{requests:?}");
        for state in [State::Failed, State::Stopping, State::StopFailed] {
            assert!(!requests_with(state).contains(&withdrawal), "{state:?}");
        }
        assert!(requests_with(State::Offline).contains(&withdrawal));
    }
}

#[test]
fn running_primary_of_a_replica_record_is_designated_again() {
    let mut world = PromotionFixture::new();
    let record = model::stored::ReplicaRecord { primary: Some(NodeId(1)), ..Default::default() };
    world.state.replicas.insert("pg".parse().unwrap(), record);
    world.receive_report(1, 2, "10", "primary");
    world.expect_request("write 1 true");
}

#[test]
fn primary_that_ran_before_it_was_configured_is_designated() {
    let mut world = PromotionFixture::new();
    world.receive_report(2, 2, "10", "primary");
    world.expect_request("write 2 true");
}

#[test]
fn revoked_primary_is_demoted_before_it_regains_its_group_below_protocol_4() {
    let mut world = PromotionFixture::with_promotion_ordered();
    world.receive_report(1, 2, "10", "primary");
    let mut report = world.reports.latest(NodeId(1)).unwrap().clone();
    report.number += 1;
    report.groups.values_mut().next().unwrap().open = None;
    world.reports.merge(report);
    let record = world.state.groups.values_mut().next().unwrap();
    record.ownerships.get_mut(&NodeId(1)).unwrap().stage = OwnershipStage::Revoked;
    world.executor = Executor::default();
    assert!(!world.state.supports_protocol(4));
    world.expect_request("demote 1");
}

#[test]
fn response_arriving_after_its_result_triggers_next_step() {
    let mut world = PromotionFixture::new();
    let key = world.expect_request("write 1 true");
    // The database shows the new primary and the leader replans before the response to the write arrives.
    world.state.revision = Revision(7);
    let record = world.state.groups.values_mut().next().unwrap();
    record.ownerships.get_mut(&NodeId(1)).unwrap().primary = true;
    assert_eq!(world.dispatch(), [], "the response is outstanding");
    assert_eq!(world.executor.next_wakeup(), None);
    world.executor.record_committed(&key, Revision(7));
    assert!(
        world.executor.next_wakeup().is_some_and(|next| next <= world.now),
        "nothing else would wake the leader"
    );
    world.expect_request("promote 1");
    assert_eq!(world.executor.next_wakeup(), None, "the leader is woken only once");
}
