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
const BUCKETS_MAX: usize = 64;
const BUCKET_DURATION: Duration = Duration::from_secs(1);

/// The offset at a given time is the minimum over the buckets that started within this window before it. The window is
/// long enough to contain an undelayed heartbeat, and short enough for clock drift to be negligible.
const OFFSET_WINDOW: Duration = Duration::from_secs(3);

/// Among this many heartbeats, at least one is assumed not to have been delayed.
const SAMPLES_MIN: u32 = 4;

/// Heartbeats are separate samples only if they arrive at least this far apart, because heartbeats that were queued
/// during a local stall arrive in a burst. Shorter than the heartbeat interval of every profile.
const SAMPLE_SPACING_MIN: Duration = Duration::from_millis(5);

const MILLION: u32 = 1_000_000;

/// A voter's clock has jumped if it gained more than this on the local clock. Less than every profile's in-flight time.
const TOLERANCE_NS: i128 = 10_000_000;

/// The observed clock offsets of the other nodes.
#[derive(Debug, Clone, Default)]
pub struct PeerClocks {
    drift_ppm: u32,
    peers: BTreeMap<NodeId, Peer>,
}

#[derive(Debug, Clone)]
struct Peer {
    incarnation: Incarnation,
    /// At most [`BUCKETS_MAX`], oldest first. They start at least [`BUCKET_DURATION`] apart.
    buckets: VecDeque<Bucket>,
    /// The offset of the latest heartbeat, which the last bucket includes.
    latest: Offset,
    /// Whether older buckets have been discarded. If so, `buckets` is full.
    is_truncated: bool,
}

/// The local clock minus a peer's clock, in nanoseconds, as of the local time `at`.
#[derive(Debug, Clone, Copy)]
struct Offset {
    at: Moment,
    ns: i128,
}

/// A summary of consecutive heartbeats.
#[derive(Debug, Clone, Copy)]
struct Bucket {
    first_arrival: Moment,
    last_arrival: Moment,
    min_offset_ns: i128,
    count: u32,
}

impl PeerClocks {
    /// Creates an empty history. `drift_ppm` is the maximum drift of any clock in either direction, in parts per
    /// million, as in [`crate::LeaseConfig::drift_ppm`].
    pub fn new(drift_ppm: u32) -> Self {
        Self { drift_ppm, peers: BTreeMap::new() }
    }

    /// Records a heartbeat from an incarnation of `node`. `now` must be read after it arrived. `peer_clock` was read on
    /// the sender's clock before it was sent.
    pub fn record_heartbeat(
        &mut self,
        now: Moment,
        node: NodeId,
        incarnation: Incarnation,
        peer_clock: Moment,
    ) {
        let offset = Offset { at: now, ns: to_nanos(now) - to_nanos(peer_clock) };
        let peer = self.peers.entry(node).or_insert_with(|| Peer::new(incarnation, offset));
        if peer.incarnation != incarnation {
            // After a reboot the peer's clock restarts at zero, so the old offsets are invalid.
            *peer = Peer::new(incarnation, offset);
        }
        peer.latest = offset;
        match peer.buckets.back_mut() {
            Some(bucket) if now.since(bucket.first_arrival) < BUCKET_DURATION => {
                *bucket = Bucket {
                    first_arrival: bucket.first_arrival,
                    last_arrival: now,
                    min_offset_ns: offset.ns.min(bucket.min_offset_ns),
                    count: bucket.count + u32::from(now.since(bucket.last_arrival) >= SAMPLE_SPACING_MIN),
                };
            }
            _ => {
                if peer.buckets.len() == BUCKETS_MAX {
                    peer.is_truncated = true;
                    peer.buckets.pop_front();
                }
                peer.buckets.push_back(Bucket {
                    first_arrival: now,
                    last_arrival: now,
                    min_offset_ns: offset.ns,
                    count: 1,
                });
            }
        }
        peer.assert_invariants();
    }

    /// Returns whether the clock of one of `others` confirms that `span` has elapsed since the local time `since`.
    /// Returns `true` if no heartbeat was ever received from any of them, because no clock is available for comparison.
    pub fn confirms_elapsed(
        &self,
        since: Moment,
        span: Duration,
        others: impl IntoIterator<Item = NodeId>,
    ) -> bool {
        let mut known = others.into_iter().filter_map(|node| self.peers.get(&node)).peekable();
        known.peek().is_none() || known.any(|peer| peer.confirms_elapsed(since, span, self.drift_ppm))
    }

    /// Returns whether an interval that `node` measured on its own clock can be trusted to start no later than `since`.
    /// The report arrived at the local time `reported_at`. A later heartbeat must show that the node's clock has not
    /// gained on the local clock. Returns `true` if no heartbeat was ever received from the node.
    pub fn is_report_credible(&self, node: NodeId, since: Moment, reported_at: Moment) -> bool {
        let Some(peer) = self.peers.get(&node) else { return true };
        let min_offset = peer.min_offset_since(since, peer.latest.ns);
        peer.latest.at > reported_at && peer.offset_at(since).ns - min_offset <= TOLERANCE_NS
    }
}

impl Peer {
    fn new(incarnation: Incarnation, offset: Offset) -> Self {
        Self { incarnation, buckets: VecDeque::new(), latest: offset, is_truncated: false }
    }

    fn assert_invariants(&self) {
        let mut newest_first = self.buckets.iter().rev();
        let (last, previous) = (newest_first.next(), newest_first.next());
        debug_assert!(self.buckets.len() <= BUCKETS_MAX, "the history is bounded");
        debug_assert!(
            !self.is_truncated || self.buckets.len() == BUCKETS_MAX,
            "only a full history is truncated"
        );
        debug_assert!(
            last.is_some_and(|last| last.min_offset_ns <= self.latest.ns),
            "the last bucket includes the latest heartbeat"
        );
        debug_assert!(
            last.zip(previous).is_none_or(|(last, previous)| {
                last.first_arrival.since(previous.first_arrival) >= BUCKET_DURATION
            }),
            "buckets do not overlap"
        );
    }

    /// Returns the offset at `moment`, or at the first later time for which there are enough samples.
    fn offset_at(&self, moment: Moment) -> Offset {
        if let Some(oldest) =
            self.buckets.front().filter(|oldest| self.is_truncated && oldest.first_arrival > moment)
        {
            return Offset { at: moment, ns: oldest.min_offset_ns };
        }
        let near = |bucket: &&Bucket| {
            bucket.first_arrival > moment || moment.since(bucket.first_arrival) <= OFFSET_WINDOW
        };
        let (mut count, mut known) = (0, Offset { at: moment, ns: i128::MAX });
        for bucket in self.buckets.iter().filter(near) {
            if bucket.first_arrival > moment {
                if count >= SAMPLES_MIN {
                    break;
                }
                known.at = bucket.last_arrival;
            }
            known.ns = bucket.min_offset_ns.min(known.ns);
            count += bucket.count;
        }
        if count >= SAMPLES_MIN { known } else { self.latest }
    }

    fn min_offset_since(&self, moment: Moment, min_offset: i128) -> i128 {
        let later = self
            .buckets
            .iter()
            .filter(|bucket| bucket.first_arrival > moment)
            .map(|bucket| bucket.min_offset_ns);
        later.fold(min_offset, i128::min)
    }

    fn confirms_elapsed(&self, since: Moment, wait: Duration, drift_ppm: u32) -> bool {
        // Time before the first heartbeats cannot be verified, so the wait starts at `then.at`.
        let then = self.offset_at(since);
        // A smaller offset seen later also applies to the start, because local forward jumps only increase the offset.
        let gained = u64::try_from(self.latest.ns - self.min_offset_since(since, then.ns)).unwrap_or(0);
        // Drift may have advanced the peer's clock relative to ours, which masks a local jump of the same size.
        let ppm = drift_ppm.min(MILLION / 2);
        let hidden = (self.latest.at.since(then.at) + OFFSET_WINDOW) * 2 * ppm / (MILLION - ppm);
        self.latest.at >= then.at.plus(wait).plus(Duration::from_nanos(gained)).plus(hidden)
    }
}

fn to_nanos(moment: Moment) -> i128 {
    i128::try_from(moment.0.as_nanos()).unwrap_or(i128::MAX)
}

#[cfg(test)]
mod tests;
