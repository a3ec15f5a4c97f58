//! ARP and Neighbor Discovery: a closed address is neither announced nor resolved.

use crate::common::*;
use lab::Host;
use nix::sys::socket::SockaddrStorage;
use rustix::io::Errno;
use rustix::net::{AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, eth};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsRawFd as _, OwnedFd};

const OWN_MAC: [u8; 6] = [2, 0x99, 0, 0, 0, 1];

/// Opens a packet socket on a host's `eth0` that receives frames of the given protocol.
fn open_packet_socket(host: &Host, protocol: Option<Protocol>) -> OwnedFd {
    let open = || {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = rustix::net::socket_with(AddressFamily::PACKET, SocketType::RAW, flags, protocol);
        let socket = socket.expect("root can open a packet socket");
        let all = nix::ifaddrs::getifaddrs().expect("listed");
        let of_link = |address: &SockaddrStorage| address.as_link_addr().is_some();
        let found = all.filter(|found| found.interface_name == "eth0").filter_map(|found| found.address);
        let address = found.into_iter().find(of_link).expect("eth0 exists");
        nix::sys::socket::bind(socket.as_raw_fd(), &address).expect("bound");
        socket
    };
    host.within(open).expect("the host is up")
}

fn ethernet(kind: u16, payload: &[u8]) -> Vec<u8> {
    [&[0xff; 6], &OWN_MAC, &kind.to_be_bytes()[..], payload].concat()
}

/// Gratuitous ARP for an address, as a request and as a reply.
fn gratuitous_arp(own: Ipv4Addr) -> [Vec<u8>; 2] {
    [1, 2].map(|opcode| {
        let head = [0, 1, 8, 0, 6, 4, 0, opcode];
        ethernet(0x0806, &[&head[..], &OWN_MAC, &own.octets(), &[0xff; 6], &own.octets()].concat())
    })
}

/// An unsolicited Neighbor Advertisement for an address, sent from a different source address.
fn advertisement(own: Ipv6Addr) -> Vec<u8> {
    let from: Ipv6Addr = "fe80::99".parse().expect("an address");
    let to: Ipv6Addr = "ff02::1".parse().expect("an address");
    let head = [0x60, 0, 0, 0, 0, 32, 58, 255];
    let body = [&[136, 0, 0, 0, 0x20, 0, 0, 0], &own.octets()[..], &[2, 1], &OWN_MAC].concat();
    ethernet(0x86dd, &[&head[..], &from.octets(), &to.octets(), &body].concat())
}

/// Whether a frame sent on one host's packet socket arrives at another host's.
fn frame_arrives(sender: &OwnedFd, receiver: &OwnedFd, frame: &[u8]) -> bool {
    let mut buffer = [0; 256];
    let mut receive = || match rustix::net::recv(receiver, &mut buffer[..], RecvFlags::empty()) {
        Ok((count, _)) => Some(buffer[..count].starts_with(frame)),
        Err(Errno::AGAIN) => None,
        Err(error) => panic!("receive: {error}"),
    };
    while receive().is_some() {}
    match rustix::net::send(sender, frame, SendFlags::empty()) {
        // The nftables gate may report the drop to the sender.
        Ok(_) | Err(Errno::PERM | Errno::NOBUFS) => {}
        Err(error) => panic!("send: {error}"),
    }
    let deadline = std::time::Instant::now() + std::time::Duration::from_millis(100);
    while std::time::Instant::now() < deadline {
        match receive() {
            Some(true) => return true,
            Some(false) => {}
            None => std::thread::sleep(std::time::Duration::from_millis(2)),
        }
    }
    false
}

#[test]
#[ignore = "cargo xtask test"]
fn raw_socket_announces_address_only_while_open() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("raw_socket_announces_address_only_while_open", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut gate = open_gate(n1, choice);
        let sender = open_packet_socket(n1, None);
        let receivers = [open_packet_socket(n2, Some(eth::ARP)), open_packet_socket(n2, Some(eth::IPV6))];
        let (own4, own6) = (ADDRESSES[0].parse().expect("IPv4"), ADDRESSES[1].parse().expect("IPv6"));
        let [arp1, arp2] = gratuitous_arp(own4);
        for (own, receiver, frame) in [
            (ADDRESSES[0], &receivers[0], arp1),
            (ADDRESSES[0], &receivers[0], arp2),
            (ADDRESSES[1], &receivers[1], advertisement(own6)),
        ] {
            let assert_arrives = |when: &str| {
                lab::eventually(&format!("the announcement arrives {when}"), WAIT_TIMEOUT, || {
                    frame_arrives(&sender, receiver, &frame)
                });
            };
            gate.remove(address(own)).expect("removed");
            assert_arrives("without a gate");
            gate.close(address(own)).expect("closed");
            for _ in 0..3 {
                assert!(
                    !frame_arrives(&sender, receiver, &frame),
                    "{choice:?}: {own} was announced though closed"
                );
            }
            gate.set_deadline(address(own), deadline_after(LONG_LEASE)).expect("opened");
            assert_arrives("while open");
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn closed_address_cannot_be_resolved() {
    for choice in CHOICES {
        let Some(lab) = two_host_lab("closed_address_cannot_be_resolved", choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut gate = open_gate(n1, choice);
        for own in ADDRESSES {
            let echo = EchoServer::start(n1, address(own));
            gate.close(echo.address.ip()).expect("closed");
            echo.assert_unreachable(n2, "closed");
            let neighbour_entry = run_shell(n2, &format!("ip neigh show to {own} dev eth0"));
            assert!(!neighbour_entry.contains("lladdr"), "{choice:?}: {neighbour_entry}");
            gate.set_deadline(echo.address.ip(), deadline_after(LONG_LEASE)).expect("opened");
            echo.assert_reachable(n2, "open");
            assert!(run_shell(n2, &format!("ip neigh show to {own} dev eth0")).contains("lladdr"));
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn node_with_closed_gate_reaches_new_owner() {
    let name = "node_with_closed_gate_reaches_new_owner";
    for choice in CHOICES {
        let Some(lab) = two_host_lab(name, choice) else { return };
        let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
        let mut gate = open_gate(n1, choice);
        for own in ADDRESSES {
            gate.close(address(own)).expect("closed");
            run_shell(n1, &format!("ip addr flush dev eth0 to {own}"));
            add_address(n2, own, "eth0");
            let echo = EchoServer::start(n2, address(own));
            echo.assert_reachable(n1, "on its new owner");
        }
    }
}
