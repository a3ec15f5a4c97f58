//! The part of `steadfast status --json` that the oracles read.
//!
//! These are not the types of the crate `api`: the test reads the output as a script would, from any release.

use std::fmt;

use serde::Deserialize;

use crate::names;
use crate::topology::HostId;

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Status {
    pub(crate) node: String,
    pub(crate) leader: Option<String>,
    pub(crate) revision: u64,
    #[serde(rename = "standing")]
    pub(crate) membership: Membership,
    pub(crate) quorum: Quorum,
    pub(crate) nodes: Vec<NodeStatus>,
    pub(crate) groups: Vec<GroupStatus>,
    pub(crate) alarms: Vec<Alarm>,
    /// Set by [`Self::without_instability`].
    #[serde(skip)]
    pub(crate) has_unstable_resource: bool,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Membership {
    pub(crate) phase: String,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Quorum {
    pub(crate) has: bool,
    pub(crate) votes: usize,
    pub(crate) present: usize,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct NodeStatus {
    pub(crate) name: String,
    pub(crate) state: String,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct GroupStatus {
    pub(crate) name: String,
    pub(crate) state: String,
    pub(crate) owner: Option<String>,
    pub(crate) reason: String,
    pub(crate) degraded: Option<String>,
    /// Absent in programs that predate the forecast.
    pub(crate) protection: Option<Protection>,
    pub(crate) if_lost: Option<IfLost>,
    /// Empty unless the cluster tracks the group's replicas.
    #[serde(default)]
    pub(crate) replication: Vec<ReplicaStatus>,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct ReplicaStatus {
    pub(crate) node: String,
    pub(crate) state: String,
    #[serde(default)]
    pub(crate) in_sync: bool,
    #[serde(default)]
    pub(crate) missing_slots: Vec<String>,
    pub(crate) problem: Option<String>,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Protection {
    pub(crate) state: String,
    pub(crate) reason: String,
    /// Only the nodes whose loss affects the group.
    #[serde(default)]
    pub(crate) losses: Vec<Loss>,
}

/// The forecast for one group if `node` is lost.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Loss {
    pub(crate) node: String,
    pub(crate) outcome: Outcome,
    pub(crate) successor: Option<String>,
    pub(crate) after_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Outcome {
    Takeover,
    Continues,
    Interrupted,
    Down,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct IfLost {
    pub(crate) after_ms: Option<u64>,
    pub(crate) reason: String,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Alarm {
    pub(crate) event: u32,
    pub(crate) node: String,
    pub(crate) text: String,
}

impl Status {
    /// Removes the alarm about a crash loop. It outlasts its cause by up to 10 minutes, and must not count as the report
    /// of an outage in that time.
    pub(crate) fn without_instability(mut self) -> Self {
        let is_instability = |text: &str| text.contains("is unstable");
        self.has_unstable_resource =
            self.alarms.extract_if(.., |alarm| is_instability(&alarm.text)).count() > 0;
        self.groups
            .iter_mut()
            .for_each(|group| drop(group.degraded.take_if(|reason| is_instability(reason))));
        self
    }

    /// The instances of all groups whose replicas the cluster tracks.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = &ReplicaStatus> {
        self.groups.iter().flat_map(|group| &group.replication)
    }

    /// `None` if the node is down and outside the in-sync set.
    pub(crate) fn instance_on(&self, node: HostId) -> Option<&ReplicaStatus> {
        self.replicas().find(|instance| instance.node == node.to_string())
    }

    /// Whether the responding node is a member that has quorum.
    pub(crate) fn is_quorate(&self) -> bool {
        self.quorum.has && self.membership.phase == "member"
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.is_quorate() && self.leader.as_ref() == Some(&self.node)
    }

    /// The group that had this name before any rename.
    pub(crate) fn group(&self, original_name: &str) -> Option<&GroupStatus> {
        self.groups.iter().find(|group| names::original(&group.name) == original_name)
    }
}

impl GroupStatus {
    /// Why the group would not survive the loss of a node, if it is meant to and would not.
    pub(crate) fn unprotected_reason(&self) -> Option<&str> {
        match (&self.protection, &self.if_lost) {
            (Some(protection), _) => (protection.state == "unprotected").then_some(&protection.reason),
            (None, Some(if_lost)) => if_lost.after_ms.is_none().then_some(&if_lost.reason),
            (None, None) => None,
        }
    }
}

impl ReplicaStatus {
    pub(crate) fn is_streaming(&self) -> bool {
        self.state == "streaming"
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (phase, leader) = (&self.membership.phase, self.leader.as_deref().unwrap_or("none"));
        write!(f, "{phase}, leader {leader}, {} of {} votes", self.quorum.present, self.quorum.votes)?;
        for node in &self.nodes {
            write!(f, ", {} {}", node.name, node.state)?;
        }
        for group in &self.groups {
            let owner = group.owner.as_deref().unwrap_or("no node");
            write!(f, "\n    group {} is {} on {owner}: {}", group.name, group.state, group.reason)?;
            if let Some(protection) = &group.protection {
                write!(f, "; {}: {}", protection.state, protection.reason)?;
            }
            group.replication.iter().try_for_each(|instance| write!(f, "\n      {instance}"))?;
        }
        self.alarms.iter().try_for_each(|alarm| write!(f, "\n    {alarm}"))
    }
}

impl fmt::Display for ReplicaStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}, {}", self.node, self.state, if self.in_sync { "in sync" } else { "not in sync" })?;
        self.problem.iter().try_for_each(|problem| write!(f, ", {problem}"))
    }
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "alarm {} for {}: {}", self.event, self.node, self.text)
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.outcome {
            Outcome::Takeover => "takeover",
            Outcome::Continues => "no interruption",
            Outcome::Interrupted => "interruption, then service",
            Outcome::Down => "the group stays down",
        })?;
        self.successor.iter().try_for_each(|successor| write!(f, " by {successor}"))?;
        self.after_ms.iter().try_for_each(|after_ms| write!(f, " after {after_ms} ms"))
    }
}

#[cfg(test)]
impl Status {
    /// The status that `node` reports in a healthy cluster of three nodes, in which `n1` leads and `n2` runs `web`.
    pub(crate) fn healthy(node: &str) -> Self {
        let nodes = ["n1", "n2", "n3"].map(|name| serde_json::json!({"name": name, "state": "up"}));
        let loss =
            serde_json::json!({"node": "n2", "outcome": "takeover", "successor": "n3", "after_ms": 1450});
        let status = serde_json::json!({
            "node": node, "leader": "n1", "revision": 9, "standing": {"phase": "member"},
            "quorum": {"has": true, "votes": 3, "present": 3}, "nodes": nodes, "alarms": [],
            "groups": [{"name": "web", "state": "online", "owner": "n2", "reason": "",
                        "protection": {"state": "protected", "reason": "", "losses": [loss]}}],
        });
        serde_json::from_value(status).unwrap()
    }

    pub(crate) fn with_alarm(mut self, text: &str) -> Self {
        self.alarms.push(Alarm { event: 1, node: "n2".to_owned(), text: text.to_owned() });
        self
    }

    pub(crate) fn without_protection(mut self) -> Self {
        self.groups[0].protection.as_mut().unwrap().state = "unprotected".to_owned();
        self
    }
}
