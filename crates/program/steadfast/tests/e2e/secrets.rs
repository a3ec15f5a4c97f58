//! Secrets reach resources, and appear in no output of the cluster.

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::hooks::read_or_empty;

const VALUE: &str = "s3cr3t $(id) \"quoted\"";

/// An agent that records its password. Its check prints the password and fails if `/run/broken` exists.
const AGENT: &str = r#"#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="Login"><version>1.0</version><parameters>
<parameter name="password"><content type="string"/></parameter></parameters><actions>
<action name="start" timeout="20s"/><action name="stop" timeout="20s"/><action name="monitor" timeout="20s"/>
<action name="meta-data" timeout="5s"/></actions></resource-agent>' ;;
start) printf %s "$OCF_RESKEY_password" > /run/agent ;;
stop) rm -f /run/agent /run/broken ;;
monitor) [ -e /run/agent ] || exit 7; [ ! -e /run/broken ] || { echo "denied: $OCF_RESKEY_password" >&2; exit 1; } ;;
esac
"#;

const FILE: &str = r#"
[cluster]
name = "shop"
[[group]]
name = "db"
[[group.resource]]
name = "agent"
type = "ocf:e2e:Login"
looks_alive = "1s"
parameters = { password = { secret = "db" } }
[[group.resource]]
name = "app"
type = "process"
command = ["/bin/sh", "-c", "printenv PASSWORD > /run/process; exec sleep 1000"]
environment = [{ name = "PASSWORD", secret = "db" }]
"#;

#[test]
#[ignore = "cargo xtask test"]
fn secret_reaches_resources_and_appears_in_no_output() {
    let cluster = formed!(1);
    let n1 = cluster.node(1);
    n1.write_script("/usr/lib/ocf/resource.d/e2e/Login", AGENT);
    let refused = n1.apply(FILE);
    assert!(refused.stderr.contains("steadfast secret set db"), "{}", refused.stderr);
    for invalid in ["", "abc", "with\0nul", &"a".repeat(8_193), &"a".repeat(100_000)] {
        n1.run_with("secret set db", invalid).refused(&[]);
    }
    let unknown = n1.run("secret remove db").refused(&["no secret named", "next: steadfast secret list"]);
    assert!(!unknown.contains("secret set"), "{unknown}");
    n1.run_with("secret set db", &format!("{VALUE}\n")).ok();
    let applied = n1.apply(FILE).exited(0);
    eventually("both resources have the value", || {
        read_or_empty(n1, "/run/agent") == VALUE && read_or_empty(n1, "/run/process") == format!("{VALUE}\n")
    });
    n1.run("secret remove db").refused(&["db/agent"]);

    n1.run_with("secret set db", "s3cr3t-changed").ok();
    n1.write_file("/run/broken", "");
    let failure = n1.wait_for_event(events::ResourceFailed::ENTRY);
    assert!(failure.text.contains("denied: (secret)"), "{}", failure.text);
    eventually("the restart uses the new value", || read_or_empty(n1, "/run/agent") == "s3cr3t-changed");

    let mut printed = applied.stdout + &applied.stderr;
    for command in
        ["export", "secret list", "secret list --json", "status --json", "events --json", "plan --json"]
    {
        printed += &n1.run(command).stdout;
    }
    printed += &n1.ok("config history --json");
    assert!(printed.contains(FILE) && printed.contains("resource db/app"), "{printed}");
    assert!(!printed.contains("s3cr3t"), "{printed}");
    n1.apply("[cluster]\nname = 'shop'\n").ok();
    n1.ok("secret remove db");
    assert_eq!(n1.ok("secret list --json").trim(), "[]");
}

/// Each program prints its literal password and fails. The recipient also appends its notifications to `RECEIVED`.
const LITERAL_PASSWORDS: &str = r#"
[cluster]
name = "shop"
[[notify]]
name = "pager"
command = ["/bin/sh", "-c", "cat >> RECEIVED", "--token=hunter2-unused"]
[[notify]]
name = "broken"
command = ["/bin/sh", "-c", "echo notify denied $1; exit 1", "--token", "hunter2-notify"]
[[check]]
name = "login"
command = ["/bin/sh", "-c", "echo check denied $1; exit 1", "--password", "hunter2-check"]
[[group]]
name = "web"
hook = [{ on = ["active", "standby"], command = ["/bin/sh", "-c", "echo hook denied $1; exit 1", "--password", "hunter2-hook"] }]
[[group.resource]]
name = "app"
type = "process"
command = ["/bin/sh", "-c", "echo app denied $DB_PASSWORD; exit 1"]
environment = ["DB_PASSWORD=hunter2-app"]
"#;

/// Creates a support report. Returns the warnings of the command and the contents of all files.
fn read_report(node: Node<'_>, file: &str) -> (String, String) {
    let path = node.local_path(file);
    let warnings = node.run(&format!("report --out {path}")).exited(0).stderr;
    let contents = std::process::Command::new("tar").args(["-xzOf", &path]).output().unwrap().stdout;
    (warnings, String::from_utf8(contents).unwrap())
}

#[test]
#[ignore = "cargo xtask test"]
fn literal_password_is_masked_in_the_output_of_resources_checks_hooks_and_recipients() {
    let cluster = in_process!(1);
    let n1 = cluster.node(1);
    let received = n1.local_path("received");
    n1.write_file(&received, "");
    let notifications = || std::fs::read_to_string(&received).unwrap();
    n1.run_with("apply --file -", &LITERAL_PASSWORDS.replace("RECEIVED", &received)).exited(0);
    for program in ["app", "check", "hook"] {
        let masked = format!("{program} denied (secret)");
        eventually(&masked, || n1.ok("events --json").contains(&masked));
    }
    eventually("a notification", || notifications().contains("denied (secret)"));
    let mut printed = n1.run("notify test broken").refused(&["notify denied (secret)"]);
    for command in ["status --json", "events --json", "history --json", "explain web", "doctor", "logs web"] {
        printed += &n1.run(command).stdout;
    }
    printed += &(notifications() + &read_report(n1, "report.tar.gz").1);
    assert!(!printed.contains("hunter2"), "{printed}");

    // The log of the resource still has the previous password.
    n1.ok("group offline web --no-wait");
    let changed = LITERAL_PASSWORDS.replace("RECEIVED", &received).replace("hunter2-app", "another-one");
    n1.run_with("apply --file - --skip-validation", &changed).exited(0);
    let logs = n1.ok("logs web");
    assert!(logs.contains("app denied (secret)") && !logs.contains("hunter2"), "{logs}");
}

#[test]
#[ignore = "cargo xtask test"]
fn report_of_a_node_without_its_database_withholds_output_and_explains_the_damage() {
    let cluster = in_process!(3);
    let nodes @ [n1, _, n3] = cluster.all();
    let check =
        "[[check]]\nname = 'login'\ncommand = ['/bin/sh', '-c', 'echo denied $((6000 + 543))21; exit 1']";
    n1.apply(&format!("[cluster]\nname = 'shop'\n{check}")).ok();
    // The events are on disk before the value becomes a secret, like those of an earlier version.
    for node in nodes {
        eventually("the check fails", || {
            node.ok(&format!("events --node {}", node.name())).contains("654321")
        });
    }
    n1.run_with("secret set pin", "654321").ok();
    cluster.wait_until_settled(&nodes);
    n3.stop();
    n3.write_file(&n3.data_path("cluster.redb"), "damaged");
    n3.start();
    let status = n3.until("unusable database", |it| it.membership.phase == api::Phase::DatabaseUnusable);
    n3.wait_for_event(events::DatabaseForeign::ENTRY);

    let (warnings, contents) = read_report(n3, "closed.tar.gz");
    assert!(warnings.contains("nodes/n3: the logs, the alarms and the details"), "{warnings}");
    assert!(!contents.contains("denied 654321"), "{contents}");
    for part in [&status.database.reason.unwrap(), "DATABASE_FOREIGN", "node_configuration"] {
        assert!(contents.contains(part), "{part} is not in {contents}");
    }
    let (_, contents) = read_report(n1, "open.tar.gz");
    assert!(contents.contains("denied (secret)") && !contents.contains("denied 654321"), "{contents}");
}
