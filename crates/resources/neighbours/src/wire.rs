//! Sends and receives raw frames on an interface.
//!
//! A packet socket is bound to a link-layer address. `getifaddrs` returns one for each interface, which avoids
//! constructing it with `unsafe`.

use crate::frames::{self, Mac};
use netlink::route::Link;
use nix::sys::socket::sockopt::BindToDevice;
use nix::sys::socket::{SockaddrStorage, setsockopt};
use rustix::net::{AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, eth, ipproto};
use std::io;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::os::fd::{AsRawFd as _, OwnedFd};
use tokio::net::unix::pipe::Receiver;

/// Sends frames over one interface.
pub struct FrameSender(OwnedFd);

impl FrameSender {
    pub fn open(link: &Link) -> io::Result<Self> {
        // A packet socket without a protocol receives nothing.
        Ok(Self(open_packet_socket(link, None)?))
    }

    pub fn send(&self, frame: &[u8]) -> io::Result<()> {
        rustix::net::send(&self.0, frame, SendFlags::empty())?;
        Ok(())
    }
}

/// The packets that a [`Listener`] receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    /// Whole frames.
    Arp,
    /// Messages without an IP header. A packet socket would receive all IPv6 traffic of the interface.
    Icmpv6,
    /// The frames of [`frames::build_broadcast`].
    Broadcasts,
}

impl Traffic {
    /// The protocol that resolves the address.
    pub fn resolution_of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::Arp } else { Self::Icmpv6 }
    }
}

/// Receives one kind of packets on one interface. The socket is wrapped as a pipe, which lets tokio poll any file
/// descriptor without `unsafe`.
pub struct Listener(Receiver);

impl Listener {
    pub fn open(link: &Link, traffic: Traffic) -> io::Result<Self> {
        let broadcasts = NonZeroU32::new(frames::BROADCAST_ETHERTYPE.to_be().into()).map(Protocol::from_raw);
        let socket = match traffic {
            Traffic::Arp => open_packet_socket(link, Some(eth::ARP))?,
            Traffic::Icmpv6 => open_icmpv6_socket(link)?,
            Traffic::Broadcasts => open_packet_socket(link, broadcasts)?,
        };
        // Discard packets that arrived before the socket was bound: they may be from another interface.
        while rustix::net::recv(&socket, &mut [0; 1][..], RecvFlags::empty()).is_ok() {}
        Receiver::from_owned_fd_unchecked(socket).map(Self)
    }

    /// Waits for the next packet, which is truncated to the buffer.
    pub async fn receive<'b>(&self, buffer: &'b mut [u8]) -> io::Result<&'b [u8]> {
        loop {
            self.0.readable().await?;
            match self.0.try_read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => return result.map(|length| &buffer[..length]),
            }
        }
    }
}

/// Receives the packets in which other hosts claim an address on one interface.
pub struct ConflictListener {
    listener: Listener,
    address: IpAddr,
}

impl ConflictListener {
    pub fn open(link: &Link, address: IpAddr) -> io::Result<Self> {
        Ok(Self { listener: Listener::open(link, Traffic::resolution_of(address))?, address })
    }

    /// Waits for the next claim, and returns its MAC address if it contains one.
    pub async fn next_claim(&self) -> io::Result<Option<Mac>> {
        let mut buffer = [0; 256];
        loop {
            let packet = self.listener.receive(&mut buffer).await?;
            let claim = match self.address {
                IpAddr::V4(address) => frames::arp_claim(packet, address).map(Some),
                IpAddr::V6(address) => frames::neighbour_claim(packet, address),
            };
            if let Some(mac) = claim {
                return Ok(mac);
            }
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
