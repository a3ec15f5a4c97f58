//! A rolling OS update with reboots loses no row, and interrupts the database only for a switchover.

use super::{Shop, configuration, kept_dirs};
use crate::e2e::os_update::{COMMAND, has_finished, install_command, reboot_until, runs};
use std::sync::Mutex;

#[test]
#[ignore = "cargo xtask test --full"]
fn two_nodes_and_a_witness_are_updated_with_one_switchover_and_no_lost_row() {
    if !std::path::Path::new("/usr/lib/postgresql").exists() {
        return lab::skip(test_name!(), "PostgreSQL is not installed");
    }
    let shop = Shop { version_key: "", cluster: hosts!(3), instances: 2, acknowledged: Mutex::default() };
    let nodes = [shop.cluster.node(1), shop.cluster.node(2)];
    let Some(()) = shop.cluster.form_under_systemd(&nodes) else { return };
    crate::e2e::witness::add_witness(&shop.cluster);
    nodes[0].apply(&configuration("")).ok();
    shop.create_table();
    let (primary, replica) = shop.wait_until_protected();
    // The command succeeds only while the other node accepts writes, which this node's replica then lacks.
    let write =
        "psql 'host=10.99.0.100 user=postgres' -Xc 'INSERT INTO paid SELECT FROM generate_series(1, 20000)'";
    nodes.iter().for_each(|node| install_command(*node, &format!("{write}; touch /run/reboot-required")));
    let timeline = || shop.query("SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)").unwrap();
    let before = u32::from_str_radix(&timeline(), 16).unwrap();

    shop.write_during(|| {
        nodes[0].ok(&format!("cluster update-os --soak 1s --no-wait -- {COMMAND}"));
        let (_, rebooted) = reboot_until(&nodes, has_finished);
        assert_eq!(rebooted, [replica.name(), primary.name()]);
    });

    shop.wait_until_protected();
    assert_eq!(u32::from_str_radix(&timeline(), 16).unwrap(), before + 1, "{}", nodes[0].ok("events"));
    assert!(shop.query("SELECT count(*) FROM paid").unwrap().parse::<u32>().unwrap() > 40_000);
    for node in nodes {
        assert_eq!(runs(node), 1);
        assert!(node.events_with_id(events::ResourceFailed::ENTRY.id).is_empty());
        assert!(!kept_dirs(node).contains("replaced"), "{} was cloned again", node.name());
    }
}
