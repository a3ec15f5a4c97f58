//! Shared memory, capabilities and limits.

use super::{CONTAINER, configuration, containers, install, prepare, request, sh, wait_patiently};
use crate::e2e::cluster::Node;
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::watchdog::signal;

/// The limit of core files is above the hard limit of a drill.
const OPTIONS: &str = r#"
shm_size = "200MiB"
cap_drop = ["ALL"]
cap_add = ["IPC_LOCK", "cap_chown"]
ulimits = ["nofile=512:1024", "nproc=1000", "core=4096:unlimited"]
"#;

fn read_in_container(node: Node<'_>, path: &str) -> String {
    let text = sh(node, &format!("podman exec {CONTAINER} cat {path}"));
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "cargo xtask test --full"]
fn options_apply_to_the_container_and_pass_a_drill() {
    let cluster = formed!(3);
    let [n1, n2, _] = cluster.all();
    prepare(&[n1, n2]);
    n1.apply(&configuration(OPTIONS)).ok();
    wait_until_group_on(n1, "web", "n2");
    let found = read_in_container(n2, "/proc/1/status /proc/1/limits /proc/mounts");
    for expected in
        ["CapBnd: 0000000000004001", "open files 512 1024", "core file size 4096 unlimited", "size=204800k"]
    {
        assert!(found.contains(expected), "{expected}: {found}");
    }
    assert!(n1.ok("drill web --node n1").contains("passed"));

    // Hosts that are made of namespaces have no cgroup controllers.
    let running = containers(n2);
    n1.apply(&configuration("memory_limit = \"1GiB\""))
        .refused(&["`memory_limit` requires the cgroup v2 controller `memory`"]);
    assert_eq!(containers(n2), running);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn busy_container_is_throttled_to_its_cpus() {
    let cluster = own_kernels!(1 of 1);
    let [n1] = cluster.all();
    install(&[n1]);
    n1.host().enable_cpu_controller();
    n1.host().reboot_with(lab::Init::OwnKernel).unwrap();
    cluster.form_services(&[n1], None);
    let parameters = "cpus = \"0.2\"\nexclusive = \"gate\"\nonline_within = \"10m\"\n\
        command = [\"sh\", \"-c\", \"while :; do :; done\"]";
    n1.apply(&configuration(parameters).replace("[\"n2\"]", "[\"n1\"]").replace(", \"n2\"", "")).ok();
    wait_patiently("the container runs", || online_on(n1, "web").is_some());
    let cgroup =
        sh(n1, "echo /sys/fs/cgroup$(sed -n 's/^0:://p' /proc/$(podman ps --format '{{.Pid}}')/cgroup)");
    let read = || {
        let stat = sh(n1, &format!("cat {cgroup}/cpu.stat"));
        let value =
            |key| stat.lines().find_map(|line| line.strip_prefix(key)).unwrap().parse::<u64>().unwrap();
        ["usage_usec ", "nr_periods ", "nr_throttled "].map(value)
    };
    let before = read();
    wait_patiently("the container is throttled", || read()[2] >= before[2] + 50);
    let after = read();
    // The quota is 20 ms in each period. The kernel overruns it by up to a tick, and deducts that in the next period.
    let usage_per_period_us = (after[0] - before[0]) / (after[1] - before[1]);
    assert!(usage_per_period_us < 25_000, "{before:?}, then {after:?}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn limits_are_enforced_behind_the_gate_and_survive_a_daemon_restart() {
    let cluster = own_kernels!(1 of 2);
    let [n1, client] = cluster.all();
    install(&[n1]);
    cluster.form_services(&[n1], None);
    let apply = |limits: &str| {
        // n1 can write to the lab's shared storage, which the container does not use.
        let parameters =
            format!("ports = [\"8080:8080\"]\nexclusive = \"gate\"\nonline_within = \"10m\"\n{limits}");
        n1.apply(&configuration(&parameters).replace("[\"n2\"]", "[\"n1\"]").replace(", \"n2\"", "")).ok();
    };
    let wait_for_replacement = |previous: &str| {
        let is_served = || online_on(n1, "web").is_some() && request(client, "").is_some();
        wait_patiently("a new container serves", || is_served() && containers(n1) != previous && is_served());
        containers(n1)
    };
    apply("");
    let unlimited = wait_for_replacement("");
    apply("memory_limit = \"128MiB\"\npids_limit = 200\nulimits = [\"msgqueue=unlimited\"]");
    let limited = wait_for_replacement(&unlimited);
    let cgroup = "/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/$(podman ps --format '{{.Pid}}')/cgroup)";
    let cgroup = sh(n1, &format!("echo {cgroup}"));
    let read_limits = || sh(n1, &format!("cd {cgroup}; cat memory.max pids.max"));
    assert_eq!(read_limits(), "134217728\n200");
    assert!(n1.ok("drill web --node n1").contains("passed"));

    n1.ok("maintenance on web");
    n1.sh("systemctl daemon-reload; systemctl restart steadfast");
    wait_patiently("the daemon responds", || n1.run("maintenance off web").code == Some(0));
    assert_eq!(wait_for_replacement(""), limited, "the new daemon must adopt the container");
    assert_eq!(read_limits(), "134217728\n200");

    // The gate of the virtual IP does not cover the node's own address.
    let responds = || client.try_sh("timeout 5 busybox wget -q -O- http://10.99.0.1:8080/").code == Some(0);
    assert!(responds());
    signal(n1, "STOP", &["monitor", "run"]);
    wait_patiently("the gate closes", || !responds());
    assert_eq!(containers(n1), limited, "only the gate may have silenced it");
    signal(n1, "CONT", &["monitor", "run"]);
    wait_for_replacement(&limited);

    // Process 1 doubles a string on request.
    let command = "httpd -p 8080 -h /www; trap 'a=a; while :; do a=$a$a; done' USR1; httpd -f -p 81 & wait";
    let before = containers(n1);
    apply(&format!(
        "memory_limit = \"128MiB\"\nstop_timeout = \"1s\"\ncommand = [\"sh\", \"-c\", \"{command}\"]"
    ));
    wait_for_replacement(&before);
    assert_eq!(read_limits(), "134217728\nmax");
    n1.sh(&format!("podman kill --signal USR1 {CONTAINER}"));
    wait_patiently("the limit is reported", || {
        n1.events("").iter().any(|event| event.text.contains("has reached its `memory_limit`"))
    });
}
