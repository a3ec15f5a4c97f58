//! The result of a half-open TCP probe, which nodes exchange in order to compare their firewalls and routes.

use serde::{Deserialize, Serialize};

/// The response to a SYN.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProbeResult {
    /// A program listens.
    Open,
    /// The SYN was answered with a reset.
    Closed,
    /// The SYN was not answered, or was rejected with an ICMP error.
    Filtered,
    /// The node has no route to the address.
    NoRoute,
    /// The probe was not sent, or its result says nothing about another node.
    Unknown,
}

#[cfg(test)]
crate::golden::formats!("probe": ProbeResult);
