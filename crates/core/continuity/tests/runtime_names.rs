//! A rename changes nothing on a node, and no two objects share a runtime name.

use crate::support::Database;
use continuity::{NameMap, Translator};
use model::stored::{ClusterState, RuntimeNames};
use model::{GroupName, ResourceName};
use std::collections::{BTreeMap, BTreeSet};
use test_support::Rng;

fn runtime_state(database: &Database) -> ClusterState {
    Translator::default().runtime_state(&database.0).into_owned()
}

fn runtime_paths(database: &Database) -> Vec<String> {
    let spec = runtime_state(database).spec;
    let resources = spec.groups.iter().flat_map(|group| group.resources.iter().map(move |it| (group, it)));
    resources.map(|(group, resource)| format!("{}/{}", group.name, resource.name)).collect()
}

#[test]
fn nodes_see_no_difference_after_renames() {
    let mut database = Database::new("a: x=ip:1 y=app:1; b: x=ip:2");
    let before = database.run_on("a", 1).run_on("b", 2).0.clone();
    for text in ["c: v=ip:1 y=app:1; b: x=ip:2", "b<c: y<v=ip:1 v<y=app:1; c<b: x=ip:2"] {
        let after = runtime_state(database.edit(text));
        assert_eq!((&after.spec, &after.groups), (&before.spec, &before.groups), "{text}");
    }
}

#[test]
fn reused_name_gets_another_runtime_name_and_restored_group_its_old_one() {
    let mut database = Database::new("a: x=ip:1");
    database.edit("b: y=ip:1").edit("b: y=ip:1 x=ip:3; a: x=ip:2");
    assert_eq!(runtime_paths(&database), ["a/x", "a/x-new", "a-new/x"]);
    assert_eq!(runtime_paths(database.edit("").edit("b: y=ip:1")), ["a/x"]);
    assert_eq!(runtime_paths(database.edit("a: x=ip:1")), ["a/x"]);
}

/// Reports are translated with a [`NameMap`], and orders with single lookups. Both must agree on removed names too.
fn assert_lookups_match_name_map(names: &RuntimeNames) {
    let to_configured = NameMap::to_configured(names);
    let groups = (0..4).flat_map(|number| format!("g{number}").parse::<GroupName>());
    for runtime_group in groups {
        let group = to_configured.map_group(&runtime_group);
        assert_eq!(*names.configured_group(&runtime_group), group, "{names:?}");
        for runtime in (0..4).flat_map(|number| format!("r{number}").parse::<ResourceName>()) {
            let resource = to_configured.map_resource(&runtime_group, &runtime);
            assert_eq!(*names.configured_resource(&runtime_group, &runtime), resource, "{names:?}");
            assert_eq!(*names.runtime_resource(&group, &resource), runtime, "{names:?}");
        }
    }
}

#[test]
fn order_for_removed_resource_does_not_reach_the_one_that_runs_under_its_name() {
    let mut database = Database::new("a: x=ip:1 y=ip:2");
    let names = database.edit("a: x=ip:1").edit("a: y=ip:1").0.runtime_names.clone();
    let (group, [x, y]) = ("a".parse().unwrap(), ["x", "y"].map(|name| name.parse().unwrap()));
    // The node still reports the removed `y`. The leader calls it `x`, because `y` denotes the first address now.
    assert_eq!(NameMap::to_configured(&names).map_resource(&group, &y), x);
    assert_eq!([&x, &y].map(|name| names.runtime_resource(&group, name)), [&y, &x]);
}

/// Random edits with few names, so that names are swapped and reused all the time.
#[test]
fn running_groups_keep_distinct_runtime_names_through_random_edits() {
    for seed in 1..=300_u64 {
        let mut rng = Rng(seed);
        let mut database = Database::new("");
        for _ in 0..20 {
            let mut groups = Vec::new();
            for group in 0..4 {
                let key = if rng.below(4) == 0 { format!("<g{}", rng.below(4)) } else { String::new() };
                let resources =
                    [0, 2].map(|first| format!("r{}=ip:{}", first + rng.below(2), rng.below(5) + 10 * first));
                groups.extend((rng.below(3) > 0).then(|| format!("g{group}{key}: {}", resources.join(" "))));
            }
            let owned = |state: &ClusterState| -> BTreeMap<_, _> {
                let owned = state.groups.iter().filter(|(_, record)| !record.ownerships.is_empty());
                owned.map(|(name, record)| (name.clone(), record.ownerships.clone())).collect()
            };
            let before = owned(&runtime_state(&database));
            database.edit(&groups.join(";"));
            assert_eq!(owned(&runtime_state(&database)), before, "seed {seed}");
            let paths = runtime_paths(&database);
            assert_eq!(BTreeSet::from_iter(&paths).len(), 2 * groups.len(), "seed {seed}");
            let names = database.0.runtime_names.clone();
            assert_lookups_match_name_map(&names);
            for group in database.0.spec.clone().groups.iter().map(|group| &group.name) {
                assert_eq!(names.configured_group(names.runtime_group(group)), group, "seed {seed}");
                if rng.below(2) == 0 {
                    database.run_on(group.as_str(), 1);
                }
            }
            if rng.below(2) == 0 {
                database.finish_stops();
            }
        }
    }
}
