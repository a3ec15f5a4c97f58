//! `examples/container-database` with the real DRBD, on two hosts with their own kernel and a witness.

// needs-packages-full: drbd-utils, e2fsprogs, redis-server, resource-agents

use super::{EXAMPLE_DIR, request, wait_patiently};
use crate::e2e::cluster::Node;
use crate::e2e::failover::online_on;

/// User-mode Linux has one slow CPU, on which Podman and the agent's shell scripts delay the daemon.
const CLUSTER_SECTION: &str = "[cluster]\nname = \"shop\"\nprofile = \"patient\"\n";

/// Follows the instructions of both examples, with a small disk and a software watchdog.
fn prepare(node: Node<'_>) {
    node.configure(&(node.default_config() + "watchdog = \"/dev/watchdog1\"\nwatchdog_timeout = \"15s\"\n"));
    node.sh(&format!(
        "modprobe softdog nowayout=0
         sed -i 's/usage-count .*/usage-count no;/' /etc/drbd.d/global_common.conf
         cp -r {EXAMPLE_DIR}/../drbd /root/drbd; cd /root/drbd
         sed -i 's/10\\.0\\.0\\./10.99.0./; s/c-min-rate/size 32M; &/' data.res
         sh install.sh {}",
        lab::LOCAL_DISK
    ));
    node.sh(&format!("cd {EXAMPLE_DIR}-database; ./install.sh"));
}

fn example() -> String {
    let text = std::fs::read_to_string(format!("{EXAMPLE_DIR}-database/cluster.toml")).unwrap();
    text.replace("10.0.0.100", "10.99.0.200")
        .replace("[cluster]\nname = \"shop\"\n", CLUSTER_SECTION)
        .replace("looks_alive = \"15s\"", "looks_alive = \"60s\"")
        .replace("health_command", "health_interval = \"60s\"\nhealth_timeout = \"18s\"\nhealth_command")
}

#[test]
#[ignore = "cargo xtask test --full"]
fn application_keeps_its_records_through_a_move_and_a_power_failure() {
    let cluster = own_kernels!(2 of 3);
    let [n1, n2, witness] = cluster.all();
    std::thread::scope(|scope| {
        [n1, n2].into_iter().for_each(|node| drop(scope.spawn(move || prepare(node))));
    });
    cluster.form_services(&[n1, n2], Some(witness));
    n1.apply(CLUSTER_SECTION).ok();
    n1.sh("sh /root/drbd/format.sh");
    n1.run_with("secret set db", "passw0rd").ok();
    n1.apply(&example()).ok();
    let is_served_by = |node: Node<'_>| online_on(node, "shop").is_some_and(|owner| owner == node.name());
    let wait_until_protected = || {
        wait_patiently("the group is protected", || {
            let protection = n1.try_group("shop").and_then(|group| group.protection);
            online_on(n1, "shop").is_some()
                && protection.is_some_and(|it| it.state == api::ProtectionState::Protected)
        });
    };
    wait_until_protected();
    let [first, second] = if is_served_by(n1) { [n1, n2] } else { [n2, n1] };
    request(witness, "?put=1").unwrap();

    second.ok(&format!("group move data --to {} --no-wait", second.name()));
    wait_patiently("the group has moved", || is_served_by(second));
    wait_until_protected();
    request(witness, "?put=2").unwrap();

    second.host().kill().unwrap();
    wait_patiently("the group is taken over", || is_served_by(first));
    assert_eq!(request(witness, "").unwrap(), "1\n2\n");
}
