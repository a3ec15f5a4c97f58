//! Changes of `settings` and `pg_hba`, and settings that others make.

use super::{Shop, configuration};
use crate::e2e::cluster::eventually;

fn apply_settings(shop: &Shop, settings: &str) {
    shop.cluster.node(1).apply(&configuration(&format!("settings = [{settings}]"))).ok();
}

fn wait_for_setting(shop: &Shop, name: &str, value: &str) {
    eventually(&format!("{name} to be {value} on all nodes"), || {
        shop.instance_nodes()
            .all(|node| shop.query_node(node, &format!("SHOW {name}")).as_deref() == Some(value))
    });
}

fn start_times(shop: &Shop) -> [String; 2] {
    let (primary, replica) = shop.wait_until_protected();
    [primary, replica].map(|node| shop.query_node(node, "SELECT pg_postmaster_start_time()").unwrap())
}

#[test]
#[ignore = "cargo xtask test --full"]
fn settings_are_reloaded_or_rolled_out_replicas_first() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let before = start_times(&shop);
    apply_settings(&shop, "\"work_mem = 9MB\"");
    wait_for_setting(&shop, "work_mem", "9MB");
    assert_eq!(start_times(&shop), before);

    shop.write_during(|| {
        apply_settings(&shop, "\"max_connections = 150\"");
        wait_for_setting(&shop, "max_connections", "150");
    });
    let [primary, replica] = start_times(&shop);
    assert!(before[0] < replica && replica < primary, "{before:?} {replica} {primary}");

    // A standby can lower this only after its primary has.
    apply_settings(&shop, "\"max_connections = 40\"");
    wait_for_setting(&shop, "max_connections", "40");

    // After a stop of the group, the next primary too starts as a standby, and so with the previous value.
    shop.wait_until_protected();
    shop.cluster.node(1).ok("group offline db");
    apply_settings(&shop, "\"max_connections = 30\"");
    shop.cluster.node(1).run("group online db");
    wait_for_setting(&shop, "max_connections", "30");
    shop.assert_no_row_is_lost();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn bad_settings_leave_the_primary_running() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let started = start_times(&shop)[0].clone();
    for (settings, message) in [
        ("\"work_mam = 9MB\"", "unrecognized configuration parameter"),
        ("\"shared_preload_libraries = no_such_library\"", "no_such_library"),
    ] {
        apply_settings(&shop, settings);
        shop.wait_for_text(message);
        assert_eq!(start_times(&shop)[0], started);
    }
    shop.cluster.node(1).apply(&configuration("").replace("trust", "trsut")).ok();
    shop.wait_for_text("invalid authentication method");
    shop.assert_no_row_is_lost();

    apply_settings(&shop, "");
    eventually("the problem to clear", || shop.group_status()["degraded"].is_null());
    assert_eq!(start_times(&shop)[0], started);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn alter_system_cannot_turn_off_synchronous_replication() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let (primary, _) = shop.wait_until_protected();
    shop.query("ALTER SYSTEM SET synchronous_standby_names = ''").unwrap();
    shop.query("SELECT pg_reload_conf()").unwrap();
    primary.wait_for_event(events::ReplicaOutOfSync::ENTRY);
    shop.wait_until_protected();
    assert!(shop.query("SHOW synchronous_standby_names").unwrap().starts_with("FIRST 1"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn apply_validates_a_database_and_waits_for_its_settings() {
    let Some(shop) = Shop::form(test_name!(), 2) else { return };
    let apply = |options: &str, keys: &str| {
        shop.cluster.node(1).run_with(&format!("apply --file - {options}"), &configuration(keys))
    };
    apply("--wait", "").ok();
    shop.query("CREATE TABLE paid ()").expect("the primary accepts writes after the wait");
    apply("", "user = 'postgers'").refused(&["db/postgres would not start on n1", "postgers"]);

    apply("--wait", "settings = ['max_connections = 150']").ok();
    for node in shop.instance_nodes() {
        assert_eq!(shop.query_node(node, "SHOW max_connections").as_deref(), Some("150"), "{}", node.name());
    }
    apply("--rollback-on-failure --timeout 30s", "settings = ['work_mam = 9MB', 'max_connections = 150']")
        .refused(&["unrecognized configuration parameter", "version 2 was restored and is in effect"]);
}
