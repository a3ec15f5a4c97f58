//! A group moves to the node on which it is being drilled.

// needs-packages-full: busybox-static, procps

use super::{SETTINGS, configuration, start_app};
use crate::e2e::cluster::eventually;
use crate::e2e::failover::wait_until_group_on;
use crate::e2e::witness::add_witness;
use api::{DrillOutcome, DrillVerdict};

#[test]
#[ignore = "cargo xtask test --full"]
fn port_of_the_moved_service_does_not_fail_its_drill() {
    let cluster = formed!(2 of 3);
    let [n1, n2, _] = add_witness(&cluster);
    start_app(&cluster);
    for node in [n1, n2] {
        node.write_file(SETTINGS, "exec busybox httpd -f -p 8080\n");
        node.sh("touch /run/real");
    }
    // The check is slow only in a drill, where the node's own `/run` is absent.
    let check = "[[group.resource]]\nname = \"check\"\ntype = \"health-check\"\nexclusive = \"none\"\n\
                 command = [\"/bin/sh\", \"-c\", \"test -e /run/real || sleep 4\"]\ntimeout = \"1m\"\n";
    n1.apply(&(configuration("") + check)).ok();
    let drill = n1.spawn("drill web --node n2 --json");
    eventually("the drill to run its check", || n2.try_sh("pgrep -fx 'sleep 4'").code == Some(0));
    n1.ok("group move web --to n2");
    wait_until_group_on(n1, "web", "n2");
    let outcomes: Vec<DrillOutcome> =
        serde_json::from_slice(&drill.wait_with_output().unwrap().stdout).unwrap();
    assert_ne!(outcomes[0].verdict, DrillVerdict::Failed, "{outcomes:#?}");
    assert_eq!(n2.events_with_id(events::DrillFailed::ENTRY.id), []);
}
