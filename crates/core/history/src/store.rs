//! The observations that one node holds: a bounded set that only the size limits remove from.

use crate::observation::{BATCH_LEN_MAX, Fact, Observation, VersionVector};
use crate::periods::build_periods;
use crate::phases::QuorumGap;
use crate::spans::build_spans;
use model::{GroupName, Incarnation, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// The maximum number of observations. An incident takes two to four.
pub const OBSERVATIONS_MAX: usize = 50_000;

/// The maximum number of observations of one group, so that a flapping group does not displace the others.
pub const GROUP_OBSERVATIONS_MAX: usize = 1_000;

/// The counters of one group that are derived from its observations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub(crate) failovers: u64,
    pub(crate) downtime_ms: u64,
}

/// The observations of one node.
#[derive(Debug)]
pub struct Store {
    /// The local daemon.
    origin: Incarnation,
    /// The time from which the counters count.
    counted_since: Timestamp,
    /// The observations of each group, sorted by time.
    by_group: BTreeMap<Option<GroupName>, Vec<Arc<Observation>>>,
    by_id: BTreeMap<(Incarnation, u64), Arc<Observation>>,
    versions: VersionVector,
    /// The observations that were added since [`Self::take_unsaved`].
    unsaved: Vec<Arc<Observation>>,
    /// The number of observations that were ever added.
    additions: u64,
    /// The contribution of discarded observations to the counters.
    discarded: BTreeMap<GroupName, Totals>,
    /// The counters as last reported.
    reported: BTreeMap<GroupName, Totals>,
}

impl Store {
    /// Creates the store of the daemon `origin` from saved observations. If some are missing (`has_gaps`), the other
    /// nodes send all of theirs again.
    pub fn new(origin: Incarnation, now: Timestamp, saved: Vec<Observation>, has_gaps: bool) -> Self {
        let mut store = Self {
            origin,
            counted_since: now,
            by_group: BTreeMap::new(),
            by_id: BTreeMap::new(),
            versions: VersionVector::new(),
            unsaved: Vec::new(),
            additions: 0,
            discarded: BTreeMap::new(),
            reported: BTreeMap::new(),
        };
        saved.into_iter().for_each(|observation| store.insert(observation));
        store.enforce_limits(now);
        store.unsaved = Vec::new();
        store.versions.retain(|known, _| !has_gaps || *known == origin);
        store
    }

    /// Adds an observation of the local daemon.
    ///
    /// The time is moved past the facts that this one follows. Otherwise, after a step of the clock, it would have no
    /// effect, and the recorder would add it again and again.
    pub(crate) fn add_own(&mut self, group: Option<&GroupName>, at: Timestamp, fact: Fact) {
        let is_related = |other: &&Arc<Observation>| match (&fact, &other.fact) {
            (Fact::Wanted { .. }, _) => true,
            (Fact::Stopped { .. }, Fact::Lost(_)) | (Fact::QuorumRestored { .. }, _) => false,
            _ => other.fact.instance() == fact.instance(),
        };
        let previous = self.observations_of(group).iter().rfind(is_related);
        let at = previous.map_or(at, |previous| at.max(crate::ms_after(previous.at, 1)));
        self.add_backdated(group, at, fact);
    }

    /// Adds an observation of the local daemon at exactly this time, even if that precedes related ones.
    pub(crate) fn add_backdated(&mut self, group: Option<&GroupName>, at: Timestamp, fact: Fact) {
        let seq = self.versions.get(&self.origin).map_or(1, |seq| seq + 1);
        self.insert(Observation { origin: self.origin, seq, at, group: group.cloned(), fact });
    }

    /// Adds the observations of a batch that this node has not had yet.
    pub fn merge_batch(&mut self, observations: Vec<Observation>, now: Timestamp) {
        for observation in observations {
            if self.versions.get(&observation.origin).is_none_or(|seq| *seq < observation.seq) {
                self.insert(observation);
            }
        }
        self.enforce_limits(now);
    }

    fn insert(&mut self, observation: Observation) {
        let id = (observation.origin, observation.seq);
        let version = self.versions.entry(id.0).or_default();
        *version = id.1.max(*version);
        if self.by_id.contains_key(&id) {
            return;
        }
        let list = self.by_group.entry(observation.group.clone()).or_default();
        let index =
            list.partition_point(|other| (other.at, (other.origin, other.seq)) < (observation.at, id));
        let observation = Arc::new(observation);
        list.insert(index, observation.clone());
        self.by_id.insert(id, observation.clone());
        self.unsaved.push(observation);
        self.additions += 1;
    }

    /// Discards the oldest observations of the groups that have the most.
    pub(crate) fn enforce_limits(&mut self, now: Timestamp) {
        while let Some((group, list)) = self.by_group.iter().max_by_key(|(_, list)| list.len()) {
            if list.len() <= GROUP_OBSERVATIONS_MAX && self.by_id.len() <= OBSERVATIONS_MAX {
                return;
            }
            let (group, count) = (group.clone(), list.len().div_ceil(10));
            let before = self.compute_totals(group.as_ref(), now);
            self.discard_oldest(&group, count);
            let after = self.compute_totals(group.as_ref(), now);
            if let Some(group) = group.filter(|_| before != after) {
                let discarded = self.discarded.entry(group).or_default();
                discarded.failovers += before.failovers.saturating_sub(after.failovers);
                discarded.downtime_ms += before.downtime_ms.saturating_sub(after.downtime_ms);
            }
        }
    }

    /// Discards `count` observations of a group, but keeps those of instances that still serve if there are others.
    fn discard_oldest(&mut self, group: &Option<GroupName>, count: usize) {
        let Some(mut list) = self.by_group.remove(group) else { return };
        let open = build_spans(&list).into_iter().filter(|span| span.resolve_end(&[]).is_none());
        let open: BTreeSet<usize> = open.map(|span| span.opened_by).collect();
        let candidates = (0..list.len()).filter(|index| !open.contains(index) || open.len() == list.len());
        let oldest: Vec<usize> = candidates.take(count).collect();
        for index in oldest.into_iter().rev() {
            let observation = list.remove(index);
            self.by_id.remove(&(observation.origin, observation.seq));
        }
        if !list.is_empty() {
            self.by_group.insert(group.clone(), list);
        }
    }

    fn compute_totals(&self, group: Option<&GroupName>, now: Timestamp) -> Totals {
        let mut totals = Totals::default();
        for period in build_periods(self.observations_of(group), &self.quorum_gaps(), now) {
            if period.outage.is_some_and(|outage| !outage.is_unconfirmed) {
                totals.downtime_ms += period.overlap_ms(self.counted_since, now);
                totals.failovers += u64::from(period.is_failover() && period.end >= Some(self.counted_since));
            }
        }
        totals
    }

    /// The totals since the daemon started. They never decrease, even if a late observation shortens an outage.
    pub(crate) fn report_totals(&mut self, group: &GroupName, now: Timestamp) -> Totals {
        let retained = self.compute_totals(Some(group), now);
        let discarded = self.discarded.get(group).copied().unwrap_or_default();
        let reported = self.reported.entry(group.clone()).or_default();
        reported.failovers = reported.failovers.max(retained.failovers + discarded.failovers);
        reported.downtime_ms = reported.downtime_ms.max(retained.downtime_ms + discarded.downtime_ms);
        *reported
    }

    /// The observations of a group, or those about the cluster, sorted by time.
    pub(crate) fn observations_of(&self, group: Option<&GroupName>) -> &[Arc<Observation>] {
        self.by_group.get(&group.cloned()).map_or(&[], Vec::as_slice)
    }

    /// The past times without quorum, sorted by their end.
    pub(crate) fn quorum_gaps(&self) -> Vec<QuorumGap> {
        let gaps = self.observations_of(None).iter().filter_map(|observation| match observation.fact {
            Fact::QuorumRestored { after_ms } => {
                Some((crate::ms_before(observation.at, after_ms), observation.at))
            }
            _ => None,
        });
        gaps.collect()
    }

    /// The groups that have observations, including removed ones.
    pub(crate) fn group_names(&self) -> impl Iterator<Item = &GroupName> {
        self.by_group.keys().flatten()
    }

    /// The next batch for a node that has `theirs`, with all times moved by `offset_ms`.
    pub fn missing_from(&self, theirs: &VersionVector, offset_ms: i64) -> Vec<Observation> {
        let mut batch = Vec::new();
        let mut next = self.by_id.keys().next();
        while let Some((origin, _)) = next {
            let (known, last) = ((*origin, theirs.get(origin).copied().unwrap_or(0)), (*origin, u64::MAX));
            let missing = self.by_id.range((Bound::Excluded(known), Bound::Included(last)));
            batch.extend(missing.take(BATCH_LEN_MAX - batch.len()).map(|(_, observation)| Observation {
                at: Timestamp::from_unix_ms(observation.at.unix_ms().saturating_add_signed(offset_ms)),
                ..Observation::clone(observation)
            }));
            next = self.by_id.range((Bound::Excluded(last), Bound::Unbounded)).next().map(|(id, _)| id);
        }
        batch
    }

    /// The observations that this node has received.
    pub fn version_vector(&self) -> &VersionVector {
        &self.versions
    }

    /// A number that increases whenever an observation is added.
    pub fn addition_count(&self) -> u64 {
        self.additions
    }

    /// Returns the observations that were added since the previous call.
    pub fn take_unsaved(&mut self) -> Vec<Arc<Observation>> {
        std::mem::take(&mut self.unsaved)
    }

    /// All retained observations.
    pub fn all_observations(&self) -> impl ExactSizeIterator<Item = &Arc<Observation>> {
        self.by_id.values()
    }
}
