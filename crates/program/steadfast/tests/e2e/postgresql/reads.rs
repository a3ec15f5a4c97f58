//! An address for reads, with `reads_from`.

use super::{Shop, configuration, power_on};
use crate::e2e::cluster::{Node, eventually};

const READ_ADDRESS: &str = include_str!("../../../../../../examples/postgresql/read-address.toml");

fn start(test: &str, instances: u8) -> Option<Shop> {
    let shop = Shop::form(test, instances)?;
    shop.cluster.node(1).apply(&(configuration("") + &READ_ADDRESS.replace("10.0.0.", "10.99.0."))).ok();
    shop.create_table();
    Some(shop)
}

/// Waits until `node` serves the address, in this role and with every acknowledged row.
fn wait_for_reads_on(shop: &Shop, node: Node<'_>, is_replica: bool) {
    shop.assert_no_row_is_lost();
    let last = shop.acknowledged.lock().unwrap().last().cloned().unwrap();
    let sql = format!("SELECT pg_is_in_recovery() = {is_replica} FROM paid WHERE token = '{last}'");
    eventually(&format!("reads on {}", node.name()), || {
        node.try_group("db-read").is_some_and(|group| group.owners == [node.name()])
            && shop.query_at("10.99.0.101", &sql).as_deref() == Some("t")
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn read_address_follows_the_in_sync_replica_or_else_the_primary() {
    let Some(shop) = start(test_name!(), 2) else { return };
    let (first, second) = shop.wait_until_protected();
    wait_for_reads_on(&shop, second, true);
    second.power_off();
    wait_for_reads_on(&shop, first, false);
    power_on(second);
    wait_for_reads_on(&shop, second, true);
    first.ok(&format!("group move db --to {}", second.name()));
    wait_for_reads_on(&shop, first, true);
    second.power_off();
    wait_for_reads_on(&shop, first, false);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn read_address_leaves_a_replica_that_falls_behind_and_stays_through_a_daemon_restart() {
    let Some(shop) = start(test_name!(), 3) else { return };
    let (primary, member) = shop.wait_until_protected();
    let spare =
        shop.instance_nodes().find(|it| ![primary.name(), member.name()].contains(&it.name())).unwrap();
    wait_for_reads_on(&shop, member, true);
    primary.run(&format!("group move db-read --to {}", spare.name())).refused(&["running and in sync"]);

    shop.query_node(member, "SELECT pg_wal_replay_pause()").unwrap();
    wait_for_reads_on(&shop, primary, false);
    shop.query_node(member, "SELECT pg_wal_replay_resume()").unwrap();
    wait_for_reads_on(&shop, member, true);

    // The client may run on this host, so the virtual IPs stay reachable.
    member.sh("nft add table inet t; nft add chain inet t in '{ type filter hook input priority 0; }'
               nft add rule inet t in tcp sport 5432 ip saddr != '{ 10.99.0.100, 10.99.0.101 }' drop");
    wait_for_reads_on(&shop, spare, true);
    member.sh("nft delete table inet t");
    shop.wait_until_protected();

    let generation = spare.group("db-read").generation;
    member.stop();
    member.start();
    shop.wait_until_protected();
    wait_for_reads_on(&shop, spare, true);
    assert_eq!(spare.group("db-read").generation, generation);

    primary.ok("group offline db");
    primary.until("the address to stop", |status| status.groups.iter().all(|group| group.owners.is_empty()));
    primary.ok("group online db");
    wait_for_reads_on(&shop, shop.wait_until_protected().1, true);
}
