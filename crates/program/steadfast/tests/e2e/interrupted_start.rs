//! An agent whose start is interrupted leaves nothing behind, although its `monitor` does not see a partial start.

use crate::e2e::cluster::eventually;
use crate::e2e::failover::wait_until_group_on;

/// Its first start hangs.
const AGENT: &str = r#"#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="Slow"><version>1.0</version><parameters/><actions><action name="start" timeout="600s"/>
    <action name="stop" timeout="20s"/><action name="monitor" timeout="20s" interval="10s"/></actions></resource-agent>' ;;
start) echo start >>/run/actions; mkdir /run/first && sleep 600; touch /run/server ;;
stop) echo stop >>/run/actions; rm -f /run/server ;;
monitor) [ -e /run/server ] || exit 7 ;;
esac
"#;

#[test]
#[ignore = "cargo xtask test"]
fn agent_is_stopped_after_the_daemon_was_killed_during_its_start() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.write_script("/usr/lib/ocf/resource.d/e2e/Slow", AGENT);
    n1.apply("[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\nresource = [{ name = 'app', type = 'ocf:e2e:Slow' }]\n")
        .ok();
    eventually("the start to hang", || n1.try_sh("test -d /run/first").code == Some(0));
    // A monitor that outlives the lease would stop the resource itself.
    let monitor = n1.sh("pgrep -f 'steadfast monitor$'");
    n1.sh(&format!("kill -STOP {monitor}"));
    n1.kill();
    n1.try_sh(&format!("kill -KILL {monitor}"));
    n1.start();
    wait_until_group_on(n1, "web", "n1");
    assert_eq!(n1.sh("xargs </run/actions").trim(), "start stop start");
}
