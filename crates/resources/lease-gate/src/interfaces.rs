//! Subscribes to notifications about changes of interfaces and addresses.

use netlink::Subscription;
use netlink::route::{RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR, RTMGRP_LINK, RTMGRP_TC};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// A subscription to changes of interfaces and of traffic control.
///
/// The descriptor becomes readable after a change. Wait for it (`tokio::io::unix::AsyncFd`), call
/// [`NetlinkWatch::drain`], and rescan the interfaces ([`crate::InterfaceScanner`]). The contents of the notifications
/// are not used, so lost notifications are harmless.
#[derive(Debug)]
pub struct NetlinkWatch(Subscription);

impl NetlinkWatch {
    /// Subscribes to interface and traffic control changes in the network namespace of the calling thread.
    pub fn open() -> io::Result<Self> {
        // Traffic control notifications reveal the removal of the gate's filter.
        Subscription::open(RTMGRP_LINK | RTMGRP_TC).map(Self)
    }

    /// Subscribes to address changes instead (see [`crate::list_addresses`]).
    pub fn open_for_addresses() -> io::Result<Self> {
        Subscription::open(RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR).map(Self)
    }

    /// Discards all pending notifications, and returns whether there were any.
    ///
    /// # Errors
    /// If the socket fails. An overflow (`ENOBUFS`) is not an error; it counts as a notification.
    pub fn drain(&self) -> io::Result<bool> {
        self.0.drain()
    }
}

impl AsFd for NetlinkWatch {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl From<NetlinkWatch> for OwnedFd {
    fn from(watch: NetlinkWatch) -> Self {
        watch.0.into()
    }
}
