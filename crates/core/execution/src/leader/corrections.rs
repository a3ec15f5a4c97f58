//! Clears the earlier failures of a group when its configuration changes. The failures belong to the configuration that
//! caused them, so an administrator need not clear them after correcting a mistake.

use model::stored::{ClusterState, GroupRecord};
use model::{GroupName, Moment, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a change is remembered. A failure that was detected before the change may still be recorded in this time.
const CHANGE_RETENTION: Duration = Duration::from_secs(10);

/// The delay before a request that had no effect is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The groups whose configuration has changed recently.
#[derive(Debug, Default)]
pub(super) struct Corrections {
    /// By runtime name.
    changed: BTreeMap<GroupName, Change>,
}

#[derive(Debug)]
struct Change {
    observed_at: Moment,
    at: Timestamp,
    requested_at: Option<Moment>,
}

impl Corrections {
    /// Records that these groups have changed. The names are runtime names.
    pub(super) fn record_changes(&mut self, groups: Vec<GroupName>, now: Moment, wall: Timestamp) {
        for group in groups {
            self.changed.insert(group, Change { observed_at: now, at: wall, requested_at: None });
        }
    }

    /// The groups whose failures are to be cleared now.
    pub(super) fn groups_to_clear(&mut self, state: &ClusterState, now: Moment) -> Vec<GroupName> {
        self.changed.retain(|_, change| now.since(change.observed_at) < CHANGE_RETENTION);
        let mut due = Vec::new();
        for (group, change) in &mut self.changed {
            let group = state.runtime_names.configured_group(group);
            let is_stale = |record: &GroupRecord| {
                record.failures.iter().any(|failure| failure.at < change.at)
                    || record.failovers.iter().any(|at| *at < change.at)
            };
            let was_requested =
                change.requested_at.is_some_and(|requested_at| now.since(requested_at) < RETRY_DELAY);
            if !was_requested && state.groups.get(group).is_some_and(is_stale) {
                change.requested_at = Some(now);
                due.push(group.clone());
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::NodeId;
    use model::stored::FailureRecord;

    fn state(failed_at_ms: u64) -> ClusterState {
        let failure = FailureRecord {
            resource: "d".parse().unwrap(),
            node: NodeId(1),
            at: Timestamp::from_unix_ms(failed_at_ms),
            at_start: true,
            reason: String::new(),
        };
        let record = GroupRecord { failures: vec![failure], ..GroupRecord::default() };
        let mut state = ClusterState::default();
        state.groups.insert("web".parse().unwrap(), record);
        state
    }

    #[test]
    fn failures_before_a_change_of_their_group_are_cleared_and_later_ones_are_not() {
        let (now, wall) = (Moment::from_ms(5_000), Timestamp::from_unix_ms(1_000_000));
        let mut corrections = Corrections::default();
        corrections.record_changes(vec!["db".parse().unwrap()], now, wall);
        assert!(
            corrections.groups_to_clear(&state(999_000), now).is_empty(),
            "only another group has changed"
        );
        corrections.record_changes(vec!["web".parse().unwrap()], now, wall);
        assert_eq!(corrections.groups_to_clear(&state(999_000), now), ["web".parse().unwrap()]);
        assert!(corrections.groups_to_clear(&state(999_000), now).is_empty(), "the request is sent once");
        let later = now.plus(RETRY_DELAY);
        assert!(
            corrections.groups_to_clear(&state(1_000_001), later).is_empty(),
            "it failed after the change"
        );
        assert_eq!(corrections.groups_to_clear(&state(999_000), later), ["web".parse().unwrap()]);
        assert!(corrections.groups_to_clear(&state(999_000), now.plus(CHANGE_RETENTION)).is_empty());
    }
}
