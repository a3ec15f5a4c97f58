//! Lists the interfaces of the network namespace, and subscribes to notifications about changes.

use crate::netlink::{Message, Netlink, Reply, open_socket, read_string, read_u16, read_u32};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SocketFlags};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

const RTM_GETLINK: u16 = 18;
const RTM_NEWLINK: u16 = 16;
const IFF_UP: u32 = 0x1;

/// `RTMGRP_LINK | RTMGRP_TC`. Traffic control notifications reveal the removal of the gate's filter.
const LINK_GROUPS: u32 = 0x1 | 0x8;

/// `RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR`.
const ADDRESS_GROUPS: u32 = 0x10 | 0x100;

/// A network interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Interface {
    pub(crate) index: u32,
    pub(crate) name: String,
    /// The link type (`ARPHRD_*`), which determines the framing of packets.
    pub(crate) link_type: u16,
    pub(crate) is_up: bool,
}

/// Lists all interfaces.
pub(crate) fn list(route: &mut Netlink) -> io::Result<Vec<Interface>> {
    let replies = route.dump(&Message::new(RTM_GETLINK, 0, &[0; 16]))?;
    Ok(replies.iter().filter_map(parse_interface).collect())
}

/// Parses an `RTM_NEWLINK` message: a 16-byte `struct ifinfomsg`, followed by attributes (3 is `IFLA_IFNAME`).
fn parse_interface(reply: &Reply) -> Option<Interface> {
    if reply.kind != RTM_NEWLINK {
        return None;
    }
    let (kind, index) = (read_u16(&reply.body, 2)?, read_u32(&reply.body, 4)?);
    let is_up = read_u32(&reply.body, 8)? & IFF_UP != 0;
    let name = reply.attributes(16).find_map(|(kind, value)| (kind == 3).then(|| read_string(value)))?;
    Some(Interface { index, name, link_type: kind, is_up })
}

/// A subscription to changes of interfaces and of traffic control.
///
/// The descriptor becomes readable after a change. Wait for it (`tokio::io::unix::AsyncFd`), call
/// [`NetlinkWatch::drain`], and rescan the interfaces ([`crate::InterfaceScanner`]). The contents of the notifications
/// are not used, so lost notifications are harmless.
#[derive(Debug)]
pub struct NetlinkWatch(OwnedFd);

impl NetlinkWatch {
    /// Subscribes to interface and traffic control changes in the network namespace of the calling thread.
    ///
    /// # Errors
    /// If the netlink socket cannot be opened.
    pub fn open() -> io::Result<Self> {
        open_socket(None, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, LINK_GROUPS).map(Self)
    }

    /// Subscribes to address changes instead (see [`crate::list_addresses`]).
    ///
    /// # Errors
    /// If the netlink socket cannot be opened.
    pub fn open_for_addresses() -> io::Result<Self> {
        open_socket(None, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, ADDRESS_GROUPS).map(Self)
    }

    /// Discards all pending notifications, and returns whether there were any.
    ///
    /// # Errors
    /// If the socket fails. An overflow (`ENOBUFS`) is not an error; it counts as a notification.
    pub fn drain(&self) -> io::Result<bool> {
        let mut any = false;
        loop {
            match rustix::net::recv(&self.0, &mut [0; 1][..], RecvFlags::empty()) {
                Ok(_) | Err(Errno::NOBUFS) => any = true,
                Err(Errno::AGAIN) => return Ok(any),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

impl AsFd for NetlinkWatch {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl From<NetlinkWatch> for OwnedFd {
    fn from(watch: NetlinkWatch) -> Self {
        watch.0
    }
}
