//! Cgroup gates, which apply to processes regardless of the addresses that they bind.

use crate::common::*;
use crate::roles::Helper;
use lab::{Host, Network};
use lease_gate::{BackendChoice, GateError};
use std::net::SocketAddr;
use std::path::Path;

/// The gated cgroup, and a nested cgroup like that of a resource's child process.
const CGROUP: &str = "/sys/fs/cgroup/gated";
const CHILD: &str = "/sys/fs/cgroup/gated/child";

/// Starts a server on the wildcard address in the nested cgroup. Returns it with its ungated IPv4 and IPv6 addresses.
fn start_server(host: &Host) -> (Helper, [SocketAddr; 2]) {
    run_shell(host, &format!("mkdir -p {CHILD}"));
    let enter = format!("echo 0 >{CHILD}/cgroup.procs; exec");
    let mut server = Helper::start_with_prefix(host, &enter, "serves", BackendChoice::Best);
    let port = server.wait_for_line("PORT").parse().expect("a port");
    let own = [host.ipv4(Network::Second).into(), host.ipv6(Network::Second).into()];
    (server, own.map(|own| SocketAddr::new(own, port)))
}

#[track_caller]
fn assert_unreachable(client: &Host, servers: [SocketAddr; 2], when: &str) {
    for server_address in servers.into_iter().cycle().take(8) {
        assert!(!udp_responds(client, server_address), "{server_address} responded {when}");
    }
}

#[track_caller]
fn assert_reachable(client: &Host, servers: [SocketAddr; 2], when: &str) {
    for server_address in servers {
        lab::eventually(&format!("a response from {server_address} {when}"), WAIT_TIMEOUT, || {
            udp_responds(client, server_address)
        });
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn cgroup_gate_blocks_only_its_own_processes() {
    let name = "cgroup_gate_blocks_only_its_own_processes";
    let Some(lab) = two_host_lab(name, BackendChoice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open_gate(n1, BackendChoice::Best);
    let (server, addresses) = start_server(n1);
    let other = EchoServer::start(n1, n1.ipv4(Network::Second).into());
    let mut set =
        |deadline| n1.within(|| gate.set_cgroup_deadline(Path::new(CGROUP), deadline)).expect("n1 is up");
    assert_reachable(n2, addresses, "before it is gated");

    set(0).expect("closed");
    assert_unreachable(n2, addresses, "while closed");
    assert_unreachable(n1, addresses, "while closed, on the host itself");
    for _ in 0..2 {
        let deadline = deadline_after(LEASE);
        set(deadline).expect("opened");
        assert_reachable(n2, addresses, "while open");
        wait_past(deadline + u64::try_from(EPSILON.as_nanos()).expect("fits in a u64"));
        assert_unreachable(n2, addresses, "after its deadline");
        set(deadline).expect("written");
        assert_unreachable(n2, addresses, "after a late write");
        other.assert_reachable(n2, "in another cgroup");
    }
    let remove = n1.within(|| gate.remove_cgroup(Path::new(CGROUP))).expect("n1 is up");
    remove.expect("removed");
    assert_reachable(n2, addresses, "after its gate was removed");
    server.kill();
}

#[test]
#[ignore = "cargo xtask test"]
fn restarted_daemon_adopts_cgroup_gates() {
    let name = "restarted_daemon_adopts_cgroup_gates";
    let Some(lab) = two_host_lab(name, BackendChoice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let (server, addresses) = start_server(n1);
    let path = Path::new(CGROUP);
    let deadline = deadline_after(LONG_LEASE);
    let mut first = open_gate(n1, BackendChoice::Best);
    assert_eq!(n1.within(|| first.cgroup_deadline(path)).expect("n1 is up").expect("read"), None);
    n1.within(|| first.set_cgroup_deadline(path, deadline)).expect("n1 is up").expect("opened");
    drop(first);

    let mut second = open_gate(n1, BackendChoice::Best);
    assert_reachable(n2, addresses, "after a restart");
    assert_eq!(n1.within(|| second.cgroup_deadline(path)).expect("n1 is up").expect("read"), Some(deadline));
    n1.within(|| second.set_cgroup_deadline(path, 0)).expect("n1 is up").expect("closed");
    assert_unreachable(n2, addresses, "when the successor closed it");
    drop(second);

    // This daemon closes the gate without reading it first. Uninstalling must then leave no program behind.
    let mut third = open_gate(n1, BackendChoice::Best);
    n1.within(|| third.set_cgroup_deadline(path, 0)).expect("n1 is up").expect("closed");
    n1.within(|| third.uninstall()).expect("n1 is up").expect("uninstalled");
    assert_reachable(n2, addresses, "without any gate");
    server.kill();
}

#[test]
#[ignore = "cargo xtask test"]
fn recreated_cgroup_is_gated_again() {
    let name = "recreated_cgroup_is_gated_again";
    let Some(lab) = two_host_lab(name, BackendChoice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open_gate(n1, BackendChoice::Best);
    let path = Path::new(CGROUP);
    run_shell(n1, &format!("mkdir -p {CGROUP}"));
    let mut set = |deadline| n1.within(|| gate.set_cgroup_deadline(path, deadline)).expect("n1 is up");
    // The later renewals do not look up the path.
    (0..3).for_each(|_| set(0).expect("closed"));
    run_shell(n1, &format!("rmdir {CGROUP}"));
    let error = set(0).expect_err("the cgroup was removed");
    assert!(matches!(error, GateError::NoCgroup { .. }), "{error}");
    let (server, addresses) = start_server(n1);
    assert_reachable(n2, addresses, "in the recreated cgroup");
    set(0).expect("closed");
    assert_unreachable(n2, addresses, "while closed");
    server.kill();
}

#[test]
#[ignore = "cargo xtask test"]
fn non_cgroup_path_is_rejected() {
    let Some(lab) = two_host_lab("non_cgroup_path_is_rejected", BackendChoice::Best) else { return };
    let n1 = &lab.hosts()[0];
    let mut gate = open_gate(n1, BackendChoice::Best);
    for path in ["/tmp", "/sys/fs/cgroup/nobody", "/etc/hostname"] {
        let error = n1
            .within(|| gate.set_cgroup_deadline(Path::new(path), 0))
            .expect("n1 is up")
            .expect_err("not a cgroup");
        assert!(error.to_string().starts_with(&format!("{path} is not a cgroup v2 directory")), "{error}");
    }
    n1.within(|| gate.remove_cgroup(Path::new("/sys/fs/cgroup/nobody")))
        .expect("n1 is up")
        .expect("no error");
    let mut gate = open_gate(n1, BackendChoice::Nftables);
    let error = n1.within(|| gate.set_cgroup_deadline(Path::new("/sys/fs/cgroup"), 0)).expect("n1 is up");
    assert!(matches!(error, Err(GateError::NoCgroupGate(_))));
}
