//! A cluster whose nodes are upgraded from Debian 12 to Debian 13, one at a time.

// needs-packages-full: curl, haproxy

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::components::shelf::{findings_on, lowered, not_ready};
use crate::e2e::failover::wait_until_group_on;
use api::{NodeState, ProtectionState};
use lab::{Distribution, Init};

const EXAMPLE_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/haproxy");

/// Installs the distribution's unit. The hosts have no /dev/log.
fn install_unit(node: Node<'_>) {
    let units = Init::UNITS;
    node.sh(&format!("grep -v /dev/log /lib/systemd/system/haproxy.service >{units}/haproxy.service; systemctl daemon-reload"));
}

fn major_version(node: Node<'_>) -> String {
    node.sh("cut -d . -f 1 /etc/debian_version").trim().to_owned()
}

#[test]
#[ignore = "cargo xtask test --full"]
fn group_is_drilled_moved_and_taken_over_between_debian_12_and_13() {
    let Some(root) = std::env::var_os("STEADFAST_DEBIAN_13") else {
        return lab::machine_lacks(test_name!(), "root file system of Debian 13 (STEADFAST_DEBIAN_13)");
    };
    let cluster = hosts!(4);
    let nodes @ [n1, _, n3, n4] = cluster.all();
    if major_version(n1) != "12" {
        return lab::machine_lacks(test_name!(), "Debian 12");
    }
    let Some(()) = cluster.form_under_systemd(&nodes) else { return };
    for node in nodes {
        node.sh(&format!("cp {EXAMPLE_DIR}/haproxy.cfg /etc/haproxy; sed -i 's/10\\.0\\.0\\./10.99.0./' /etc/haproxy/haproxy.cfg"));
        install_unit(node);
    }
    let example = std::fs::read_to_string(format!("{EXAMPLE_DIR}/cluster.toml")).unwrap();
    let owners = "name = \"web\"\npreferred_owners = [\"n1\", \"n3\", \"n4\"]";
    n1.apply(&example.replace("10.0.0.", "10.99.0.").replace("name = \"web\"", owners)).ok();
    let wait_until_served_by = |owner: Node<'_>| {
        wait_until_group_on(n4, "web", owner.name());
        eventually("HAProxy responds", || {
            n4.try_sh("curl -s -m 2 -o /dev/null http://10.99.0.100/").code == Some(0)
        });
        n4.until("the group is protected", |status| {
            status.groups[0].protection.as_ref().is_some_and(|it| it.state == ProtectionState::Protected)
        });
    };
    wait_until_served_by(n1);
    n1.ok("baseline capture");

    for node in [n3, n4] {
        node.sh("systemctl stop steadfast");
        node.host().set_distribution(Distribution::in_dir(&root));
        node.complete_reboot();
        install_unit(node);
        cluster.wait_until_settled(&nodes);
    }
    assert_eq!(nodes.map(major_version), ["12", "12", "13", "13"]);
    eventually("the upgrade is detected", || {
        !lowered(n1, "n3").is_empty() || !not_ready(n1, "n3").is_empty()
    });
    let findings = findings_on(n1, "n3");
    assert!(findings.iter().any(|(_, path)| path.ends_with("libssl.so.3")), "{findings:?}");
    assert!(findings.iter().all(|(class, _)| class == "newer"), "{}", n1.run("component diff n3").stdout);
    assert!(n1.ok("drill web --node n3").contains("passed"));

    n1.host().kill().unwrap();
    eventually("a takeover", || n4.try_sh("curl -s -m 2 -o /dev/null http://10.99.0.100/").code == Some(0));
    n1.complete_reboot();
    n4.until("n1 is back", |status| status.nodes[0].state == NodeState::Up);
    for owner in [n1, n3] {
        eventually("the move is accepted", || {
            n4.run(&format!("group move web --to {}", owner.name())).code == Some(0)
        });
        wait_until_served_by(owner);
    }
    n3.host().kill().unwrap();
    eventually("a takeover", || n4.try_sh("curl -s -m 2 -o /dev/null http://10.99.0.100/").code == Some(0));
}
