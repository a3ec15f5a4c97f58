//! A netlink socket for requests, dumps and batches.

use crate::message::Message;
use crate::reply::{Received, Reply, parse_datagram};
use rustix::io::Errno;
use rustix::net::netlink::{NETFILTER, SOCK_DIAG, SocketAddrNetlink};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, sockopt};
use std::io;
use std::ops::RangeInclusive;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

const NLM_F_ACK: u16 = 0x4;
const NLM_F_DUMP: u16 = 0x300;

/// Size of a receive buffer. The kernel sends no larger datagram to a reader with a buffer of this size.
pub const RECEIVE_BUFFER_BYTES: usize = 32 << 10;

/// Timeout of each receive call. Without it, a missing response would block the caller forever.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of attempts of an interrupted dump. The last result is used even if it was interrupted, so that a
/// process that makes continuous changes cannot block the caller.
const DUMP_ATTEMPTS_MAX: u32 = 5;

/// The kernel subsystem that a socket is connected to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// `NETLINK_ROUTE`: interfaces, addresses and traffic control. A request may wait for the machine-wide RTNL lock,
    /// and no timeout limits that wait.
    Route,
    /// `NETLINK_NETFILTER`: nftables. Updates of set elements do not take the RTNL lock.
    Netfilter,
    /// `NETLINK_SOCK_DIAG`: listing and destroying sockets.
    SockDiag,
}

/// A netlink socket for one protocol. It stays in the network namespace of the thread that opened it.
///
/// A method fails with the error number that the kernel reports, or with `EAGAIN` if no response arrives for a second.
#[derive(Debug)]
pub struct Socket {
    descriptor: OwnedFd,
    /// The last sequence number that was used.
    sequence: u32,
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}

/// The messages that answer one request.
#[derive(Default)]
struct Response {
    replies: Vec<Reply>,
    is_interrupted: bool,
}

impl Socket {
    /// Opens a socket in the network namespace of the calling thread.
    pub fn open(protocol: Protocol) -> io::Result<Self> {
        Self::adopt(open_descriptor(protocol, SocketFlags::empty(), 0)?)
    }

    /// Wraps an open socket. Discards responses that a killed previous user left unread, because their sequence numbers
    /// would match those of the next requests.
    pub fn adopt(descriptor: OwnedFd) -> io::Result<Self> {
        while rustix::net::recv(&descriptor, &mut [0; 1][..], RecvFlags::DONTWAIT).is_ok() {}
        sockopt::set_socket_timeout(&descriptor, sockopt::Timeout::Recv, Some(RECEIVE_TIMEOUT))?;
        Ok(Self { descriptor, sequence: 0 })
    }

    /// Sends a request and waits for the acknowledgement or error.
    pub fn request(&mut self, message: &Message) -> io::Result<()> {
        self.query(message).map(drop)
    }

    /// Sends a request and returns the responses that precede the acknowledgement.
    pub fn query(&mut self, message: &Message) -> io::Result<Vec<Reply>> {
        Ok(self.send_and_receive(message, NLM_F_ACK)?.replies)
    }

    /// Sends a dump request and returns all responses. Repeats an interrupted dump a limited number of times.
    pub fn dump(&mut self, message: &Message) -> io::Result<Vec<Reply>> {
        let mut response = self.send_and_receive(message, NLM_F_DUMP)?;
        for _ in 1..DUMP_ATTEMPTS_MAX {
            if !response.is_interrupted {
                break;
            }
            response = self.send_and_receive(message, NLM_F_DUMP)?;
        }
        Ok(response.replies)
    }

    /// Sends `messages` in one datagram, between the two `delimiters`, and returns the first error. nftables applies
    /// such a batch atomically. An empty batch is not sent.
    pub fn send_batch(&mut self, delimiters: &(Message, Message), messages: &[Message]) -> io::Result<()> {
        if messages.is_empty() {
            return Ok(());
        }
        let (begin, end) = self.reserve_sequences(messages.len() + 2)?.into_inner();
        let last = end - 1;
        let mut bytes = delimiters.0.encode(begin, 0)?;
        for (message, sequence) in messages.iter().zip(begin + 1..end) {
            bytes.extend(message.encode(sequence, NLM_F_ACK)?);
        }
        bytes.extend(delimiters.1.encode(end, 0)?);
        rustix::net::send(&self.descriptor, &bytes, SendFlags::empty())?;
        let mut first_error = None;
        loop {
            for received in self.receive()? {
                let Some(errno) = received.reply.final_errno() else { continue };
                if !(begin..=last).contains(&received.sequence) {
                    continue;
                }
                if errno != 0 && first_error.is_none() {
                    first_error = Some(io::Error::from_raw_os_error(errno));
                }
                // Without the required privileges, the only response is an error for the begin message.
                if received.sequence == last || received.sequence == begin {
                    return first_error.map_or(Ok(()), Err);
                }
            }
        }
    }

    fn send_and_receive(&mut self, message: &Message, flags: u16) -> io::Result<Response> {
        let sequence = *self.reserve_sequences(1)?.start();
        rustix::net::send(&self.descriptor, &message.encode(sequence, flags)?, SendFlags::empty())?;
        let mut response = Response::default();
        loop {
            for received in self.receive()? {
                if received.sequence != sequence {
                    continue;
                }
                response.is_interrupted |= received.is_interrupted;
                match received.reply.final_errno() {
                    Some(0) => return Ok(response),
                    Some(errno) => return Err(io::Error::from_raw_os_error(errno)),
                    None => response.replies.push(received.reply),
                }
            }
        }
    }

    /// Reserves `count` consecutive sequence numbers. If they would wrap around, the whole range restarts at 1. Zero is
    /// never used, because it marks notifications.
    fn reserve_sequences(&mut self, count: usize) -> io::Result<RangeInclusive<u32>> {
        let count = u32::try_from(count).map_err(|_| Errno::MSGSIZE)?;
        self.sequence = self.sequence.checked_add(count).unwrap_or(count);
        Ok(self.sequence - count + 1..=self.sequence)
    }

    fn receive(&self) -> io::Result<Vec<Received>> {
        let mut buffer = vec![0; RECEIVE_BUFFER_BYTES];
        let (count, _) = rustix::net::recv(&self.descriptor, buffer.as_mut_slice(), RecvFlags::empty())?;
        Ok(parse_datagram(&buffer[..count]))
    }
}

/// Opens a close-on-exec socket that is subscribed to the multicast groups in the bit mask `groups`.
pub(crate) fn open_descriptor(protocol: Protocol, flags: SocketFlags, groups: u32) -> io::Result<OwnedFd> {
    let protocol = match protocol {
        // rustix represents protocol 0 as `None`.
        Protocol::Route => None,
        Protocol::Netfilter => Some(NETFILTER),
        Protocol::SockDiag => Some(SOCK_DIAG),
    };
    let flags = flags | SocketFlags::CLOEXEC;
    let descriptor = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?;
    rustix::net::bind(&descriptor, &SocketAddrNetlink::new(0, groups))?;
    Ok(descriptor)
}

#[cfg(test)]
mod tests;
