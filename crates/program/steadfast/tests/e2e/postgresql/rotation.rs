//! The replication password during a rotation of the cluster's keys.

use super::Shop;
use crate::e2e::cluster::{Node, eventually};
use crate::e2e::rotation::rotate_keys;

const SENDERS: &str = "SELECT string_agg(pid::text, ' ') FROM pg_stat_replication";

fn read_password(node: Node<'_>) -> String {
    node.sh("cut -d : -f 5 /run/steadfast-postgresql/*/pgpass").trim().to_owned()
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replication_continues_with_a_new_password_and_other_sessions_end() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    let (old, sender, outsider) =
        (read_password(replica), shop.query(SENDERS).unwrap(), shop.cluster.node(3));
    let address = primary.host().ipv4(lab::Network::First);
    let psql = |sql: &str| {
        format!("PGPASSWORD={old} psql -h {address} -U steadfast_replication postgres -c '{sql}'")
    };
    outsider.sh(&format!("{} >/dev/null 2>&1 &", psql("SELECT pg_sleep(1000)")));
    let sessions_on_primary = || {
        super::run_as_postgres(
            primary,
            "psql -Atc \"SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'\"",
        )
    };
    eventually("the outside session", || sessions_on_primary() == "1\n");

    shop.write_during(|| drop(rotate_keys(replica)));
    eventually("the outside session to end", || sessions_on_primary() == "0\n");
    assert!(outsider.try_sh(&psql("SELECT 1")).stderr.contains("password authentication failed"));
    assert_ne!(read_password(replica), old);
    assert_eq!(shop.query(SENDERS).unwrap(), sender, "replication was interrupted");

    super::run_as_postgres(primary, &format!("psql -c 'SELECT pg_terminate_backend({sender})'"));
    eventually("the replica to connect again", || {
        shop.query(SENDERS).is_some_and(|new| !new.is_empty() && new != sender)
    });
    shop.wait_until_protected();
    shop.write_during(|| primary.power_off());
}
