//! A link with a delay between the routers of two subnets.
//!
//! Not every kernel has `tc netem`. Each end is therefore a TUN device, and a thread per direction relays the packets.
#![allow(unsafe_code, reason = "a TUN device is created with ioctl(2)")]

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::error::IoContext;
use crate::{Host, LabError, Subnet};

/// The longest wait for a packet, and thus for the end of a relay.
const IDLE_TIMEOUT: Duration = Duration::from_millis(50);

/// Larger than the MTU of the devices.
const PACKET_BYTES_MAX: usize = 2048;

/// A point-to-point link between two routers. Dropping it removes the link; do so before a router is powered off.
pub struct SiteLink {
    state: Arc<LinkState>,
    relays: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct LinkState {
    is_cut: AtomicBool,
    is_removed: AtomicBool,
}

impl SiteLink {
    /// The device that the kernel must provide.
    pub const DEVICE: &'static str = "/dev/net/tun";

    /// Connects two routers, and adds a static route to the other subnet on each. `delay` applies to each direction.
    pub fn new(a: (&Host, Subnet), b: (&Host, Subnet), delay: Duration) -> Result<Self, LabError> {
        let (first, second) = (Arc::new(create_end(a, b.1)?), Arc::new(create_end(b, a.1)?));
        let state = Arc::<LinkState>::default();
        let relays = [(first.clone(), second.clone()), (second, first)].map(|(from, to)| {
            let state = state.clone();
            thread::spawn(move || relay(&from, &to, delay, &state))
        });
        Ok(Self { state, relays: relays.into() })
    }

    /// Drops all packets until [`Self::restore`]. The routers see no loss of carrier.
    pub fn cut(&self) {
        self.state.is_cut.store(true, Ordering::Relaxed);
    }

    /// Reverts [`Self::cut`].
    pub fn restore(&self) {
        self.state.is_cut.store(false, Ordering::Relaxed);
    }
}

impl Drop for SiteLink {
    fn drop(&mut self) {
        self.state.is_removed.store(true, Ordering::Relaxed);
        for relay in self.relays.drain(..) {
            // A panic of the relay has been printed already.
            let _ = relay.join();
        }
    }
}

fn create_end((router, own): (&Host, Subnet), other: Subnet) -> Result<File, LabError> {
    let name = format!("site{}", other.0);
    let device =
        router.within(|| open_tun(&name))?.with_context(|| format!("create {name} on {}", router.name()))?;
    let [(own4, own6), (peer4, peer6)] =
        [own, other].map(|subnet| (subnet.ipv4(Subnet::ROUTER), subnet.ipv6(Subnet::ROUTER)));
    router.run_ip_batch(&format!(
        "link set {name} up\n\
         addr add {own4} peer {peer4} dev {name}\n\
         addr add {own6} peer {peer6} dev {name} nodad\n\
         route add {}/24 dev {name}\n\
         route add {}/64 dev {name}\n",
        other.ipv4(0),
        other.ipv6(0)
    ))?;
    Ok(device)
}

/// Creates a TUN device in the network namespace of the calling thread. It exists until the file is closed.
fn open_tun(name: &str) -> io::Result<File> {
    let file =
        OpenOptions::new().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(SiteLink::DEVICE)?;
    // `struct ifreq`: a name of 16 bytes that ends with NUL, then a union of at most 24 bytes that begins with the flags.
    let mut request = [0_u8; 40];
    request.iter_mut().zip(name.bytes().take(15)).for_each(|(slot, byte)| *slot = byte);
    let flags = u16::try_from(libc::IFF_TUN | libc::IFF_NO_PI).map_err(io::Error::other)?;
    request[16..18].copy_from_slice(&flags.to_ne_bytes());
    // SAFETY: the buffer is at least as large as `struct ifreq`, and the kernel accesses it only during the call.
    let result = unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(file) }
}

/// Forwards packets in one direction. An I/O error loses a packet, as on a real link.
fn relay(mut from: &File, mut to: &File, delay: Duration, state: &LinkState) {
    let mut in_flight: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let mut buffer = [0; PACKET_BYTES_MAX];
    while !state.is_removed.load(Ordering::Relaxed) {
        let until_due = in_flight.front().map(|(due, _)| due.saturating_duration_since(Instant::now()));
        let timeout = Timespec::try_from(until_due.unwrap_or(IDLE_TIMEOUT).min(IDLE_TIMEOUT)).ok();
        let _ = poll(&mut [PollFd::new(&from, PollFlags::IN)], timeout.as_ref());
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            in_flight.push_back((Instant::now() + delay, buffer[..length].to_vec()));
        }
        while in_flight.front().is_some_and(|(due, _)| *due <= Instant::now()) {
            if let Some((_, packet)) = in_flight.pop_front()
                && !state.is_cut.load(Ordering::Relaxed)
            {
                let _ = to.write(&packet);
            }
        }
    }
}
