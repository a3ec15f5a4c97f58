//! Attaches programs to the ingress and egress hooks of an interface, using one of two kernel mechanisms.
//!
//! * **tcx** (Linux 6.6 and later): an ordered list of programs. Ours must be first, because any program can accept or
//!   redirect a packet without running the next one. `tc qdisc del` does not affect tcx.
//! * **clsact**: a traffic control (tc) filter. Ours has priority 1, and packets that it passes continue to the other
//!   filters. If another program has created a plain `ingress` qdisc, there is no egress hook, and the kernel would
//!   install our egress filter as an ingress filter.
//!
//! With both mechanisms, a program stays attached without a process or a pinned file, until it is detached or the
//! interface is removed. A program's name is derived from the node name and identifies its owner.

use super::GATE;
use super::call::{self, Beside, Hook, Program};
use super::program::Direction;
use crate::error::is;
use crate::interfaces::Interface;
use crate::netlink::{CREATE, EXCLUSIVE, List, Message, Netlink, attributes, number, text};
use rustix::io::Errno;
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _};

/// The mechanism that attaches programs to interfaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Border {
    Tcx,
    /// Contains the handle of our tc filters.
    Clsact(u32),
}

/// One of our programs that is attached to an interface.
#[derive(Debug)]
pub(crate) struct Attached {
    pub(crate) program: Program,
    /// No other program sees packets before this one, except the gates of other nodes in the same network namespace,
    /// which hand every packet that they pass to the next program.
    pub(crate) is_first: bool,
}

const NEW_QDISC: u16 = 36;
const DEL_QDISC: u16 = 37;
const GET_QDISC: u16 = 38;
const NEW_FILTER: u16 = 44;
const DEL_FILTER: u16 = 45;
const GET_FILTER: u16 = 46;

const KIND: u16 = 1;
const OPTIONS: u16 = 2;
const BPF_DESCRIPTOR: u16 = 6;
const BPF_NAME: u16 = 7;
const BPF_FLAGS: u16 = 8;
const BPF_ID: u16 = 11;
/// Direct-action mode: the program's return value is the tc verdict.
const DIRECT: u32 = 1;

/// The parent ID of the clsact qdisc (which the `ingress` qdisc also uses), and the qdisc's handle.
const CLSACT: u32 = 0xffff_fff1;
const CLSACT_HANDLE: u32 = 0xffff_0000;

fn hook(direction: Direction) -> Hook {
    match direction {
        Direction::In => Hook::InterfaceIn,
        Direction::Out => Hook::InterfaceOut,
    }
}

/// The parent ID of a filter: `TC_H_MAKE(TC_H_CLSACT, TC_H_MIN_INGRESS)` or `TC_H_MAKE(TC_H_CLSACT, TC_H_MIN_EGRESS)`.
fn parent(direction: Direction) -> u32 {
    match direction {
        Direction::In => 0xffff_fff2,
        Direction::Out => 0xffff_fff3,
    }
}

impl Border {
    /// Selects tcx if the kernel supports it, otherwise clsact. `index` is the index of any interface.
    pub(crate) fn of_this_kernel(index: u32, handle: u32) -> io::Result<Self> {
        match call::query(index, Hook::InterfaceIn) {
            Ok(_) => Ok(Self::Tcx),
            // Only EINVAL may select clsact. After any other error, a previous gate's tcx programs would be missed.
            Err(error) if is(&error, Errno::INVAL) => Ok(Self::Clsact(handle)),
            Err(error) => Err(error),
        }
    }

    /// The IDs of all programs on the hook, in execution order. `None` for clsact, which has no such single query.
    pub(crate) fn listed(self, interface: &Interface, direction: Direction) -> io::Result<Option<Vec<u32>>> {
        match self {
            Self::Tcx => call::query(interface.index, hook(direction)).map(Some),
            Self::Clsact(_) => Ok(None),
        }
    }

    /// Our programs on the hook, in execution order.
    pub(crate) fn find(
        self,
        route: &mut Netlink,
        interface: &Interface,
        direction: Direction,
        name: &str,
    ) -> io::Result<Vec<Attached>> {
        let ids = match self {
            Self::Tcx => call::query(interface.index, hook(direction))?,
            Self::Clsact(handle) => filters(route, interface.index, direction)?
                .into_iter()
                .filter_map(|filter| (filter.handle == handle).then_some(filter.program).flatten())
                .collect(),
        };
        let (mut ours, mut is_first) = (Vec::new(), true);
        for id in ids {
            // `None` means that the program was unloaded in the meantime.
            let Some(program) = call::program(id)? else { continue };
            if program.name == name {
                ours.push(Attached { program, is_first });
                is_first = false;
            } else {
                is_first &= program.name.starts_with(GATE);
            }
        }
        Ok(ours)
    }

    /// Attaches `program` in the first position, or atomically in place of our older program `replaced`.
    pub(crate) fn attach(
        self,
        route: &mut Netlink,
        interface: &Interface,
        direction: Direction,
        program: &Program,
        replaced: Option<&Program>,
    ) -> io::Result<()> {
        match self {
            Self::Tcx => {
                let position =
                    replaced.map_or(Beside::First, |old| Beside::InsteadOf(old.descriptor.as_fd()));
                call::attach(interface.index, hook(direction), program.descriptor.as_fd(), position)
            }
            Self::Clsact(handle) => {
                make_clsact(route, interface, direction)?;
                let options = List::default()
                    .with(BPF_DESCRIPTOR, &program.descriptor.as_raw_fd().to_ne_bytes())
                    .with_text(BPF_NAME, &program.name)
                    .with(BPF_FLAGS, &DIRECT.to_ne_bytes());
                // Without NLM_F_EXCL, the kernel replaces the old filter atomically.
                let flags = if replaced.is_some() { CREATE } else { CREATE | EXCLUSIVE };
                let message =
                    Message::new(NEW_FILTER, flags, &first_filter(interface.index, direction, handle));
                route.order(message.with_text(KIND, "bpf").with_list(OPTIONS, &options))
            }
        }
    }

    /// Detaches our program.
    pub(crate) fn detach(
        self,
        route: &mut Netlink,
        interface: &Interface,
        direction: Direction,
        program: &Program,
    ) -> io::Result<()> {
        match self {
            Self::Tcx => call::detach(interface.index, hook(direction), program.descriptor.as_fd()),
            Self::Clsact(handle) => {
                let filter = first_filter(interface.index, direction, handle);
                route.order(Message::new(DEL_FILTER, 0, &filter).with_text(KIND, "bpf"))?;
                remove_clsact_if_empty(route, interface.index)
            }
        }
    }
}

struct Filter {
    handle: u32,
    program: Option<u32>,
}

fn filters(route: &mut Netlink, index: u32, direction: Direction) -> io::Result<Vec<Filter>> {
    let request = Message::new(GET_FILTER, 0, &traffic_control(index, 0, parent(direction), 0));
    let replies = match route.list(&request) {
        // The interface has no such qdisc.
        Err(error) if is(&error, Errno::INVAL) || is(&error, Errno::NOENT) => return Ok(Vec::new()),
        other => other?,
    };
    let filter = |handle, reply: &crate::netlink::Reply| {
        let (mut program, mut is_bpf) = (None, false);
        for (kind, value) in reply.attributes(20) {
            match kind {
                KIND => is_bpf = text(value) == "bpf",
                OPTIONS => {
                    let id = attributes(value).find(|(kind, _)| *kind == BPF_ID);
                    program = id.and_then(|(_, value)| number(value, 0));
                }
                _ => {}
            }
        }
        Filter { handle, program: program.filter(|_| is_bpf) }
    };
    let filters = replies.iter().filter(|reply| reply.kind == NEW_FILTER);
    // The first message for each classifier describes the classifier itself and has handle 0.
    Ok(filters
        .filter_map(|reply| Some(filter(number(&reply.body, 8).filter(|handle| *handle != 0)?, reply)))
        .collect())
}

fn make_clsact(route: &mut Netlink, interface: &Interface, direction: Direction) -> io::Result<()> {
    let body = traffic_control(interface.index, CLSACT_HANDLE, CLSACT, 0);
    match route.order(Message::new(NEW_QDISC, CREATE | EXCLUSIVE, &body).with_text(KIND, "clsact")) {
        Err(error) if !is(&error, Errno::EXIST) => Err(error),
        Err(_) if direction == Direction::Out && has_plain_ingress(route, interface.index)? => {
            let name = &interface.name;
            Err(io::Error::other(format!(
                "another program has created an `ingress` qdisc on the interface, which prevents egress filters; \
                 install Linux 6.6 or newer, or make that program use `clsact` (see `tc qdisc show dev {name}`)"
            )))
        }
        _ => Ok(()),
    }
}

/// Whether the interface has an `ingress` qdisc instead of `clsact`.
fn has_plain_ingress(route: &mut Netlink, index: u32) -> io::Result<bool> {
    let all = route.list(&Message::new(GET_QDISC, 0, &traffic_control(index, 0, 0, 0)))?;
    Ok(all.iter().any(|reply| {
        let is_clsact_parent = number(&reply.body, 4) == Some(index) && number(&reply.body, 12) == Some(CLSACT);
        is_clsact_parent && reply.attributes(20).any(|(kind, value)| kind == KIND && text(value) == "ingress")
    }))
}

/// Removes the qdisc if it has no filters. Its creator is unknown after a restart, but an empty qdisc has no effect.
fn remove_clsact_if_empty(route: &mut Netlink, index: u32) -> io::Result<()> {
    for direction in Direction::BOTH {
        if !filters(route, index, direction)?.is_empty() {
            return Ok(());
        }
    }
    let body = traffic_control(index, CLSACT_HANDLE, CLSACT, 0);
    match route.order(Message::new(DEL_QDISC, 0, &body).with_text(KIND, "clsact")) {
        Err(error) if !is(&error, Errno::NOENT) && !is(&error, Errno::INVAL) => Err(error),
        _ => Ok(()),
    }
}

/// The `struct tcmsg` of our filter: priority 1, protocol `ETH_P_ALL` (3, in network byte order).
fn first_filter(index: u32, direction: Direction, handle: u32) -> [u8; 20] {
    traffic_control(index, handle, parent(direction), (1 << 16) | u32::from(3_u16.to_be()))
}

/// Encodes `struct tcmsg`, the header of every traffic control message.
fn traffic_control(index: u32, handle: u32, parent: u32, info: u32) -> [u8; 20] {
    let mut bytes = [0; 20];
    for (at, value) in [(4, index), (8, handle), (12, parent), (16, info)] {
        bytes[at..at + 4].copy_from_slice(&value.to_ne_bytes());
    }
    bytes
}
