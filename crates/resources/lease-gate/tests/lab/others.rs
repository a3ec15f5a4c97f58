//! The gate coexists with the filters and rules of other programs, and leaves them unchanged.

use crate::common::*;
use lab::Host;
use lease_gate::BackendChoice;

/// Another program's filter, on the hook that the gate also uses.
const FOREIGN_FILTER: &str = "tc qdisc add dev eth0 clsact && \
    tc filter add dev eth0 ingress prio 7 protocol ip u32 match ip dst 10.99.0.77 flowid 1:1";

const FOREIGN_RULES: &str = "nft 'table inet stranger { set s { type ipv4_addr; flags timeout; }; \
    chain c { type filter hook input priority 0; ip saddr @s drop; }; }'";

/// Lists the other program's rules and filters.
fn list_foreign_rules(host: &Host) -> String {
    let rules = run_shell(host, "nft list table inet stranger");
    let filters = run_shell(host, "tc filter show dev eth0 ingress prio 7");
    assert!(filters.contains("match 0a63004d"), "{filters}");
    rules + &filters
}

#[test]
#[ignore = "cargo xtask test"]
fn foreign_rules_and_filters_are_unchanged() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("foreign_rules_and_filters_are_unchanged", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        run_shell(n1, FOREIGN_FILTER);
        run_shell(n1, FOREIGN_RULES);
        let before = list_foreign_rules(n1);
        let mut gate = open_gate(n1, choice);
        let echo = EchoServer::start(n1, address(ADDRESSES[0]));
        gate.close(echo.address.ip()).expect("closed");
        echo.assert_unreachable(n2, "closed");
        assert_eq!(list_foreign_rules(n1), before);
        n1.within(|| gate.uninstall()).expect("n1 is up").expect("uninstalled");
        assert_eq!(list_foreign_rules(n1), before);
        echo.assert_reachable(n2, "without a gate");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn uninstall_leaves_no_filter_qdisc_or_table() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("uninstall_leaves_no_filter_qdisc_or_table", choice) else {
            return;
        };
        let n1 = &lab.hosts()[0];
        let state = || run_shell(n1, "tc qdisc show; tc filter show dev eth0 ingress; nft list ruleset");
        let before = state();
        let mut gate = open_gate(n1, choice);
        gate.set_deadline(address(ADDRESSES[0]), deadline_after(LONG_LEASE)).expect("opened");
        assert_eq!(
            state() == before,
            choice == BackendChoice::Best && has_tcx(),
            "the gate is visible to tc or nft unless it uses tcx"
        );
        n1.within(|| gate.uninstall()).expect("n1 is up").expect("uninstalled");
        assert_eq!(state(), before, "{choice:?}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn removed_filter_is_detected_and_restored() {
    let name = "removed_filter_is_detected_and_restored";
    let choice = BackendChoice::BpfClsact;
    let Some(lab) = two_host_lab(name, choice) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let mut gate = open_gate(n1, choice);
    let watch =
        n1.within(lease_gate::NetlinkWatch::open).expect("n1 is up").expect("the netlink socket opens");
    let echo = EchoServer::start(n1, address(ADDRESSES[0]));
    gate.close(echo.address.ip()).expect("closed");
    run_shell(n1, "tc qdisc del dev eth0 clsact");
    echo.assert_reachable(n2, "after its filter was removed");
    lab::eventually("a notification", WAIT_TIMEOUT, || watch.drain().expect("readable"));
    assert_eq!(ensure_coverage(n1, &mut gate).added, ["eth0"]);
    echo.assert_unreachable(n2, "after its filter was restored");
}

#[test]
#[ignore = "cargo xtask test"]
fn interface_with_foreign_priority_1_filter_is_reported() {
    let choice = BackendChoice::BpfClsact;
    let Some(lab) = two_host_lab("interface_with_foreign_priority_1_filter_is_reported", choice) else {
        return;
    };
    let n1 = &lab.hosts()[0];
    run_shell(n1, &FOREIGN_FILTER.replace("prio 7", "prio 1"));
    let opened = n1.within(|| lease_gate::Gate::open_or_adopt("n1", choice, None)).expect("n1 is up");
    let (_, coverage) = opened.expect("permitted");
    let [uncovered] = coverage.uncovered.as_slice() else {
        panic!("expected one uncovered interface: {coverage:?}")
    };
    assert_eq!(uncovered.interface, "eth0");
    assert!(uncovered.reason.contains("attach an eBPF program to eth0"), "{}", uncovered.reason);
}

#[test]
#[ignore = "cargo xtask test"]
fn gate_works_with_ingress_qdisc_or_reports_it() {
    let name = "gate_works_with_ingress_qdisc_or_reports_it";
    for choice in CHOICES {
        let Some(lab) = two_host_lab(name, choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        run_shell(
            n1,
            &FOREIGN_FILTER
                .replace("clsact", "ingress")
                .replace("eth0 ingress prio", "eth0 parent ffff: prio"),
        );
        // `tc` prints a filter's parent as it was specified by the last program that added a filter.
        let state = || {
            let state = run_shell(n1, "tc qdisc show dev eth0; tc filter show dev eth0 parent ffff: prio 7");
            state.replace("filter ingress", "filter")
        };
        let before = state();
        let opened = n1.within(|| lease_gate::Gate::open_or_adopt("n1", choice, None)).expect("n1 is up");
        let (mut gate, coverage) = opened.expect("permitted");
        match coverage.uncovered.as_slice() {
            // With clsact, the `ingress` qdisc prevents the egress filter.
            [uncovered]
                if choice == BackendChoice::BpfClsact || choice == BackendChoice::Best && !has_tcx() =>
            {
                assert!(
                    uncovered.interface == "eth0" && uncovered.reason.contains("`ingress` qdisc"),
                    "{}",
                    uncovered.reason
                );
            }
            others => assert_eq!(others, [], "{choice:?}"),
        }
        for own in ADDRESSES {
            let echo = EchoServer::start(n1, address(own));
            echo.assert_reachable(n2, "before it is gated");
            gate.close(echo.address.ip()).expect("closed");
            echo.assert_unreachable(n2, "closed");
        }
        n1.within(|| gate.uninstall()).expect("n1 is up").expect("uninstalled");
        assert_eq!(state(), before);
    }
}
