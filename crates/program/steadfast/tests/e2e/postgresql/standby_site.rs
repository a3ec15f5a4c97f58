//! A second cluster that follows the database of the first, as in `docs/postgresql-standby.md`.

use super::{DATA_DIR, Shop, configuration, kept_dirs, power_on};
use crate::e2e::cluster::{Cluster, Node, eventually, wait_for, wait_for_within};
use api::{GroupStatus, SourceStatus};

const STANDBY: &str = include_str!("../../../../../../examples/postgresql/standby.toml");
const ALLOW_REPLICATION: &str = r#"pg_hba = ["host replication replicator 10.99.0.0/24 scram-sha-256", "#;
const SECOND_ADDRESS: &str = "10.99.0.200";

fn first_configuration(keys: &str) -> String {
    configuration(keys).replace("pg_hba = [", ALLOW_REPLICATION)
}

/// The first site is `n1`, `n2` and the witness `n3`. The second is `n4`, `n5` and the witness `n6`.
fn start_sites(test: &str) -> Option<Shop> {
    if !std::path::Path::new("/usr/lib/postgresql").exists() {
        lab::skip(test, "PostgreSQL is not installed");
        return None;
    }
    let cluster = Cluster::prepare_or_skip(test, 6)?;
    for first in [1, 4] {
        let (node, witness) = (cluster.node(first), cluster.node(first + 2));
        cluster.form([first, first + 1]);
        witness.start_witness();
        witness.join_with(node, &node.token("--witness")).ok();
        node.until("three votes", |status| status.quorum.votes == 3 && status.quorum.present == 3);
        node.run_with("secret set replicator", "secret").ok();
    }
    let shop = Shop { cluster, instances: 2, acknowledged: Default::default(), version_key: "" };
    shop.cluster.node(1).apply(&first_configuration("")).ok();
    shop.create_table();
    shop.query("CREATE ROLE replicator LOGIN REPLICATION PASSWORD 'secret'").unwrap();
    let text = STANDBY
        .replace("10.0.1.100", SECOND_ADDRESS)
        .replace("10.0.1.0/24 scram-sha-256", "10.99.0.0/24 trust");
    let text = text.replace("10.0.0.", "10.99.0.").replace("shop-b", "shop");
    shop.cluster.node(4).run_with("apply --file - --wait", &text).ok();
    Some(shop)
}

fn count_sources(group: &GroupStatus, state: SourceStatus) -> usize {
    group.replication.iter().flatten().filter(|instance| instance.source == Some(state)).count()
}

/// Waits until both instances of a site stream and have the last acknowledged row, and no alarm names one of its groups.
fn wait_for_standby(shop: &Shop, nodes: [Node<'_>; 2]) {
    wait_for_within(super::FIRST_START_TIMEOUT, "a healthy standby site", || {
        let status = nodes[0].try_status()?;
        let group = status.groups.iter().find(|group| group.name == "db")?;
        let is_healthy = group.degraded.is_none() && !format!("{:?}", status.alarms).contains("group db");
        (is_healthy && count_sources(group, SourceStatus::Running) == 2).then_some(())
    });
    for node in nodes {
        wait_for_rows_at(shop, &node.host().ipv4(lab::Network::First).to_string());
    }
}

fn wait_for_rows_at(shop: &Shop, address: &str) {
    let acknowledged = shop.acknowledged.lock().unwrap().clone();
    eventually(&format!("all rows at {address}"), || {
        let found = shop.query_at(address, "SELECT token FROM paid").unwrap_or_default();
        acknowledged.iter().all(|token| found.contains(token))
    });
}

fn insert_at_second_site(shop: &Shop) {
    let sql = "INSERT INTO paid DEFAULT VALUES RETURNING token";
    let token = wait_for("a write at the second site", || shop.query_at(SECOND_ADDRESS, sql));
    shop.acknowledged.lock().unwrap().push(token);
}

fn wait_for_alarm(node: Node<'_>, words: &str) {
    node.until(&format!("an alarm that says {words:?}"), |status| {
        format!("{:?}", status.alarms).contains(words)
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn standby_site_follows_failovers_and_changes_roles_without_losing_a_row() {
    let Some(shop) = start_sites(test_name!()) else { return };
    let [n1, n2, _, n4, n5, _] = shop.cluster.all();
    let (first, second) = shop.wait_until_protected();
    shop.write_during(|| drop(first.ok(&format!("group move db --to {}", second.name()))));
    wait_for_standby(&shop, [n4, n5]);
    assert!(n4.ok("status").contains("standby"), "{}", n4.ok("status"));

    // Without writes, the second site cannot be ahead of the successor.
    second.power_off();
    shop.assert_no_row_is_lost();
    power_on(second);
    shop.wait_until_protected();
    wait_for_standby(&shop, [n4, n5]);
    n4.run("group promote db --on n4").refused(&["the outside primary is running"]);

    n1.ok("group offline db");
    wait_for_alarm(n4, "the outside primary is stopped");
    eventually("both copies to be complete", || count_sources(&n4.group("db"), SourceStatus::Stopped) == 2);
    n4.ok("group promote db --on n4");
    insert_at_second_site(&shop);
    wait_for_rows_at(&shop, SECOND_ADDRESS);

    let keys = "source = ['10.99.0.4:5432', '10.99.0.5:5432']\nsource_password = { secret = 'replicator' }";
    let text = first_configuration(keys).replace(DATA_DIR, "/var/lib/postgresql/shop-2");
    n1.apply(&text).ok();
    n1.ok("group online db --no-wait");
    shop.wait_for_text("give it a new name and a new `data_directory` in one change");
    n1.apply(&text.replace("shop-2", "shop-3").replace("name = \"postgres\"", "name = \"postgres-3\"")).ok();
    insert_at_second_site(&shop);
    wait_for_standby(&shop, [n1, n2]);
    assert_eq!(shop.query("SELECT 1"), None, "the first site has no primary");

    n4.ok("group offline db");
    eventually("both copies to be complete", || count_sources(&n1.group("db"), SourceStatus::Stopped) == 2);
    n1.ok("group promote db --on n1");
    shop.assert_no_row_is_lost();
    shop.wait_until_protected();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn standby_site_is_cloned_again_on_request_and_takes_over_from_a_lost_site() {
    let Some(shop) = start_sites(test_name!()) else { return };
    let [n1, n2, _, n4, n5, _] = shop.cluster.all();
    let (primary, replica) = shop.wait_until_protected();
    shop.assert_no_row_is_lost();
    wait_for_standby(&shop, [n4, n5]);

    // The second site receives a row that the successor at the first site never sees.
    let sender = "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'";
    let script = format!(
        "kill -STOP {}; psql -Xc 'SET synchronous_commit = local' -c 'CREATE TABLE lost ()'
         until psql -h 10.99.0.4 -Xc 'TABLE lost' && psql -h 10.99.0.5 -Xc 'TABLE lost'; do sleep 0.01; done",
        shop.query(sender).unwrap()
    );
    super::run_as_postgres(primary, &format!("timeout 30 sh -c \"{script}\""));
    primary.power_off();
    shop.assert_no_row_is_lost();
    assert_eq!(shop.query_node(replica, "SELECT to_regclass('lost') IS NULL").as_deref(), Some("t"));
    for node in [n4, n5] {
        let command = format!("group reclone db --on {}", node.name());
        wait_for_alarm(n4, &command);
        n4.ok(&command);
        eventually("the former data", || kept_dirs(node).contains("replaced-1"));
    }
    wait_for_standby(&shop, [n4, n5]);

    [n1, n2].into_iter().filter(|node| node.host().is_up()).for_each(Node::power_off);
    wait_for_alarm(n4, "is unreachable");
    n4.run("group promote db --on n5").refused(&["may have writes that n5 lacks"]);
    n4.ok("group promote db --on n5 --accept-data-loss");
    insert_at_second_site(&shop);
    n4.until("a replica in sync", |status| {
        let instances = status.groups.iter().flat_map(|group| group.replication.iter().flatten());
        instances.filter(|instance| instance.in_sync == Some(true)).count() == 2
    });
    n5.power_off();
    insert_at_second_site(&shop);
    wait_for_rows_at(&shop, SECOND_ADDRESS);
}
