//! The netlink encoding of nftables: messages, and the expressions that rules consist of.
//!
//! Integers are in network byte order. The attribute numbers are defined in `linux/netfilter/nf_tables.h`.

use crate::netlink::{List, Message, Reply, attributes, text};
use std::net::IpAddr;

/// The nfnetlink subsystem ID of nftables.
const NFTABLES: u16 = 10;
/// The family of chains that are attached to interfaces.
const NETDEV: u8 = 5;

const BATCH_BEGIN: u16 = 16;
const BATCH_END: u16 = 17;

/// `enum nf_tables_msg_types` (`NFT_MSG_*`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    NewTable = 0,
    DeleteTable = 2,
    NewChain = 3,
    GetChain = 4,
    DeleteChain = 5,
    NewRule = 6,
    DeleteRule = 8,
    NewSet = 9,
    NewElement = 12,
    GetElement = 13,
    DeleteElement = 14,
}

/// Creates an nftables message for the `netdev` family.
pub(super) fn message(verb: Verb, flags: u16) -> Message {
    Message::new(NFTABLES << 8 | verb as u16, flags, &[NETDEV, 0, 0, 0])
}

/// The messages that begin and end a transaction.
pub(super) fn ends() -> (Message, Message) {
    let [high, low] = NFTABLES.to_be_bytes();
    let end = |kind| Message::new(kind, 0, &[0, 0, high, low]);
    (end(BATCH_BEGIN), end(BATCH_END))
}

/// A chain, as the kernel lists it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Chain {
    pub(super) table: String,
    pub(super) name: String,
    /// The interface that a base chain is attached to.
    pub(super) interface: Option<String>,
}

/// Parses an `NFT_MSG_NEWCHAIN` message. Attributes: 1 is the table, 3 the name, and 4 the hook (with the device in 3).
pub(super) fn chain(reply: &Reply) -> Option<Chain> {
    let value = |wanted| reply.attributes(4).find_map(|(kind, value)| (kind == wanted).then_some(value));
    (reply.kind == NFTABLES << 8 | Verb::NewChain as u16).then_some(())?;
    let hook = value(4).unwrap_or_default();
    let interface = attributes(hook).find_map(|(kind, value)| (kind == 3).then(|| text(value)));
    Some(Chain { table: text(value(1)?), name: text(value(3)?), interface })
}

/// Parses an `NFT_MSG_NEWSETELEM` message into addresses and their remaining milliseconds (zero: no timeout).
pub(super) fn elements(reply: &Reply) -> Vec<(IpAddr, u64)> {
    if reply.kind != NFTABLES << 8 | Verb::NewElement as u16 {
        return Vec::new();
    }
    let lists = reply.attributes(4).filter(|(kind, _)| *kind == 3);
    lists.flat_map(|(_, list)| attributes(list)).filter_map(|(_, element)| one(element)).collect()
}

/// Parses one element: attribute 1 is `NFTA_SET_ELEM_KEY`, and 5 is `NFTA_SET_ELEM_EXPIRATION`.
fn one(element: &[u8]) -> Option<(IpAddr, u64)> {
    let (mut address, mut remaining_ms) = (None, 0);
    for (kind, value) in attributes(element) {
        match kind {
            1 => {
                let key = attributes(value).find_map(|(kind, value)| (kind == 1).then_some(value))?;
                let ipv4 = <[u8; 4]>::try_from(key).map(IpAddr::from);
                address = ipv4.or_else(|_| <[u8; 16]>::try_from(key).map(IpAddr::from)).ok();
            }
            5 => remaining_ms = u64::from_be_bytes(value.try_into().ok()?),
            _ => {}
        }
    }
    Some((address?, remaining_ms))
}

/// The expressions of one rule.
#[derive(Debug, Default)]
pub(super) struct Rule(List);

/// Payload offsets are relative to the network header.
const NETWORK_HEADER: u32 = 1;
/// The first 16-byte data register, and the verdict register.
const FIRST: u32 = 1;
const VERDICT: u32 = 0;

impl Rule {
    fn and(self, name: &str, data: &List) -> Self {
        Self(self.0.with_list(1, &List::default().with_text(1, name).with_list(2, data)))
    }

    /// Matches the packet's EtherType (`meta protocol`).
    pub(super) fn protocol(self, ethernet_type: u16) -> Self {
        self.and("meta", &List::default().with_number(1, FIRST).with_number(2, 1))
            .equal(&ethernet_type.to_be_bytes())
    }

    /// Loads `length` bytes at `offset` in the network header into the register.
    pub(super) fn load(self, offset: u32, length: u32) -> Self {
        let part = List::default().with_number(1, FIRST).with_number(2, NETWORK_HEADER);
        self.and("payload", &part.with_number(3, offset).with_number(4, length))
    }

    /// Matches if the register equals `value`.
    pub(super) fn equal(self, value: &[u8]) -> Self {
        let data = List::default().with(1, value);
        self.and("cmp", &List::default().with_number(1, FIRST).with_number(2, 0).with_list(3, &data))
    }

    /// Matches if the register's value is in `set` or, if `wanted` is false, if it is not.
    pub(super) fn found(self, set: &str, wanted: bool) -> Self {
        let lookup = List::default().with_text(1, set).with_number(2, FIRST);
        self.and("lookup", &lookup.with_number(5, u32::from(!wanted)))
    }

    /// Ends the rule with the verdict `NF_DROP` (0).
    pub(super) fn drop(self) -> List {
        self.verdict(&List::default().with_number(1, 0))
    }

    /// Ends the rule with the verdict `NFT_JUMP` (-3): evaluates `chain`, then returns.
    pub(super) fn jump(self, chain: &str) -> List {
        self.verdict(&List::default().with_number(1, (-3_i32).cast_unsigned()).with_text(2, chain))
    }

    fn verdict(self, verdict: &List) -> List {
        let data = List::default().with_list(2, verdict);
        self.and("immediate", &List::default().with_number(1, VERDICT).with_list(2, &data)).0
    }
}
