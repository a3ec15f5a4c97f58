//! The hosts of a run, which of them are members of the cluster, and their lease gate.

use std::fmt;
use std::net::Ipv4Addr;

use lab::Network;

/// The members, the client, the referee and the storage server.
pub(crate) const HOST_COUNT: usize = 6;

/// The nodes and the witness.
pub(crate) const MEMBERS: [HostId; 3] = [HostId(1), HostId(2), HostId(3)];

/// Runs the client and the record store, and holds the members' data disks. No fault affects it.
pub(crate) const CLIENT_HOST: HostId = HostId(4);

/// Runs the referee alone: replies to the client's own ARP requests would be counted too.
pub(crate) const REFEREE_HOST: HostId = HostId(5);

/// Runs the iSCSI target of a workload with a shared disk. No fault affects it.
pub(crate) const STORAGE_HOST: HostId = HostId(6);

/// A lab host by its number: 1 is `n1`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostId(pub(crate) u8);

impl HostId {
    /// The member with this name.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        MEMBERS.into_iter().find(|member| member.to_string() == name)
    }

    /// The host's own address on the client's network.
    pub(crate) fn address(self) -> Ipv4Addr {
        Network::First.ipv4(self.0)
    }

    /// The position of this host in a list of all hosts.
    pub(crate) fn index(self) -> usize {
        usize::from(self.0 - 1)
    }
}

impl fmt::Display for HostId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Topology {
    /// n1, n2 and n3 are nodes
    ThreeNodes,
    /// n1 and n2 are nodes, n3 is their witness
    Witness,
}

impl Topology {
    /// The members that can run groups.
    pub(crate) fn nodes(self) -> &'static [HostId] {
        match self {
            Self::ThreeNodes => &MEMBERS,
            Self::Witness => &MEMBERS[..2],
        }
    }

    pub(crate) fn is_witness(self, member: HostId) -> bool {
        !self.nodes().contains(&member)
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ThreeNodes => "three-nodes",
            Self::Witness => "witness",
        })
    }
}

/// The implementation of the nodes' lease gate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Gate {
    /// Gates addresses and processes
    #[default]
    Ebpf,
    /// Gates only addresses, and has a gate keeper process
    Nftables,
}
