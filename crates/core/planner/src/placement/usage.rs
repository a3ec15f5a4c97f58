//! The usage of one capacity measure on one node, by the priority of the groups that use it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A sparse Fenwick tree, so that no operation is linear in the number of distinct priorities.
#[derive(Clone)]
pub(super) struct UsageByPriority {
    /// Contains every priority that is passed to a method.
    priorities: RangeInclusive<i32>,
    /// The entry with index `i` is the sum over the `i & -i` indices that end at `i`. The highest priority has index 1.
    sums: BTreeMap<i64, u128>,
}

impl UsageByPriority {
    pub(super) fn new(priorities: RangeInclusive<i32>) -> Self {
        Self { priorities, sums: BTreeMap::new() }
    }

    pub(super) fn add_usage(&mut self, priority: i32, amount: u64) {
        for index in self.covering_indices(priority) {
            *self.sums.entry(index).or_default() += u128::from(amount);
        }
    }

    /// Reverts a call of [`Self::add_usage`].
    pub(super) fn remove_usage(&mut self, priority: i32, amount: u64) {
        for index in self.covering_indices(priority) {
            self.sums.entry(index).and_modify(|sum| *sum -= u128::from(amount));
        }
    }

    /// The usage of the groups with at least this priority, and that of the others. Both saturate.
    pub(super) fn split_at(&self, priority: i32) -> (u64, u64) {
        let (at_least, total) = (self.sum_down_to(priority), self.sum_down_to(*self.priorities.start()));
        let saturated = |sum: u128| u64::try_from(sum).unwrap_or(u64::MAX);
        (saturated(at_least), saturated(total - at_least))
    }

    fn sum_down_to(&self, priority: i32) -> u128 {
        let previous = |index: &i64| Some(index & (index - 1)).filter(|previous| *previous > 0);
        let indices = std::iter::successors(Some(self.index_of(priority)), previous);
        indices.filter_map(|index| self.sums.get(&index)).sum()
    }

    /// The indices of the entries that include a priority.
    fn covering_indices(&self, priority: i32) -> impl Iterator<Item = i64> + use<> {
        let last = self.index_of(*self.priorities.start());
        let next = move |index: &i64| Some(index + (index & -index)).filter(|next| *next <= last);
        std::iter::successors(Some(self.index_of(priority)), next)
    }

    fn index_of(&self, priority: i32) -> i64 {
        debug_assert!(self.priorities.contains(&priority));
        i64::from(*self.priorities.end()) - i64::from(priority) + 1
    }
}

#[cfg(test)]
mod tests {
    use super::UsageByPriority;

    #[test]
    fn splits_usage_at_any_priority() {
        let mut usage = UsageByPriority::new(i32::MIN..=i32::MAX);
        for (priority, amount) in [(i32::MIN, 1), (-1, 2), (0, 4), (0, 64), (7, 8), (i32::MAX, 16)] {
            usage.add_usage(priority, amount);
        }
        usage.remove_usage(0, 64);
        let splits = [i32::MIN, -1, 0, 1, 7, 8, i32::MAX].map(|priority| usage.split_at(priority));
        assert_eq!(splits, [(31, 0), (30, 1), (28, 3), (24, 7), (24, 7), (16, 15), (16, 15)]);
        usage.add_usage(7, u64::MAX);
        assert_eq!(usage.split_at(7), (u64::MAX, 7));
    }
}
