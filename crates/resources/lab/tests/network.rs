//! The two networks and their faults.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use crate::common::{WAIT_TIMEOUT, assert_reachable, assert_unreachable};
use lab::{Host, Network, Protocol, Traffic};

/// Runs `check` for the IPv4 and IPv6 addresses of `to` on both networks.
fn for_each_address(from: &Host, to: &Host, check: fn(&Host, &Host, std::net::IpAddr)) {
    for network in Network::ALL {
        check(from, to, to.ipv4(network).into());
        check(from, to, to.ipv6(network).into());
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn hosts_are_reachable_on_both_networks_over_ipv4_and_ipv6() {
    let Some(lab) = lab::or_skip("hosts_are_reachable_on_both_networks_over_ipv4_and_ipv6", 3) else {
        return;
    };
    for from in lab.hosts() {
        for to in lab.hosts().iter().filter(|to| to.name() != from.name()) {
            for_each_address(from, to, assert_reachable);
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn cut_affects_only_its_direction_and_network_until_healed() {
    let Some(lab) = lab::or_skip("cut_affects_only_its_direction_and_network_until_healed", 3) else {
        return;
    };
    let [n1, n2, n3] = lab.hosts() else { unreachable!("the lab has three hosts") };
    // Resolve the addresses first, because a one-way cut would also drop the ARP and NDP replies.
    for_each_address(n1, n2, assert_reachable);
    for_each_address(n2, n1, assert_reachable);

    lab.cut(Traffic::one_way(n1, n2).on(Network::First)).expect("cut");
    assert_unreachable(n1, n2, n2.ipv4(Network::First));
    assert_reachable(n2, n1, n1.ipv4(Network::First));
    assert_reachable(n1, n2, n2.ipv4(Network::Second));

    lab.cut(Traffic::between(n1, n2)).expect("cut");
    for_each_address(n1, n2, assert_unreachable);
    for_each_address(n2, n1, assert_unreachable);
    for_each_address(n1, n3, assert_reachable);

    lab.heal().expect("heal");
    for_each_address(n1, n2, assert_reachable);
    for_each_address(n2, n1, assert_reachable);
}

#[test]
#[ignore = "cargo xtask test"]
fn isolate_and_split_partition_network() {
    let Some(lab) = lab::or_skip("isolate_and_split_partition_network", 4) else { return };
    let [n1, n2, n3, n4] = lab.hosts() else { unreachable!("the lab has four hosts") };
    lab.isolate(n1).expect("isolate");
    for_each_address(n1, n2, assert_unreachable);
    for_each_address(n3, n1, assert_unreachable);
    for_each_address(n2, n3, assert_reachable);
    lab.heal().expect("heal");

    lab.split(&[n1, n2], &[n3, n4]).expect("split");
    for_each_address(n1, n2, assert_reachable);
    for_each_address(n3, n4, assert_reachable);
    for_each_address(n1, n4, assert_unreachable);
    for_each_address(n3, n2, assert_unreachable);
}

#[test]
#[ignore = "cargo xtask test"]
fn partial_loss_drops_some_frames() {
    let Some(lab) = lab::or_skip("partial_loss_drops_some_frames", 2) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let to = n2.ipv4(Network::First);
    assert_reachable(n1, n2, to);
    lab.lose(Traffic::one_way(n1, n2), 500).expect("lose");
    assert_reachable(n1, n2, to);
    lab::eventually("a loss", crate::common::WAIT_TIMEOUT, || {
        !crate::common::datagram_arrives(n1, n2, to).expect("both are up")
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn link_down_drops_carrier_on_one_network() {
    let Some(lab) = lab::or_skip("link_down_drops_carrier_on_one_network", 2) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let carrier = || n1.within(|| fs::read_to_string("/sys/class/net/eth0/carrier").expect("eth0 is up"));
    let carrier_is = |state: &str| {
        lab::eventually(state, crate::common::WAIT_TIMEOUT, || carrier().expect("n1 is up").trim() == state);
    };
    carrier_is("1");
    lab.link_down(n1, Network::First).expect("pull");
    carrier_is("0");
    assert_unreachable(n2, n1, n1.ipv4(Network::First));
    assert_reachable(n2, n1, n1.ipv4(Network::Second));
    lab.heal().expect("heal");
    carrier_is("1");
    assert_reachable(n2, n1, n1.ipv4(Network::First));
}

#[test]
#[ignore = "cargo xtask test"]
fn machine_network_is_unchanged() {
    let before = fs::read_to_string("/proc/net/dev").expect("readable").lines().count();
    let Some(_lab) = lab::or_skip("machine_network_is_unchanged", 2) else { return };
    let after = fs::read_to_string("/proc/net/dev").expect("readable").lines().count();
    assert_eq!(before, after);
}

#[test]
#[ignore = "cargo xtask test"]
fn protocol_cuts_are_applied_and_restored_independently() {
    let Some(lab) = lab::or_skip("protocol_cuts_are_applied_and_restored_independently", 2) else {
        return;
    };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let address = n2.ipv4(Network::First);
    let listener = n2.within(|| TcpListener::bind((address, 0))).expect("n2 is up").expect("bound");
    let target = listener.local_addr().expect("bound");
    let connects =
        |timeout| n1.within(|| TcpStream::connect_timeout(&target, timeout).is_ok()).expect("n1 is up");
    let [tcp, udp] = [Protocol::Tcp, Protocol::Udp].map(|protocol| Traffic::one_way(n1, n2).only(protocol));

    lab.cut(tcp.clone()).expect("cut");
    assert_reachable(n1, n2, address);
    assert!(!connects(Duration::from_millis(200)));

    lab.cut(udp).expect("cut");
    lab.restore(&tcp).expect("restore");
    assert!(connects(WAIT_TIMEOUT));
    assert_unreachable(n1, n2, address);
}
