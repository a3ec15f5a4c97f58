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
    Condition, FRAME_POINTER, Helper, Instruction, R0, R1, R2, R3, R4, R6, R7, R8, R9, Register, Width,
};

/// The direction of a packet, relative to this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Direction {
    Ingress,
    Egress,
}

impl Direction {
    /// Both directions.
    pub(crate) const BOTH: [Self; 2] = [Self::Ingress, Self::Egress];
}

/// The first header in the packets of an interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    /// An Ethernet header.
    Ethernet,
    /// The IP header, without a link-layer header, as on tunnels.
    RawIp,
}

/// Verdict: continue with the next program or filter (`TCX_NEXT` has the same value).
const TC_ACT_UNSPEC: i32 = -1;
/// Verdict: drop the packet (`TCX_DROP` has the same value).
const TC_ACT_SHOT: i32 = 2;

const ETH_P_IP: i32 = 0x0800;
const ETH_P_ARP: i32 = 0x0806;
const ETH_P_IPV6: i32 = 0x86dd;
const ETH_P_8021Q: i32 = 0x8100;
const ETH_P_8021AD: i32 = 0x88a8;

const IPPROTO_ICMPV6: i32 = 58;
const NDISC_NEIGHBOUR_SOLICITATION: i32 = 135;
const NDISC_NEIGHBOUR_ADVERTISEMENT: i32 = 136;

/// Stack offset of the map key, a 16-byte IPv6 address.
const STACK_KEY: i16 = -16;
/// Stack offset of the last 4 bytes of the key. The IPv4 address a.b.c.d has the key `::ffff:a.b.c.d`.
const STACK_KEY_IPV4: i16 = -4;
/// Stack offset of a scratch buffer for header fields.
const STACK_SCRATCH: i16 = -24;
/// `offsetof(struct __sk_buff, protocol)`.
const SKB_PROTOCOL_OFFSET: i16 = 16;

/// Bytes 8 to 11 of an IPv4-mapped IPv6 address.
const IPV4_MAPPED_MARKER: i32 = i32::from_ne_bytes([0, 0, 0xff, 0xff]);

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
    let exits = ExitLabels { next: asm.new_label(), drop: asm.new_label() };
    let (ipv4, ipv6, arp) = (asm.new_label(), asm.new_label(), asm.new_label());

    asm.mov_reg(R6, R1);
    emit_parse_link_header(&mut asm, framing, exits);
    asm.jump_if(R7, Condition::Equal, ETH_P_IP, ipv4);
    asm.jump_if(R7, Condition::Equal, ETH_P_IPV6, ipv6);
    if direction == Direction::Egress {
        asm.jump_if(R7, Condition::Equal, ETH_P_ARP, arp);
    }
    asm.jump(exits.next);

    asm.bind_label(ipv4);
    emit_ipv4_mapped_prefix(&mut asm);
    let address_offset = if direction == Direction::Egress { 12 } else { 16 };
    emit_load_bytes(&mut asm, address_offset, STACK_KEY_IPV4, 4, exits.next);
    emit_deadline_check(&mut asm, map, exits);
    asm.jump(exits.next);

    asm.bind_label(ipv6);
    let address_offset = if direction == Direction::Egress { 8 } else { 24 };
    emit_load_bytes(&mut asm, address_offset, STACK_KEY, 16, exits.next);
    emit_deadline_check(&mut asm, map, exits);
    if direction == Direction::Egress {
        emit_ndp_check(&mut asm, map, exits);
        asm.jump(exits.next);
        asm.bind_label(arp);
        emit_arp_check(&mut asm, map, exits);
    } else {
        asm.bind_label(arp);
    }

    asm.bind_label(exits.next);
    asm.mov_imm(R0, TC_ACT_UNSPEC);
    asm.push(Instruction::Exit);
    asm.bind_label(exits.drop);
    asm.mov_imm(R0, TC_ACT_SHOT);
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
    let (drop, end) = (asm.new_label(), asm.new_label());
    asm.push(Instruction::Store { width: Width::Four, base: FRAME_POINTER, offset: STACK_KEY, value: 0 });
    emit_map_lookup(&mut asm, map);
    asm.jump_if(R0, Condition::Equal, 0, drop);
    asm.push(Instruction::Load { width: Width::Eight, to: R9, base: R0, offset: 0 });
    asm.call(Helper::KtimeGetBootNs);
    asm.jump_if_register(R0, Condition::GreaterOrEqual, R9, drop);
    asm.mov_imm(R0, 1);
    asm.jump(end);
    asm.bind_label(drop);
    asm.mov_imm(R0, 0);
    asm.bind_label(end);
    asm.push(Instruction::Exit);
    asm.finish()
}

/// The two exits of the address program: `next` returns `TC_ACT_UNSPEC`, and `drop` returns `TC_ACT_SHOT`.
#[derive(Clone, Copy)]
struct ExitLabels {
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
fn emit_parse_link_header(asm: &mut Assembler, framing: Framing, exits: ExitLabels) {
    match framing {
        Framing::RawIp => {
            asm.push(Instruction::Load { width: Width::Four, to: R7, base: R6, offset: SKB_PROTOCOL_OFFSET });
            asm.push(Instruction::FromNetwork16 { to: R7 });
            asm.mov_imm(R8, 0);
        }
        // Read the EtherType from the frame: the sender on a raw socket can choose any `skb->protocol`.
        Framing::Ethernet => {
            let done = asm.new_label();
            asm.mov_imm(R8, 12);
            for _ in 0..2 {
                let tag = asm.new_label();
                emit_load_ethertype(asm, exits.next);
                asm.jump_if(R7, Condition::Equal, ETH_P_8021Q, tag);
                asm.jump_if(R7, Condition::NotEqual, ETH_P_8021AD, done);
                asm.bind_label(tag);
                asm.push(Instruction::Add { to: R8, value: 4 });
            }
            emit_load_ethertype(asm, exits.next);
            asm.bind_label(done);
            asm.push(Instruction::Add { to: R8, value: 2 });
        }
    }
}

/// Loads the big-endian EtherType at packet offset R8 into R7.
fn emit_load_ethertype(asm: &mut Assembler, truncated: Label) {
    emit_load_bytes(asm, 0, STACK_SCRATCH, 2, truncated);
    asm.push(Instruction::Load { width: Width::Two, to: R7, base: FRAME_POINTER, offset: STACK_SCRATCH });
    asm.push(Instruction::FromNetwork16 { to: R7 });
}

/// `LOAD`: copies `length` bytes from packet offset R8 + `offset` to stack offset `to`. Jumps to `truncated` if the
/// packet is too short to contain them.
fn emit_load_bytes(asm: &mut Assembler, offset: i32, to: i16, length: i32, truncated: Label) {
    asm.mov_reg(R1, R6);
    asm.mov_reg(R2, R8);
    if offset != 0 {
        asm.push(Instruction::Add { to: R2, value: offset });
    }
    emit_stack_address(asm, R3, to);
    asm.mov_imm(R4, length);
    asm.call(Helper::SkbLoadBytes);
    asm.jump_if(R0, Condition::NotEqual, 0, truncated);
}

/// `CHECK`: drops the packet if the address at [`STACK_KEY`] has an expired deadline. Falls through if the address is
/// not gated or its deadline is in the future.
fn emit_deadline_check(asm: &mut Assembler, map: i32, exits: ExitLabels) {
    let passes = asm.new_label();
    emit_map_lookup(asm, map);
    asm.jump_if(R0, Condition::Equal, 0, passes);
    asm.push(Instruction::Load { width: Width::Eight, to: R9, base: R0, offset: 0 });
    asm.call(Helper::KtimeGetBootNs);
    asm.jump_if_register(R0, Condition::GreaterOrEqual, R9, exits.drop);
    asm.bind_label(passes);
}

/// Sets R0 to a pointer to the map value for the key at [`STACK_KEY`], or to null.
fn emit_map_lookup(asm: &mut Assembler, map: i32) {
    asm.push(Instruction::Map { to: R1, descriptor: map });
    emit_stack_address(asm, R2, STACK_KEY);
    asm.call(Helper::MapLookupElem);
}

fn emit_stack_address(asm: &mut Assembler, to: Register, offset: i16) {
    asm.mov_reg(to, FRAME_POINTER);
    asm.push(Instruction::Add { to, value: i32::from(offset) });
}

/// Writes the IPv4-mapped prefix `::ffff:0:0/96` to the first 12 bytes of the key.
fn emit_ipv4_mapped_prefix(asm: &mut Assembler) {
    asm.push(Instruction::Store { width: Width::Eight, base: FRAME_POINTER, offset: STACK_KEY, value: 0 });
    asm.push(Instruction::Store {
        width: Width::Four,
        base: FRAME_POINTER,
        offset: STACK_KEY + 8,
        value: IPV4_MAPPED_MARKER,
    });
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
fn emit_ndp_check(asm: &mut Assembler, map: i32, exits: ExitLabels) {
    let target = asm.new_label();
    emit_load_bytes(asm, 6, STACK_SCRATCH, 1, exits.next);
    asm.push(Instruction::Load { width: Width::One, to: R7, base: FRAME_POINTER, offset: STACK_SCRATCH });
    asm.jump_if(R7, Condition::NotEqual, IPPROTO_ICMPV6, exits.next);
    emit_load_bytes(asm, 40, STACK_SCRATCH, 1, exits.next);
    asm.push(Instruction::Load { width: Width::One, to: R7, base: FRAME_POINTER, offset: STACK_SCRATCH });
    asm.jump_if(R7, Condition::Equal, NDISC_NEIGHBOUR_ADVERTISEMENT, target);
    asm.jump_if(R7, Condition::NotEqual, NDISC_NEIGHBOUR_SOLICITATION, exits.next);
    for half in [STACK_KEY, STACK_KEY + 8] {
        asm.push(Instruction::Load { width: Width::Eight, to: R7, base: FRAME_POINTER, offset: half });
        asm.jump_if(R7, Condition::NotEqual, 0, exits.next);
    }
    asm.bind_label(target);
    emit_load_bytes(asm, 48, STACK_KEY, 16, exits.next);
    emit_deadline_check(asm, map, exits);
}

/// Checks the sender IP of an ARP packet, or the target IP if the packet is a probe.
///
/// ```text
/// LOAD(14, key + 12, 4);                                  // sender IP
/// if (*(u32 *)(key + 12) == 0)
///     LOAD(24, key + 12, 4);                              // target IP
/// CHECK(key);
/// ```
fn emit_arp_check(asm: &mut Assembler, map: i32, exits: ExitLabels) {
    let has_sender = asm.new_label();
    emit_ipv4_mapped_prefix(asm);
    emit_load_bytes(asm, 14, STACK_KEY_IPV4, 4, exits.next);
    asm.push(Instruction::Load { width: Width::Four, to: R7, base: FRAME_POINTER, offset: STACK_KEY_IPV4 });
    asm.jump_if(R7, Condition::NotEqual, 0, has_sender);
    emit_load_bytes(asm, 24, STACK_KEY_IPV4, 4, exits.next);
    asm.bind_label(has_sender);
    emit_deadline_check(asm, map, exits);
}

#[cfg(test)]
mod tests;
