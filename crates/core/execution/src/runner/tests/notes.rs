//! Tests of start notes: a resource is probed and stopped with the parameters of its start.

use super::*;

/// The start notes left by a daemon that ran `spec` and was killed.
fn notes(spec: &ClusterSpec) -> BTreeMap<ResourceId, StartNote> {
    let notes = TestNode::running(spec).notes;
    assert_eq!(notes.len(), 1);
    notes
}

fn id() -> ResourceId {
    ResourceId { group: group("web"), resource: resource("d") }
}

#[test]
fn restarted_daemon_probes_with_start_parameters() {
    let before = spec(&[("d", "dummy")]);
    let mut after = before.clone();
    let new = BTreeMap::from([("folder".to_owned(), Value::Text("/urs".to_owned()))]);
    after.groups[0].resources[0].parameters.clone_from(&new);
    let mut node = TestNode::restarted();
    node.notes = notes(&before);
    node.runner.load_saved_state(node.notes.clone(), BTreeMap::new());
    node.apply_ownership(2, &after, Some(1));
    assert!(node.registered[&id()].parameters.is_empty());
    node.heartbeat(2);
    assert_eq!(node.finish_call(&Outcome::running()), "probe d");
    assert_eq!(node.state("d"), State::Changed, "the resource needs a restart");
    node.order(Action::Stop, Some("d"), 1).unwrap();
    assert!(node.registered[&id()].parameters.is_empty(), "the stop uses the parameters of the start");
    node.finish_call(&Outcome::done());
    assert_eq!((&node.registered[&id()].parameters, node.notes.len()), (&new, 0));
}

#[test]
fn rejected_probe_does_not_mark_started_resource_as_stopped() {
    let spec = spec(&[("d", "dummy")]);
    let rejection = Outcome::failed(Failure::Arguments, "/urs is not a directory");
    for (notes, state) in [(notes(&spec), State::Failed), (BTreeMap::new(), State::Offline)] {
        let mut node = TestNode::restarted();
        node.runner.load_saved_state(notes, BTreeMap::new());
        node.apply_ownership(2, &spec, Some(1));
        assert_eq!(node.finish_call(&rejection), "probe d");
        assert_eq!(node.state("d"), state);
    }
}

#[test]
fn restarted_daemon_reports_an_added_resource_before_its_first_lease() {
    let missing_agent = Outcome::failed(Failure::NotInstalled, "there is no such agent");
    let added = |node: &TestNode| {
        let report = node.runner.report(0);
        Vec::from_iter(report.groups.get(&group("web")).into_iter().flat_map(|it| it.added.clone()))
    };
    for (probe, expected) in [(Outcome::running(), vec![resource("x")]), (Outcome::not_running(), vec![])] {
        let mut node = TestNode::restarted();
        node.runner.load_saved_state(notes(&spec(&[("d", "dummy")])), BTreeMap::new());
        node.apply_ownership(2, &spec(&[("d", "dummy"), ("x", "dummy")]), Some(1));
        assert_eq!(node.finish_call(&probe), "probe d");
        assert_eq!(node.finish_call(&missing_agent), "probe x");
        assert_eq!(added(&node), expected, "before the lease");
        node.heartbeat(2);
        assert_eq!(added(&node), expected, "with the lease");
    }
}

#[test]
fn removed_resource_is_found_and_stopped_by_next_incarnation() {
    let mut node = TestNode::restarted();
    node.notes = notes(&spec(&[("d", "dummy")]));
    node.runner.load_saved_state(node.notes.clone(), BTreeMap::new());
    node.apply_ownership(2, &ClusterSpec::default(), None);
    assert!(node.calls.is_empty(), "the local database may be out of date");
    node.heartbeat(2);
    assert_eq!(node.finish_call(&Outcome::running()), "probe d");
    assert_eq!(node.finish_call(&Outcome::done()), "offline d");
    assert!(node.notes.is_empty());
}

#[test]
fn removed_resource_is_reported_as_unknown_until_it_is_probed() {
    let mut node = TestNode::restarted();
    node.runner.load_saved_state(notes(&spec(&[("d", "dummy")])), BTreeMap::new());
    node.apply_ownership(2, &ClusterSpec::default(), Some(1));
    assert_eq!(node.state("d"), State::Unknown, "the leader would give its address to another group");
}

#[test]
fn new_resource_does_not_adopt_or_start_what_a_removed_one_still_runs() {
    let mut node = TestNode::restarted();
    node.runner.load_saved_state(notes(&spec(&[("old", "systemd:nginx")])), BTreeMap::new());
    node.apply_ownership(2, &spec(&[("new", "systemd:nginx.service")]), Some(1));
    assert_eq!(node.finish_call(&Outcome::running()), "probe new");
    assert_eq!(node.state("new"), State::Offline);
    node.heartbeat(2);
    let refused = node.order(Action::Start, Some("new"), 1).unwrap_err().to_string();
    assert!(refused.starts_with("web/old was removed"), "{refused}");
}

#[test]
fn removed_resource_is_reported_and_covered_by_the_watchdog_during_its_probe() {
    let mut before = spec(&[("d", "dummy")]);
    before.groups[0].resources[0].exclusive = Exclusive::Process;
    let mut node = TestNode::restarted();
    node.runner.load_saved_state(notes(&before), BTreeMap::new());
    node.apply_ownership(2, &ClusterSpec::default(), None);
    assert_eq!(node.runner.watchdog_deadline(&Default::default()), WatchdogDeadline::UNKNOWN);
    node.heartbeat(2);
    assert_eq!(node.runner.report(0).groups[&group("web")].resources[&resource("d")].state, State::Unknown);
    assert_eq!(node.runner.watchdog_deadline(&Default::default()).group, Some(group("web")));
}
