//! Passes the TCP connection requests that arrive while no node has the address to its next owner.
//!
//! Until that node announces the address, clients send their SYN to the former owner, which drops it. They would repeat it
//! only after a second. The former owner therefore holds these packets, and sends them on when it sees the announcement.
//!
//! That is done only for ports that were already listening when the address was added. A service that starts after its
//! address would refuse a request that a retransmission gets through.

use super::rtnetlink::RouteSocket;
use neighbours::frames::{self, Mac};
use neighbours::wire::FrameSender;
use netlink::route::Link;
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use std::collections::{BTreeSet, VecDeque};
use std::io::{self, BufRead as _, Read as _};
use std::net::IpAddr;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// How long the announcement is awaited.
const RELAY_TIMEOUT: Duration = Duration::from_secs(5);
/// The latest requests are kept.
const REQUESTS_MAX: usize = 1_024;
/// A longer SYN carries data, and is not relayed.
const FRAME_BYTES_MAX: u32 = 128;
/// Each relay has a thread. Further addresses move without one.
static RELAY_PERMITS: Semaphore = Semaphore::const_new(16);

const ETHERNET_BYTES: usize = 14;
const TCP: u8 = 6;
const ICMPV6: u8 = 58;
/// The TCP flags FIN, SYN, RST and ACK, and SYN alone.
const FLAG_MASK: u8 = 0x17;
const SYN: u8 = 0x02;

/// The ports that were listening when an address was added. They are read in the background.
pub(super) struct EarlyPorts(Option<JoinHandle<BTreeSet<u16>>>);

impl EarlyPorts {
    pub(super) fn read() -> Self {
        // Without the thread, no request is relayed.
        Self(RELAY_PERMITS.try_acquire().ok().and_then(|permit| {
            let read = move || {
                let _permit = permit;
                listening_ports()
            };
            std::thread::Builder::new().name("relay".to_owned()).spawn(read).ok()
        }))
    }

    /// Blocks until the ports are read.
    fn wait(self) -> BTreeSet<u16> {
        self.0.and_then(|reader| reader.join().ok()).unwrap_or_default()
    }
}

/// Starts the relay. Call it before the address is removed. It is an optimization, so a failure is only logged.
pub(super) fn start_relay(link: &Link, address: IpAddr, ports: EarlyPorts) {
    let (Some(own), Ok(permit)) = (link.mac.map(Mac), RELAY_PERMITS.try_acquire()) else { return };
    let link = link.clone();
    let started = open_socket().and_then(|socket| {
        // Closing a packet socket blocks for milliseconds.
        std::thread::Builder::new().name("relay".to_owned()).spawn(move || {
            if let Err(error) = relay_requests(&socket, &link, own, address, &ports.wait()) {
                tracing::debug!(%address, %error, "no connection requests were relayed");
            }
            drop(permit);
        })
    });
    if let Err(error) = started {
        tracing::debug!(%address, %error, "cannot relay connection requests");
    }
}

/// Opens a socket for the ARP, ICMPv6 and SYN packets of all interfaces. Binding it to one would block.
fn open_socket() -> io::Result<Socket> {
    const ALL_PROTOCOLS: u16 = 3;
    let load_half = |offset| SockFilter::new(0x28, 0, 0, offset);
    let load_byte = |offset| SockFilter::new(0x30, 0, 0, offset);
    let skip_if_equal = |value: u32, then, otherwise| SockFilter::new(0x15, then, otherwise, value);
    let filter = [
        load_half(12),
        skip_if_equal(0x0806, 13, 0),
        skip_if_equal(0x0800, 0, 4),
        load_byte(23),
        skip_if_equal(TCP.into(), 0, 11),
        // X = the length of the IPv4 header.
        SockFilter::new(0xb1, 0, 0, 14),
        SockFilter::new(0x05, 0, 0, 5),
        skip_if_equal(0x86dd, 0, 8),
        load_byte(20),
        skip_if_equal(ICMPV6.into(), 5, 0),
        skip_if_equal(TCP.into(), 0, 5),
        // X = the length of the IPv6 header.
        SockFilter::new(0x01, 0, 0, 40),
        // The TCP flags.
        SockFilter::new(0x50, 0, 0, 27),
        SockFilter::new(0x54, 0, 0, FLAG_MASK.into()),
        skip_if_equal(SYN.into(), 0, 1),
        SockFilter::new(0x06, 0, 0, FRAME_BYTES_MAX),
        SockFilter::new(0x06, 0, 0, 0),
    ];
    let protocol = Protocol::from(i32::from(ALL_PROTOCOLS.to_be()));
    let socket = Socket::new(Domain::PACKET, Type::RAW, Some(protocol))?;
    socket.attach_filter(&filter)?;
    Ok(socket)
}

fn relay_requests(
    mut socket: &Socket,
    link: &Link,
    own: Mac,
    address: IpAddr,
    ports: &BTreeSet<u16>,
) -> io::Result<()> {
    let deadline = Instant::now() + RELAY_TIMEOUT;
    let (mut requests, mut buffer) = (VecDeque::new(), [0; FRAME_BYTES_MAX as usize]);
    let owner = loop {
        let remaining = deadline.checked_duration_since(Instant::now()).ok_or(io::ErrorKind::TimedOut)?;
        socket.set_read_timeout(Some(remaining.max(Duration::from_millis(1))))?;
        let length = socket.read(&mut buffer)?;
        if let Some(owner) = find_announcer(&buffer[..length], address) {
            break owner;
        }
        if let Some(request) = parse_request(&buffer[..length], own, address) {
            requests.push_front(request);
            requests.truncate(REQUESTS_MAX);
        }
    };
    requests.retain(|(port, _)| ports.contains(port));
    if owner == own || requests.is_empty() {
        return Ok(());
    }
    // A former MAC address may belong to another interface by now, and switches learn from the source of a frame.
    let link = RouteSocket::open()?.link(link.index)?;
    let (sender, source) = (FrameSender::open(&link)?, link.mac.unwrap_or(own.0));
    requests.iter().rev().try_for_each(|(_, frame)| sender.send(&[&owner.0, &source, &frame[12..]].concat()))
}

/// The kernel lists the listening sockets first.
fn listening_ports() -> BTreeSet<u16> {
    let port_of = |line: String| match line.split_whitespace().take(4).collect::<Vec<_>>()[..] {
        [_, local, _, "0A"] => u16::from_str_radix(local.rsplit_once(':')?.1, 16).ok(),
        _ => None,
    };
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().flat_map(std::fs::File::open);
    tables
        .flat_map(|table| io::BufReader::new(table).lines().skip(1).map_while(|line| port_of(line.ok()?)))
        .collect()
}

/// The host that announces `address` in this frame.
fn find_announcer(frame: &[u8], address: IpAddr) -> Option<Mac> {
    match address {
        // A probe has no sender address.
        IpAddr::V4(address) => {
            frames::arp_claim(frame, address).filter(|_| frame.get(28..32) != Some(&[0; 4]))
        }
        IpAddr::V6(_) if frame.get(12..14)? != [0x86, 0xdd] || frame.get(20) != Some(&ICMPV6) => None,
        IpAddr::V6(address) => frames::neighbour_claim(frame.get(54..)?, address)?,
    }
}

/// If `frame` is a SYN for `address` that was sent to `own`, returns its port, and the frame with a complete checksum.
/// A virtual interface delivers packets whose checksum was left to the hardware.
fn parse_request(frame: &[u8], own: Mac, address: IpAddr) -> Option<(u16, Vec<u8>)> {
    let (ethernet, ip) = frame.split_at_checked(ETHERNET_BYTES)?;
    let number_at =
        |bytes: &[u8], at: usize| Some(u16::from_be_bytes(bytes.get(at..at + 2)?.try_into().ok()?));
    let (addresses, start, end) = match (address, number_at(ethernet, 12)?) {
        (IpAddr::V4(to), 0x0800)
            if ip.get(16..20)? == to.octets() && ip[9] == TCP && number_at(ip, 6)? & 0x3fff == 0 =>
        {
            (&ip[12..20], usize::from(ip[0] & 0xf) * 4, usize::from(number_at(ip, 2)?))
        }
        (IpAddr::V6(to), 0x86dd) if ip.get(24..40)? == to.octets() && ip[6] == TCP => {
            (&ip[8..40], 40, 40 + usize::from(number_at(ip, 4)?))
        }
        _ => return None,
    };
    let mut tcp = ip.get(start..end)?.to_vec();
    let is_bare = tcp.len() >= 20 && usize::from(tcp[12] >> 4) * 4 == tcp.len();
    if !is_bare || tcp[13] & FLAG_MASK != SYN || ethernet[..6] != own.0 {
        return None;
    }
    tcp[16..18].fill(0);
    let sum = frames::checksum(&[addresses, &[0, TCP], &u16::try_from(tcp.len()).ok()?.to_be_bytes(), &tcp]);
    tcp[16..18].copy_from_slice(&sum);
    Some((number_at(&tcp, 2)?, [ethernet, &ip[..start], &tcp].concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Mac = Mac([2, 0, 0, 0, 0, 1]);

    /// A SYN from 10.0.0.9 to port 5432 of 10.0.0.100, without a checksum.
    fn request() -> Vec<u8> {
        let ip = [0x45, 0, 0, 40, 0, 0, 0x40, 0, 64, TCP, 0, 0, 10, 0, 0, 9, 10, 0, 0, 100];
        let tcp = [0x80, 0, 0x15, 0x38, 0, 0, 0, 1, 0, 0, 0, 0, 0x50, SYN, 0xff, 0xff, 0, 0, 0, 0];
        [&OWN.0[..], &[2, 0, 0, 0, 0, 9, 8, 0], &ip, &tcp].concat()
    }

    #[test]
    fn only_a_whole_syn_for_the_address_is_held() {
        let parse = |frame: &[u8]| parse_request(frame, OWN, [10, 0, 0, 100].into());
        let (port, frame) = parse(&request()).unwrap();
        assert_eq!((port, &frame[50..52]), (5432, &[0x06, 0x3d][..]));
        // The MAC address, header length, length, fragment offset, protocol, address, data offset and flags.
        for (at, value) in
            [(5, 2), (14, 0x4f), (17, 41), (21, 1), (23, 17), (33, 101), (46, 0x60), (47, 0x12)]
        {
            let mut other = request();
            other[at] = value;
            assert_eq!(parse(&other), None, "byte {at}");
        }
        assert!((0..request().len()).all(|length| parse(&request()[..length]).is_none()));
    }

    #[test]
    fn announcement_names_the_next_owner_and_a_probe_does_not() {
        for address in ["10.0.0.100", "fd00::100"].map(|text| text.parse().unwrap()) {
            assert_eq!(find_announcer(&frames::build_announcements(OWN, address)[0], address), Some(OWN));
            assert_eq!(find_announcer(&frames::build_probe(OWN, address), address), None);
        }
    }
}
