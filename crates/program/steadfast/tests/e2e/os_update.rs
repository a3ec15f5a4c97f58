//! Rolling OS updates, on hosts under systemd. The update command and the reboots affect only the test's hosts.
// needs-packages-full: systemd

use crate::e2e::cluster::ask::{exchange, request};
use crate::e2e::cluster::{Cluster, Node, eventually};
use crate::e2e::components::shelf::{SHELF, Shelf, findings_on, set_up_validated, sh};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::rollouts::rollout;
use api::{RolloutNodeState, RolloutState, RolloutStatus};
use std::time::{Duration, Instant};

/// The update command of the tests. It records its arguments, and then runs the script that the test has installed.
pub(crate) const COMMAND: &str = "/steadfast/update";
const RUNS: &str = "/steadfast/runs";

/// The time that a test waits for several nodes to be updated.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(240);

pub(crate) fn install_command(node: Node<'_>, script: &str) {
    node.write_file(COMMAND, format!("#!/bin/sh -e\necho \"run $*\" >>{RUNS}\n{script}\n"));
    node.sh(&format!("chmod +x {COMMAND}; touch {RUNS}"));
}

/// The number of times that the command has started on a node.
pub(crate) fn runs(node: Node<'_>) -> usize {
    node.sh(&format!("cat {RUNS}")).lines().count()
}

/// Completes the reboots that `nodes` request, until the rollout satisfies `holds`. Returns the rollout and the names
/// of the rebooted nodes. Checks that at most one node is out of service.
#[track_caller]
pub(crate) fn reboot_until(
    nodes: &[Node<'_>],
    holds: impl Fn(&RolloutStatus) -> bool,
) -> (RolloutStatus, Vec<String>) {
    let (started, mut rebooted, mut history) = (Instant::now(), Vec::new(), Vec::new());
    loop {
        for node in nodes.iter().filter(|node| node.has_halted()) {
            node.complete_reboot();
            rebooted.push(node.name().to_owned());
        }
        let Some(status) = nodes.iter().find_map(|node| rollout(*node)) else {
            assert!(started.elapsed() < UPDATE_TIMEOUT, "no node responds");
            continue;
        };
        let states: Vec<RolloutNodeState> = status.nodes.iter().map(|node| node.state).collect();
        let is_active =
            |state: &&RolloutNodeState| ![RolloutNodeState::Waiting, RolloutNodeState::Done].contains(state);
        assert!(states.iter().filter(is_active).count() <= 1, "{status:?}");
        history.push(format!("{states:?} {:?}", status.at));
        history.dedup();
        if holds(&status) {
            return (status, rebooted);
        }
        if has_stopped(&status) || started.elapsed() > UPDATE_TIMEOUT {
            let logs: Vec<String> =
                nodes.iter().map(|node| format!("-- {}\n{}", node.name(), node.unit_log())).collect();
            panic!("{status:?}\n{}\n{}", history.join("\n"), logs.join("\n"));
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn has_stopped(status: &RolloutStatus) -> bool {
    [RolloutState::Finished, RolloutState::Failed, RolloutState::Aborted].contains(&status.state)
}

pub(crate) fn has_finished(status: &RolloutStatus) -> bool {
    status.state == RolloutState::Finished
}

#[track_caller]
fn wait_for_failure(nodes: &[Node<'_>], words: &[&str]) {
    let reason = reboot_until(nodes, |status| status.state == RolloutState::Failed).0.reason.unwrap();
    assert!(words.iter().all(|word| reason.contains(word)), "{reason}");
}

fn resume(nodes: &[Node<'_>]) {
    nodes[0].ok("rollout resume --no-wait");
}

/// Three nodes under systemd with a baseline, of which n1 runs the group `db`.
fn set_up(cluster: &Cluster, test: &str) -> Option<()> {
    let shelf = Shelf::or_skip(test)?;
    cluster.form_under_systemd(&cluster.all::<3>())?;
    set_up_validated(cluster, &shelf);
    Some(())
}

fn install_newer_package() -> String {
    format!("dpkg -i {SHELF}/helped-5.0-1.deb")
}

#[test]
#[ignore = "cargo xtask test --full"]
fn nodes_are_updated_and_rebooted_in_turn_and_the_baseline_is_raised() {
    let cluster = hosts!(3);
    let Some(()) = set_up(&cluster, test_name!()) else { return };
    let nodes @ [n1, n2, n3] = cluster.all();
    let install = install_newer_package();
    // The command fails if the group still runs on the node.
    let check = "if grep -qsx helped $(sed 's,.*,/proc/&/comm,' /steadfast/pids); then exit 9; fi";
    // A drill runs the same program in a copy of the node.
    let pids = "grep -sL steadfast-drill /proc/[0-9]*/cgroup | cut -d / -f 3";
    let check = format!("{pids} >/steadfast/pids; {check}");
    install_command(n1, &format!("{check}; {install}; touch /run/reboot-required"));
    install_command(
        n2,
        &format!("{check}; systemctl restart steadfast; {install}; systemctl daemon-reexec; echo all-done"),
    );
    install_command(n3, &format!("{check}; {install}; mkdir -p /boot; touch /boot/vmlinuz-99"));
    n3.ok("node drain n3");
    let planned = n2.run(&format!("cluster update-os --dry-run -- {COMMAND}")).exited(3).stdout;
    assert!(planned.contains("n3") && rollout(n2).is_none(), "{planned}");

    let words = "$HOME %n it's;* --json";
    let started = n2.ok(&format!("cluster update-os --soak 1s --no-wait --json -- {COMMAND} {words}"));
    let started: api::RolloutStarted = serde_json::from_str(&started).unwrap();
    assert_eq!((started.id, started.nodes[2].name.as_str()), (Some(1), "n1"));
    n1.run("cluster update-os -- true").refused(&["only one rollout can run at a time"]);
    let (status, rebooted) = reboot_until(&nodes, has_finished);

    assert_eq!(rebooted, ["n3", "n1"], "{status:?}");
    assert_eq!(status.command.unwrap(), format!(r"{COMMAND} '$HOME' '%n' 'it'\''s;*' --json"));
    for node in nodes {
        assert_eq!(node.sh(&format!("cat {RUNS}")).trim(), format!("run {words}"));
        node.until("baseline 2 applies", |status| status.baseline.generation == Some(2));
        eventually("no file differs", || findings_on(n1, node.name()).is_empty());
        assert!(node.events_with_id(events::ResourceFailed::ENTRY.id).is_empty());
    }
    assert!(
        format!("{:?}", n2.events_with_id(events::OsUpdateCommandSucceeded::ENTRY.id)).contains("all-done")
    );
    assert!(online_on(n2, "db").is_some_and(|owner| owner != "n3"));
    assert!(n1.ok("node list").contains("drain"), "n3 must stay drained");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn update_stops_at_a_failing_node_until_an_administrator_resumes_or_aborts_it() {
    let cluster = hosts!(3);
    let Some(()) = set_up(&cluster, test_name!()) else { return };
    let [n1, n2, n3] = cluster.all();
    let nodes = [n1, n2, n3];
    n1.run("cluster update-os -- ./update").refused(&["neither a program name nor an absolute path"]);
    n1.run("cluster update-os --node n9 -- true").refused(&["no node named `n9`"]);
    let start = format!("cluster update-os --node n2 --node n1 --soak 1s --timeout 10s -- {COMMAND}");
    n1.run(&start).refused(&["n2, preparing", "does not exist"]);

    install_command(n1, "");
    install_command(n2, "echo 'E: no space left' >&2; exit 100");
    n1.run("rollout resume").refused(&["n2, applying", "status 100", "E: no space left", "output.log"]);
    assert!(format!("{:?}", n3.wait_for_event(events::RolloutNodeFailed::ENTRY)).contains("n2"));
    n1.run("group move db --to n2").exited(1);
    let token = n1.ok("credential create night-shift --role operator");
    for path in ["/v1/rollout/resume", "/v1/os-update"] {
        let text = request("POST", path, &format!("authorization: Bearer {}\r\n", token.trim()), "");
        let response = exchange(n1.connect(&n1.address(), &n1.identity().ca_certificate, None), &text);
        assert_eq!(response.status, 403, "{path}: {response:?}");
    }

    install_command(n2, "echo waiting-for-a-mirror; setsid sleep 7777 & wait");
    resume(&nodes);
    wait_for_failure(&nodes, &["timed out after 10", "waiting-for-a-mirror"]);
    assert!(!n2.try_sh("cat /proc/[0-9]*/cmdline").stdout.contains("sleep\x007777"));

    install_command(n2, &format!("dpkg -i {SHELF}/helped-3.0-1.deb"));
    resume(&nodes);
    wait_for_failure(&nodes, &["n2, probing", "not ready for db/data", "older"]);
    assert_eq!((runs(n1), runs(n2), online_on(n3, "db").as_deref()), (0, 3, Some("n1")));

    n1.ok("rollout abort");
    let (status, _) = reboot_until(&nodes, |status| status.state == RolloutState::Aborted);
    assert!(status.remarks.concat().contains("steadfast node resume n2"), "{status:?}");
    sh(n2, "dpkg -i helped-4.0-1.deb");
    n1.run("group move db --to n2").exited(1);
    n1.ok("node resume n2");

    // Only one node is updated, so the nodes differ afterwards.
    install_command(n2, &format!("{}; touch /run/reboot-needed", install_newer_package()));
    let output = n1
        .run(&format!("cluster update-os --node n2 --soak 1s --reboot never -- {COMMAND}"))
        .exited(0)
        .stderr;
    assert!(output.contains("n2 needs a reboot") && output.contains("baseline was not raised"), "{output}");
    n3.wait_for_event(events::OsUpdateBaselineNotRaised::ENTRY);
    assert!(n1.status().baseline.generation == Some(1) && !n2.has_halted());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn update_survives_the_loss_of_the_leader_and_never_repeats_a_command_by_itself() {
    let cluster = hosts!(3);
    let nodes = cluster.all::<3>();
    let Some(()) = cluster.form_under_systemd(&nodes) else { return };
    for node in nodes {
        install_command(node, "while [ -e /steadfast/hold ]; do sleep 0.2; done");
        node.write_file("/steadfast/hold", "");
    }
    let leader = cluster.wait_until_settled(&nodes);
    leader.ok(&format!("cluster update-os --soak 1s --reboot-timeout 20s --no-wait -- {COMMAND}"));
    let (status, _) = reboot_until(&nodes, |_| nodes.iter().any(|node| runs(*node) > 0));
    let [first, second] =
        [0, 1].map(|index| nodes.into_iter().find(|node| node.name() == status.nodes[index].name).unwrap());
    assert_eq!(status.nodes[2].name, leader.name());

    leader.host().kill().unwrap();
    cluster.wait_for_leader_among(&[first, second]);
    first.sh("rm /steadfast/hold");
    let waits = |status: &RolloutStatus| status.at.as_ref().is_some_and(|at| at.contains("is down"));
    reboot_until(&[first, second], |status| status.nodes[0].state == RolloutNodeState::Done && waits(status));
    assert_eq!(runs(second), 0);
    leader.complete_reboot();

    reboot_until(&nodes, |_| runs(second) == 1);
    second.complete_reboot();
    wait_for_failure(&nodes, &["interrupted by a reboot"]);
    assert_eq!(runs(second), 1);

    install_command(second, "touch /run/reboot-required");
    resume(&[first, leader]);
    wait_for_failure(&[first, leader], &["restarting", "did not return within 20"]);
    assert_eq!(runs(leader), 0);
    second.complete_reboot();
    leader.sh("rm /steadfast/hold");
    cluster.wait_for_leader_among(&nodes);
    resume(&nodes);
    let (_, rebooted) = reboot_until(&nodes, has_finished);
    assert_eq!(([first, second, leader].map(runs), rebooted.len()), ([1, 2, 1], 0));
}

/// A group whose service exits at once on a node that has the file `/steadfast/broken`.
const FRAGILE: &str = "[cluster]\nname = \"shop\"\n[[group]]\nname = \"db\"\npreferred_owners = [\"n1\"]\n\
                       [[group.resource]]\nname = \"data\"\ntype = \"process\"\nexclusive = \"none\"\n\
                       command = [\"/bin/sh\", \"-c\", \"test ! -e /steadfast/broken && exec sleep 1d\"]\n";

#[test]
#[ignore = "cargo xtask test --full"]
fn last_working_node_is_not_updated_and_abort_completes_the_current_node() {
    let cluster = hosts!(3);
    let nodes @ [n1, n2] = [cluster.node(1), cluster.node(2)];
    let Some(()) = cluster.form_under_systemd(&nodes) else { return };
    let [.., witness] = crate::e2e::witness::add_witness(&cluster);
    // A drill would find the defect before the group is tried on the node.
    n1.apply(&FRAGILE.replace("preferred_owners", "drill = \"off\"\npreferred_owners")).ok();
    wait_until_group_on(n1, "db", "n1");
    install_command(n1, "");
    install_command(n2, "touch /steadfast/broken");
    let start = |options: &str| n1.ok(&format!("cluster update-os --no-wait {options} -- {COMMAND}"));

    witness.stop();
    n1.until("the witness is down", |status| status.quorum.present < 3);
    start("--soak 1h");
    reboot_until(&nodes, |status| status.at.as_ref().is_some_and(|at| at.contains("witness n3 is down")));
    witness.start_witness();
    wait_for_failure(&nodes, &["n2, soaking", "db/data failed on the node"]);
    wait_until_group_on(n1, "db", "n1");
    resume(&nodes);
    wait_for_failure(&nodes, &["n2, soaking"]);
    wait_until_group_on(n1, "db", "n1");
    n1.ok("rollout abort");
    assert!(n1.ok("rollout status").contains("n2 is paused because it has failed its test"));

    n1.ok("resource clear db/data");
    n1.until("an alarm", |status| status.alarms.iter().any(|alarm| alarm.text.contains("n2 is paused")));
    n1.ok("node resume n2");
    start("--node n1");
    wait_for_failure(&nodes, &["n1, draining", "group db failed on another node"]);
    wait_until_group_on(n1, "db", "n1");
    assert_eq!((runs(n1), runs(n2)), (0, 1));
    n1.ok("rollout abort");

    install_command(
        n2,
        "rm /steadfast/broken; until [ -e /steadfast/go ]; do sleep 0.2; done; touch /steadfast/end",
    );
    start("--reboot always");
    reboot_until(&nodes, |_| runs(n2) == 2);
    n1.ok("rollout abort");
    n2.write_file("/steadfast/go", "");
    let (status, rebooted) = reboot_until(&nodes, |status| status.state == RolloutState::Aborted);
    n2.sh("test -e /steadfast/end");
    assert_eq!((runs(n1), rebooted, status.remarks), (0, vec!["n2".to_owned()], Vec::new()));
    cluster.wait_until_settled(&nodes);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn os_update_waits_for_a_file_share_witness() {
    let cluster = hosts!(2);
    let nodes @ [n1, _] = cluster.all();
    let Some(()) = cluster.form_under_systemd(&nodes) else { return };
    nodes.into_iter().for_each(|node| install_command(node, ""));
    n1.sh("mkdir /srv/shared/vote");
    n1.ok("quorum set dir:/srv/shared/vote");
    let wait_for_votes = |count| {
        nodes.map(|node| node.until("the votes", |it| it.quorum.votes == 3 && it.quorum.present == count))
    };
    wait_for_votes(3);
    n1.sh("mv /srv/shared/vote /srv/shared/away");
    wait_for_votes(2);
    n1.ok(&format!("cluster update-os --no-wait --soak 1s --reboot always -- {COMMAND}"));
    reboot_until(&nodes, |status| {
        status.at.as_ref().is_some_and(|at| at.contains("witness") && at.contains("is down"))
    });
    assert_eq!(nodes.map(runs), [0, 0]);
    n1.sh("mv /srv/shared/away /srv/shared/vote");
    assert_eq!(reboot_until(&nodes, has_finished).1.len(), 2, "both nodes were rebooted");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn update_that_removes_a_program_fails_until_the_group_has_started_on_the_node() {
    let cluster = hosts!(3);
    let nodes @ [n1, n2] = [cluster.node(1), cluster.node(2)];
    let Some(()) = cluster.form_under_systemd(&nodes) else { return };
    crate::e2e::witness::add_witness(&cluster);
    for node in nodes {
        node.sh("cp /bin/sh /steadfast/shell");
    }
    n1.apply(&FRAGILE.replace("/bin/sh", "/steadfast/shell")).ok();
    wait_until_group_on(n1, "db", "n1");
    install_command(n1, "");
    install_command(n2, "rm /steadfast/shell");
    n1.ok(&format!("cluster update-os --no-wait --soak 1s -- {COMMAND}"));
    wait_for_failure(&nodes, &["n2, "]);
    resume(&nodes);
    wait_for_failure(&nodes, &["n2, "]);
    assert_eq!(runs(n1), 0);
    n2.sh("cp /bin/sh /steadfast/shell");
    resume(&nodes);
    reboot_until(&nodes, has_finished);
    assert_eq!(nodes.map(runs), [1, 1]);
}
