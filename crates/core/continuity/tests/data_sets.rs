//! The location of local data and the replica records follow their resources.

use crate::support::{Database, name};
use model::NodeId;
use model::stored::{DataIdentity, ReplicaRecord};

/// Group `a` has its data on n1, and group `b` runs on n2.
fn with_local_data(resource: &str) -> Database {
    let mut database = Database::new(&format!("a: ip=ip:1 db={resource}; b: ip=ip:2"));
    database.run_on("a", 1).run_on("b", 2);
    database
}

fn record(epoch: u64) -> ReplicaRecord {
    let identity = Some(DataIdentity { id: "7".to_owned(), format: 15 });
    ReplicaRecord { identity, epoch, in_sync: [NodeId(1)].into(), ..ReplicaRecord::default() }
}

fn with_replicas() -> Database {
    let mut database = Database::new("db: data=pg:/pg; web: ip=ip:1");
    database.0.replicas.insert(name("db"), record(3));
    database
}

#[test]
fn location_follows_renames_and_moves() {
    for (resource, after, group) in [
        ("redis:/x", "c: ip=ip:1 db=redis:/x; b: ip=ip:2", "c"),
        ("redis:/x", "a: ip=ip:1; b: ip=ip:2 store=redis:/x/", "b"),
        ("redis:/x", "b: ip=ip:2; c: ip=ip:1; d: db=redis:/x", "d"),
        ("redis:/x", "a: ip=ip:1 db=redis:/y; b: ip=ip:2 db=redis:/x", "b"),
        ("redis:/x", "a: ip=ip:1; b: ip=ip:2 store<a/db=redis:/y", "b"),
        ("cache:1", "a: ip=ip:1; b: ip=ip:2 store=cache:2", "b"),
        ("cache:1", "b: ip=ip:2; c: store=cache:2", "c"),
    ] {
        assert_eq!(with_local_data(resource).edit(after).data_node(group), Some(1), "{after}");
    }
    let other_data = "a: ip=ip:1; b: ip=ip:2 db=redis:/y";
    assert_eq!(with_local_data("redis:/x").edit(other_data).data_node("b"), Some(2));
}

#[test]
fn data_added_to_a_running_group_is_on_its_node_despite_an_earlier_move_request() {
    let mut database = Database::new("a: ip=ip:1");
    database.run_on("a", 1).record("a").move_target = Some(NodeId(3));
    assert_eq!(database.edit("a: ip=ip:1 db=redis:/x").data_node("a"), Some(1));
    assert_eq!(database.record("a").move_target, None);
    database.record("a").move_target = Some(NodeId(3));
    assert_eq!(
        database.edit("a: ip=ip:5 db=redis:/x").record("a").move_target,
        Some(NodeId(3)),
        "the request stands"
    );
}

#[test]
fn location_outlasts_the_removal_of_its_resource_or_group() {
    for between in ["a: ip=ip:1; b: ip=ip:2", "b: ip=ip:2", "a: ip=ip:1 db=redis:/y; b: ip=ip:2"] {
        for (restored, group) in [("a: ip=ip:1 db=redis:/x", "a"), ("z: store=redis:/x", "z")] {
            let mut database = with_local_data("redis:/x");
            database.edit(between).finish_stops();
            if between.starts_with("a:") {
                database.run_on("a", 3);
            }
            assert_eq!(database.edit(restored).data_node(group), Some(1), "{between} -> {restored}");
            assert!(
                database.0.removed_data.iter().all(|data| data.data_node != Some(NodeId(1))),
                "it is used again"
            );
        }
    }
}

#[test]
fn edit_that_needs_data_from_two_nodes_is_rejected() {
    let mut database = Database::new("a: db=cache:1; b: db=cache:2");
    database.run_on("a", 1).run_on("b", 2);
    for merged in ["a: db=cache:1 other=cache:2", "c: db=cache:3; d: db=cache:4"] {
        let error = database.try_edit(merged).unwrap_err().to_string();
        assert!(error.contains("that of a/db on n1, that of b/db on n2"), "{error}");
    }
    database.edit("c<b: db=cache:3; d: x<a/db=cache:4");
    assert_eq!((database.data_node("c"), database.data_node("d")), (Some(2), Some(1)));
    assert_eq!(database.run_on("c", 1).edit("c: db=cache:3 x=cache:4").data_node("c"), Some(1));
}

#[test]
fn one_replica_record_follows_the_data() {
    for edits in [
        &["main: data=pg:/pg; web: ip=ip:1"][..],
        &["web: ip=ip:1", "main: store=pg:/pg"],
        &["main: data=pg:/pg", "db: data=pg:/pg", "main: data=pg:/pg"],
        &["db: data=pg:/other; main: data=pg:/pg"],
    ] {
        let mut database = with_replicas();
        for text in edits {
            database.edit(text).finish_stops();
        }
        assert_eq!(database.0.replicas, [(name("main"), record(3))].into(), "{edits:?}");
        assert!(database.0.removed_data.is_empty(), "{edits:?}");
    }
}

#[test]
fn record_does_not_pass_to_data_that_had_no_primary_yet() {
    let mut database = with_replicas();
    database.edit("db: data=pg:/pg; new: data=pg:/other");
    assert!(database.edit("db: data=pg:/other").0.replicas.is_empty());
    assert_eq!(database.edit("old: data=pg:/pg; db: data=pg:/other").0.replicas[&name("old")], record(3));
}

#[test]
fn exchanged_records_match_no_request_for_their_predecessors() {
    let mut database = Database::new("a: data=pg:/a; b: data=pg:/b");
    database.0.replicas = [(name("a"), record(3)), (name("b"), record(4))].into();
    let replicas = &database.edit("a: data=pg:/b; b: data=pg:/a").0.replicas;
    assert_eq!(replicas.values().map(|it| (it.epoch, it.version)).collect::<Vec<_>>(), [(4, 1), (3, 1)]);
}

#[test]
fn record_does_not_pass_to_other_data_under_the_same_name() {
    let mut database = with_replicas();
    assert!(database.edit("").edit("db: data=pg:/other").0.replicas.is_empty());
    assert_eq!(database.edit("old: data=pg:/pg; db: data=pg:/other").0.replicas[&name("old")], record(3));
}

#[test]
fn record_is_distrusted_if_the_data_was_used_without_it() {
    let mut database = with_replicas();
    database.edit("db: data=standalone:/pg").edit("db: data=pg:/pg");
    assert!(database.0.replicas[&name("db")].is_distrusted);
}

#[test]
fn records_of_protocol_3_under_former_names_are_distrusted() {
    let mut database = Database::new("db: data=pg:/pg; other: data=pg:/other; a: db=redis:/x");
    database.run_on("a", 2).record("a").data_node = None;
    let unrelated =
        ReplicaRecord { identity: Some(DataIdentity { id: "8".to_owned(), format: 15 }), ..record(1) };
    database.0.replicas =
        [(name("db"), record(3)), (name("main"), record(5)), (name("other"), unrelated)].into();
    continuity::adopt_earlier_records(&mut database.0);
    let distrusted =
        database.0.replicas.iter().filter(|(_, record)| record.is_distrusted && record.epoch > 5);
    assert_eq!(distrusted.map(|(name, _)| name.as_str()).collect::<Vec<_>>(), ["db", "main"]);
    assert_eq!(database.data_node("a"), Some(2));
}
