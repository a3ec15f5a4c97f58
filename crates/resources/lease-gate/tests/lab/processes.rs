//! Cgroup gates, which apply to processes regardless of the addresses that they bind.

use crate::common::*;
use crate::roles::Helper;
use lab::{Host, Network};
use lease_gate::{Choice, GateError};
use std::net::SocketAddr;
use std::path::Path;

/// The gated cgroup, and a nested cgroup like that of a resource's child process.
const CGROUP: &str = "/sys/fs/cgroup/gated";
const CHILD: &str = "/sys/fs/cgroup/gated/child";

/// Starts a server on the wildcard address in the nested cgroup. Returns it with its ungated IPv4 and IPv6 addresses.
fn server(host: &Host) -> (Helper, [SocketAddr; 2]) {
    run(host, &format!("mkdir -p {CHILD}"));
    let enter = format!("echo 0 >{CHILD}/cgroup.procs; exec");
    let mut server = Helper::start_by(host, &enter, "serves", Choice::Best);
    let port = server.says("PORT").parse().expect("a port");
    let own = [host.ipv4(Network::Second).into(), host.ipv6(Network::Second).into()];
    (server, own.map(|own| SocketAddr::new(own, port)))
}

#[track_caller]
fn is_silent(client: &Host, servers: [SocketAddr; 2], when: &str) {
    for server_address in servers.into_iter().cycle().take(8) {
        assert!(!asks(client, server_address), "{server_address} responded {when}");
    }
}

#[track_caller]
fn is_heard(client: &Host, servers: [SocketAddr; 2], when: &str) {
    for server_address in servers {
        lab::eventually(&format!("a response from {server_address} {when}"), PATIENCE, || asks(client, server_address));
    }
}

#[test]
fn a_server_on_all_addresses_is_cut_with_its_cgroup_and_nobody_else() {
    let name = "a_server_on_all_addresses_is_cut_with_its_cgroup_and_nobody_else";
    let Some(lab) = site(name, Choice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open(n1, Choice::Best);
    let (server, addresses) = server(n1);
    let other = Echo::on(n1, n1.ipv4(Network::Second).into());
    let mut set = |deadline| n1.within(|| gate.set_cgroup(Path::new(CGROUP), deadline)).expect("n1 is up");
    is_heard(n2, addresses, "before it is gated");

    set(0).expect("closed");
    is_silent(n2, addresses, "while closed");
    is_silent(n1, addresses, "while closed, on the host itself");
    for _ in 0..2 {
        let deadline = after(LEASE);
        set(deadline).expect("opened");
        is_heard(n2, addresses, "while open");
        wait_past(deadline + u64::try_from(EPSILON.as_nanos()).expect("fits in a u64"));
        is_silent(n2, addresses, "after its deadline");
        set(deadline).expect("written");
        is_silent(n2, addresses, "after a late write");
        other.is_heard(n2, "in another cgroup");
    }
    let remove = n1.within(|| gate.remove_cgroup(Path::new(CGROUP))).expect("n1 is up");
    remove.expect("removed");
    is_heard(n2, addresses, "after its gate was removed");
    server.kill();
}

#[test]
fn a_restarted_daemon_finds_the_gates_of_processes_as_they_are() {
    let name = "a_restarted_daemon_finds_the_gates_of_processes_as_they_are";
    let Some(lab) = site(name, Choice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let (server, addresses) = server(n1);
    let path = Path::new(CGROUP);
    let deadline = after(LONG);
    let mut first = open(n1, Choice::Best);
    assert_eq!(n1.within(|| first.cgroup(path)).expect("n1 is up").expect("read"), None);
    n1.within(|| first.set_cgroup(path, deadline)).expect("n1 is up").expect("opened");
    drop(first);

    let mut second = open(n1, Choice::Best);
    is_heard(n2, addresses, "after a restart");
    assert_eq!(n1.within(|| second.cgroup(path)).expect("n1 is up").expect("read"), Some(deadline));
    n1.within(|| second.set_cgroup(path, 0)).expect("n1 is up").expect("closed");
    is_silent(n2, addresses, "when the successor closed it");
    drop(second);

    // This daemon closes the gate without reading it first. Uninstalling must then leave no program behind.
    let mut third = open(n1, Choice::Best);
    n1.within(|| third.set_cgroup(path, 0)).expect("n1 is up").expect("closed");
    n1.within(|| third.dismantle()).expect("n1 is up").expect("uninstalled");
    is_heard(n2, addresses, "without any gate");
    server.kill();
}

#[test]
fn a_cgroup_that_is_made_anew_is_another_one_and_is_gated_anew() {
    let name = "a_cgroup_that_is_made_anew_is_another_one_and_is_gated_anew";
    let Some(lab) = site(name, Choice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open(n1, Choice::Best);
    let path = Path::new(CGROUP);
    run(n1, &format!("mkdir -p {CGROUP}"));
    let mut set = |deadline| n1.within(|| gate.set_cgroup(path, deadline)).expect("n1 is up");
    set(0).expect("closed");
    run(n1, &format!("rmdir {CGROUP}"));
    let error = set(0).expect_err("the cgroup was removed");
    assert!(matches!(error, GateError::NoCgroup { .. }), "{error}");
    let (server, addresses) = server(n1);
    is_heard(n2, addresses, "in the recreated cgroup");
    set(0).expect("closed");
    is_silent(n2, addresses, "while closed");
    server.kill();
}

#[test]
fn what_is_no_cgroup_is_told() {
    let Some(lab) = site("what_is_no_cgroup_is_told", Choice::Best) else { return };
    let n1 = &lab.hosts()[0];
    let mut gate = open(n1, Choice::Best);
    for path in ["/tmp", "/sys/fs/cgroup/nobody", "/etc/hostname"] {
        let error =
            n1.within(|| gate.set_cgroup(Path::new(path), 0)).expect("n1 is up").expect_err("not a cgroup");
        assert!(error.to_string().starts_with(&format!("{path} is not a cgroup v2 directory")), "{error}");
    }
    n1.within(|| gate.remove_cgroup(Path::new("/sys/fs/cgroup/nobody"))).expect("n1 is up").expect("no error");
    let mut gate = open(n1, Choice::Nftables);
    let error = n1.within(|| gate.set_cgroup(Path::new("/sys/fs/cgroup"), 0)).expect("n1 is up");
    assert!(matches!(error, Err(GateError::NoCgroupGate(_))));
}
