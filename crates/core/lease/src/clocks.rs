//! Uses the clocks of peers to verify that a wait measured on the local clock has really elapsed.
//!
//! The leader measures takeover waits on its own CLOCK_BOOTTIME. A clock source can fail: a hypervisor may set a
//! guest's clock after a migration, or a hardware counter may not run at a constant rate. If the leader's clock jumped
//! ahead, a wait would end too early and two nodes would run the same group.
//!
//! Each heartbeat carries the sender's clock. Its *offset* is the arrival time on the local clock minus the send time
//! on the sender's clock, which equals a constant plus the transit time. If the local clock jumps ahead by J, the
//! offset of every later heartbeat from every peer grows by J. A delayed heartbeat looks the same, but the next one
//! does not, so the two cases need not be distinguished. **A wait has elapsed once a heartbeat arrives after its end,
//! where the end is postponed by the growth of the offset since the wait started** ([`PeerClocks::confirms_elapsed`]).
//! Normally that is the next heartbeat from any peer.
//!
//! Conversely, a voter whose clock jumped ahead would overstate the age of its last response to a previous leader. Its
//! offset shrinks in that case, and its report is ignored ([`PeerClocks::is_report_credible`]).
//!
//! Two cases are not detected: a jump smaller than the minimum transit time of a heartbeat (a few tenths of a
//! millisecond), and jumps of both the leader's and the confirming peer's clock during one wait. If all clocks in a
//! cluster jump together, the jump is indistinguishable from elapsed time.

use model::{Incarnation, Moment, NodeId};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The number of buckets kept per peer. Each stores the minimum offset during one [`BUCKET_DURATION`]. Earlier times
/// use the offset of the oldest bucket.
const SPANS: usize = 64;
const SPAN: Duration = Duration::from_secs(1);

/// The offset at a given time is the minimum over the buckets that started within this window before it. The window is
/// long enough to contain an undelayed heartbeat, and short enough for clock drift to be negligible.
const BEFORE: Duration = Duration::from_secs(3);

/// Among this many heartbeats, at least one is assumed not to have been delayed.
const ENOUGH: u32 = 4;

/// Heartbeats are separate samples only if they arrive at least this far apart, because heartbeats that were queued
/// during a local stall arrive in a burst. Shorter than the heartbeat interval of every profile.
const APART: Duration = Duration::from_millis(10);

const MILLION: u32 = 1_000_000;

/// A voter's clock has jumped if it gained more than this on the local clock. Less than every profile's in-flight time.
const TOLERANCE_NS: i128 = 10_000_000;

/// The observed clock offsets of the other nodes.
#[derive(Debug, Clone, Default)]
pub struct Clocks {
    drift_ppm: u32,
    peers: BTreeMap<NodeId, Peer>,
}

#[derive(Debug, Clone)]
struct Peer {
    life: Incarnation,
    spans: VecDeque<Span>,
    latest: Difference,
    /// Whether older buckets have been discarded.
    is_older: bool,
}

/// The local clock minus a peer's clock, in nanoseconds, as of the local time `at`.
#[derive(Debug, Clone, Copy)]
struct Difference {
    at: Moment,
    ns: i128,
}

/// A summary of consecutive heartbeats.
#[derive(Debug, Clone, Copy)]
struct Span {
    began: Moment,
    ended: Moment,
    least_ns: i128,
    count: u32,
}

impl Clocks {
    /// Creates an empty history. `drift_ppm` is the maximum drift of any clock in either direction, in parts per
    /// million, as in [`crate::LeaseConfig::drift_ppm`].
    #[must_use]
    pub fn new(drift_ppm: u32) -> Self {
        Self { drift_ppm, peers: BTreeMap::new() }
    }

    /// Records a heartbeat from an incarnation of `node`. `now` must be read after it arrived. `peer_clock` was read on
    /// the sender's clock before it was sent.
    pub fn observe(&mut self, now: Moment, node: NodeId, incarnation: Incarnation, peer_clock: Moment) {
        let offset = Difference { at: now, ns: ns(now) - ns(peer_clock) };
        let peer = self.peers.entry(node).or_insert_with(|| Peer::new(incarnation, offset));
        if peer.life != incarnation {
            // After a reboot the peer's clock restarts at zero, so the old offsets are invalid.
            *peer = Peer::new(incarnation, offset);
        }
        peer.latest = offset;
        match peer.spans.back_mut() {
            Some(bucket) if now.since(bucket.began) < SPAN => {
                *bucket = Span {
                    began: bucket.began,
                    ended: now,
                    least_ns: offset.ns.min(bucket.least_ns),
                    count: bucket.count + u32::from(now.since(bucket.ended) >= APART),
                };
            }
            _ => {
                if peer.spans.len() == SPANS {
                    peer.is_older = true;
                    peer.spans.pop_front();
                }
                peer.spans.push_back(Span { began: now, ended: now, least_ns: offset.ns, count: 1 });
            }
        }
    }

    /// Returns whether the clock of one of `others` confirms that `span` has elapsed since the local time `since`.
    /// Returns `true` if no heartbeat was ever received from any of them, because no clock is available for comparison.
    #[must_use]
    pub fn confirm(&self, since: Moment, span: Duration, others: impl IntoIterator<Item = NodeId>) -> bool {
        let mut known = others.into_iter().filter_map(|node| self.peers.get(&node)).peekable();
        known.peek().is_none() || known.any(|peer| peer.confirms(since, span, self.drift_ppm))
    }

    /// Returns whether an interval that `node` measured on its own clock can be trusted to start no later than `since`.
    /// The report arrived at the local time `reported_at`. A later heartbeat must show that the node's clock has not
    /// gained on the local clock. Returns `true` if no heartbeat was ever received from the node.
    #[must_use]
    pub fn vouch(&self, node: NodeId, since: Moment, reported_at: Moment) -> bool {
        let Some(peer) = self.peers.get(&node) else { return true };
        let min_offset = peer.least_since(since, peer.latest.ns);
        peer.latest.at > reported_at && peer.as_of(since).ns - min_offset <= TOLERANCE_NS
    }
}

impl Peer {
    fn new(incarnation: Incarnation, offset: Difference) -> Self {
        Self { life: incarnation, spans: VecDeque::new(), latest: offset, is_older: false }
    }

    /// Returns the offset at `moment`, or at the first later time for which there are enough samples.
    fn as_of(&self, moment: Moment) -> Difference {
        if let Some(oldest) = self.spans.front().filter(|oldest| self.is_older && oldest.began > moment) {
            return Difference { at: moment, ns: oldest.least_ns };
        }
        let near = |bucket: &&Span| bucket.began > moment || moment.since(bucket.began) <= BEFORE;
        let (mut count, mut known) = (0, Difference { at: moment, ns: i128::MAX });
        for bucket in self.spans.iter().filter(near) {
            if bucket.began > moment {
                if count >= ENOUGH {
                    break;
                }
                known.at = bucket.ended;
            }
            known.ns = bucket.least_ns.min(known.ns);
            count += bucket.count;
        }
        if count >= ENOUGH { known } else { self.latest }
    }

    fn least_since(&self, moment: Moment, min_offset: i128) -> i128 {
        let later = self.spans.iter().filter(|bucket| bucket.began > moment).map(|bucket| bucket.least_ns);
        later.fold(min_offset, i128::min)
    }

    fn confirms(&self, since: Moment, wait: Duration, drift_ppm: u32) -> bool {
        // Time before the first heartbeats cannot be verified, so the wait starts at `then.at`.
        let then = self.as_of(since);
        // A smaller offset seen later also applies to the start, because local forward jumps only increase the offset.
        let gained = u64::try_from(self.latest.ns - self.least_since(since, then.ns)).unwrap_or(0);
        // Drift may have advanced the peer's clock relative to ours, which masks a local jump of the same size.
        let ppm = drift_ppm.min(MILLION / 2);
        let hidden = (self.latest.at.since(then.at) + BEFORE) * 2 * ppm / (MILLION - ppm);
        self.latest.at >= then.at.plus(wait).plus(Duration::from_nanos(gained)).plus(hidden)
    }
}

fn ns(moment: Moment) -> i128 {
    i128::try_from(moment.0.as_nanos()).unwrap_or(i128::MAX)
}

#[cfg(test)]
mod tests;
