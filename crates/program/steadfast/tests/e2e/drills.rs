//! Drills: a standby that would not start a service is found before a failover needs it.

// needs-packages-full: busybox-static, procps, python3

mod changes;
mod checks;
mod isolation;
mod matrix;
mod moves;

use crate::e2e::cluster::{Cluster, Node, eventually};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::witness::add_witness;
use api::{DrillOutcome, DrillVerdict, EvidenceBasis, Protection, ProtectionState, Status};
use events::{DataDirectoryUnwritable, DrillFailed, DrillPassedAgain, GroupUnprotected};

const PROGRAM: &str = "/opt/app/run";
const SETTINGS: &str = "/opt/app/settings";

/// Reads its settings, which are shell commands, some time after it has started.
const SCRIPT: &str = "#!/bin/sh -e\nsleep 0.3\n. /opt/app/settings\nexec sleep 9999\n";

/// `keys` are added to the group.
fn configuration(keys: &str) -> String {
    format!(
        "[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\npreferred_owners = [\"n1\", \"n2\"]\n{keys}\n\
         [[group.resource]]\nname = \"app\"\ntype = \"process\"\ncommand = [\"{PROGRAM}\"]\n"
    )
}

/// Runs the program on n1, and waits until every node has recorded that owner.
fn start_app(cluster: &Cluster) {
    for node in cluster.nodes() {
        node.write_file(PROGRAM, SCRIPT);
        node.write_file(SETTINGS, "true\n");
        node.sh(&format!("chmod 755 {PROGRAM}"));
    }
    cluster.node(1).apply(&configuration("")).ok();
    wait_until_group_on(cluster.node(1), "web", "n1");
    let Status { revision, nodes, .. } = cluster.node(1).status();
    for node in cluster.nodes().filter(|node| nodes.iter().any(|member| member.name == node.name())) {
        node.until("the revision of n1", |status| status.revision >= revision);
    }
}

fn protection(status: &Status) -> Option<&Protection> {
    status.groups.first()?.protection.as_ref()
}

fn has_evidence(status: &Status, state: ProtectionState, basis: EvidenceBasis) -> bool {
    protection(status).is_some_and(|it| it.state == state && it.evidence.iter().all(|it| it.basis == basis))
}

/// Drills the group on n2.
fn drill(node: Node<'_>) -> DrillOutcome {
    let output = node.run("drill web --node n2 --json");
    let outcomes: Vec<DrillOutcome> = serde_json::from_str(&output.stdout).expect(&output.stderr);
    let code = match outcomes[0].verdict {
        DrillVerdict::Passed | DrillVerdict::Partial => 0,
        DrillVerdict::Failed => 3,
        _ => 1,
    };
    output.exited(code);
    outcomes[0].clone()
}

#[track_caller]
fn expect_drill(node: Node<'_>, verdict: DrillVerdict, words: &str) -> DrillOutcome {
    let outcome = drill(node);
    assert!(outcome.verdict == verdict && outcome.reason.contains(words), "{outcome:#?}");
    outcome
}

#[test]
#[ignore = "cargo xtask test"]
fn defect_on_the_standby_raises_an_alarm_with_the_programs_error_until_it_is_repaired() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = add_witness(&cluster);
    start_app(&cluster);
    n1.until("a drill", |status| has_evidence(status, ProtectionState::Protected, EvidenceBasis::Drill));
    assert!(n1.ok("status").contains("protected by n2, drill passed"));
    let metrics = n1.try_get(api::endpoints::METRICS.path).unwrap();
    assert!(metrics.contains(r#"group="web",node="n2",basis="drill"} 1"#), "{metrics}");

    n2.write_file(SETTINGS, "lisen 80\n");
    let status = n1.until("an alarm", |status| {
        has_evidence(status, ProtectionState::Unprotected, EvidenceBasis::FailedDrill)
    });
    let alarm = status.alarms.iter().find(|alarm| alarm.event == DrillFailed::ENTRY.id).unwrap();
    for words in ["lisen: not found", "it starts on n1", "/opt/app/settings differs"] {
        assert!(alarm.text.contains(words), "{alarm:?}");
    }
    n2.write_file(SETTINGS, "true\n");
    n1.until("no alarm", |status| {
        status.alarms.is_empty() && has_evidence(status, ProtectionState::Protected, EvidenceBasis::Drill)
    });
    n2.wait_for_event(DrillPassedAgain::ENTRY);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn update_that_begins_during_a_drill_raises_no_alarm() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = add_witness(&cluster);
    start_app(&cluster);
    // The update takes the lock of dpkg once the drill has begun. Until its end, the program fails.
    n2.write_file(SETTINGS, "exit 1\n");
    n2.write_file(
        "/root/update.py",
        "import fcntl, subprocess, time\n\
         while subprocess.call(['pgrep', '-f', '/opt/app/run']): time.sleep(0.02)\n\
         lock = open('/var/lib/dpkg/lock', 'w'); fcntl.lockf(lock, fcntl.LOCK_EX)\n\
         time.sleep(20); open('/opt/app/settings', 'w').close()\n",
    );
    n2.sh("python3 /root/update.py");
    n1.until("a drill", |status| has_evidence(status, ProtectionState::Protected, EvidenceBasis::Drill));
    assert_eq!(n2.events_with_id(DrillFailed::ENTRY.id).len(), 0);
}

#[test]
#[ignore = "cargo xtask test"]
fn node_whose_drill_has_failed_is_the_last_choice_but_is_never_excluded() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    start_app(&cluster);
    n1.apply(&configuration("").replace("\"shop\"", "\"shop\"\nwhen_none_ready = \"stay\"")).ok();
    // This fails only in a drill, where the node's own `/run` is absent.
    n2.sh("touch /run/real; echo 'test -e /run/real' > /opt/app/settings");
    expect_drill(n1, DrillVerdict::Failed, "it starts on n3");
    n1.until("n3 as the successor", |status| {
        protection(status).is_some_and(|it| it.successor.as_deref() == Some("n3"))
    });
    assert!(n1.run("group move web --to n2 --dry-run").stderr.contains("will probably not start on n2"));
    n1.host().kill().unwrap();
    wait_until_group_on(n2, "web", "n3");
    n3.ok("node drain n3");
    wait_until_group_on(n2, "web", "n2");
    n3.until("the real start to replace the verdict", |status| {
        status.alarms.iter().all(|alarm| alarm.event != DrillFailed::ENTRY.id)
    });
}

/// The case of the article: all nodes are damaged, and the service still runs.
#[test]
#[ignore = "cargo xtask test"]
fn failure_on_all_nodes_is_an_alarm_only_if_an_earlier_drill_passed() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = add_witness(&cluster);
    start_app(&cluster);
    eventually("the program to have read its settings", || {
        !n1.try_sh("pgrep -f '^sleep 9999'").stdout.is_empty()
    });
    let set_everywhere =
        |settings: &str| [n1, n2].iter().for_each(|node| node.write_file(SETTINGS, settings));
    set_everywhere("false\n");
    expect_drill(n1, DrillVerdict::Inconclusive, "it fails on n1 too");
    set_everywhere("true\n");
    expect_drill(n1, DrillVerdict::Passed, "");

    n2.stop();
    n2.start();
    n1.until("n2 to be back", |status| {
        has_evidence(status, ProtectionState::Protected, EvidenceBasis::Static)
    });
    set_everywhere("bash -c 'echo >/dev/tcp/10.99.0.3/5432'\n");
    expect_drill(n1, DrillVerdict::Inconclusive, "Network is unreachable");
    set_everywhere("false\n");
    expect_drill(n1, DrillVerdict::Failed, "would now not start on n1 either");
    n1.until("no protection", |status| {
        has_evidence(status, ProtectionState::Unprotected, EvidenceBasis::FailedDrill)
    });
    assert_eq!(online_on(n1, "web").as_deref(), Some("n1"));
}

#[test]
#[ignore = "cargo xtask test"]
fn drill_can_be_replaced_by_a_command_or_disabled_and_bad_requests_are_refused() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_app(&cluster);
    n1.apply(&configuration("drill = { command = [\"/bin/cat\", \"/etc/app.key\"] }")).ok();
    n1.write_file("/etc/app.key", "key");
    expect_drill(n1, DrillVerdict::Failed, "/etc/app.key is missing");
    n1.apply(&configuration("drill = \"off\"")).ok();
    expect_drill(n1, DrillVerdict::Skipped, "`drill = \"off\"`");
    n1.until("no alarm", |status| status.alarms.is_empty());
    let invalid = [
        "\"yes\"",
        "true",
        "{}",
        "{ command = [] }",
        "{ command = [\"cat\"] }",
        "{ command = \"/bin/true\" }",
    ];
    for value in
        invalid.into_iter().chain(["{ command = [1] }", "{ command = [\"/bin/true\"], user = \"a\" }"])
    {
        n1.apply(&configuration(&format!("drill = {value}"))).refused(&["drill"]);
    }
    n1.apply(&configuration("drill = { command = [\"/bin/cta\"] }")).ok();
    expect_drill(n1, DrillVerdict::Failed, "/bin/cta does not exist");
    n1.run("drill web --accept").exited(2);
    n1.run("drill shop").refused(&["no group `shop`"]);
    n1.run("drill web --node n9").refused(&["n9"]);
    n2.host().kill().unwrap();
    eventually("n2 to be down", || n1.run("drill web --node n2").stderr.contains("node n2 is down"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn slow_start_raises_an_early_alarm_only_once() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = add_witness(&cluster);
    start_app(&cluster);
    let check = "[[group.resource]]\nname = \"check\"\ntype = \"health-check\"\nexclusive = \"none\"\n\
                 command = [\"/bin/sh\", \"/opt/app/check\"]\ntimeout = \"1m\"\n";
    n1.write_file("/opt/app/check", "true");
    n2.write_file("/opt/app/check", "test -e /run/warm || sleep 35; touch /run/warm");
    n1.apply(&(configuration("") + check)).ok();
    n1.until("an alarm", |status| {
        has_evidence(status, ProtectionState::Unprotected, EvidenceBasis::FailedDrill)
    });
    n1.until("a pass", |status| has_evidence(status, ProtectionState::Protected, EvidenceBasis::Drill));
    expect_drill(n1, DrillVerdict::Passed, "");
}

/// The causes of public reports about other clusters. Each is noticed without a command.
#[test]
#[ignore = "cargo xtask test --full"]
fn change_of_a_sysctl_a_runtime_directory_or_a_user_id_is_noticed() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = add_witness(&cluster);
    let cases = [
        ("sysctl -w net.ipv4.ip_nonlocal_bind=0", "Cannot assign", "sysctl -w net.ipv4.ip_nonlocal_bind=1"),
        ("rm -r /run/app", "Directory nonexistent", "install -d -o shop /run/app"),
        ("usermod -u 5199 shop", "Permission denied", "usermod -u 5101 shop"),
        (": > /srv/lock", "stale lock", "rm /srv/lock"),
    ];
    for node in [n1, n2] {
        node.sh(&format!("useradd -M -u 5101 shop; {}; {}", cases[0].2, cases[1].2));
        node.write_file(PROGRAM, SCRIPT);
        node.sh(&format!("chmod 755 {PROGRAM}"));
        let settings =
            "date > /run/app/state; ls /srv >/dev/null; if [ -e /srv/lock ]; then echo stale lock; exit 1; fi
            exec busybox httpd -f -p 10.66.0.1:8080";
        node.write_file(SETTINGS, settings);
    }
    n1.apply(&(configuration("") + "user = \"shop\"\n")).ok();
    for (defect, words, repair) in cases {
        n1.until("a pass", |status| has_evidence(status, ProtectionState::Protected, EvidenceBasis::Drill));
        n2.sh(defect);
        n1.until(words, |status| status.alarms.iter().any(|alarm| alarm.text.contains(words)));
        n2.sh(repair);
    }
}

/// The sockets stand in for SSSD and for any other local service.
#[test]
#[ignore = "cargo xtask test --full"]
fn only_the_socket_for_user_lookups_is_reachable_in_a_drill() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_app(&cluster);
    for (name, verdict) in [("nss", DrillVerdict::Passed), ("pam", DrillVerdict::Inconclusive)] {
        let socket = |call: &str| {
            format!("import socket; s = socket.socket(1); s.{call}('/var/lib/sss/pipes/{name}')")
        };
        let server = format!("{}; s.listen(); import os, time; os.fork() or time.sleep(999)", socket("bind"));
        n2.sh(&format!("mkdir -p /var/lib/sss/pipes; python3 -c \"{server}\" >/dev/null 2>&1"));
        let command =
            format!("drill = {{ command = [\"/usr/bin/python3\", \"-c\", \"{}\"] }}", socket("connect"));
        n1.apply(&configuration(&command)).ok();
        expect_drill(n1, verdict, "");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn voter_that_cannot_write_removes_the_protection() {
    let cluster = formed!(2 of 3);
    let [n1, n2, witness] = add_witness(&cluster);
    start_app(&cluster);
    let is_in = |state| move |status: &Status| protection(status).is_some_and(|it| it.state == state);
    for voter in [n2, witness] {
        n1.until("protection", is_in(ProtectionState::Protected));
        let dir = voter.data_path("");
        voter.sh(&format!("mount --bind {dir} {dir}; mount -o remount,bind,ro {dir}"));
        n1.until("no protection", is_in(ProtectionState::Unprotected));
        // The alarms of a status are collected before its forecast, so that response may not have had the alarm yet.
        let status = n1.status();
        let expected = [DataDirectoryUnwritable::ENTRY.id, GroupUnprotected::ENTRY.id];
        assert!(voter.name() == "n3" || status.alarms.iter().any(|alarm| expected.contains(&alarm.event)));
        voter.sh(&format!("umount -l {dir}"));
    }
    n1.until("protection", is_in(ProtectionState::Protected));
}
