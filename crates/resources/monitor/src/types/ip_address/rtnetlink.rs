//! Netlink sockets for querying and changing interfaces and addresses.
//!
//! Requests run on the calling thread. Adding an address or listing a thousand takes microseconds, unless another
//! process holds the kernel's RTNL lock.

use super::message::{self, InterfaceAddress, Notification};
use netlink::route::{self, Link, RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR, RTMGRP_LINK};
use netlink::{Protocol, RECEIVE_BUFFER_BYTES, Socket, Subscription};
use rustix::io::Errno;
use std::io;
use std::net::IpAddr;
use tokio::net::unix::pipe::Receiver;

/// A netlink socket for requests.
pub(super) struct RouteSocket(Socket);

impl RouteSocket {
    pub(super) fn open() -> io::Result<Self> {
        Socket::open(Protocol::Route).map(Self)
    }

    pub(super) fn links(&mut self) -> io::Result<Vec<Link>> {
        route::list_links(&mut self.0)
    }

    /// The present state of one interface.
    pub(super) fn link(&mut self, index: u32) -> io::Result<Link> {
        Ok(self.links()?.into_iter().find(|link| link.index == index).ok_or(Errno::NODEV)?)
    }

    /// Lists all addresses in the family of `family_of`.
    pub(super) fn addresses(&mut self, family_of: IpAddr) -> io::Result<Vec<InterfaceAddress>> {
        let replies = route::dump_addresses(&mut self.0, Some(family_of))?;
        Ok(replies.iter().filter_map(InterfaceAddress::parse).collect())
    }

    /// Sends a request. The errors in `tolerated` mean that it had nothing to change.
    pub(super) fn request(&mut self, message: &netlink::Message, tolerated: &[Errno]) -> io::Result<()> {
        match self.0.request(message) {
            Err(error) if Errno::from_io_error(&error).is_some_and(|errno| tolerated.contains(&errno)) => {
                Ok(())
            }
            other => other,
        }
    }

    /// Sends a request for one object, and returns the responses.
    pub(super) fn query(&mut self, message: &netlink::Message) -> io::Result<Vec<netlink::Reply>> {
        self.0.query(message)
    }

    /// Adds an address. Succeeds if it already exists. For `has_route`, see [`message::add_address_request`].
    pub(super) fn add(&mut self, assigned: &InterfaceAddress, has_route: bool) -> io::Result<()> {
        self.request(&message::add_address_request(assigned, has_route), &[Errno::EXIST])
    }

    /// Removes an address. Succeeds if the address or its interface no longer exists.
    pub(super) fn remove(&mut self, assigned: &InterfaceAddress) -> io::Result<()> {
        self.request(&message::remove_address_request(assigned), &[Errno::ADDRNOTAVAIL, Errno::NODEV])
    }
}

/// A netlink socket for notifications. It is wrapped as a pipe, which lets tokio poll any file descriptor without
/// `unsafe`.
pub(super) struct Notifications(Receiver);

impl Notifications {
    pub(super) fn open() -> io::Result<Self> {
        let subscription = Subscription::open(RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR)?;
        Ok(Self(Receiver::from_owned_fd_unchecked(subscription.into())?))
    }

    /// Waits for the next notifications. Returns `None` if some were lost.
    pub(super) async fn next(&self) -> io::Result<Option<Vec<Notification>>> {
        let mut buffer = vec![0; RECEIVE_BUFFER_BYTES];
        loop {
            self.0.readable().await?;
            match self.0.try_read(&mut buffer) {
                Ok(count) => {
                    let replies = netlink::parse_notifications(&buffer[..count]);
                    return Ok(Some(replies.iter().filter_map(Notification::parse).collect()));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if Errno::from_io_error(&error) == Some(Errno::NOBUFS) => return Ok(None),
                Err(error) => return Err(error),
            }
        }
    }
}
