//! Failure detection: tracks the last heartbeat from each peer on each network.
//!
//! Every node sends heartbeats to every other node on every network, so the loss of one network is distinguished from
//! the loss of a node. Timeouts are evaluated only in [`PeerTable::tick`], so they do not depend on arrival order.

use crate::Moment;
use model::stored::Heartbeat;
use model::{NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A larger wall-clock difference is reported. Wall clocks affect only event timestamps and the expiry of tokens
/// and failures, for which a difference of 10 s is harmless.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(10);

/// How long clocks must differ, or agree again, before the change is reported. A machine that has stalled reads a
/// backlog of old heartbeats, which takes less time than this.
pub const CLOCK_REPORT_DELAY: Duration = Duration::from_secs(2);

/// The number of turns that a distant peer may miss before it is down, unless the leader reports it earlier.
const MISSED_TURNS_MAX: u32 = 6;

/// A change of a peer's state, caused by a tick or a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerChange {
    /// The node is reachable again, or for the first time.
    NodeUp(NodeId),
    /// The node has timed out on every network.
    NodeDown(NodeId),
    /// The node is reachable again on this network.
    NetworkUp(NodeId, u8),
    /// The node has timed out on this network, but is reachable on another.
    NetworkDown(NodeId, u8),
    /// The node's wall clock differs by this many milliseconds (theirs minus ours).
    ClockDiffers(NodeId, i64),
    /// The node's wall clock is within the tolerance again.
    ClockAgrees(NodeId),
}

#[derive(Debug, Clone, Copy, Default)]
struct Link {
    /// Present while the link is up.
    last_seen: Option<Moment>,
    up: bool,
}

#[derive(Debug, Clone, Default)]
struct Peer {
    links: Vec<Link>,
    /// The highest sequence number of the latest incarnation. Present while the peer is up.
    sequence: Option<(model::Incarnation, u64)>,
    /// Set while any link is up. If the last such link is removed, the next tick clears it.
    up: bool,
    /// See [`crate::topology`].
    is_distant: bool,
    /// The peer has returned or restarted, and may not know yet that this node is up.
    awaits_heartbeat: bool,
    /// The leader has lost the peer, which has sent no heartbeat here since.
    is_suspect: bool,
    clock_differs: bool,
    /// The node's wall clock minus ours while `clock_differs` is confirmed, and otherwise zero.
    clock_offset_ms: i64,
    /// The time since which the observed clock has contradicted `clock_differs`.
    clock_change_since: Option<Moment>,
}

impl Peer {
    /// Records the offset of the wall clock in a heartbeat of `node`, and returns the change to report.
    fn record_clock_offset(&mut self, now: Moment, node: NodeId, offset_ms: i64) -> Option<PeerChange> {
        let differs = exceeds_clock_tolerance(offset_ms);
        let is_change = differs != self.clock_differs;
        if is_change && now.since(*self.clock_change_since.get_or_insert(now)) < CLOCK_REPORT_DELAY {
            return None;
        }
        self.clock_change_since = None;
        self.clock_differs = differs;
        self.clock_offset_ms = if differs { offset_ms } else { 0 };
        let change =
            if differs { PeerChange::ClockDiffers(node, offset_ms) } else { PeerChange::ClockAgrees(node) };
        is_change.then_some(change)
    }

    fn assert_invariants(&self) {
        let up_links = || self.links.iter().filter(|link| link.up);
        debug_assert!(self.up || up_links().next().is_none(), "a peer is up while any of its links is");
        debug_assert!(up_links().all(|link| link.last_seen.is_some()), "a link is up only after a heartbeat");
        debug_assert!(!self.up || self.sequence.is_some(), "a peer is up only after a heartbeat");
        debug_assert!(self.clock_differs || self.clock_offset_ms == 0, "only a confirmed offset is kept");
        debug_assert!(
            !self.clock_differs || exceeds_clock_tolerance(self.clock_offset_ms),
            "a clock differs only beyond the tolerance"
        );
    }
}

fn exceeds_clock_tolerance(offset_ms: i64) -> bool {
    Duration::from_millis(offset_ms.unsigned_abs()) > CLOCK_TOLERANCE
}

/// The reachability of the other nodes.
#[derive(Debug, Clone)]
pub struct PeerTable {
    silence: Duration,
    /// The time in which each distant peer sends one heartbeat.
    rotation: Duration,
    peers: BTreeMap<NodeId, Peer>,
}

impl PeerTable {
    /// Creates an empty table. `silence` is the failure detection timeout, [`crate::timers::Timers::silence`].
    pub fn new(silence: Duration) -> Self {
        Self { silence, rotation: Duration::ZERO, peers: BTreeMap::new() }
    }

    /// Replaces the timeout. A node that is up stays up until the new timeout has elapsed.
    pub fn set_silence(&mut self, silence: Duration) {
        self.silence = silence;
    }

    /// Sets the other members, each with its number of networks.
    pub fn set_members(&mut self, members: &BTreeMap<NodeId, usize>) {
        self.peers.retain(|id, _| members.contains_key(id));
        for (id, networks) in members {
            let peer = self.peers.entry(*id).or_default();
            peer.links.resize_with(*networks, Link::default);
            peer.assert_invariants();
        }
    }

    /// Sets the peers that take turns, one per `heartbeat` interval. A peer that is no longer distant gets a full timeout.
    pub fn set_distant(&mut self, now: Moment, distant: &BTreeSet<NodeId>, heartbeat: Duration) {
        self.rotation = heartbeat * u32::try_from(distant.len()).unwrap_or(u32::MAX);
        for (id, peer) in &mut self.peers {
            if std::mem::replace(&mut peer.is_distant, distant.contains(id)) && !peer.is_distant {
                peer.links.iter_mut().filter(|link| link.up).for_each(|link| link.last_seen = Some(now));
            }
        }
    }

    pub fn distant_peers(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.is_distant).map(|(id, _)| *id)
    }

    /// Returns the distant peers that are not sent the heartbeat with this sequence number.
    ///
    /// A peer that is down gets every heartbeat, and responds at once when it returns. So do all peers of a node that
    /// hears only distant ones: no other member can tell that it is alive.
    pub fn take_skipped_peers(&mut self, sequence: u64) -> BTreeSet<NodeId> {
        let hears_hub = self.peers.values().any(|peer| peer.up && !peer.is_distant);
        let turn = sequence.checked_rem(self.distant_peers().count() as u64);
        let distant = (0..).zip(self.peers.iter_mut().filter(|(_, peer)| peer.is_distant));
        let skipped = distant.filter_map(|(index, (id, peer))| {
            let is_due =
                std::mem::replace(&mut peer.awaits_heartbeat, !hears_hub) || !peer.up || Some(index) == turn;
            (hears_hub && !is_due).then_some(*id)
        });
        skipped.collect()
    }

    /// Applies the regular timeout to these peers until their next heartbeat, even if they are distant.
    pub fn suspect_peers(&mut self, lost: &BTreeSet<NodeId>) {
        self.peers.iter_mut().for_each(|(id, peer)| peer.is_suspect |= lost.contains(id));
    }

    /// Records a heartbeat. The caller must have verified that it is authentic and from the accepted incarnation.
    pub fn record_heartbeat(
        &mut self,
        now: Moment,
        our_clock: Timestamp,
        beat: &Heartbeat,
    ) -> Vec<PeerChange> {
        let mut changes = Vec::new();
        let Some(peer) = self.peers.get_mut(&beat.node) else { return changes };
        peer.awaits_heartbeat |= !peer.up || peer.sequence.is_none_or(|(known, _)| known != beat.incarnation);
        // The same sequence number is sent on every network, so only a lower number indicates a replay. An immediate
        // replay of the latest heartbeat is as good a sign of life as the original.
        match peer.sequence {
            Some((incarnation, last)) if incarnation == beat.incarnation && beat.sequence < last => {
                return changes;
            }
            _ => peer.sequence = Some((beat.incarnation, beat.sequence)),
        }
        let Some(link) = peer.links.get_mut(usize::from(beat.network)) else { return changes };
        peer.is_suspect = false;
        let known = link.last_seen.replace(now).is_some();
        if !link.up {
            link.up = true;
            // The first heartbeat on a network is not a recovery, so it is not reported.
            if peer.up && known {
                changes.push(PeerChange::NetworkUp(beat.node, beat.network));
            }
        }
        if !peer.up {
            peer.up = true;
            changes.push(PeerChange::NodeUp(beat.node));
        }
        let offset_ms = i64::try_from(beat.clock.unix_ms()).unwrap_or(i64::MAX)
            - i64::try_from(our_clock.unix_ms()).unwrap_or(i64::MAX);
        changes.extend(peer.record_clock_offset(now, beat.node, offset_ms));
        peer.assert_invariants();
        changes
    }

    /// Evaluates the timeouts, and returns the resulting changes.
    pub fn tick(&mut self, now: Moment) -> Vec<PeerChange> {
        let mut changes = Vec::new();
        for (id, peer) in &mut self.peers {
            let mut lost = Vec::new();
            let turns = if peer.is_distant && !peer.is_suspect { MISSED_TURNS_MAX } else { 0 };
            let timeout = self.silence.max(self.rotation * turns);
            for (network, link) in peer.links.iter_mut().enumerate() {
                let silent = link.last_seen.is_none_or(|last_seen| now.since(last_seen) >= timeout);
                if link.up && silent {
                    link.up = false;
                    lost.push(PeerChange::NetworkDown(*id, u8::try_from(network).unwrap_or(u8::MAX)));
                }
            }
            let up = peer.links.iter().any(|link| link.up);
            if peer.up && !up {
                peer.up = false;
                changes.push(PeerChange::NodeDown(*id));
            } else {
                changes.append(&mut lost);
            }
            peer.assert_invariants();
        }
        changes
    }

    /// Restarts the timeout of every link that is up. Call this after a local stall, during which no heartbeats were
    /// read, so that the stall is not mistaken for a failure of the peers.
    pub fn restart_timeouts(&mut self, now: Moment) {
        for link in self.peers.values_mut().flat_map(|peer| &mut peer.links) {
            if link.up {
                link.last_seen = Some(now);
            }
        }
    }

    /// Returns whether a node is reachable.
    pub fn is_up(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.up)
    }

    /// Returns the reachable nodes.
    pub fn up_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.up).map(|(node, _)| *node)
    }

    /// Returns the members that are not reachable.
    pub fn down_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|(_, peer)| !peer.up).map(|(node, _)| *node)
    }

    /// Returns whether all other members are up.
    pub fn are_all_up(&self) -> bool {
        self.peers.values().all(|peer| peer.up)
    }

    /// Returns whether all other members are up on all of their networks.
    pub fn are_all_networks_up(&self) -> bool {
        self.peers.values().flat_map(|peer| &peer.links).all(|link| link.up)
    }

    /// Returns whether a node is reachable on the given network.
    pub fn is_network_up(&self, node: NodeId, network: usize) -> bool {
        self.peers.get(&node).and_then(|peer| peer.links.get(network)).is_some_and(|link| link.up)
    }

    /// Returns the time since the last heartbeat from a node.
    pub fn last_seen(&self, now: Moment, node: NodeId) -> Option<Duration> {
        let latest = self.peers.get(&node)?.links.iter().filter_map(|link| link.last_seen).max()?;
        Some(now.since(latest))
    }

    /// Returns whether a node's wall clock is known to differ from the local one.
    pub fn clock_differs(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.clock_differs)
    }

    /// Returns how far a node's wall clock is ahead of the local one. Zero unless [`Self::clock_differs`].
    pub fn clock_offset_ms(&self, node: NodeId) -> i64 {
        self.peers.get(&node).map_or(0, |peer| peer.clock_offset_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Incarnation;
    use test_support::assert_panics;

    const N2: NodeId = NodeId(2);
    const CLOCK: u64 = 1_000_000_000_000;

    fn table() -> PeerTable {
        let mut table = PeerTable::new(Duration::from_millis(1400));
        table.set_members(&BTreeMap::from([(N2, 2)]));
        table
    }

    fn beat(network: u8, sequence: u64) -> Heartbeat {
        Heartbeat {
            node: N2,
            incarnation: Incarnation([1; 8]),
            network,
            sequence,
            clock: Timestamp::from_unix_ms(CLOCK),
            boot: Moment::from_ms(sequence),
        }
    }

    fn deliver(table: &mut PeerTable, ms: u64, beat: Heartbeat) -> Vec<PeerChange> {
        table.record_heartbeat(Moment::from_ms(ms), Timestamp::from_unix_ms(CLOCK), &beat)
    }

    #[test]
    fn node_stays_up_if_one_of_two_networks_fails() {
        let mut table = table();
        assert_eq!(deliver(&mut table, 0, beat(0, 1)), [PeerChange::NodeUp(N2)]);
        assert_eq!(deliver(&mut table, 0, beat(1, 1)), [], "the network was never down");
        deliver(&mut table, 1000, beat(0, 2));
        assert_eq!(table.tick(Moment::from_ms(1500)), [PeerChange::NetworkDown(N2, 1)]);
        assert!(table.is_up(N2) && table.is_network_up(N2, 0) && !table.is_network_up(N2, 1));
        assert_eq!(deliver(&mut table, 1600, beat(1, 3)), [PeerChange::NetworkUp(N2, 1)]);
        assert_eq!(table.tick(Moment::from_ms(3000)), [PeerChange::NodeDown(N2)]);
        assert_eq!(table.tick(Moment::from_ms(9600)), [], "the change is reported only once");
        assert_eq!(table.last_seen(Moment::from_ms(9600), N2), Some(Duration::from_secs(8)));
    }

    #[test]
    fn older_sequence_number_is_ignored() {
        let mut table = table();
        deliver(&mut table, 0, beat(0, 5));
        deliver(&mut table, 1300, beat(0, 4));
        assert_eq!(table.tick(Moment::from_ms(1400)), [PeerChange::NodeDown(N2)]);
    }

    #[test]
    fn non_members_and_unknown_networks_are_ignored() {
        let mut table = table();
        let non_member = Heartbeat { node: NodeId(9), ..beat(0, 1) };
        assert_eq!(deliver(&mut table, 0, non_member), []);
        assert_eq!(deliver(&mut table, 0, beat(7, 1)), []);
        assert!(!table.is_up(N2));
    }

    #[test]
    fn clock_difference_and_recovery_are_reported_once() {
        let mut table = table();
        let off = Heartbeat { clock: Timestamp::from_unix_ms(CLOCK - 86_400_000), ..beat(0, 1) };
        assert_eq!(deliver(&mut table, 0, off), [PeerChange::NodeUp(N2)]);
        assert_eq!(deliver(&mut table, 1999, off), []);
        assert_eq!(deliver(&mut table, 2000, off), [PeerChange::ClockDiffers(N2, -86_400_000)]);
        assert_eq!(table.clock_offset_ms(N2), -86_400_000);
        assert_eq!(deliver(&mut table, 4100, off), []);
        assert_eq!(deliver(&mut table, 5000, beat(0, 3)), []);
        assert_eq!(deliver(&mut table, 7000, beat(0, 4)), [PeerChange::ClockAgrees(N2)]);
        assert_eq!(table.clock_offset_ms(N2), 0);
    }

    #[test]
    fn heartbeat_backlog_is_not_a_clock_difference() {
        let mut table = table();
        deliver(&mut table, 0, beat(0, 1));
        let old = Heartbeat { clock: Timestamp::from_unix_ms(CLOCK - 60_000), ..beat(0, 2) };
        assert_eq!(deliver(&mut table, 9000, old), []);
        assert_eq!(deliver(&mut table, 9001, beat(0, 3)), []);
        assert_eq!(deliver(&mut table, 12_000, Heartbeat { sequence: 4, ..old }), []);
    }

    #[test]
    fn local_stall_marks_no_peer_down() {
        let mut table = table();
        deliver(&mut table, 0, beat(0, 1));
        table.restart_timeouts(Moment::from_ms(5000));
        assert_eq!(table.tick(Moment::from_ms(5000)), []);
        assert_eq!(table.tick(Moment::from_ms(6400)), [PeerChange::NodeDown(N2)]);
    }

    #[test]
    fn corrupted_peer_is_detected() {
        let check = |corrupt: fn(&mut Peer)| {
            let mut table = table();
            deliver(&mut table, 0, beat(0, 1));
            corrupt(table.peers.get_mut(&N2).unwrap());
            table.set_members(&BTreeMap::from([(N2, 2)]));
        };
        assert_panics("any of its links", || check(|peer| peer.up = false));
        assert_panics("a link is up only", || check(|peer| peer.links[1].up = true));
        assert_panics("a peer is up only", || check(|peer| peer.sequence = None));
        assert_panics("confirmed offset", || check(|peer| peer.clock_offset_ms = 20_000));
        assert_panics("beyond the tolerance", || check(|peer| peer.clock_differs = true));
    }

    #[test]
    fn peer_whose_only_working_network_is_removed_is_down_at_the_next_tick() {
        let mut table = table();
        deliver(&mut table, 0, beat(1, 1));
        table.set_members(&BTreeMap::from([(N2, 1)]));
        assert_eq!(table.tick(Moment::from_ms(1)), [PeerChange::NodeDown(N2)]);
    }
}
