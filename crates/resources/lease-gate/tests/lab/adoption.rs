//! A new daemon adopts the gate of its predecessor with all deadlines unchanged, however the predecessor exited.

use crate::common::*;
use crate::roles::Helper;
use lease_gate::{BackendChoice, Gate};
use std::collections::BTreeSet;

#[test]
#[ignore = "cargo xtask test"]
fn successor_adopts_gate_of_killed_daemon() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("successor_adopts_gate_of_killed_daemon", choice) else {
            return;
        };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut daemon = Helper::start(n1, "holds", choice);
        let deadline: u64 = daemon.wait_for_line("DEADLINE").parse().expect("a number");
        daemon.kill();
        let echoes = ADDRESSES.map(|own| EchoServer::start(n1, address(own)));
        echoes.iter().for_each(|echo| echo.assert_reachable(n2, "when the daemon was killed"));

        let mut gate = open_gate(n1, choice);
        let entries = gate.entries().expect("entries are readable");
        let addresses: BTreeSet<_> = entries.iter().map(|entry| entry.address).collect();
        assert_eq!(addresses, ADDRESSES.map(address).into());
        for entry in entries {
            let difference_ns = entry.deadline_boot_ns.abs_diff(deadline);
            // With nftables, the deadline is computed from the remaining time.
            assert!(
                choice == BackendChoice::Nftables && difference_ns < 1_000_000_000 || difference_ns == 0,
                "{entry:?}"
            );
        }
        for echo in &echoes {
            echo.assert_reachable(n2, "after the successor adopted the gate");
            gate.close(echo.address.ip()).expect("closed");
            echo.assert_unreachable(n2, "when the successor closed it");
        }
        uninstall_gate(n1, gate);
        echoes.iter().for_each(|echo| echo.assert_reachable(n2, "after the gate was uninstalled"));
        assert!(
            open_gate(n1, choice).entries().expect("entries are readable").is_empty(),
            "no entries remain"
        );
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn closed_gate_stays_closed_across_restarts() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("closed_gate_stays_closed_across_restarts", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut gate = open_gate(n1, choice);
        for own in ADDRESSES {
            gate.close(address(own)).expect("closed");
        }
        for _ in 0..3 {
            drop(gate);
            gate = open_gate(n1, choice);
            for own in ADDRESSES {
                EchoServer::start(n1, address(own)).assert_unreachable(n2, "after a restart");
            }
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn nftables_gate_is_migrated_to_bpf() {
    let name = "nftables_gate_is_migrated_to_bpf";
    let Some(lab) = two_host_lab(name, BackendChoice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let [open_echo, closed_echo] = ADDRESSES.map(|own| EchoServer::start(n1, address(own)));
    let mut nft_gate = open_gate(n1, BackendChoice::Nftables);
    nft_gate.set_deadline(open_echo.address.ip(), deadline_after(LONG_LEASE)).expect("opened");
    nft_gate.close(closed_echo.address.ip()).expect("closed");
    drop(nft_gate);
    let mut bpf_gate = open_gate(n1, BackendChoice::Best);
    assert_eq!(bpf_gate.kind(), lease_gate::BackendKind::Bpf);
    open_echo.assert_reachable(n2, "open as before");
    closed_echo.assert_unreachable(n2, "closed as before");
    assert!(!run_shell(n1, "nft list tables").contains("steadfast_n1"));
    bpf_gate.set_deadline(closed_echo.address.ip(), deadline_after(LONG_LEASE)).expect("opened");
    closed_echo.assert_reachable(n2, "when it is opened");
}

#[test]
#[ignore = "cargo xtask test"]
fn nodes_on_one_host_have_independent_gates() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("nodes_on_one_host_have_independent_gates", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut first = open_gate(n1, choice);
        let second = n1.within(|| Gate::open_or_adopt("n2", choice, None)).expect("n1 is up");
        let (mut second, _) = second.expect("permitted");
        let [ipv4, ipv6] = ADDRESSES.map(|own| EchoServer::start(n1, address(own)));
        first.close(ipv4.address.ip()).expect("closed");
        second.close(ipv6.address.ip()).expect("closed");
        assert_eq!(first.entries().expect("entries are readable").len(), 1);
        ipv4.assert_unreachable(n2, "closed by the first gate");
        ipv6.assert_unreachable(n2, "closed by the second gate");
        uninstall_gate(n1, second);
        ipv6.assert_reachable(n2, "after the second gate was uninstalled");
        ipv4.assert_unreachable(n2, "still closed by the first gate");
    }
}

fn uninstall_gate(host: &lab::Host, gate: Gate) {
    host.within(|| gate.uninstall()).expect("the host is up").expect("the gate is uninstalled");
}
