//! The database returns by itself after the whole cluster was shut down.

use super::{Shop, kept_dirs, power_on};
use crate::e2e::cluster_stop::wait_for_exit;

/// Reboots all hosts, and starts their daemons.
fn reboot_all(shop: &Shop) {
    shop.cluster.nodes().for_each(|node| node.power_off());
    shop.instance_nodes().for_each(power_on);
    if shop.instances == 2 {
        shop.cluster.node(3).host().start().unwrap();
        shop.cluster.node(3).start_witness();
    }
}

fn assert_recovered(shop: &Shop) {
    shop.wait_until_protected();
    shop.assert_no_row_is_lost();
    for node in shop.instance_nodes() {
        assert!(!kept_dirs(node).contains("replaced"), "{} was cloned again", node.name());
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn database_returns_after_cluster_stop_and_after_sigterm_to_all_daemons() {
    for instances in [2, 3] {
        let Some(shop) = Shop::start(test_name!(), instances, "") else { return };
        let (n1, nodes) = (shop.cluster.node(1), shop.cluster.all::<3>());
        shop.write_during(|| {
            n1.ok("cluster stop");
            assert!(shop.instance_nodes().all(|node| shop.query_node(node, "SELECT 1").is_none()));
            n1.ok("cluster start");
        });
        assert_recovered(&shop);

        n1.ok("cluster stop");
        reboot_all(&shop);
        shop.cluster.wait_until_settled(&shop.instance_nodes().collect::<Vec<_>>());
        n1.ok("cluster start");
        assert_recovered(&shop);

        shop.write_during(|| {
            nodes.iter().for_each(|node| node.daemon().terminate().unwrap());
            wait_for_exit(&nodes);
            shop.instance_nodes().for_each(|node| node.start());
            nodes.iter().skip(usize::from(instances)).for_each(|node| node.start_witness());
        });
        assert_recovered(&shop);

        nodes.iter().rev().for_each(|node| node.daemon().terminate().unwrap());
        wait_for_exit(&nodes);
        reboot_all(&shop);
        assert_recovered(&shop);
    }
}
