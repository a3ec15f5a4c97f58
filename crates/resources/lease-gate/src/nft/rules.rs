//! The sets, chains and rules of the nftables table. They filter the same packets as the eBPF programs (see the table
//! and rationale in `bpf/program.rs`), except for frames that a raw socket sends with an embedded VLAN tag.

use super::encoding::{self, MessageType, Rule, netdev_message};
use netlink::{AttributeList, Message, NLM_F_APPEND, NLM_F_CREATE, Reply};
use std::net::IpAddr;

/// The sets of gated addresses, `guarded4` and `guarded6`.
pub(super) const GUARDED_SET: &str = "guarded";
/// The sets of open addresses, each with a timeout.
pub(super) const OPEN_SET: &str = "open";

/// The sets of addresses that are about to be opened, each with the time left to do so. No rule refers to them.
pub(super) const ANNOUNCED_SET: &str = "announced";

/// The chain for incoming packets.
pub(super) const INGRESS_CHAIN: &str = "in";
/// The chain for outgoing packets.
pub(super) const EGRESS_CHAIN: &str = "out";

const NFT_TABLE_F_OWNER: u32 = 2;
const NFT_TABLE_F_PERSIST: u32 = 4;
/// The elements of the set have timeouts.
const NFT_SET_TIMEOUT: u32 = 0x10;

const ETH_P_IP: u16 = 0x0800;
const ETH_P_ARP: u16 = 0x0806;
const ETH_P_IPV6: u16 = 0x86dd;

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
    pub(super) fn install_messages(&self, owned: bool) -> Vec<Message> {
        let flags: u32 = if owned { NFT_TABLE_F_OWNER | NFT_TABLE_F_PERSIST } else { 0 };
        let mut all = vec![
            netdev_message(MessageType::NewTable, NLM_F_CREATE)
                .with_string(1, &self.0)
                .with_bytes(2, &flags.to_be_bytes()),
        ];
        let sets =
            [GUARDED_SET, OPEN_SET, ANNOUNCED_SET].into_iter().flat_map(|set| [(set, false), (set, true)]);
        for (id, (set, is_ipv6)) in (1_u32..).zip(sets) {
            all.push(self.new_set(id, set, is_ipv6));
        }
        for (chain, rules) in [(INGRESS_CHAIN, ingress_rules()), (EGRESS_CHAIN, egress_rules())] {
            all.push(
                netdev_message(MessageType::NewChain, NLM_F_CREATE)
                    .with_string(1, &self.0)
                    .with_string(3, chain),
            );
            all.extend(self.replace_rules(chain, rules));
        }
        all
    }

    fn new_set(&self, id: u32, set: &str, is_ipv6: bool) -> Message {
        // The type IDs of `ipv4_addr` (7) and `ipv6_addr` (8), which `nft list` needs to display the elements.
        let (kind, length): (u32, u32) = if is_ipv6 { (8, 16) } else { (7, 4) };
        let flags = if set == GUARDED_SET { 0 } else { NFT_SET_TIMEOUT };
        netdev_message(MessageType::NewSet, NLM_F_CREATE)
            .with_string(1, &self.0)
            .with_string(2, &set_name(set, is_ipv6))
            .with_bytes(3, &flags.to_be_bytes())
            .with_bytes(4, &kind.to_be_bytes())
            .with_bytes(5, &length.to_be_bytes())
            .with_bytes(10, &id.to_be_bytes())
    }

    /// Replaces all rules of a chain.
    fn replace_rules(&self, chain: &str, rules: Vec<AttributeList>) -> Vec<Message> {
        let of_chain =
            |verb, flags| netdev_message(verb, flags).with_string(1, &self.0).with_string(2, chain);
        let flush = of_chain(MessageType::DeleteRule, 0);
        let new = rules
            .into_iter()
            .map(|rule| of_chain(MessageType::NewRule, NLM_F_CREATE | NLM_F_APPEND).with_nested(4, &rule));
        [flush].into_iter().chain(new).collect()
    }

    /// The names of the base chains of an interface.
    pub(super) fn base_chain_names(&self, interface: &str) -> [String; 2] {
        [INGRESS_CHAIN, EGRESS_CHAIN].map(|chain| format!("{chain}_{interface}"))
    }

    /// Creates the base chains of an interface, after deleting the chains in `stale` that have the same names.
    pub(super) fn attach_messages(&self, interface: &str, stale: &[&String]) -> Vec<Message> {
        let delete = |chain: &&String| {
            netdev_message(MessageType::DeleteChain, 0).with_string(1, &self.0).with_string(3, chain.as_str())
        };
        let mut all: Vec<Message> = stale.iter().map(delete).collect();
        // NF_NETDEV_INGRESS is 0, NF_NETDEV_EGRESS is 1.
        for (hook, (chain, base_chain)) in
            (0..).zip([INGRESS_CHAIN, EGRESS_CHAIN].into_iter().zip(self.base_chain_names(interface)))
        {
            // The lowest priority value runs before all other chains.
            let priority = i32::MIN.cast_unsigned();
            let hook =
                AttributeList::default().with_be32(1, hook).with_be32(2, priority).with_string(3, interface);
            let base = netdev_message(MessageType::NewChain, NLM_F_CREATE)
                .with_string(1, &self.0)
                .with_string(3, &base_chain);
            all.push(base.with_nested(4, &hook).with_string(7, "filter"));
            all.extend(self.replace_rules(&base_chain, vec![Rule::default().jump(chain)]));
        }
        all
    }

    pub(super) fn add_element(&self, set: &str, address: IpAddr, remaining_ms: Option<u64>) -> Message {
        let element = match remaining_ms {
            Some(remaining_ms) => element_key(address).with_bytes(4, &remaining_ms.to_be_bytes()),
            None => element_key(address),
        };
        self.element_message(MessageType::NewElement, NLM_F_CREATE, set, address, &element)
    }

    pub(super) fn delete_element(&self, set: &str, address: IpAddr) -> Message {
        self.element_message(MessageType::DeleteElement, 0, set, address, &element_key(address))
    }

    fn element_message(
        &self,
        verb: MessageType,
        flags: u16,
        set: &str,
        address: IpAddr,
        element: &AttributeList,
    ) -> Message {
        let elements = AttributeList::default().with_nested(1, element);
        let of_set = netdev_message(verb, flags)
            .with_string(1, &self.0)
            .with_string(2, &set_name(set, address.is_ipv6()));
        of_set.with_nested(3, &elements)
    }

    pub(super) fn get_elements(&self, set: &str, is_ipv6: bool) -> Message {
        netdev_message(MessageType::GetElement, 0)
            .with_string(1, &self.0)
            .with_string(2, &set_name(set, is_ipv6))
    }

    pub(super) fn get_chains(&self) -> Message {
        netdev_message(MessageType::GetChain, 0).with_string(1, &self.0)
    }

    /// Parses a chain message. Returns the chain's name and interface if the chain belongs to this table.
    pub(super) fn parse_own_chain(&self, reply: &Reply) -> Option<(String, Option<String>)> {
        let chain = encoding::parse_chain(reply)?;
        (chain.table == self.0).then_some((chain.name, chain.interface))
    }

    pub(super) fn delete(&self) -> Message {
        netdev_message(MessageType::DeleteTable, 0).with_string(1, &self.0)
    }
}

fn element_key(address: IpAddr) -> AttributeList {
    let octets = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    AttributeList::default().with_nested(1, &AttributeList::default().with_bytes(1, &octets))
}

/// Completes `rule` to drop the packet if the address at `offset` in the network header is gated and not open.
fn drop_if_closed(rule: Rule, offset: u32, is_ipv6: bool) -> AttributeList {
    let loaded = rule.load_payload(offset, if is_ipv6 { 16 } else { 4 });
    loaded
        .match_set(&set_name(GUARDED_SET, is_ipv6), true)
        .match_set(&set_name(OPEN_SET, is_ipv6), false)
        .drop()
}

fn ingress_rules() -> Vec<AttributeList> {
    let match_protocol = |protocol| Rule::default().match_protocol(protocol);
    vec![
        drop_if_closed(match_protocol(ETH_P_IP), 16, false),
        drop_if_closed(match_protocol(ETH_P_IPV6), 24, true),
    ]
}

/// The offsets are those of the eBPF address program; see the C listings in `bpf/program.rs`.
fn egress_rules() -> Vec<AttributeList> {
    let match_protocol = |protocol| Rule::default().match_protocol(protocol);
    let icmp = |kind: u8| {
        match_protocol(ETH_P_IPV6)
            .load_payload(6, 1)
            .match_equal(&[58])
            .load_payload(40, 1)
            .match_equal(&[kind])
    };
    vec![
        drop_if_closed(match_protocol(ETH_P_IP), 12, false),
        drop_if_closed(match_protocol(ETH_P_IPV6), 8, true),
        drop_if_closed(icmp(136), 48, true),
        drop_if_closed(icmp(135).load_payload(8, 16).match_equal(&[0; 16]), 48, true),
        drop_if_closed(match_protocol(ETH_P_ARP), 14, false),
        drop_if_closed(match_protocol(ETH_P_ARP).load_payload(14, 4).match_equal(&[0; 4]), 24, false),
    ]
}
