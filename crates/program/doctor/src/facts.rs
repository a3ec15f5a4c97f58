//! Turns a node's answers into facts for the rules of articles.

use api::client::ClientError;
use api::{Components, Events, GroupShown, NodeShown, PlanInputs, Status, word};
use articles::{Fact, Facts, Kind};
use model::Timestamp;
use model::stored::EventRecord;
use std::collections::BTreeSet;

/// So many events are looked at, the latest ones: as many as a node tells at once.
pub const EVENTS_MAX: u32 = 10_000;

/// What was answered beside the status.
#[derive(Debug, Default)]
pub struct Answers {
    /// The events of the last day.
    pub events: Option<Events>,
    /// Set if older events than this may be missing.
    pub events_begin: Option<Timestamp>,
    /// The components of all nodes.
    pub components: Option<Components>,
    /// The planner's input.
    pub inputs: Option<PlanInputs>,
}

/// Everything that is known.
pub fn facts(status: &Status, answers: &Answers) -> Facts {
    let now: Option<Timestamp> = status.as_of.parse().ok();
    let events = answers.events.as_ref().map_or(&[][..], |found| &found.events);
    let past = Past { events, before: answers.events_begin.or(remembered(answers.events.as_ref(), now)) };
    let mut all: Vec<Fact> = events.iter().map(event).collect();
    all.push(cluster(status));
    all.extend(status.alarms.iter().map(|alarm| {
        let since = past
            .latest(alarm.event, |event| event.node.as_str() == alarm.node || is(event, "node", &alarm.node));
        let fact = Fact::new(Kind::Alarm, Some(&alarm.node), &alarm.text).with("event", alarm.event);
        fact.since(since.map(|event| event.time))
    }));
    // A rollout takes nodes out of use by itself, and back.
    let drained = Past { before: past.before.or(now.filter(|_| status.baseline.rollout.is_some())), ..past };
    all.extend(status.nodes.iter().flat_map(|one| node(one, &drained)));
    all.extend(status.groups.iter().flat_map(|one| group(one, answers.inputs.as_ref(), &past)));
    all.extend(answers.components.iter().flat_map(|found| components(found, &past)));
    Facts { now, all }
}

/// What is known when nobody answers: who was asked, and what happened there.
pub fn silence(error: &ClientError) -> Facts {
    let fact = |place: &str, text: String| Fact::new(Kind::Silence, None, text).with("place", place);
    let all = match error {
        ClientError::Unreachable { tried } => {
            tried.iter().map(|it| fact(&it.place, it.to_string())).collect()
        }
        ClientError::Unanswered(attempt) => vec![fact(&attempt.place, attempt.to_string())],
        ClientError::Foreign { place, why } => vec![fact(place, format!("{place}: {why}"))],
        ClientError::Problem(_) => Vec::new(),
    };
    Facts { now: None, all }
}

/// The events, and how far back they go.
struct Past<'e> {
    events: &'e [EventRecord],
    /// Since when something is so of which no event tells: nothing, if it began before the day that was asked for.
    before: Option<Timestamp>,
}

impl Past<'_> {
    fn latest(&self, id: u32, is_it: impl Fn(&EventRecord) -> bool) -> Option<&EventRecord> {
        self.events.iter().rev().find(|event| event.id == id && is_it(event))
    }

    fn since(&self, id: u32, is_it: impl Fn(&EventRecord) -> bool) -> Option<Timestamp> {
        self.latest(id, is_it).map(|event| event.time).or(self.before)
    }
}

/// Where more happened in a day than is told, or nothing could be read, what is so may be so only since then.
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

/// One that tells of a change of the cluster is no single node's.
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
        Some(_) => format!("{}; {} votes, witness: {witness}", status.standing.text, quorum.votes),
        None => status.standing.text.clone(),
    };
    Fact::new(Kind::Cluster, Some(&status.node), text)
        .with("phase", word(status.standing.phase))
        .with("votes", quorum.votes)
        .with("nodes", status.nodes.len())
        .with("witness", witness)
}

fn node(node: &NodeShown, past: &Past<'_>) -> Vec<Fact> {
    let state = word(node.state);
    let intent = events::NodeIntentChanged::ENTRY.id;
    let since = past.since(intent, |event| is(event, "node", &node.name));
    let text = format!("it is {state}, and runs version {}", node.version);
    let itself =
        Fact::new(Kind::Node, Some(&node.name), text).with("state", state).with("version", &node.version);
    let cannot = node.not_ready.iter().map(|it| {
        let resource = match (&it.group, &it.resource) {
            (Some(group), Some(resource)) => format!("{group}/{resource}"),
            _ => String::new(),
        };
        Fact::new(Kind::NotReady, Some(&node.name), format!("{} {resource}: {}", it.kind, it.reason))
            .with("type", &it.kind)
            .with("resource", resource)
            .with("degree", word(it.degree))
    });
    std::iter::once(itself.since(since)).chain(cannot).collect()
}

fn group(group: &GroupShown, inputs: Option<&PlanInputs>, past: &Past<'_>) -> Vec<Fact> {
    let known = inputs.and_then(|it| it.view.groups.iter().find(|(name, _)| name.as_str() == group.name));
    let known = known.map(|(_, known)| known);
    let maintenance = known.is_some_and(|known| known.maintenance);
    let of_it = [format!("group {}", group.name), "the cluster".to_owned()];
    let since = past
        .since(events::MaintenanceChanged::ENTRY.id, |event| of_it.iter().any(|it| is(event, "what", it)));
    let text = format!(
        "group {} is {}{}",
        group.name,
        group.state,
        if maintenance { ", in maintenance" } else { "" }
    );
    let itself = Fact::new(Kind::Group, group.owner.as_deref(), text)
        .with("group", &group.name)
        .with("state", &group.state)
        .with("maintenance", maintenance)
        .since(since);
    let failures: BTreeSet<&str> =
        known.iter().flat_map(|known| &known.failures).map(|failure| failure.resource.as_str()).collect();
    let resources = group.resources.iter().map(|one| {
        let failed = one.state == "failed" || failures.contains(one.name.as_str());
        let path = format!("{}/{}", group.name, one.name);
        let why = one.reason.as_deref().unwrap_or(&group.reason);
        Fact::new(Kind::Resource, group.owner.as_deref(), format!("{path} is {}: {why}", one.state))
            .with("resource", path)
            .with("type", &one.kind)
            .with("failed", failed)
            .with("group_state", &group.state)
    });
    std::iter::once(itself).chain(resources).collect()
}

fn components(found: &Components, past: &Past<'_>) -> Vec<Fact> {
    let mut all = Vec::new();
    let told = [events::ComponentBroken::ENTRY.id, events::ComponentDiffers::ENTRY.id];
    for node in &found.nodes {
        let name = Some(node.node.as_str());
        for finding in &node.findings {
            let is_it =
                |event: &EventRecord| event.node.as_str() == node.node && is(event, "path", &finding.what);
            let event = told.iter().filter_map(|id| past.latest(*id, is_it)).max_by_key(|event| event.time);
            let by = event.and_then(|event| field(event, "process"));
            let by = by.map_or_else(String::new, |process| format!(". Changed by {process}."));
            let text = if by.is_empty() { &finding.text } else { finding.text.trim_end_matches('.') };
            let fact = Fact::new(Kind::Finding, name, format!("{text}{by}"))
                .with("class", &finding.class)
                .with("file", &finding.what);
            all.push(fact.since(event.map(|event| event.time).or(past.before)));
        }
        all.extend(node.troubles.iter().map(|trouble| Fact::new(Kind::Trouble, name, trouble)));
        for (resource, files) in &node.stale {
            let text = |file: &String| format!("{resource} still runs with the {file} of before");
            let fact = |file: &String| Fact::new(Kind::Stale, name, text(file)).with("file", file);
            all.extend(files.iter().map(|file| fact(file).with("resource", resource)));
        }
    }
    all
}
