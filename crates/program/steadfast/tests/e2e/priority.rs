//! Daemons and monitors have real-time priority, and the services that they start do not inherit it.

use crate::e2e::cluster::{Node, eventually, wait_for};
use crate::e2e::failover::online_on;

/// The real-time priority and the name of each thread of the processes whose command line matches.
fn list_threads(node: Node<'_>, pattern: &str) -> Vec<String> {
    let threads = node.sh(&format!("ps -L -o rtprio=,comm= -p $(pgrep -d, -f '{pattern}')"));
    threads.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

#[test]
#[ignore = "cargo xtask test"]
fn daemon_and_monitor_are_real_time_and_services_are_not() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let file = "[cluster]\nname = \"shop\"\n\n[[group]]\nname = \"web\"\n[[group.resource]]\nname = \"app\"\n\
                type = \"process\"\ncommand = [\"/bin/sleep\", \"1000\"]\n";
    n1.apply(file).ok();
    wait_for("the group is online", || online_on(n1, "web"));
    let daemon = ["20 tokio", "20 committer", "10 leading", "10 event-log", "21 throttle"];
    for (process, expected) in
        [("steadfast.toml run$", &daemon[..]), ("steadfast monitor$", &["20 ", "21 throttle"])]
    {
        // The throttle suspends the priorities for moments.
        eventually(&format!("the threads {expected:?} in `{process}`"), || {
            let threads = list_threads(n1, process);
            expected.iter().all(|prefix| threads.iter().any(|thread| thread.starts_with(prefix)))
        });
    }
    assert_eq!(list_threads(n1, "^/bin/sleep 1000$"), ["- sleep"]);
}
