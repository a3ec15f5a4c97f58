//! Decides from indirect evidence whether a node that this node cannot reach is alive.
//!
//! A failed link looks like a failed peer. Two sources tell them apart: the heartbeats that another member receives
//! ([`HeartbeatAges`]), and the record of a passive tiebreaker, whose sequence number a leader raises periodically
//! while it cannot reach a node ([`RecordWatch`]). Silence does not prove that a node is off: it may be isolated.

use crate::Moment;
use model::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval at which a leader raises the sequence number of the tiebreaker's record while a node is unreachable.
pub const RECORD_UPDATE_INTERVAL: Duration = Duration::from_secs(3);

/// A record that is unchanged for this long has missed two updates.
pub const RECORD_SILENCE: Duration = Duration::from_secs(7);

/// The state of a node according to one source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Liveness {
    /// The node is running.
    Alive,
    /// The node has been silent for the whole failure detection timeout.
    Silent,
    /// The source must be observed for longer.
    Undecided,
}

/// The time since a member last received a heartbeat or a request from each node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatAges {
    /// How long the member has been running. It has received nothing from the nodes without an entry for this long.
    pub uptime: Duration,
    /// The age of the latest message, by sender.
    pub ages: BTreeMap<NodeId, Duration>,
}

impl HeartbeatAges {
    /// Evaluates `node`. A message that is younger than `recent` shows that it is alive, and `silence` is the failure
    /// detection timeout. To ignore the last heartbeats of a node that has just been powered off, pass the time since
    /// the first query as `recent`, and repeat the query until the result is decided.
    pub fn evaluate(&self, node: NodeId, recent: Duration, silence: Duration) -> Liveness {
        match self.ages.get(&node) {
            Some(age) if *age < recent.min(silence) => Liveness::Alive,
            age if *age.unwrap_or(&self.uptime) >= silence => Liveness::Silent,
            _ => Liveness::Undecided,
        }
    }
}

/// Follows the sequence number of a passive tiebreaker's record.
#[derive(Debug, Clone, Copy, Default)]
pub struct RecordWatch(Option<ObservedNumber>);

#[derive(Debug, Clone, Copy)]
struct ObservedNumber {
    number: u64,
    /// The time of the first read that returned this number.
    since: Moment,
    /// An earlier read returned a lower number.
    was_raised: bool,
}

impl RecordWatch {
    /// Records the number that a read has returned, and evaluates whether a leader is updating the record.
    pub fn observe(&mut self, now: Moment, number: u64) -> Liveness {
        let observed = match self.0 {
            Some(known) if known.number == number => known,
            known => ObservedNumber {
                number,
                since: now,
                was_raised: known.is_some_and(|known| known.number < number),
            },
        };
        self.0 = Some(observed);
        if now.since(observed.since) >= RECORD_SILENCE {
            Liveness::Silent
        } else if observed.was_raised {
            Liveness::Alive
        } else {
            Liveness::Undecided
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Liveness::{Alive, Silent, Undecided};

    fn evaluate(uptime_ms: u64, age_ms: Option<u64>, recent_ms: u64) -> Liveness {
        let ms = Duration::from_millis;
        let ages = age_ms.map(|age| (NodeId(1), ms(age))).into_iter().collect();
        HeartbeatAges { uptime: ms(uptime_ms), ages }.evaluate(NodeId(1), ms(recent_ms), ms(1_400))
    }

    #[test]
    fn only_a_heartbeat_after_the_first_query_shows_that_a_node_is_alive() {
        assert_eq!(evaluate(9_000, Some(30), 0), Undecided);
        assert_eq!(evaluate(9_000, Some(30), 200), Alive);
        assert_eq!(evaluate(9_000, Some(230), 200), Undecided, "the node may have been powered off just now");
        assert_eq!(evaluate(9_000, Some(1_400), 1_370), Silent);
        assert_eq!(evaluate(9_000, Some(1_400), 5_000), Silent);
    }

    #[test]
    fn member_that_has_just_started_does_not_show_silence() {
        assert_eq!(evaluate(100, None, 200), Undecided);
        assert_eq!(evaluate(1_400, None, 200), Silent);
    }

    #[test]
    fn record_shows_a_leader_while_its_number_rises() {
        let mut watch = RecordWatch::default();
        let reads = [(0, 5), (2, 5), (3, 6), (9, 6), (10, 6), (11, 2), (18, 2), (19, 3)];
        let results = reads.map(|(secs, number)| watch.observe(Moment::from_ms(secs * 1_000), number));
        assert_eq!(results, [Undecided, Undecided, Alive, Alive, Silent, Undecided, Silent, Alive]);
    }
}
