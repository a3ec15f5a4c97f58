//! The public interface of the lease gate, independent of its backend (eBPF or nftables).

use crate::bpf::BpfGate;
use crate::error::GateError;
use crate::look::{Look, Looker, Seen};
use crate::nft::NftGate;
use crate::probe;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::PoisonError;

/// Passes the packets of virtual IPs, and of the processes of resources, until their deadlines.
///
/// Deadlines stay in force when this value is dropped and when its process exits or is frozen: the kernel closes the
/// gate by itself. Only [`Gate::remove`], [`Gate::remove_cgroup`] and [`Gate::uninstall`] stop the gating. Each node
/// has one `Gate` in one process, because the daemon holds the lock on its data directory.
///
/// Methods act on the network namespace of the calling thread, which must be the same for every call.
#[derive(Debug)]
pub struct Gate(Made);

#[derive(Debug)]
enum Made {
    OfBpf(BpfGate),
    OfNftables(NftGate),
}

/// The backend of a gate, which determines its guarantee.
///
/// In the bounds below, D is the delay between the last lease grant and a takeover, L is the lease duration, ρ is the
/// maximum clock drift, and ε is the maximum time for which a packet stays in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Deadlines are absolute, so a delayed write cannot open the gate. A takeover is safe after
    /// D ≥ (1+ρ)·[ L/(1−ρ) + ε ].
    Bpf,
    /// Timeouts are relative to the write. A write after expiry is rejected, but one just before expiry may keep an
    /// address open for another lease duration: D ≥ (1+ρ)·[ 2L/(1−ρ) + ε ]. The cluster may rely on this gate only if
    /// `nft flush ruleset` cannot open it: [`Gate::is_flushable`] is false and a [`Keeper`](crate::Keeper) holds its
    /// socket.
    Nftables,
}

/// Selects the backend of a gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Choice {
    /// The strongest backend that this machine permits.
    #[default]
    Best,
    /// eBPF attached as tc filters (clsact), even if the kernel supports tcx.
    BpfByTrafficControl,
    /// nftables, even if eBPF is permitted.
    Nftables,
}

/// A gated address and its deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Standing {
    /// The gated address.
    pub address: IpAddr,
    /// Packets pass until this `CLOCK_BOOTTIME` value, in nanoseconds. Zero means closed.
    pub deadline_boot_ns: u64,
}

/// The result of attaching the gate to all interfaces.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use = "packets pass unchecked on an uncovered interface"]
pub struct Coverage {
    /// Interfaces to which this call attached the gate.
    pub added: Vec<String>,
    /// Interfaces without a gate. While there is one, the gate guarantees no exclusivity on this node.
    pub uncovered: Vec<Uncovered>,
    /// The number of gated cgroups whose program had been detached and was reattached.
    pub cgroups_mended: usize,
}

/// An interface without a gate, on which packets pass regardless of deadlines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Uncovered {
    /// The interface name.
    pub interface: String,
    /// The reason and the remedy, for display.
    pub why: String,
}

/// Migrates the nftables gate of a previous daemon that could not use eBPF. Left in place, its table would keep the
/// addresses closed. The table is deleted only if the eBPF programs cover every interface.
fn replace_nftables(gate: &mut BpfGate, node: &str, owner_socket: Option<OwnedFd>) -> Result<(), GateError> {
    let Some(mut old) = NftGate::left(node, owner_socket)? else { return Ok(()) };
    for entry in old.standing()? {
        gate.set(entry.address, entry.deadline_boot_ns)?;
    }
    let coverage = gate.borders().lock().unwrap_or_else(PoisonError::into_inner).cover()?;
    if coverage.uncovered.is_empty() { old.dismantle() } else { Ok(()) }
}

/// Traffic that the eBPF gate does not filter.
const HOLES_OF_BPF: [&str; 3] = [
    "frames that bypass traffic control: PACKET_QDISC_BYPASS sockets, AF_XDP, pktgen, and frames forwarded by XDP or \
     by the network card",
    "an interface that is created while the daemon is stalled, until the daemon resumes",
    "for cgroup gates: sockets created outside the cgroup and passed in, raw frames, and packets sent by the kernel",
];

/// Traffic that the nftables gate does not filter.
const HOLES_OF_NFTABLES: [&str; 3] = [
    "frames from raw sockets that carry a VLAN tag or declare the wrong protocol, AF_XDP, and pktgen",
    "an interface that is created while the daemon is stalled, until the daemon resumes",
    "processes: only addresses are gated",
];

/// Applies if the kernel does not support tables that are both owned and persistent.
const HOLE_WITHOUT_OWNER: &str =
    "`nft flush ruleset`, until the daemon restores the table (kernel 6.9 and later preserve the table)";
/// Applies if the table is owned and persistent.
const HOLE_WITHOUT_KEEPER: &str = "`nft flush ruleset` after both the daemon and the gate keeper were killed, until \
     the address lifetimes expire";

impl Gate {
    /// Creates this node's gate, or adopts the gate of its previous daemon with all deadlines unchanged. Then attaches
    /// the gate to every interface ([`Gate::ensure_coverage`]).
    ///
    /// `owner_socket` is the result of [`Gate::clone_owner_socket`] on the previous gate, if it had such a socket.
    ///
    /// # Errors
    /// [`GateError::NotPermitted`], with the reasons, if no backend is permitted; groups then fall back to their
    /// process bound. [`GateError::System`] if a system call fails.
    pub fn open_or_adopt(
        node: &str,
        choice: Choice,
        owner_socket: Option<OwnedFd>,
    ) -> Result<(Self, Coverage), GateError> {
        let permits = probe::probe();
        let bpf = permits.addresses.is_ok() && choice != Choice::Nftables;
        let nftables = permits.nftables.is_ok() && choice != Choice::BpfByTrafficControl;
        let mut gate = if bpf {
            let mut gate = BpfGate::open_or_adopt(node, choice == Choice::BpfByTrafficControl)?;
            if permits.nftables.is_ok() {
                replace_nftables(&mut gate, node, owner_socket)?;
            }
            Self(Made::OfBpf(gate))
        } else if nftables {
            Self(Made::OfNftables(NftGate::open_or_adopt(node, owner_socket)?))
        } else {
            return Err(GateError::NotPermitted(permits.to_string().replace('\n', "; ")));
        };
        let coverage = gate.cover()?;
        Ok((gate, coverage))
    }

    /// The backend in use.
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self.0 {
            Made::OfBpf(_) => Kind::Bpf,
            Made::OfNftables(_) => Kind::Nftables,
        }
    }

    /// Describes the cases in which this gate does not filter traffic, for display.
    #[must_use]
    pub fn holes(&self) -> Vec<&'static str> {
        match &self.0 {
            Made::OfBpf(_) => HOLES_OF_BPF.to_vec(),
            Made::OfNftables(gate) => {
                let flush = if gate.is_owned() { HOLE_WITHOUT_KEEPER } else { HOLE_WITHOUT_OWNER };
                HOLES_OF_NFTABLES.into_iter().chain([flush]).collect()
            }
        }
    }

    /// Creates a scanner that finds interfaces without the gate. The scanner does not borrow the gate.
    ///
    /// # Errors
    /// If a netlink socket cannot be opened.
    pub fn looker(&self) -> Result<Looker, GateError> {
        match &self.0 {
            Made::OfBpf(gate) => Ok(Looker::of_bpf(gate.borders())),
            Made::OfNftables(_) => Looker::of_nftables(),
        }
    }

    /// Completes a scan that was just taken: installs the gate on new interfaces and wherever it was removed. This is
    /// idempotent, and cheap if nothing changed. Scan after each [`crate::NetlinkWatch`] event, and every second.
    ///
    /// # Errors
    /// If the kernel's state cannot be read. An interface that cannot be covered is not an error; it is listed in
    /// [`Coverage::uncovered`].
    pub fn covered(&mut self, scan: Look) -> Result<Coverage, GateError> {
        match (&mut self.0, scan.0) {
            (Made::OfBpf(gate), Seen::OfBpf(coverage)) => {
                Ok(Coverage { cgroups_mended: gate.mend_cgroups(), ..coverage })
            }
            (Made::OfNftables(gate), Seen::OfNftables(interfaces)) => gate.cover(interfaces),
            // The scan belongs to a gate with another backend, so it does not describe this gate.
            (_, _) => self.cover(),
        }
    }

    /// Scans the interfaces and applies the result in one call. May block on the RTNL lock.
    ///
    /// # Errors
    /// As for [`InterfaceScanner::scan`] and [`Gate::apply_scan`].
    pub fn cover(&mut self) -> Result<Coverage, GateError> {
        let scan = self.looker()?.look()?;
        self.covered(scan)
    }

    /// Passes the packets of an address until the given `CLOCK_BOOTTIME` deadline (s + L for a grant requested at s),
    /// and starts gating the address if necessary. A deadline in the past closes the gate.
    ///
    /// # Errors
    /// [`GateError::Full`] or [`GateError::System`]. With nftables, [`GateError::Expired`] if the gate had already
    /// closed or the opening came too late: call [`Gate::close`] and start again. On error, the deadline is unchanged.
    pub fn set(&mut self, address: IpAddr, deadline_boot_ns: u64) -> Result<(), GateError> {
        let address = address.to_canonical();
        match &mut self.0 {
            Made::OfBpf(gate) => gate.set(address, deadline_boot_ns),
            Made::OfNftables(gate) => gate.set(address, deadline_boot_ns),
        }
    }

    /// Gates an address and drops all of its packets.
    ///
    /// # Errors
    /// As for [`Gate::set_deadline`].
    pub fn close(&mut self, address: IpAddr) -> Result<(), GateError> {
        self.set(address, 0)
    }

    /// Stops gating an address, so that its packets pass. Call this only after confirming that the group has stopped on
    /// this node and the address has been removed. The node's containers and guests can then reach the new owner; a
    /// closed gate also drops the packets that this node forwards.
    ///
    /// # Errors
    /// [`GateError::System`] if a system call fails.
    pub fn remove(&mut self, address: IpAddr) -> Result<(), GateError> {
        let address = address.to_canonical();
        match &mut self.0 {
            Made::OfBpf(gate) => gate.remove(address),
            Made::OfNftables(gate) => gate.remove(address),
        }
    }

    /// All gated addresses with their deadlines.
    ///
    /// # Errors
    /// If the entries cannot be read from the kernel.
    pub fn standing(&mut self) -> Result<Vec<Standing>, GateError> {
        match &mut self.0 {
            Made::OfBpf(gate) => gate.standing(),
            Made::OfNftables(gate) => gate.standing(),
        }
    }

    /// Passes the packets of all processes in the cgroup directory `path` and its descendants until the deadline, and
    /// starts gating the cgroup if necessary. A deadline in the past closes the gate. Processes must be started inside
    /// the cgroup: sockets created before they joined it are not gated.
    ///
    /// # Errors
    /// [`GateError::NoCgroup`], [`GateError::System`], or [`GateError::NoCgroupGate`] with nftables.
    pub fn set_cgroup(&mut self, path: &Path, deadline_boot_ns: u64) -> Result<(), GateError> {
        self.of_bpf(path)?.set_cgroup(path, deadline_boot_ns)
    }

    /// The deadline of a cgroup, or `None` if it is not gated. Also finds a gate that a previous daemon installed.
    ///
    /// # Errors
    /// As for [`Gate::set_cgroup_deadline`].
    pub fn cgroup(&mut self, path: &Path) -> Result<Option<u64>, GateError> {
        self.of_bpf(path)?.cgroup(path)
    }

    /// Stops gating a cgroup. A cgroup that no longer exists is not an error.
    ///
    /// # Errors
    /// As for [`Gate::set_cgroup_deadline`].
    pub fn remove_cgroup(&mut self, path: &Path) -> Result<(), GateError> {
        self.of_bpf(path)?.remove_cgroup(path)
    }

    fn of_bpf(&mut self, path: &Path) -> Result<&mut BpfGate, GateError> {
        match &mut self.0 {
            Made::OfBpf(gate) => Ok(gate),
            Made::OfNftables(_) => Err(GateError::NoCgroupGate(path.display().to_string())),
        }
    }

    /// Whether `nft flush ruleset` opens the gate even while its socket is held. This is true of the nftables backend
    /// before Linux 6.9.
    #[must_use]
    pub fn is_flushable(&self) -> bool {
        match &self.0 {
            Made::OfBpf(_) => false,
            Made::OfNftables(gate) => !gate.is_owned(),
        }
    }

    /// Duplicates the netlink socket that owns the nftables table; `None` for eBPF. While any process holds the socket,
    /// `nft flush ruleset` skips the table. A separate process, the [`Keeper`](crate::Keeper), should therefore hold
    /// it, and a restarted daemon must pass it to [`Gate::open_or_adopt`].
    ///
    /// # Errors
    /// If the descriptor cannot be duplicated.
    pub fn held(&self) -> Result<Option<OwnedFd>, GateError> {
        match &self.0 {
            Made::OfBpf(_) => Ok(None),
            Made::OfNftables(gate) => gate.held().map(Some),
        }
    }

    /// Removes this node's gate completely, so that nothing is gated. Used when the node leaves its cluster.
    ///
    /// # Errors
    /// If a system call fails. Parts of the gate may remain; another attempt finds and removes them.
    pub fn dismantle(self) -> Result<(), GateError> {
        match self.0 {
            Made::OfBpf(gate) => gate.dismantle(),
            Made::OfNftables(gate) => gate.dismantle(),
        }
    }
}
