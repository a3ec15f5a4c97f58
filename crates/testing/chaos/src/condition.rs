//! Conditions: faults and administrative states that begin at one step and end at a later one.

use std::fmt;

use lab::{Network, Protocol};

/// `H` names a host: by its role in the schedule, by its number during the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition<H> {
    PowerLoss(H),
    /// All processes are stopped; the kernel keeps running.
    HostFrozen(H),
    /// SIGSTOP for the daemon alone.
    DaemonFrozen(H),
    Partition(Partition<H>),
    CarrierLoss(H, Network),
    FullDisk(H),
    Drain(H),
    Maintenance(Scope),
    Edit(Edit),
}

/// Packet loss between members, on both networks. Clients still reach every member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Partition<H> {
    pub(crate) host: H,
    /// `None`: all other members.
    pub(crate) peer: Option<H>,
    pub(crate) direction: Direction,
    /// `None`: all frames.
    pub(crate) protocol: Option<Protocol>,
}

/// As seen from [`Partition::host`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Both,
    Inbound,
    Outbound,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Cluster,
    /// The group that serves the client.
    Group,
}

/// A change of the cluster configuration. New groups sort last, because edits are appended in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Edit {
    /// A disk whose device does not exist, in the group that serves the client.
    MissingDisk,
    /// A process that fails every start, in the same group.
    FailingProcess,
    /// A process that works, in the same group.
    ExtraProcess,
    ExtraGroup,
}

impl<H: Copy> Condition<H> {
    /// Whether the affected component may or may not work when a failover needs it: a database on a full disk
    /// works until its file has to grow, and a link that is broken in one direction still carries the other.
    pub(crate) fn is_partial_fault(&self) -> bool {
        match self {
            Self::FullDisk(_) => true,
            Self::Partition(partition) => {
                partition.direction != Direction::Both || partition.protocol.is_some()
            }
            _ => false,
        }
    }

    /// The hosts that the condition impairs. Administrative states impair none.
    pub(crate) fn impaired_hosts(&self) -> Vec<H> {
        match *self {
            Self::PowerLoss(host)
            | Self::HostFrozen(host)
            | Self::DaemonFrozen(host)
            | Self::CarrierLoss(host, _)
            | Self::FullDisk(host) => vec![host],
            Self::Partition(partition) => [partition.host].into_iter().chain(partition.peer).collect(),
            Self::Drain(_) | Self::Maintenance(_) | Self::Edit(_) => Vec::new(),
        }
    }
}

impl<H: fmt::Display> fmt::Display for Condition<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PowerLoss(host) => write!(f, "power loss of {host}"),
            Self::HostFrozen(host) => write!(f, "freeze of {host}"),
            Self::DaemonFrozen(host) => write!(f, "freeze of the daemon on {host}"),
            Self::Partition(partition) => partition.fmt(f),
            Self::CarrierLoss(host, network) => {
                write!(f, "carrier loss of {} on {host}", network.interface())
            }
            Self::FullDisk(host) => write!(f, "full disk on {host}"),
            Self::Drain(host) => write!(f, "drain of {host}"),
            Self::Maintenance(Scope::Cluster) => f.write_str("maintenance of the cluster"),
            Self::Maintenance(Scope::Group) => f.write_str("maintenance of the group"),
            Self::Edit(Edit::MissingDisk) => f.write_str("edit that adds a disk with a wrong device"),
            Self::Edit(Edit::FailingProcess) => f.write_str("edit that adds a failing process"),
            Self::Edit(Edit::ExtraProcess) => f.write_str("edit that adds a process"),
            Self::Edit(Edit::ExtraGroup) => f.write_str("edit that adds a group"),
        }
    }
}

impl<H: fmt::Display> fmt::Display for Partition<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let packets = match self.protocol {
            None => "all packets",
            Some(Protocol::Tcp) => "TCP",
            Some(Protocol::Udp) => "UDP",
        };
        let host = &self.host;
        let peer = self.peer.as_ref().map_or_else(|| "the other members".to_owned(), ToString::to_string);
        match self.direction {
            Direction::Both => write!(f, "loss of {packets} between {host} and {peer}"),
            Direction::Inbound => write!(f, "loss of {packets} from {peer} to {host}"),
            Direction::Outbound => write!(f, "loss of {packets} from {host} to {peer}"),
        }
    }
}
