//! The eBPF gate: programs on the ingress and egress hooks of every interface and on the cgroups of resources, with
//! maps of absolute deadlines.
//!
//! The kernel holds all state that must outlive the daemon: an interface or cgroup references its program, and the
//! program references its map. Nothing is pinned in bpffs. A restarted daemon finds the attached programs by name,
//! adopts the map of the first one it finds, and replaces each program atomically, so that no packet passes unchecked.
//!
//! See `program.rs` for the programs, and `attachment.rs` for how they are attached to an interface.

pub(crate) mod assembler;
pub(crate) mod attachment;
mod cgroup;
mod cgroup_tree;
mod cgroup_watch;
pub(crate) mod instruction;
pub(crate) mod program;
pub(crate) mod syscall;

use crate::error::{GateError, is_errno, system_error};
use crate::gate::{Coverage, GateEntry, UncoveredInterface};
use attachment::TcAttachment;
use cgroup::CgroupGates;
use netlink::route::{Link, list_links};
use netlink::{Protocol, Socket};
use nonpoison::Mutex;
use program::{Direction, Framing, address_gate};
use rustix::io::Errno;
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;
use std::sync::Arc;
use syscall::{Map, MapKind, Program, ProgramKind};

/// Capacity of the address map: twice the number of addresses in the largest cluster that the planner is designed for.
/// The kernel preallocates the entries (about 80 bytes each), so a renewal cannot fail for lack of memory.
const ADDRESSES_MAX: u32 = 8192;

/// A map key is an IPv6 address. IPv4 addresses are stored in IPv4-mapped form.
const KEY_BYTES: u32 = 16;

/// Link types whose packets start with an Ethernet header: `ARPHRD_ETHER`, `ARPHRD_LOOPBACK`.
const ETHERNET_LINK_TYPES: [u16; 2] = [1, 772];
/// Link types whose packets start with the IP header: `ARPHRD_NONE` (WireGuard, tun), `ARPHRD_PPP`, `ARPHRD_RAWIP`,
/// `ARPHRD_TUNNEL`, `ARPHRD_TUNNEL6`, `ARPHRD_SIT`.
const RAW_IP_LINK_TYPES: [u16; 6] = [65534, 512, 519, 768, 769, 776];
/// Link types that carry no IP: `ARPHRD_CAN`, `ARPHRD_NETLINK`, `ARPHRD_VSOCKMON`.
const NON_IP_LINK_TYPES: [u16; 3] = [280, 824, 826];

/// This node's deadline map and programs.
#[derive(Debug)]
pub(crate) struct BpfGate {
    addresses: Map,
    cgroups: CgroupGates,
    /// Locked separately from the deadlines, because its users may block on the RTNL lock (see `scan.rs`).
    interface_programs: Arc<Mutex<InterfacePrograms>>,
}

/// The address programs and their attachments to interfaces.
#[derive(Debug)]
pub(crate) struct InterfacePrograms {
    name: String,
    attachment: TcAttachment,
    route: Socket,
    programs: Vec<AddressProgram>,
    /// The IDs of all programs on each hook (interface index and direction) when ours was last verified to be first.
    /// The kernel does not reuse IDs, so a scan that finds the same list need not inspect each program.
    verified_ids: HashMap<(u32, Direction), Vec<u32>>,
}

#[derive(Debug)]
struct AddressProgram {
    direction: Direction,
    framing: Framing,
    /// Two instances of the same program, so that one can be attached in front while the other is still attached.
    programs: [Program; 2],
}

/// Prefix of the program and map names of every node's gate.
const NAME_PREFIX: &str = "sf_";

/// Derives this node's program name and tc filter handle. They differ by node, because several nodes may share a
/// network namespace.
fn name_and_handle(node: &str) -> (String, u32) {
    // FNV-1a: short, stable across releases, and sufficient to distinguish a few names.
    let hash =
        node.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    (format!("{NAME_PREFIX}{hash:08x}"), hash | 1)
}

/// The name of the programs for one direction.
fn program_name(name: &str, direction: Direction) -> String {
    match direction {
        Direction::Ingress => format!("{name}_in"),
        Direction::Egress => format!("{name}_out"),
    }
}

impl BpfGate {
    /// Loads the programs. Adopts the map of this node's previous daemon if there is one, or creates a new map.
    pub(crate) fn open_or_adopt(node: &str, without_tcx: bool) -> Result<Self, GateError> {
        let (name, handle) = name_and_handle(node);
        let mut route = Socket::open(Protocol::Route).map_err(system_error("open a netlink socket"))?;
        let interfaces = list_links(&mut route).map_err(system_error("list the network interfaces"))?;
        let attachment = if without_tcx {
            TcAttachment::Clsact(handle)
        } else {
            // The loopback interface always exists and is listed first.
            let ifindex = interfaces.first().map_or(1, |interface| interface.index);
            TcAttachment::detect(ifindex, handle)
                .map_err(system_error("query the eBPF programs on the loopback interface"))?
        };
        let addresses = match find_existing_map(attachment, &mut route, &interfaces, &name)? {
            Some(map) => map,
            None => Map::create(MapKind::Hash, KEY_BYTES, ADDRESSES_MAX, &name)
                .map_err(system_error("create the eBPF deadline map"))?,
        };
        let mut programs = Vec::new();
        for direction in Direction::BOTH {
            for framing in [Framing::Ethernet, Framing::RawIp] {
                let code = address_gate(direction, framing, addresses.descriptor());
                let load = || {
                    syscall::load_program(ProgramKind::SchedCls, &code, &program_name(&name, direction))
                        .and_then(syscall::describe_program)
                        .map_err(system_error("load the eBPF program for addresses"))
                };
                programs.push(AddressProgram { direction, framing, programs: [load()?, load()?] });
            }
        }
        let cgroups = CgroupGates::new(&name);
        let interface_programs = Arc::new(Mutex::new(InterfacePrograms {
            name,
            attachment,
            route,
            programs,
            verified_ids: HashMap::new(),
        }));
        Ok(Self { addresses, cgroups, interface_programs })
    }

    /// A shared handle to the interface attachments.
    pub(crate) fn interface_programs(&self) -> Arc<Mutex<InterfacePrograms>> {
        self.interface_programs.clone()
    }

    /// Reattaches cgroup programs that were detached externally. Returns the number of repaired cgroups.
    pub(crate) fn repair_cgroups(&mut self) -> usize {
        self.cgroups.repair()
    }

    /// Sets the deadline of an address.
    pub(crate) fn set_deadline(&self, address: IpAddr, deadline_boot_ns: u64) -> Result<(), GateError> {
        self.addresses.set(&map_key(address), deadline_boot_ns).map_err(|error| {
            if is_errno(&error, Errno::TOOBIG) {
                return GateError::Full { address, room: ADDRESSES_MAX };
            }
            system_error(format!("set the deadline of {address}"))(error)
        })
    }

    /// Stops gating an address, so that its packets pass.
    pub(crate) fn remove(&self, address: IpAddr) -> Result<(), GateError> {
        self.addresses
            .remove(&map_key(address))
            .map_err(system_error(format!("remove the gate of {address}")))
    }

    /// All gated addresses with their deadlines, sorted by address.
    pub(crate) fn entries(&self) -> Result<Vec<GateEntry>, GateError> {
        let read = || -> io::Result<Vec<GateEntry>> {
            let mut all = Vec::new();
            for key in self.addresses.keys()? {
                let deadline = self.addresses.get(&key)?;
                let octets: Option<[u8; 16]> = key.try_into().ok();
                if let (Some(octets), Some(deadline_boot_ns)) = (octets, deadline) {
                    let address = Ipv6Addr::from(octets).to_canonical();
                    all.push(GateEntry { address, deadline_boot_ns });
                }
            }
            all.sort_by_key(|entry| entry.address);
            Ok(all)
        };
        read().map_err(system_error("read the eBPF deadline map"))
    }

    /// Sets the deadline of a cgroup.
    pub(crate) fn set_cgroup_deadline(
        &mut self,
        path: &Path,
        deadline_boot_ns: u64,
    ) -> Result<(), GateError> {
        self.cgroups.set_deadline(path, deadline_boot_ns)
    }

    /// The deadline of a cgroup, or `None` if it is not gated.
    pub(crate) fn cgroup_deadline(&mut self, path: &Path) -> Result<Option<u64>, GateError> {
        self.cgroups.deadline(path)
    }

    /// Stops gating a cgroup.
    pub(crate) fn remove_cgroup(&mut self, path: &Path) -> Result<(), GateError> {
        self.cgroups.remove(path)
    }

    /// Detaches the programs from all interfaces and from the cgroups that this value knows.
    pub(crate) fn uninstall(self) -> Result<(), GateError> {
        self.interface_programs.lock().detach_all()?;
        self.cgroups.remove_all()
    }
}

impl InterfacePrograms {
    /// Attaches the programs where they are missing or no longer first: on new interfaces and after external changes.
    pub(crate) fn attach_missing(&mut self) -> Result<Coverage, GateError> {
        let mut coverage = Coverage::default();
        let interfaces = list_links(&mut self.route).map_err(system_error("list the network interfaces"))?;
        self.verified_ids
            .retain(|(index, _), _| interfaces.iter().any(|interface| interface.index == *index));
        for interface in interfaces {
            let Some(framing) = framing_for_link_type(interface.link_type) else {
                if interface.is_up && !NON_IP_LINK_TYPES.contains(&interface.link_type) {
                    let why = format!("the lease gate does not support link type {}", interface.link_type);
                    coverage.uncovered.push(UncoveredInterface { interface: interface.name, reason: why });
                }
                continue;
            };
            match self.attach_to_interface(&interface, framing) {
                Ok(true) => coverage.added.push(interface.name),
                Ok(false) => {}
                // The interface was removed in the meantime.
                Err(error) if is_errno(&error, Errno::NODEV) => {}
                Err(error) => {
                    let why = system_error(format!("attach an eBPF program to {}", interface.name))(error)
                        .to_string();
                    coverage.uncovered.push(UncoveredInterface { interface: interface.name, reason: why });
                }
            }
        }
        Ok(coverage)
    }

    /// Ensures that our program runs first in both directions. Returns whether a program had to be attached.
    fn attach_to_interface(&mut self, interface: &Link, framing: Framing) -> io::Result<bool> {
        let (attachment, mut added) = (self.attachment, false);
        for own in self.programs.iter().filter(|own| own.framing == framing) {
            let hook = (interface.index, own.direction);
            let listed = attachment.program_ids(interface, own.direction)?;
            if listed.is_some() && self.verified_ids.get(&hook) == listed.as_ref() {
                continue;
            }
            self.verified_ids.remove(&hook);
            let name = program_name(&self.name, own.direction);
            let attached = attachment.find_own_programs(&mut self.route, interface, own.direction, &name)?;
            let is_attached = |program: &Program| attached.iter().any(|found| found.program.id == program.id);
            let first = attached.first().filter(|found| found.is_first);
            if !first.is_some_and(|first| own.programs.iter().any(|program| program.id == first.program.id)) {
                let [first_instance, second_instance] = &own.programs;
                let new = if is_attached(first_instance) { second_instance } else { first_instance };
                let replaced = first.map(|first| &first.program);
                attachment.attach(&mut self.route, interface, own.direction, new, replaced)?;
                added = true;
            }
            // Detach instances that another program has displaced from the first position.
            for old in attached.iter().filter(|found| !found.is_first) {
                attachment.detach(&mut self.route, interface, own.direction, &old.program)?;
            }
            if let Some(listed) = listed.filter(|_| matches!(&attached[..], [only] if only.is_first)) {
                self.verified_ids.insert(hook, listed);
            }
        }
        Ok(added)
    }

    fn detach_all(&mut self) -> Result<(), GateError> {
        for interface in list_links(&mut self.route).map_err(system_error("list the network interfaces"))? {
            for direction in Direction::BOTH {
                let name = program_name(&self.name, direction);
                let detached = self
                    .attachment
                    .find_own_programs(&mut self.route, &interface, direction, &name)
                    .and_then(|found| {
                        found.iter().try_for_each(|found| {
                            self.attachment.detach(&mut self.route, &interface, direction, &found.program)
                        })
                    });
                match detached {
                    Err(error) if !is_errno(&error, Errno::NODEV) => {
                        return Err(system_error(format!("detach an eBPF program from {}", interface.name))(
                            error,
                        ));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

/// Returns the map of the first of this node's programs that is attached to any interface.
fn find_existing_map(
    attachment: TcAttachment,
    route: &mut Socket,
    interfaces: &[Link],
    name: &str,
) -> Result<Option<Map>, GateError> {
    for interface in interfaces {
        for direction in Direction::BOTH {
            let find =
                attachment.find_own_programs(route, interface, direction, &program_name(name, direction));
            let found = match find {
                Err(error) if is_errno(&error, Errno::NODEV) => Vec::new(),
                other => {
                    other.map_err(system_error(format!("list the eBPF programs on {}", interface.name)))?
                }
            };
            if let Some(id) = found.first().and_then(|found| found.program.maps.first().copied()) {
                let map =
                    syscall::open_map(id).map_err(system_error("adopt the existing eBPF deadline map"))?;
                if map.key_bytes() == KEY_BYTES as usize {
                    return Ok(Some(map));
                }
            }
        }
    }
    Ok(None)
}

fn framing_for_link_type(kind: u16) -> Option<Framing> {
    if ETHERNET_LINK_TYPES.contains(&kind) {
        Some(Framing::Ethernet)
    } else {
        RAW_IP_LINK_TYPES.contains(&kind).then_some(Framing::RawIp)
    }
}

fn map_key(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => address.octets(),
    }
}

#[cfg(test)]
mod tests;
