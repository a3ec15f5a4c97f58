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

use super::NAME_PREFIX;
use super::program::Direction;
use super::syscall::{self, AttachPosition, Hook, Program};
use crate::error::is_errno;
use netlink::route::Link;
use netlink::{AttributeList, Message, NLM_F_CREATE, NLM_F_EXCL, Socket, attributes, read_string, read_u32};
use rustix::io::Errno;
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _};

/// The mechanism that attaches programs to interfaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TcAttachment {
    Tcx,
    /// Contains the handle of our tc filters.
    Clsact(u32),
}

/// One of our programs that is attached to an interface.
#[derive(Debug)]
pub(crate) struct AttachedProgram {
    pub(crate) program: Program,
    /// No other program sees packets before this one, except the gates of other nodes in the same network namespace,
    /// which hand every packet that they pass to the next program.
    pub(crate) is_first: bool,
}

const RTM_NEWQDISC: u16 = 36;
const RTM_DELQDISC: u16 = 37;
const RTM_GETQDISC: u16 = 38;
const RTM_NEWTFILTER: u16 = 44;
const RTM_DELTFILTER: u16 = 45;
const RTM_GETTFILTER: u16 = 46;

const TCA_KIND: u16 = 1;
const TCA_OPTIONS: u16 = 2;
const TCA_BPF_FD: u16 = 6;
const TCA_BPF_NAME: u16 = 7;
const TCA_BPF_FLAGS: u16 = 8;
const TCA_BPF_ID: u16 = 11;
/// Direct-action mode: the program's return value is the tc verdict.
const TCA_BPF_FLAG_ACT_DIRECT: u32 = 1;

/// The parent ID of the clsact qdisc (which the `ingress` qdisc also uses), and the qdisc's handle.
const TC_H_CLSACT: u32 = 0xffff_fff1;
const CLSACT_HANDLE: u32 = 0xffff_0000;

fn tcx_hook(direction: Direction) -> Hook {
    match direction {
        Direction::Ingress => Hook::TcxIngress,
        Direction::Egress => Hook::TcxEgress,
    }
}

/// The parent ID of a filter: `TC_H_MAKE(TC_H_CLSACT, TC_H_MIN_INGRESS)` or `TC_H_MAKE(TC_H_CLSACT, TC_H_MIN_EGRESS)`.
fn filter_parent(direction: Direction) -> u32 {
    match direction {
        Direction::Ingress => 0xffff_fff2,
        Direction::Egress => 0xffff_fff3,
    }
}

impl TcAttachment {
    /// Selects tcx if the kernel supports it, otherwise clsact. `index` is the index of any interface.
    pub(crate) fn detect(index: u32, handle: u32) -> io::Result<Self> {
        match syscall::query_program_ids(index, Hook::TcxIngress) {
            Ok(_) => Ok(Self::Tcx),
            // Only EINVAL may select clsact. After any other error, a previous gate's tcx programs would be missed.
            Err(error) if is_errno(&error, Errno::INVAL) => Ok(Self::Clsact(handle)),
            Err(error) => Err(error),
        }
    }

    /// The IDs of all programs on the hook, in execution order. `None` for clsact, which has no such single query.
    pub(crate) fn program_ids(self, interface: &Link, direction: Direction) -> io::Result<Option<Vec<u32>>> {
        match self {
            Self::Tcx => syscall::query_program_ids(interface.index, tcx_hook(direction)).map(Some),
            Self::Clsact(_) => Ok(None),
        }
    }

    /// Our programs on the hook, in execution order.
    pub(crate) fn find_own_programs(
        self,
        route: &mut Socket,
        interface: &Link,
        direction: Direction,
        name: &str,
    ) -> io::Result<Vec<AttachedProgram>> {
        let ids = match self {
            Self::Tcx => syscall::query_program_ids(interface.index, tcx_hook(direction))?,
            Self::Clsact(handle) => list_filters(route, interface.index, direction)?
                .into_iter()
                .filter_map(|filter| (filter.handle == handle).then_some(filter.program).flatten())
                .collect(),
        };
        let (mut ours, mut is_first) = (Vec::new(), true);
        for id in ids {
            // `None` means that the program was unloaded in the meantime.
            let Some(program) = syscall::open_program(id)? else { continue };
            if program.name == name {
                ours.push(AttachedProgram { program, is_first });
                is_first = false;
            } else {
                is_first &= program.name.starts_with(NAME_PREFIX);
            }
        }
        Ok(ours)
    }

    /// Attaches `program` in the first position, or atomically in place of our older program `replaced`.
    pub(crate) fn attach(
        self,
        route: &mut Socket,
        interface: &Link,
        direction: Direction,
        program: &Program,
        replaced: Option<&Program>,
    ) -> io::Result<()> {
        match self {
            Self::Tcx => {
                let position = replaced
                    .map_or(AttachPosition::First, |old| AttachPosition::Replace(old.descriptor.as_fd()));
                syscall::attach(interface.index, tcx_hook(direction), program.descriptor.as_fd(), position)
            }
            Self::Clsact(handle) => {
                ensure_clsact(route, interface, direction)?;
                let options = AttributeList::default()
                    .with_bytes(TCA_BPF_FD, &program.descriptor.as_raw_fd().to_ne_bytes())
                    .with_string(TCA_BPF_NAME, &program.name)
                    .with_bytes(TCA_BPF_FLAGS, &TCA_BPF_FLAG_ACT_DIRECT.to_ne_bytes());
                // Without NLM_F_EXCL, the kernel replaces the old filter atomically.
                let flags = if replaced.is_some() { NLM_F_CREATE } else { NLM_F_CREATE | NLM_F_EXCL };
                let message = Message::new(
                    RTM_NEWTFILTER,
                    flags,
                    &own_filter_tcmsg(interface.index, direction, handle),
                );
                route.request(&message.with_string(TCA_KIND, "bpf").with_nested(TCA_OPTIONS, &options))
            }
        }
    }

    /// Detaches our program.
    pub(crate) fn detach(
        self,
        route: &mut Socket,
        interface: &Link,
        direction: Direction,
        program: &Program,
    ) -> io::Result<()> {
        match self {
            Self::Tcx => syscall::detach(interface.index, tcx_hook(direction), program.descriptor.as_fd()),
            Self::Clsact(handle) => {
                let filter = own_filter_tcmsg(interface.index, direction, handle);
                route.request(&Message::new(RTM_DELTFILTER, 0, &filter).with_string(TCA_KIND, "bpf"))?;
                remove_clsact_if_empty(route, interface.index)
            }
        }
    }
}

struct Filter {
    handle: u32,
    program: Option<u32>,
}

fn list_filters(route: &mut Socket, index: u32, direction: Direction) -> io::Result<Vec<Filter>> {
    let request = Message::new(RTM_GETTFILTER, 0, &encode_tcmsg(index, 0, filter_parent(direction), 0));
    let replies = match route.dump(&request) {
        // The interface has no such qdisc.
        Err(error) if is_errno(&error, Errno::INVAL) || is_errno(&error, Errno::NOENT) => {
            return Ok(Vec::new());
        }
        other => other?,
    };
    let filter = |handle, reply: &netlink::Reply| {
        let (mut program, mut is_bpf) = (None, false);
        for (kind, value) in reply.attributes(20) {
            match kind {
                TCA_KIND => is_bpf = read_string(value) == "bpf",
                TCA_OPTIONS => {
                    let id = attributes(value).find(|(kind, _)| *kind == TCA_BPF_ID);
                    program = id.and_then(|(_, value)| read_u32(value, 0));
                }
                _ => {}
            }
        }
        Filter { handle, program: program.filter(|_| is_bpf) }
    };
    let filters = replies.iter().filter(|reply| reply.kind == RTM_NEWTFILTER);
    // The first message for each classifier describes the classifier itself and has handle 0.
    Ok(filters
        .filter_map(|reply| Some(filter(read_u32(&reply.body, 8).filter(|handle| *handle != 0)?, reply)))
        .collect())
}

fn ensure_clsact(route: &mut Socket, interface: &Link, direction: Direction) -> io::Result<()> {
    let body = encode_tcmsg(interface.index, CLSACT_HANDLE, TC_H_CLSACT, 0);
    match route.request(
        &Message::new(RTM_NEWQDISC, NLM_F_CREATE | NLM_F_EXCL, &body).with_string(TCA_KIND, "clsact"),
    ) {
        Err(error) if !is_errno(&error, Errno::EXIST) => Err(error),
        Err(_) if direction == Direction::Egress && has_plain_ingress(route, interface.index)? => {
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
fn has_plain_ingress(route: &mut Socket, index: u32) -> io::Result<bool> {
    let all = route.dump(&Message::new(RTM_GETQDISC, 0, &encode_tcmsg(index, 0, 0, 0)))?;
    Ok(all.iter().any(|reply| {
        let is_clsact_parent =
            read_u32(&reply.body, 4) == Some(index) && read_u32(&reply.body, 12) == Some(TC_H_CLSACT);
        is_clsact_parent
            && reply.attributes(20).any(|(kind, value)| kind == TCA_KIND && read_string(value) == "ingress")
    }))
}

/// Removes the qdisc if it has no filters. Its creator is unknown after a restart, but an empty qdisc has no effect.
fn remove_clsact_if_empty(route: &mut Socket, index: u32) -> io::Result<()> {
    for direction in Direction::BOTH {
        if !list_filters(route, index, direction)?.is_empty() {
            return Ok(());
        }
    }
    let body = encode_tcmsg(index, CLSACT_HANDLE, TC_H_CLSACT, 0);
    match route.request(&Message::new(RTM_DELQDISC, 0, &body).with_string(TCA_KIND, "clsact")) {
        Err(error) if !is_errno(&error, Errno::NOENT) && !is_errno(&error, Errno::INVAL) => Err(error),
        _ => Ok(()),
    }
}

/// The `struct tcmsg` of our filter: priority 1, protocol `ETH_P_ALL` (3, in network byte order).
fn own_filter_tcmsg(index: u32, direction: Direction, handle: u32) -> [u8; 20] {
    encode_tcmsg(index, handle, filter_parent(direction), (1 << 16) | u32::from(3_u16.to_be()))
}

/// Encodes `struct tcmsg`, the header of every traffic control message.
fn encode_tcmsg(index: u32, handle: u32, parent: u32, info: u32) -> [u8; 20] {
    let mut bytes = [0; 20];
    for (at, value) in [(4, index), (8, handle), (12, parent), (16, info)] {
        bytes[at..at + 4].copy_from_slice(&value.to_ne_bytes());
    }
    bytes
}
