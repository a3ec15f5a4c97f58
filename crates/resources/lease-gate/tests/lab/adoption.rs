//! A new daemon adopts the gate of its predecessor with all deadlines unchanged, however the predecessor exited.

use crate::common::*;
use crate::roles::Helper;
use lease_gate::{Choice, Gate};
use std::collections::BTreeSet;

#[test]
fn a_killed_daemon_leaves_its_gate_and_its_successor_takes_it_over() {
    for choice in CHOICES {
        let Some(lab) = site("a_killed_daemon_leaves_its_gate_and_its_successor_takes_it_over", choice)
        else {
            return;
        };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut daemon = Helper::start(n1, "holds", choice);
        let deadline: u64 = daemon.says("DEADLINE").parse().expect("a number");
        daemon.kill();
        let echoes = ADDRESSES.map(|own| Echo::on(n1, address(own)));
        echoes.iter().for_each(|echo| echo.is_heard(n2, "when the daemon was killed"));

        let mut gate = open(n1, choice);
        let entries = gate.standing().expect("entries are readable");
        let addresses: BTreeSet<_> = entries.iter().map(|entry| entry.address).collect();
        assert_eq!(addresses, ADDRESSES.map(address).into());
        for entry in entries {
            let difference_ns = entry.deadline_boot_ns.abs_diff(deadline);
            // With nftables, the deadline is computed from the remaining time.
            assert!(choice == Choice::Nftables && difference_ns < 1_000_000_000 || difference_ns == 0, "{entry:?}");
        }
        for echo in &echoes {
            echo.is_heard(n2, "after the successor adopted the gate");
            gate.close(echo.at.ip()).expect("closed");
            echo.is_silent(n2, "when the successor closed it");
        }
        dismantle(n1, gate);
        echoes.iter().for_each(|echo| echo.is_heard(n2, "after the gate was uninstalled"));
        assert!(open(n1, choice).standing().expect("entries are readable").is_empty(), "no entries remain");
    }
}

#[test]
fn a_successor_opens_nothing_that_its_predecessor_closed() {
    for choice in CHOICES {
        let Some(lab) = site("a_successor_opens_nothing_that_its_predecessor_closed", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut gate = open(n1, choice);
        for own in ADDRESSES {
            gate.close(address(own)).expect("closed");
        }
        for _ in 0..3 {
            drop(gate);
            gate = open(n1, choice);
            for own in ADDRESSES {
                Echo::on(n1, address(own)).is_silent(n2, "after a restart");
            }
        }
    }
}

#[test]
fn a_daemon_that_was_given_more_rights_takes_over_the_gate_that_it_had_without_them() {
    let name = "a_daemon_that_was_given_more_rights_takes_over_the_gate_that_it_had_without_them";
    let Some(lab) = site(name, Choice::Best) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let [open_echo, closed_echo] = ADDRESSES.map(|own| Echo::on(n1, address(own)));
    let mut nft_gate = open(n1, Choice::Nftables);
    nft_gate.set(open_echo.at.ip(), after(LONG)).expect("opened");
    nft_gate.close(closed_echo.at.ip()).expect("closed");
    drop(nft_gate);
    let mut bpf_gate = open(n1, Choice::Best);
    assert_eq!(bpf_gate.kind(), lease_gate::Kind::Bpf);
    open_echo.is_heard(n2, "open as before");
    closed_echo.is_silent(n2, "closed as before");
    assert!(!run(n1, "nft list tables").contains("steadfast_n1"));
    bpf_gate.set(closed_echo.at.ip(), after(LONG)).expect("opened");
    closed_echo.is_heard(n2, "when it is opened");
}

#[test]
fn two_nodes_on_one_host_have_a_gate_each() {
    for choice in CHOICES {
        let Some(lab) = site("two_nodes_on_one_host_have_a_gate_each", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut first = open(n1, choice);
        let second = n1.within(|| Gate::open_or_adopt("n2", choice, None)).expect("n1 is up");
        let (mut second, _) = second.expect("permitted");
        let [ipv4, ipv6] = ADDRESSES.map(|own| Echo::on(n1, address(own)));
        first.close(ipv4.at.ip()).expect("closed");
        second.close(ipv6.at.ip()).expect("closed");
        assert_eq!(first.standing().expect("entries are readable").len(), 1);
        ipv4.is_silent(n2, "closed by the first gate");
        ipv6.is_silent(n2, "closed by the second gate");
        dismantle(n1, second);
        ipv6.is_heard(n2, "after the second gate was uninstalled");
        ipv4.is_silent(n2, "still closed by the first gate");
    }
}

fn dismantle(host: &lab::Host, gate: Gate) {
    host.within(|| gate.dismantle()).expect("the host is up").expect("the gate is uninstalled");
}
