//! A drill starts what a takeover would start, and its failure is compared with that on the owner.

// needs-packages: procps

use super::{SETTINGS, configuration, start_app};
use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use api::{DrillOutcome, DrillVerdict, EvidenceBasis};
use lab::Init;

#[track_caller]
fn expect_drill(node: Node<'_>, verdict: DrillVerdict, words: &str) {
    let output = node.run("drill web --node n2 --json");
    let outcomes: Vec<DrillOutcome> = serde_json::from_str(&output.stdout).expect(&output.stderr);
    assert!(outcomes[0].verdict == verdict && outcomes[0].reason.contains(words), "{outcomes:#?}");
}

#[test]
#[ignore = "cargo xtask test"]
fn missing_module_is_found_although_the_application_needs_its_database() {
    let cluster = formed!(3);
    let _database = cluster.node(3).within(|| std::net::TcpListener::bind("0.0.0.0:5432")).unwrap();
    cluster.nodes().for_each(|node| node.write_file("/opt/app/driver/__init__.py", "PORT = 5432\n"));
    let [n1, n2, _] =
        start_app(&cluster, "import driver\ndb = create_connection(('10.99.0.3', driver.PORT))", "");
    expect_drill(n1, DrillVerdict::Inconclusive, "fails on n1 too");
    n2.sh("rm -r /opt/app/driver");
    expect_drill(n1, DrillVerdict::Failed, "here /opt/app/driver is missing");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drill_has_the_published_files_and_a_tun_device() {
    let cluster = formed!(3);
    let settings = "assert os.system('ip tuntap add tun7 mode tun') == 0\nimport driver";
    cluster.nodes().for_each(|node| node.write_file("/opt/app/driver.py", ""));
    let [n1, n2, _] = start_app(&cluster, "import driver", &format!("files = [\"{SETTINGS}\"]"));
    n1.ok("files publish web");
    // An upgrade on the standby replaces the module, and adapts the file to that.
    n2.sh(&format!("mv /opt/app/driver.py /opt/app/driver2.py; echo import driver2 > {SETTINGS}"));
    expect_drill(n1, DrillVerdict::Failed, "No module named 'driver'");

    n2.sh("mv /opt/app/driver2.py /opt/app/driver.py");
    n1.apply(&configuration("", "")).ok();
    n2.write_file(SETTINGS, settings);
    n2.sh("[ -e /dev/net/tun ] || { mkdir -p /dev/net; mknod /dev/net/tun c 10 200; }");
    expect_drill(n1, DrillVerdict::Passed, "");
    assert_ne!(n2.try_sh("ip link show tun7").code, Some(0));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn port_of_a_required_unit_that_runs_on_every_node_is_no_obstacle() {
    let cluster = hosts!(3);
    let nodes = cluster.all::<3>();
    let Some(()) = cluster.form_under_systemd(&nodes) else { return };
    let server = |port| format!("[Service]\nExecStart=/usr/bin/python3 -m http.server {port}\n");
    for node in nodes {
        node.write_file(&format!("{}/cache.service", Init::UNITS), server(6379));
        node.write_file(
            &format!("{}/app.service", Init::UNITS),
            format!("[Unit]\nRequires=cache.service\n{}", server(8080)),
        );
        node.write_file(&format!("{}/other.service", Init::UNITS), server(8080));
        node.sh("systemctl start cache");
    }
    let [n1, n2, _] = nodes;
    let file = configuration("", "");
    let (group, _) = file.split_once("type =").unwrap();
    n1.apply(&format!("{group}type = \"systemd:app\"\n")).ok();
    wait_until_group_on(n1, "web", "n1");
    eventually("the dependency", || n2.sh("ss -Hltn").contains(":6379"));
    expect_drill(n1, DrillVerdict::Passed, "");
    n2.sh("systemctl start other");
    eventually("the other program", || n2.sh("ss -Hltn").contains(":8080"));
    expect_drill(n1, DrillVerdict::Failed, "TCP port 8080");
}

#[test]
#[ignore = "cargo xtask test"]
fn publication_during_a_drill_causes_no_alarm() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    for (node, settings) in [(n1, "s = create_server(('', 8080))"), (n2, ""), (n3, "")] {
        node.write_file("/opt/app/run", super::PROGRAM);
        node.write_file(SETTINGS, settings);
        node.sh("chmod 755 /opt/app/run");
    }
    let check = "[[group.resource]]\nname = \"check\"\ntype = \"health-check\"\ntcp = \"127.0.0.1:8080\"\n\
                 online_within = \"15s\"";
    n1.apply(&configuration(&format!("files = [\"{SETTINGS}\"]"), check)).ok();
    eventually("the drill with the standby's own file", || {
        n2.try_sh("pgrep -f '/opt/app/ru[n]'").code == Some(0)
    });
    n1.ok("files publish web --skip-drill");
    eventually("both standbys to pass", || {
        let evidence = n1.group("web").protection.map(|it| it.evidence).unwrap_or_default();
        evidence.iter().filter(|it| it.basis == EvidenceBasis::Drill).count() == 2
    });
    assert_eq!([n2, n3].map(|node| node.events_with_id(events::DrillFailed::ENTRY.id)), [[], []]);
}
