//! Tests of the resources that a change validates, and of its progress, with the real planner.

use super::*;
use crate::order::{ObstacleCause, Report, Reports};
use model::stored::{ClusterState, FailureRecord};
use model::{Incarnation, Moment, NodeId, Revision, Timestamp};
use planner::{NodeAvailability, NodeView, Takeover, View};
use serde_json::{Value, from_value, json};

fn resource(name: &str, kind: &str, parameter: u32) -> Value {
    json!({"name": name, "type": kind, "exclusive": "none", "parameters": {"n": parameter}})
}

fn web(resources: &[Value]) -> ClusterSpec {
    from_value(json!({"groups": [{"name": "web", "resources": resources}]})).unwrap()
}

fn candidates(before: &[Value], after: &[Value]) -> Vec<(String, bool)> {
    let found = find_candidates(&web(before), &web(after)).into_iter();
    found.map(|candidate| (candidate.id.to_string(), candidate.is_conclusive)).collect()
}

#[test]
fn new_or_changed_service_is_untried_unless_its_files_may_be_on_a_disk() {
    let untried = |before: &[Value], after: &[Value]| find_untried_services(&web(before), &web(after));
    let (old, new) = (resource("app", "process", 1), resource("app", "process", 2));
    let (ip, disk) = (resource("ip", "ip-address", 1), resource("disk", "physical-disk", 1));
    let before = [old.clone()];
    assert_eq!(untried(&[], &[ip.clone(), old.clone()])[0].0.to_string(), "web/app");
    assert_eq!(untried(&before, &[new.clone(), ip.clone()]).len(), 1);
    assert_eq!(untried(&before, &[old, ip]), []);
    assert_eq!(untried(&before, &[disk.clone(), new]), []);
    let mut container = resource("app", "container", 1);
    container["parameters"]["volumes"] = json!(["/srv/data:/data"]);
    let has_volumes = |after: &[Value]| untried(&[], after)[0].1.parameters.contains_key("volumes");
    assert_eq!(
        [has_volumes(std::slice::from_ref(&container)), has_volumes(&[disk, container])],
        [true, false]
    );
}

#[test]
fn changed_resource_is_a_candidate_and_a_new_disk_makes_it_inconclusive() {
    let (old, new) = (resource("site", "web-site", 1), resource("site", "web-site", 2));
    let (disk, ip) = (resource("disk", "physical-disk", 1), resource("ip", "ip-address", 1));
    let site = |is_conclusive| [("web/site".to_owned(), is_conclusive)];
    let before = [old.clone()];
    assert_eq!(candidates(&before, &[old.clone(), disk.clone()]), [], "an added resource stops nothing");
    assert_eq!(candidates(&[old, disk.clone()], &[new.clone(), disk.clone(), ip]), site(true));
    assert_eq!(candidates(&before, &[new, disk]), site(false));
}

#[test]
fn dependents_and_removed_groups_are_affected_but_descriptions_are_not() {
    let spec = |parameter, description: &str, last: &str| -> ClusterSpec {
        from_value(json!({"groups": [
            {"name": "db", "resources": [resource("a", "dummy", parameter), resource("b", "dummy", 0)]},
            {"name": "app", "policy": {"start_after": ["db"]}},
            {"name": "proxy", "policy": {"runs_with": ["app"]}},
            {"name": "other", "description": description},
            {"name": last},
        ]}))
        .unwrap()
    };
    let affected = affected_groups(&spec(1, "x", "old"), &spec(2, "y", "new"));
    assert_eq!(json!(affected), json!({"app": [], "db": ["a"], "new": [], "old": [], "proxy": []}));
}

/// Group `web` with resource `app` on the only node, after a change at revision 5 and time 1,000 ms.
fn database() -> ClusterState {
    let node = json!({"name": "n1", "endpoints": [], "certificate": "", "protocol": {"min": 3, "max": 3},
        "software": "1.0.0", "joined": "2026-01-01T00:00:00.000Z", "confirmed": true});
    let copy = json!({"generation": 1, "stage": "held", "since": "2026-01-01T00:00:00.000Z"});
    from_value(json!({"revision": 5, "nodes": {"1": node}, "spec": web(&[resource("app", "dummy", 2)]),
        "groups": {"web": {"generation": 1, "copies": {"1": copy}}}}))
    .unwrap()
}

/// Evaluates `web`, given the revision and the state of `app` that its node reports.
fn evaluate(state: &ClusterState, revision: u64, app: &str) -> Progress {
    evaluate_report(state, revision, json!({"web": {"open": 1, "resources": {"app": {"state": app}}}}))
}

fn evaluate_report(state: &ClusterState, revision: u64, groups: Value) -> Progress {
    evaluate_view(state, revision, groups, |_| {})
}

fn evaluate_view(state: &ClusterState, revision: u64, groups: Value, adapt: impl Fn(&mut View)) -> Progress {
    let groups = from_value(groups).unwrap();
    let (node, incarnation, revision) = (NodeId(1), Incarnation([1; 8]), Revision(revision));
    let mut reports = Reports::default();
    reports.merge(Report { node, incarnation, number: 1, since: 0, revision, leaving: false, groups });
    let availabilities = BTreeMap::from([(node, NodeAvailability::Up)]);
    let groups = crate::overview::group_views(state, &reports, &availabilities, |_, _, _| Takeover::Now);
    let not_ready = crate::overview::not_ready(state, &reports, node);
    let nodes = vec![NodeView { not_ready, ..NodeView::new("n1".parse().unwrap(), NodeAvailability::Up) }];
    let mut view = View { now: planner::Now::at(2_000, 0), nodes, groups, ..View::default() };
    adapt(&mut view);
    let groups = from_value(json!({"web": ["app"]})).unwrap();
    let query = ProgressQuery { revision: Revision(5), since: Timestamp::from_unix_ms(1_000), groups };
    query.evaluate(state, &reports, &view, &planner::plan(&state.spec, &view)).remove(0)
}

#[test]
fn change_is_done_only_when_the_node_has_applied_it_and_restarted_the_resource() {
    let state = database();
    assert_eq!(evaluate(&state, 4, "online").reason, "n1 has not applied the change yet");
    for unfinished in ["changed", "stopping", "offline", "starting"] {
        assert_eq!(evaluate(&state, 5, unfinished).stage, Stage::Pending, "{unfinished}");
    }
    let done = evaluate(&state, 5, "online");
    assert_eq!((done.stage, done.reason.as_str()), (Stage::Done, "online on n1"));
}

#[test]
fn replication_problem_is_pending_unless_the_parameters_were_rejected() {
    for (is_rejected, stage) in [(false, Stage::Pending), (true, Stage::Blocked)] {
        let replication = json!({"problem": "a setting is unknown", "rejects_parameters": is_rejected});
        let web = json!({"open": 1, "resources": {"app": {"state": "online"}}, "replication": replication});
        let progress = evaluate_report(&database(), 5, json!({"web": web}));
        assert_eq!((progress.stage, progress.reason.as_str()), (stage, "on n1: a setting is unknown"));
    }
}

#[test]
fn only_a_failure_after_the_change_fails_it() {
    for (at_ms, stage) in [(999, Stage::Done), (1_000, Stage::Failed)] {
        let mut state = database();
        state.groups.values_mut().next().unwrap().failures.push(FailureRecord {
            resource: "app".parse().unwrap(),
            node: NodeId(1),
            at: Timestamp::from_unix_ms(at_ms),
            at_start: false,
            reason: crate::order::newcomer_failure_reason("exited with code 1"),
        });
        let progress = evaluate(&state, 5, "online");
        assert_eq!(progress.stage, stage);
        assert_eq!(progress.reason == "app failed on n1: exited with code 1", stage == Stage::Failed);
    }
}

#[test]
fn group_that_cannot_start_is_blocked_unless_it_is_offline_or_in_maintenance() {
    let (mut state, obstacle) = (database(), ObstacleCause::confirmed("no such program"));
    assert_eq!(evaluate(&ClusterState { maintenance: true, ..database() }, 5, "changed").stage, Stage::Done);
    let released = |state: &ClusterState| {
        let groups = json!({"web": {"resources": {"app": {"state": "offline", "text": obstacle.text()}}}});
        evaluate_report(state, 5, groups)
    };
    state.groups.values_mut().for_each(|record| record.ownerships.clear());
    let blocked = released(&state);
    assert!(blocked.stage == Stage::Blocked && blocked.reason.contains("no such program"), "{blocked:?}");
    assert_eq!(blocked.reason.matches("no such program").count(), 1, "{blocked:?}");
    let stopped = released(&ClusterState { stopped: true, ..state.clone() });
    assert_eq!(stopped.reason, "not validated or started: the cluster is stopped");
    state.groups.values_mut().for_each(|record| record.wanted_offline = true);
    assert_eq!(released(&state).stage, Stage::Done);
}

#[test]
fn group_that_waits_for_the_stop_of_another_is_pending() {
    let mut state = database();
    state.groups.values_mut().for_each(|record| record.ownerships.clear());
    let progress = evaluate_view(&state, 5, json!({}), |view| {
        let held = json!({"type": "dummy", "resource": "web/app", "reason": "it is still held by group old"});
        view.nodes[0].not_ready.push(from_value(held).unwrap());
        view.groups.values_mut().for_each(|group| group.occupied = ["app".parse().unwrap()].into());
    });
    assert!(progress.stage == Stage::Pending && progress.reason.contains("still held"), "{progress:?}");
}

#[test]
fn removed_group_is_pending_until_it_has_stopped() {
    let state = ClusterState { spec: Default::default(), ..database() };
    let stages = ["stopping", "stop_failed", "offline"].map(|app| evaluate(&state, 5, app).stage);
    assert_eq!(stages, [Stage::Pending, Stage::Failed, Stage::Done]);
}

#[test]
fn stage_is_final_after_its_confirmation_period() {
    let mut tracker = ProgressTracker::default();
    let mut observe = |ms, stages: &[Stage]| {
        let progress =
            |stage: &Stage| Progress { group: "web".parse().unwrap(), stage: *stage, reason: String::new() };
        tracker.final_stage(Moment::from_ms(ms), &stages.iter().map(progress).collect::<Vec<_>>())
    };
    assert_eq!(observe(0, &[]), Some(Stage::Done));
    assert_eq!(observe(0, &[Stage::Done]), None);
    assert_eq!(observe(2_000, &[Stage::Blocked, Stage::Pending]), None);
    assert_eq!(observe(9_000, &[Stage::Blocked, Stage::Pending]), None);
    assert_eq!(observe(9_000, &[Stage::Done]), None, "the period starts again");
    assert_eq!(observe(12_000, &[Stage::Done]), Some(Stage::Done));
    assert_eq!(observe(12_000, &[Stage::Failed, Stage::Pending]), None);
    assert_eq!(observe(13_000, &[Stage::Failed, Stage::Pending]), Some(Stage::Failed));
}
