//! Duplicate address detection: checks whether another host uses an address.
//!
//! Follows RFC 5227 and RFC 4862, but takes 0.6 s instead of several seconds: their delays are meant for networks that
//! are still coming up, with all hosts starting at once. IPv6 detection is not left to the kernel, which takes one to
//! two seconds, does not identify the other host, and would treat a member that is about to lose the address as a
//! conflict.

use neighbours::frames::{self, Mac};
use neighbours::wire::{ConflictListener, FrameSender};
use netlink::route::Link;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;

/// Number of probes before the address is added, so that two lost frames do not make it appear free.
pub(super) const PROBE_COUNT: u32 = 3;

/// Time to wait for a response to each probe. On a local network it arrives within a millisecond; sleeping hosts and
/// learning switches take tens of milliseconds.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_millis(200);

/// Another host that uses the address, with its MAC address if known.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ConflictingHost(pub(super) Option<Mac>);

/// Finds a host, other than those in `ignored`, that claims the address on this interface. Returns `None` for an
/// interface without a MAC address.
pub(super) async fn find_duplicate(
    link: &Link,
    address: IpAddr,
    ignored: &[Mac],
    probe_count: u32,
) -> io::Result<Option<ConflictingHost>> {
    let Some(own) = link.mac.map(Mac) else { return Ok(None) };
    // Listen before sending, so that no response is missed.
    let (listener, sender) = (ConflictListener::open(link, address)?, FrameSender::open(link)?);
    let probe_frame = frames::build_probe(own, address);
    for _ in 0..probe_count {
        sender.send(&probe_frame)?;
        let conflict = async {
            loop {
                match listener.next_claim().await? {
                    Some(mac) if mac == own || ignored.contains(&mac) => {}
                    mac => return io::Result::Ok(ConflictingHost(mac)),
                }
            }
        };
        if let Ok(found) = timeout(PROBE_TIMEOUT, conflict).await {
            return found.map(Some);
        }
    }
    Ok(None)
}
