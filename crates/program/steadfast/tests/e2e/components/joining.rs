//! A node that joins a cluster with a baseline runs no groups until its components match the baseline.

use super::shelf::{FILE, LIBRARY, Shelf, findings_on, sh};
use crate::e2e::cluster::eventually;
use crate::e2e::failover::{online_on, wait_until_group_on};

#[test]
#[ignore = "cargo xtask test"]
fn mismatching_node_joins_in_maintenance_until_repaired() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        shelf.install_on(node);
    }
    cluster.wait_until_settled(&[n1, n2]);
    n1.apply(FILE).ok();
    wait_until_group_on(n2, "db", "n1");
    n1.ok("baseline capture");
    sh(n3, "dpkg -i helped-3.0-1.deb");
    n3.start();
    n3.join(n1);
    let event = n3.wait_for_event(events::NodeInMaintenance::ENTRY);
    assert_eq!(event.fields["node"], "n3");
    eventually("n1 to have the finding of n3", || {
        findings_on(n1, "n3").contains(&("older".to_owned(), LIBRARY.to_owned()))
    });
    let status = n1.ok("status");
    assert!(status.contains("n3") && status.contains("maintenance"), "{status}");
    n1.run("group move db --to n3").refused(&["n3"]);
    assert_eq!(online_on(n2, "db").as_deref(), Some("n1"));
    n1.ok("node drain n1");
    wait_until_group_on(n2, "db", "n2");

    sh(n3, "dpkg -i helped-4.0-1.deb");
    let event = n3.wait_for_event(events::NodeMatchesBaseline::ENTRY);
    assert_eq!(event.fields["node"], "n3");
    n1.ok("node drain n2");
    wait_until_group_on(n1, "db", "n3");
}

#[test]
#[ignore = "cargo xtask test"]
fn matching_node_runs_groups_right_after_joining() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        shelf.install_on(node);
    }
    cluster.wait_until_settled(&[n1, n2]);
    n1.apply(FILE).ok();
    wait_until_group_on(n2, "db", "n1");
    n1.ok("baseline capture");
    n3.start();
    n3.join(n1);
    n3.wait_for_event(events::NodeMatchesBaseline::ENTRY);
    n1.ok("group move db --to n3");
    wait_until_group_on(n2, "db", "n3");
}
