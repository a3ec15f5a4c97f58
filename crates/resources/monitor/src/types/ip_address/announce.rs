//! Announces the new location of a virtual IP to neighbours and switches.
//!
//! Each periodic announcement is preceded by a probe for duplicates. A host outside the cluster that was given the
//! address by mistake is reported (`conflict.rs`), and the address is announced anyway, because neighbours use the
//! most recent announcement.
//!
//! The MAC address is read from the kernel for every announcement. That of a bond or a bridge can change at any time, and
//! announcing the former one would cut off the clients.

use super::conflict::ConflictTracker;
use super::probe::{self, ConflictingHost};
use super::rtnetlink::RouteSocket;
use neighbours::frames::{self, Mac};
use neighbours::wire::FrameSender;
use netlink::route::Link;
use rustix::io::Errno;
use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// Number of quick repetitions after the first announcement, which is part of `online`. They reach receivers that
/// missed it, such as a switch port that was still blocked or a busy host.
const INITIAL_REPEAT_COUNT: u64 = 4;

/// Interval between the quick repetitions, as in RFC 5227. It is also the minimum that RFC 4861 allows.
const INITIAL_ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// Interval of later announcements while the address is online, in case another host used it by mistake meanwhile.
const PERIODIC_ANNOUNCE_INTERVAL: Duration = Duration::from_secs(10);

/// A timer that fires later than this indicates that the process was stalled.
const TIMER_DELAY_MAX: Duration = Duration::from_millis(200);

/// Number of probes between two announcements. A lost response is made up for in the next round.
const PROBES_PER_ROUND: u32 = 1;

/// An address that a monitor finds may be a stray one. The cluster removes that in this time, before it attracts clients.
const ADOPTION_DELAY: Duration = Duration::from_secs(3);

/// The time of the first announcement.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FirstAnnouncement {
    Now,
    /// After [`ADOPTION_DELAY`].
    Deferred,
}

/// The background task that repeats announcements. Dropping this aborts it.
pub(super) struct AnnounceTask {
    task: JoinHandle<()>,
    /// The interface index and the MAC address of the first announcement.
    location: (u32, Option<[u8; 6]>),
}

impl AnnounceTask {
    /// Whether the task began with this interface and its present MAC address.
    pub(super) fn began_with(&self, link: &Link) -> bool {
        self.location == (link.index, link.mac)
    }
}

impl Drop for AnnounceTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Reports another host that uses the address.
pub(super) type ConflictCallback = Box<dyn Fn(Option<Mac>) + Send + Sync>;

/// Announces the address and starts repeating it in the background. Does nothing on an interface without a MAC
/// address.
pub(super) fn start_announcing(
    index: u32,
    address: IpAddr,
    first: FirstAnnouncement,
    report: ConflictCallback,
) -> io::Result<Option<AnnounceTask>> {
    let link = RouteSocket::open()?.link(index)?;
    if link.mac.is_none() {
        return Ok(None);
    }
    let sender = FrameSender::open(&link)?;
    if first == FirstAnnouncement::Now {
        send_announcements(&sender, &link, address)?;
    }
    let repeat = async move {
        let mut conflict = ConflictTracker::default();
        for number in 0..=u64::MAX {
            let is_new = number < INITIAL_REPEAT_COUNT;
            let pause = if number == 0 && first == FirstAnnouncement::Deferred {
                ADOPTION_DELAY
            } else if is_new || conflict.is_suspected() {
                INITIAL_ANNOUNCE_INTERVAL
            } else {
                PERIODIC_ANNOUNCE_INTERVAL
            };
            let began = Instant::now();
            tokio::time::sleep(pause).await;
            let mut longest = pause;
            if !is_new {
                longest += probe::PROBE_TIMEOUT * PROBES_PER_ROUND;
                let found = probe_for_duplicate(index, address).await;
                if conflict.record_probe(found.is_some()) {
                    report(found.and_then(|ConflictingHost(mac)| mac));
                }
            }
            // This may wait for the RTNL lock, so it precedes the check for a stall.
            let link = RouteSocket::open().and_then(|mut socket| socket.link(index));
            // After a stall, another node may have taken over the address.
            if began.elapsed() > longest + TIMER_DELAY_MAX {
                continue;
            }
            if let Err(error) = link.and_then(|link| send_announcements(&sender, &link, address)) {
                // The interface may be down briefly; the health checks handle that.
                tracing::warn!(%address, %error, "cannot repeat the address announcement");
            }
        }
    };
    Ok(Some(AnnounceTask { task: scheduling::spawn(repeat), location: (index, link.mac) }))
}

fn send_announcements(sender: &FrameSender, link: &Link, address: IpAddr) -> io::Result<()> {
    let Some(mac) = link.mac.map(Mac) else { return Ok(()) };
    frames::build_announcements(mac, address).iter().try_for_each(|frame| sender.send(frame))
}

/// Probes for another host that uses the address. An error counts as no duplicate.
async fn probe_for_duplicate(index: u32, address: IpAddr) -> Option<ConflictingHost> {
    let probe = async {
        let links = RouteSocket::open()?.links()?;
        let link = links.iter().find(|link| link.index == index).ok_or(Errno::NODEV)?;
        // The node responds on every interface.
        let own: Vec<Mac> = links.iter().filter_map(|link| link.mac.map(Mac)).collect();
        probe::find_duplicate(link, address, &own, PROBES_PER_ROUND).await
    };
    probe.await.unwrap_or_else(|error: io::Error| {
        tracing::debug!(%address, %error, "cannot probe for a duplicate address");
        None
    })
}
