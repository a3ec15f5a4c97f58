//! Selects the in-sync set of an asynchronous primary, which cannot wait for its replicas.
//!
//! A replica is *current as of* the latest poll whose offset it has acknowledged. Only the age of that poll removes a
//! member: a primary that is cut off sees all peers as down, but loses its lease before [`LAG_TIMEOUT`].
//!
//! A primary that has lost the network of its clients and replicas keeps its lease, but receives no more writes. Its
//! members stay for [`IDLE_LAG_TIMEOUT`], so that the cluster can promote one of them.

use model::NodeId;
use resource_api::replication::ReplicationView;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

/// A member that lacks older writes, or has been disconnected for longer, leaves the set. This bounds the data loss.
const LAG_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for a member that is up, while the writes that it lacks span less than [`LAG_TIMEOUT`].
const IDLE_LAG_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a removal may stay uncommitted before the primary must stop accepting writes.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The size of the `PING` that an idle primary sends to its replicas. Every write is larger.
const PING_BYTES: u64 = 14;
/// The maximum lag of a replica that joins. Replicas acknowledge once per second.
const JOIN_LAG_MAX: Duration = Duration::from_millis(1_500);

/// The progress of the replicas during one term of a primary.
#[derive(Default)]
pub(super) struct Tracker {
    /// The primary's offset at each poll within [`LAG_TIMEOUT`], oldest first. Empty before the first poll.
    polls: VecDeque<(Instant, u64)>,
    current_as_of: BTreeMap<NodeId, Instant>,
    /// The latest poll that found new writes.
    last_write: Option<Instant>,
    /// The time since which the record has listed a replica that does not belong in the set.
    removal_since: Option<Instant>,
}

impl Tracker {
    /// Records a poll, and returns the replicas that belong in the set. `acknowledged` has the connected replicas.
    pub(super) fn select_replicas(
        &mut self,
        now: Instant,
        offset: u64,
        acknowledged: &BTreeMap<NodeId, u64>,
        view: &ReplicationView,
    ) -> BTreeSet<NodeId> {
        let is_member = |id: NodeId| view.record.in_sync.contains(&id);
        let up = || view.peers.iter().filter(|peer| peer.is_up).map(|peer| peer.id);
        if self.polls.is_empty() {
            // The members need time to connect to a new primary. A lost one, such as the former primary, gets none.
            self.current_as_of = up().filter(|id| is_member(*id)).map(|id| (id, now)).collect();
        }
        if self.polls.back().is_some_and(|(_, before)| offset.saturating_sub(*before) > PING_BYTES) {
            self.last_write = Some(now);
        }
        self.polls.retain(|(at, _)| now.duration_since(*at) < LAG_TIMEOUT);
        self.polls.push_back((now, offset));
        for (id, own) in up().filter_map(|id| Some((id, *acknowledged.get(&id).filter(|own| **own > 0)?))) {
            if let Some((at, _)) = self.polls.iter().rfind(|(_, offset)| *offset <= own) {
                self.current_as_of.entry(id).and_modify(|known| *known = (*known).max(*at)).or_insert(*at);
            }
        }
        self.current_as_of.retain(|id, at| {
            let lacks_few_writes = self.last_write.is_none_or(|last| last.duration_since(*at) < LAG_TIMEOUT);
            let is_spared = lacks_few_writes && up().any(|other| other == *id);
            now.duration_since(*at) < if is_spared { IDLE_LAG_TIMEOUT } else { LAG_TIMEOUT }
        });
        let may_join = |id: &NodeId, at: Instant| {
            acknowledged.contains_key(id) && now.duration_since(at) <= JOIN_LAG_MAX
        };
        let selected = self.current_as_of.iter().filter(|(id, at)| is_member(**id) || may_join(id, **at));
        let selected: BTreeSet<NodeId> = selected.map(|(id, _)| *id).collect();
        let has_stale_member = view.record.in_sync.iter().any(|id| *id != view.me && !selected.contains(id));
        self.removal_since = has_stale_member.then(|| self.removal_since.unwrap_or(now));
        selected
    }

    /// Whether a stale replica could still be promoted, so that further writes would exceed the loss window.
    pub(super) fn is_removal_overdue(&self, now: Instant) -> bool {
        self.removal_since.is_some_and(|since| now.duration_since(since) >= REMOVAL_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::replication::Peer;

    const REPLICA: NodeId = NodeId(2);

    struct Primary {
        tracker: Tracker,
        view: ReplicationView,
        start: Instant,
    }

    impl Primary {
        fn new(is_member: bool, is_up: bool) -> Self {
            let (name, addresses) = ("n2".to_owned(), Vec::new());
            let peer = Peer { id: REPLICA, name, addresses, is_up, is_fit: true, is_move_target: false };
            let mut view = ReplicationView {
                addresses: Vec::new(),
                me: NodeId(1),
                record: model::stored::ReplicaRecord::default(),
                designated: Some(NodeId(1)),
                peers: vec![peer],
                is_frozen: false,
                password: model::Secret::new(""),
            };
            view.record.in_sync.extend(is_member.then_some(REPLICA));
            Self { tracker: Tracker::default(), view, start: Instant::now() }
        }

        /// Polls at `ms`, commits the selection, and returns whether the replica is a member.
        fn poll(&mut self, ms: u64, offset: u64, acknowledged: Option<u64>) -> bool {
            let acknowledged = acknowledged.map(|own| (REPLICA, own)).into_iter().collect();
            let now = self.start + Duration::from_millis(ms);
            self.view.record.in_sync = self.tracker.select_replicas(now, offset, &acknowledged, &self.view);
            self.view.record.in_sync.contains(&REPLICA)
        }
    }

    #[test]
    fn redis_replica_joins_only_when_it_has_caught_up() {
        let mut primary = Primary::new(false, true);
        assert!(!primary.poll(0, 0, Some(0)), "the replica may still be loading");
        assert!(!primary.poll(250, 100, Some(0)));
        assert!(!primary.poll(2_000, 200, Some(100)), "it lacks the writes of 1.75 s");
        assert!(primary.poll(3_000, 300, Some(200)));
    }

    #[test]
    fn redis_member_leaves_after_the_timeout_if_it_stalls_disconnects_or_is_down() {
        for (offset, acknowledged, is_up) in
            [(200, Some(100), true), (200, None, true), (100, Some(100), false)]
        {
            let mut primary = Primary::new(true, true);
            assert!(primary.poll(0, 100, Some(100)));
            primary.view.peers[0].is_up = is_up;
            assert!(
                primary.poll(2_999, offset.min(150), acknowledged),
                "an isolated primary must remove no replica"
            );
            assert!(!primary.poll(3_000, offset, acknowledged));
        }
    }

    #[test]
    fn redis_member_stays_while_the_primary_is_idle() {
        let mut primary = Primary::new(true, true);
        assert!((0..10).all(|poll| primary.poll(poll * 5_000, 100, Some(100))));
    }

    #[test]
    fn redis_member_stays_longer_while_a_cut_off_primary_receives_no_writes() {
        for (ms, offset) in [(15_000, 214), (14_250, 300)] {
            let mut primary = Primary::new(true, true);
            assert!(primary.poll(0, 100, Some(100)) && primary.poll(1_000, 200, Some(100)));
            assert!(primary.poll(14_000, 200 + PING_BYTES, Some(100)));
            assert!(!primary.poll(ms, offset, Some(100)));
        }
    }

    #[test]
    fn uncommitted_removal_of_a_redis_replica_becomes_overdue() {
        let Primary { mut tracker, mut view, start } = Primary::new(true, false);
        let mut is_overdue = |ms, view: &ReplicationView| {
            let now = start + Duration::from_millis(ms);
            tracker.select_replicas(now, 100, &BTreeMap::new(), view);
            tracker.is_removal_overdue(now)
        };
        assert!(!is_overdue(0, &view) && !is_overdue(999, &view) && is_overdue(1_000, &view));
        view.record.in_sync = [view.me].into();
        assert!(!is_overdue(1_250, &view));
    }

    #[test]
    fn new_redis_primary_waits_only_for_members_that_are_up() {
        assert!(Primary::new(true, true).poll(0, 100, None));
        assert!(!Primary::new(true, false).poll(0, 100, None));
    }
}
