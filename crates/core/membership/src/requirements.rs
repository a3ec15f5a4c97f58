//! Compares a node's measurements with the requirements of the profile `dedicated`.
//!
//! The limits concern availability only. A node that exceeds one may lose the leases of healthy groups, or take longer
//! to take over; the takeover wait remains safe.

use crate::Moment;
use model::NodeName;
use model::stored::GateKind;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

/// The longest scheduling pause. A longer pause of the leader can cause an election, and one of twice that length
/// expires leases.
pub const PAUSE_MAX: Duration = Duration::from_millis(25);

/// The highest median fsync latency. An election needs five sequential fsyncs before the other nodes' leases expire.
pub const FSYNC_LATENCY_MAX: Duration = Duration::from_millis(3);

/// The longest median round trip of a request. An election and the first renewal need five.
pub const ROUND_TRIP_MAX: Duration = Duration::from_millis(2);

/// How long a pause is reported. Pauses are rare, so a short time without one proves nothing.
pub const PAUSE_RETENTION: Duration = Duration::from_secs(600);

/// The number of recent samples of which the median is taken.
const SAMPLES: usize = 9;

/// The most recent samples of a latency.
#[derive(Debug, Clone, Default)]
pub struct LatencySamples(VecDeque<Duration>);

impl LatencySamples {
    /// Adds a sample, and discards the oldest.
    pub fn record(&mut self, latency: Duration) {
        if self.0.len() == SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(latency);
    }

    /// The median, if more than half of a full set of samples exceed `limit`.
    fn median_above(&self, limit: Duration) -> Option<Duration> {
        let mut descending: Vec<Duration> = self.0.iter().copied().collect();
        descending.sort_unstable_by(|left, right| right.cmp(left));
        descending.get(SAMPLES / 2).copied().filter(|median| *median > limit)
    }
}

/// The measurements of one node.
#[derive(Debug, Clone, Default)]
pub struct Measurements {
    /// The time and length of the last pause that exceeded [`PAUSE_MAX`].
    long_pause: Option<(Moment, Duration)>,
    /// The latency of a small synchronous write to the data directory.
    pub fsync: LatencySamples,
    /// The round trip of a request to each other node that is up.
    pub round_trips: BTreeMap<NodeName, LatencySamples>,
}

/// The properties of a node that need no measurement.
#[derive(Debug, Clone, Copy)]
pub struct NodeProperties {
    /// Whether the daemon has real-time priority.
    pub is_real_time: bool,
    /// The lease gate on which a successor may rely.
    pub gate: Option<GateKind>,
}

/// A requirement that a node does not meet. It is displayed with its consequence and remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shortfall {
    /// The daemon has normal priority.
    NotRealTime,
    /// The daemon was paused for this long.
    Pause(Duration),
    /// The median fsync latency.
    SlowDisk(Duration),
    /// The median round trip to the most distant node.
    SlowNetwork(NodeName, Duration),
    /// The node has the nftables gate.
    NftablesGate,
    /// The node has no gate.
    NoGate,
}

impl Measurements {
    /// Records that the daemon resumed at `now` from a pause of this length.
    pub fn record_pause(&mut self, now: Moment, length: Duration) {
        if length > PAUSE_MAX {
            self.long_pause = Some((now, length));
        }
    }

    /// Returns the requirements that the node does not meet at `now`, at most one of each kind.
    pub fn shortfalls(&self, now: Moment, node: NodeProperties) -> Vec<Shortfall> {
        let pause = self.long_pause.filter(|(at, _)| now.since(*at) < PAUSE_RETENTION);
        let slow_peers = self
            .round_trips
            .iter()
            .filter_map(|(peer, samples)| samples.median_above(ROUND_TRIP_MAX).map(|median| (peer, median)));
        let slowest_peer = slow_peers.max_by_key(|(_, median)| *median);
        let shortfalls = [
            (!node.is_real_time).then_some(Shortfall::NotRealTime),
            pause.map(|(_, length)| Shortfall::Pause(length)),
            self.fsync.median_above(FSYNC_LATENCY_MAX).map(Shortfall::SlowDisk),
            slowest_peer.map(|(peer, median)| Shortfall::SlowNetwork(peer.clone(), median)),
            match node.gate {
                Some(GateKind::Bpf) => None,
                Some(GateKind::Nftables) => Some(Shortfall::NftablesGate),
                None => Some(Shortfall::NoGate),
            },
        ];
        shortfalls.into_iter().flatten().collect()
    }
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let exceeds = |measured: &Duration, limit: Duration| {
            format!("{} ms (the limit is {} ms)", measured.as_micros().div_ceil(1_000), limit.as_millis())
        };
        match self {
            Self::NotRealTime => f.write_str(
                "the daemon has no real-time priority, so other programs can delay it until its lease expires; see \
                 `steadfast explain 20009`",
            ),
            Self::Pause(length) => write!(
                f,
                "the daemon was paused for {} within the last {} minutes, and a longer pause restarts healthy groups; \
                 check for CPU steal time, swapping and other real-time programs",
                exceeds(length, PAUSE_MAX),
                PAUSE_RETENTION.as_secs() / 60
            ),
            Self::SlowDisk(latency) => write!(
                f,
                "an fsync takes {}, so the loss of the leader may restart the groups of other nodes; move `data_dir` \
                 to a faster or less busy disk",
                exceeds(latency, FSYNC_LATENCY_MAX)
            ),
            Self::SlowNetwork(peer, round_trip) => write!(
                f,
                "a round trip to {peer} takes {}, so the loss of the leader may restart the groups of other nodes; \
                 use a dedicated local network for the cluster",
                exceeds(round_trip, ROUND_TRIP_MAX)
            ),
            Self::NftablesGate => f.write_str(
                "the lease gate uses nftables, which adds 70 ms to a takeover and can delay renewals; permit eBPF for \
                 the daemon",
            ),
            Self::NoGate => f.write_str(
                "there is no usable lease gate, so a takeover needs a watchdog or a fence device and takes seconds; \
                 the daemon's log shows the reason",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUITABLE: NodeProperties = NodeProperties { is_real_time: true, gate: Some(GateKind::Bpf) };

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn missing_priority_and_weak_gates_are_reported() {
        let of = |node| Measurements::default().shortfalls(Moment::default(), node);
        assert_eq!(of(SUITABLE), []);
        assert_eq!(
            of(NodeProperties { gate: Some(GateKind::Nftables), ..SUITABLE }),
            [Shortfall::NftablesGate]
        );
        let bare = NodeProperties { is_real_time: false, gate: None };
        assert_eq!(of(bare), [Shortfall::NotRealTime, Shortfall::NoGate]);
    }

    #[test]
    fn long_pause_is_reported_for_ten_minutes() {
        let mut measured = Measurements::default();
        measured.record_pause(Moment::from_ms(1_000), PAUSE_MAX);
        assert_eq!(measured.shortfalls(Moment::from_ms(1_000), SUITABLE), []);
        measured.record_pause(Moment::from_ms(2_000), ms(40));
        measured.record_pause(Moment::from_ms(3_000), ms(10));
        assert_eq!(measured.shortfalls(Moment::from_ms(601_999), SUITABLE), [Shortfall::Pause(ms(40))]);
        assert_eq!(measured.shortfalls(Moment::from_ms(602_000), SUITABLE), []);
    }

    #[test]
    fn disk_is_slow_while_most_recent_samples_are() {
        let mut measured = Measurements::default();
        let mut after = |count, latency| {
            (0..count).for_each(|_| measured.fsync.record(latency));
            measured.shortfalls(Moment::default(), SUITABLE)
        };
        assert_eq!(after(4, ms(80)), [], "a few outliers");
        assert_eq!(after(1, ms(8)), [Shortfall::SlowDisk(ms(8))]);
        assert_eq!(after(4, FSYNC_LATENCY_MAX), [Shortfall::SlowDisk(ms(8))]);
        assert_eq!(after(1, FSYNC_LATENCY_MAX), []);
    }

    #[test]
    fn most_distant_node_is_named_with_the_limit() {
        let mut measured = Measurements::default();
        for (name, round_trip) in [("n2", 5), ("n3", 20), ("n4", 1)] {
            let samples = measured.round_trips.entry(NodeName::new(name).unwrap()).or_default();
            (0..SAMPLES).for_each(|_| samples.record(ms(round_trip)));
        }
        let [shortfall] = &measured.shortfalls(Moment::default(), SUITABLE)[..] else {
            panic!("expected one")
        };
        let text = shortfall.to_string();
        assert!(text.starts_with("a round trip to n3 takes 20 ms (the limit is 2 ms)"), "{text}");
    }
}
