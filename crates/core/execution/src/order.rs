//! Orders from the leader to a node, and reports from a node to the leader.
//!
//! Both are exchanged between nodes of different versions: a new field needs a default, and no field may be removed.
//! They contain runtime names, so a rename does not outdate those in flight.

use continuity::NameMap;
use model::stored::ClusterState;
use model::{Generation, GroupName, Incarnation, NodeId, ResourceName, Revision, Timestamp};
use planner::{Action, State};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A step for a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The action to take.
    pub action: Action,
    /// The target group.
    pub group: GroupName,
    /// The target resource; `None` if the action applies to the whole group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource: Option<ResourceName>,
    /// The generation of the ownership. A node that owns the group in another generation refuses the order.
    pub generation: Generation,
    /// The incarnation of the report on which the order is based, if any. A daemon that has restarted since refuses the
    /// order: its predecessor's last report asks for a drain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<Incarnation>,
    /// The node must have applied this revision of the database before it acts.
    pub revision: Revision,
    /// The reason for the step, for events and logs.
    pub reason: String,
    /// For a demotion: the plan restarts the instance and promotes it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stays_primary: bool,
}

/// The argument of a monitor call that is part of the recovery of a failed instance of an OCF agent. It selects the
/// notifications that precede the call, and is not passed to the agent.
pub const RECOVERY_ARGUMENT: &str = "recovery";

/// The state of a node, either in full or as the changes since an earlier report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The node that reports.
    pub node: NodeId,
    /// The incarnation of its daemon. Report numbers are comparable only within one incarnation.
    pub incarnation: Incarnation,
    /// The sequence number, which increases with every change.
    pub number: u64,
    /// The report contains only the changes since this sequence number. Zero means a full report.
    pub since: u64,
    /// The latest database revision that the node has applied.
    pub revision: Revision,
    /// The daemon is shutting down, so its groups should be moved away.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
    /// The groups on the node. In an incremental report, an empty entry removes the group.
    pub groups: BTreeMap<GroupName, InstanceReport>,
}

impl Report {
    fn rename(&mut self, names: &NameMap) {
        for (group, copy) in self.groups.iter_mut().filter(|(group, _)| names.affects_group(group)) {
            names.rename_resources(group, &mut copy.resources);
            names.rename_resources(group, &mut copy.observations);
            copy.added = names.map_resources(group, &copy.added);
            for failure in &mut copy.failures {
                failure.resource = names.map_resource(group, &failure.resource);
            }
        }
        names.rename_groups(&mut self.groups);
    }
}

/// The state of a group on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceReport {
    /// The generation in which the group is open; `None` if it is closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open: Option<Generation>,
    /// Whether the instance is primary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub primary: bool,
    /// Whether a promotion is in progress.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub promoting: bool,
    /// The promotion score that the instance reports. Higher is better.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion: Option<i32>,
    /// The group's resources. A resource without an entry is offline.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub resources: BTreeMap<ResourceName, ResourceReport>,
    /// Failures that are not in the database yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<ObservedFailure>,
    /// Resources that were added while the group ran, and have not run yet. Leaders before protocol 3 ignore them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub added: BTreeSet<ResourceName>,
    /// The replication state of the running instance, if the cluster tracks the group's replicas. Since protocol 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<model::stored::ReplicationReport>,
    /// The result of the group's drill, and its last start, on a node that does not own it. Since protocol 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<crate::drill::StandbyReport>,
    /// The findings about the resources that run. Since protocol 5.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub observations: BTreeMap<ResourceName, crate::observation::Observation>,
    /// The state of the group's arbitration, if the node takes part in it. Since protocol 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arbitration: Option<Box<crate::arbitrated::ArbitrationReport>>,
}

impl InstanceReport {
    /// Whether there is nothing to report.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The state of a resource on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceReport {
    /// State of the resource.
    pub state: State,
    /// The resource's latest message, such as the reason for a failure; may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub text: String,
}

/// Why a resource cannot run on a node. It is encoded in the text of a [`ResourceReport`], which members of every
/// version can read and display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObstacleCause {
    text: String,
    is_unconfirmed: bool,
}

impl ObstacleCause {
    // Other nodes parse these prefixes, including nodes of other versions. Do not change them.
    const CONFIRMED_PREFIX: &str = "cannot run here: ";
    const UNCONFIRMED_PREFIX: &str = "could not run here: ";

    pub(crate) fn confirmed(why: &str) -> Self {
        Self { text: format!("{}{why}", Self::CONFIRMED_PREFIX), is_unconfirmed: false }
    }

    pub(crate) fn unconfirmed(why: &str) -> Self {
        Self { text: format!("{}{why}", Self::UNCONFIRMED_PREFIX), is_unconfirmed: true }
    }

    /// Parses the cause from a report, if the report has one.
    pub(crate) fn from_report(report: &ResourceReport) -> Option<Self> {
        let is_down = matches!(report.state, State::Offline | State::Failed);
        let is_unconfirmed = report.text.starts_with(Self::UNCONFIRMED_PREFIX);
        let is_cause = is_unconfirmed || report.text.starts_with(Self::CONFIRMED_PREFIX);
        (is_down && is_cause).then(|| Self { text: report.text.clone(), is_unconfirmed })
    }

    /// The full text, including the prefix.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The text without the prefix.
    pub fn reason(&self) -> &str {
        let prefix = if self.is_unconfirmed { Self::UNCONFIRMED_PREFIX } else { Self::CONFIRMED_PREFIX };
        self.text.strip_prefix(prefix).unwrap_or(&self.text)
    }

    /// Whether the cause can no longer be verified, and so may no longer apply.
    pub fn is_unconfirmed(&self) -> bool {
        self.is_unconfirmed
    }
}

/// The prefix of the failure reason of a resource that is new in a running group. Such a failure does not count against
/// the node: the group stays there, and the resource is retried. The prefix is stored and parsed; do not change it.
const NEWCOMER_PREFIX: &str = "new in a running group: ";

/// Marks a failure reason as that of a resource that is new in a running group.
pub(crate) fn newcomer_failure_reason(why: &str) -> String {
    format!("{NEWCOMER_PREFIX}{why}")
}

/// Whether a failure reason is that of a resource that is new in a running group.
pub fn is_newcomer_failure(reason: &str) -> bool {
    reason.starts_with(NEWCOMER_PREFIX)
}

/// Returns a failure reason without the mark of a resource that is new or changed in a running group.
pub(crate) fn without_newcomer_prefix(reason: &str) -> &str {
    reason.strip_prefix(NEWCOMER_PREFIX).unwrap_or(reason)
}

impl ResourceReport {
    /// Whether the start failed and will be retried after a delay.
    pub fn awaits_start_retry(&self) -> bool {
        self.state == State::Starting && !self.text.is_empty()
    }

    /// Why the resource cannot run on the reporting node, if the cause is external to the resource.
    pub fn cause(&self) -> Option<ObstacleCause> {
        ObstacleCause::from_report(self)
    }
}

/// A resource failure, as detected by its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedFailure {
    /// The resource that failed.
    pub resource: ResourceName,
    /// The time of the failure, on that node's wall clock.
    pub at: Timestamp,
    /// Whether the resource failed to start, as opposed to failing while it ran.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub at_start: bool,
    /// A one-line reason.
    pub reason: String,
}

/// The leader's response to a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReportAck {
    /// The report was accepted.
    Known,
    /// The leader lacks an earlier report, and requests a full one.
    SendAll,
}

/// The latest report of each node, as held by the leader. Reports are reference-counted, so cloning is cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reports(BTreeMap<NodeId, Arc<Report>>);

impl Reports {
    /// Merges a full or incremental report into the node's known state.
    pub fn merge(&mut self, report: Report) -> ReportAck {
        let Some(known) = self.0.get_mut(&report.node).filter(|_| report.since > 0) else {
            return match report.since {
                0 => {
                    self.store_full_report(report);
                    ReportAck::Known
                }
                _ => ReportAck::SendAll,
            };
        };
        if known.incarnation != report.incarnation || known.number < report.since {
            return ReportAck::SendAll;
        }
        // The node's state as of this sequence number still holds at the newer revision.
        if report.number >= known.number && report.revision > known.revision {
            Arc::make_mut(known).revision = report.revision;
        }
        // Ignore the contents of a report that arrives out of order.
        if report.number > known.number {
            let known = Arc::make_mut(known);
            known.number = report.number;
            known.leaving |= report.leaving;
            for (group, copy) in report.groups {
                match copy.is_empty() {
                    true => drop(known.groups.remove(&group)),
                    false => drop(known.groups.insert(group, copy)),
                }
            }
        }
        ReportAck::Known
    }

    fn store_full_report(&mut self, mut report: Report) {
        let is_newer =
            |known: &Arc<Report>| known.incarnation == report.incarnation && known.number > report.number;
        if self.0.get(&report.node).is_some_and(is_newer) {
            return;
        }
        report.groups.retain(|_, copy| !copy.is_empty());
        self.0.insert(report.node, Arc::new(report));
    }

    /// Replaces the runtime names with the names that `state` configures, as all readers of the reports expect.
    #[must_use]
    pub fn with_configured_names(mut self, state: &ClusterState) -> Self {
        let names = NameMap::to_configured(&state.runtime_names);
        for report in self.0.values_mut().filter(|_| !names.is_empty()) {
            if report.groups.keys().any(|group| names.affects_group(group)) {
                Arc::make_mut(report).rename(&names);
            }
        }
        self
    }

    /// The latest report of a node.
    pub fn latest(&self, node: NodeId) -> Option<&Report> {
        self.0.get(&node).map(Arc::as_ref)
    }

    /// The latest report of a node, if the node had applied `revision` by then.
    pub fn as_of(&self, node: NodeId, revision: Revision) -> Option<&Report> {
        self.latest(node).filter(|report| report.revision >= revision)
    }

    /// Discards a node's report, because the node is gone or its daemon has restarted.
    pub fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Iterates over the latest reports of all nodes.
    pub fn iter(&self) -> impl Iterator<Item = &Report> {
        self.0.values().map(Arc::as_ref)
    }
}

#[cfg(test)]
crate::golden::formats!("order": Order, Report, InstanceReport as "CopyReport", ResourceReport, ObservedFailure, ReportAck);

#[cfg(test)]
mod tests {
    use super::*;

    fn report(number: u64, since: u64, groups: &[(&str, Option<u64>)]) -> Report {
        let copy =
            |open: Option<u64>| InstanceReport { open: open.map(Generation), ..InstanceReport::default() };
        let groups =
            groups.iter().map(|(name, open)| (GroupName::new(*name).unwrap(), copy(*open))).collect();
        let (node, incarnation) = (NodeId(1), Incarnation([1; 8]));
        Report { node, incarnation, number, since, revision: Revision(number), leaving: false, groups }
    }

    #[test]
    fn incremental_report_is_merged() {
        let mut reports = Reports::default();
        assert_eq!(reports.merge(report(1, 0, &[("a", Some(1)), ("b", Some(2))])), ReportAck::Known);
        assert_eq!(reports.merge(report(3, 1, &[("a", None), ("c", Some(3))])), ReportAck::Known);
        let known: Vec<&str> =
            reports.latest(NodeId(1)).unwrap().groups.keys().map(GroupName::as_str).collect();
        assert_eq!(known, ["b", "c"]);
    }

    #[test]
    fn missing_base_requests_full_report() {
        let mut reports = Reports::default();
        assert_eq!(reports.merge(report(2, 1, &[])), ReportAck::SendAll, "nothing is known");
        reports.merge(report(2, 0, &[]));
        assert_eq!(reports.merge(report(9, 5, &[])), ReportAck::SendAll, "3 to 5 are not known");
        let restarted = Report { incarnation: Incarnation([2; 8]), ..report(3, 2, &[]) };
        assert_eq!(reports.merge(restarted), ReportAck::SendAll);
    }

    #[test]
    fn unchanged_report_updates_applied_revision() {
        let mut reports = Reports::default();
        reports.merge(report(3, 0, &[("a", Some(1))]));
        let same = Report { revision: Revision(9), ..report(3, 3, &[]) };
        assert_eq!(reports.merge(same), ReportAck::Known);
        let known = reports.latest(NodeId(1)).unwrap();
        assert_eq!((known.revision, known.groups.len()), (Revision(9), 1));
    }

    #[test]
    fn out_of_order_report_is_ignored() {
        let mut reports = Reports::default();
        reports.merge(report(1, 0, &[("a", Some(1))]));
        reports.merge(report(3, 1, &[("a", Some(3))]));
        assert_eq!(reports.merge(report(2, 1, &[("a", Some(2))])), ReportAck::Known);
        assert_eq!(reports.merge(report(2, 0, &[("a", Some(2))])), ReportAck::Known);
        let a = GroupName::new("a").unwrap();
        assert_eq!(reports.latest(NodeId(1)).unwrap().groups[&a].open, Some(Generation(3)));
    }
}
