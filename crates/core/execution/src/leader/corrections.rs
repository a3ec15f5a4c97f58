//! Clears the earlier failures of a group when its configuration changes. The failures belong to the configuration that
//! caused them, so an administrator need not clear them after correcting a mistake.
//!
//! Every node tracks the changes, so that the next leader knows them if the current one is lost at that moment.

use continuity::NameMap;
use model::desired::GroupSpec;
use model::stored::{ClusterState, GroupRecord};
use model::{GroupName, Moment, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a change is remembered. A failure that was detected before the change may still be recorded in this time.
const CHANGE_RETENTION: Duration = Duration::from_secs(10);

/// The delay before a request that had no effect is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The groups whose configuration has changed recently.
#[derive(Debug, Default)]
pub(super) struct Corrections {
    known: Option<Arc<ClusterState>>,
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
    /// Compares the cluster configuration with the previous one, and records the groups that changed.
    pub(super) fn track_changes(&mut self, state: &Arc<ClusterState>, now: Moment, wall: Timestamp) {
        let is_same = |known: &Arc<ClusterState>| known.requested == state.requested;
        if self.known.as_ref().is_some_and(is_same) {
            return;
        }
        let before = self.known.replace(state.clone());
        for group in before.iter().flat_map(|before| changed_groups(before, state)) {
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

/// The runtime names of the groups whose resources or policy differ in more than names.
fn changed_groups(before: &ClusterState, after: &ClusterState) -> Vec<GroupName> {
    if Arc::ptr_eq(&before.spec, &after.spec) {
        return Vec::new();
    }
    let runtime_spec = |state: &ClusterState| {
        NameMap::to_runtime(&state.runtime_names).rename_spec(&state.spec).without_former_names()
    };
    let (before, after) = (runtime_spec(before), runtime_spec(after));
    let has_changed = |group: &&GroupSpec| {
        let previous = before.group(&group.name);
        previous
            .is_some_and(|previous| previous.resources != group.resources || previous.policy != group.policy)
    };
    after.groups.iter().filter(has_changed).map(|group| group.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::stored::FailureRecord;
    use model::{NodeId, Revision};

    fn state(requested: u64, parameter: u32, failed_at_ms: u64) -> Arc<ClusterState> {
        let file = format!(
            r#"{{"name": "web", "resources": [{{"name": "d", "type": "dummy", "exclusive": "none", "parameters": {{"n": {parameter}}}}}]}}"#
        );
        let mut state = ClusterState { requested: Revision(requested), ..ClusterState::default() };
        std::sync::Arc::make_mut(&mut state.spec).groups.push(serde_json::from_str(&file).unwrap());
        let failure = FailureRecord {
            resource: "d".parse().unwrap(),
            node: NodeId(1),
            at: Timestamp::from_unix_ms(failed_at_ms),
            at_start: true,
            reason: String::new(),
        };
        state
            .groups
            .insert("web".parse().unwrap(), GroupRecord { failures: vec![failure], ..Default::default() });
        Arc::new(state)
    }

    #[test]
    fn failures_before_a_change_of_their_group_are_cleared_and_later_ones_are_not() {
        let (now, wall) = (Moment::from_ms(5_000), Timestamp::from_unix_ms(1_000_000));
        let mut corrections = Corrections::default();
        corrections.track_changes(&state(1, 1, 999_000), now, wall);
        assert!(corrections.groups_to_clear(&state(1, 1, 999_000), now).is_empty(), "nothing has changed");
        corrections.track_changes(&state(2, 1, 999_000), now, wall);
        assert!(
            corrections.groups_to_clear(&state(2, 1, 999_000), now).is_empty(),
            "only another group has changed"
        );
        corrections.track_changes(&state(3, 2, 999_000), now, wall);
        assert_eq!(corrections.groups_to_clear(&state(3, 2, 999_000), now), ["web".parse().unwrap()]);
        assert!(
            corrections.groups_to_clear(&state(3, 2, 999_000), now).is_empty(),
            "the request is sent once"
        );
        let later = now.plus(RETRY_DELAY);
        assert!(
            corrections.groups_to_clear(&state(3, 2, 1_000_001), later).is_empty(),
            "it failed after the change"
        );
        assert_eq!(corrections.groups_to_clear(&state(3, 2, 999_000), later), ["web".parse().unwrap()]);
        assert!(corrections.groups_to_clear(&state(3, 2, 999_000), now.plus(CHANGE_RETENTION)).is_empty());
    }
}
