//! Tests of start notes: a resource is probed and stopped with the parameters of its start.

use super::*;

/// The start notes left by a daemon that ran `spec` and was killed.
fn notes(spec: &ClusterSpec) -> BTreeMap<ResourceId, ResourceSpec> {
    let notes = TestNode::running(spec).notes;
    assert_eq!(notes.len(), 1);
    notes
}

fn id() -> ResourceId {
    ResourceId { group: group("web"), resource: resource("d") }
}

#[test]
fn a_restarted_daemon_looks_at_what_runs_with_the_parameters_of_its_start() {
    let before = spec(&[("d", "dummy")]);
    let mut after = before.clone();
    let new = BTreeMap::from([("folder".to_owned(), Value::Text("/urs".to_owned()))]);
    after.groups[0].resources[0].parameters.clone_from(&new);
    let mut node = TestNode::restarted();
    node.notes = notes(&before);
    node.runner.started_before(node.notes.clone());
    node.owned(2, &after, Some(1));
    assert!(node.opened[&id()].parameters.is_empty());
    node.beat(2);
    assert_eq!(node.answer(&Outcome::running()), "probe d");
    assert_eq!(node.state("d"), State::Changed, "the resource needs a restart");
    node.order(Action::Stop, Some("d"), 1).unwrap();
    assert!(node.opened[&id()].parameters.is_empty(), "the stop uses the parameters of the start");
    node.answer(&Outcome::done());
    assert_eq!((&node.opened[&id()].parameters, node.notes.len()), (&new, 0));
}

#[test]
fn what_was_started_does_not_count_as_stopped_because_its_type_refuses_to_look() {
    let spec = spec(&[("d", "dummy")]);
    let rejection = Outcome::failed(Failure::Arguments, "/urs is not a directory");
    for (notes, state) in [(notes(&spec), State::Failed), (BTreeMap::new(), State::Offline)] {
        let mut node = TestNode::restarted();
        node.runner.started_before(notes);
        node.owned(2, &spec, Some(1));
        assert_eq!(node.answer(&rejection), "probe d");
        assert_eq!(node.state("d"), state);
    }
}

#[test]
fn what_the_file_has_no_more_is_found_and_stopped_by_the_next_life() {
    let mut node = TestNode::restarted();
    node.notes = notes(&spec(&[("d", "dummy")]));
    node.runner.started_before(node.notes.clone());
    node.owned(2, &ClusterSpec::default(), None);
    assert!(node.calls.is_empty(), "the local database may be out of date");
    node.beat(2);
    assert_eq!(node.answer(&Outcome::running()), "probe d");
    assert_eq!(node.answer(&Outcome::done()), "offline d");
    assert!(node.notes.is_empty());
}
