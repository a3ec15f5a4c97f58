//! Converts a node's API responses into facts for the rules of articles.

use api::client::ClientError;
use api::{Components, Events, GroupShown, NodeShown, PlanInputs, Status, word};
use articles::{Fact, Facts, Kind};
use model::Timestamp;
use model::stored::EventRecord;
use std::collections::BTreeSet;

/// The maximum number of recent events to evaluate. A node returns no more than this in one response.
pub const EVENTS_MAX: u32 = 10_000;

/// The API responses that supplement the status.
#[derive(Debug, Default)]
pub struct Answers {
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
pub fn facts(status: &Status, responses: &Answers) -> Facts {
    let now: Option<Timestamp> = status.as_of.parse().ok();
    let events = responses.events.as_ref().map_or(&[][..], |found| &found.events);
    let history = Past { events, before: responses.events_begin.or(remembered(responses.events.as_ref(), now)) };
    let mut all: Vec<Fact> = events.iter().map(event).collect();
    all.push(cluster(status));
    all.extend(status.alarms.iter().map(|alarm| {
        let since = history
            .latest(alarm.event, |event| event.node.as_str() == alarm.node || is(event, "node", &alarm.node));
        let fact = Fact::new(Kind::Alarm, Some(&alarm.node), &alarm.text).with("event", alarm.event);
        fact.since(since.map(|event| event.time))
    }));
    // A rollout drains and resumes nodes automatically, so a drain without an event counts as recent during one.
    let drained = Past { before: history.before.or(now.filter(|_| status.baseline.rollout.is_some())), ..history };
    all.extend(status.nodes.iter().flat_map(|member| node(member, &drained)));
    all.extend(status.groups.iter().flat_map(|group_status| group(group_status, responses.inputs.as_ref(), &history)));
    all.extend(responses.components.iter().flat_map(|found| components(found, &history)));
    Facts { now, all }
}

/// Returns the facts for a request that no node answered: each address that was tried, with its error.
pub fn silence(error: &ClientError) -> Facts {
    let fact = |place: &str, text: String| Fact::new(Kind::Silence, None, text).with("place", place);
    let all = match error {
        ClientError::Unreachable { tried } => {
            tried.iter().map(|attempt| fact(&attempt.place, attempt.to_string())).collect()
        }
        ClientError::Unanswered(attempt) => vec![fact(&attempt.place, attempt.to_string())],
        ClientError::Foreign { place, why } => vec![fact(place, format!("{place}: {why}"))],
        ClientError::Problem(_) => Vec::new(),
    };
    Facts { now: None, all }
}

/// The event history, and how far back it reaches.
struct Past<'e> {
    events: &'e [EventRecord],
    /// The assumed start of a condition that has no event. `None` means that it began before the queried day.
    before: Option<Timestamp>,
}

impl Past<'_> {
    fn latest(&self, id: u32, is_match: impl Fn(&EventRecord) -> bool) -> Option<&EventRecord> {
        self.events.iter().rev().find(|event| event.id == id && is_match(event))
    }

    fn since(&self, id: u32, is_match: impl Fn(&EventRecord) -> bool) -> Option<Timestamp> {
        self.latest(id, is_match).map(|event| event.time).or(self.before)
    }
}

/// Returns the start of the event history if it is truncated or unavailable, and `None` if it covers the whole day.
/// A condition without an event may have begun as late as that.
fn remembered(events: Option<&Events>, now: Option<Timestamp>) -> Option<Timestamp> {
    match events {
        None => now,
        Some(found) if found.events.len() >= EVENTS_MAX as usize => {
            found.events.first().map(|event| event.time)
        }
        Some(_) => None,
    }
}

fn field<'e>(event: &'e EventRecord, name: &str) -> Option<&'e str> {
    event.fields.get(name).and_then(|value| value.as_str())
}

fn is(event: &EventRecord, name: &str, value: &str) -> bool {
    field(event, name) == Some(value)
}

/// Converts an event into a fact. An event that reports a cluster database change belongs to no single node.
fn event(event: &EventRecord) -> Fact {
    let node = event.revision.is_none().then_some(event.node.as_str());
    let fact = Fact::new(Kind::Event, node, &event.text).with("id", event.id).since(Some(event.time));
    event.fields.iter().fold(fact, |fact, (name, value)| match value {
        serde_json::Value::Null => fact,
        serde_json::Value::String(text) => fact.with(name, text),
        other => fact.with(name, other),
    })
}

fn cluster(status: &Status) -> Fact {
    let quorum = &status.quorum;
    let witness = quorum.witness.as_deref().unwrap_or("none");
    let text = match status.cluster {
        Some(_) => format!("{}; {} votes, tiebreaker: {witness}", status.standing.text, quorum.votes),
        None => status.standing.text.clone(),
    };
    Fact::new(Kind::Cluster, Some(&status.node), text)
        .with("phase", word(status.standing.phase))
        .with("votes", quorum.votes)
        .with("nodes", status.nodes.len())
        .with("witness", witness)
}

fn node(node: &NodeShown, history: &Past<'_>) -> Vec<Fact> {
    let state = word(node.state);
    let intent = events::NodeIntentChanged::ENTRY.id;
    let since = history.since(intent, |event| is(event, "node", &node.name));
    let text = format!("the node is {state} and runs version {}", node.version);
    let node_fact =
        Fact::new(Kind::Node, Some(&node.name), text).with("state", state).with("version", &node.version);
    let not_ready = node.not_ready.iter().map(|entry| {
        let resource = match (&entry.group, &entry.resource) {
            (Some(group), Some(resource)) => format!("{group}/{resource}"),
            _ => String::new(),
        };
        Fact::new(Kind::NotReady, Some(&node.name), format!("{} {resource}: {}", entry.kind, entry.reason))
            .with("type", &entry.kind)
            .with("resource", resource)
            .with("degree", word(entry.degree))
    });
    std::iter::once(node_fact.since(since)).chain(not_ready).collect()
}

fn group(group: &GroupShown, inputs: Option<&PlanInputs>, history: &Past<'_>) -> Vec<Fact> {
    let known = inputs.and_then(|inputs| inputs.view.groups.iter().find(|(name, _)| name.as_str() == group.name));
    let known = known.map(|(_, known)| known);
    let maintenance = known.is_some_and(|known| known.maintenance);
    let subjects = [format!("group {}", group.name), "the cluster".to_owned()];
    let since = history
        .since(events::MaintenanceChanged::ENTRY.id, |event| subjects.iter().any(|subject| is(event, "what", subject)));
    let text = format!(
        "group {} is {}{}",
        group.name,
        group.state,
        if maintenance { ", in maintenance mode" } else { "" }
    );
    let group_fact = Fact::new(Kind::Group, group.owner.as_deref(), text)
        .with("group", &group.name)
        .with("state", &group.state)
        .with("maintenance", maintenance)
        .since(since);
    let failures: BTreeSet<&str> =
        known.iter().flat_map(|known| &known.failures).map(|failure| failure.resource.as_str()).collect();
    let resources = group.resources.iter().map(|resource| {
        let failed = resource.state == "failed" || failures.contains(resource.name.as_str());
        let path = format!("{}/{}", group.name, resource.name);
        let why = resource.reason.as_deref().unwrap_or(&group.reason);
        Fact::new(Kind::Resource, group.owner.as_deref(), format!("{path} is {}: {why}", resource.state))
            .with("resource", path)
            .with("type", &resource.kind)
            .with("failed", failed)
            .with("group_state", &group.state)
    });
    std::iter::once(group_fact).chain(resources).collect()
}

fn components(found: &Components, history: &Past<'_>) -> Vec<Fact> {
    let mut all = Vec::new();
    let event_ids = [events::ComponentBroken::ENTRY.id, events::ComponentDiffers::ENTRY.id];
    for node in &found.nodes {
        let name = Some(node.node.as_str());
        for finding in &node.findings {
            let is_match =
                |event: &EventRecord| event.node.as_str() == node.node && is(event, "path", &finding.what);
            let event = event_ids.iter().filter_map(|id| history.latest(*id, is_match)).max_by_key(|event| event.time);
            let by = event.and_then(|event| field(event, "process"));
            let by = by.map_or_else(String::new, |process| format!(". Changed by {process}."));
            let text = if by.is_empty() { &finding.text } else { finding.text.trim_end_matches('.') };
            let fact = Fact::new(Kind::Finding, name, format!("{text}{by}"))
                .with("class", &finding.class)
                .with("file", &finding.what);
            all.push(fact.since(event.map(|event| event.time).or(history.before)));
        }
        all.extend(node.troubles.iter().map(|trouble| Fact::new(Kind::Trouble, name, trouble)));
        for (resource, files) in &node.stale {
            let text = |file: &String| format!("{resource} still uses the old version of {file}");
            let fact = |file: &String| Fact::new(Kind::Stale, name, text(file)).with("file", file);
            all.extend(files.iter().map(|file| fact(file).with("resource", resource)));
        }
    }
    all
}
