//! Netlink sockets for querying and changing interfaces and addresses.
//!
//! The kernel handles a request within the system call that sends it, so requests do not block. Adding an address or
//! listing a thousand takes microseconds, on the calling thread.

use super::message::{self, InterfaceAddress, Link, Message};
use rustix::io::Errno;
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, sockopt};
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;
use tokio::net::unix::pipe::Receiver;

/// The multicast groups for changes of interfaces, IPv4 addresses and IPv6 addresses.
const NOTIFICATION_GROUPS: u32 = 0x1 | 0x10 | 0x100;

/// The kernel sends no datagram larger than this to a reader that uses a buffer of this size.
const BUFFER_BYTES: usize = 32 << 10;

/// An interrupted dump is attempted up to this many times and then accepted as it is, so that a process that changes
/// addresses continuously cannot block health checks.
const DUMP_ATTEMPTS_MAX: u32 = 5;

/// A netlink socket for requests.
pub(super) struct Netlink {
    socket: OwnedFd,
    sequence: u32,
}

impl Netlink {
    pub(super) fn open() -> io::Result<Self> {
        let socket = open_socket(SocketFlags::CLOEXEC, 0)?;
        // A safeguard: without a timeout, a missing response would block the monitor.
        sockopt::set_socket_timeout(&socket, sockopt::Timeout::Recv, Some(Duration::from_secs(1)))?;
        Ok(Self { socket, sequence: 0 })
    }

    pub(super) fn links(&mut self) -> io::Result<Vec<Link>> {
        let all = self.dump(message::dump_links_request)?.into_iter();
        Ok(all
            .filter_map(|message| if let Message::Link(link) = message { Some(link) } else { None })
            .collect())
    }

    /// Lists all addresses in the family of `like`.
    pub(super) fn addresses(&mut self, like: IpAddr) -> io::Result<Vec<InterfaceAddress>> {
        let all = self.dump(|sequence| message::dump_addresses_request(sequence, like))?.into_iter();
        Ok(all
            .filter_map(
                |message| if let Message::Address(assigned) = message { Some(assigned) } else { None },
            )
            .collect())
    }

    /// Adds an address. Succeeds if it already exists. For `has_route`, see [`message::add_address_request`].
    pub(super) fn add(&mut self, assigned: &InterfaceAddress, has_route: bool) -> io::Result<()> {
        match self.send_request(|sequence| message::add_address_request(sequence, assigned, has_route)) {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::EXIST) => Ok(()),
            other => other.map(drop),
        }
    }

    /// Removes an address. Succeeds if the address or its interface no longer exists.
    pub(super) fn remove(&mut self, assigned: &InterfaceAddress) -> io::Result<()> {
        match self.send_request(|sequence| message::remove_address_request(sequence, assigned)) {
            Err(error)
                if matches!(Errno::from_io_error(&error), Some(Errno::ADDRNOTAVAIL | Errno::NODEV)) =>
            {
                Ok(())
            }
            other => other.map(drop),
        }
    }

    fn dump(&mut self, request: impl Fn(u32) -> Vec<u8>) -> io::Result<Vec<Message>> {
        let mut last = self.send_request(&request)?;
        for _ in 1..DUMP_ATTEMPTS_MAX {
            if !last.interrupted {
                break;
            }
            last = self.send_request(&request)?;
        }
        Ok(last.messages)
    }

    fn send_request(&mut self, request: impl Fn(u32) -> Vec<u8>) -> io::Result<Response> {
        self.sequence = self.sequence.wrapping_add(1);
        rustix::net::send(&self.socket, &request(self.sequence), SendFlags::empty())?;
        let mut response = Response { messages: Vec::new(), interrupted: false };
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let (count, _) = rustix::net::recv(&self.socket, buffer.as_mut_slice(), RecvFlags::empty())?;
            for received in message::parse_datagram(&buffer[..count]) {
                if received.sequence != self.sequence {
                    continue;
                }
                response.interrupted |= received.interrupted;
                match received.message {
                    Message::End(0) => return Ok(response),
                    Message::End(error) => return Err(io::Error::from_raw_os_error(error)),
                    message => response.messages.push(message),
                }
            }
        }
    }
}

struct Response {
    messages: Vec<Message>,
    interrupted: bool,
}

/// A netlink socket for notifications. It is wrapped as a pipe, which lets tokio poll any file descriptor without
/// `unsafe`.
pub(super) struct Notifications(Receiver);

impl Notifications {
    pub(super) fn open() -> io::Result<Self> {
        let socket = open_socket(SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, NOTIFICATION_GROUPS)?;
        Ok(Self(Receiver::from_owned_fd_unchecked(socket)?))
    }

    /// Waits for the next notifications. Returns `None` if some were lost.
    pub(super) async fn next(&self) -> io::Result<Option<Vec<Message>>> {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            self.0.readable().await?;
            match self.0.try_read(&mut buffer) {
                Ok(count) => {
                    let all = message::parse_datagram(&buffer[..count]).into_iter();
                    return Ok(Some(all.map(|received| received.message).collect()));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if Errno::from_io_error(&error) == Some(Errno::NOBUFS) => return Ok(None),
                Err(error) => return Err(error),
            }
        }
    }
}

fn open_socket(flags: SocketFlags, groups: u32) -> io::Result<OwnedFd> {
    // NETLINK_ROUTE is protocol 0, which rustix represents as `None`.
    let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, None)?;
    rustix::net::bind(&socket, &SocketAddrNetlink::new(0, groups))?;
    Ok(socket)
}
