//! A resource monitor that stalls or falls behind while the lease of its daemon is valid.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::failover::{ADDRESS, wait_until_group_on};
use crate::e2e::history::wait_for_incident;
use crate::e2e::reconfiguration::starts;
use crate::e2e::types::{monitor_pid, signal};
use api::IncidentCause;
use events::{GroupDeadlineMissed, GroupLeaseExpired, ResourceFailed};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, Signal, pidfd_getfd, pidfd_open};
use std::time::Duration;

/// A single failure would keep `web` down: it may not restart, and has no other node.
const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "web"
possible_owners = ["n3"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.200/24"
restarts = "never"
[[group.resource]]
name = "app"
type = "process"
command = ["/bin/sh", "-c", "echo >>/run/starts; exec sleep 1000"]
depends_on = ["ip"]
restarts = "never"
"#;

/// Longer than the lease.
const STALL: Duration = Duration::from_secs(2);

fn start_web(cluster: &Cluster) -> [Node<'_>; 3] {
    let [n1, n2, n3] = cluster.all();
    n1.apply(FILE).ok();
    wait_until_group_on(n1, "web", "n3");
    eventually("the program to start", || starts(n3) == 1);
    [n1, n2, n3]
}

fn has_address(node: Node<'_>) -> bool {
    node.within(lease_gate::list_addresses).unwrap().contains(&ADDRESS.into())
}

/// Checks that `web` runs, and that it has never been interrupted.
fn assert_uninterrupted(owner: Node<'_>) {
    // The monitor responds only after it has compared its deadlines with the clock.
    owner.ok("type list");
    for entry in [GroupDeadlineMissed::ENTRY, GroupLeaseExpired::ENTRY, ResourceFailed::ENTRY] {
        assert_eq!(owner.events_with_id(entry.id), []);
    }
    assert!(has_address(owner), "the monitor has removed the address");
    assert_eq!(starts(owner), 1);
}

/// Discards the unread messages of a stopped monitor, as if the daemon had not written them yet.
fn discard_unread_messages(monitor: i32) {
    let process = pidfd_open(Pid::from_raw(monitor).unwrap(), PidfdFlags::empty()).unwrap();
    let socket = pidfd_getfd(process, 0, PidfdGetfdFlags::empty()).unwrap();
    while rustix::io::read(&socket, &mut [0; 4096]).is_ok_and(|count| count > 0) {}
}

#[test]
#[ignore = "cargo xtask test"]
fn stalled_monitor_stops_a_group_only_without_renewals_and_the_group_returns() {
    let cluster = formed!(3);
    let [n1, _, n3] = start_web(&cluster);
    let monitor = wait_for("the monitor", || monitor_pid(n3));
    signal(monitor, Signal::STOP);
    std::thread::sleep(STALL);
    signal(monitor, Signal::CONT);
    assert_uninterrupted(n3);

    signal(monitor, Signal::STOP);
    std::thread::sleep(STALL);
    // The daemon pauses for much less than its lease, so that no new renewal arrives before the monitor has acted.
    let daemon = n3.daemon().pid().cast_signed();
    signal(daemon, Signal::STOP);
    discard_unread_messages(monitor);
    signal(monitor, Signal::CONT);
    eventually("the monitor to stop the group", || !has_address(n3));
    signal(daemon, Signal::CONT);

    let incident = wait_for_incident(n1, IncidentCause::LeaseExpired);
    assert!(incident.reason.contains("the resource monitor received no renewal in time"), "{incident:?}");
    wait_until_group_on(n1, "web", "n3");
    eventually("the service to be back", || starts(n3) == 2 && has_address(n3));
    n3.wait_for_event(GroupDeadlineMissed::ENTRY);
    assert_eq!(n3.events_with_id(ResourceFailed::ENTRY.id), []);
}
