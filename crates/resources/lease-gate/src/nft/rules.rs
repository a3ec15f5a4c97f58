//! The sets, chains and rules of the nftables table. They filter the same packets as the eBPF programs (see the table
//! and rationale in `bpf/program.rs`), except for frames that a raw socket sends with an embedded VLAN tag.

use super::words::{self, Rule, Verb, message};
use crate::netlink::{APPEND, CREATE, List, Message, Reply};
use std::net::IpAddr;

/// The sets of gated addresses, `guarded4` and `guarded6`.
pub(super) const GUARDED: &str = "guarded";
/// The sets of open addresses, each with a timeout.
pub(super) const OPEN: &str = "open";

/// The sets of addresses that are about to be opened, each with the time left to do so. No rule refers to them.
pub(super) const ANNOUNCED: &str = "announced";

/// The chain for incoming packets.
pub(super) const IN: &str = "in";
/// The chain for outgoing packets.
pub(super) const OUT: &str = "out";

const OWNER: u32 = 2;
const PERSIST: u32 = 4;
/// The elements of the set have timeouts.
const TIMES_OUT: u32 = 0x10;

const IPV4: u16 = 0x0800;
const ARP: u16 = 0x0806;
const IPV6: u16 = 0x86dd;

/// The name of the IPv4 or IPv6 variant of a set.
fn set_name(set: &str, is_ipv6: bool) -> String {
    format!("{set}{}", if is_ipv6 { 6 } else { 4 })
}

/// The name of a table. Its methods build the netlink messages for that table.
#[derive(Debug)]
pub(super) struct Table(String);

impl Table {
    pub(super) fn for_node(node: &str) -> Self {
        Self(format!("steadfast_{node}"))
    }

    pub(super) fn named(name: &str) -> Self {
        Self(name.to_owned())
    }

    pub(super) fn name(&self) -> &str {
        &self.0
    }

    /// Creates the table, its sets and its chains if they are missing, and replaces the rules. Keeps set elements.
    pub(super) fn messages(&self, owned: bool) -> Vec<Message> {
        let flags: u32 = if owned { OWNER | PERSIST } else { 0 };
        let mut all =
            vec![message(Verb::NewTable, CREATE).with_text(1, &self.0).with(2, &flags.to_be_bytes())];
        let sets = [GUARDED, OPEN, ANNOUNCED].into_iter().flat_map(|set| [(set, false), (set, true)]);
        for (id, (set, is_ipv6)) in (1_u32..).zip(sets) {
            all.push(self.new_set(id, set, is_ipv6));
        }
        for (chain, rules) in [(IN, incoming()), (OUT, outgoing())] {
            all.push(message(Verb::NewChain, CREATE).with_text(1, &self.0).with_text(3, chain));
            all.extend(self.only_rules(chain, rules));
        }
        all
    }

    fn new_set(&self, id: u32, set: &str, is_ipv6: bool) -> Message {
        // The type IDs of `ipv4_addr` (7) and `ipv6_addr` (8), which `nft list` needs to display the elements.
        let (kind, length): (u32, u32) = if is_ipv6 { (8, 16) } else { (7, 4) };
        let flags = if set == GUARDED { 0 } else { TIMES_OUT };
        message(Verb::NewSet, CREATE)
            .with_text(1, &self.0)
            .with_text(2, &set_name(set, is_ipv6))
            .with(3, &flags.to_be_bytes())
            .with(4, &kind.to_be_bytes())
            .with(5, &length.to_be_bytes())
            .with(10, &id.to_be_bytes())
    }

    /// Replaces all rules of a chain.
    fn only_rules(&self, chain: &str, rules: Vec<List>) -> Vec<Message> {
        let of_chain = |verb, flags| message(verb, flags).with_text(1, &self.0).with_text(2, chain);
        let flush = of_chain(Verb::DeleteRule, 0);
        let new = rules.into_iter().map(|rule| of_chain(Verb::NewRule, CREATE | APPEND).with_list(4, &rule));
        [flush].into_iter().chain(new).collect()
    }

    /// The names of the base chains of an interface.
    pub(super) fn chains_at(&self, interface: &str) -> [String; 2] {
        [IN, OUT].map(|chain| format!("{chain}_{interface}"))
    }

    /// Creates the base chains of an interface, after deleting the chains in `stale` that have the same names.
    pub(super) fn at(&self, interface: &str, stale: &[&String]) -> Vec<Message> {
        let delete = |chain: &&String| {
            message(Verb::DeleteChain, 0).with_text(1, &self.0).with_text(3, chain.as_str())
        };
        let mut all: Vec<Message> = stale.iter().map(delete).collect();
        // NF_NETDEV_INGRESS is 0, NF_NETDEV_EGRESS is 1.
        for (hook, (chain, base_chain)) in (0..).zip([IN, OUT].into_iter().zip(self.chains_at(interface))) {
            // The lowest priority value runs before all other chains.
            let priority = i32::MIN.cast_unsigned();
            let hook = List::default().with_number(1, hook).with_number(2, priority).with_text(3, interface);
            let base = message(Verb::NewChain, CREATE).with_text(1, &self.0).with_text(3, &base_chain);
            all.push(base.with_list(4, &hook).with_text(7, "filter"));
            all.extend(self.only_rules(&base_chain, vec![Rule::default().jump(chain)]));
        }
        all
    }

    pub(super) fn add(&self, set: &str, address: IpAddr, remaining_ms: Option<u64>) -> Message {
        let element = match remaining_ms {
            Some(remaining_ms) => key(address).with(4, &remaining_ms.to_be_bytes()),
            None => key(address),
        };
        self.element(Verb::NewElement, CREATE, set, address, &element)
    }

    pub(super) fn remove(&self, set: &str, address: IpAddr) -> Message {
        self.element(Verb::DeleteElement, 0, set, address, &key(address))
    }

    fn element(&self, verb: Verb, flags: u16, set: &str, address: IpAddr, element: &List) -> Message {
        let elements = List::default().with_list(1, element);
        let of_set =
            message(verb, flags).with_text(1, &self.0).with_text(2, &set_name(set, address.is_ipv6()));
        of_set.with_list(3, &elements)
    }

    pub(super) fn all_elements(&self, set: &str, is_ipv6: bool) -> Message {
        message(Verb::GetElement, 0).with_text(1, &self.0).with_text(2, &set_name(set, is_ipv6))
    }

    pub(super) fn all_chains(&self) -> Message {
        message(Verb::GetChain, 0).with_text(1, &self.0)
    }

    /// Parses a chain message. Returns the chain's name and interface if the chain belongs to this table.
    pub(super) fn chain_in(&self, reply: &Reply) -> Option<(String, Option<String>)> {
        let chain = words::chain(reply)?;
        (chain.table == self.0).then_some((chain.name, chain.interface))
    }

    pub(super) fn delete(&self) -> Message {
        message(Verb::DeleteTable, 0).with_text(1, &self.0)
    }
}

fn key(address: IpAddr) -> List {
    let octets = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    List::default().with_list(1, &List::default().with(1, &octets))
}

/// Completes `rule` to drop the packet if the address at `offset` in the network header is gated and not open.
fn closed(rule: Rule, offset: u32, is_ipv6: bool) -> List {
    let loaded = rule.load(offset, if is_ipv6 { 16 } else { 4 });
    loaded.found(&set_name(GUARDED, is_ipv6), true).found(&set_name(OPEN, is_ipv6), false).drop()
}

fn incoming() -> Vec<List> {
    let match_protocol = |protocol| Rule::default().protocol(protocol);
    vec![closed(match_protocol(IPV4), 16, false), closed(match_protocol(IPV6), 24, true)]
}

/// The offsets are those of the eBPF address program; see the C listings in `bpf/program.rs`.
fn outgoing() -> Vec<List> {
    let match_protocol = |protocol| Rule::default().protocol(protocol);
    let icmp = |kind: u8| match_protocol(IPV6).load(6, 1).equal(&[58]).load(40, 1).equal(&[kind]);
    vec![
        closed(match_protocol(IPV4), 12, false),
        closed(match_protocol(IPV6), 8, true),
        closed(icmp(136), 48, true),
        closed(icmp(135).load(8, 16).equal(&[0; 16]), 48, true),
        closed(match_protocol(ARP), 14, false),
        closed(match_protocol(ARP).load(14, 4).equal(&[0; 4]), 24, false),
    ]
}
