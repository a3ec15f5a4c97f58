//! The public interface of the lease gate, independent of its backend (eBPF or nftables).

use crate::bpf::BpfGate;
use crate::error::GateError;
use crate::nft::NftGate;
use crate::probe;
use crate::scan::{InterfaceScan, InterfaceScanner, ScanResult};
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::path::Path;

/// Passes the packets of virtual IPs, and of the processes of resources, until their deadlines.
///
/// Deadlines stay in force when this value is dropped and when its process exits or is frozen: the kernel closes the
/// gate by itself. Only [`Gate::remove`], [`Gate::remove_cgroup`] and [`Gate::uninstall`] stop the gating. Each node
/// has one `Gate` in one process, because the daemon holds the lock on its data directory.
///
/// Methods act on the network namespace of the calling thread, which must be the same for every call.
#[derive(Debug)]
pub struct Gate(Backend);

#[derive(Debug)]
enum Backend {
    Bpf(BpfGate),
    Nftables(NftGate),
}

/// The backend of a gate, which determines its guarantee.
///
/// In the bounds below, D is the delay between the last lease grant and a takeover, L is the lease duration, ρ is the
/// maximum clock drift, and ε is the maximum time for which a packet stays in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackendKind {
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
pub enum BackendChoice {
    /// The strongest backend that this machine permits.
    #[default]
    Best,
    /// eBPF attached as tc filters (clsact), even if the kernel supports tcx.
    BpfClsact,
    /// nftables, even if eBPF is permitted.
    Nftables,
}

/// A gated address and its deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GateEntry {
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
    pub uncovered: Vec<UncoveredInterface>,
    /// The number of gated cgroups whose program had been detached and was reattached.
    pub cgroups_repaired: usize,
}

/// An interface without a gate, on which packets pass regardless of deadlines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UncoveredInterface {
    /// The interface name.
    pub interface: String,
    /// The reason and the remedy, for display.
    pub reason: String,
}

/// Migrates the nftables gate of a previous daemon that could not use eBPF. Left in place, its table would keep the
/// addresses closed. The table is deleted only if the eBPF programs cover every interface.
fn migrate_from_nftables(
    gate: &mut BpfGate,
    node: &str,
    owner_socket: Option<OwnedFd>,
) -> Result<(), GateError> {
    let Some(mut old) = NftGate::adopt_existing(node, owner_socket)? else { return Ok(()) };
    for entry in old.entries()? {
        gate.set_deadline(entry.address, entry.deadline_boot_ns)?;
    }
    let coverage = gate.interface_programs().lock().attach_missing()?;
    if coverage.uncovered.is_empty() { old.uninstall() } else { Ok(()) }
}

/// Traffic that the eBPF gate does not filter.
const BPF_LIMITATIONS: [&str; 3] = [
    "frames that bypass traffic control: PACKET_QDISC_BYPASS sockets, AF_XDP, pktgen, and frames forwarded by XDP or \
     by the network card",
    "an interface that is created while the daemon is stalled, until the daemon resumes",
    "for cgroup gates: sockets created outside the cgroup and passed in, raw frames, and packets sent by the kernel",
];

/// Traffic that the nftables gate does not filter.
const NFTABLES_LIMITATIONS: [&str; 3] = [
    "frames from raw sockets that carry a VLAN tag or declare the wrong protocol, AF_XDP, and pktgen",
    "an interface that is created while the daemon is stalled, until the daemon resumes",
    "processes: only addresses and the ports of load balancer probes are gated",
];

/// Applies if the kernel does not support tables that are both owned and persistent.
const UNOWNED_TABLE_LIMITATION: &str =
    "`nft flush ruleset`, until the daemon restores the table (kernel 6.9 and later preserve the table)";
/// Applies if the table is owned and persistent.
const OWNED_TABLE_LIMITATION: &str = "`nft flush ruleset` after both the daemon and the gate keeper were killed, until \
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
        choice: BackendChoice,
        owner_socket: Option<OwnedFd>,
    ) -> Result<(Self, Coverage), GateError> {
        let permits = probe::probe();
        let bpf = permits.addresses.is_ok() && choice != BackendChoice::Nftables;
        let nftables = permits.nftables.is_ok() && choice != BackendChoice::BpfClsact;
        let mut gate = if bpf {
            let mut gate = BpfGate::open_or_adopt(node, choice == BackendChoice::BpfClsact)?;
            if permits.nftables.is_ok() {
                migrate_from_nftables(&mut gate, node, owner_socket)?;
            }
            Self(Backend::Bpf(gate))
        } else if nftables {
            Self(Backend::Nftables(NftGate::open_or_adopt(node, owner_socket)?))
        } else {
            return Err(GateError::NotPermitted(permits.to_string().replace('\n', "; ")));
        };
        let coverage = gate.ensure_coverage()?;
        Ok((gate, coverage))
    }

    /// The backend in use.
    pub fn kind(&self) -> BackendKind {
        match self.0 {
            Backend::Bpf(_) => BackendKind::Bpf,
            Backend::Nftables(_) => BackendKind::Nftables,
        }
    }

    /// Describes the cases in which this gate does not filter traffic, for display.
    pub fn limitations(&self) -> Vec<&'static str> {
        match &self.0 {
            Backend::Bpf(_) => BPF_LIMITATIONS.to_vec(),
            Backend::Nftables(gate) => {
                let flush = if gate.is_owned() { OWNED_TABLE_LIMITATION } else { UNOWNED_TABLE_LIMITATION };
                NFTABLES_LIMITATIONS.into_iter().chain([flush]).collect()
            }
        }
    }

    /// Creates a scanner that finds interfaces without the gate. The scanner does not borrow the gate.
    pub fn interface_scanner(&self) -> Result<InterfaceScanner, GateError> {
        match &self.0 {
            Backend::Bpf(gate) => Ok(InterfaceScanner::for_bpf(gate.interface_programs())),
            Backend::Nftables(_) => InterfaceScanner::for_nftables(),
        }
    }

    /// Completes a scan that was just taken: installs the gate on new interfaces and wherever it was removed. This is
    /// idempotent, and cheap if nothing changed. Scan after each [`crate::NetlinkWatch`] event, and every second.
    ///
    /// # Errors
    /// If the kernel's state cannot be read. An interface that cannot be covered is not an error; it is listed in
    /// [`Coverage::uncovered`].
    pub fn apply_scan(&mut self, scan: InterfaceScan) -> Result<Coverage, GateError> {
        match (&mut self.0, scan.0) {
            (Backend::Bpf(gate), ScanResult::Bpf(coverage)) => {
                Ok(Coverage { cgroups_repaired: gate.repair_cgroups(), ..coverage })
            }
            (Backend::Nftables(gate), ScanResult::Nftables(interfaces)) => gate.attach_missing(interfaces),
            // The scan belongs to a gate with another backend, so it does not describe this gate.
            (_, _) => self.ensure_coverage(),
        }
    }

    /// Scans the interfaces and applies the result in one call. May block on the RTNL lock.
    ///
    /// # Errors
    /// As for [`InterfaceScanner::scan`] and [`Gate::apply_scan`].
    pub fn ensure_coverage(&mut self) -> Result<Coverage, GateError> {
        let scan = self.interface_scanner()?.scan()?;
        self.apply_scan(scan)
    }

    /// Passes the packets of an address until the given `CLOCK_BOOTTIME` deadline (s + L for a grant requested at s),
    /// and starts gating the address if necessary. A deadline in the past closes the gate.
    ///
    /// # Errors
    /// [`GateError::Full`] or [`GateError::System`]. With nftables, [`GateError::Expired`] if the gate had already
    /// closed or the opening came too late: call [`Gate::close`] and start again. On error, the deadline is unchanged.
    pub fn set_deadline(&mut self, address: IpAddr, deadline_boot_ns: u64) -> Result<(), GateError> {
        let address = address.to_canonical();
        match &mut self.0 {
            Backend::Bpf(gate) => gate.set_deadline(address, deadline_boot_ns),
            Backend::Nftables(gate) => gate.set_deadline(address, deadline_boot_ns),
        }
    }

    /// Gates an address and drops all of its packets.
    ///
    /// # Errors
    /// As for [`Gate::set_deadline`].
    pub fn close(&mut self, address: IpAddr) -> Result<(), GateError> {
        self.set_deadline(address, 0)
    }

    /// Stops gating an address, so that its packets pass. Call this only after confirming that the group has stopped on
    /// this node and the address has been removed. The node's containers and guests can then reach the new owner; a
    /// closed gate also drops the packets that this node forwards.
    pub fn remove(&mut self, address: IpAddr) -> Result<(), GateError> {
        let address = address.to_canonical();
        match &mut self.0 {
            Backend::Bpf(gate) => gate.remove(address),
            Backend::Nftables(gate) => gate.remove(address),
        }
    }

    /// All gated addresses with their deadlines.
    pub fn entries(&mut self) -> Result<Vec<GateEntry>, GateError> {
        match &mut self.0 {
            Backend::Bpf(gate) => gate.entries(),
            Backend::Nftables(gate) => gate.entries(),
        }
    }

    /// Passes the packets of all processes in the cgroup directory `path` and its descendants until the deadline, and
    /// starts gating the cgroup if necessary. A deadline in the past closes the gate. Processes must be started inside
    /// the cgroup: sockets created before they joined it are not gated.
    ///
    /// # Errors
    /// [`GateError::NoCgroup`], [`GateError::System`], or [`GateError::NoCgroupGate`] with nftables.
    pub fn set_cgroup_deadline(&mut self, path: &Path, deadline_boot_ns: u64) -> Result<(), GateError> {
        self.require_bpf(path)?.set_cgroup_deadline(path, deadline_boot_ns)
    }

    /// The deadline of a cgroup, or `None` if it is not gated. Also finds a gate that a previous daemon installed.
    ///
    /// # Errors
    /// As for [`Gate::set_cgroup_deadline`].
    pub fn cgroup_deadline(&mut self, path: &Path) -> Result<Option<u64>, GateError> {
        self.require_bpf(path)?.cgroup_deadline(path)
    }

    /// Stops gating a cgroup. A cgroup that no longer exists is not an error.
    ///
    /// The data that exited processes left in their sockets is never sent. An empty cgroup is replaced by a new one,
    /// and its closed gate stays with those sockets. In a cgroup that still has processes, the orphaned connections are
    /// destroyed, and all others too if the gate had closed. If that fails, the gate stays attached and is closed.
    ///
    /// # Errors
    /// As for [`Gate::set_cgroup_deadline`].
    pub fn remove_cgroup(&mut self, path: &Path) -> Result<(), GateError> {
        self.require_bpf(path)?.remove_cgroup(path)
    }

    /// With nftables, passes the TCP packets to and from a local port until the deadline, and starts gating the port if
    /// necessary. A port that has closed is opened again: it has no sessions that could resume. With eBPF this does
    /// nothing; use [`Gate::set_cgroup_deadline`] for the process that listens.
    ///
    /// # Errors
    /// [`GateError::PortExpired`] if the opening came too late, or [`GateError::System`].
    pub fn set_port_deadline(&mut self, port: u16, deadline_boot_ns: u64) -> Result<(), GateError> {
        let Backend::Nftables(gate) = &mut self.0 else { return Ok(()) };
        match gate.set_deadline(port, deadline_boot_ns) {
            Err(GateError::PortExpired { .. }) => {
                // The time bound holds, because the opening reads the clock again.
                gate.set_deadline(port, 0)?;
                gate.set_deadline(port, deadline_boot_ns)
            }
            other => other,
        }
    }

    /// Stops gating a port. Call this only after confirming that its listener has exited.
    pub fn remove_port(&mut self, port: u16) -> Result<(), GateError> {
        match &mut self.0 {
            Backend::Bpf(_) => Ok(()),
            Backend::Nftables(gate) => gate.remove(port),
        }
    }

    /// Whether any port is gated. [`Gate::entries`] lists only addresses.
    pub fn has_gated_ports(&self) -> bool {
        matches!(&self.0, Backend::Nftables(gate) if gate.has_gated_ports())
    }

    fn require_bpf(&mut self, path: &Path) -> Result<&mut BpfGate, GateError> {
        match &mut self.0 {
            Backend::Bpf(gate) => Ok(gate),
            Backend::Nftables(_) => Err(GateError::NoCgroupGate(path.display().to_string())),
        }
    }

    /// Whether `nft flush ruleset` opens the gate even while its socket is held. This is true of the nftables backend
    /// before Linux 6.9.
    pub fn is_flushable(&self) -> bool {
        match &self.0 {
            Backend::Bpf(_) => false,
            Backend::Nftables(gate) => !gate.is_owned(),
        }
    }

    /// Duplicates the netlink socket that owns the nftables table; `None` for eBPF. While any process holds the socket,
    /// `nft flush ruleset` skips the table. A separate process, the [`Keeper`](crate::Keeper), should therefore hold
    /// it, and a restarted daemon must pass it to [`Gate::open_or_adopt`].
    pub fn clone_owner_socket(&self) -> Result<Option<OwnedFd>, GateError> {
        match &self.0 {
            Backend::Bpf(_) => Ok(None),
            Backend::Nftables(gate) => gate.clone_owner_socket().map(Some),
        }
    }

    /// Removes this node's gate completely, so that nothing is gated. Used when the node leaves its cluster.
    ///
    /// # Errors
    /// If a system call fails. Parts of the gate may remain; another attempt finds and removes them.
    pub fn uninstall(self) -> Result<(), GateError> {
        match self.0 {
            Backend::Bpf(gate) => gate.uninstall(),
            Backend::Nftables(gate) => gate.uninstall(),
        }
    }
}
