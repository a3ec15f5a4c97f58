//! The data that a process wrote behind a closed gate is not delivered when the gate is removed or opened again.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use crate::common::*;
use lab::{Host, Network};
use lease_gate::{BackendChoice, Gate};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Stdio;

const CGROUP: &str = "/sys/fs/cgroup/gated";

/// Runs a process in a child of the gated cgroup, which connects to `n2`, writes after the gate has closed, and exits.
/// Returns the other end of its connection.
fn leave_orphaned_socket(n1: &Host, n2: &Host, gate: &mut Gate) -> TcpStream {
    let listener = n2.within(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0))).unwrap().unwrap();
    let (server, port) = (n2.ipv4(Network::Second), listener.local_addr().unwrap().port());
    run_shell(n1, &format!("mkdir -p {CGROUP}/service"));
    let mut set =
        |deadline| n1.within(|| gate.set_cgroup_deadline(Path::new(CGROUP), deadline)).unwrap().unwrap();
    set(deadline_after(LONG_LEASE));
    let script = format!(
        "echo 0 >{CGROUP}/service/cgroup.procs; exec 3<>/dev/tcp/{server}/{port}; read -r line; echo $line >&3"
    );
    let mut writer = n1.command("bash").args(["-c", &script]).stdin(Stdio::piped()).spawn().unwrap();
    let (stream, _) = listener.accept().unwrap();
    set(0);
    writer.stdin.take().unwrap().write_all(b"stale\n").unwrap();
    assert!(writer.wait().unwrap().success());
    stream
}

/// Removes the gate, opens it for a new generation, and checks that no retransmission arrives.
fn assert_data_is_discarded(n1: &Host, gate: &mut Gate, mut stream: TcpStream) {
    let path = Path::new(CGROUP);
    n1.within(|| gate.remove_cgroup(path)).unwrap().unwrap();
    assert_eq!(n1.within(|| gate.cgroup_deadline(path)).unwrap().unwrap(), None);
    n1.within(|| gate.set_cgroup_deadline(path, deadline_after(LONG_LEASE))).unwrap().unwrap();
    // A new socket retransmits several times within this time.
    stream.set_read_timeout(Some(2 * EPSILON)).unwrap();
    assert_eq!(stream.read(&mut [0; 16]).unwrap_or(0), 0, "the buffered data has arrived");
}

#[test]
#[ignore = "cargo xtask test"]
fn orphaned_socket_of_a_removed_child_cgroup_stays_gated() {
    let name = "orphaned_socket_of_a_removed_child_cgroup_stays_gated";
    let Some(lab) = two_host_lab(name, BackendChoice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open_gate(n1, BackendChoice::Best);
    let stream = leave_orphaned_socket(n1, n2, &mut gate);
    // systemd removes the cgroup of a stopped service, and keeps its slice.
    run_shell(n1, &format!("rmdir {CGROUP}/service"));
    assert_data_is_discarded(n1, &mut gate, stream);
}

#[test]
#[ignore = "cargo xtask test"]
fn orphaned_socket_is_destroyed_if_other_processes_remain() {
    let name = "orphaned_socket_is_destroyed_if_other_processes_remain";
    let Some(lab) = two_host_lab(name, BackendChoice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open_gate(n1, BackendChoice::Best);
    let stream = leave_orphaned_socket(n1, n2, &mut gate);
    run_shell(n1, &format!("sleep 600 >/dev/null 2>&1 & echo $! >{CGROUP}/service/cgroup.procs"));
    assert_data_is_discarded(n1, &mut gate, stream);
}
