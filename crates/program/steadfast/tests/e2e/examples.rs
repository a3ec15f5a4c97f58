//! `examples/scheduled-job`, `examples/kubernetes-api` and the example of `docs/ocf-agents.md`, on hosts that run systemd.

// needs-packages-full: curl, haproxy, nginx-light, openssl, python3, resource-agents

use crate::e2e::cluster::{Node, eventually, wait_for};
use crate::e2e::failover::online_on;
use api::ProtectionState;
use lab::Init;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples");
const AGENTS_PAGE: &str = include_str!("../../../../../docs/ocf-agents.md");

/// Runs `install.sh` with the hosts' addresses and directory of units, and returns the cluster configuration.
fn install(node: Node<'_>, example: &str) -> String {
    node.sh(&format!(
        "cp -r {EXAMPLES}/{example} /root/example; cd /root/example
         sed -i 's/10\\.0\\.0\\./10.99.0./; s|/etc/systemd/system|{}|' *; ./install.sh",
        Init::UNITS
    ));
    node.sh("cat /root/example/cluster.toml")
}

fn wait_for_owner<'c>(nodes: [Node<'c>; 3], group: &str) -> [Node<'c>; 3] {
    let owner = wait_for("an owner", || online_on(nodes[0], group));
    let mut nodes = nodes;
    nodes.sort_by_key(|node| node.name() != owner);
    nodes
}

#[test]
#[ignore = "cargo xtask test --full"]
fn scheduled_job_runs_only_on_the_owner() {
    let cluster = hosts!(3);
    let nodes = cluster.all::<3>();
    let Some(()) = cluster.form_under_systemd(&nodes) else { return };
    // The job runs every second. Once /run/slow exists, it runs until it is stopped, and needs 2 s for that.
    let job = "[Unit]\nStartLimitIntervalSec=0\n[Service]\nExecStart=/bin/sh -c 'echo ran >>/run/runs; \
               [ -e /run/slow ] || exit 0; trap \"sleep 2; rm /run/busy; exit\" TERM; touch /run/busy; sleep 1000 & wait'\n";
    let [text, ..] = nodes.map(|node| {
        node.write_file(&format!("{}/shop-report.service.d/test.conf", Init::UNITS), job);
        let schedule = "[Timer]\nOnCalendar=*:*:*\nAccuracySec=1ms\n";
        node.write_file(&format!("{}/shop-report.timer.d/test.conf", Init::UNITS), schedule);
        node.write_file("/run/runs", "");
        install(node, "scheduled-job")
    });
    nodes[0].apply(&text).ok();
    let runs = |node: Node<'_>| node.sh("cat /run/runs").lines().count();
    let is_busy = |node: Node<'_>| node.try_sh("test -e /run/busy").code == Some(0);
    let [first, second, third] = wait_for_owner(nodes, "jobs");
    second.sh("systemctl start shop-report.timer");
    assert_ne!(second.try_sh("systemctl start shop-report.service").code, Some(0));
    eventually("the job runs repeatedly", || runs(first) >= 3);
    assert_eq!((runs(second), runs(third)), (0, 0));

    first.sh("touch /run/slow");
    eventually("a job is running", || is_busy(first));
    first.ok(&format!("group move jobs --to {}", second.name()));
    assert!(!is_busy(first), "the move must wait for the job to stop");
    let before = runs(first);
    eventually("the job runs on the new owner", || runs(second) >= 3);
    assert_eq!((runs(first), runs(third)), (before, 0));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn kubernetes_api_address_reaches_the_ready_servers_after_a_node_loss() {
    let cluster = hosts!(4);
    let [n1, n2, n3, client] = cluster.all();
    let Some(()) = cluster.form_under_systemd(&[n1, n2, n3]) else { return };
    let [text, ..] = [n1, n2, n3].map(|node| {
        // The hosts have no /dev/log.
        let unit = node.sh("grep -v BindReadOnlyPaths /lib/systemd/system/haproxy.service");
        node.write_file(&format!("{}/haproxy.service", Init::UNITS), unit);
        node.sh("systemctl daemon-reload");
        install(node, "kubernetes-api")
    });
    // `kubeadm init` needs the address before there is an API server.
    n1.apply(&text).ok();
    let [first, second, third] = wait_for_owner([n1, n2, n3], "kubernetes-api");
    let key_and_certificate = client.sh(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=api \
         -addext subjectAltName=IP:10.99.0.100 -keyout /root/key.pem -out /root/api.pem; cat /root/key.pem /root/api.pem",
    );
    for node in [n1, n2, n3] {
        node.write_file("/root/api.pem", &key_and_certificate);
        let script = include_str!("examples/api_server.py");
        node.host().command("/usr/bin/python3").args(["-c", script]).start_daemon("api").unwrap();
    }
    let wait_for_servers = |expected: &[Node<'_>]| {
        let mut names: Vec<_> = expected.iter().map(|node| node.name()).collect();
        names.sort_unstable();
        let requests = "for i in 1 2 3 4 5 6; do curl -s -m 2 --noproxy '*' --cacert /root/api.pem \
                        https://10.99.0.100:8443/version || true; echo; done | sort -u";
        eventually(&format!("responses from {names:?}"), || {
            client.sh(requests).lines().eq(names.iter().copied())
        });
    };
    wait_for_servers(&[first, second, third]);
    third.sh("touch /run/not-ready");
    wait_for_servers(&[first, second]);

    first.host().kill().unwrap();
    wait_for_servers(&[second]);
    third.sh("rm /run/not-ready");
    wait_for_servers(&[second, third]);
}

/// nginx has the distribution's configuration, and `apply` validates and drills the resource.
#[test]
#[ignore = "cargo xtask test --full"]
fn nginx_agent_of_the_manual_is_accepted_and_survives_a_node_loss() {
    let cluster = hosts!(4);
    let [n1, n2, n3, client] = cluster.all();
    let Some(()) = cluster.form_under_systemd(&[n1, n2, n3]) else { return };
    let (text, _) = AGENTS_PAGE.split_once("```toml\n").unwrap().1.split_once("```").unwrap();
    let text = text.replace("10.0.0.", "10.99.0.");
    // The agent's `validate-all` does not run for a new group, so the agent replaces a running resource.
    let (head, _) = text.split_once("type = \"ocf:").unwrap();
    n1.run_with("apply --wait -f -", &format!("{head}type = \"dummy\"\n")).ok();
    let applied = n1.run_with("apply --wait -f -", &text).exited(0);
    assert!(!applied.stderr.contains("warning"), "{applied:?}");
    let is_served = || client.try_sh("curl -fsS -m 1 --noproxy '*' http://10.99.0.100/").code == Some(0);
    eventually("the page is served", is_served);
    let [first, second, _] = wait_for_owner([n1, n2, n3], "web");
    second.ok("drill web");
    second.until("a protected group without alarms", |status| {
        let state = status.groups[0].protection.as_ref().map(|forecast| forecast.state);
        state == Some(ProtectionState::Protected) && status.alarms.is_empty()
    });

    first.host().kill().unwrap();
    eventually("another node serves the page", is_served);
}
