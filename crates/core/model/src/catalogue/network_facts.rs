//! The facts about the addresses, ports and protocols of a resource type. A `&str` is the name of a parameter, unless
//! stated otherwise.

/// The parameters of a virtual IP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddressParameters {
    /// The address with its prefix length.
    pub address: &'static str,
    /// The network interface. Without it, the interface is the one with an address in the same network.
    pub interface: &'static str,
    /// The list of routes that move with the address.
    pub routes: &'static str,
    /// The MAC address that moves with the address.
    pub virtual_mac: &'static str,
    /// The flag with which the node's routing daemon announces the address.
    pub routed: &'static str,
}

/// A TCP port that is bound to the unspecified address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WildcardPort {
    /// The number of the port. If it is not set, its default applies.
    pub parameter: &'static str,
    /// Whether the resource needs the port for IPv6 as well as for IPv4.
    pub needs_ipv6: bool,
}

/// The parameters of a TLS client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TlsParameters {
    /// The URL. The other parameters have an effect only if its scheme is `https`.
    pub url: &'static str,
    /// The file of trusted certificates.
    pub ca_file: &'static str,
    /// The flag that, if `false`, accepts any certificate.
    pub verify: &'static str,
}

/// The part that a resource has in serving NFS clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NfsRole {
    /// It runs a server that keeps its state in the shared directories.
    Server {
        /// The parameters without which clients cannot reclaim their locks, each with a description of the right value.
        reclaim_parameters: &'static [(&'static str, &'static str)],
    },
    /// It serves the shared directories if this parameter has this value, and sets up the reclaiming of locks itself.
    ServerIf(&'static str, &'static str),
    /// It adds an export to a running server, so clients get errors if the address is online first.
    Export,
}
