//! What agents note for the whole cluster: scores, attributes, and where their resource must not run.
//!
//! | What | Where it is kept |
//! |---|---|
//! | scores, attributes of nodes until they restart (`-l reboot`) | by all nodes; of its own node in a file for this boot |
//! | attributes of nodes that outlive that (`-l forever`) | the same, and the database |
//! | attributes of the whole cluster (`--type crm_config`) | the database |
//!
//! A note is told to all other nodes at once. Two nodes that see each other again exchange what is about themselves, and
//! an agent of a clone is not started before this node has heard all others: `rabbitmq-cluster` deletes its data if no
//! other node has noted that it runs.
//!
//! That its resource must not run on a node (`crm_resource --ban`; agents of databases say so of data that they must
//! not start from) is, in our words, a start that failed there: it is recorded as one, so everything that is said of
//! failures holds of it, and an administrator takes it back with `resource clear`.

use super::{with, write_down};
use crate::node::Node;
use model::stored::{Actor, ClusterState, Command};
use model::{NodeId, NodeName};
use node_data::clock;
use peer_network::paths;
use resource_api::{Note, ResourceId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// How long another node may take to hear a note.
const LIMIT: Duration = Duration::from_secs(2);

/// How long the database may take to take an attribute of the cluster. Its agent waits a little longer; one that came
/// later would name a primary that has been given up since.
const WRITE: Duration = Duration::from_secs(6);

/// The recorded reason where an agent says that its resource must not run.
const BANNED: &str = "its agent says that it must not run here";

/// How often a note is told to a node that does not answer. One that is back later is told everything.
const TRIES: u32 = 3;

/// What is noted about a node, as it says itself.
#[derive(Debug, Serialize, Deserialize)]
pub struct OwnNotes {
    /// Its name.
    pub node: NodeName,
    /// What agents noted about it.
    pub notes: Vec<Note>,
}

/// The attributes in the database, as this node's agents were told them: by node (none: the cluster) and name.
pub(super) type KeptAttributes = BTreeMap<(Option<NodeName>, String), String>;

/// Keeps a note of an agent on this node, and sends it to all others.
pub(crate) fn share(node: &Arc<Node>, note: &Note) {
    match note {
        Note::ClusterAttribute { name, value } => return write_for_cluster(node, name, value),
        Note::Attribute { node: whose, name, value, lasting: true } => keep(node, whose, name, value),
        Note::Ban { id, node: whose, on } => banned(node, id, whose, *on),
        Note::Score { .. } | Note::Attribute { .. } => {}
    }
    follow(node, note);
    for other in node.others() {
        send(node, other.id, note.clone());
    }
}

/// Keeps a note of an agent on another node.
pub fn take(node: &Arc<Node>, note: &Note) {
    node.monitors.note(note);
    follow(node, note);
}

/// Does what follows from a note here.
fn follow(node: &Arc<Node>, note: &Note) {
    if note.node() == Some(node.name().as_str()) {
        if let Note::Score { id, score, .. } = note {
            with(node, |runner| runner.scored(id, *score));
        }
        save(node);
    }
    // Rules ask for attributes.
    if matches!(note, Note::Attribute { .. }) {
        node.leading.plan_again();
    }
}

/// Writes an attribute of the cluster, now or not at all.
fn write_for_cluster(node: &Arc<Node>, name: &str, value: &Option<String>) {
    let command = Command::SetAttribute { node: None, name: name.to_owned(), value: value.clone() };
    let (node, name) = (node.clone(), name.to_owned());
    tokio::spawn(async move {
        let written = node.write(Actor::Node(node.name().clone()), command);
        match tokio::time::timeout(WRITE, written).await {
            Ok(Ok(written)) => node.catch_up(written.revision).await,
            Ok(Err(why)) => {
                tracing::warn!(name, why = why.message, "an attribute of the cluster was not written");
            }
            Err(_) => tracing::warn!(name, "an attribute of the cluster was not written in time"),
        }
    });
}

/// Writes an attribute of a node that outlives its restarts, as soon as there is a majority.
fn keep(node: &Arc<Node>, whose: &str, name: &str, value: &Option<String>) {
    let state = node.state();
    let member = state.nodes.iter().find(|(_, member)| member.name.as_str() == whose);
    if let Some((id, _)) = member.filter(|_| state.speaks(2)) {
        let command = Command::SetAttribute { node: Some(*id), name: name.to_owned(), value: value.clone() };
        write_down(node, clock::wall(), command, |_| {});
    }
}

/// Tells the agents of this node the attributes that are otherwise in the database than before.
pub(super) fn follow_database(node: &Node, state: &ClusterState) {
    let of_cluster = state.attributes.iter().map(|(name, value)| ((None, name.clone()), value.clone()));
    let of_nodes = state.nodes.values().flat_map(|member| {
        let all = member.attributes.iter();
        all.map(|(name, value)| ((Some(member.name.clone()), name.clone()), value.clone()))
    });
    let now: KeptAttributes = of_cluster.chain(of_nodes).collect();
    let mut inner = node.running.lock();
    if inner.attributes == now {
        return;
    }
    let gone = inner.attributes.keys().filter(|key| !now.contains_key(key)).map(|key| (key, None));
    let changed = now.iter().filter(|(key, value)| inner.attributes.get(key) != Some(value));
    for ((whose, name), value) in gone.chain(changed.map(|(key, value)| (key, Some(value.clone())))) {
        let name = name.clone();
        node.monitors.note(&match whose {
            None => Note::ClusterAttribute { name, value },
            Some(whose) => Note::Attribute { node: whose.to_string(), name, value, lasting: true },
        });
    }
    inner.attributes = now;
}

/// A resource must not run on a node, or may again.
fn banned(node: &Arc<Node>, id: &ResourceId, whose: &str, on: bool) {
    let state = node.state();
    let Some(whose) = state.nodes.iter().find(|(_, member)| member.name.as_str() == whose) else { return };
    let (group, resource, whose) = (id.group.clone(), id.resource.clone(), *whose.0);
    let command = match on {
        true => {
            Command::RecordFailure { group, resource, node: whose, at_start: true, reason: BANNED.to_owned() }
        }
        false => Command::ClearFailures { group, resource: Some(resource), node: Some(whose) },
    };
    write_down(node, clock::wall(), command, |_| {});
}

/// The notes about this node, without those that the database tells.
#[must_use]
pub fn own(node: &Node) -> OwnNotes {
    let here = node.name();
    let in_database = node.state().speaks(2);
    let told = |note: &Note| {
        let is_stored = in_database && matches!(note, Note::Attribute { lasting: true, .. });
        note.node() == Some(here.as_str()) && !is_stored
    };
    OwnNotes { node: here.clone(), notes: node.monitors.notes().into_iter().filter(told).collect() }
}

/// Takes what another node says of itself, in the place of what was noted about it before.
pub fn take_own(node: &Arc<Node>, id: NodeId, told: &OwnNotes) {
    let said: Vec<_> = told.notes.iter().map(Note::about).collect();
    let outdated = node.monitors.notes().into_iter().filter(|note| {
        note.is_passing() && note.node() == Some(told.node.as_str()) && !said.contains(&note.about())
    });
    outdated.for_each(|note| take(node, &note.removed()));
    told.notes.iter().for_each(|note| take(node, note));
    node.running.lock().heard.insert(id);
}

/// A node is there again: each hears what is about the other.
pub fn exchange(node: &Arc<Node>, whom: NodeId) {
    let node = node.clone();
    tokio::spawn(async move { exchange_now(&node, whom).await });
}

/// A node is gone. When it is back, it may have started anew.
pub fn gone(node: &Node, whom: NodeId) {
    node.running.lock().heard.remove(&whom);
}

async fn exchange_now(node: &Arc<Node>, whom: NodeId) {
    for _ in 0..TRIES {
        if let Ok(told) = node.call_json::<OwnNotes>(whom, paths::NOTES, &own(node), LIMIT).await {
            return take_own(node, whom, &told);
        }
    }
    // One of the first release takes them one by one, and tells its own by itself.
    own(node).notes.into_iter().for_each(|note| send(node, whom, note));
}

/// Waits until this node has heard what is noted about all others that are up.
pub(super) async fn hear_all(node: &Arc<Node>) {
    let heard = node.running.lock().heard.clone();
    let missing =
        node.others().into_iter().filter(|other| node.is_up(other.id) && !heard.contains(&other.id));
    futures::future::join_all(missing.map(|other| exchange_now(node, other.id))).await;
}

fn send(node: &Arc<Node>, whom: NodeId, note: Note) {
    let node = node.clone();
    tokio::spawn(async move {
        for _ in 0..TRIES {
            if node.call_json::<()>(whom, paths::NOTE, &note, LIMIT).await.is_ok() {
                return;
            }
        }
    });
}

fn file(node: &Node) -> std::path::PathBuf {
    node.monitors.run_dir().join("notes.json")
}

/// Writes the notes about this node down, for the next life of this daemon.
fn save(node: &Node) {
    let notes: Vec<Note> = own(node).notes.into_iter().filter(Note::is_passing).collect();
    let written = || -> io::Result<()> {
        let new = file(node).with_extension("new");
        fs::write(&new, serde_json::to_vec(&notes)?)?;
        fs::rename(&new, file(node))
    };
    if let Err(error) = written() {
        tracing::warn!(%error, "the notes of agents could not be written down");
    }
}

/// Takes up what was noted about this node in earlier lives of this daemon since the machine booted.
pub(super) fn restore(node: &Node) {
    let Ok(content) = fs::read(file(node)) else { return };
    match serde_json::from_slice::<Vec<Note>>(&content) {
        Ok(notes) => notes.iter().for_each(|note| node.monitors.note(note)),
        Err(error) => tracing::warn!(%error, "the notes of agents are unreadable"),
    }
}

/// The score of a resource here, as an earlier life of this daemon had it.
pub(super) fn score(node: &Node, id: &ResourceId) -> Option<i64> {
    own(node).notes.into_iter().find_map(|note| match note {
        Note::Score { id: of, score, .. } if of == *id => score,
        _ => None,
    })
}
