//! The part of an event that an incident keeps, and the classes of events that decide how incidents are formed.

use model::Timestamp;
use model::desired::NotifySpec;
use model::stored::EventRecord;
use serde::{Deserialize, Serialize};

/// The maximum length of an event's text in a message. A line of an email may have 998 bytes.
const TEXT_BYTES_MAX: usize = 500;

pub(super) const NODE_DOWN: u32 = events::NodeDown::ENTRY.id;
pub(super) const QUORUM_LOST: u32 = events::QuorumLost::ENTRY.id;
pub(super) const GROUP_DOWN: u32 = events::GroupDown::ENTRY.id;
pub(super) const GROUP_DEGRADED: u32 = events::GroupDegraded::ENTRY.id;
pub(super) const GROUP_UNPROTECTED: u32 = events::GroupUnprotected::ENTRY.id;
pub(super) const ROLLED_BACK: u32 = events::ConfigurationRolledBack::ENTRY.id;

/// The events that report that a service is unavailable.
const OUTAGES: [u32; 4] =
    [QUORUM_LOST, GROUP_DOWN, events::GroupFailed::ENTRY.id, events::TakeoverNotSafe::ENTRY.id];

/// The events that report a failure from which a group may recover.
const RESOURCE_FAILURES: [u32; 2] = [events::ResourceFailed::ENTRY.id, events::AddressInUse::ENTRY.id];

/// The events that the leader logs about a group, wherever the group runs.
const LEADER_EVENTS: [u32; 5] = [
    events::GroupFailed::ENTRY.id,
    GROUP_DOWN,
    GROUP_DEGRADED,
    GROUP_UNPROTECTED,
    events::GroupAlarmCleared::ENTRY.id,
];

/// The level of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::hooks) enum Severity {
    Information,
    Warning,
    Error,
    Critical,
}

impl Severity {
    pub(in crate::hooks) fn from_level(level: &str) -> Self {
        let higher = [Self::Warning, Self::Error, Self::Critical];
        higher.into_iter().find(|severity| severity.as_str() == level).unwrap_or(Self::Information)
    }

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Information => "information",
            Self::Warning => "warning",
            Self::Error => "error",
            Self::Critical => "critical",
        }
    }
}

/// The object that an event or a condition is about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Subject {
    /// The quorum, on which every group depends.
    Quorum,
    Node(String),
    Group(String),
    /// The groups or nodes that exceed the size limit of an incident.
    Others,
}

/// One event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::hooks) struct Occurrence {
    pub(super) event: u32,
    pub(super) name: String,
    pub(super) severity: Severity,
    pub(super) subject: Subject,
    /// The node that the event is about, or else the node that logged it.
    pub(super) node: String,
    /// Whether the event is about a group or the cluster as a whole, so that `node` has only reported it.
    #[serde(default)]
    is_cluster_wide: bool,
    /// One line without control characters.
    pub(super) text: String,
    pub(super) time: Timestamp,
}

impl Occurrence {
    pub(in crate::hooks) fn from_event(event: &EventRecord) -> Self {
        let named = event.fields.get("node").and_then(|name| name.as_str());
        let is_cluster_wide = named.is_none()
            && (event.revision.is_some() || event.id == ROLLED_BACK || LEADER_EVENTS.contains(&event.id));
        let node = named.unwrap_or(event.node.as_str());
        // The node name of a rejected join request is chosen by the client.
        let node: String = node.chars().filter(char::is_ascii_graphic).take(64).collect();
        let subject = match event.group() {
            _ if [QUORUM_LOST, events::NeitherJoinNorForm::ENTRY.id].contains(&event.id) => Subject::Quorum,
            Some(group) => Subject::Group(group.to_owned()),
            None => Subject::Node(node.clone()),
        };
        let (name, severity) = (event.name.clone(), Severity::from_level(&event.level));
        Self {
            event: event.id,
            name,
            severity,
            subject,
            node,
            is_cluster_wide,
            text: single_line(&event.text),
            time: event.time,
        }
    }

    pub(super) fn group(&self) -> Option<&str> {
        match &self.subject {
            Subject::Group(group) => Some(group),
            Subject::Quorum | Subject::Node(_) | Subject::Others => None,
        }
    }

    /// The node that the event is about, if any.
    pub(super) fn affected_node(&self) -> Option<&str> {
        (!self.is_cluster_wide).then_some(&self.node)
    }

    /// The name of the event, followed by the group and the node that it is about.
    pub(in crate::hooks) fn headline(&self) -> String {
        match (self.group(), self.affected_node()) {
            (Some(group), Some(node)) => format!("{} {group} on {node}", self.name),
            (Some(subject), None) | (None, Some(subject)) => format!("{} {subject}", self.name),
            (None, None) => self.name.clone(),
        }
    }

    pub(super) fn is_for(&self, recipient: &NotifySpec) -> bool {
        let matches_group =
            self.subject == Subject::Quorum || crate::hooks::selects_group(recipient, self.group());
        matches_group && crate::hooks::selects_event(recipient, self.event, self.severity)
    }

    /// Whether both report the same thing. All reports about the quorum do.
    pub(super) fn has_same_key(&self, other: &Self) -> bool {
        self.subject == other.subject && (self.event == other.event || self.subject == Subject::Quorum)
    }

    pub(super) fn is_outage(&self) -> bool {
        self.subject == Subject::Quorum || OUTAGES.contains(&self.event)
    }

    /// Whether the event may be the cause of events about any group or node.
    pub(super) fn is_root_cause(&self) -> bool {
        self.subject == Subject::Quorum || self.event == NODE_DOWN
    }

    /// Whether the event is a failure that lasts until its group runs as configured.
    pub(super) fn is_group_failure(&self) -> bool {
        self.subject != Subject::Quorum && (self.is_outage() || RESOURCE_FAILURES.contains(&self.event))
    }

    /// Whether the event is an error that the return of a node or of the quorum does not explain. `GROUP_DOWN` is
    /// raised with a delay, so it can report a group that has yet to start again.
    pub(super) fn is_independent_error(&self) -> bool {
        let is_error = self.severity >= Severity::Error || self.event == ROLLED_BACK;
        is_error && !self.is_root_cause() && self.event != GROUP_DOWN
    }

    /// Whether a recipient that knows of this event needs no further message for `later`.
    pub(super) fn implies(&self, later: &Self) -> bool {
        if self.event == NODE_DOWN {
            let is_minor = later.subject == self.subject && later.severity <= Severity::Warning;
            return is_minor || [GROUP_UNPROTECTED, GROUP_DEGRADED].contains(&later.event);
        }
        self.is_group_failure()
            && later.subject == self.subject
            && (later.is_outage(), later.severity) <= (self.is_outage(), self.severity)
    }
}

/// Escapes control characters, and shortens the text in the middle: the error and the last output name the cause.
fn single_line(text: &str) -> String {
    let mut line = String::new();
    for character in text.chars() {
        match character.is_control() {
            true => line.extend(character.escape_default()),
            false => line.push(character),
        }
    }
    if line.len() <= TEXT_BYTES_MAX {
        return line;
    }
    let boundary =
        |from: usize| (from..line.len()).find(|at| line.is_char_boundary(*at)).unwrap_or(line.len());
    let (head, tail) = (boundary(TEXT_BYTES_MAX * 3 / 4), boundary(line.len() - TEXT_BYTES_MAX / 4));
    format!("{} [...] {}", &line[..head], &line[tail..])
}

#[cfg(test)]
crate::golden::formats!("incidents-occurrence": Severity, Subject, Occurrence);
