//! The conditions that keep an incident open: alarms, failed node checks, and the leader's forecast for the groups.

use super::Notifier;
use super::occurrence::{GROUP_DEGRADED, GROUP_DOWN, NODE_DOWN, Occurrence, QUORUM_LOST, Subject};
use crate::running::notes::collect_agent_attributes;
use crate::status::alarms;
use crate::status::groups::ClusterGroups;
use crate::tiebreaker::slow_witness_alarm;
use model::desired::NotifySpec;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The current conditions, as one or more nodes see them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Conditions {
    /// Each condition, with the number of the event that reports its beginning.
    pub(super) active: BTreeSet<(u32, Subject)>,
    /// Whether the leader has contributed. Otherwise the state of the groups is unknown.
    pub(super) includes_groups: bool,
}

impl Conditions {
    /// The conditions that this node sees. Call it below real-time priority.
    pub(super) fn observe(notifier: &Notifier) -> Self {
        let node = &notifier.node;
        // Without a state, the alarms of the node itself remain, and `includes_groups` marks the rest as unknown.
        let (state, quorum) = (node.last_known_state().unwrap_or_default(), node.quorum());
        let mut alarms = crate::reachability::reachability_alarms(&notifier.reachability);
        alarms.extend(slow_witness_alarm(node));
        let alarms = alarms::collect_alarms(
            &notifier.overview,
            &state,
            &quorum,
            &ClusterGroups { groups: Vec::new(), alarms, failed_on: Default::default() },
        );
        let mut active: BTreeSet<_> =
            alarms.into_iter().map(|alarm| (alarm.event, Subject::Node(alarm.node))).collect();
        let of_files = crate::status::files::file_alarms(node, &state).into_iter();
        active.extend(of_files.map(|(group, alarm)| (alarm.event, Subject::Group(group.to_string()))));
        if !quorum.has {
            active.insert((QUORUM_LOST, Subject::Quorum));
        }
        let own = collect_agent_attributes(&notifier.running).remove(node.name().as_str());
        let result = |check: &str| own.as_ref()?.get(check);
        if state
            .spec
            .checks
            .iter()
            .any(|check| result(check.name.as_str()).is_some_and(|value| value == "failed"))
        {
            active.insert((events::NodeCheckFailed::ENTRY.id, Subject::Node(node.name().to_string())));
        }
        let groups = crate::forecast::group_conditions(&notifier.forecaster).filter(|_| quorum.has);
        active.extend(
            groups.iter().flatten().map(|(event, group)| (*event, Subject::Group(group.to_string()))),
        );
        Self { active, includes_groups: groups.is_some() }
    }

    pub(super) fn extend_with(&mut self, other: &Self) {
        self.active.extend(other.active.iter().cloned());
        self.includes_groups |= other.includes_groups;
    }

    /// Whether the condition that an event reported still holds.
    pub(super) fn sustains(&self, occurrence: &Occurrence, recipient: &NotifySpec) -> bool {
        let holds = |event: u32| match &occurrence.subject {
            Subject::Others => self.active.iter().any(|(active, subject)| {
                let is_selected = |group: &String| crate::hooks::selects_group(recipient, Some(group));
                *active == event && !matches!(subject, Subject::Group(group) if !is_selected(group))
            }),
            subject => self.active.contains(&(event, subject.clone())),
        };
        match occurrence.subject {
            Subject::Quorum => holds(QUORUM_LOST),
            _ if occurrence.is_group_failure() => holds(GROUP_DOWN) || holds(GROUP_DEGRADED),
            _ => holds(occurrence.event),
        }
    }

    /// Whether the node that would report the conditions of a subject cannot be heard.
    pub(super) fn is_unknown(&self, subject: &Subject) -> bool {
        match subject {
            Subject::Quorum => false,
            Subject::Node(_) => self.active.contains(&(NODE_DOWN, subject.clone())),
            Subject::Group(_) | Subject::Others => !self.includes_groups,
        }
    }
}

#[cfg(test)]
crate::golden::formats!("incidents-conditions": Conditions);
