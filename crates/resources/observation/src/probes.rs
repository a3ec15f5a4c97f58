//! Sends half-open TCP probes. The kernel answers the server's SYN-ACK with a reset, so the server never sees a
//! connection, and cannot count an aborted one against this host.

use etherparse::{TcpHeader, TcpHeaderSlice};
use resource_api::probe::ProbeResult;
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use std::io::{self, Read as _};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

/// Each probe has two descriptors.
const CONCURRENT_PROBES_MAX: usize = 128;

/// A port is filtered if none of this many SYNs is answered.
const ATTEMPTS: usize = 3;
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(600);

const WINDOW_BYTES: u16 = 1_024;

/// Any number will do, because the port is reserved for one probe.
const SEQUENCE_NUMBER: u32 = 1;

/// The instructions of a classic BPF program (`linux/filter.h`).
const LOAD_IP_HEADER_LENGTH: u16 = 0xb1;
const LOAD_INDEX: u16 = 0x01;
const LOAD_HALFWORD_AT_INDEX: u16 = 0x48;
const JUMP_IF_EQUAL: u16 = 0x15;
const RETURN: u16 = 0x06;

/// The offset of the destination port in a TCP header.
const DESTINATION_PORT_OFFSET: u32 = 2;

/// Enough for an IP header and a TCP header with all options.
const HEADERS_BYTES: u16 = 120;

/// The outcome of one probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Probe {
    /// The address from which the routing table sends to the target.
    pub source: Option<IpAddr>,
    pub result: ProbeResult,
}

/// A probe that awaits its response.
struct PendingProbe {
    raw: Socket,
    /// Keeps other programs from the source port. It does not listen, so the kernel resets a SYN-ACK.
    _reservation: Socket,
    source: SocketAddr,
    target: SocketAddr,
}

/// Probes the targets, and returns the outcomes in their order. Takes up to 2 s for each 128 targets.
pub fn probe_all(targets: &[SocketAddr]) -> io::Result<Vec<Probe>> {
    let mut probes = vec![Probe { source: None, result: ProbeResult::NoRoute }; targets.len()];
    for (targets, probes) in
        targets.chunks(CONCURRENT_PROBES_MAX).zip(probes.chunks_mut(CONCURRENT_PROBES_MAX))
    {
        let mut pending = Vec::new();
        for (target, probe) in targets.iter().zip(probes) {
            if let Some(opened) = PendingProbe::open(*target)? {
                *probe = Probe { source: Some(opened.source.ip()), result: ProbeResult::Filtered };
                pending.push((opened, &mut probe.result));
            }
        }
        for _ in 0..ATTEMPTS {
            run_attempt(&mut pending)?;
        }
    }
    Ok(probes)
}

/// Sends one SYN to each target, and removes those that respond.
fn run_attempt(pending: &mut Vec<(PendingProbe, &mut ProbeResult)>) -> io::Result<()> {
    for (probe, _) in pending.iter() {
        probe.send_syn()?;
    }
    let end = Instant::now() + ATTEMPT_TIMEOUT;
    while let Some(left) = end.checked_duration_since(Instant::now()).filter(|_| !pending.is_empty()) {
        let mut readable = Vec::from_iter(pending.iter().map(|(it, _)| PollFd::new(&it.raw, PollFlags::IN)));
        match rustix::event::poll(&mut readable, Timespec::try_from(left).ok().as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        pending
            .retain_mut(|(probe, result)| probe.receive_response().map(|found| **result = found).is_none());
    }
    Ok(())
}

impl PendingProbe {
    /// Returns `None` if there is no route.
    fn open(target: SocketAddr) -> io::Result<Option<Self>> {
        let domain = Domain::for_address(target);
        let raw = Socket::new(domain, Type::RAW.nonblocking(), Some(Protocol::TCP))?;
        raw.attach_filter(&[SockFilter::new(RETURN, 0, 0, 0)])?;
        if let Err(error) = raw.connect(&SocketAddr::new(target.ip(), 0).into()) {
            // A route of the type `prohibit` gives EACCES, and one of the type `blackhole` EINVAL.
            let causes =
                [Errno::NETUNREACH, Errno::HOSTUNREACH, Errno::ACCESS, Errno::INVAL, Errno::ADDRNOTAVAIL];
            let has_no_route = Errno::from_io_error(&error).is_some_and(|errno| causes.contains(&errno));
            return if has_no_route { Ok(None) } else { Err(error) };
        }
        let local_address =
            |socket: &Socket| socket.local_addr()?.as_socket().ok_or(io::Error::from(Errno::AFNOSUPPORT));
        let reservation = Socket::new(domain, Type::STREAM, None)?;
        reservation.bind(&SocketAddr::new(local_address(&raw)?.ip(), 0).into())?;
        let source = local_address(&reservation)?;
        raw.attach_filter(&build_port_filter(source))?;
        Ok(Some(Self { raw, _reservation: reservation, source, target }))
    }

    fn send_syn(&self) -> io::Result<()> {
        let mut header =
            TcpHeader::new(self.source.port(), self.target.port(), SEQUENCE_NUMBER, WINDOW_BYTES);
        header.syn = true;
        let checksum = match (self.source.ip(), self.target.ip()) {
            (IpAddr::V4(from), IpAddr::V4(to)) => {
                header.calc_checksum_ipv4_raw(from.octets(), to.octets(), &[])
            }
            (IpAddr::V6(from), IpAddr::V6(to)) => {
                header.calc_checksum_ipv6_raw(from.octets(), to.octets(), &[])
            }
            _ => return Err(Errno::AFNOSUPPORT.into()),
        };
        header.checksum = checksum.map_err(io::Error::other)?;
        match self.raw.send(&header.to_bytes()) {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NOMEM) => Err(error),
            // The node's own firewall or an ICMP error makes the call fail. The probe then gets no response.
            _ => Ok(()),
        }
    }

    /// An ICMP error counts as no response. The socket also gets those of other connections to the same host.
    fn receive_response(&self) -> Option<ProbeResult> {
        let mut packet = [0; HEADERS_BYTES as usize];
        let length = (&self.raw).read(&mut packet).ok()?;
        // Only an IPv4 socket includes the IP header, whose length is counted in words of 4 bytes.
        let offset = if self.source.is_ipv4() { usize::from(packet[0] & 0x0f) * 4 } else { 0 };
        let header = TcpHeaderSlice::from_slice(packet.get(offset..length)?).ok()?;
        match (header.rst(), header.syn() && header.ack()) {
            _ if header.source_port() != self.target.port() => None,
            (true, _) => Some(ProbeResult::Closed),
            (false, is_accepted) => is_accepted.then_some(ProbeResult::Open),
        }
    }
}

/// A raw socket would otherwise get a copy of every segment from the target's host.
fn build_port_filter(source: SocketAddr) -> [SockFilter; 5] {
    [
        SockFilter::new(if source.is_ipv4() { LOAD_IP_HEADER_LENGTH } else { LOAD_INDEX }, 0, 0, 0),
        SockFilter::new(LOAD_HALFWORD_AT_INDEX, 0, 0, DESTINATION_PORT_OFFSET),
        SockFilter::new(JUMP_IF_EQUAL, 0, 1, source.port().into()),
        SockFilter::new(RETURN, 0, 0, HEADERS_BYTES.into()),
        SockFilter::new(RETURN, 0, 0, 0),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    #[ignore = "cargo xtask test"]
    fn probe_tells_an_open_from_a_closed_port_without_a_connection() {
        for address in ["127.0.0.78:0", "[::1]:0"] {
            let listener = TcpListener::bind(address).unwrap();
            let target = listener.local_addr().unwrap();
            let result = match probe_all(&[target]) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    return lab::skip("half-open probe", "it needs CAP_NET_RAW");
                }
                probes => probes.unwrap()[0].result,
            };
            assert_eq!(result, ProbeResult::Open);
            listener.set_nonblocking(true).unwrap();
            assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
            drop(listener);
            assert_eq!(probe_all(&[target]).unwrap()[0].result, ProbeResult::Closed);
        }
    }
}
