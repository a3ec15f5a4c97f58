//! A systemd service runs on one node only: the report of its gate is true, and its stop leaves no process behind.

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::reconfiguration::{systemctl, takeover_ms, wait_until_gated, with_systemd};
use crate::e2e::systemd_units::{apply_unit, form_cluster, start_cluster};
use lab::Init;
use resource_api::unit_note::UnitNote;

/// A unit whose start does not finish while `/run/hold` exists.
const HELD_UNIT: &str = "[Service]\nExecStartPre=/bin/sh -c 'while test -e /run/hold; do sleep 0.1; done'\n\
                         ExecStart=/bin/sleep infinity\n";

fn move_and_hold_start(target: Node<'_>) {
    target.write_file("/run/hold", "");
    target.ok(&format!("group move web --to {} --no-wait", target.name()));
    eventually("the start to begin", || systemctl(target, "show --value -p SubState held") == "start-pre\n");
}

#[test]
#[ignore = "cargo xtask test"]
fn unit_counts_as_gated_during_its_start_unless_its_slice_was_overridden() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let [n1, n2, n3] = start_cluster(&cluster, "held", HELD_UNIT, "");
    wait_until_gated(n1);

    n1.write_file(
        &format!("{}/held.service.d/99-slice.conf", Init::UNITS),
        "[Service]\nSlice=system.slice\n",
    );
    systemctl(n1, "daemon-reload");
    move_and_hold_start(n1);
    assert_eq!(n3.group("web").owner.as_deref(), Some("n1"));
    assert_eq!(takeover_ms(n3), None, "the unit runs outside the gate");
    n1.sh("rm /run/hold");
    wait_until_group_on(n3, "web", "n1");

    move_and_hold_start(n2);
    n2.host().kill().unwrap();
    eventually("the takeover from the node that was lost during the start", || {
        online_on(n3, "web").is_some_and(|owner| owner != "n2")
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn adopted_unit_counts_as_gated_during_its_stop() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let unit = "[Service]\nExecStart=/bin/sleep infinity\nExecStop=/bin/sleep infinity\n";
    let [n1, _, n3] = form_cluster(&cluster, "held", unit);
    systemctl(n3, "start held");
    apply_unit(n1, "held", "");
    wait_until_gated(n1);

    n1.ok("group move web --to n1 --no-wait");
    eventually("the stop to begin", || systemctl(n3, "show --value -p SubState held") == "stop\n");
    // No state shows that the daemon has scanned its units and found no change.
    std::thread::sleep(UnitNote::SCAN_INTERVAL * 2);
    n3.host().kill().unwrap();
    wait_until_group_on(n1, "web", "n1");
}

#[test]
#[ignore = "cargo xtask test"]
fn gate_report_and_start_permission_follow_the_edits_of_a_unit() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let [n1, n2, n3] = start_cluster(&cluster, "held", HELD_UNIT, "");
    let own_drop_in = format!("{}/held.service.d/90-steadfast.conf", Init::UNITS);
    n1.sh(&format!(": >{own_drop_in} && systemctl daemon-reload"));
    n2.sh(&format!("rm {own_drop_in} && systemctl daemon-reload"));
    let drop_in = format!("{}/held.service.d/99-edit.conf", Init::UNITS);
    let edit = |text: &str| {
        n3.write_file(&drop_in, text);
        systemctl(n3, "daemon-reload");
    };
    let wait_for_gap = |gap: &str| {
        eventually(gap, || takeover_ms(n1).is_none() && n1.ok("group show web").contains(gap));
    };
    wait_until_gated(n1);

    edit("[Service]\nSlice=system.slice\n");
    wait_for_gap("`Slice=`");
    edit("");
    wait_until_gated(n1);

    n3.write_file(&format!("{}/held.socket", Init::UNITS), "[Socket]\nListenStream=0.0.0.0:8099\n");
    edit("[Unit]\nRequires=held.socket\nAfter=held.socket\n");
    wait_for_gap("socket-activated");
    let pid = || systemctl(n3, "show --value -p MainPID held");
    let restart = || {
        let before = pid();
        n1.ok("resource restart web/unit");
        eventually("the restart", || ![before.as_str(), "0\n"].contains(&pid().as_str()));
        wait_until_group_on(n1, "web", "n3");
    };
    restart();
    wait_for_gap("socket-activated");

    edit("");
    n3.sh(&format!(
        "systemctl stop held.socket && rm {}/held.socket && systemctl daemon-reload",
        Init::UNITS
    ));
    restart();
    wait_until_gated(n1);

    for standby in [n1, n2] {
        eventually("the standby to restore its drop-in", || {
            systemctl(standby, "show --value -p Slice held").starts_with("steadfast-")
        });
        systemctl(standby, "start held");
        assert_eq!(systemctl(standby, "show --value -p ActiveState held"), "inactive\n");
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn unit_that_is_configured_by_an_alias_counts_as_gated() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let nodes @ [n1, _, n3] = form_cluster(&cluster, "held", HELD_UNIT);
    for node in nodes {
        node.sh(&format!("ln -s held.service {}/alias.service && systemctl daemon-reload", Init::UNITS));
    }
    apply_unit(n1, "alias", "");
    // A stopped or starting service counts as gated too, so the daemon must first scan the running one.
    std::thread::sleep(UnitNote::SCAN_INTERVAL * 2);
    n3.host().kill().unwrap();
    eventually("the takeover", || online_on(n1, "web").is_some_and(|owner| owner != "n3"));
}

/// A unit whose child remains after a stop. The child ignores SIGTERM if `/run/stubborn` exists at its start.
const LEAKING_UNIT: &str = "[Service]\nType=forking\nGuessMainPID=no\nRemainAfterExit=yes\nKillMode=process\n\
                            ExecStart=/bin/sh -c 'test -e /run/stubborn && trap \"\" TERM; \
                            sleep infinity & echo $$! >/run/child'\n";

fn has_child(node: Node<'_>) -> bool {
    node.sh("if grep -qs 'S (sleeping)' /proc/$(cat /run/child)/status; then echo yes; fi") == "yes\n"
}

#[test]
#[ignore = "cargo xtask test"]
fn processes_that_a_unit_leaves_behind_are_stopped_before_another_node_starts_it() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let [n1, n2, n3] = form_cluster(&cluster, "leaking", LEAKING_UNIT);
    n2.sh("systemctl start leaking && systemctl stop leaking");
    eventually("systemd to leave the child running", || has_child(n2));
    n1.write_file("/run/stubborn", "");
    apply_unit(n1, "leaking", "offline_within = \"2s\"\n");
    eventually("the child on the standby to be stopped", || !has_child(n2));

    for (from, to) in [(n3, n1), (n1, n2)] {
        eventually("the child of the owner", || has_child(from));
        n1.ok(&format!("group move web --to {} --no-wait", to.name()));
        wait_until_group_on(n1, "web", to.name());
        assert!(!has_child(from), "{} still runs the service", from.name());
    }
}
