//! Daemons and monitors have real-time priority, and the services that they start do not inherit it.

use crate::e2e::cluster::wait_for;
use crate::e2e::failover::online_on;
use std::collections::BTreeSet;

#[test]
#[ignore = "cargo xtask test"]
fn daemon_and_monitor_are_real_time_and_services_are_not() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    let file = "[cluster]\nname = \"shop\"\n\n[[group]]\nname = \"web\"\n[[group.resource]]\nname = \"app\"\n\
                type = \"process\"\ncommand = [\"/bin/sleep\", \"1000\"]\n";
    n1.apply(file).ok();
    cluster.wait_until_settled(&[n1, n2, n3]);
    wait_for("the group is online", || online_on(n1, "web"));
    // Field 41 is the scheduling policy; 2 is SCHED_RR. Fields are counted after the name, which may contain spaces.
    let policies = |name: &str| -> BTreeSet<String> {
        let script = format!(
            "for p in $(pgrep -x {name}); do for t in /proc/$p/task/*; do sed 's/.*) //' $t/stat | cut -d' ' -f39; done; done"
        );
        let nodes = [n1, n2, n3];
        let all =
            nodes.iter().map(|node| node.host().command("sh").args(["-c", &script]).output().unwrap().stdout);
        all.flat_map(|out| String::from_utf8(out).unwrap().lines().map(str::to_owned).collect::<Vec<_>>())
            .collect()
    };
    assert!(policies("steadfast").contains("2"), "{:?}", policies("steadfast"));
    assert_eq!(policies("sleep"), ["0".to_owned()].into());
}
