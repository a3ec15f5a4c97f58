//! Secrets reach resources, and appear in no output of the cluster.

use crate::e2e::cluster::eventually;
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
