//! Types for the outage history of groups.

use crate::word::word_enum;
use model::HumanDuration;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The part of the history to return.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct HistoryQuery {
    /// Only this group, with its timeline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The start of the period: an RFC 3339 timestamp, or a duration before now such as `7d`. The default is 30 days
    /// before its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// The end of the period, in the same form. The default is now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// The number of incidents on a page. The default is 50 and the limit is 1,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// The page of incidents. Page 1 has the newest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub page: Option<u32>,
}

impl HistoryQuery {
    /// The default of `limit`.
    pub const DEFAULT_LIMIT: u32 = 50;
    /// The maximum of `limit`.
    pub const LIMIT_MAX: u32 = 1_000;
}

/// The availability and the incidents of groups in a period.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct History {
    /// The start of the period, in RFC 3339 format.
    pub since: String,
    /// The end of the period, in RFC 3339 format.
    pub until: String,
    /// False until `steadfast cluster upgrade` has enabled the history.
    pub is_recording: bool,
    /// The configured groups, and the removed ones that had incidents in the period. Most downtime first.
    pub groups: Vec<GroupHistory>,
    /// One page of the incidents that overlap the period, newest first.
    pub incidents: Vec<Incident>,
    /// The number of incidents on all pages.
    pub incident_count: u64,
}

/// The availability of one group in a period.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GroupHistory {
    /// The group name.
    pub name: String,
    /// The virtual IPs of the group.
    pub addresses: Vec<String>,
    /// The current state, regardless of the period; null if nothing has been recorded.
    pub current: Option<HistoryPeriod>,
    /// Uptime as a percentage of uptime plus downtime; null if both are zero.
    pub availability_percent: Option<f64>,
    /// The time in which the group was online.
    pub uptime_ms: u64,
    /// The time in which the group should have been online and was not.
    pub downtime_ms: u64,
    /// The number of incidents.
    pub incidents: u64,
    /// The number of incidents that were failovers.
    pub failovers: u64,
    /// The states that overlap the period, oldest first. Empty unless the query names the group.
    pub timeline: Vec<HistoryPeriod>,
}

impl GroupHistory {
    /// Formats the availability. It is rounded down, so that only a group without downtime shows 100%.
    pub fn describe_availability(&self) -> String {
        let format = |percent: f64| format!("{:.4}%", (percent * 10_000.0).floor() / 10_000.0);
        self.availability_percent.map_or_else(|| "no data".to_owned(), format)
    }
}

/// A time in which the state of a group did not change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HistoryPeriod {
    /// The change with which it began.
    pub kind: PeriodKind,
    /// The start, in RFC 3339 format.
    pub start: String,
    /// The end, in RFC 3339 format; null for the current state.
    pub end: Option<String>,
    /// The duration, until now for the current state.
    pub duration_ms: u64,
    /// The node on which the group came online or stopped.
    pub node: Option<String>,
}

word_enum! {
    /// The change with which a period of a group's history began.
    pub enum PeriodKind {
        /// The group came online.
        Online = "online",
        /// The group came online on another node than before its outage.
        Moved = "moved",
        /// An instance became the primary.
        Promoted = "promoted",
        /// The group has `without_quorum`, and came online on a second node.
        TwoOwners = "two-owners",
        /// The group stopped serving although it should run.
        Down = "down",
        /// The group was set offline or removed.
        Offline = "offline",
    }
}

impl PeriodKind {
    /// Whether the group served clients in the period.
    pub fn is_online(self) -> bool {
        matches!(self, Self::Online | Self::Moved | Self::Promoted | Self::TwoOwners)
    }

    /// The state of the group in the period: `online`, `down` or `offline`.
    pub fn state_name(&self) -> &str {
        if self.is_online() { "online" } else { self.as_str() }
    }
}

/// An outage of one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Incident {
    /// The group name.
    pub group: String,
    /// The start, in RFC 3339 format.
    pub start: String,
    /// The end, in RFC 3339 format; null while the group is down.
    pub end: Option<String>,
    /// The duration, until now while the group is down.
    pub duration_ms: u64,
    /// The kind of cause.
    pub cause: IncidentCause,
    /// The cause in words.
    pub reason: String,
    /// The node on which the group ran before.
    pub node: Option<String>,
    /// The node on which the group came online again.
    pub recovered_on: Option<String>,
    /// The outage was unplanned, and the group recovered on another node.
    pub is_failover: bool,
    /// Only a node without quorum reports the outage. The group may be running in another partition.
    pub is_unconfirmed: bool,
    /// The consecutive phases. Their durations add up to `duration_ms`.
    pub phases: Vec<IncidentPhase>,
}

impl Incident {
    /// Formats the phases: `detection 1.4 s, lease wait 60 ms, start 12 ms`.
    pub fn describe_phases(&self) -> String {
        let describe = |part: &IncidentPhase| {
            format!("{} {}", part.phase.as_str().replace('-', " "), HumanDuration::from_ms(part.duration_ms))
        };
        self.phases.iter().map(describe).collect::<Vec<_>>().join(", ")
    }

    /// Describes how the incident ended.
    pub fn describe_outcome(&self) -> String {
        match (&self.recovered_on, &self.end) {
            (Some(node), _) if self.is_failover => format!("failed over to {node}"),
            (Some(node), _) if self.node.as_ref().is_some_and(|old| old != node) => {
                format!("moved to {node}")
            }
            (Some(node), _) => format!("online on {node}"),
            (None, Some(_)) => "set offline".to_owned(),
            (None, None) if self.is_unconfirmed => "presumed down".to_owned(),
            (None, None) => "still down".to_owned(),
        }
    }
}

word_enum! {
    /// The kind of cause of an incident.
    pub enum IncidentCause {
        /// The owner crashed, stalled or was cut off.
        NodeLost = "node-lost",
        /// The owner stopped the group, because the cluster had no quorum.
        NoQuorum = "no-quorum",
        /// The owner stopped the group, because it could not renew its lease.
        LeaseExpired = "lease-expired",
        /// A resource failed.
        Failure = "failure",
        /// The cluster stopped the group for a move, a restart, or because of a dependency.
        Stopped = "stopped",
        /// The daemon of the owner shut down.
        Shutdown = "shutdown",
        /// The group was set online or added, and did not start within 12 seconds.
        NotStarted = "not-started",
        /// The previous owner has not reported the cause.
        Unknown = "unknown",
    }
}

/// A part of an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IncidentPhase {
    /// The activity of the cluster.
    pub phase: PhaseKind,
    /// The duration.
    pub duration_ms: u64,
}

word_enum! {
    /// The activity of the cluster during a part of an incident.
    pub enum PhaseKind {
        /// The loss of the node was not detected yet.
        Detection = "detection",
        /// The cluster had no quorum.
        NoQuorum = "no-quorum",
        /// The cluster waited until the previous owner had certainly stopped the group.
        LeaseWait = "lease-wait",
        /// The cluster waited for fencing or for `steadfast node confirm-down`.
        Fencing = "fencing",
        /// The group was being stopped or demoted, and assigned to its next owner.
        Stop = "stop",
        /// The cluster stopped failed resources, waited for a retry, or made attempts that failed.
        Recovery = "recovery",
        /// No node could start the group.
        Placement = "placement",
        /// The group was being started or promoted.
        Start = "start",
    }
}

/// The counters of one group since the responding daemon started, as `/metrics` exports them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupCounters {
    /// The group name.
    pub group: String,
    /// The number of failovers.
    pub failovers: u64,
    /// The number of resource failures.
    pub failures: u64,
    /// The duration of confirmed outages.
    pub downtime_ms: u64,
}

#[cfg(test)]
crate::golden::formats!("history": HistoryQuery);
