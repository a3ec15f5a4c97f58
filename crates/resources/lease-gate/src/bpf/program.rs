//! The eBPF programs of the gate. The documentation of each generator function shows the equivalent C.
//!
//! The **address program** runs on the ingress and egress hooks of every interface. It looks up the addresses listed
//! below in the deadline map, and drops the packet if one of them has an expired deadline. Every other packet continues
//! to the next program, as if the gate did not exist.
//!
//! | Packet | Checked on egress | Checked on ingress |
//! |---|---|---|
//! | IPv4, IPv6 | source address | destination address |
//! | ARP | sender IP; for a probe (sender 0.0.0.0), target IP | not filtered |
//! | Neighbor Advertisement | source and target address | destination address |
//! | Neighbor Solicitation from `::` (duplicate address detection) | source and target address | destination address |
//!
//! Each direction checks only the local side, because a node that does not own an address is an ordinary client of it:
//! its packets *to* the owner, and the replies *from* the owner, must pass. Incoming ARP and multicast are never
//! dropped: only the reply has an effect, and the reply is dropped on egress, while this node must still learn from the
//! announcements of the new owner. ARP probes and duplicate address detection are dropped because they are the first
//! step in claiming an address: a new owner that is acquiring the address would interpret them as a conflict.
//!
//! VLAN tags: the kernel keeps the outermost tag in the packet's metadata if the interface supports tag offload, and in
//! the packet data otherwise. The program skips up to two tags in the packet data (802.1Q, 802.1ad).
//!
//! The **cgroup program** drops every packet of the processes in a cgroup once the cgroup's deadline has expired.

use super::assembler::{Assembler, Label};
use super::instruction::{
    Condition, Helper, Instruction, R0, R1, R2, R3, R4, R6, R7, R8, R9, Register, STACK, Width,
};

/// The direction of a packet, relative to this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Direction {
    In,
    Out,
}

impl Direction {
    /// Both directions.
    pub(crate) const BOTH: [Self; 2] = [Self::In, Self::Out];
}

/// The first header in the packets of an interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    /// An Ethernet header.
    Ethernet,
    /// The IP header, without a link-layer header, as on tunnels.
    Bare,
}

/// Verdict: continue with the next program or filter (`TCX_NEXT` has the same value).
const NEXT: i32 = -1;
/// Verdict: drop the packet (`TCX_DROP` has the same value).
const DROP: i32 = 2;

const IPV4: i32 = 0x0800;
const ARP: i32 = 0x0806;
const IPV6: i32 = 0x86dd;
const TAG: i32 = 0x8100;
const SERVICE_TAG: i32 = 0x88a8;

const ICMPV6: i32 = 58;
const SOLICITATION: i32 = 135;
const ADVERTISEMENT: i32 = 136;

/// Stack offset of the map key, a 16-byte IPv6 address.
const KEY: i16 = -16;
/// Stack offset of the last 4 bytes of the key. The IPv4 address a.b.c.d has the key `::ffff:a.b.c.d`.
const KEY_IPV4: i16 = -4;
/// Stack offset of a scratch buffer for header fields.
const SCRATCH: i16 = -24;
/// `offsetof(struct __sk_buff, protocol)`.
const PROTOCOL: i16 = 16;

/// Bytes 8 to 11 of an IPv4-mapped IPv6 address.
const MAPPED: i32 = i32::from_ne_bytes([0, 0, 0xff, 0xff]);

/// Generates the address program for one direction and framing. `map` is the file descriptor of the deadline map.
///
/// ```text
/// #define LOAD(offset, to, len) if (bpf_skb_load_bytes(skb, l3 + offset, to, len)) return TC_ACT_UNSPEC
/// #define CHECK(key) if ((deadline = bpf_map_lookup_elem(&map, key)) && bpf_ktime_get_boot_ns() >= *deadline) \
///                        return TC_ACT_SHOT
///
/// int address_gate(struct __sk_buff *skb) {               // R6 = skb, R7 = proto, R8 = l3
///     u8 key[16] = "::ffff:0.0.0.0";                      // in binary; the prefix is written for IPv4 and ARP only
///     ...                                                 // set proto and l3: emit_parse_link_header
///     if (proto == ETH_P_IP) {
///         LOAD(EGRESS ? 12 : 16, key + 12, 4);            // iphdr.saddr : iphdr.daddr
///         CHECK(key);
///     } else if (proto == ETH_P_IPV6) {
///         LOAD(EGRESS ? 8 : 24, key, 16);                 // ipv6hdr.saddr : ipv6hdr.daddr
///         CHECK(key);
///         if (EGRESS) ...                                 // emit_ndp_check
///     } else if (EGRESS && proto == ETH_P_ARP) {
///         ...                                             // emit_arp_check
///     }
///     return TC_ACT_UNSPEC;
/// }
/// ```
pub(crate) fn address_gate(direction: Direction, framing: Framing, map: i32) -> Vec<Instruction> {
    let mut asm = Assembler::default();
    let exits = Ends { next: asm.label(), drop: asm.label() };
    let (ipv4, ipv6, arp) = (asm.label(), asm.label(), asm.label());

    asm.copy(R6, R1);
    protocol(&mut asm, framing, exits);
    asm.jump_if(R7, Condition::Equal, IPV4, ipv4);
    asm.jump_if(R7, Condition::Equal, IPV6, ipv6);
    if direction == Direction::Out {
        asm.jump_if(R7, Condition::Equal, ARP, arp);
    }
    asm.jump(exits.next);

    asm.place(ipv4);
    mapped_prefix(&mut asm);
    let address_offset = if direction == Direction::Out { 12 } else { 16 };
    load(&mut asm, address_offset, KEY_IPV4, 4, exits.next);
    check(&mut asm, map, exits);
    asm.jump(exits.next);

    asm.place(ipv6);
    let address_offset = if direction == Direction::Out { 8 } else { 24 };
    load(&mut asm, address_offset, KEY, 16, exits.next);
    check(&mut asm, map, exits);
    if direction == Direction::Out {
        neighbour_discovery(&mut asm, map, exits);
        asm.jump(exits.next);
        asm.place(arp);
        address_resolution(&mut asm, map, exits);
    } else {
        asm.place(arp);
    }

    asm.place(exits.next);
    asm.set(R0, NEXT);
    asm.push(Instruction::Exit);
    asm.place(exits.drop);
    asm.set(R0, DROP);
    asm.push(Instruction::Exit);
    asm.finish()
}

/// Generates the cgroup program. `map` is the file descriptor of an array whose only value is the deadline.
///
/// ```text
/// int cgroup_gate(struct __sk_buff *skb) {
///     u32 key = 0;
///     u64 *deadline = bpf_map_lookup_elem(&map, &key);
///     if (!deadline || bpf_ktime_get_boot_ns() >= *deadline)
///         return 0;                                       // drop
///     return 1;                                           // pass
/// }
/// ```
pub(crate) fn cgroup_gate(map: i32) -> Vec<Instruction> {
    let mut asm = Assembler::default();
    let (drop, end) = (asm.label(), asm.label());
    asm.push(Instruction::Store { width: Width::Four, base: STACK, offset: KEY, value: 0 });
    look_up(&mut asm, map);
    asm.jump_if(R0, Condition::Equal, 0, drop);
    asm.push(Instruction::Load { width: Width::Eight, to: R9, base: R0, offset: 0 });
    asm.call(Helper::BootTime);
    asm.jump_if_register(R0, Condition::AtLeast, R9, drop);
    asm.set(R0, 1);
    asm.jump(end);
    asm.place(drop);
    asm.set(R0, 0);
    asm.place(end);
    asm.push(Instruction::Exit);
    asm.finish()
}

/// The two exits of the address program: `next` returns `TC_ACT_UNSPEC`, and `drop` returns `TC_ACT_SHOT`.
#[derive(Clone, Copy)]
struct Ends {
    next: Label,
    drop: Label,
}

/// Sets R7 (`proto`) to the EtherType, and R8 (`l3`) to the offset of the network header.
///
/// ```text
/// if (RAW_IP) {
///     proto = ntohs(skb->protocol);
///     l3 = 0;
/// } else {
///     l3 = 12;                                            // ethhdr.h_proto
///     for (int tags = 0; ; tags++, l3 += 4) {             // unrolled
///         LOAD(0, &proto, 2);
///         proto = ntohs(proto);
///         if (tags == 2 || (proto != ETH_P_8021Q && proto != ETH_P_8021AD))
///             break;
///     }
///     l3 += 2;
/// }
/// ```
fn protocol(asm: &mut Assembler, framing: Framing, exits: Ends) {
    match framing {
        Framing::Bare => {
            asm.push(Instruction::Load { width: Width::Four, to: R7, base: R6, offset: PROTOCOL });
            asm.push(Instruction::FromNetwork16 { to: R7 });
            asm.set(R8, 0);
        }
        // Read the EtherType from the frame: the sender on a raw socket can choose any `skb->protocol`.
        Framing::Ethernet => {
            let done = asm.label();
            asm.set(R8, 12);
            for _ in 0..2 {
                let tag = asm.label();
                ethernet_type(asm, exits.next);
                asm.jump_if(R7, Condition::Equal, TAG, tag);
                asm.jump_if(R7, Condition::NotEqual, SERVICE_TAG, done);
                asm.place(tag);
                asm.push(Instruction::Add { to: R8, value: 4 });
            }
            ethernet_type(asm, exits.next);
            asm.place(done);
            asm.push(Instruction::Add { to: R8, value: 2 });
        }
    }
}

/// Loads the big-endian EtherType at packet offset R8 into R7.
fn ethernet_type(asm: &mut Assembler, truncated: Label) {
    load(asm, 0, SCRATCH, 2, truncated);
    asm.push(Instruction::Load { width: Width::Two, to: R7, base: STACK, offset: SCRATCH });
    asm.push(Instruction::FromNetwork16 { to: R7 });
}

/// `LOAD`: copies `length` bytes from packet offset R8 + `offset` to stack offset `to`. Jumps to `truncated` if the
/// packet is too short to contain them.
fn load(asm: &mut Assembler, offset: i32, to: i16, length: i32, truncated: Label) {
    asm.copy(R1, R6);
    asm.copy(R2, R8);
    if offset != 0 {
        asm.push(Instruction::Add { to: R2, value: offset });
    }
    stack_address(asm, R3, to);
    asm.set(R4, length);
    asm.call(Helper::LoadBytes);
    asm.jump_if(R0, Condition::NotEqual, 0, truncated);
}

/// `CHECK`: drops the packet if the address at [`STACK_KEY`] has an expired deadline. Falls through if the address is
/// not gated or its deadline is in the future.
fn check(asm: &mut Assembler, map: i32, exits: Ends) {
    let passes = asm.label();
    look_up(asm, map);
    asm.jump_if(R0, Condition::Equal, 0, passes);
    asm.push(Instruction::Load { width: Width::Eight, to: R9, base: R0, offset: 0 });
    asm.call(Helper::BootTime);
    asm.jump_if_register(R0, Condition::AtLeast, R9, exits.drop);
    asm.place(passes);
}

/// Sets R0 to a pointer to the map value for the key at [`STACK_KEY`], or to null.
fn look_up(asm: &mut Assembler, map: i32) {
    asm.push(Instruction::Map { to: R1, descriptor: map });
    stack_address(asm, R2, KEY);
    asm.call(Helper::MapLookup);
}

fn stack_address(asm: &mut Assembler, to: Register, offset: i16) {
    asm.copy(to, STACK);
    asm.push(Instruction::Add { to, value: i32::from(offset) });
}

/// Writes the IPv4-mapped prefix `::ffff:0:0/96` to the first 12 bytes of the key.
fn mapped_prefix(asm: &mut Assembler) {
    asm.push(Instruction::Store { width: Width::Eight, base: STACK, offset: KEY, value: 0 });
    asm.push(Instruction::Store { width: Width::Four, base: STACK, offset: KEY + 8, value: MAPPED });
}

/// Checks the target address of Neighbor Advertisements and of duplicate address detection. On entry, [`STACK_KEY`]
/// still holds the source address.
///
/// ```text
/// LOAD(6, &nexthdr, 1);                                   // ipv6hdr.nexthdr
/// if (nexthdr != IPPROTO_ICMPV6)
///     return TC_ACT_UNSPEC;
/// LOAD(40, &type, 1);                                     // icmp6hdr.icmp6_type
/// if (type == NDISC_NEIGHBOUR_ADVERTISEMENT || (type == NDISC_NEIGHBOUR_SOLICITATION && ipv6_addr_any(key))) {
///     LOAD(48, key, 16);                                  // nd_msg.target
///     CHECK(key);
/// }
/// ```
fn neighbour_discovery(asm: &mut Assembler, map: i32, exits: Ends) {
    let target = asm.label();
    load(asm, 6, SCRATCH, 1, exits.next);
    asm.push(Instruction::Load { width: Width::One, to: R7, base: STACK, offset: SCRATCH });
    asm.jump_if(R7, Condition::NotEqual, ICMPV6, exits.next);
    load(asm, 40, SCRATCH, 1, exits.next);
    asm.push(Instruction::Load { width: Width::One, to: R7, base: STACK, offset: SCRATCH });
    asm.jump_if(R7, Condition::Equal, ADVERTISEMENT, target);
    asm.jump_if(R7, Condition::NotEqual, SOLICITATION, exits.next);
    for half in [KEY, KEY + 8] {
        asm.push(Instruction::Load { width: Width::Eight, to: R7, base: STACK, offset: half });
        asm.jump_if(R7, Condition::NotEqual, 0, exits.next);
    }
    asm.place(target);
    load(asm, 48, KEY, 16, exits.next);
    check(asm, map, exits);
}

/// Checks the sender IP of an ARP packet, or the target IP if the packet is a probe.
///
/// ```text
/// LOAD(14, key + 12, 4);                                  // sender IP
/// if (*(u32 *)(key + 12) == 0)
///     LOAD(24, key + 12, 4);                              // target IP
/// CHECK(key);
/// ```
fn address_resolution(asm: &mut Assembler, map: i32, exits: Ends) {
    let has_sender = asm.label();
    mapped_prefix(asm);
    load(asm, 14, KEY_IPV4, 4, exits.next);
    asm.push(Instruction::Load { width: Width::Four, to: R7, base: STACK, offset: KEY_IPV4 });
    asm.jump_if(R7, Condition::NotEqual, 0, has_sender);
    load(asm, 24, KEY_IPV4, 4, exits.next);
    asm.place(has_sender);
    check(asm, map, exits);
}

#[cfg(test)]
mod tests;
