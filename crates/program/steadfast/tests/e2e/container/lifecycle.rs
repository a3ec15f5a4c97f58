//! Starting, adopting, recovering and removing containers.

use super::{
    CONTAINER, NETAVARK, configuration, containers, has_cni_or_skip, install, prepare, request,
    select_backend, sh, wait_patiently, wait_until_gated, wrap_program,
};
use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::watchdog::signal;

const SERVICE: &str = r#"
command = ["sh", "-c", "echo started; trap 'echo stopped >/data/signal; exit' TERM; httpd -f -p 8080 -h /www & wait $!"]
ports = ["8080:8080"]
volumes = ["/srv/data:/data"]
environment = ["PLAIN= a=$b ", { name = "TOKEN", secret = "token" }, { name = "KEY", secret = "key" }]
health_command = ["sh", "-c", "! test -e /sick"]
health_interval = "1s"
health_timeout = "20s"
health_failures = 2
"#;

/// The example's service, whose records need not survive a failover.
pub(super) const STATELESS: &str =
    "ports = [\"8080:8080\"]\nvolumes = [\"/srv/data:/data\"]\nstay_with_volumes = false";

/// Waits until another container than `previous` serves clients on `node`, and returns its ID.
pub(super) fn wait_for_replacement(node: Node<'_>, client: Node<'_>, previous: &str) -> String {
    wait_for("a new container serves", || {
        let id = Some(containers(node)).filter(|id| !id.is_empty() && id != previous)?;
        request(client, "").and(online_on(node, "web")).map(|_| id)
    })
}

/// The rules that forward port 8080: one for each container, with CNI and with both drivers of netavark.
fn port_rules(node: Node<'_>) -> String {
    let pattern = "--dports 8080|^-A NETAVARK-DN.*--dport 8080 -j DNAT|dport 8080 dnat";
    sh(node, &format!("(iptables -t nat -S; nft list table inet netavark) | grep -E -e '{pattern}' || true"))
}

fn assert_nothing_left(node: Node<'_>) {
    eventually("the container is removed", || containers(node).is_empty());
    assert_eq!(port_rules(node), "");
    // A standby may be drilling the container.
    let outside_drills = "for pid in $(pgrep -x 'conmon|httpd' -r R,S,D); do grep -s '^0::' /proc/$pid/cgroup; done \
                          | grep -v steadfast-drill || true";
    assert_eq!(sh(node, outside_drills), "");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn container_is_configured_adopted_and_recovered() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, client] = cluster.all();
    prepare(&[n1, n2]);
    n1.run_with("secret set token", "t0ken-value").ok();
    n1.run_with("secret set key", "line-one\nline-two").ok();
    n1.apply(&configuration(SERVICE)).ok();
    let first = wait_for_replacement(n2, client, "");
    request(client, "?put=7").unwrap();
    assert_eq!(request(client, "").unwrap(), "7\n");
    assert_eq!(request(client, "?put=x"), None);
    let variables = sh(n2, &format!("podman exec {CONTAINER} sh -c 'echo \"[$PLAIN][$TOKEN][$KEY]\"'"));
    assert_eq!(variables, "[ a=$b ][t0ken-value][line-one\nline-two]");
    let arguments = sh(n2, "cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\\0' ' '");
    assert!(arguments.contains("conmon") && !arguments.contains("t0ken") && !arguments.contains("line-one"));
    assert!(n1.ok("logs web/app").contains("started"));

    signal(n2, "KILL", &["monitor"]);
    n2.wait_for_event(events::MonitorReplaced::ENTRY);
    wait_until_group_on(n2, "web", "n2");
    assert_eq!(containers(n2), first, "the new monitor must adopt the container");

    sh(n2, &format!("podman exec {CONTAINER} sh -c ': >/sick'"));
    let second = wait_for_replacement(n2, client, &first);
    assert!(n2.events("").iter().any(|event| event.text.contains("`health_command` failed")));
    sh(n2, "pkill -KILL -x httpd");
    let third = wait_for_replacement(n2, client, &second);
    sh(n2, "pkill -KILL -x conmon");
    wait_for_replacement(n2, client, &third);

    sh(n2, "rm -f /srv/data/signal");
    n1.ok("group offline web");
    assert_eq!(n2.read_file("/srv/data/signal"), b"stopped\n", "the stop must be graceful");
    assert_nothing_left(n2);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn container_stays_with_local_volumes_unless_configured_otherwise() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, client] = cluster.all();
    prepare(&[n1, n2]);
    let local = configuration(&STATELESS.replace("false", "true"));
    n1.write_file("/root/next.toml", &local);
    eventually("apply prints the hint", || {
        n1.run("apply --dry-run -f /root/next.toml").stderr.contains("steadfast group move web --to NODE")
    });
    n1.apply(&local).ok();
    let first = wait_for_replacement(n2, client, "");
    request(client, "?put=1").unwrap();
    let explained = n1.ok("explain web");
    assert!(
        explained.contains("on a local disk of n2") && explained.contains("stay_with_volumes"),
        "{explained}"
    );
    n1.run("group move web").refused(&["its volumes are on the local disk of n2"]);

    n2.host().kill().unwrap();
    n1.until("the group waits for n2", |status| status.groups[0].reason.contains("data, which is on n2"));
    assert_eq!(containers(n1), "");
    n2.host().start().unwrap();
    n2.start();
    wait_for_replacement(n2, client, &first);
    assert_eq!(request(client, "").unwrap(), "1\n");

    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.apply(&configuration(STATELESS)).ok();
    wait_until_gated(n1);
    wait_until_group_on(n1, "web", "n2");
    n2.host().kill().unwrap();
    wait_for_replacement(n1, client, "");
    n2.host().start().unwrap();
    n2.start();
    assert_nothing_left(n2);
}

/// Kills Podman while `program` hangs, after it has forwarded the port. `script` replaces the program.
fn interrupt_start(cluster: &Cluster, backend: &str, program: &str, script: &str) {
    let [n1, n2, _, client] = cluster.all();
    select_backend(n2, backend);
    prepare(&[n1, n2]);
    wrap_program(n2, program, script);
    n1.apply(&configuration(STATELESS).replace("\"n1\", ", "")).ok();
    eventually("Podman hangs", || sh(n2, "ls /root").contains("hung"));
    let rules = port_rules(n2);
    assert_eq!(rules.lines().count(), 1, "{rules}");
    n2.sh("pkill -KILL -f '^/usr/bin/podman run'");
    wait_for_replacement(n2, client, "");
    let rules = port_rules(n2);
    assert_eq!(rules.lines().count(), 1, "{rules}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn interrupted_start_does_not_divert_the_ports_of_the_next_container() {
    let script =
        "$real \"$@\" || exit; case $* in *setup*) ! mkdir /root/hung 2>/dev/null || sleep 1000; esac";
    interrupt_start(&formed!(3 of 4), "netavark", NETAVARK, script);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn interrupted_start_leaves_no_rules_of_cni() {
    let cluster = formed!(3 of 4);
    if has_cni_or_skip(test_name!(), cluster.node(1)) {
        // `tuning` is the last CNI plug-in.
        let script = "[ $CNI_COMMAND = ADD ] && mkdir /root/hung 2>/dev/null && sleep 1000; exec $real";
        interrupt_start(&cluster, "cni", "/usr/lib/cni/tuning", script);
    }
}

/// A failed start kills the whole cgroup, so conmon cannot record the exit of the container.
#[test]
#[ignore = "cargo xtask test --full"]
fn container_that_was_killed_with_its_conmon_is_removed_by_the_first_stop() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, client] = cluster.all();
    prepare(&[n1, n2]);
    n1.apply(&configuration(STATELESS)).ok();
    let first = wait_for_replacement(n2, client, "");
    n2.sh("echo 1 >/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/$(podman ps --format '{{.Pid}}')/cgroup)/cgroup.kill");
    wait_for_replacement(n2, client, &first);
    let events = n2.events("");
    assert!(!events.iter().any(|event| event.text.contains("podman rm")), "{events:#?}");
}

/// On n1, Podman runs with the distribution's settings: overlay storage, the systemd cgroup manager and the journal.
#[test]
#[ignore = "cargo xtask test --full"]
fn container_survives_a_daemon_restart_and_is_removed_after_a_power_failure() {
    let cluster = own_kernels!(1 of 4);
    let [n1, n2, n3, client] = cluster.all();
    let disk = lab::LOCAL_DISK;
    let mount = format!(
        "rm -f /etc/containers/storage.conf; mkdir -p /var/lib/containers; mount {disk} /var/lib/containers"
    );
    n1.sh(&format!("mkfs.ext4 -q {disk}; {mount}"));
    install(&[n1, n2]);
    n1.sh("test -d /var/lib/containers/storage/overlay-images");
    cluster.form_services(&[n1], None);
    n1.sh("systemctl disable steadfast");
    // n1 can write to the lab's shared storage, which the container does not use.
    let parameters = format!("{STATELESS}\nexclusive = \"gate\"\nonline_within = \"10m\"");
    n1.apply(&configuration(&parameters).replace("[\"n2\"]", "[\"n1\"]")).ok();
    for node in [n2, n3] {
        node.start();
        node.join(n1);
    }
    let wait_until_served_by = |owner: &str| {
        let is_served =
            || online_on(n3, "web").is_some_and(|node| node == owner) && request(client, "").is_some();
        wait_patiently(&format!("{owner} serves"), is_served);
    };
    wait_until_served_by("n1");
    let first = containers(n1);

    n3.ok("maintenance on web");
    n1.sh("systemctl restart steadfast");
    wait_patiently("the daemon responds", || n1.run("maintenance off web").code == Some(0));
    wait_until_served_by("n1");
    assert_eq!(containers(n1), first, "the new daemon must adopt the container");

    n1.sh("sync");
    n1.host().kill().unwrap();
    wait_until_served_by("n2");
    n1.host().start().unwrap();
    let is_stored =
        || sh(n1, "cat /var/lib/containers/storage/overlay-containers/*containers.json").contains(&first);
    n1.sh(&mount);
    assert!(is_stored());
    n1.sh("systemctl start steadfast");
    wait_patiently("the dead container is removed", || !is_stored());
    wait_patiently("the move is accepted", || n3.run("group move web --to n1 --no-wait").code == Some(0));
    wait_until_served_by("n1");
    assert_nothing_left(n2);
}
