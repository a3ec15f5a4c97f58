//! Services that hang, stop slowly, or fail because of a typo in their configuration.

// needs-packages-full: curl, haproxy, nginx-light, python3, resource-agents

use crate::e2e::cluster::ask::{exchange, request};
use crate::e2e::cluster::{Cluster, NAME, Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use crate::e2e::hooks::{install_sendmail, read_or_empty};
use crate::e2e::reconfiguration::{systemctl, wait_until_gated};
use lab::Init;
use std::time::{Duration, Instant};

const HAPROXY_UNIT: &str = "/lib/systemd/system/haproxy.service";
const HAPROXY_CONFIG: &str = "/etc/haproxy/haproxy.cfg";
const HAPROXY_URL: &str = "http://127.0.0.1:8404/alive";

/// A file of the examples, with the addresses of the test network. The tests edit their files locally.
macro_rules! example {
    ($path:literal) => {
        include_str!(concat!("../../../../../examples/", $path))
            .replace("10.0.0.", "10.99.0.")
            .replace("\nfiles = ", "\n# ")
    };
}

/// Forms a cluster of one node that has systemd, a journal, and the distribution's unit of HAProxy.
fn with_haproxy(test: &str) -> Option<Cluster> {
    let supported = Init::Systemd.supported();
    let unit =
        supported.and_then(|()| std::fs::read_to_string(HAPROXY_UNIT).map_err(|_| "no HAProxy".to_owned()));
    let unit = unit.inspect_err(|reason| lab::skip(test, reason)).ok()?;
    let cluster = Cluster::prepare_or_skip(test, 1)?;
    let node = cluster.node(1);
    node.host().reboot_with(Init::Systemd).unwrap();
    let write_unit = |name: &str, text: &str| node.write_file(&format!("{}/{name}", Init::UNITS), text);
    // The hosts have no /dev/log.
    write_unit(
        "haproxy.service",
        &(unit.replace("\nBindReadOnlyPaths", "\n#") + "[Service]\nStandardOutput=journal\n"),
    );
    let journald = "[Service]\nType=notify\nExecStart=/lib/systemd/systemd-journald\nStandardOutput=null\n";
    write_unit("systemd-journald.service", journald);
    node.write_file("/etc/systemd/journald.conf", "[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\n");
    node.write_file(HAPROXY_CONFIG, example!("haproxy/haproxy.cfg"));
    systemctl(node, "start systemd-journald");
    node.start();
    node.ok(&format!("init --name {NAME}"));
    Some(cluster)
}

/// Stops the processes that have this name, and asserts that new ones serve `url` within `limit_s` seconds.
fn assert_recovers_from_hang(node: Node<'_>, process: &str, url: &str, limit_s: u64) {
    wait_until_group_on(node, "web", node.name());
    let (generation, began) = (node.group("web").generation, Instant::now());
    node.sh(&format!("pkill -STOP --exact {process}"));
    eventually("the service to respond", || {
        node.try_sh(&format!("curl -fsS --max-time 0.3 {url}")).code == Some(0)
    });
    let outage = began.elapsed();
    assert!(outage < Duration::from_secs(limit_s), "{outage:?}");
    wait_until_group_on(node, "web", node.name());
    assert_eq!(node.group("web").generation, generation, "the address stayed");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn hung_haproxy_of_the_example_serves_again_within_15_s_and_needs_no_watchdog() {
    let Some(cluster) = with_haproxy(test_name!()) else { return };
    let node = cluster.node(1);
    let applied = node.apply(&example!("haproxy/cluster.toml")).exited(0);
    assert!(!applied.stderr.contains("warning"), "{applied:?}");
    // The backend of the example does not exist here.
    assert_recovers_from_hang(node, "haproxy", HAPROXY_URL, 15);
    wait_until_gated(node);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn hung_haproxy_with_a_default_check_serves_again_within_60_s() {
    let Some(cluster) = with_haproxy(test_name!()) else { return };
    let (node, file) = (cluster.node(1), example!("haproxy/cluster.toml"));
    node.apply(file.split("interval = ").next().unwrap()).ok();
    assert_recovers_from_hang(node, "haproxy", HAPROXY_URL, 60);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn hung_process_web_site_and_agent_are_restarted() {
    let cluster = formed!(1);
    let [node] = cluster.all();
    node.write_script("/usr/local/bin/record-server", &example!("process/record-server"));
    node.write_file("/srv/www/alive", "");
    let server = "pid /run/app.pid; error_log /run/app.log; events {}\n\
                  http { access_log off; server { listen 8000; root /srv/www; } }\n";
    node.write_file("/etc/app.conf", server);
    let file = example!("process/cluster.toml");
    let program = &file[file.find("type = \"process\"").unwrap()..file.find("\n# Restarts").unwrap()];
    for (keys, process, limit_s) in [
        (program, "record-server", 15),
        (
            "type = 'web-site'\nroot = '/srv/www'\nlisten = '0.0.0.0:8000'\nhealth_path = '/alive'\n",
            "nginx",
            20,
        ),
        (
            "type = 'ocf:heartbeat:nginx'\n[group.resource.parameters]\nconfigfile = '/etc/app.conf'\n",
            "nginx",
            20,
        ),
    ] {
        node.run_with("apply --wait --skip-validation -f -", &file.replace(program, keys)).ok();
        assert_recovers_from_hang(node, process, "http://10.99.0.100:8000/alive", limit_s);
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn failed_check_restarts_its_service_and_apply_mentions_a_service_without_one() {
    let cluster = formed!(1);
    let [node] = cluster.all();
    let flag = "/run/serving";
    let service = format!(
        "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n[[group.resource]]\nname = 'app'\ntype = 'process'\n\
         command = ['/bin/sh', '-c', 'touch {flag}; exec sleep 1000']\n"
    );
    let unchecked = node.run_with("apply --dry-run -f -", &service);
    assert!(unchecked.stderr.contains("no health check detects a hang of `web/app`"), "{unchecked:?}");
    let check = format!(
        "[[group.resource]]\nname = 'check'\ntype = 'health-check'\ndepends_on = ['app']\n\
         command = ['/usr/bin/test', '-e', '{flag}']\ninterval = '100ms'\n"
    );
    node.apply(&(service + &check)).ok();
    wait_until_group_on(node, "web", "n1");
    node.sh(&format!("rm {flag}"));
    eventually("the service to be restarted", || node.try_sh(&format!("test -e {flag}")).code == Some(0));
    wait_until_group_on(node, "web", "n1");
    // The restart does not wait for the failure to be committed.
    eventually("the status to show the failure", || node.ok("status").contains("web/check failed on n1 at "));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn failover_moves_a_group_whose_service_needs_12_s_to_stop() {
    let cluster = formed!(3);
    let [n1, ..] = cluster.all::<3>();
    n1.apply(
        "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\npossible_owners = ['n1', 'n2']\npreferred_owners = ['n1']\n\
         [[group.resource]]\nname = 'ip'\ntype = 'ip-address'\naddress = '10.99.0.100/24'\n\
         [[group.resource]]\nname = 'app'\ntype = 'process'\non_fail = 'failover'\n\
         command = ['/bin/sh', '-c', 'trap \"sleep 12; exit\" TERM; while :; do sleep 1 & wait; done']\n",
    )
    .ok();
    // At the second failure, the group has failed on both nodes.
    for (owner, next) in [("n1", "n2"), ("n2", "n1")] {
        wait_until_group_on(n1, "web", owner);
        n1.ok("resource fail web/app");
        wait_until_group_on(n1, "web", next);
    }
}

/// The console's page of the group `web`.
fn group_page(node: Node<'_>) -> String {
    let send = |method, path, headers: &str, form: &str| {
        let stream = node.connect(&node.address(), &node.identity().ca_certificate, None);
        exchange(stream, &request(method, path, headers, form))
    };
    let links = node.ok("console");
    let (_, code) = links.lines().next().unwrap().split_once('#').unwrap();
    let headers = "sec-fetch-site: same-origin\r\ncontent-type: application/x-www-form-urlencoded\r\n";
    let head = send("POST", "/console/sign-in", headers, &format!("secret={code}")).head;
    let cookie = head.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next()).unwrap();
    send("GET", "/console/group/web", &format!("cookie: {cookie}\r\n"), "").body
}

#[test]
#[ignore = "cargo xtask test --full"]
fn typo_in_the_configuration_of_a_unit_is_quoted_everywhere_without_secrets() {
    let Some(cluster) = with_haproxy(test_name!()) else { return };
    let node = cluster.node(1);
    install_sendmail(node);
    node.run_with("secret set password", "s3cr3t").ok();
    let recipient = "[[notify]]\nname = 'ops'\nmail = ['ops@example.org']\n";
    node.apply(&(example!("haproxy/cluster.toml") + recipient)).ok();
    wait_until_group_on(node, "web", "n1");
    node.write_file(HAPROXY_CONFIG, example!("haproxy/haproxy.cfg") + "    lisen-s3cr3t 80\n");
    node.ok("resource restart web/proxy");
    let is_quoted = |text: String| {
        assert!(!text.contains("s3cr3t"), "{text}");
        text.contains("unknown keyword") && text.contains("lisen-(secret)")
    };
    for command in ["status", "explain web", "group show web", "history web"] {
        eventually(&format!("`{command}` to quote the error"), || is_quoted(node.run(command).stdout));
    }
    assert!(is_quoted(group_page(node)));
    eventually("the notification to quote the error", || is_quoted(read_or_empty(node, "/run/mails")));
}
