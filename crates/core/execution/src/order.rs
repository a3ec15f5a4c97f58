//! Orders from the leader to a node, and reports from a node to the leader.
//!
//! Both go between nodes of different versions: what is added has a default, and nothing is taken away.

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
    /// The group to take it with.
    pub group: GroupName,
    /// With which resource of it; nothing: with the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource: Option<ResourceName>,
    /// In which ownership of the group. A node that has it in another one refuses.
    pub generation: Generation,
    /// The node must have applied this revision of the database before it acts.
    pub revision: Revision,
    /// Why, for events and logs.
    pub reason: String,
}

/// The state of a node: all of it, or the changes since an earlier report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The node that reports.
    pub node: NodeId,
    /// Which life of its daemon. Numbers of one life mean nothing in another.
    pub incarnation: Incarnation,
    /// Grows with every change.
    pub number: u64,
    /// It says only what has changed since this number; zero: it is whole.
    pub since: u64,
    /// What the node has applied of the database.
    pub revision: Revision,
    /// Its daemon is asked to stop: what runs there should leave.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
    /// Groups of which anything is there, or was when `since` was told.
    pub groups: BTreeMap<GroupName, CopyReport>,
}

/// A group on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyReport {
    /// The ownership in which it is open; none: it is closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open: Option<Generation>,
    /// It is primary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub primary: bool,
    /// It is just becoming the primary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub promoting: bool,
    /// How well it would do as the primary, as it rates itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion: Option<i32>,
    /// Its resources. Others are offline.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub resources: BTreeMap<ResourceName, ResourceReport>,
    /// Failures that are not in the database yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<FailureSeen>,
    /// Resources that were added while it ran, and have not run yet. Leaders before protocol 3 ignore them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub added: BTreeSet<ResourceName>,
}

impl CopyReport {
    /// Whether there is anything to say.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A resource on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceReport {
    /// State of the resource.
    pub state: State,
    /// What it last said, where that is worth telling: why it failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub text: String,
}

/// Why a resource cannot run on a node. It is sent as the text of [`ResourceReport`], which members of every
/// version know and show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cause {
    text: String,
    is_doubtful: bool,
}

impl Cause {
    const CERTAIN: &str = "cannot run here: ";
    const DOUBTFUL: &str = "could not run here: ";

    pub(crate) fn certain(why: &str) -> Self {
        Self { text: format!("{}{why}", Self::CERTAIN), is_doubtful: false }
    }

    pub(crate) fn doubtful(why: &str) -> Self {
        Self { text: format!("{}{why}", Self::DOUBTFUL), is_doubtful: true }
    }

    /// The cause that a report tells, if it tells one.
    fn read(report: &ResourceReport) -> Option<Self> {
        let is_down = matches!(report.state, State::Offline | State::Failed);
        let is_doubtful = report.text.starts_with(Self::DOUBTFUL);
        let is_cause = is_doubtful || report.text.starts_with(Self::CERTAIN);
        (is_down && is_cause).then(|| Self { text: report.text.clone(), is_doubtful })
    }

    /// The whole text.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The cause alone.
    #[must_use]
    pub fn reason(&self) -> &str {
        let prefix = if self.is_doubtful { Self::DOUBTFUL } else { Self::CERTAIN };
        self.text.strip_prefix(prefix).unwrap_or(&self.text)
    }

    /// Whether nobody can tell any more if it still holds.
    #[must_use]
    pub fn is_doubtful(&self) -> bool {
        self.is_doubtful
    }
}

/// The reason of a failure begins so if the resource is new in a group that runs. Such a failure says nothing of the
/// node: the group stays where it is, and the resource is tried again there.
const OF_NEWCOMER: &str = "new in a running group: ";

/// The reason of a failure of a resource that is new in a group that runs.
pub(crate) fn reason_of_newcomer(why: &str) -> String {
    format!("{OF_NEWCOMER}{why}")
}

/// Whether a failure is one of a resource that is new in a group that runs.
#[must_use]
pub fn is_of_newcomer(reason: &str) -> bool {
    reason.starts_with(OF_NEWCOMER)
}

impl ResourceReport {
    /// Whether its start failed, and is repeated after a pause.
    #[must_use]
    pub fn waits_to_start(&self) -> bool {
        self.state == State::Starting && !self.text.is_empty()
    }

    /// Why the resource cannot run on the node that reports, if something outside it is the cause.
    #[must_use]
    pub fn cause(&self) -> Option<Cause> {
        Cause::read(self)
    }
}

/// A failure, as its node noticed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureSeen {
    /// The resource that failed.
    pub resource: ResourceName,
    /// When, on that node's wall clock.
    pub at: Timestamp,
    /// It could not be started, rather than having run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub at_start: bool,
    /// Why, in a line.
    pub reason: String,
}

/// The leader's answer to a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Sequel {
    /// It is known now.
    Known,
    /// Something before it is not known: a whole one is wanted.
    SendAll,
}

/// The last reports of all nodes, as their leader has them. Shared, so that a copy costs nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reports(BTreeMap<NodeId, Arc<Report>>);

impl Reports {
    /// Takes in a report.
    pub fn take(&mut self, report: Report) -> Sequel {
        let Some(known) = self.0.get_mut(&report.node).filter(|_| report.since > 0) else {
            return match report.since {
                0 => {
                    self.whole(report);
                    Sequel::Known
                }
                _ => Sequel::SendAll,
            };
        };
        if known.incarnation != report.incarnation || known.number < report.since {
            return Sequel::SendAll;
        }
        // Nothing has changed on the node since this number, up to this revision.
        if report.number >= known.number && report.revision > known.revision {
            Arc::make_mut(known).revision = report.revision;
        }
        // One that was overtaken says nothing new.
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
        Sequel::Known
    }

    fn whole(&mut self, mut report: Report) {
        let overtaken =
            |known: &Arc<Report>| known.incarnation == report.incarnation && known.number > report.number;
        if self.0.get(&report.node).is_some_and(overtaken) {
            return;
        }
        report.groups.retain(|_, copy| !copy.is_empty());
        self.0.insert(report.node, Arc::new(report));
    }

    /// The last report of a node.
    #[must_use]
    pub fn latest(&self, node: NodeId) -> Option<&Report> {
        self.0.get(&node).map(Arc::as_ref)
    }

    /// A node's word counts no more: it is gone, or its daemon began anew.
    pub fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = &Report> {
        self.0.values().map(Arc::as_ref)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(number: u64, since: u64, groups: &[(&str, Option<u64>)]) -> Report {
        let copy = |open: Option<u64>| CopyReport { open: open.map(Generation), ..CopyReport::default() };
        let groups =
            groups.iter().map(|(name, open)| (GroupName::new(*name).unwrap(), copy(*open))).collect();
        let (node, incarnation) = (NodeId(1), Incarnation([1; 8]));
        Report { node, incarnation, number, since, revision: Revision(number), leaving: false, groups }
    }

    #[test]
    fn what_has_changed_is_put_into_what_was_known() {
        let mut reports = Reports::default();
        assert_eq!(reports.take(report(1, 0, &[("a", Some(1)), ("b", Some(2))])), Sequel::Known);
        assert_eq!(reports.take(report(3, 1, &[("a", None), ("c", Some(3))])), Sequel::Known);
        let known: Vec<&str> =
            reports.latest(NodeId(1)).unwrap().groups.keys().map(GroupName::as_str).collect();
        assert_eq!(known, ["b", "c"]);
    }

    #[test]
    fn without_what_came_before_all_of_it_is_asked_for() {
        let mut reports = Reports::default();
        assert_eq!(reports.take(report(2, 1, &[])), Sequel::SendAll, "nothing is known");
        reports.take(report(2, 0, &[]));
        assert_eq!(reports.take(report(9, 5, &[])), Sequel::SendAll, "3 to 5 are not known");
        let other_life = Report { incarnation: Incarnation([2; 8]), ..report(3, 2, &[]) };
        assert_eq!(reports.take(other_life), Sequel::SendAll);
    }

    #[test]
    fn a_node_on_which_nothing_changes_still_says_what_it_has_applied() {
        let mut reports = Reports::default();
        reports.take(report(3, 0, &[("a", Some(1))]));
        let same = Report { revision: Revision(9), ..report(3, 3, &[]) };
        assert_eq!(reports.take(same), Sequel::Known);
        let known = reports.latest(NodeId(1)).unwrap();
        assert_eq!((known.revision, known.groups.len()), (Revision(9), 1));
    }

    #[test]
    fn one_that_was_overtaken_changes_nothing() {
        let mut reports = Reports::default();
        reports.take(report(1, 0, &[("a", Some(1))]));
        reports.take(report(3, 1, &[("a", Some(3))]));
        assert_eq!(reports.take(report(2, 1, &[("a", Some(2))])), Sequel::Known);
        assert_eq!(reports.take(report(2, 0, &[("a", Some(2))])), Sequel::Known);
        let a = GroupName::new("a").unwrap();
        assert_eq!(reports.latest(NodeId(1)).unwrap().groups[&a].open, Some(Generation(3)));
    }
}
