//! A volume beside other groups, and the checks of its standby.

// needs-packages-full: haproxy, postgresql

use super::*;

const OTHER_GROUPS: &str = r#"
[[group]]
name = "proxy"
preferred_owners = ["n1"]
resource = [{ name = "haproxy", type = "systemd:haproxy" }]

[[group]]
name = "db"
preferred_owners = ["n1"]
resource = [{ name = "postgres", type = "postgresql", data_directory = "/var/lib/postgresql/shop" }]
"#;

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_lets_haproxy_and_postgresql_fail_over_without_a_watchdog() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = start_pair(&cluster);
    n1.apply(&format!("{CONFIGURATION}{OTHER_GROUPS}")).ok();
    wait_until_green(n1);
    let query = |sql: &str| format!("cd /; runuser -u postgres -- psql -Atc '{sql}'");
    n1.sh(&format!("systemctl is-active haproxy; {}", query("CREATE TABLE t AS SELECT 1")));
    n1.host().kill().unwrap();
    wait_until_serving(n2);
    let take_over = format!("systemctl is-active haproxy || exit; {}", query("INSERT INTO t SELECT 2"));
    wait_for_status(n2, "the other groups serve", |_| {
        n2.sh(&format!("({take_over}) || true")).contains("active\nINSERT")
    });
    assert_eq!(n2.sh("systemctl is-active haproxy") + &n2.sh(&query("TABLE t")), "active\n1\n2\n");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_standby_is_compared_with_the_owner_and_daemon_restarts_lose_nothing() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2] = form_pair(&cluster);
    n1.sh("mkdir /srv/data; touch /srv/data/records /etc/writer.conf");
    n1.apply(
        &CONFIGURATION.replace("cd /srv/data;", "exec 3</etc/writer.conf 4</srv/data/records; cd /srv/data;"),
    )
    .ok();
    wait_for_alarm(n1, "/etc/writer.conf");
    n2.sh("touch /etc/writer.conf");
    wait_until_green(n1);

    let generation = n1.group("app").generation;
    for command in ["systemctl restart steadfast", "systemctl kill --kill-whom=main --signal=KILL steadfast"]
    {
        n2.sh(command);
        wait_for_status(n2, "the daemon is back", |status| is_serving(status, n1));
        read_acknowledged(n1);
        wait_until_green(n1);
    }
    assert_eq!(n1.group("app").generation, generation);
    n1.sh("systemctl stop steadfast");
    wait_until_serving(n2);
    assert_records(n2, &n1.sh("systemctl start steadfast; cat /run/acknowledged"));
    wait_until_green(n2);
}
