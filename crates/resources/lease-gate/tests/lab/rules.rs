//! nftables: the effect of `nft flush ruleset`, and the ownership of the table.

use crate::common::*;
use lease_gate::{BackendChoice, Gate, GateError};

#[test]
#[ignore = "cargo xtask test"]
fn nft_flush_ruleset_does_not_open_gate() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("nft_flush_ruleset_does_not_open_gate", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut gate = open_gate(n1, choice);
        if gate.limitations().iter().any(|limitation| limitation.contains("kernel 6.9")) {
            lab::kernel_lacks("nft_flush_ruleset_does_not_open_gate", "owned tables that persist");
            continue;
        }
        let echoes = ADDRESSES.map(|own| EchoServer::start(n1, address(own)));
        for echo in &echoes {
            gate.close(echo.address.ip()).expect("closed");
            run_shell(n1, "nft flush ruleset");
            echo.assert_unreachable(n2, "after a flush");
            gate.set_deadline(echo.address.ip(), deadline_after(LONG_LEASE)).expect("opened");
            run_shell(n1, "nft flush ruleset");
            echo.assert_reachable(n2, "after a flush, open");
            gate.close(echo.address.ip()).expect("closed");
        }
        // The daemon has exited, and a keeper holds the socket for its successor.
        let owner_socket = gate.clone_owner_socket().expect("duplicated");
        drop(gate);
        run_shell(n1, "nft flush ruleset");
        echoes.iter().for_each(|echo| echo.assert_unreachable(n2, "after a flush without a daemon"));
        if let Some(owner_socket) = owner_socket {
            let without_socket = n1.within(|| Gate::open_or_adopt("n1", choice, None)).expect("n1 is up");
            let error = without_socket.expect_err("the table has an owner").to_string();
            assert!(error.contains("belongs to another process"), "{error}");
            let (mut gate, _) = n1
                .within(|| Gate::open_or_adopt("n1", choice, Some(owner_socket)))
                .expect("n1 is up")
                .expect("adopted");
            gate.set_deadline(echoes[0].address.ip(), deadline_after(LONG_LEASE)).expect("opened");
            echoes[0].assert_reachable(n2, "after the successor opened it");
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn flushed_unowned_table_is_recreated_empty() {
    let name = "flushed_unowned_table_is_recreated_empty";
    let Some(lab) = two_host_lab(name, BackendChoice::Nftables) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open_gate(n1, BackendChoice::Nftables);
    let echo = EchoServer::start(n1, address(ADDRESSES[0]));
    gate.set_deadline(echo.address.ip(), deadline_after(LONG_LEASE)).expect("opened");
    drop(gate);
    run_shell(n1, "nft flush ruleset");
    echo.assert_reachable(n2, "after the table was flushed");
    let mut gate = open_gate(n1, BackendChoice::Nftables);
    assert_eq!(gate.entries().expect("entries are readable"), [], "the successor sees that nothing is gated");
    gate.close(echo.address.ip()).expect("closed");
    echo.assert_unreachable(n2, "when it is gated again");
    let error = GateError::Expired { address: echo.address.ip() };
    assert!(error.to_string().contains("must be opened with a new grant"));
}

#[test]
#[ignore = "cargo xtask test"]
fn nft_lists_table_under_node_name() {
    let name = "nft_lists_table_under_node_name";
    let Some(lab) = two_host_lab(name, BackendChoice::Nftables) else { return };
    let n1 = &lab.hosts()[0];
    let mut gate = open_gate(n1, BackendChoice::Nftables);
    gate.set_deadline(address(ADDRESSES[0]), deadline_after(LONG_LEASE)).expect("opened");
    gate.close(address(ADDRESSES[1])).expect("closed");
    let listing = run_shell(n1, "nft list table netdev steadfast_n1");
    for part in [
        "hook ingress device \"eth0\"",
        "hook egress device \"lo\"",
        "ip saddr @guarded4 ip saddr != @open4 drop",
        "ip6 daddr @guarded6 ip6 daddr != @open6 drop",
        "arp saddr ip @guarded4 arp saddr ip != @open4 drop",
        "elements = { 10.99.0.100 timeout",
        "elements = { fd99::100 }",
    ] {
        assert!(listing.contains(part), "no {part} in {listing}");
    }
}
