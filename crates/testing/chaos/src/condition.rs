//! Conditions: faults and administrative states that begin at one step and end at a later one.

use std::fmt;

use lab::{Network, Protocol};

/// `H` names a host: by its role in the schedule, by its number during the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition<H> {
    PowerLoss(H),
    /// All processes are stopped; the kernel keeps running.
    HostFrozen(H),
    /// SIGSTOP for a single process.
    Stall(Process, H),
    Partition(Partition<H>),
    CarrierLoss(H, Network),
    /// The cluster's packets to this host are dropped if they exceed 1,400 bytes.
    SmallMtu(H),
    FullDisk(H),
    /// Every write to `data_dir` fails, also through files that are already open.
    ReadOnlyDisk(H),
    /// A typo in a file of the service, which only a start notices.
    BrokenService(H),
    /// `archive_command` and `restore_command` block on all nodes.
    HungArchive,
    Drain(H),
    Maintenance(Scope),
    Edit(Edit),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Process {
    /// On the witness's host, this is the witness.
    Daemon,
    Monitor,
    PluginHost,
    /// Exists only with an nftables gate.
    GateKeeper,
    Service,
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
    /// Whether the affected component may or may not work when a failover needs it: a database on a full or
    /// read-only disk works until a write fails, and a link that is broken in one direction still carries the other.
    /// A member that only `lost` cannot reach may still vote, which `lost` could not know if it was the leader.
    pub(crate) fn is_partial_fault(&self, lost: H) -> bool
    where
        H: PartialEq,
    {
        match self {
            Self::FullDisk(_) | Self::ReadOnlyDisk(_) | Self::SmallMtu(_) => true,
            Self::Partition(partition) => {
                let hides_member = partition.peer.is_some_and(|peer| [partition.host, peer].contains(&lost));
                partition.direction != Direction::Both || partition.protocol.is_some() || hides_member
            }
            _ => false,
        }
    }

    /// Whether the cluster, once it has reacted to the condition, has no reason to interrupt the service later.
    pub(crate) fn is_steady(&self) -> bool {
        matches!(
            self,
            Self::PowerLoss(_)
                | Self::HostFrozen(_)
                | Self::Stall(Process::Daemon | Process::PluginHost | Process::GateKeeper, _)
                | Self::BrokenService(_)
                | Self::Drain(_)
                | Self::Maintenance(_)
                | Self::Edit(Edit::ExtraProcess | Edit::ExtraGroup)
        )
    }

    /// The hosts that the condition impairs. Administrative states and the archive impair none.
    pub(crate) fn impaired_hosts(&self) -> Vec<H> {
        match *self {
            Self::PowerLoss(host)
            | Self::HostFrozen(host)
            | Self::Stall(_, host)
            | Self::CarrierLoss(host, _)
            | Self::SmallMtu(host)
            | Self::BrokenService(host)
            | Self::FullDisk(host)
            | Self::ReadOnlyDisk(host) => vec![host],
            Self::Partition(partition) => [partition.host].into_iter().chain(partition.peer).collect(),
            Self::HungArchive | Self::Drain(_) | Self::Maintenance(_) | Self::Edit(_) => Vec::new(),
        }
    }
}

impl<H: fmt::Display> fmt::Display for Condition<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PowerLoss(host) => write!(f, "power loss of {host}"),
            Self::HostFrozen(host) => write!(f, "freeze of {host}"),
            Self::Stall(process, host) => write!(f, "stall of the {process} on {host}"),
            Self::Partition(partition) => partition.fmt(f),
            Self::CarrierLoss(host, network) => {
                write!(f, "carrier loss of {} on {host}", network.interface())
            }
            Self::SmallMtu(host) => write!(f, "loss of large packets to {host}"),
            Self::FullDisk(host) => write!(f, "full disk on {host}"),
            Self::ReadOnlyDisk(host) => write!(f, "read-only disk on {host}"),
            Self::BrokenService(host) => write!(f, "typo in the service on {host}"),
            Self::HungArchive => f.write_str("hang of the WAL archive"),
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

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Daemon => "daemon",
            Self::Monitor => "monitor",
            Self::PluginHost => "plug-in host",
            Self::GateKeeper => "gate keeper",
            Self::Service => "service",
        })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn complete_partition_is_a_partial_fault_only_between_the_lost_member_and_one_other() {
        let is_partial = |peer, lost| {
            Condition::Partition(Partition { host: 1, peer, direction: Direction::Both, protocol: None })
                .is_partial_fault(lost)
        };
        assert_eq!([1, 2, 3].map(|lost| is_partial(Some(2), lost)), [true, true, false]);
        assert_eq!([1, 2, 3].map(|lost| is_partial(None, lost)), [false; 3]);
    }
}
