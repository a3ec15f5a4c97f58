//! Converts a node's API responses into facts for the rules of articles.

use api::client::ClientError;
use api::{Components, Events, GroupStatus, NodeStatus, PlanInputs, ResourceState, Status, json_name};
use articles::{Fact, Facts, Kind};
use model::Timestamp;
use model::stored::EventRecord;
use std::collections::BTreeSet;

/// The maximum number of recent events to evaluate. A node returns no more than this in one response.
pub const EVENTS_MAX: u32 = 10_000;

/// The API responses that supplement the status.
#[derive(Debug, Default)]
pub struct Responses {
    /// The events of the last day.
    pub events: Option<Events>,
    /// Set if events older than this time may be missing.
    pub events_begin: Option<Timestamp>,
    /// The components of all nodes.
    pub components: Option<Components>,
    /// The planner's input.
    pub inputs: Option<PlanInputs>,
}

/// Collects all facts from the status and the other responses.
pub fn collect_facts(status: &Status, responses: &Responses) -> Facts {
    let now: Option<Timestamp> = status.as_of.parse().ok();
    let events = responses.events.as_ref().map_or(&[][..], |found| &found.events);
    let history = EventHistory {
        events,
        fallback_since: responses.events_begin.or(history_start(responses.events.as_ref(), now)),
    };
    let mut all: Vec<Fact> = events.iter().map(event_fact).collect();
    all.push(cluster_fact(status));
    all.extend(status.alarms.iter().map(|alarm| {
        let since = history.latest_event(alarm.event, |event| {
            event.node.as_str() == alarm.node || field_equals(event, "node", &alarm.node)
        });
        let fact = Fact::new(Kind::Alarm, Some(&alarm.node), &alarm.text).with_field("event", alarm.event);
        fact.with_since(since.map(|event| event.time))
    }));
    // A rollout drains and resumes nodes automatically, so a drain without an event counts as recent during one.
    let drained = EventHistory {
        fallback_since: history.fallback_since.or(now.filter(|_| status.baseline.rollout.is_some())),
        ..history
    };
    all.extend(status.nodes.iter().flat_map(|member| node_facts(member, &drained)));
    all.extend(
        status
            .groups
            .iter()
            .flat_map(|group_status| group_facts(group_status, responses.inputs.as_ref(), &history)),
    );
    all.extend(responses.components.iter().flat_map(|found| component_facts(found, &history)));
    Facts { now, all }
}

/// Returns the facts for a request that no node answered: each address that was tried, with its error.
pub fn unreachable_facts(error: &ClientError) -> Facts {
    let fact = |place: &str, text: String| Fact::new(Kind::Silence, None, text).with_field("place", place);
    let all = match error {
        ClientError::Unreachable { tried } => {
            tried.iter().map(|attempt| fact(&attempt.target, attempt.to_string())).collect()
        }
        ClientError::NoResponse(attempt) => vec![fact(&attempt.target, attempt.to_string())],
        ClientError::InvalidResponse { place, why } => vec![fact(place, format!("{place}: {why}"))],
        ClientError::Problem(_) => Vec::new(),
    };
    Facts { now: None, all }
}

/// The event history, and how far back it reaches.
struct EventHistory<'e> {
    events: &'e [EventRecord],
    /// The assumed start of a condition that has no event. `None` means that it began before the queried day.
    fallback_since: Option<Timestamp>,
}

impl EventHistory<'_> {
    fn latest_event(&self, id: u32, is_match: impl Fn(&EventRecord) -> bool) -> Option<&EventRecord> {
        self.events.iter().rev().find(|event| event.id == id && is_match(event))
    }

    fn condition_start(&self, id: u32, is_match: impl Fn(&EventRecord) -> bool) -> Option<Timestamp> {
        self.latest_event(id, is_match).map(|event| event.time).or(self.fallback_since)
    }
}

/// Returns the start of the event history if it is truncated or unavailable, and `None` if it covers the whole day.
/// A condition without an event may have begun as late as that.
fn history_start(events: Option<&Events>, now: Option<Timestamp>) -> Option<Timestamp> {
    match events {
        None => now,
        Some(found) if found.events.len() >= EVENTS_MAX as usize => {
            found.events.first().map(|event| event.time)
        }
        Some(_) => None,
    }
}

fn string_field<'e>(event: &'e EventRecord, name: &str) -> Option<&'e str> {
    event.fields.get(name).and_then(|value| value.as_str())
}

fn field_equals(event: &EventRecord, name: &str, value: &str) -> bool {
    string_field(event, name) == Some(value)
}

/// Converts an event into a fact. An event that reports a cluster database change belongs to no single node.
fn event_fact(event: &EventRecord) -> Fact {
    let node = event.revision.is_none().then_some(event.node.as_str());
    let fact =
        Fact::new(Kind::Event, node, &event.text).with_field("id", event.id).with_since(Some(event.time));
    event.fields.iter().fold(fact, |fact, (name, value)| match value {
        serde_json::Value::Null => fact,
        serde_json::Value::String(text) => fact.with_field(name, text),
        other => fact.with_field(name, other),
    })
}

fn cluster_fact(status: &Status) -> Fact {
    let quorum = &status.quorum;
    let witness = quorum.witness.as_deref().unwrap_or("none");
    let text = match status.cluster {
        Some(_) => format!("{}; {} votes, tiebreaker: {witness}", status.membership.text, quorum.votes),
        None => status.membership.text.clone(),
    };
    Fact::new(Kind::Cluster, Some(&status.node), text)
        .with_field("phase", json_name(status.membership.phase))
        .with_field("votes", quorum.votes)
        .with_field("nodes", status.nodes.len())
        .with_field("witness", witness)
}

fn node_facts(node: &NodeStatus, history: &EventHistory<'_>) -> Vec<Fact> {
    let state = node.state.to_string();
    let intent = events::NodeIntentChanged::ENTRY.id;
    let since = history.condition_start(intent, |event| field_equals(event, "node", &node.name));
    let text = format!("the node is {state} and runs version {}", node.version);
    let node_fact = Fact::new(Kind::Node, Some(&node.name), text)
        .with_field("node", &node.name)
        .with_field("state", state)
        .with_field("version", &node.version);
    let not_ready = node.not_ready.iter().map(|entry| {
        let resource = match (&entry.group, &entry.resource) {
            (Some(group), Some(resource)) => format!("{group}/{resource}"),
            _ => String::new(),
        };
        Fact::new(Kind::NotReady, Some(&node.name), format!("{} {resource}: {}", entry.kind, entry.reason))
            .with_field("type", &entry.kind)
            .with_field("resource", resource)
            .with_field("degree", json_name(entry.degree))
    });
    std::iter::once(node_fact.with_since(since)).chain(not_ready).collect()
}

fn group_facts(group: &GroupStatus, inputs: Option<&PlanInputs>, history: &EventHistory<'_>) -> Vec<Fact> {
    let known =
        inputs.and_then(|inputs| inputs.view.groups.iter().find(|(name, _)| name.as_str() == group.name));
    let known = known.map(|(_, known)| known);
    let maintenance = known.is_some_and(|known| known.maintenance);
    let subjects = [format!("group {}", group.name), "the cluster".to_owned()];
    let since = history.condition_start(events::MaintenanceChanged::ENTRY.id, |event| {
        subjects.iter().any(|subject| field_equals(event, "what", subject))
    });
    let text = format!(
        "group {} is {}{}",
        group.name,
        group.state,
        if maintenance { ", in maintenance mode" } else { "" }
    );
    let group_fact = Fact::new(Kind::Group, group.owner.as_deref(), text)
        .with_field("group", &group.name)
        .with_field("state", group.state.as_str())
        .with_field("maintenance", maintenance)
        .with_since(since);
    let failures: BTreeSet<&str> =
        known.iter().flat_map(|known| &known.failures).map(|failure| failure.resource.as_str()).collect();
    let resources = group.resources.iter().map(|resource| {
        let failed = resource.state == ResourceState::Failed || failures.contains(resource.name.as_str());
        let path = format!("{}/{}", group.name, resource.name);
        let why = resource.reason.as_deref().unwrap_or(&group.reason);
        Fact::new(Kind::Resource, group.owner.as_deref(), format!("{path} is {}: {why}", resource.state))
            .with_field("resource", path)
            .with_field("type", &resource.kind)
            .with_field("failed", failed)
            .with_field("online", resource.state == ResourceState::Online)
            .with_field("group_state", group.state.as_str())
    });
    std::iter::once(group_fact).chain(resources).collect()
}

fn component_facts(found: &Components, history: &EventHistory<'_>) -> Vec<Fact> {
    let mut all = Vec::new();
    let event_ids = [events::ComponentBroken::ENTRY.id, events::ComponentDiffers::ENTRY.id];
    for node in &found.nodes {
        let name = Some(node.node.as_str());
        for finding in &node.findings {
            let is_match = |event: &EventRecord| {
                event.node.as_str() == node.node && field_equals(event, "path", &finding.what)
            };
            let event = event_ids
                .iter()
                .filter_map(|id| history.latest_event(*id, is_match))
                .max_by_key(|event| event.time);
            let by = event.and_then(|event| string_field(event, "process"));
            let by = by.map_or_else(String::new, |process| format!(". Changed by {process}."));
            let text = if by.is_empty() { &finding.text } else { finding.text.trim_end_matches('.') };
            let fact = Fact::new(Kind::Finding, name, format!("{text}{by}"))
                .with_field("class", finding.class.as_str())
                .with_field("file", &finding.what);
            all.push(fact.with_since(event.map(|event| event.time).or(history.fallback_since)));
        }
        all.extend(node.troubles.iter().map(|trouble| Fact::new(Kind::Trouble, name, trouble)));
        for (resource, files) in &node.stale {
            let text = |file: &String| format!("{resource} still uses the old version of {file}");
            let fact = |file: &String| Fact::new(Kind::Stale, name, text(file)).with_field("file", file);
            all.extend(files.iter().map(|file| fact(file).with_field("resource", resource)));
        }
    }
    all
}
