//! Changes of `settings` and `pg_hba`, and settings that others make.

use super::{Shop, configuration, for_each_version};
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
#[ignore = "cargo xtask test"]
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
        ("\"ssl_cert_file = /absent.crt\"", "cannot read /absent.crt"),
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
fn unreadable_pg_hba_conf_keeps_the_rules_of_a_running_server_and_fails_a_start() {
    let Some(shop) = Shop::start(test_name!(), 2, "") else { return };
    let (primary, replica) = shop.wait_until_protected();
    let file = format!("{}/pg_hba.conf", super::DATA_DIR);
    let has_rule = || {
        let sql = "SELECT count(*) FROM pg_hba_file_rules WHERE database = '{reports}'";
        shop.query_node(replica, sql).as_deref() == Some("1")
    };
    replica.sh(&format!("echo 'host reports all 192.0.2.0/24 reject' >>{file}"));
    eventually("the rule to be installed", has_rule);
    let problem = format!("cannot read {file}");
    let remedy = format!("chown postgres {file}; chmod u+r {file}");

    replica.sh(&format!("chown root: {file}; chmod 640 {file}"));
    shop.wait_for_text(&problem);
    shop.wait_for_text(&remedy);
    assert!(has_rule());
    replica.sh(&remedy);
    shop.wait_until_text_is_gone(&problem);

    primary.ok("group offline db");
    eventually("the replica to stop", || shop.query_node(replica, "SELECT 1").is_none());
    replica.sh(&format!("chown root: {file}"));
    primary.run("group online db");
    eventually("the cause to be reported", || primary.run("status").stdout.contains(&problem));
    assert_eq!(shop.query_node(replica, "SELECT 1"), None);
    replica.sh(&remedy);
    shop.wait_until_protected();
    assert!(has_rule());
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
fn settings_that_are_too_low_for_replication_are_raised() {
    for_each_version(test_name!(), |shop| {
        let (primary, _) = shop.start_database("");
        primary
            .apply(&configuration("settings = ['max_wal_senders = 0']"))
            .refused(&["would break replication"]);
        for node in shop.instance_nodes() {
            shop.query_node(node, "ALTER SYSTEM SET max_wal_senders = 0").unwrap();
            let lines = "max_replication_slots = 1\\nwal_level = minimal\\n";
            node.sh(&format!("printf '{lines}' >>{}/postgresql.conf", super::DATA_DIR));
        }
        primary.ok("resource restart db/postgres");
        let sql = "SELECT string_agg(setting, ' ' ORDER BY name) FROM pg_settings \
                   WHERE name IN ('max_replication_slots', 'max_wal_senders', 'wal_level')";
        eventually("the minimums", || shop.query(sql).as_deref() == Some("2 3 replica"));
        shop.apply_on(primary, "settings = ['max_replication_slots = 7']");
        wait_for_setting(shop, "max_replication_slots", "7");
        shop.wait_until_protected();
        super::failover::lose_primary_with_unreplicated_wal(shop, primary);
        super::power_on(primary);
        shop.wait_until_protected();
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn password_of_the_replication_role_is_neither_logged_nor_in_pg_stat_statements() {
    for_each_version(test_name!(), |shop| {
        let (primary, _) = shop.start_database(
            "settings = ['shared_preload_libraries = pg_stat_statements', 'log_statement = all', \
             'log_min_duration_statement = 0', 'log_min_duration_sample = 0', 'log_transaction_sample_rate = 1']",
        );
        shop.query("CREATE EXTENSION pg_stat_statements").unwrap();
        shop.query("ALTER ROLE steadfast_replication NOLOGIN").unwrap();
        let can_login = "SELECT rolcanlogin FROM pg_roles WHERE rolname = 'steadfast_replication'";
        eventually("the repair of the role", || shop.query(can_login).as_deref() == Some("t"));
        let statements = shop.query("SELECT query FROM pg_stat_statements").unwrap();
        for text in [statements, primary.sh("cat /run/steadfast/*/log/db+postgres*")] {
            assert!(text.contains("NOLOGIN") && !text.contains("SCRAM-SHA-256"), "{text}");
        }
    });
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

    // Only the replica tries this setting, and the primary waits for it.
    let rejected = apply("--wait --json", "settings = ['shared_preload_libraries = absent']");
    let wait = &serde_json::from_str::<serde_json::Value>(&rejected.stdout).unwrap()["wait"];
    assert!(wait["state"] == "failed" && wait.to_string().contains("keeps its previous"), "{wait}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn requested_restart_takes_the_replicas_first_and_waits_for_maintenance_mode() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("");
        let restart = || {
            let before = start_times(shop);
            primary.ok("resource restart db/postgres");
            before
        };
        let assert_restarted = |before: [String; 2]| {
            eventually("the restart of the primary", || {
                shop.query("SELECT pg_postmaster_start_time()").is_some_and(|time| time != before[0])
            });
            let [of_primary, of_replica] = start_times(shop);
            assert!(
                before[1] < of_replica && of_replica < of_primary,
                "{before:?} {of_replica} {of_primary}"
            );
            assert_eq!(shop.wait_until_protected().0.name(), primary.name());
            shop.wait_until_text_is_gone("restart");
        };
        shop.write_during(|| assert_restarted(restart()));
        replica.wait_for_event(events::RollingRestartRequested::ENTRY);

        primary.ok("maintenance on db");
        let before = restart();
        shop.wait_for_text("the requested restart waits for the end of maintenance mode");
        assert_eq!(start_times(shop), before);
        primary.ok("maintenance off db");
        assert_restarted(before);
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn apply_knows_which_settings_need_a_restart() {
    for_each_version(test_name!(), |shop| {
        shop.start_database("");
        let sql =
            "SELECT name, context = 'postmaster' FROM pg_settings WHERE category <> 'Developer Options'";
        for row in shop.query(sql).unwrap().lines() {
            let (name, needs_restart) = row.split_once('|').unwrap();
            let Ok(setting) = format!("{name} = replica").parse::<model::desired::PostgresqlSetting>() else {
                continue;
            };
            // Version 18 has replaced it with `autovacuum_worker_slots`.
            if name != "autovacuum_max_workers" {
                assert_eq!(setting.needs_restart(), needs_restart == "t", "{name}");
            }
        }
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn replication_is_encrypted_unless_tls_is_turned_off() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("");
        let wait_for_tls = |expected: &str| {
            eventually(&format!("TLS to be {expected}"), || {
                let used = shop.query("SELECT ssl FROM pg_stat_ssl JOIN pg_stat_replication USING (pid)");
                let required = "SELECT current_setting('primary_conninfo') LIKE '%channel_binding=require%'";
                [used, shop.query_node(replica, required)].iter().all(|it| it.as_deref() == Some(expected))
            });
        };
        wait_for_tls("t");
        shop.apply_on(primary, "settings = ['ssl = off']");
        wait_for_tls("f");

        // The administrator's own certificate takes precedence, and no authority has to know it.
        for node in shop.instance_nodes() {
            let script = "/usr/bin/openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=own -keyout /tmp/own.key -out /tmp/own.crt 2>&1
                mkdir -p /var/lib/postgresql/.postgresql; cp /etc/ssl/certs/ca-certificates.crt /var/lib/postgresql/.postgresql/root.crt";
            super::run_as_postgres(node, script);
        }
        shop.apply_on(primary, "settings = ['ssl_cert_file = /tmp/own.crt', 'ssl_key_file = /tmp/own.key']");
        wait_for_tls("t");
        assert_eq!(shop.query("SHOW ssl_cert_file").as_deref(), Some("/tmp/own.crt"));
        shop.write_during(|| primary.power_off());
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn server_starts_although_it_has_reloaded_a_setting_that_prevents_a_start() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database("");
        let wait_for_file = |name: &str, text: &str| {
            let script = format!("grep -q '{text}' {}/steadfast-settings.{name}", super::DATA_DIR);
            eventually(name, || shop.instance_nodes().all(|node| node.try_sh(&script).code == Some(0)));
        };
        shop.apply_on(primary, "settings = ['ssl_cert_file = /etc/passwd']");
        wait_for_file("conf", "passwd");
        shop.write_during(|| drop(primary.ok(&format!("group move db --to {}", replica.name()))));
        shop.wait_for_text("keeps its previous `settings`");
        shop.wait_until_protected();

        // A correction is tried at once, even if the server does not start with any earlier settings.
        primary.stop();
        primary
            .sh(&format!("echo 'shared_preload_libraries = absent' >>{}/postgresql.conf", super::DATA_DIR));
        primary.start();
        shop.wait_for_text("the server does not start");
        shop.apply_on(replica, "settings = ['shared_preload_libraries =']");
        shop.wait_until_protected();
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn idle_database_completes_a_rolling_restart_and_a_trailing_slash_causes_none() {
    let Some(shop) = Shop::form(test_name!(), 3) else { return };
    let apply = |keys: &str| {
        let text = configuration(keys).replace("postgresql/shop", "postgresql/shop/");
        shop.cluster.node(1).run_with("apply --file - --wait", &text).ok()
    };
    let start_times = || -> Vec<_> {
        shop.instance_nodes().map(|node| shop.query_node(node, "SELECT pg_postmaster_start_time()")).collect()
    };
    apply("");
    let (primary, _) = shop.wait_until_protected();
    let before = start_times();
    apply("settings = ['work_mem = 9MB']");
    wait_for_setting(&shop, "work_mem", "9MB");
    assert_eq!(start_times(), before);
    primary.ok("resource restart db/postgres");
    eventually("all restarts", || {
        start_times().iter().zip(&before).all(|(now, before)| now.is_some() && now != before)
    });
}
