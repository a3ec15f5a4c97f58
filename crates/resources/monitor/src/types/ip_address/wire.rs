//! Sends and receives raw frames on an interface.
//!
//! A packet socket is bound to a link-layer address. `getifaddrs` returns one for each interface, which avoids
//! constructing it with `unsafe`.

use super::frames::{self, Mac};
use netlink::route::Link;
use nix::sys::socket::sockopt::BindToDevice;
use nix::sys::socket::{SockaddrStorage, setsockopt};
use rustix::net::{AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, eth, ipproto};
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsRawFd as _, OwnedFd};
use tokio::net::unix::pipe::Receiver;

/// Sends frames over one interface.
pub(super) struct FrameSender(OwnedFd);

impl FrameSender {
    pub(super) fn open(link: &Link) -> io::Result<Self> {
        // A packet socket without a protocol receives nothing.
        Ok(Self(open_packet_socket(link, None)?))
    }

    pub(super) fn send(&self, frame: &[u8]) -> io::Result<()> {
        rustix::net::send(&self.0, frame, SendFlags::empty())?;
        Ok(())
    }
}

/// Receives the packets in which other hosts claim an address on one interface.
pub(super) struct ConflictListener {
    /// Wrapped as a pipe, which lets tokio poll any file descriptor without `unsafe`.
    socket: Receiver,
    address: IpAddr,
}

impl ConflictListener {
    pub(super) fn open(link: &Link, address: IpAddr) -> io::Result<Self> {
        let socket = match address {
            IpAddr::V4(_) => open_packet_socket(link, Some(eth::ARP))?,
            // A packet socket would receive all IPv6 traffic of the interface.
            IpAddr::V6(_) => open_icmpv6_socket(link)?,
        };
        // Discard packets that arrived before the socket was bound: they may be from another interface.
        while rustix::net::recv(&socket, &mut [0; 1][..], RecvFlags::empty()).is_ok() {}
        Ok(Self { socket: Receiver::from_owned_fd_unchecked(socket)?, address })
    }

    /// Waits for the next claim, and returns its MAC address if it contains one.
    pub(super) async fn next_claim(&self) -> io::Result<Option<Mac>> {
        loop {
            self.socket.readable().await?;
            let Some(bytes) = self.try_recv()? else { continue };
            let claim = match self.address {
                IpAddr::V4(address) => frames::arp_claim(&bytes, address).map(Some),
                IpAddr::V6(address) => frames::neighbour_claim(&bytes, address),
            };
            if let Some(mac) = claim {
                return Ok(mac);
            }
        }
    }

    /// Reads one packet without blocking. Returns `None` if there is none.
    fn try_recv(&self) -> io::Result<Option<Vec<u8>>> {
        let mut buffer = vec![0; 256];
        match self.socket.try_read(&mut buffer) {
            Ok(count) => {
                buffer.truncate(count);
                Ok(Some(buffer))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Opens a raw ICMPv6 socket that receives only from `link`. An advertisement on another link is not a conflict.
fn open_icmpv6_socket(link: &Link) -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket =
        rustix::net::socket_with(AddressFamily::INET6, SocketType::RAW, flags, Some(ipproto::ICMPV6))?;
    // The interface may have been renamed since `link` was read.
    let name = rustix::net::netdevice::index_to_name(&socket, link.index)?;
    setsockopt(&socket, BindToDevice, &name.into())?;
    Ok(socket)
}

fn open_packet_socket(link: &Link, protocol: Option<Protocol>) -> io::Result<OwnedFd> {
    let all = nix::ifaddrs::getifaddrs()?;
    let addresses = all.filter_map(|found| found.address);
    let of_link = |address: &SockaddrStorage| {
        address.as_link_addr().is_some_and(|found| u32::try_from(found.ifindex()) == Ok(link.index))
    };
    let gone = || io::Error::other(format!("interface {} no longer exists", link.name));
    let address = addresses.into_iter().find(of_link).ok_or_else(gone)?;
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::PACKET, SocketType::RAW, flags, protocol)?;
    // The address specifies no protocol, so the socket keeps its own.
    nix::sys::socket::bind(socket.as_raw_fd(), &address)?;
    Ok(socket)
}
