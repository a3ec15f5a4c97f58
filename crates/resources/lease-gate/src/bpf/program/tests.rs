//! Compares the programs with their expected listings, and runs them in the kernel on test packets.

use super::*;
use crate::bpf::syscall::{self, Map, MapKind, ProgramKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsFd as _, OwnedFd};

/// Disassembles a program, prefixing each instruction with its slot number.
fn disassemble(program: &[Instruction]) -> String {
    let mut at = 0;
    let lines = program.iter().map(|instruction| {
        let line = format!("{at}: {instruction}\n");
        at += instruction.slots();
        line
    });
    lines.collect()
}

fn encode_program(program: &[Instruction]) -> Vec<u8> {
    let mut bytes = Vec::new();
    program.iter().for_each(|instruction| instruction.encode(&mut bytes));
    bytes
}

#[test]
fn cgroup_program_matches_listing() {
    let expected = "0: *(u32 *)(r10 -16) = 0\n1: r1 = map\n3: r2 = r10\n4: r2 += -16\n5: call map_lookup_elem\n\
        6: if r0 == 0 goto +5\n7: r9 = *(u64 *)(r0 +0)\n8: call ktime_get_boot_ns\n9: if r0 >= r9 goto +2\n\
        10: r0 = 1\n11: goto +1\n12: r0 = 0\n13: exit\n";
    assert_eq!(disassemble(&cgroup_gate(7)), expected);
    let known: [u8; 14 * 8] = [
        0x62, 10, 0xf0, 0xff, 0, 0, 0, 0, 0x18, 0x11, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xbf, 0xa2,
        0, 0, 0, 0, 0, 0, 0x07, 2, 0, 0, 0xf0, 0xff, 0xff, 0xff, 0x85, 0, 0, 0, 1, 0, 0, 0, 0x15, 0, 5, 0, 0,
        0, 0, 0, 0x79, 0x09, 0, 0, 0, 0, 0, 0, 0x85, 0, 0, 0, 125, 0, 0, 0, 0x3d, 0x90, 2, 0, 0, 0, 0, 0,
        0xb7, 0, 0, 0, 1, 0, 0, 0, 0x05, 0, 1, 0, 0, 0, 0, 0, 0xb7, 0, 0, 0, 0, 0, 0, 0, 0x95, 0, 0, 0, 0, 0,
        0, 0,
    ];
    if cfg!(target_endian = "little") {
        assert_eq!(encode_program(&cgroup_gate(7)), known);
    }
}

#[test]
fn address_programs_match_listings() {
    for (direction, framing, golden) in [
        (Direction::Ingress, Framing::RawIp, include_str!("address_in_bare.txt")),
        (Direction::Ingress, Framing::Ethernet, include_str!("address_in_ethernet.txt")),
        (Direction::Egress, Framing::RawIp, include_str!("address_out_bare.txt")),
        (Direction::Egress, Framing::Ethernet, include_str!("address_out_ethernet.txt")),
    ] {
        let listing = disassemble(&address_gate(direction, framing, 7));
        assert_eq!(listing, golden, "{direction:?} {framing:?}\n{listing}");
    }
}

/// Test addresses, IPv4 and IPv6: with an open gate, with a closed gate, and without a gate.
const OPEN: [&str; 2] = ["10.0.0.1", "fd00::1"];
const CLOSED: [&str; 2] = ["10.0.0.2", "fd00::2"];
const UNGATED: [&str; 2] = ["10.0.0.3", "fd00::3"];

fn v4(text: &str) -> Ipv4Addr {
    text.parse().unwrap()
}

fn v6(text: &str) -> Ipv6Addr {
    text.parse().unwrap()
}

struct LoadedProgram {
    direction: Direction,
    program: OwnedFd,
}

impl LoadedProgram {
    fn passes(&self, frame: &[u8]) -> bool {
        match syscall::test_run(self.program.as_fd(), frame).expect("the kernel runs the program") {
            TC_ACT_UNSPEC => true,
            TC_ACT_SHOT => false,
            other => panic!("unexpected verdict {other} for direction {:?}", self.direction),
        }
    }
}

/// Loads the Ethernet program for `direction` into the kernel. Skips the test if eBPF is not permitted.
fn load_test_program(test: &str, direction: Direction) -> Option<LoadedProgram> {
    let map = match Map::create(MapKind::Hash, 16, 16, "sf_test") {
        Ok(map) => map,
        Err(error) => {
            lab::skip(test, &format!("bpf(2): {error}"));
            return None;
        }
    };
    for (addresses, deadline) in [(OPEN, u64::MAX), (CLOSED, crate::clock::boot_now_ns())] {
        for address in addresses {
            let address: IpAddr = address.parse().unwrap();
            map.set(&crate::bpf::map_key(address), deadline).unwrap();
        }
    }
    let code = address_gate(direction, Framing::Ethernet, map.descriptor());
    let program = syscall::load_program(ProgramKind::SchedCls, &code, "sf_test")
        .expect("the verifier accepts the program");
    Some(LoadedProgram { direction, program })
}

fn ethernet_frame(tags: &[u16], kind: u16, payload: &[u8]) -> Vec<u8> {
    let mut frame = vec![2; 12];
    for tag in tags {
        frame.extend(tag.to_be_bytes());
        frame.extend([0, 5]);
    }
    frame.extend(kind.to_be_bytes());
    frame.extend(payload);
    frame
}

fn ipv4_packet(from: &str, to: &str) -> Vec<u8> {
    let mut packet = vec![0x45, 0, 0, 28, 0, 0, 0, 0, 64, 17, 0, 0];
    packet.extend(v4(from).octets());
    packet.extend(v4(to).octets());
    packet.extend([0; 8]);
    packet
}

fn ipv6_packet(from: &str, to: &str, next: u8, payload: &[u8]) -> Vec<u8> {
    let mut packet = vec![0x60, 0, 0, 0, 0, 8, next, 255];
    packet.extend(v6(from).octets());
    packet.extend(v6(to).octets());
    packet.extend(payload);
    packet
}

fn ndp_frame(from: &str, to: &str, kind: u8, target: &str) -> Vec<u8> {
    let mut payload = vec![kind, 0, 0, 0, 0, 0, 0, 0];
    payload.extend(v6(target).octets());
    ethernet_frame(&[], 0x86dd, &ipv6_packet(from, to, 58, &payload))
}

fn arp_frame(kind: u8, sender: &str, target: &str) -> Vec<u8> {
    let mut packet = vec![0, 1, 8, 0, 6, 4, 0, kind, 2, 2, 2, 2, 2, 2];
    packet.extend(v4(sender).octets());
    packet.extend([0; 6]);
    packet.extend(v4(target).octets());
    ethernet_frame(&[], 0x0806, &packet)
}

/// VLAN tag combinations: none, one or two tags, of both types.
const TAGS: [&[u16]; 5] = [&[], &[0x8100], &[0x88a8], &[0x88a8, 0x8100], &[0x8100, 0x8100]];

#[test]
#[ignore = "cargo xtask test"]
fn egress_checks_source_with_any_vlan_tags() {
    let Some(egress) = load_test_program("egress_checks_source_with_any_vlan_tags", Direction::Egress) else {
        return;
    };
    for tags in TAGS {
        for (own, passes) in [(OPEN, true), (CLOSED, false), (UNGATED, true)] {
            for other in [OPEN, CLOSED, UNGATED] {
                let ipv4_frame = ethernet_frame(tags, 0x0800, &ipv4_packet(own[0], other[0]));
                let ipv6_frame = ethernet_frame(tags, 0x86dd, &ipv6_packet(own[1], other[1], 17, &[0; 8]));
                assert_eq!(egress.passes(&ipv4_frame), passes, "{tags:x?} {own:?} to {other:?}");
                assert_eq!(egress.passes(&ipv6_frame), passes, "{tags:x?} {own:?} to {other:?}");
            }
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn ingress_checks_destination_with_any_vlan_tags() {
    let Some(ingress) =
        load_test_program("ingress_checks_destination_with_any_vlan_tags", Direction::Ingress)
    else {
        return;
    };
    for tags in TAGS {
        for (own, passes) in [(OPEN, true), (CLOSED, false), (UNGATED, true)] {
            for other in [OPEN, CLOSED, UNGATED] {
                let ipv4_frame = ethernet_frame(tags, 0x0800, &ipv4_packet(other[0], own[0]));
                let ipv6_frame = ethernet_frame(tags, 0x86dd, &ipv6_packet(other[1], own[1], 17, &[0; 8]));
                assert_eq!(ingress.passes(&ipv4_frame), passes, "{tags:x?} {other:?} to {own:?}");
                assert_eq!(ingress.passes(&ipv6_frame), passes, "{tags:x?} {other:?} to {own:?}");
            }
        }
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn egress_drops_arp_and_ndp_only_for_closed_addresses() {
    let name = "egress_drops_arp_and_ndp_only_for_closed_addresses";
    let Some(egress) = load_test_program(name, Direction::Egress) else { return };
    for (own, passes) in [(OPEN, true), (CLOSED, false), (UNGATED, true)] {
        for kind in [1, 2] {
            for target in [OPEN[0], CLOSED[0], UNGATED[0]] {
                assert_eq!(
                    egress.passes(&arp_frame(kind, own[0], target)),
                    passes,
                    "ARP from {} for {target}",
                    own[0]
                );
            }
            assert_eq!(
                egress.passes(&arp_frame(kind, "0.0.0.0", own[0])),
                passes,
                "ARP probe for {}",
                own[0]
            );
        }
        let all_nodes = "ff02::1";
        assert_eq!(
            egress.passes(&ndp_frame("fe80::1", all_nodes, 136, own[1])),
            passes,
            "advertises {}",
            own[1]
        );
        assert_eq!(
            egress.passes(&ndp_frame(own[1], all_nodes, 136, own[1])),
            passes,
            "advertises {}",
            own[1]
        );
        assert_eq!(
            egress.passes(&ndp_frame("::", "ff02::1:ff00:2", 135, own[1])),
            passes,
            "duplicate address detection for {}",
            own[1]
        );
        // Ordinary address resolution, as any client performs it, always passes.
        assert!(egress.passes(&ndp_frame("fd00::9", "ff02::1:ff00:2", 135, own[1])), "solicits {}", own[1]);
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn owner_announcements_pass_closed_ingress_gate() {
    let name = "owner_announcements_pass_closed_ingress_gate";
    let Some(ingress) = load_test_program(name, Direction::Ingress) else { return };
    for kind in [1, 2] {
        assert!(ingress.passes(&arp_frame(kind, CLOSED[0], CLOSED[0])));
    }
    assert!(ingress.passes(&ndp_frame(CLOSED[1], "ff02::1", 136, CLOSED[1])));
    assert!(
        ingress.passes(&ndp_frame("fd00::9", "ff02::1:ff00:2", 135, CLOSED[1])),
        "multicast solicitation"
    );
    assert!(!ingress.passes(&ndp_frame("fd00::9", CLOSED[1], 135, CLOSED[1])), "unicast solicitation");
}

#[test]
#[ignore = "cargo xtask test"]
fn truncated_and_non_ip_packets_pass() {
    for direction in Direction::BOTH {
        let name = "truncated_and_non_ip_packets_pass";
        let Some(program) = load_test_program(name, direction) else { return };
        let whole =
            ethernet_frame(&[0x8100], 0x86dd, &ipv6_packet(UNGATED[1], UNGATED[1], 58, &[136, 0, 0, 0]));
        // The kernel rejects test input that is shorter than an Ethernet header.
        for length in 14..whole.len() {
            assert!(program.passes(&whole[..length]), "{length} bytes, {direction:?}");
        }
        assert!(
            program.passes(&ethernet_frame(&[0x8100; 3], 0x0800, &ipv4_packet(CLOSED[0], CLOSED[0]))),
            "three tags"
        );
        assert!(program.passes(&ethernet_frame(&[], 0x88cc, &[0; 60])), "LLDP");
    }
}
