//! Tests of how the replica record restricts promotions, and of the resulting plans and forecasts.

use super::*;
use crate::order::{InstanceReport, Report, Reports, ResourceReport};
use crate::overview::group_views;
use ReplicationState::{Cloning, Disconnected, Primary, Streaming};
use model::stored::{DataIdentity, ReplicaRecord, ReplicationReport, ReplicationState};
use model::{Incarnation, Revision};

const PROMOTE_N2: &str = "`steadfast group promote web --on n2 --accept-data-loss`";

fn identity() -> DataIdentity {
    DataIdentity { id: "1".to_owned(), format: 15 }
}

fn database(promote_stale: bool, synchronous_replicas: u32) -> Value {
    let policy = json!({"clones": {"primaries": 1, "promote_stale": promote_stale}});
    let mut group = group_with("web", "postgresql", "gate", policy);
    group["resources"][0]["parameters"] = json!({"synchronous_replicas": synchronous_replicas});
    group
}

/// Three nodes, of which those in `in_sync` have every write.
fn cluster_with(group: Value, in_sync: &[u64]) -> Cluster {
    let mut cluster = Cluster::new(3, &[group]);
    cluster.state.nodes.values_mut().for_each(|member| member.protocol.min = 3);
    let in_sync = in_sync.iter().copied().map(NodeId).collect();
    let record = ReplicaRecord { identity: Some(identity()), in_sync, ..ReplicaRecord::default() };
    cluster.state.replicas.insert("web".parse().unwrap(), record);
    cluster
}

impl Cluster {
    /// Rebuilds the view of the groups from the state of each node's instance. `None` is a lost node.
    fn report(&mut self, states: [Option<ReplicationState>; 3]) {
        self.report_with(states, &ReplicationReport::default());
    }

    /// As [`Self::report`], with the other fields of each report from `rest`.
    fn report_with(&mut self, states: [Option<ReplicationState>; 3], rest: &ReplicationReport) {
        self.report_each(states, |_| rest.clone());
    }

    /// As [`Self::report_with`], with other fields for each node.
    fn report_each(
        &mut self,
        states: [Option<ReplicationState>; 3],
        rest: impl Fn(u64) -> ReplicationReport,
    ) {
        let (mut reports, mut availabilities) = (Reports::default(), BTreeMap::new());
        for ((number, state), view) in (1..).zip(states).zip(&mut self.view.nodes) {
            let node = NodeId(number);
            view.availability = if state.is_some() { NodeAvailability::Up } else { NodeAvailability::Down };
            availabilities.insert(node, view.availability);
            let record = self.state.groups.values_mut().next().unwrap();
            record.generation = Generation(3);
            let Some(state) = state else {
                record.ownerships.remove(&node);
                continue;
            };
            let online = ResourceReport { state: State::Online, text: String::new() };
            let identity = Some(identity());
            let instance = InstanceReport {
                open: Some(Generation(number)),
                primary: state == Primary,
                promotion: Some(5),
                resources: [("r".parse().unwrap(), online)].into(),
                replication: Some(ReplicationReport { state, identity, is_verified: true, ..rest(number) }),
                ..InstanceReport::default()
            };
            let (incarnation, revision) = (Incarnation([1; 8]), Revision(1));
            let groups = [("web".parse().unwrap(), instance)].into();
            reports.merge(Report {
                node,
                incarnation,
                number: 1,
                since: 0,
                revision,
                leaving: false,
                groups,
            });
        }
        self.view.groups =
            group_views(&self.state, &reports, &availabilities, |_, _, _| planner::Takeover::Now);
    }

    /// The node that the plan makes the primary, or the planner's reason why there is none.
    fn planned_primary(&self) -> Result<String, String> {
        let report = planner::plan(&self.state.spec, &self.view).report.groups.remove(0);
        report
            .places
            .iter()
            .find(|place| place.primary)
            .map(|place| place.node.to_string())
            .ok_or(report.reason)
    }

    fn forecast_with(&self, group: &Value) -> GroupForecast {
        let spec = serde_json::from_value(json!({"groups": [group]})).unwrap();
        forecast_after_apply(&self.state, self.view.clone(), &spec).pop_first().unwrap().1
    }
}

#[test]
fn in_sync_replica_is_the_successor() {
    let mut cluster = cluster_with(database(false, 1), &[1, 3]);
    cluster.report([Some(Primary), Some(Streaming), Some(Streaming)]);
    cluster.expect(ProtectionState::Protected, "if n1 is lost, n3 takes over");
    assert_eq!(cluster.forecast_for("web").health, Health::Healthy);
    assert_eq!(cluster.web().replication.catching_up, [name("n2")]);
    cluster.report([None, Some(Disconnected), Some(Disconnected)]);
    assert_eq!(cluster.planned_primary().as_deref(), Ok("n3"));
}

#[test]
fn group_without_in_sync_replica_is_unprotected_and_names_the_command() {
    let mut cluster = cluster_with(database(false, 1), &[1]);
    cluster.report([Some(Primary), Some(Disconnected), Some(Cloning)]);
    let loss = cluster.expect(
        ProtectionState::Unprotected,
        &format!("n2 is not in sync with n1; while n1 is down, only {PROMOTE_N2} promotes it"),
    );
    assert!(loss.reason.contains("n3 is being cloned"), "{loss:?}");
    let broken = "the replica on n2 is not connected to the primary; the replica on n3 is being cloned";
    assert_eq!(cluster.forecast_for("web").health.degradation_reason(), Some(broken));
    assert!(cluster.web().replication.catching_up.is_empty());
}

#[test]
fn stale_replica_is_promoted_only_with_consent() {
    let mut cluster = cluster_with(database(false, 1), &[1]);
    cluster.report([None, Some(Disconnected), Some(Disconnected)]);
    let reason = cluster.planned_primary().unwrap_err();
    assert!(reason.contains(PROMOTE_N2), "{reason}");

    let mut dry_run =
        Cluster { state: cluster.state.clone(), view: cluster.view.clone(), were_protected: [].into() };
    planner::foresight::assume_promotable(dry_run.web(), &name("n3"));
    assert_eq!(dry_run.planned_primary().as_deref(), Ok("n3"));

    cluster.state.replicas.values_mut().for_each(|record| record.consent = Some(NodeId(3)));
    cluster.report([None, Some(Disconnected), Some(Disconnected)]);
    assert_eq!(cluster.planned_primary().as_deref(), Ok("n3"));
    cluster.report([None, Some(Disconnected), Some(Cloning)]);
    assert!(cluster.planned_primary().is_err(), "consent does not cover an incomplete clone");
}

#[test]
fn primary_with_a_distrusted_record_gives_up_its_role() {
    for promotes_stale in [false, true] {
        let mut cluster = cluster_with(database(promotes_stale, 1), &[1, 2]);
        cluster.report([Some(Primary), None, None]);
        assert_eq!(cluster.planned_primary().as_deref(), Ok("n1"));

        cluster.state.replicas.values_mut().for_each(replication::record::distrust);
        cluster.report([Some(Primary), None, None]);
        let reason = cluster.planned_primary().unwrap_err();
        assert!(reason.contains("--on n1 --accept-data-loss"), "{reason}");

        cluster.web().maintenance = true;
        let health = cluster.forecast_for("web").health;
        assert!(health.degradation_reason().is_some_and(|it| it.contains("may be blocked")), "{health:?}");

        // The designation outlasts the demotion.
        cluster.report([Some(Disconnected), None, None]);
        assert_eq!(cluster.planned_primary().is_ok(), promotes_stale);
        cluster.state.replicas.values_mut().for_each(|record| record.consent = Some(NodeId(1)));
        cluster.report([Some(Disconnected), None, None]);
        assert_eq!(cluster.planned_primary().as_deref(), Ok("n1"));
    }
}

#[test]
fn distrusted_record_without_data_keeps_the_designation_of_its_first_primary() {
    let mut cluster = cluster_with(database(false, 1), &[]);
    let record = ReplicaRecord { is_distrusted: true, ..ReplicaRecord::default() };
    cluster.state.replicas.insert("web".parse().unwrap(), record);
    cluster.report([Some(ReplicationState::Idle), None, None]);
    assert_eq!(cluster.planned_primary().as_deref(), Ok("n1"));
}

#[test]
fn in_sync_replica_is_preferred_to_consent_and_to_promote_stale() {
    let mut cluster = cluster_with(database(true, 1), &[1, 3]);
    cluster.state.replicas.values_mut().for_each(|record| record.consent = Some(NodeId(2)));
    cluster.report([None, Some(Disconnected), Some(Disconnected)]);
    assert_eq!(cluster.planned_primary().as_deref(), Ok("n3"));

    let mut cluster = cluster_with(database(true, 1), &[1]);
    cluster.report([None, Some(Cloning), Some(Disconnected)]);
    assert_eq!(cluster.planned_primary().as_deref(), Ok("n3"));
}

#[test]
fn record_overrides_the_promotion_score_of_an_agent() {
    let redis = group_with("web", "ocf:heartbeat:redis", "gate", json!({"clones": {"primaries": 1}}));
    let mut cluster = cluster_with(redis, &[1, 3]);
    cluster.report([None, Some(Disconnected), Some(Disconnected)]);
    let scores: Vec<_> = cluster.web().instances.iter().map(|instance| instance.promotion).collect();
    assert_eq!(scores, [None, Some(5)]);
}

#[test]
fn outdated_drbd_replica_is_not_promoted_although_it_is_a_member() {
    let drbd = group_with("web", "ocf:linbit:drbd", "gate", json!({"clones": {"primaries": 1}}));
    let mut cluster = cluster_with(drbd, &[1, 2]);
    cluster.report([None, Some(Disconnected), Some(Disconnected)]);
    assert_eq!(cluster.planned_primary().as_deref(), Ok("n2"));
    cluster.report([None, Some(ReplicationState::Idle), Some(Disconnected)]);
    let reason = cluster.planned_primary().unwrap_err();
    assert!(reason.contains(&format!("n2 has outdated or restored data; {PROMOTE_N2}")), "{reason}");
}

#[test]
fn drbd_with_two_primaries_is_degraded() {
    let drbd = group_with("web", "ocf:linbit:drbd", "gate", json!({"clones": {"primaries": 2}}));
    let mut cluster = cluster_with(drbd, &[]);
    cluster.report([Some(Primary), Some(Primary), Some(Streaming)]);
    let health = cluster.forecast_for("web").health;
    assert!(health.degradation_reason().is_some_and(|why| why.contains("set `primaries = 1`")), "{health:?}");
}

#[test]
fn apply_does_not_call_an_asynchronous_database_protected() {
    let (synchronous, asynchronous) = (database(false, 1), database(false, 0));
    let mut running = cluster_with(synchronous.clone(), &[1, 2]);
    running.report([Some(Primary), Some(Streaming), Some(Streaming)]);
    for cluster in [Cluster::new(3, &[]), running] {
        assert_eq!(cluster.forecast_with(&synchronous).protection, ProtectionState::Protected);
        let found = cluster.forecast_with(&asynchronous);
        assert_eq!(found.protection, ProtectionState::ByDesign, "{found:#?}");
        assert!(found.losses[0].reason.contains("`synchronous_replicas = 0`"), "{found:#?}");
    }

    let mut cluster = cluster_with(asynchronous, &[1]);
    cluster.report([Some(Primary), Some(Streaming), Some(Streaming)]);
    assert_eq!(cluster.forecast_for("web").protection, ProtectionState::ByDesign);
    assert_eq!(cluster.forecast_with(&synchronous).protection, ProtectionState::Protected);
}

#[test]
fn takeover_time_includes_the_replay_of_the_successor() {
    let mut cluster = cluster_with(database(false, 1), &[1, 3]);
    let mut loss_with = |mib: u64| {
        let behind = ReplicationReport { unreplayed_bytes: Some(mib << 20), ..Default::default() };
        cluster.report_with([Some(Primary), Some(Streaming), Some(Streaming)], &behind);
        cluster.expect(ProtectionState::Protected, "n3 takes over")
    };
    let (current, behind) = (loss_with(15), loss_with(200));
    assert_eq!(behind.reason, format!("{} and about 12 s of replay", current.reason));
    assert_eq!(behind.after_ms, current.after_ms.map(|ms| ms + 12_000));
}

#[test]
fn move_waits_for_a_checkpoint_but_a_failover_does_not() {
    let mut cluster = cluster_with(database(false, 1), &[1, 3]);
    cluster.state.groups.values_mut().for_each(|record| record.move_target = Some(NodeId(3)));
    let mut primary_with = |first: Option<ReplicationState>, delays_move: bool| {
        let rest = ReplicationReport { delays_move, ..Default::default() };
        cluster.report_with([first, Some(Streaming), Some(Streaming)], &rest);
        cluster.planned_primary().unwrap()
    };
    assert_eq!(
        [primary_with(Some(Primary), true), primary_with(Some(Primary), false), primary_with(None, true)],
        ["n1", "n3", "n3"]
    );
}

#[test]
fn copy_of_an_outside_primary_is_promoted_only_with_consent() {
    let mut group = database(true, 1);
    group["resources"][0]["parameters"]["source"] = json!(["old:5432"]);
    let mut cluster = cluster_with(group, &[]);
    cluster.state.replicas.values_mut().for_each(|record| record.identity = None);
    cluster.report([None, Some(Disconnected), Some(Streaming)]);
    let reason = cluster.planned_primary().unwrap_err();
    assert!(
        reason.contains("n2 follows the outside primary until `steadfast group promote web --on n2`"),
        "{reason}"
    );
    cluster.state.replicas.values_mut().for_each(|record| record.consent = Some(NodeId(2)));
    cluster.report([None, Some(Disconnected), Some(Streaming)]);
    assert_eq!(cluster.planned_primary().as_deref(), Ok("n2"));
}

/// DRBD with its primary on `n1`, and a group that runs with the primary and is stopped.
fn drbd_cluster(in_sync: &[u64]) -> Cluster {
    let mut cluster = cluster_with(
        group_with("web", "ocf:linbit:drbd", "gate", json!({"clones": {"primaries": 1}})),
        in_sync,
    );
    cluster.state.replicas.values_mut().for_each(|record| record.primary = Some(NodeId(1)));
    cluster.with_follower(json!({"runs_with": ["web:primary"], "start_after": ["web:primary"]}))
}

impl Cluster {
    /// The nodes of the primary and of its follower in a plan that the checker accepts.
    fn planned_nodes(&self) -> [String; 2] {
        let plan = planner::plan(&self.state.spec, &self.view);
        assert_eq!(planner::check::check_plan(&self.state.spec, &self.view, &plan), [""; 0]);
        let follower = plan.report.groups.iter().find(|report| report.group.as_str() == "x").unwrap();
        [self.planned_primary().unwrap(), follower.places[0].node.to_string()]
    }
}

#[test]
fn primary_without_a_disk_is_replaced_only_by_a_replica_that_is_in_sync() {
    for (in_sync, replica, expected) in
        [(&[3][..], Streaming, "n3"), (&[3], Cloning, "n1"), (&[1, 3], Streaming, "n1")]
    {
        let mut cluster = drbd_cluster(in_sync);
        // An earlier move to the primary's node does not keep it there.
        cluster.state.groups.values_mut().for_each(|record| record.move_target = Some(NodeId(1)));
        cluster.report([Some(Primary), Some(Streaming), Some(replica)]);
        assert_eq!(cluster.planned_nodes(), [expected; 2], "{in_sync:?} {replica:?}");
    }
}

#[test]
fn failure_that_prevents_the_switchover_from_a_primary_without_a_disk_is_named() {
    let mut cluster = drbd_cluster(&[3]);
    let rest = ReplicationReport { problem: Some("it has no disk".to_owned()), ..Default::default() };
    cluster.report_with([Some(Primary), Some(Streaming), Some(Streaming)], &rest);
    let mut reason_after_failure_on = |node| {
        let resource = "r".parse().unwrap();
        let failure = planner::Failure { resource, node: name(node), at_ms: 0, at_start: true };
        cluster.view.groups.entry("x".parse().unwrap()).or_default().failures = vec![failure];
        cluster.forecast_for("web").health.degradation_reason().unwrap().to_owned()
    };
    assert!(reason_after_failure_on("n2").ends_with("it has no disk"), "n2 is not in sync");
    let reason = reason_after_failure_on("n3");
    assert!(reason.contains("not moved to n3, where x/r has failed"), "{reason}");
    assert!(reason.ends_with("`steadfast resource clear x/r`"), "{reason}");
}

#[test]
fn primary_without_a_disk_does_not_survive_the_loss_of_the_last_disk() {
    for (in_sync, expected) in [(&[3][..], LossOutcome::Down), (&[1, 3], LossOutcome::Continues)] {
        let mut cluster = drbd_cluster(in_sync);
        cluster.report([Some(Primary), Some(Streaming), Some(Cloning)]);
        let losses = cluster.forecast_for("web").losses;
        let outcome_of = |node| losses.iter().find(|loss| loss.node == name(node)).map(|loss| loss.outcome);
        assert_eq!(
            [outcome_of("n2"), outcome_of("n3")],
            [LossOutcome::Continues, expected].map(Some),
            "{losses:#?}"
        );
    }
}

#[test]
fn demoted_primary_without_a_disk_is_not_promoted_again() {
    let mut cluster = drbd_cluster(&[3]);
    let designated = OwnershipRecord { primary: true, ..instance(&cluster.state.spec.groups[0], 1).0 };
    cluster
        .state
        .groups
        .values_mut()
        .for_each(|record| drop(record.ownerships.insert(NodeId(1), designated.clone())));
    cluster.report([Some(ReplicationState::Blocked), Some(Disconnected), Some(Disconnected)]);
    assert!(cluster.web().instances[0].chosen);
    assert_eq!(cluster.planned_primary().as_deref(), Ok("n3"));
}

#[test]
fn primary_that_refuses_its_demotion_stays_with_its_follower_unless_that_cannot_run() {
    let held = ReplicationReport { demotion_obstacle: Some("it is open".to_owned()), ..Default::default() };
    for availability in [NodeAvailability::Up, NodeAvailability::Paused, NodeAvailability::Draining] {
        let mut cluster = drbd_cluster(&[1, 3]);
        cluster.state.groups.values_mut().for_each(|record| record.move_target = Some(NodeId(3)));
        cluster.report_with([Some(Primary), Some(Streaming), Some(Streaming)], &held);
        cluster.view.nodes[0].availability = availability;
        assert_eq!(cluster.planned_nodes(), ["n1"; 2], "{availability:?}");
        let reason = planner::plan(&cluster.state.spec, &cluster.view).report.groups.remove(0).reason;
        assert_eq!(reason, "the primary cannot leave n1: it is open");
        cluster.expect(ProtectionState::Protected, "if n1 is lost, n3 takes over");

        Arc::make_mut(&mut cluster.state.spec).groups[1].possible_owners = vec![name("n3")];
        assert_eq!(cluster.planned_nodes(), ["n3"; 2], "{availability:?}");
    }
}

#[test]
fn stop_waits_for_a_primary_that_refuses_its_demotion_and_its_follower_stays_offline() {
    let held = ReplicationReport { demotion_obstacle: Some("it is open".to_owned()), ..Default::default() };
    let mut cluster = drbd_cluster(&[1, 3]);
    cluster.report_with([Some(Primary), Some(Streaming), Some(Streaming)], &held);
    cluster.web().wanted_offline = true;
    let plan = planner::plan(&cluster.state.spec, &cluster.view);
    assert_eq!(planner::check::check_plan(&cluster.state.spec, &cluster.view, &plan), [""; 0]);
    assert!(plan.steps.is_empty() && plan.report.groups[1].places.is_empty(), "{plan:?}");
    assert_eq!(
        plan.report.groups[0].reason,
        "the group stops as soon as its primary can be demoted: it is open"
    );

    cluster.web().replication.demotion_obstacles.clear();
    let steps = planner::plan(&cluster.state.spec, &cluster.view).steps;
    assert!(steps.iter().any(|step| step.action == planner::Action::Demote), "{steps:?}");
}

#[test]
fn replica_that_cannot_serve_is_no_successor_but_the_last_resort() {
    let failing = |numbers: &'static [u64]| {
        move |number| ReplicationReport { cannot_serve: numbers.contains(&number), ..Default::default() }
    };
    let (running, lost) =
        ([Some(Primary), Some(Streaming), Some(Streaming)], [None, Some(Disconnected), Some(Disconnected)]);
    let mut cluster = cluster_with(database(false, 1), &[1, 2]);
    cluster.report_each(running, failing(&[2]));
    cluster.expect(ProtectionState::Unprotected, "a database on n2 accepts no connections");
    assert_eq!(cluster.web().replication.catching_up, [name("n3")]);
    cluster.report_each(running, failing(&[1, 2]));
    assert!(!cluster.web().replication.vetoes.contains_key(&name("n2")), "a move would do no harm");
    cluster.report_each(lost, failing(&[2]));
    assert_eq!(cluster.planned_primary().as_deref(), Ok("n2"));

    let mut cluster = cluster_with(database(false, 1), &[1, 2, 3]);
    cluster.report_each(lost, failing(&[2]));
    assert_eq!(cluster.planned_primary().as_deref(), Ok("n3"));
}

impl Cluster {
    /// Adds the group `x`, which is stopped.
    fn with_follower(mut self, policy: Value) -> Self {
        let follower = serde_json::from_value(group_with("x", "dummy", "none", policy)).unwrap();
        Arc::make_mut(&mut self.state.spec).groups.push(follower);
        self
    }

    /// The node of `x` in a plan that the checker accepts, if it runs on `current` now.
    fn planned_reader(&mut self, current: Option<u64>) -> Option<String> {
        let instances = current.map(|node| instance(&self.state.spec.groups[1], node).1);
        self.view.groups.entry("x".parse().unwrap()).or_default().instances = Vec::from_iter(instances);
        let mut plan = planner::plan(&self.state.spec, &self.view);
        assert_eq!(planner::check::check_plan(&self.state.spec, &self.view, &plan), [""; 0]);
        plan.report.groups.pop().unwrap().places.pop().map(|place| place.node.to_string())
    }
}

#[test]
fn reader_runs_with_an_in_sync_replica_or_else_with_the_primary() {
    let (primary, streaming) = (Some(Primary), Some(Streaming));
    for (in_sync, states, current, expected) in [
        (&[1, 3][..], [primary, streaming, streaming], None, Some("n3")),
        (&[1, 3], [primary, streaming, streaming], Some(1), Some("n3")),
        (&[1, 3], [primary, streaming, streaming], Some(2), Some("n3")),
        (&[1, 2, 3], [primary, streaming, streaming], Some(3), Some("n3")),
        (&[1], [primary, streaming, streaming], Some(3), Some("n1")),
        (&[1, 3], [primary, streaming, Some(Disconnected)], Some(3), Some("n1")),
        (&[1, 3], [None, Some(Disconnected), Some(Disconnected)], Some(3), Some("n3")),
        (&[1], [None, Some(Disconnected), Some(Disconnected)], Some(3), None),
    ] {
        let mut cluster =
            cluster_with(database(false, 1), in_sync).with_follower(json!({"reads_from": "web"}));
        cluster.report(states);
        assert_eq!(
            cluster.planned_reader(current).as_deref(),
            expected,
            "{in_sync:?} {states:?} {current:?}"
        );
    }
}

#[test]
fn instance_of_unknown_state_keeps_a_reader_but_receives_none() {
    let mut cluster = cluster_with(database(false, 1), &[1, 3]).with_follower(json!({"reads_from": "web"}));
    cluster.report([Some(Primary), Some(Streaming), Some(Streaming)]);
    cluster.web().replication.read_obstacles.insert(name("n3"), planner::ReadObstacle::Unknown);
    for state in [State::Online, State::Unknown] {
        cluster.web().instances[2].resources.values_mut().for_each(|own| *own = state);
        assert_eq!([Some(3), None].map(|current| cluster.planned_reader(current).unwrap()), ["n3", "n1"]);
    }
}

#[test]
fn copy_of_an_outside_primary_is_healthy_only_while_it_streams() {
    use model::stored::SourceState::{Running, Stopped, Unknown};
    let mut group = database(false, 1);
    group["resources"][0]["parameters"]["source"] = json!(["old:5432"]);
    let mut cluster = cluster_with(group, &[]).with_follower(json!({"start_after": ["web:primary"]}));
    cluster.state.replicas.values_mut().for_each(|record| record.identity = None);
    for (state, source, problem) in [
        (Streaming, Running, None),
        (Cloning, Unknown, Some("the replica on n1 is being cloned")),
        (Disconnected, Unknown, Some("the replica on n1 is not connected")),
        (Disconnected, Stopped, Some("take over with `steadfast group promote web --on n1`")),
    ] {
        cluster
            .report_with([Some(state); 3], &ReplicationReport { source: Some(source), ..Default::default() });
        match (cluster.forecast_for("web").health, problem) {
            (Health::Degraded(reason), Some(part)) => assert!(reason.contains(part), "{reason}"),
            (health, problem) => assert_eq!((health, problem), (Health::Healthy, None)),
        }
        assert_eq!(cluster.forecast_for("x").health, Health::Stopped);
    }
    cluster.state.replicas.values_mut().for_each(|record| record.identity = Some(identity()));
    cluster.report([Some(Disconnected); 3]);
    assert!(matches!(cluster.forecast_for("web").health, Health::NoPrimary(_)));
    assert!(matches!(cluster.forecast_for("x").health, Health::Down(_)));
}

#[test]
fn replicas_of_a_volume_are_not_forecast_to_take_over_immediately() {
    let replicas = group_with("web", "volume-replica", "none", json!({"clones": {"primaries": 1}}));
    let mut cluster = cluster_with(replicas, &[1, 2]);
    cluster.report([Some(Primary), Some(Streaming), Some(Streaming)]);
    cluster
        .expect(ProtectionState::Protected, "if n1 is lost, n2 takes over before the service starts there");
}
