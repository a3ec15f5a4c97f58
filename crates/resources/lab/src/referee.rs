//! Observes which host owns an IP address, by probing every few milliseconds from a separate host.
//!
//! Each probe is a broadcast ARP request, to which every effective owner replies once. One reply identifies the
//! owner, two replies to one probe reveal two owners, and no reply is an outage. The referee has no knowledge of
//! the cluster: it sees only what any neighbor on the network would see.

use crate::error::LabError;
use crate::host::Host;
use crate::network::Network;
use nix::sys::socket::SockaddrStorage;
use nonpoison::Mutex;
use rustix::io::Errno;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, eth};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The interval between probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(5);

/// Probes an address until it is stopped.
pub struct Referee {
    stop: Arc<AtomicBool>,
    /// The number of the host that replied last, or zero if none has replied.
    latest: Arc<AtomicU8>,
    started: Instant,
    /// The completed probes, oldest first.
    probes: Arc<Mutex<Vec<Probe>>>,
    thread: JoinHandle<()>,
}

/// A probe and the numbers of the hosts that replied to it.
#[derive(Debug, Clone)]
struct Probe {
    at: Duration,
    responders: BTreeSet<u8>,
}

/// The observations of a referee.
#[derive(Debug, Clone)]
pub struct RefereeReport {
    probes: Vec<Probe>,
}

/// A period in which no host replied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outage {
    /// The time of the last reply before the outage, relative to the start of the referee.
    pub from: Duration,
    /// The time from then until the next reply.
    pub lasted: Duration,
}

impl Host {
    /// Starts probing `address` on `network` from this host.
    pub fn watch_address(&self, address: Ipv4Addr, network: Network) -> Result<Referee, LabError> {
        let failed = |what: &str, source: std::io::Error| LabError::System { what: what.to_owned(), source };
        let opened = self.within(|| open_arp_socket(network.interface()))?;
        let socket = opened.map_err(|error| failed("watch an address", error.into()))?;
        let request = arp_request(self.number(), network, self.ipv4(network), address);
        let (stop, started) = (Arc::new(AtomicBool::new(false)), Instant::now());
        let latest = Arc::new(AtomicU8::new(0));
        let latest_writer = latest.clone();
        let stopped = stop.clone();
        let probes = Arc::<Mutex<Vec<Probe>>>::default();
        let record = probes.clone();
        let thread = std::thread::Builder::new()
            .name(format!("referee of {address}"))
            .spawn(move || run_probes(&socket, &request, address, started, &stopped, &latest_writer, &record))
            .map_err(|error| failed("start a referee", error))?;
        Ok(Referee { stop, latest, started, probes, thread })
    }
}

impl Referee {
    /// Returns the number of the host that replied last, or `None` if none has replied.
    pub fn latest(&self) -> Option<u8> {
        Some(self.latest.load(Ordering::Relaxed)).filter(|host| *host > 0)
    }

    /// Returns the time since the referee started.
    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the observations since `from` (see [`Referee::elapsed`]). Probing continues.
    pub fn since(&self, from: Duration) -> RefereeReport {
        let probes = self.probes.lock();
        let first = probes.partition_point(|probe| probe.at < from);
        RefereeReport { probes: probes[first..].to_vec() }
    }

    /// Stops probing and returns all observations.
    ///
    /// # Panics
    /// If the probing thread panicked.
    pub fn end(self) -> RefereeReport {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("the referee's thread does not panic");
        let mut probes = self.probes.lock();
        RefereeReport { probes: std::mem::take(&mut probes) }
    }
}

impl RefereeReport {
    /// Returns the time and the host numbers of each probe to which more than one host replied.
    pub fn multiple_owners(&self) -> Vec<(Duration, Vec<u8>)> {
        let several = self.probes.iter().filter(|probe| probe.responders.len() > 1);
        several.map(|probe| (probe.at, probe.responders.iter().copied().collect())).collect()
    }

    /// Returns the host numbers of the successive owners.
    pub fn owners(&self) -> Vec<u8> {
        let mut owners: Vec<u8> =
            self.probes.iter().flat_map(|probe| probe.responders.iter().copied()).collect();
        owners.dedup();
        owners
    }

    /// Returns the periods in which consecutive probes got no reply, in chronological order.
    pub fn outages(&self) -> Vec<Outage> {
        let mut outages = Vec::new();
        let mut last: Option<(usize, Duration)> = None;
        for (number, probe) in
            self.probes.iter().enumerate().filter(|(_, probe)| !probe.responders.is_empty())
        {
            // A single reply may be lost or late; two in a row count as an outage.
            if let Some((_, from)) = last.filter(|(before, _)| number > before + 2) {
                outages.push(Outage { from, lasted: probe.at.saturating_sub(from) });
            }
            last = Some((number, probe.at));
        }
        outages
    }

    /// Returns the duration of the longest outage, or zero.
    pub fn longest_outage(&self) -> Duration {
        self.outages().iter().map(|outage| outage.lasted).max().unwrap_or_default()
    }
}

fn open_arp_socket(interface: &str) -> rustix::io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::PACKET, SocketType::RAW, flags, Some(eth::ARP))?;
    let all = nix::ifaddrs::getifaddrs().map_err(|_| Errno::NODEV)?;
    let of_link = |address: &SockaddrStorage| address.as_link_addr().is_some();
    let mut found = all.filter(|found| found.interface_name == interface).filter_map(|found| found.address);
    let address = found.find(of_link).ok_or(Errno::NODEV)?;
    nix::sys::socket::bind(socket.as_raw_fd(), &address).map_err(|_| Errno::NODEV)?;
    Ok(socket)
}

fn mac(host: u8, network: Network) -> [u8; 6] {
    [2, 0x99, network.index(), 0, 0, host]
}

/// Builds a broadcast ARP request for `target`.
fn arp_request(host: u8, network: Network, own: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    let own_mac = mac(host, network);
    let head = [0x08, 0x06, 0, 1, 8, 0, 6, 4, 0, 1];
    [&[0xff; 6][..], &own_mac, &head, &own_mac, &own.octets(), &[0; 6], &target.octets()].concat()
}

fn run_probes(
    socket: &OwnedFd,
    request: &[u8],
    address: Ipv4Addr,
    started: Instant,
    stopped: &AtomicBool,
    latest: &AtomicU8,
    probes: &Mutex<Vec<Probe>>,
) {
    let mut next = Instant::now();
    let mut buffer = [0; 256];
    while !stopped.load(Ordering::Relaxed) {
        // A probe that cannot be sent gets no reply and is recorded as such.
        let _ = rustix::net::send(socket, request, SendFlags::empty());
        let mut current = Probe { at: started.elapsed(), responders: BTreeSet::new() };
        next = (next + PROBE_INTERVAL).max(Instant::now());
        loop {
            match rustix::net::recv(socket, &mut buffer[..], RecvFlags::empty()) {
                Ok((count, _)) => {
                    if let Some(owner) = parse_arp_reply(&buffer[..count], address) {
                        current.responders.insert(owner);
                        latest.store(owner, Ordering::Relaxed);
                    }
                }
                Err(_) if Instant::now() >= next => break,
                Err(_) => std::thread::sleep(Duration::from_micros(500)),
            }
        }
        probes.lock().push(current);
    }
}

/// Returns the number of the sending host if `frame` is a unicast ARP reply for `address`.
fn parse_arp_reply(frame: &[u8], address: Ipv4Addr) -> Option<u8> {
    let is_reply = frame.get(12..14)? == [0x08, 0x06] && frame.get(20..22)? == [0, 2];
    let matches_address = frame.get(28..32)? == address.octets();
    // A broadcast is a gratuitous announcement, not a reply to a probe.
    let is_unicast = frame.first()? & 1 == 0;
    (is_reply && matches_address && is_unicast).then(|| frame.get(27).copied())?
}
