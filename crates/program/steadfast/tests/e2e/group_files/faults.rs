//! Published files and the loss of nodes.

use super::*;
use events::FilesNotInstalled;

#[test]
#[ignore = "cargo xtask test --full"]
fn returning_and_new_nodes_catch_up_from_any_survivor() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, n4] = cluster.all();
    start_app(&cluster, "on_publish = 'SIGHUP'");
    n1.write_file(SETTINGS, "version=2\n");
    // The publication begins before n2 is known to be down.
    n2.power_off();
    assert!(n1.run(PUBLISH).exited(0).stderr.contains("n2 is down"));
    n1.power_off();
    n2.power_on();
    n2.start();
    eventually("the takeover", || online_on(n3, "web").is_some_and(|owner| owner != "n1"));
    eventually("n2 to catch up", || n2.read_file(SETTINGS) == b"version=2\n");
    n4.start();
    n4.join(n3);
    eventually("the new node to catch up", || {
        file_status(n3).nodes.iter().all(|node| node.version == Some(2))
    });
    assert_eq!(
        (loaded_version(n2) + &loaded_version(n3), describe_files(n4)),
        ("2".into(), describe_files(n3))
    );
}

#[test]
#[ignore = "cargo xtask test --full"]
fn node_that_cannot_install_a_version_is_no_successor_until_it_can() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = add_witness(&cluster);
    start_app(&cluster, "on_publish = 'SIGHUP'");
    n1.sh("echo shop:x:4711:4711::/:/bin/false >>/etc/passwd; cd /etc/app; echo version=2 >settings; chown shop settings");
    n1.ok(&format!("{PUBLISH} --allow-unprotected"));
    wait_for_alarm(n1, FilesNotInstalled::ENTRY, "user `shop`");
    n1.run("group move web --to n2").refused(&["version 2 of the group's files is not installed"]);
    n2.run(PUBLISH).refused(&["has not installed the current version"]);
    n2.sh("echo shop:x:4711:4711::/:/bin/false >>/etc/passwd");
    n1.until("no alarm", |status| status.alarms.is_empty());
    n1.ok("group move web --to n2");
    eventually("the start", || loaded_version(n2) == "2");

    n1.power_off();
    n2.until("the loss of n1", |status| status.nodes.iter().any(|node| node.state == api::NodeState::Down));
    n2.write_file(SETTINGS, "version=3\n");
    n2.run(PUBLISH).refused(&["no second node", "--allow-unprotected"]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn edit_without_quorum_makes_the_status_stale_and_survives_on_the_same_owner() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    start_app(&cluster, "");
    assert!(!file_status(n1).stale);
    [n2, n3].iter().for_each(|node| node.power_off());
    eventually("the stop", || {
        file_status(n1).stale && n1.try_sh("pgrep -f '/opt/app/[r]un'").code == Some(1)
    });
    n1.write_file(SETTINGS, "version=edited\n");
    let status = n1.run("files status web").exited(0);
    assert!(
        status.stdout.contains("unknown (last report: ") && status.stderr.contains("stale"),
        "{status:?}"
    );

    n3.power_on();
    n3.start();
    wait_until_group_on(n3, "web", "n1");
    assert!(!file_status(n1).stale);
    eventually("the start", || loaded_version(n1) == "edited");
    wait_for_alarm(n3, FilesDrifted::ENTRY, SETTINGS);
}

/// Begins a publication on n3 whose trial on n1 does not end for a few seconds.
fn begin_slow_trial(cluster: &Cluster) -> std::process::Child {
    let [n1, _, n3] = cluster.all();
    let check = "[[group.resource]]\nname = 'check'\ntype = 'health-check'\ntimeout = '8s'\nexclusive = 'none'\n\
                 command = ['/bin/sh', '-c', 'if tail -n 1 /run/app.log | grep -q 2; then sleep 5; fi']";
    start_app(cluster, &format!("on_publish = 'SIGHUP'\n{check}"));
    n3.write_file(SETTINGS, "version=2\n");
    let command = n3.spawn(&format!("{PUBLISH} --skip-drill"));
    eventually("the trial", || loaded_version(n1) == "2");
    command
}

#[test]
#[ignore = "cargo xtask test --full"]
fn owner_returns_to_the_published_version_if_the_coordinator_is_lost() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    let mut command = begin_slow_trial(&cluster);
    n3.power_off();
    command.wait().unwrap();
    eventually("the published version", || loaded_version(n1) == "1");
    assert_eq!((describe_files(n1), file_status(n2).version), (describe_files(n2), Some(1)));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn power_loss_during_a_trial_leaves_only_the_published_version() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    let mut command = begin_slow_trial(&cluster);
    n1.power_off();
    assert!(!command.wait().unwrap().success());
    wait_until_group_on(n3, "web", "n2");
    n1.power_on();
    n1.start();
    eventually("the move", || n3.run("group move web --to n1").code == Some(0));
    eventually("the start", || !loaded_version(n1).is_empty());
    assert_eq!((n1.sh("cat /run/app.log"), n2.sh("cat /run/app.log")), ("1\n".into(), "1\n".into()));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn refused_restore_stores_no_files() {
    let cluster = formed!(2 of 3);
    let [n1, _, n3] = cluster.all();
    start_app(&cluster, "on_publish = 'ignore'");
    let archives = |node: Node<'_>| node.sh(&format!("find {} -path '*/archives/*'", node.data_path("")));
    assert_ne!(archives(n1), "");
    n3.start();
    n3.ok("init --name other");
    n3.run_with("restore -", &n1.ok("backup -")).refused(&["already a member"]);
    assert_eq!(archives(n3), "");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn largest_version_is_restored_from_a_backup() {
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = cluster.all();
    start_app(&cluster, "on_publish = 'ignore'");
    n1.sh("cd /etc/app; head -c 16777206 /dev/urandom | split -b 8397 -a 3; test $(find . | wc -l) = 2000");
    n1.ok(&format!("{PUBLISH} --skip-drill"));
    let checksum = |node: Node<'_>| node.sh("cat /etc/app/* | cksum");
    let (expected, backup) = (checksum(n1), n2.ok("backup -"));
    [n1, n2].iter().for_each(|node| node.power_off());
    n3.start();
    n3.run_with("restore -", &backup).exited(0);
    ["n1", "n2"].iter().for_each(|old| drop(n3.ok(&format!("node confirm-down {old}"))));
    wait_until_group_on(n3, "web", "n3");
    assert_eq!((checksum(n3), file_status(n3).version), (expected, Some(2)));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn program_that_has_just_started_is_signalled_once_it_has_its_handler() {
    let cluster = formed!(2);
    let n1 = cluster.node(1);
    for node in cluster.nodes() {
        node.write_script("/opt/app/run", &SCRIPT.replace("trap load", "sleep 3\ntrap load"));
    }
    n1.write_file(SETTINGS, "version=1\n");
    n1.apply(&configuration("on_publish = 'SIGHUP'")).ok();
    wait_until_group_on(n1, "web", "n1");
    let pid = service_pid(n1);
    n1.ok(&format!("{PUBLISH} --skip-drill"));
    assert_eq!(service_pid(n1), pid);
}
