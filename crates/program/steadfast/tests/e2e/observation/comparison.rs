//! A standby needs the files and the network access that the service has on its owner, whatever its drill says.

// needs-packages: nftables, openssl, procps

use super::{SETTINGS, configuration, start_app};
use crate::e2e::cluster::{Node, eventually, wait_for, wait_for_within};
use crate::e2e::failover::wait_until_group_on;
use api::{Evidence, EvidenceBasis};
use std::time::Duration;

const NO_DRILL: &str = "drill = \"off\"";

/// A standby must report a defect within this time.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(90);

fn evidence_on(observer: Node<'_>, node: &str) -> Option<Evidence> {
    observer.try_group("web")?.protection?.evidence.into_iter().find(|evidence| evidence.node == node)
}

fn wait_for_evidence(observer: Node<'_>, node: &str, basis: &EvidenceBasis, words: &str) {
    wait_for_within(DETECTION_TIMEOUT, &format!("{basis:?} with {words:?} on {node}"), || {
        evidence_on(observer, node).filter(|it| it.basis == *basis && it.description().contains(words))
    });
}

fn wait_until_equal(observer: Node<'_>, node: &str) {
    wait_for_within(DETECTION_TIMEOUT, &format!("{node} to equal the owner"), || {
        evidence_on(observer, node).filter(|it| it.basis == EvidenceBasis::Static && it.notes.is_empty())
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn standby_needs_the_modules_and_the_configuration_of_the_owner_but_not_its_content() {
    let cluster = formed!(3);
    for node in cluster.nodes() {
        node.write_file("/etc/shop/conf.d/main.conf", "port = 1\n");
        node.write_file("/opt/app/report.py", "");
    }
    cluster.node(1).write_file("/opt/app/uploads/photo.jpg", "");
    cluster.node(2).sh("rm /opt/app/report.py");
    cluster.node(3).write_file("/etc/shop/conf.d/main.conf", "port = 2\n");
    let settings = "for name in os.listdir('/etc/shop/conf.d'): open('/etc/shop/conf.d/' + name)\n\
                    open('/etc/shop/own.conf', 'w').close(); open('/etc/shop/own.conf'); open('/opt/app/uploads/photo.jpg')\n\
                    while not os.path.exists('/run/request'): time.sleep(0.05)\nimport report";
    let [n1, n2, n3] = start_app(&cluster, settings, NO_DRILL);
    wait_for_evidence(
        n1,
        "n3",
        &EvidenceBasis::Static,
        "/etc/shop/conf.d/main.conf differs from the owner's",
    );
    assert_eq!(n1.status().alarms, []);
    n1.sh("touch /run/request");
    wait_for_evidence(n1, "n2", &EvidenceBasis::FailedCheck, "app: /opt/app/report.py is missing");
    assert!(!evidence_on(n1, "n2").unwrap().reason.contains("more"));

    n2.write_file("/opt/app/report.py", "");
    n2.write_file("/etc/shop/conf.d/main.conf~", "");
    n1.ok("drill web --node n3 --accept");
    ["n2", "n3"].into_iter().for_each(|node| wait_until_equal(n1, node));
    n3.write_file("/etc/shop/conf.d/old.conf", "");
    wait_for_evidence(n1, "n3", &EvidenceBasis::Static, "/etc/shop/conf.d has other entries");
}

#[test]
#[ignore = "cargo xtask test"]
fn standby_needs_the_firewall_rules_and_the_routes_of_the_owner() {
    let cluster = hosts!(4);
    cluster.form(1..=3);
    let backend = cluster.node(4).within(|| std::net::TcpListener::bind("0.0.0.0:5432")).unwrap();
    let [n1, n2, n3, _] = cluster.all();
    n2.sh("nft 'add table inet t; add chain inet t in { type filter hook input priority 0; }; add rule inet t in tcp dport 8080 drop'");
    n3.sh("ip route add unreachable 10.99.0.4");
    for node in [n1, n2, n3] {
        node.write_file("/opt/app/run", super::PROGRAM);
        node.write_file(
            SETTINGS,
            "s = create_server(('', 8080))\ndb = create_connection(('10.99.0.4', 5432))",
        );
        node.sh("chmod 755 /opt/app/run");
    }
    n1.apply(&configuration(NO_DRILL, "")).ok();
    wait_for_evidence(n1, "n2", &EvidenceBasis::FailedCheck, "a firewall blocks TCP port 8080");
    wait_for_evidence(n1, "n3", &EvidenceBasis::FailedCheck, "no route to the backend 10.99.0.4:5432");
    n3.sh("ip route del unreachable 10.99.0.4");
    wait_until_equal(n1, "n3");
    backend.set_nonblocking(true).unwrap();
    let connections = Vec::from_iter(backend.incoming().map_while(Result::ok));
    assert_eq!(connections.len(), 1, "a probe is no connection");

    n1.ok("group move web --to n2");
    n1.until("the alarm about the owner", |status| {
        status
            .alarms
            .iter()
            .any(|it| it.event == events::OwnerBlocked::ENTRY.id && it.text.contains("8080 on the owner"))
    });
    n1.apply(&configuration(&format!("{NO_DRILL}\nnetwork_probes = false"), "")).ok();
    n1.until("no alarm", |status| status.alarms.is_empty());
    n1.apply(&configuration("network_probes = \"off\"", "")).refused(&["network_probes"]);
}

/// Writes a certificate that was issued in 2020.
fn write_certificate(node: Node<'_>, end: &str) {
    node.sh(&format!(
        "mkdir -p /etc/shop /run/ca; cd /run/ca; : >index
         printf '[ca]\\ndefault_ca=c\\n[c]\\ndatabase=index\\nnew_certs_dir=.\\nrand_serial=yes\\ndefault_md=sha256\\npolicy=p\\n[p]\\ncommonName=supplied\\n' >ca.cnf
         openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop -keyout key -out request
         openssl ca -batch -notext -config ca.cnf -selfsign -keyfile key -in request -startdate 20200101000000Z \
           -enddate {end}0101000000Z -out /etc/shop/site.pem"
    ));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn expired_certificate_or_unreadable_module_is_found_and_a_certificate_of_its_own_is_no_difference() {
    let cluster = formed!(3);
    for (node, end) in cluster.nodes().zip(["2120", "2021", "2121"]) {
        write_certificate(node, end);
        node.write_file("/opt/app/report.py", "");
    }
    cluster.node(3).sh("chmod 600 /opt/app/report.py");
    let [n1, n2, n3] = start_app(
        &cluster,
        "open('/etc/shop/site.pem')\nif not os.fork(): os.setuid(65534); import report",
        NO_DRILL,
    );
    wait_for_evidence(
        n1,
        "n2",
        &EvidenceBasis::FailedCheck,
        "the certificate /etc/shop/site.pem expired at 2021",
    );
    wait_for_evidence(n1, "n3", &EvidenceBasis::FailedCheck, "cannot read /opt/app/report.py");
    write_certificate(n2, "2122");
    n3.sh("chmod 644 /opt/app/report.py");
    ["n2", "n3"].into_iter().for_each(|node| wait_until_equal(n1, node));

    write_certificate(n1, "2021");
    let alarm = wait_for("the alarm of the owner", || n2.status().alarms.pop());
    assert_eq!((alarm.event, alarm.node.as_str()), (events::PublishedCertificateExpiring::ENTRY.id, "n1"));
    n1.wait_for_event(events::PublishedCertificateExpiring::ENTRY);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drill_needs_the_listeners_of_the_owner() {
    let cluster = formed!(3);
    cluster.nodes().for_each(|node| node.write_file("/opt/app/port", "8080"));
    cluster.node(2).write_file("/opt/app/port", "8081");
    let [n1, _, n3] = start_app(&cluster, "s = create_server(('', int(open('/opt/app/port').read())))", "");
    wait_for_evidence(
        n1,
        "n2",
        &EvidenceBasis::FailedDrill,
        "nothing listens on TCP port 8080, unlike on the owner",
    );
    wait_for_evidence(n1, "n3", &EvidenceBasis::Drill, "");
    n3.write_file(SETTINGS, "s = create_server(('127.0.0.1', 8080))");
    wait_for_evidence(n1, "n3", &EvidenceBasis::FailedDrill, "only a loopback address has TCP port 8080");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn release_that_begins_to_use_a_local_server_is_no_defect_once_it_runs_or_is_accepted() {
    let cluster = formed!(3);
    let _caches =
        cluster.all::<3>().map(|node| node.within(|| std::net::TcpListener::bind("127.0.0.1:6379")).unwrap());
    let [n1, ..] = start_app(&cluster, "", "");
    ["n2", "n3"].into_iter().for_each(|node| wait_for_evidence(n1, node, &EvidenceBasis::Drill, ""));
    cluster
        .nodes()
        .for_each(|node| node.write_file(SETTINGS, "cache = create_connection(('127.0.0.1', 6379))"));
    ["n2", "n3"]
        .into_iter()
        .for_each(|node| wait_for_evidence(n1, node, &EvidenceBasis::FailedDrill, "earlier drill"));
    n1.run("drill web --node n2 --accept");
    wait_for_evidence(n1, "n2", &EvidenceBasis::Static, "inconclusive");
    n1.ok("resource restart web/app");
    wait_until_group_on(n1, "web", "n1");
    eventually("the real start to end the alarm", || {
        n1.run("drill web --node n3").stdout.contains("inconclusive")
    });
    n1.until("no alarm", |status| status.alarms.is_empty());
}

#[test]
#[ignore = "cargo xtask test"]
fn each_node_follows_its_own_links_and_a_reload_ends_the_need_for_a_file() {
    let cluster = formed!(3);
    for (node, release) in cluster.nodes().zip(1..) {
        node.write_file(&format!("/opt/shop/releases/{release}/main.py"), "");
        node.write_file(&format!("/etc/archive/{}.conf", node.name()), "");
        node.write_file(
            "/etc/shop/main.conf",
            "/etc/shop/site.conf /opt/shop/current/main.py /etc/shop/old.conf",
        );
        node.write_file("/etc/shop/old.conf", "");
        node.sh(&format!(
            "ln -s releases/{release} /opt/shop/current; ln -s /etc/archive/{}.conf /etc/shop/site.conf",
            node.name()
        ));
    }
    cluster.node(2).sh("rm /etc/shop/old.conf");
    cluster.node(3).sh("mv /opt/shop/releases/3 /opt/shop/releases/1");
    let settings = "def load(*_): [open(path) for path in open('/etc/shop/main.conf').read().split()]\n\
                    signal.signal(signal.SIGHUP, load); load()\nwhile True: signal.pause()";
    let [n1, _, n3] = start_app(&cluster, settings, NO_DRILL);
    wait_for_evidence(n1, "n2", &EvidenceBasis::FailedCheck, "app: /etc/shop/old.conf is missing");
    wait_for_evidence(n1, "n3", &EvidenceBasis::FailedCheck, "app: /opt/shop/current/main.py is missing");
    n3.sh("ln -sfn releases/1 /opt/shop/current");
    cluster.nodes().for_each(|node| {
        node.write_file("/etc/shop/main.conf", "/etc/shop/site.conf /opt/shop/current/main.py");
    });
    n1.sh("pkill -HUP -f '^/usr/bin/python3 /opt/app/run'");
    ["n2", "n3"].into_iter().for_each(|node| wait_until_equal(n1, node));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn evidence_is_unknown_while_the_owner_cannot_read_its_package_database() {
    let cluster = formed!(3);
    cluster.node(1).sh("cd /var/lib/dpkg; mv status saved; mkdir status");
    let [n1, ..] = start_app(&cluster, "", NO_DRILL);
    wait_for_evidence(n1, "n2", &EvidenceBasis::Static, "the owner cannot read its package database");
    assert_eq!(n1.status().alarms, []);
    n1.sh("cd /var/lib/dpkg; rmdir status; mv saved status");
    wait_until_equal(n1, "n2");
}
