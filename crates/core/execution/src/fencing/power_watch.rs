//! Tracks every `off` that this node has sent, until it is confirmed or can no longer take effect.
//!
//! Killing an agent does not recall its command, and an agent that fails may have sent one. Such an `off` is
//! *abandoned*. Until the agent's timeout has passed, its node [may lose power](PowerWatch::endangered) at any time, so
//! the outlets are queried, and switched on if they are off:
//!
//! ```text
//!   Owned --> Waiting --> Querying --> FoundOff --> PoweringOn
//!                ^------------'-----------'-------------'
//! ```
//!
//! An abandoned `off` never counts as a fence, whatever the queries show.

use super::whole_ms;
use model::{AbsolutePath, Moment, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const QUERY_INTERVAL: Duration = Duration::from_secs(2);

/// The delay after `on`, and after an operation that has failed.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The delay after a restart of the daemon, in which it finds out whether the node is still to be fenced.
const RESUME_DELAY: Duration = Duration::from_secs(10);

/// A node that is up this long after the agent's timeout has kept its power. Longer than a node of any profile counts as
/// up after its last heartbeat.
const SURVIVAL_TIME: Duration = Duration::from_secs(15);

/// After the agent's timeout, the watch ends when this many rounds have not found the outlets on.
const LATE_ROUNDS_MAX: u32 = 60;

/// How an `off` that takes effect is undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Undo {
    /// The outlets are switched on.
    PowerOn,
    /// A fenced node is meant to stay off, so only one that was running after the `off` was sent is powered on.
    PowerOnIfHeard,
    /// The device resets the node or revokes its access to storage. `on` could undo a fence by another node.
    Never,
}

/// An `off` that may still take effect. The caller keeps these until the machine reboots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingOff {
    /// The node to be fenced.
    pub node: NodeId,
    /// The device's file.
    pub device: AbsolutePath,
    /// The end of the agent's timeout, on the boot clock.
    lands_by_ms: u64,
    undo: Undo,
    /// Whether the node has been up since the `off` was sent, and has not been fenced since.
    was_heard: bool,
}

/// Identifies an `off`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffId(u64);

/// This node's current view of the target of an `off`.
#[derive(Debug, Clone, Copy)]
pub struct WatchedNode {
    /// Whether its heartbeats arrive.
    pub is_up: bool,
    /// Whether a new fence is due or in progress. That fence powers the node on again.
    pub is_wanted_off: bool,
    /// Whether an administrator may have powered it off in order to force quorum, after which it must not boot.
    pub may_be_forced_out: bool,
}

/// An output of the state machine for one `off`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WatchEffect {
    /// Query the outlets, and pass the result to [`PowerWatch::finish`].
    Query,
    /// Switch the outlets on, and call [`PowerWatch::finish`] with [`Outlets::Unknown`].
    PowerOn,
    /// Raise an alarm: the node is down, and its outlets could not be confirmed as on.
    GiveUp,
}

/// The state of a device's outlets after an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outlets {
    /// Every outlet is on.
    AllOn,
    /// At least one outlet is off.
    SomeOff,
    /// No query has shown the state.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// An attempt is running the agent, or is about to restore power itself.
    Owned,
    Waiting {
        until: Moment,
    },
    Querying {
        since: Moment,
    },
    FoundOff,
    PoweringOn,
    Ended,
}

#[derive(Debug)]
struct Entry {
    off: PendingOff,
    stage: Stage,
    late_rounds: u32,
}

/// The pending `off` commands of one daemon.
#[derive(Debug, Default)]
pub struct PowerWatch {
    entries: BTreeMap<OffId, Entry>,
    next_id: u64,
}

impl PowerWatch {
    /// Adopts the [`Self::pending`] commands of an earlier daemon in the same boot, as abandoned.
    pub fn resume(&mut self, now: Moment, pending: Vec<PendingOff>) {
        for off in pending {
            self.insert(off, Stage::Waiting { until: now.plus(RESUME_DELAY) });
        }
    }

    /// The state to pass to the next daemon in this boot.
    pub fn pending(&self) -> Vec<PendingOff> {
        self.entries.values().map(|entry| entry.off.clone()).collect()
    }

    /// Records an `off` before its agent starts. It must be followed by [`Self::settle`] or [`Self::abandon`].
    pub fn begin(&mut self, node: NodeId, device: AbsolutePath, lands_by: Moment, undo: Undo) -> OffId {
        let off = PendingOff { node, device, lands_by_ms: whole_ms(lands_by), undo, was_heard: false };
        self.insert(off, Stage::Owned)
    }

    fn insert(&mut self, off: PendingOff, stage: Stage) -> OffId {
        self.next_id += 1;
        self.entries.insert(OffId(self.next_id), Entry { off, stage, late_rounds: 0 });
        OffId(self.next_id)
    }

    /// Ends an `off` that the device has confirmed, after its attempt has restored power if it should. The agent may have
    /// seen the effect of an abandoned `off` instead of its own, so the watch of that one lasts until both have landed.
    pub fn settle(&mut self, id: OffId) {
        let Some(settled) = self.entries.remove(&id) else { return };
        for entry in self.entries.values_mut().filter(|entry| entry.off.node == settled.off.node) {
            entry.off.was_heard = false;
            if entry.off.device == settled.off.device {
                entry.off.lands_by_ms = entry.off.lands_by_ms.max(settled.off.lands_by_ms);
            }
        }
    }

    /// Starts to watch an `off` whose attempt has ended without settling it. It replaces the device's earlier ones.
    pub fn abandon(&mut self, now: Moment, id: OffId) {
        let Some(Entry { mut off, .. }) = self.entries.remove(&id) else { return };
        self.entries.retain(|_, earlier| {
            let is_replaced = earlier.stage != Stage::Owned
                && (earlier.off.node, &earlier.off.device) == (off.node, &off.device);
            if is_replaced {
                off.lands_by_ms = off.lands_by_ms.max(earlier.off.lands_by_ms);
                off.was_heard |= earlier.off.was_heard;
            }
            !is_replaced
        });
        self.insert(off, Stage::Waiting { until: now.plus(QUERY_INTERVAL) });
    }

    /// Stops watching a node that must stay off.
    pub fn forget(&mut self, node: NodeId) {
        self.entries.retain(|_, entry| entry.off.node != node);
    }

    /// The nodes that an `off` of this daemon may still power off.
    pub fn endangered(&self, now: Moment) -> BTreeSet<NodeId> {
        let may_land = |entry: &&Entry| entry.stage == Stage::Owned || now < entry.lands_by();
        self.entries.values().filter(may_land).map(|entry| entry.off.node).collect()
    }

    /// Whether an operation for `id` that [`Self::poll`] has returned is still wanted.
    pub fn is_watching(&self, id: OffId) -> bool {
        self.entries.get(&id).is_some_and(|entry| !self.owned_nodes().contains(&entry.off.node))
    }

    fn owned_nodes(&self) -> BTreeSet<NodeId> {
        self.entries
            .values()
            .filter(|entry| entry.stage == Stage::Owned)
            .map(|entry| entry.off.node)
            .collect()
    }

    /// Advances every watch. `observe` returns `None` for a node that is no longer a member, which stays off.
    pub fn poll(
        &mut self,
        now: Moment,
        observe: impl Fn(NodeId) -> Option<WatchedNode>,
    ) -> Vec<(OffId, PendingOff, WatchEffect)> {
        let (owned, mut effects) = (self.owned_nodes(), Vec::new());
        self.entries.retain(|id, entry| {
            let Some(mut node) = observe(entry.off.node) else { return false };
            node.is_wanted_off |= owned.contains(&entry.off.node);
            effects.extend(entry.advance(now, node).map(|effect| (*id, entry.off.clone(), effect)));
            entry.stage != Stage::Ended
        });
        effects
    }

    /// Records the result of the operation that is in progress for `id`.
    pub fn finish(&mut self, now: Moment, id: OffId, outlets: Outlets) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        entry.stage = match (entry.stage, outlets) {
            (Stage::Querying { since }, Outlets::AllOn) if since >= entry.lands_by() => Stage::Ended,
            (Stage::Querying { .. }, Outlets::AllOn) => Stage::Waiting { until: now.plus(QUERY_INTERVAL) },
            (Stage::Querying { .. }, Outlets::SomeOff) => Stage::FoundOff,
            (Stage::Querying { .. } | Stage::PoweringOn, _) => {
                Stage::Waiting { until: now.plus(RETRY_DELAY) }
            }
            (stage, _) => stage,
        };
    }
}

impl Entry {
    fn lands_by(&self) -> Moment {
        Moment::from_ms(self.off.lands_by_ms)
    }

    fn advance(&mut self, now: Moment, node: WatchedNode) -> Option<WatchEffect> {
        self.off.was_heard |= node.is_up;
        let is_late = now >= self.lands_by();
        let may_undo = match self.off.undo {
            Undo::PowerOn => true,
            Undo::PowerOnIfHeard => self.off.was_heard,
            Undo::Never => false,
        };
        let must_wait = !may_undo || node.is_wanted_off || (node.may_be_forced_out && !self.off.was_heard);
        let (stage, effect) = match self.stage {
            Stage::Owned | Stage::Querying { .. } | Stage::PoweringOn | Stage::Ended => return None,
            _ if !may_undo && is_late => (Stage::Ended, None),
            // From now on, only an administrator or a new fence powers the node off.
            _ if node.is_up && now >= self.lands_by().plus(SURVIVAL_TIME) => (Stage::Ended, None),
            _ if must_wait => (Stage::Waiting { until: now.plus(QUERY_INTERVAL) }, None),
            Stage::FoundOff => (Stage::PoweringOn, Some(WatchEffect::PowerOn)),
            Stage::Waiting { until } if now < until => return None,
            Stage::Waiting { .. } if self.late_rounds >= LATE_ROUNDS_MAX => {
                (Stage::Ended, (!node.is_up).then_some(WatchEffect::GiveUp))
            }
            Stage::Waiting { .. } => {
                self.late_rounds += u32::from(is_late);
                (Stage::Querying { since: now }, Some(WatchEffect::Query))
            }
        };
        self.stage = stage;
        effect
    }
}

#[cfg(test)]
crate::golden::formats!("fencing-power-watch": PendingOff, Undo);

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(2);
    const DOWN: WatchedNode = WatchedNode { is_up: false, is_wanted_off: false, may_be_forced_out: false };

    fn at(seconds: u64) -> Moment {
        Moment::from_ms(seconds * 1_000)
    }

    fn begin(watch: &mut PowerWatch, undo: Undo) -> OffId {
        watch.begin(NODE, "/fence".parse().unwrap(), at(150), undo)
    }

    fn abandoned(undo: Undo) -> PowerWatch {
        let mut watch = PowerWatch::default();
        let id = begin(&mut watch, undo);
        watch.abandon(at(0), id);
        watch
    }

    /// Runs for an hour with an `off` that takes effect at `lands_s`. Returns the times of the power-ons.
    fn power_ons(
        watch: &mut PowerWatch,
        lands_s: u64,
        node: impl Fn(u64) -> Option<WatchedNode>,
    ) -> Vec<u64> {
        let (mut is_off, mut times) = (false, Vec::new());
        for second in 0..3_600 {
            is_off |= second == lands_s;
            for (id, _, effect) in watch.poll(at(second), |_| node(second)) {
                let outlets = match effect {
                    WatchEffect::Query if is_off => Outlets::SomeOff,
                    WatchEffect::Query => Outlets::AllOn,
                    WatchEffect::PowerOn | WatchEffect::GiveUp => {
                        is_off = false;
                        times.push(second);
                        Outlets::Unknown
                    }
                };
                watch.finish(at(second), id, outlets);
            }
        }
        times
    }

    #[test]
    fn off_that_lands_late_is_undone_until_the_timeout_has_passed() {
        for (lands_s, expected) in [(0, vec![3]), (149, vec![151]), (200, vec![])] {
            let mut watch = abandoned(Undo::PowerOn);
            assert!(watch.endangered(at(149)).contains(&NODE) && watch.endangered(at(150)).is_empty());
            assert_eq!(power_ons(&mut watch, lands_s, |_| Some(DOWN)), expected);
            assert_eq!(watch.pending(), []);
        }
    }

    #[test]
    fn node_that_must_stay_off_is_not_powered_on() {
        let check =
            |undo, node: &dyn Fn(u64) -> Option<WatchedNode>| power_ons(&mut abandoned(undo), 9, node).len();
        let forced = WatchedNode { may_be_forced_out: true, ..DOWN };
        assert_eq!(check(Undo::PowerOn, &|_| None), 0);
        assert_eq!(check(Undo::PowerOn, &|_| Some(WatchedNode { is_wanted_off: true, ..DOWN })), 0);
        assert_eq!(check(Undo::PowerOn, &|_| Some(forced)), 0);
        assert_eq!(check(Undo::PowerOn, &|second| Some(WatchedNode { is_up: second < 9, ..forced })), 1);
        assert_eq!(check(Undo::PowerOnIfHeard, &|_| Some(DOWN)), 0);
        assert_eq!(check(Undo::PowerOnIfHeard, &|second| Some(WatchedNode { is_up: second < 9, ..DOWN })), 1);
        assert_eq!(check(Undo::Never, &|second| Some(WatchedNode { is_up: second < 9, ..DOWN })), 0);
    }

    #[test]
    fn power_on_is_dropped_if_a_new_fence_starts_during_the_query() {
        let mut watch = abandoned(Undo::PowerOn);
        let (id, ..) = watch.poll(at(2), |_| Some(DOWN)).remove(0);
        begin(&mut watch, Undo::PowerOn);
        watch.finish(at(3), id, Outlets::SomeOff);
        assert!(!watch.is_watching(id));
        assert_eq!(watch.poll(at(3), |_| Some(DOWN)), []);
    }

    #[test]
    fn next_daemon_undoes_an_interrupted_fence_but_not_a_settled_one() {
        let (mut before, mut after) = (PowerWatch::default(), PowerWatch::default());
        let id = begin(&mut before, Undo::PowerOn);
        after.resume(at(0), before.pending());
        assert_eq!(power_ons(&mut after, 0, |_| Some(DOWN)), [11]);
        before.settle(id);
        before.abandon(at(0), id);
        assert_eq!(before.pending(), []);
    }

    #[test]
    fn confirmed_off_may_still_land_if_an_abandoned_one_could_have_cut_the_power() {
        let mut watch = abandoned(Undo::PowerOn);
        let id = watch.begin(NODE, "/fence".parse().unwrap(), at(280), Undo::PowerOn);
        watch.settle(id);
        assert_eq!(power_ons(&mut watch, 200, |_| Some(DOWN)).len(), 1);
    }

    #[test]
    fn node_that_has_outlived_the_off_stays_off_after_a_shutdown() {
        let (mut watch, up) = (abandoned(Undo::PowerOn), WatchedNode { is_up: true, ..DOWN });
        for second in 0..=165 {
            assert_eq!(watch.pending().len(), 1);
            for (id, ..) in watch.poll(at(second), |_| Some(up)) {
                watch.finish(at(second), id, Outlets::Unknown);
            }
        }
        assert_eq!(watch.pending(), []);
    }

    #[test]
    fn watch_of_a_silent_device_ends_with_an_alarm() {
        let (mut watch, mut last) = (abandoned(Undo::PowerOn), None);
        for second in 0..3_600 {
            for (id, _, effect) in watch.poll(at(second), |_| Some(DOWN)) {
                watch.finish(at(second), id, Outlets::Unknown);
                last = Some(effect);
            }
        }
        assert_eq!((last, watch.pending()), (Some(WatchEffect::GiveUp), Vec::new()));
    }
}
