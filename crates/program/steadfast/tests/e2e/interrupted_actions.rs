//! An agent whose start or stop is interrupted leaves nothing behind, although its `monitor` sees only its server.

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::wait_until_group_on;

/// An action hangs once if the file `/run/hang-ACTION` exists, and removes that file.
const AGENT: &str = r#"#!/bin/sh
record() { echo $1 >>/run/actions; if rm /run/hang-$1 2>/dev/null; then sleep 600; fi; }
case $1 in
meta-data) echo '<resource-agent name="Slow"><version>1.0</version><parameters/><actions><action name="start" timeout="600s"/>
    <action name="stop" timeout="600s"/><action name="monitor" timeout="20s" interval="10s"/></actions></resource-agent>' ;;
start) record start; touch /run/server ;;
stop) rm -f /run/server; record stop ;;
monitor) [ -e /run/server ] || exit 7 ;;
esac
"#;

const FILE: &str = "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\nresource = [{ name = 'app', type = 'ocf:e2e:Slow' }]\n";

fn apply_with_hanging(node: Node<'_>, action: &str) {
    node.write_script("/usr/lib/ocf/resource.d/e2e/Slow", AGENT);
    node.write_file(&format!("/run/hang-{action}"), "");
    node.apply(FILE).ok();
}

/// Returns the process ID of the resource monitor.
fn wait_until_action_hangs(node: Node<'_>) -> String {
    eventually("the action to hang", || !node.sh("ls /run").contains("hang-"));
    node.sh("pgrep -f 'steadfast monitor$' | xargs")
}

#[test]
#[ignore = "cargo xtask test"]
fn agent_is_stopped_after_the_daemon_was_killed_during_its_start() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    apply_with_hanging(n1, "start");
    // A monitor that outlives the lease would stop the resource itself.
    let monitor = wait_until_action_hangs(n1);
    n1.sh(&format!("kill -STOP {monitor}"));
    n1.kill();
    n1.try_sh(&format!("kill -KILL {monitor}"));
    n1.start();
    wait_until_group_on(n1, "web", "n1");
    assert_eq!(n1.sh("xargs </run/actions").trim(), "start stop start");
}

#[test]
#[ignore = "cargo xtask test"]
fn stop_of_an_agent_is_repeated_after_the_monitor_was_killed() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    apply_with_hanging(n1, "stop");
    wait_until_group_on(n1, "web", "n1");
    n1.ok("resource restart web/app");
    for _ in 0..2 {
        n1.sh(&format!("touch /run/hang-stop; kill -KILL {}", wait_until_action_hangs(n1)));
    }
    n1.sh(&format!("kill -KILL {}", wait_until_action_hangs(n1)));
    eventually("the restart", || n1.try_sh("test -e /run/server").code == Some(0));
    assert_eq!(n1.sh("xargs </run/actions").trim(), "start stop stop stop stop start");
}
