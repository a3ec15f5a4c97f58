//! `steadfast logs` and `steadfast report`, with programs, agents and units.

// needs-packages-full: systemd

use crate::e2e::cluster::{Node, WAIT_TIMEOUT, eventually, wait_for};
use crate::e2e::mixed_versions::Released;
use crate::e2e::witness::wait_online_on;
use lab::Init;
use std::io::{BufRead as _, BufReader};
use std::process::Child;
use std::sync::mpsc::{Receiver, channel};

const AGENT: &str = r#"#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="Talker"><parameters><parameter name="password"><content type="string"/>
</parameter></parameters><actions><action name="start"/><action name="stop"/></actions></resource-agent>' ;;
start) echo "logging in with $OCF_RESKEY_password"; touch /run/talker ;;
stop) rm -f /run/talker ;;
monitor) [ -e /run/talker ] || exit 7 ;;
*) exit 3 ;;
esac
"#;

/// Prints each line that is appended to `/run/say`, and fails with much output at the line `crash`.
const PROGRAM: &str = r#": > /run/say
printf 'started on %s \033[2J<b>\n' "$(hostname)"
tail -f -s 0.05 /run/say | while read -r line; do
    if [ "$line" = crash ]; then seq 2000; echo "FATAL: $DB was rejected"; kill $$; exit; fi
    echo "$line"
done
"#;

const FILE: &str = r#"# hunter2-comment
[cluster]
name = "shop"
[[notify]]
name = "chat"
command = ["/bin/true", "hunter2-hook"]
[[group]]
name = "web"
preferred_owners = ["n2"]
[[group.resource]]
name = "agent"
type = "ocf:e2e:Talker"
exclusive = "none"
parameters = { password = "hunter2-agent" }
[[group.resource]]
name = "app"
type = "process"
command = ["/bin/sh", "/steadfast/app", "hunter2-argument"]
environment = [{ name = "DB", secret = "db" }]
"#;

#[track_caller]
pub(super) fn run_shell(node: Node<'_>, script: &str) -> String {
    node.sh(&format!("cd /steadfast\n{script}"))
}

/// A running `logs --follow`.
struct Follower {
    child: Child,
    lines: Receiver<String>,
}

impl Follower {
    fn start(node: Node<'_>, arguments: &str) -> Self {
        let (mut child, (sender, lines)) = (node.spawn(&format!("logs --follow {arguments}")), channel());
        let stdout = BufReader::new(child.stdout.take().unwrap());
        std::thread::spawn(move || {
            stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { child, lines }
    }

    #[track_caller]
    fn next_line(&self) -> String {
        self.lines.recv_timeout(WAIT_TIMEOUT).expect("a line")
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn assert_bad_requests_are_rejected(node: Node<'_>) {
    node.run("logs mail").refused(&["no group named `mail`"]);
    node.run("logs web/none").refused(&["has no resource `none`"]);
    node.run("logs web --node n9").refused(&["no node named `n9`"]);
    for arguments in ["logs web/../x", "logs /app", "logs web -n 5001"] {
        node.run(arguments).exited(2);
    }
    for query in ["lines=5001", "lines=-1", "cursor=x"] {
        assert_eq!(node.request_locally("GET", &format!("/v1/logs/web?{query}"), "").status, 400, "{query}");
    }
}

/// Creates a report, and returns the command's JSON output, the archive's file names, and all its contents.
fn create_report(node: Node<'_>, file: &str, options: &str) -> (serde_json::Value, String, String) {
    let result =
        serde_json::from_str(&node.ok(&format!("report --json --out /steadfast/{file} {options}"))).unwrap();
    assert_eq!(run_shell(node, &format!("stat -c %a {file}")), "600\n");
    (result, run_shell(node, &format!("tar -tzf {file}")), run_shell(node, &format!("tar -xzOf {file}")))
}

/// Checks the default file name, standard output, and the destinations that are rejected.
fn assert_report_destinations(node: Node<'_>, existing_file: &str) {
    node.run(&format!("report --out {existing_file}")).refused(&["cannot create", "exists"]);
    for command in ["report --out", "backup"] {
        node.run(&format!("{command} /steadfast/none/x"))
            .refused(&["directory /steadfast/none does not exist"]);
    }
    for options in ["--out - --json", "--out /"] {
        node.run(&format!("report {options}")).exited(2);
    }
    let report = format!("{} report --without-logs", env!("CARGO_BIN_EXE_steadfast"));
    run_shell(node, &format!("file=$({report}); tar -xzf $file; test -f ${{file%.tar.gz}}/README.txt"));
    assert!(run_shell(node, &format!("{report} --out - | tar -tz")).ends_with("/README.txt\n"));
}

#[test]
#[ignore = "cargo xtask test"]
fn logs_and_report_come_from_all_nodes_without_secrets_and_without_quorum() {
    let cluster = hosts!(3);
    let [n1, n2, n3] = cluster.all();
    for node in cluster.nodes() {
        node.write_file("/steadfast/app", PROGRAM);
        node.write_file("/usr/lib/ocf/resource.d/e2e/Talker", AGENT);
        run_shell(node, "chmod +x /usr/lib/ocf/resource.d/e2e/Talker");
    }
    cluster.form(1..=3);
    n1.run_with("secret set db", "hunter2-stored").ok();
    n1.apply(FILE).ok();
    wait_online_on(n1, n2);
    // `logs` resolves names in the local database, and n3 may not have applied the configuration yet.
    cluster.wait_until_settled(&[n1, n2, n3]);
    let follower = Follower::start(n1, "web/app");
    assert_eq!(follower.next_line(), "n2 web/app: started on n2 \\u{1b}[2J<b>");
    let agent = n3.ok("logs web/agent");
    assert!(agent.starts_with("n2 web/agent: logging in with (secret)\n"), "{agent}");
    assert!(agent.ends_with("`start` exited with code 0 (success)\n"), "{agent}");
    assert_bad_requests_are_rejected(n1);

    // The follower gets every line once, across a crash, a restart and a move.
    run_shell(n2, "echo crash >> /run/say");
    for number in 1..=2000 {
        assert_eq!(follower.next_line(), format!("n2 web/app: {number}"));
    }
    assert_eq!(follower.next_line(), "n2 web/app: FATAL: (secret) was rejected");
    assert!(follower.next_line().starts_with("n2 web/app: started on n2"));
    let failure = n2.wait_for_event(events::ResourceFailed::ENTRY).text;
    assert!(failure.contains("2000\\nFATAL: (secret) was rejected"), "{failure}");
    n1.ok("group move web --to n3");
    assert!(follower.next_line().starts_with("n3 web/app: started on n3"));
    assert_eq!(n2.ok("logs web/app -n 1").lines().map(|line| &line[..2]).collect::<Vec<_>>(), ["n2", "n3"]);

    let (token, credential, identity) = (n1.token(""), n1.ok("credential create ops"), n1.identity());
    let (result, files, contents) = create_report(n1, "all.tar.gz", "");
    assert_eq!(result["missing"], serde_json::json!([]));
    for file in ["README.txt", "history.json", "n1/system.json", "n2/logs/web+app.log", "n3/events.json"] {
        assert!(files.contains(file), "{file} is not in\n{files}");
    }
    assert!(contents.contains("FATAL: (secret) was rejected") && !contents.contains('\u{1b}'));
    for secret in
        ["hunter2", "PRIVATE KEY", &token, credential.trim(), identity.heartbeat_key.expose_secret()]
    {
        assert!(!contents.contains(secret), "the report contains {secret}");
    }
    assert_report_destinations(n1, "/steadfast/all.tar.gz");

    n1.kill();
    n3.kill();
    n2.until("quorum is lost", |status| !status.quorum.has);
    let partial = n2.run("logs web/app").exited(0);
    assert!(
        partial.stdout.contains("FATAL") && partial.stderr.contains("the logs of n3 are missing"),
        "{partial:?}"
    );
    let (result, files, _) = create_report(n2, "partial.tar.gz", "--without-logs");
    assert!(result["missing"][0].as_str().unwrap().starts_with("nodes/n1: "), "{result}");
    assert!(files.contains("n2/events.json") && !files.contains("n3/") && !files.contains(".log"), "{files}");
}

/// Boots systemd with a journal, and installs a unit that prints the lines of `/run/say`.
fn boot_with_journal(node: Node<'_>) {
    node.host().reboot_with(Init::Systemd).unwrap();
    let write_unit = |name: &str, text: &str| node.write_file(&format!("{}/{name}", Init::UNITS), text);
    write_unit("talker.service", "[Service]\nExecStart=tail -F -s 0.05 /run/say\nStandardOutput=journal\n");
    write_unit(
        "systemd-journald.service",
        "[Service]\nType=notify\nExecStart=/lib/systemd/systemd-journald\nStandardOutput=null\n",
    );
    node.write_file("/etc/systemd/journald.conf", "[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\n");
    run_shell(node, "echo first > /run/say; systemctl daemon-reload; systemctl start systemd-journald");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn logs_of_a_unit_come_from_its_journal() {
    if let Err(reason) = Init::Systemd.supported() {
        return lab::skip(test_name!(), &reason);
    }
    let cluster = hosts!(2);
    let [n1, n2] = cluster.all();
    boot_with_journal(n2);
    cluster.form(1..=2);
    let group = "[[group]]\nname = \"web\"\n[[group.resource]]\nname = \"unit\"\ntype = \"systemd:talker\"\n";
    n2.apply(&format!("[cluster]\nname = \"shop\"\n{group}")).ok();
    wait_online_on(n1, n2);
    let first = wait_for("the first line", || {
        let logs: api::Logs = serde_json::from_str(&n1.ok("logs web --json")).unwrap();
        logs.lines.into_iter().find(|line| line.text == "first")
    });
    assert!(first.node == "n2" && first.time.is_some(), "{first:?}");

    let follower = Follower::start(n1, "web/unit --json");
    let next_text = || serde_json::from_str::<api::LogLine>(&follower.next_line()).unwrap().text;
    eventually("the follower to catch up", || next_text() == "first");
    run_shell(n2, "seq 300 >> /run/say; printf 'a\\033b\\n' >> /run/say");
    for number in 1..=300 {
        assert_eq!(next_text(), number.to_string());
    }
    assert_eq!(next_text(), "a\u{1b}b");
    let (_, files, _) = create_report(n1, "units.tar.gz", "");
    assert!(files.contains("n2/logs/web+unit.log"), "{files}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn released_node_is_named_in_logs_and_adds_its_events_to_a_report() {
    let Some(released) = Released::find_second(test_name!()) else { return };
    let cluster = hosts!(2);
    let [n1, n2] = cluster.all();
    n1.start_program(&released.program);
    n1.ok("init --name shop");
    n2.start();
    n2.join(n1);
    n1.apply(crate::e2e::witness::FILE).ok();
    eventually("n2 to report the version of n1", || {
        n2.run("logs web").stderr.contains("the logs of n1 are missing: the node runs a version before 0.3.0")
    });
    let (_, files, contents) = create_report(n2, "mixed.tar.gz", "");
    assert!(files.contains("n1/events.json") && !contents.contains("open-sesame"), "{files}");
}
