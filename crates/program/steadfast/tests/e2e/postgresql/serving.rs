//! A primary serves clients, and a replica proves that it could.

// needs-packages: procps

use super::{DATA_DIR, Shop, configuration, for_each_version, run_as_postgres};
use crate::e2e::cluster::{Node, eventually};

const LOCALE_DIR: &str = "/usr/lib/locale/xx_XX.utf8";
const SHORT_TIMEOUT: &str = "service_timeout = '3s'";

fn install_locale(node: Node<'_>) {
    node.sh(&format!("cp -r /usr/lib/locale/C.utf8 {LOCALE_DIR}"));
}

fn wait_for_primary(shop: &Shop, node: Node<'_>) {
    eventually(&format!("{} to be the primary", node.name()), || {
        shop.query_node(node, "SELECT pg_is_in_recovery()").as_deref() == Some("f")
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn database_that_refuses_clients_is_reported_on_a_replica_and_fails_over_once() {
    for_each_version(test_name!(), |shop| {
        let (first, second) = shop.start_database(SHORT_TIMEOUT);
        install_locale(first);
        shop.query("CREATE DATABASE shop LOCALE 'xx_XX.utf8' TEMPLATE template0").unwrap();
        let refusal = |node: Node<'_>| format!("on {}, database shop accepts no connections", node.name());
        shop.wait_for_text(&refusal(second));
        shop.wait_for_text("unprotected");
        first.run(&format!("group move db --to {}", second.name())).refused(&["accepts no connections"]);

        install_locale(second);
        shop.wait_until_text_is_gone("accepts no connections");
        shop.write_during(|| {
            first.sh(&format!("rm -r {LOCALE_DIR}"));
            wait_for_primary(shop, second);
        });
        install_locale(first);
        shop.wait_until_protected();
        second.sh(&format!("rm -r {LOCALE_DIR}"));
        shop.wait_for_text(&refusal(second));
        // The probe fails every 2 s, so this spans several timeouts.
        let count_failures = || second.ok("logs db --lines 999").matches("locale is incompatible").count();
        let before = count_failures();
        eventually("more failed probes", || count_failures() >= before + 4);
        assert_eq!(shop.wait_until_protected().0.name(), second.name());
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn replica_takes_over_from_a_primary_whose_crash_recovery_is_slow() {
    for_each_version(test_name!(), |shop| {
        let (primary, replica) = shop.start_database(SHORT_TIMEOUT);
        shop.write_during(|| {
            // The recovery begins by opening this file, and a pipe blocks that.
            run_as_postgres(primary, &format!("mkfifo {DATA_DIR}/backup_label"));
            primary.sh("pkill -KILL -f '^postgres: .*walwriter'");
            wait_for_primary(shop, replica);
        });
        assert!(primary.ok("events").contains("the server refuses connections"));
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn locked_catalog_raises_an_alarm_and_denied_access_is_no_failure() {
    for_each_version(test_name!(), |shop| {
        let (primary, _) = shop.start_database(SHORT_TIMEOUT);
        for bad in ["service_timeout = '1s'", "service_timeout = '2h'", "service_timeout = 'soon'"] {
            primary.apply(&configuration(bad)).refused(&["service_timeout"]);
        }
        for sql in [
            "CREATE DATABASE shop",
            "CREATE DATABASE private",
            "REVOKE CONNECT ON DATABASE private FROM public",
        ] {
            shop.query(sql).unwrap();
        }
        shop.apply_on(primary, &format!("{SHORT_TIMEOUT}\nsettings = ['log_connections = on']"));
        run_as_postgres(
            primary,
            &format!("sed -i '1i local private all scram-sha-256' {DATA_DIR}/pg_hba.conf"),
        );
        shop.open_session(primary, "\\c shop\nBEGIN; LOCK pg_class");
        shop.wait_for_text("a new connection to database shop does not complete");
        let probes = "SELECT count(*) FROM pg_locks WHERE NOT granted AND pid NOT IN \
                      (SELECT pid FROM pg_stat_activity WHERE backend_type = 'autovacuum worker')";
        assert_eq!(shop.query(probes).as_deref(), Some("1"));
        shop.query(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'opened'",
        )
        .unwrap();
        shop.wait_until_text_is_gone("does not complete");
        assert_eq!(shop.wait_until_protected().0.name(), primary.name());
        assert!(!primary.ok("events").contains("accepts no connections"));

        // The SQLSTATE of this error is that of a denial.
        let oid = shop.query("SELECT oid FROM pg_database WHERE datname = 'shop'").unwrap();
        let replica = shop.wait_until_protected().1;
        replica.sh(&format!("chown root {DATA_DIR}/base/{oid}/PG_VERSION"));
        shop.wait_for_text("database shop accepts no connections");
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn server_that_returns_to_earlier_settings_keeps_the_new_access_rules() {
    for_each_version(test_name!(), |shop| {
        let (first, second) = shop.start_database("");
        shop.query("CREATE ROLE intern LOGIN").unwrap();
        let can_log_in = |node: Node<'_>| {
            node.try_sh("psql -X -h 10.99.0.100 -U intern postgres -c SELECT").code == Some(0)
        };
        assert!(can_log_in(first));
        for node in [first, second] {
            node.sh("cp /run/steadfast-postgresql/*/server.pem /srv; chown postgres /srv/server.pem");
        }
        let text = configuration(&format!(
            "{}\nsettings = ['ssl_cert_file = /srv/server.pem', 'ssl_key_file = /srv/server.pem']",
            shop.version_key
        ));
        let text = text.replace("pg_hba = [", "pg_hba = [\"host all intern all reject\", ");
        first.run_with("apply --file - --wait", &text).ok();
        let is_saved = format!("grep -q server.pem {DATA_DIR}/steadfast-settings.conf");
        eventually("the new rule", || !can_log_in(first) && first.try_sh(&is_saved).code == Some(0));
        first.sh("chmod 644 /srv/server.pem");
        for target in [second, first] {
            shop.wait_until_protected();
            eventually("the move", || {
                first.run(&format!("group move db --to {}", target.name())).code == Some(0)
            });
        }
        shop.wait_for_text("keeps its previous `settings`, because");
        shop.assert_no_row_is_lost();
        assert!(!can_log_in(second));
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn access_file_of_an_adopted_database_is_used_and_compared_with_that_of_the_replica() {
    for_each_version(test_name!(), |shop| {
        let [n1, n2, _] = shop.cluster.all();
        run_as_postgres(
            n1,
            &format!(
                "initdb --no-sync -D {DATA_DIR}; echo \"hba_file = '/srv/hba.conf'\" >>{DATA_DIR}/postgresql.conf"
            ),
        );
        n1.write_file("/srv/hba.conf", "local all all peer\nhost all all 192.0.2.0/24 reject\n");
        n2.write_file("/srv/hba.conf", "local all all peer\n");
        shop.start_database("");
        let count_rules = |node| {
            shop.query_node(node, "SELECT count(*) FROM pg_hba_file_rules WHERE address = '192.0.2.0'")
        };
        assert_eq!([n1, n2].map(|node| count_rules(node).unwrap()), ["1", "0"]);
        shop.wait_for_text("/srv/hba.conf differs from that on n1");
        n2.sh("echo 'host  all all 192.0.2.0/24 reject # the same' >>/srv/hba.conf");
        shop.wait_until_text_is_gone("differs from that");
    });
}
