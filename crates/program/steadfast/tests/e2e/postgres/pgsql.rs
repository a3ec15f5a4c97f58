//! `examples/pgsql`: a primary and a synchronous replica with the `pgsql` agent. The third node runs the client.

// needs-packages-full: postgresql, resource-agents

use super::{Database, power_on, wait_for_failure};
use crate::e2e::cluster::Node;

/// The primary, the replica and the client.
fn roles(database: &Database) -> [Node<'_>; 3] {
    let [n1, n2, n3] = database.cluster.all();
    if database.wait_for_primary().name() == n1.name() { [n1, n2, n3] } else { [n2, n1, n3] }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn postgres_replica_is_promoted_after_node_loss_and_no_acknowledged_row_is_lost() {
    let Some(database) = Database::set_up(test_name!(), "pgsql", "pgsql", 2) else { return };
    let [primary, replica, client] = roles(&database);
    database.assert_no_row_is_lost(client, "pgsql, primary's node lost", || primary.power_off());
    assert_eq!(database.wait_for_primary().name(), replica.name());

    power_on(primary);
    wait_for_failure(primary, "PGSQL.lock");
    database.rebuild(primary);
    database.wait_for_replicas(1);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn pgsql_primary_is_moved_and_continues_without_its_isolated_replica() {
    let Some(database) = Database::set_up(test_name!(), "pgsql", "pgsql", 2) else { return };
    let [first, second, client] = roles(&database);
    database.assert_no_row_is_lost(client, "pgsql, planned move", || {
        client.ok(&format!("group move db --to {}", second.name()));
    });
    assert_eq!(database.wait_for_primary().name(), second.name());

    // The former primary can follow without a base backup only if its successor has received its shutdown checkpoint.
    first.sh("rm /var/lib/postgresql/pgsql-agent/PGSQL.lock");
    client.ok("resource clear db/data");
    database.wait_for_replicas(1);

    let lab = database.cluster.lab();
    database.assert_no_row_is_lost(client, "pgsql, replica isolated", || lab.isolate(first.host()).unwrap());
    lab.heal().unwrap();
    database.wait_for_replicas(1);
}
