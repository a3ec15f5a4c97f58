//! The placement settings of groups: constraints, preferences and colocation.
//!
//! Every setting has a neutral default, so a configuration lists only what it needs. The planner implements their
//! effect on placement, and `docs/placement.md` documents it.

use super::rule::Rule;
use crate::{GroupName, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// A placement preference. Scores are added up, and the node with the highest sum wins.
pub type Score = i32;

/// The largest absolute value of a score, which keeps sums from overflowing.
pub const SCORE_MAX: Score = 1_000_000;

/// A single item or a set of alternatives: `"ip"` or `["disk-a", "disk-b"]`. In a list of these, every entry is
/// required; within an entry, any one alternative is enough.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
pub enum AnyOf<T> {
    /// A single item.
    One(T),
    /// Alternatives, of which any one is enough.
    Any(Vec<T>),
}

impl<T> AnyOf<T> {
    /// All listed items.
    pub fn names(&self) -> &[T] {
        match self {
            Self::One(item) => std::slice::from_ref(item),
            Self::Any(any) => any,
        }
    }

    /// All listed items, to be changed in place.
    pub fn names_mut(&mut self) -> &mut [T] {
        match self {
            Self::One(item) => std::slice::from_mut(item),
            Self::Any(any) => any,
        }
    }
}

impl<T> From<T> for AnyOf<T> {
    fn from(item: T) -> Self {
        Self::One(item)
    }
}

impl<T: fmt::Display> fmt::Display for AnyOf<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<String> = self.names().iter().map(ToString::to_string).collect();
        f.write_str(&names.join(" or "))
    }
}

/// Another group, or only its primary: `db` or `db:primary`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Target {
    /// The referenced group.
    pub group: GroupName,
    /// Refers only to the primary instance.
    pub primary: bool,
}

/// A string that is neither a group name nor `NAME:primary`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is neither a group name nor `NAME:primary`")]
pub struct ParseTargetError(String);

impl FromStr for Target {
    type Err = ParseTargetError;
    fn from_str(text: &str) -> Result<Self, ParseTargetError> {
        let (name, primary) = match text.strip_suffix(":primary") {
            Some(name) => (name, true),
            None => (text, false),
        };
        let group = GroupName::new(name).map_err(|_| ParseTargetError(text.chars().take(80).collect()))?;
        Ok(Self { group, primary })
    }
}

impl TryFrom<String> for Target {
    type Error = ParseTargetError;
    fn try_from(text: String) -> Result<Self, ParseTargetError> {
        text.parse()
    }
}

impl From<Target> for String {
    fn from(target: Target) -> Self {
        target.to_string()
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.group, if self.primary { ":primary" } else { "" })
    }
}

/// The placement and recovery settings of a group, other than its owners and failback.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupPolicy {
    /// Groups with a higher priority are placed first and can displace those with a lower one.
    #[serde(skip_serializing_if = "is_default")]
    pub priority: i32,
    /// The score for staying on the current node. It applies only if `failback` allows the group to move.
    #[serde(skip_serializing_if = "is_default")]
    pub stickiness: Score,
    /// The score of each node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub scores: BTreeMap<NodeName, Score>,
    /// Rules based on node attributes or the time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<Rule>,
    /// Mandatory colocation: the group runs only where all of these run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub runs_with: Vec<Target>,
    /// Mandatory anti-colocation: the group never runs where one of these runs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub never_with: Vec<Target>,
    /// The score for running where these run. A negative score prefers other nodes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub near: BTreeMap<Target, Score>,
    /// The scope of separation, both between groups and between the instances of a clone.
    #[serde(skip_serializing_if = "is_default")]
    pub apart_by: SeparationScope,
    /// Dependencies: the group is online only while these are.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub start_after: Vec<AnyOf<Target>>,
    /// Optional ordering: these start first if both have to start at the same time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub prefer_after: Vec<GroupName>,
    /// The node capacity that the group uses, in the units of `[[node]]`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub uses: BTreeMap<String, u64>,
    /// The cluster monitors the group and reports its state, but takes no action on it.
    #[serde(skip_serializing_if = "is_default")]
    pub unmanaged: bool,
    /// The limit on restarts of its resources on the same node. A resource can override it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarts: Option<FailureLimit>,
    /// The limit on failovers, after which automatic recovery stops.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failovers: Option<FailureLimit>,
    /// The action taken if the group is found online on two nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub found_twice: MultipleActivePolicy,
    /// Makes the group a clone, which runs on several nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clones: Option<Clones>,
    /// The time for which another node must have been better before the group fails back to it, in milliseconds. Since
    /// protocol 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failback_delay_ms: Option<u64>,
    /// Commands that run on a node that gains or loses the group. Since protocol 3.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<super::GroupHook>,
    /// The name of the group in the previous configuration. Since protocol 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renamed_from: Option<GroupName>,
    /// How standbys verify that they can start the group. Since protocol 4.
    #[serde(skip_serializing_if = "is_default")]
    pub drill: super::DrillPolicy,
    /// The files and directories that are published to all nodes. Since protocol 4.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<crate::AbsolutePath>,
    /// The directories whose contents a move or a takeover may leave behind. Since protocol 5.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub disposable: Vec<crate::AbsolutePath>,
    /// Whether standbys probe the ports and the backends of the group's services; by default, they do. Since protocol 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network_probes: Option<bool>,
    /// The group runs with a current replica of this database, or else with its primary. Since protocol 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reads_from: Option<GroupName>,
    /// Whether the group runs on a node that has no quorum. Since protocol 5.
    #[serde(skip_serializing_if = "is_default")]
    pub without_quorum: super::WithoutQuorum,
}

impl GroupPolicy {
    /// The groups without which this group does not run, including every alternative.
    pub fn prerequisites(&self) -> impl Iterator<Item = &GroupName> {
        let targets = self.start_after.iter().flat_map(AnyOf::names).chain(&self.runs_with);
        targets.map(|target| &target.group).chain(&self.reads_from)
    }
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The scope within which groups or instances count as colocated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SeparationScope {
    /// The same node.
    #[default]
    Node,
    /// The same failure domain. A node without one forms its own.
    FailureDomain,
}

/// The number of failures tolerated within a time window: `"3 in 15m"` or `"never"`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct FailureLimit {
    /// The number of failures tolerated.
    pub max: u32,
    /// The window in milliseconds. Older failures do not count.
    pub within_ms: u64,
}

/// A string that is not a valid failure limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a valid limit: expected a count and a duration, such as `3 in 15m`, or `never`")]
pub struct ParseLimitError(String);

impl FromStr for FailureLimit {
    type Err = ParseLimitError;
    fn from_str(text: &str) -> Result<Self, ParseLimitError> {
        if text == "never" {
            return Ok(Self { max: 0, within_ms: 0 });
        }
        let parts = text.split_once(" in ").and_then(|(max, within)| {
            let within = super::parse_duration(within)?;
            Some((max.parse().ok()?, u64::try_from(within.as_millis()).ok()?))
        });
        let (max, within_ms) = parts
            .filter(|(max, within_ms)| *max > 0 && (1_000..=366 * 86_400_000).contains(within_ms))
            .ok_or_else(|| ParseLimitError(text.chars().take(80).collect()))?;
        Ok(Self { max, within_ms })
    }
}

impl fmt::Display for FailureLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];
        match units.into_iter().find(|(_, unit_ms)| self.within_ms.is_multiple_of(*unit_ms)) {
            Some((unit, unit_ms)) if self.max > 0 => {
                write!(f, "{} in {}{unit}", self.max, self.within_ms / unit_ms)
            }
            _ => f.write_str("never"),
        }
    }
}

impl TryFrom<String> for FailureLimit {
    type Error = ParseLimitError;
    fn try_from(text: String) -> Result<Self, ParseLimitError> {
        text.parse()
    }
}

impl From<FailureLimit> for String {
    fn from(limit: FailureLimit) -> Self {
        limit.to_string()
    }
}

/// The action taken when a group is found online on more nodes than allowed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MultipleActivePolicy {
    /// [`Self::StopAll`] if more than one of the nodes has one of the group's disks, otherwise [`Self::KeepOwner`].
    #[default]
    ByResources,
    /// Stop the group everywhere and start it once, because it is unknown which instance is intact.
    StopAll,
    /// Keep the group on its owner and stop it elsewhere.
    KeepOwner,
    /// Take no action and raise an alarm.
    Block,
}

/// The settings of a clone: a group that runs on several nodes at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clones {
    /// The maximum number of instances; `None` runs one on every eligible node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<u32>,
    /// The number of instances that dependent groups require.
    #[serde(default = "one")]
    pub min: u32,
    /// A dependent clone requires only the instance on its own node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub interleave: bool,
    /// Instances start and stop sequentially.
    #[serde(default, skip_serializing_if = "is_default")]
    pub one_by_one: bool,
    /// The number of primary instances; 0 if the instances have no roles.
    #[serde(default, skip_serializing_if = "is_default")]
    pub primaries: u32,
    /// A replica that lacks acknowledged writes is promoted if no current one is available. Since protocol 3.
    #[serde(default, skip_serializing_if = "is_default")]
    pub promote_stale: bool,
}

fn one() -> u32 {
    1
}

impl Default for Clones {
    fn default() -> Self {
        Self { max: None, min: 1, interleave: false, one_by_one: false, primaries: 0, promote_stale: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_round_trip() {
        for text in ["3 in 15m", "1 in 6h", "2 in 1d", "5 in 90s", "never"] {
            assert_eq!(text.parse::<FailureLimit>().unwrap().to_string(), text);
        }
        for bad in ["", "3", "3 in", "0 in 15m", "3 in 15", "3 in 1ms", "-1 in 15m", "3 in 9999d", "always"] {
            assert!(bad.parse::<FailureLimit>().is_err(), "{bad}");
        }
    }

    #[test]
    fn targets_round_trip() {
        for text in ["db", "db:primary"] {
            assert_eq!(text.parse::<Target>().unwrap().to_string(), text);
        }
        for bad in ["", ":primary", "db:", "db:secondary", "d b"] {
            assert!(bad.parse::<Target>().is_err(), "{bad}");
        }
    }
}
