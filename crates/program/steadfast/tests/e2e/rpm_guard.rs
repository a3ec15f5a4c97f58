//! The package guard with real rpm, dnf and zypper, and the Steadfast package as `packaging/build` creates it.

// needs-packages-full: rpm, dnf, zypper, createrepo-c

mod article;
mod systems;

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::components::shelf::{findings_on, not_ready};
use crate::e2e::failover::wait_until_group_on;
use api::ReadinessLevel;
use systems::{
    LIBRARY, PACKAGES, assert_library, assert_refused, assert_succeeds, set_up, wait_for_baseline,
};

const OLDER: &str =
    "libvendor 3.0-1 is older than 4.0-1, which baseline 1 validated; the installed version is 4.0-1";
const DOWNGRADE: &str = "rpm -U --oldpackage repository/libvendor-3.0.rpm";
const RESTORE: &str = "rpm -U --force repository/libvendor-4.0.rpm";
const PLUGIN: &str = "/usr/lib64/rpm-plugins/steadfast.so";

fn older_file(package: &str) -> String {
    format!("{package} 1.0-1 would replace the validated {LIBRARY} with an older file")
}

/// Waits until the event log has one event with this ID for each of the installers, in this order.
fn wait_for_installers(node: Node<'_>, id: u32, installers: &[&str]) {
    eventually("the events to be logged", || node.events_with_id(id).len() >= installers.len());
    let events = node.events_with_id(id);
    let logged = events.iter().filter_map(|event| event.fields["installer"].as_str());
    // zypper runs either `rpm` or a helper that names itself `Zypp-main`.
    let logged: Vec<&str> = logged.map(|name| if name == "Zypp-main" { "rpm" } else { name }).collect();
    assert_eq!(logged, installers);
}

/// Takes the groups offline. A rollout would wait for another node to take them over.
fn stop_groups(node: Node<'_>) {
    for group in ["data", "idle"] {
        node.ok(&format!("group offline {group}"));
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn rpm_refuses_older_packages_and_files_and_installs_all_others() {
    let Some(cluster) = set_up(test_name!(), 1) else { return };
    let [n1] = cluster.all();
    let status = n1.ok("guard status");
    assert!(status.contains("rpm       yes") && !status.contains("dpkg"), "{status}");
    let text = assert_refused(n1, DOWNGRADE, OLDER);
    for part in [
        "package    libvendor (libvendor-3.0-1.",
        &format!("file       {LIBRARY}"),
        "validated  baseline 1 of cluster shop has libvendor 4.0-1",
        "override   root on n1: steadfast guard allow libvendor=3.0-1 --reason WHY",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    wait_for_installers(n1, 21030, &["rpm"]);
    for options in ["-U --force --nodeps --noscripts --notriggers", "-i --force", "-U --force --justdb"] {
        assert_refused(
            n1,
            &format!("rpm {options} repository/other-1.0.rpm repository/libvendor-3.0.rpm"),
            OLDER,
        );
    }
    assert_refused(n1, "rpm -U option-pack-1.0.rpm", &older_file("option-pack"));
    assert_refused(n1, "rpm -i --replacefiles intruder-1.0.rpm", &older_file("intruder"));
    n1.run(&format!("guard check {PACKAGES}/repository/libvendor-3.0.rpm")).refused(&[OLDER]);
    n1.run(&format!("guard check {PACKAGES}/intruder-1.0.rpm")).refused(&[&older_file("intruder")]);
    n1.ok(&format!("guard check {PACKAGES}/repository/libvendor-5.0.rpm"));
    n1.run(&format!("guard check {PACKAGES}/libvendor.so.3")).refused(&["not all packages could be checked"]);
    for command in [
        "rpm -U repository/libvendor-5.0.rpm repository/other-2.0.rpm",
        "rpm -U --oldpackage repository/libvendor-4.0.rpm repository/other-1.0.rpm",
        "rpm --reinstall repository/libvendor-4.0.rpm",
        "rpm -e other",
        "rpm --root /steadfast/image -i repository/libvendor-3.0.rpm",
    ] {
        let text = assert_succeeds(n1, command);
        assert!(!text.contains("steadfast:"), "{command}: {text}");
    }
    // A floor also applies to a package that has no file in the baseline.
    n1.ok("baseline capture --floor other=2.0-1 --reason vulnerable");
    wait_for_baseline(n1, 2);
    assert_refused(n1, "rpm -U repository/other-1.0.rpm", "other 1.0-1 is below the floor 2.0-1");
    n1.daemon().freeze().unwrap();
    assert_refused(n1, DOWNGRADE, "libvendor 3.0-1 is older");
    n1.daemon().thaw().unwrap();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn dnf_and_zypper_refuse_downgrades_until_they_are_allowed() {
    let Some(cluster) = set_up(test_name!(), 1) else { return };
    let [n1] = cluster.all();
    assert_refused(n1, "dnf -y downgrade libvendor", OLDER);
    assert_refused(n1, "dnf -y --noplugins install other ./repository/libvendor-3.0.rpm", OLDER);
    assert_refused(n1, "dnf -y install ./option-pack-1.0.rpm", &older_file("option-pack"));
    assert_refused(n1, "zypper -n install --oldpackage libvendor-3.0", OLDER);
    let option_pack = "zypper -n install --allow-unsigned-rpm ./option-pack-1.0.rpm";
    assert_refused(n1, option_pack, &older_file("option-pack"));
    wait_for_installers(n1, 21030, &["dnf", "dnf", "dnf", "rpm", "rpm"]);

    n1.ok("guard allow libvendor=3.0-1 --reason vendor");
    let text = assert_succeeds(n1, "dnf -y downgrade libvendor");
    assert_eq!(text.matches("is allowed by a permit from root on n1 (vendor)").count(), 1, "{text}");
    assert_library(n1, 3);
    wait_for_installers(n1, 21032, &["dnf"]);
    eventually("n1 to be not ready", || !not_ready(n1, "n1").is_empty());

    let text =
        assert_succeeds(n1, "dnf -y history undo last; zypper -n install other; dnf -y upgrade libvendor");
    assert!(!text.contains("steadfast:"), "{text}");
    assert_library(n1, 5);
    eventually("the newer version to be reported", || {
        findings_on(n1, "n1") == [("newer".to_owned(), LIBRARY.to_owned())] && not_ready(n1, "n1").is_empty()
    });
    n1.ok("baseline raise");
    wait_for_baseline(n1, 2);
    assert_refused(n1, "dnf -y history undo last", "libvendor 4.0-1 is older than 5.0-1");

    stop_groups(n1);
    n1.ok("baseline rollback --reason broken --soak 1s");
    wait_for_baseline(n1, 3);
    assert_succeeds(n1, "dnf -y downgrade libvendor-4.0-1");
    assert_refused(n1, "dnf -y upgrade libvendor", "libvendor 5.0-1 was withdrawn");
    assert_succeeds(n1, "dnf -y downgrade other; dnf -y upgrade --exclude libvendor-5.0-1; rpm -q other-2.0");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn broken_or_removed_guard_leaves_rpm_and_dnf_usable() {
    let Some(cluster) = set_up(test_name!(), 1) else { return };
    let [n1] = cluster.all();
    let program = |script: &str| format!("printf '#!/bin/sh\\n{script}\\n' > /usr/bin/steadfast");
    let (no_decision, not_loaded) = ("returned no decision", "steadfast: not checked: cannot load");
    let timed_out = "steadfast: the guard timed out";
    let policy = n1.data_path("guard/policy.json");
    n1.sh(&format!("cp {policy} /steadfast/policy"));
    // The daemon would rewrite the policy.
    n1.kill();
    for (fault, warning) in [
        ("rm /usr/bin/steadfast".to_owned(), no_decision),
        ("echo no program > /usr/bin/steadfast".to_owned(), no_decision),
        (program("exit 77"), no_decision),
        (program("kill -SEGV $$"), no_decision),
        (program("exec yes file 99999999999"), no_decision),
        (program("exec yes installed 0"), timed_out),
        (program("exec sleep 1000"), timed_out),
        (format!("truncate -s 5000 {PLUGIN}"), not_loaded),
        (format!("echo damaged | dd of={PLUGIN} bs=1 seek=5000 conv=notrunc"), not_loaded),
        (format!("echo damaged > {policy}"), "steadfast: not checked: policy file"),
    ] {
        n1.sh(&fault);
        let text = assert_succeeds(n1, DOWNGRADE);
        assert!(text.contains(warning), "{fault}: {text}");
        let text = assert_succeeds(n1, "dnf -y install libvendor-4.0");
        assert!(text.contains(warning), "{fault}: {text}");
        assert!(text.matches(timed_out).count() <= 1, "dnf waits only once: {text}");
        // The broken guard does not prevent its own repair.
        assert_succeeds(n1, &format!("cp /steadfast/policy {policy}; rpm -U --force --nodeps steadfast.rpm"));
        assert_refused(n1, DOWNGRADE, OLDER);
    }
    n1.sh(&format!("rm {PLUGIN}"));
    assert!(n1.ok("guard status").contains("rpm       no; install the steadfast .rpm package"));
    assert_succeeds(n1, &format!("{DOWNGRADE}; {RESTORE}; rpm -U --force --nodeps steadfast.rpm"));
    let text = assert_succeeds(n1, &format!("rpm -e steadfast; {DOWNGRADE}"));
    assert!(!text.contains("steadfast:"), "{text}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn downgrade_that_bypasses_the_guard_is_detected_and_repaired() {
    let Some(cluster) = set_up(test_name!(), 1) else { return };
    let [n1] = cluster.all();
    stop_groups(n1);
    for option in ["--noplugins", "--undefine __transaction_steadfast"] {
        assert_succeeds(n1, &format!("{DOWNGRADE} {option}"));
        assert_library(n1, 3);
        eventually("the older library to be detected", || {
            findings_on(n1, "n1").contains(&("older".to_owned(), LIBRARY.to_owned()))
        });
        n1.ok("repair --soak 1s");
        assert_library(n1, 4);
        // The repair prints the command that corrects the rpm database, and the guard allows it.
        let status = n1.ok("rollout status");
        assert!(status.contains("`dnf install libvendor-4.0-1`"), "{status}");
        // Until then, the version that rpm lists must not replace the repaired files.
        assert_refused(n1, "dnf -y reinstall libvendor", OLDER);
        assert_succeeds(n1, "dnf -y install libvendor-4.0-1; rpm --verify libvendor");
        eventually("n1 to be ready", || findings_on(n1, "n1").is_empty() && not_ready(n1, "n1").is_empty());
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn broken_standby_is_repaired_while_the_owner_is_down() {
    let Some(cluster) = set_up(test_name!(), 3) else { return };
    let [n1, n2, n3] = cluster.all();
    n1.ok("group offline idle");
    let warning = n2.run("guard allow libvendor-3.0-1 --reason typo");
    assert!((warning.stdout + &warning.stderr).contains("the baseline has no package `libvendor-3.0-1`"));
    for node in [n2, n3] {
        assert_succeeds(node, &format!("{DOWNGRADE} --noplugins"));
        // This verdict follows "not ready". A node that is only not ready would be tried, and could start the group.
        eventually("the node to be unable to run the resource", || {
            not_ready(n1, node.name()).iter().any(|entry| entry.degree == ReadinessLevel::Unable)
        });
    }
    n1.host().kill().unwrap();
    // These hosts have no watchdog.
    eventually("the loss of n1 to be confirmed", || n2.run("node confirm-down n1").code == Some(0));
    n2.ok("repair --node n2 --soak 1s");
    assert_library(n2, 4);
    wait_until_group_on(n2, "data", "n2");
}
