//! `examples/paf`: three instances with the `pgsqlms` agent (PostgreSQL Automatic Failover).

// needs-packages-full: postgresql, resource-agents-paf

use super::{Database, power_on, wait_for_failure};
use crate::e2e::cluster::Node;

/// The primary and the two replicas.
fn roles(database: &Database) -> [Node<'_>; 3] {
    let primary = database.wait_for_primary();
    let replicas = database.cluster.others(primary);
    [primary, replicas[0], replicas[1]]
}

fn kill_postmaster(database: &Database, node: Node<'_>) {
    node.sh(&format!("kill -9 $(head -n 1 /var/lib/postgresql/{}/main/postmaster.pid)", database.version));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn agents_paf_promotes_a_replica_that_has_every_acknowledged_row() {
    let Some(database) = Database::set_up(test_name!(), "paf", "pgsqlms", 3) else { return };
    let [lost, client, _] = roles(&database);
    database.assert_no_row_is_lost(client, "PAF, primary's node lost", || lost.power_off());

    // The former primary may have diverged, so the agent does not start it. That must not block a promotion.
    power_on(lost);
    wait_for_failure(lost, "Unexpected state for instance");
    database.wait_for_replicas(1);
    let primary = database.wait_for_primary();
    let replica =
        database.cluster.others(primary).into_iter().find(|node| node.name() != lost.name()).unwrap();
    database.assert_no_row_is_lost(lost, "PAF, planned move beside a failed instance", || {
        primary.ok(&format!("group move db --to {}", replica.name()));
    });
    database.rebuild(lost);
    database.wait_for_replicas(2);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn agents_paf_recovers_crashed_servers_and_moves_the_primary() {
    let Some(database) = Database::set_up(test_name!(), "paf", "pgsqlms", 3) else { return };
    let [primary, replica, client] = roles(&database);
    database.assert_no_row_is_lost(client, "PAF, postmaster of the primary killed", || {
        kill_postmaster(&database, primary);
        primary.wait_for_event(events::ResourceRestarting::ENTRY);
    });
    assert_eq!(database.wait_for_primary().name(), primary.name());
    database.wait_for_replicas(2);

    kill_postmaster(&database, replica);
    replica.wait_for_event(events::ResourceRestarting::ENTRY);
    database.wait_for_replicas(2);

    replica.power_off();
    database.wait_for_replicas(1);
    power_on(replica);
    database.wait_for_replicas(2);

    database.assert_no_row_is_lost(replica, "PAF, planned move", || {
        primary.ok(&format!("group move db --to {}", client.name()));
    });
    assert_eq!(database.wait_for_primary().name(), client.name());
    database.wait_for_replicas(2);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn agents_paf_resumes_after_a_power_loss_of_all_nodes_as_documented() {
    let Some(database) = Database::set_up(test_name!(), "paf", "pgsqlms", 3) else { return };
    let nodes @ [primary, client, _] = roles(&database);
    database.query(client, "INSERT INTO paid DEFAULT VALUES").unwrap();
    nodes.into_iter().for_each(|node| node.host().freeze().unwrap());
    nodes.into_iter().for_each(|node| node.host().kill().unwrap());
    nodes.into_iter().for_each(power_on);
    wait_for_failure(primary, "Unexpected state for instance");
    primary.ok("group offline db");
    let control = format!("pg_ctlcluster --skip-systemctl-redirect {} main", database.version);
    primary.sh(&format!("{control} start; {control} stop"));
    primary.ok("group online db");
    database.wait_for_replicas(2);
    assert_eq!(database.query(client, "SELECT count(*) FROM paid").as_deref(), Some("1"));
}
