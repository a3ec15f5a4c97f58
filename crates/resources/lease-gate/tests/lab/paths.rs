//! Every path to an address is gated: other interfaces, interfaces created later, and DNAT to a container.

use crate::common::*;
use lab::Network;
use lease_gate::NetlinkWatch;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsFd as _;
use std::process::Command;

#[test]
#[ignore = "cargo xtask test"]
fn address_is_gated_on_every_interface() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("address_is_gated_on_every_interface", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        // The client reaches the address over the second network, where the host also responds for it.
        run_shell(n2, &format!("ip route add 10.99.0.100/32 via {} dev eth1", n1.ipv4(Network::Second)));
        run_shell(n2, &format!("ip -6 route add fd99::100/128 via {} dev eth1", n1.ipv6(Network::Second)));
        let mut gate = open_gate(n1, choice);
        for own in ADDRESSES {
            let echo = EchoServer::start(n1, address(own));
            echo.assert_reachable(n2, "over the second network");
            gate.close(echo.address.ip()).expect("closed");
            echo.assert_unreachable(n2, "over the second network, closed");
            gate.set_deadline(echo.address.ip(), deadline_after(LONG_LEASE)).expect("opened");
            echo.assert_reachable(n2, "over the second network, open");
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn closed_address_is_unreachable_over_loopback() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("closed_address_is_unreachable_over_loopback", choice) else { return };
        let n1 = &lab.hosts()[0];
        let mut gate = open_gate(n1, choice);
        for own in ADDRESSES {
            let echo = EchoServer::start(n1, address(own));
            echo.assert_reachable(n1, "over the loopback");
            gate.close(echo.address.ip()).expect("closed");
            echo.assert_unreachable(n1, "over the loopback, closed");
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn new_interface_is_detected_and_gated() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("new_interface_is_detected_and_gated", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut gate = open_gate(n1, choice);
        let watch = n1.within(NetlinkWatch::open).expect("n1 is up").expect("the netlink socket opens");
        watch.drain().expect("readable");
        for own in ADDRESSES {
            gate.close(address(own)).expect("closed");
        }
        let [n1_pid, n2_pid] = [n1, n2].map(|host| host.pid().expect("the host is up").to_string());
        let line = [
            "link", "add", "late0", "netns", &n1_pid, "type", "veth", "peer", "name", "late1", "netns",
            &n2_pid,
        ];
        assert!(Command::new("ip").args(line).status().expect("the command starts").success());
        for (host, name, number) in [(n1, "late0", 1), (n2, "late1", 2)] {
            run_shell(host, &format!("ip link set {name} up && ip addr add 10.99.9.{number}/24 dev {name}"));
            run_shell(host, &format!("ip addr add fd99:9::{number}/64 dev {name} nodad"));
        }
        run_shell(
            n2,
            "ip route add 10.99.0.100/32 via 10.99.9.1 && ip -6 route add fd99::100/128 via fd99:9::1",
        );

        lab::eventually("a notification about the interface", WAIT_TIMEOUT, || {
            watch.drain().expect("readable")
        });
        let coverage = ensure_coverage(n1, &mut gate);
        assert!(
            coverage.added.contains(&"late0".to_owned()) && coverage.uncovered.is_empty(),
            "{coverage:?}"
        );
        assert_eq!(
            ensure_coverage(n1, &mut gate).added,
            Vec::<String>::new(),
            "every interface is already covered"
        );
        for own in ADDRESSES {
            let echo = EchoServer::start(n1, address(own));
            echo.assert_unreachable(n2, "over the late interface, closed");
            gate.set_deadline(echo.address.ip(), deadline_after(LONG_LEASE)).expect("opened");
            echo.assert_reachable(n2, "over the late interface, open");
        }
        run_shell(n1, "ip link del late0");
        let coverage = ensure_coverage(n1, &mut gate);
        assert!(coverage.added.is_empty() && coverage.uncovered.is_empty(), "{coverage:?}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn dnat_to_container_is_gated() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("dnat_to_container_is_gated", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut gate = open_gate(n1, choice);
        run_shell(
            n1,
            "ip netns add box && ip link add out0 type veth peer name in0 netns box && ip link set out0 up \
             && ip -n box link set in0 up && echo 1 >/proc/sys/net/ipv4/ip_forward \
             && echo 1 >/proc/sys/net/ipv6/conf/all/forwarding",
        );
        for (host_ip, container_ip, suffix) in
            [("10.77.0.1", "10.77.0.2", "24"), ("fd77::1", "fd77::2", "64 nodad")]
        {
            run_shell(
                n1,
                &format!(
                    "ip addr add {host_ip}/{suffix} dev out0 && ip -n box addr add {container_ip}/{suffix} dev in0"
                ),
            );
            run_shell(n1, &format!("ip -n box route add default via {host_ip}"));
        }
        let in_box = || {
            let namespace = File::open("/run/netns/box").expect("the namespace exists");
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).expect("entered");
            ["10.77.0.2:5000", "[fd77::2]:5000"].map(|own| UdpSocket::bind(own).expect("the port is free"))
        };
        let _echoes = n1.within(in_box).expect("n1 is up").map(EchoServer::with_socket);
        run_shell(
            n1,
            "nft 'table inet stranger { chain pre { type nat hook prerouting priority dstnat; \
             ip daddr 10.99.0.100 udp dport 5000 dnat ip to 10.77.0.2:5000; \
             ip6 daddr fd99::100 udp dport 5000 dnat ip6 to [fd77::2]:5000; }; }'",
        );
        assert_eq!(ensure_coverage(n1, &mut gate).uncovered, []);
        for own in ADDRESSES {
            let translated = SocketAddr::new(address(own), 5000);
            lab::eventually("a response from the container", WAIT_TIMEOUT, || udp_responds(n2, translated));
            gate.close(translated.ip()).expect("closed");
            for _ in 0..4 {
                assert!(
                    !udp_responds(n2, translated),
                    "{choice:?}: the container responded through a closed gate"
                );
            }
            gate.set_deadline(translated.ip(), deadline_after(LONG_LEASE)).expect("opened");
            lab::eventually("a response from the container again", WAIT_TIMEOUT, || {
                udp_responds(n2, translated)
            });
        }
        assert!(run_shell(n1, "nft list table inet stranger").contains("to 10.77.0.2:5000"));
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn recreated_interface_with_same_name_is_gated() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("recreated_interface_with_same_name_is_gated", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let [n1_pid, n2_pid] = [n1, n2].map(|host| host.pid().expect("the host is up").to_string());
        let create_link = || {
            let line = format!("link add back0 netns {n1_pid} type veth peer name back1 netns {n2_pid}");
            assert!(Command::new("ip").args(line.split(' ')).status().expect("the command starts").success());
            for (host, name, number) in [(n1, "back0", 1), (n2, "back1", 2)] {
                run_shell(
                    host,
                    &format!("ip link set {name} up && ip addr add 10.99.9.{number}/24 dev {name}"),
                );
            }
            run_shell(n2, "ip route replace 10.99.0.100/32 via 10.99.9.1");
        };
        create_link();
        let mut gate = open_gate(n1, choice);
        gate.close(address(ADDRESSES[0])).expect("closed");
        let echo = EchoServer::start(n1, address(ADDRESSES[0]));
        echo.assert_unreachable(n2, "closed");
        run_shell(n1, "ip link del back0");
        create_link();
        assert_eq!(ensure_coverage(n1, &mut gate).uncovered, []);
        echo.assert_unreachable(n2, "over the recreated interface");
        gate.set_deadline(echo.address.ip(), deadline_after(LONG_LEASE)).expect("opened");
        echo.assert_reachable(n2, "over the recreated interface");
    }
}
