//! The ownerships of this node, and which of them may still be opened.
//!
//! A released generation is never opened again: the database may already contain the release, and another node may own
//! the group, before this node learns of it. Nor is a group started in a generation that a previous incarnation of the
//! daemon may have released. If none of its resources is still running, that ownership is released.

use lease::GroupGeneration;
use model::{Generation, GroupName, Moment};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A release that is not in the database after this time is proposed again. With a majority, it is committed within
/// milliseconds.
const RELEASE_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The ownerships that a previous incarnation may have held.
#[derive(Debug, Default)]
enum Inheritance {
    /// This incarnation has had no lease, so the local database may be out of date.
    #[default]
    Unknown,
    /// Each stays here until it is found running or released.
    Known(BTreeMap<GroupName, Generation>),
}

#[derive(Debug, Default)]
pub(super) struct Ownerships {
    /// As the local database records them.
    held: BTreeMap<GroupName, Generation>,
    /// The groups that are owned in [`Generation::ARBITRATED`], whatever `held` contains.
    unrecorded: BTreeSet<GroupName>,
    /// The held ownerships that directly follow an earlier one of the same group on this node.
    following: BTreeSet<GroupName>,
    /// The latest generation of each group that was released here, or that a previous incarnation may have released.
    released: BTreeMap<GroupName, Generation>,
    /// When the release of each held group was last retried.
    release_retried_at: BTreeMap<GroupName, Moment>,
    inheritance: Inheritance,
}

impl Ownerships {
    pub(super) fn apply(&mut self, held: BTreeMap<GroupName, Generation>, following: BTreeSet<GroupName>) {
        self.following = following;
        self.release_retried_at.retain(|name, _| held.contains_key(name));
        self.held = held;
    }

    /// Returns whether the set has changed.
    pub(super) fn set_unrecorded(&mut self, groups: BTreeSet<GroupName>) -> bool {
        std::mem::replace(&mut self.unrecorded, groups) != self.unrecorded
    }

    pub(super) fn is_unrecorded(&self, group: &GroupName) -> bool {
        self.unrecorded.contains(group)
    }

    /// The generation in the database, if the group is `open` in it or may still be opened in it.
    pub(super) fn find_usable(&self, group: &GroupName, open: Option<Generation>) -> Option<Generation> {
        let is_unused = |held: Generation| self.is_inheritance_known() && !self.is_released(group, held);
        self.held.get(group).copied().filter(|held| open == Some(*held) || is_unused(*held))
    }

    pub(super) fn list_all(&self) -> BTreeMap<GroupName, Generation> {
        let mut all = self.held.clone();
        all.extend(self.unrecorded.iter().map(|group| (group.clone(), Generation::ARBITRATED)));
        all
    }

    pub(super) fn generation(&self, group: &GroupName) -> Option<Generation> {
        self.is_unrecorded(group).then_some(Generation::ARBITRATED).or_else(|| self.held.get(group).copied())
    }

    pub(super) fn find(&self, group: &GroupName) -> Option<GroupGeneration> {
        Some(GroupGeneration { group: group.clone(), generation: self.generation(group)? })
    }

    pub(super) fn is_held(&self, group: &GroupName) -> bool {
        self.generation(group).is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.unrecorded.is_empty()
    }

    pub(super) fn follows_own(&self, group: &GroupName) -> bool {
        // The arbitration has just probed the addresses, or their owner has handed them over.
        self.following.contains(group) || self.is_unrecorded(group)
    }

    /// Call it whenever this incarnation has a lease. Every ownership that previous incarnations knew of was committed
    /// before the first lease was granted, and has been applied here.
    pub(super) fn inherit(&mut self) {
        if !self.is_inheritance_known() {
            self.released.clone_from(&self.held);
            self.inheritance = Inheritance::Known(self.held.clone());
        }
    }

    /// Whether this incarnation has had a lease.
    pub(super) fn is_inheritance_known(&self) -> bool {
        matches!(self.inheritance, Inheritance::Known(_))
    }

    /// The generation in which a previous incarnation may have left the group running.
    pub(super) fn inherited_generation(&self, group: &GroupName) -> Option<Generation> {
        match &self.inheritance {
            Inheritance::Known(inherited) => inherited.get(group).copied(),
            Inheritance::Unknown => None,
        }
    }

    /// Ends the inheritance of a group. Returns whether it was this ownership. If the group still runs, the previous
    /// incarnation cannot have released it.
    pub(super) fn take_inherited(&mut self, ownership: &GroupGeneration) -> bool {
        match &mut self.inheritance {
            Inheritance::Known(inherited) => inherited.remove(&ownership.group) == Some(ownership.generation),
            Inheritance::Unknown => false,
        }
    }

    /// Whether this or a previous incarnation may have released the generation.
    pub(super) fn is_released(&self, group: &GroupName, generation: Generation) -> bool {
        generation != Generation::ARBITRATED
            && self.released.get(group).is_some_and(|released| *released >= generation)
    }

    pub(super) fn record_release(&mut self, ownership: &GroupGeneration) {
        let released = self.released.entry(ownership.group.clone()).or_default();
        *released = ownership.generation.max(*released);
        self.take_inherited(ownership);
    }

    /// Makes the release of removed groups due. The leader plans nothing for them, and one that was never opened here has
    /// no closing that would release it. Before the first lease, [`Self::inherit`] does the same for all groups.
    pub(super) fn give_up(&mut self, is_removed: impl Fn(&GroupName) -> bool) {
        if self.is_inheritance_known() {
            for (group, generation) in self.held.iter().filter(|(group, _)| is_removed(group)) {
                let released = self.released.entry(group.clone()).or_default();
                *released = (*generation).max(*released);
            }
        }
    }

    /// Discards the releases of groups that are neither configured nor held.
    pub(super) fn prune_releases(&mut self, configured: &BTreeSet<&GroupName>) {
        self.released.retain(|name, _| configured.contains(name) || self.held.contains_key(name));
    }

    /// The released ownerships that the local database still assigns to this node, if their retry is due. No other node
    /// gets the group until a release is committed.
    pub(super) fn take_due_releases(
        &mut self,
        now: Moment,
        is_inactive: impl Fn(&GroupName) -> bool,
    ) -> Vec<GroupGeneration> {
        if self.released.is_empty() {
            return Vec::new();
        }
        let is_pending =
            |group| self.release_retried_at.get(group).is_some_and(|at| at.plus(RELEASE_RETRY_DELAY) > now);
        let due: Vec<GroupGeneration> = (self.held.iter())
            .filter(|(group, generation)| self.is_released(group, **generation))
            .filter(|(group, _)| !is_pending(*group) && (self.is_unrecorded(group) || is_inactive(group)))
            .map(|(group, generation)| GroupGeneration { group: group.clone(), generation: *generation })
            .collect();
        self.release_retried_at.extend(due.iter().map(|ownership| (ownership.group.clone(), now)));
        due
    }
}
