//! Observes an address from any subnet, which the ARP probes of the referee cannot do.
//!
//! A probe is a TCP connection request. The owner's kernel responds even if nothing listens, and does not rate-limit
//! its resets as it does ICMP errors.

use std::io::ErrorKind;
use std::net::{IpAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::{Host, LabError};

/// The discard port.
const PORT: u16 = 9;

/// The timeout of a periodic probe, and the pause after it.
const PROBE_INTERVAL: Duration = Duration::from_millis(5);

/// Probes an address periodically until it is ended or dropped. The round-trip time must be below 5 ms.
pub struct OutageMeter {
    is_ended: Arc<AtomicBool>,
    thread: Option<JoinHandle<Duration>>,
}

impl Host {
    /// Returns whether `address` responds to this host within `timeout`.
    pub fn reaches(&self, address: IpAddr, timeout: Duration) -> Result<bool, LabError> {
        self.within(|| responds(address, timeout))
    }

    /// Starts probing `address` from this host, with a resolution of 10 ms.
    pub fn measure_outage(&self, address: IpAddr) -> Result<OutageMeter, LabError> {
        let is_ended = Arc::<AtomicBool>::default();
        let flag = is_ended.clone();
        // The new thread inherits the host's network namespace.
        let thread = self.within(|| thread::spawn(move || longest_silence(address, &flag)))?;
        Ok(OutageMeter { is_ended, thread: Some(thread) })
    }
}

impl OutageMeter {
    /// Returns the longest time without a response, including an outage that has not ended.
    ///
    /// # Panics
    /// If the probing thread has panicked.
    pub fn end(mut self) -> Duration {
        self.is_ended.store(true, Ordering::Relaxed);
        let joined = self.thread.take().map(JoinHandle::join);
        joined
            .map_or(Duration::ZERO, |result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }
}

impl Drop for OutageMeter {
    fn drop(&mut self) {
        self.is_ended.store(true, Ordering::Relaxed);
    }
}

fn responds(address: IpAddr, timeout: Duration) -> bool {
    let error = TcpStream::connect_timeout(&(address, PORT).into(), timeout).err();
    error.is_none_or(|error| error.kind() == ErrorKind::ConnectionRefused)
}

fn longest_silence(address: IpAddr, is_ended: &AtomicBool) -> Duration {
    let (mut last_response, mut longest) = (Instant::now(), Duration::ZERO);
    while !is_ended.load(Ordering::Relaxed) {
        let has_responded = responds(address, PROBE_INTERVAL);
        longest = longest.max(last_response.elapsed());
        if has_responded {
            last_response = Instant::now();
        }
        thread::sleep(PROBE_INTERVAL);
    }
    longest
}
