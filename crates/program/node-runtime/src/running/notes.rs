//! Notes: the scores, attributes and bans that agents publish to the whole cluster.
//!
//! | Note | Storage |
//! |---|---|
//! | scores, transient node attributes (`-l reboot`) | memory of all nodes; a per-boot file on the node concerned |
//! | permanent node attributes (`-l forever`) | memory of all nodes, and the database |
//! | cluster attributes (`--type crm_config`) | the database |
//!
//! A note is sent to all other nodes immediately. Two nodes that regain contact exchange the notes about themselves,
//! and so do two nodes between which a note or an exchange was lost, until that succeeds.
//! The agent of a clone is not started until this node has fetched the notes of all other nodes that are up, because
//! `rabbitmq-cluster` deletes its data if no other node has published that it is running.
//!
//! A ban (`crm_resource --ban`, used by database agents when a node's data must not be started) is recorded as a failed
//! start on that node. All rules for failures apply to it, and an administrator removes it with `resource clear`.

use super::writes::write_with_retry;
use super::{LocalResources, with_runner};
use crate::member::LocalMember;
use crate::peer_endpoints;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use model::desired::CheckSpec;
use model::stored::{Actor, ClusterState, Command};
use model::{GroupName, NodeId, NodeName};
use node_data::clock;
use resource_api::replication::{CLONE_REQUEST_SUBJECT, attribute_name};
use resource_api::{Note, ResourceId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The timeout for sending notes to another node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for writing a cluster attribute; the agent waits slightly longer. A later write could name a primary
/// that has been abandoned in the meantime.
const ATTRIBUTE_WRITE_TIMEOUT: Duration = Duration::from_secs(6);

/// The failure reason that is recorded for a ban.
const BAN_REASON: &str = "the resource agent banned the resource from this node";

/// The number of immediate attempts to send a note, or to exchange all.
const SEND_ATTEMPTS: u32 = 3;

/// The interval at which the exchanges that replace failed requests are tried.
const EXCHANGE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The notes about one node, as reported by that node.
#[derive(Debug, Serialize, Deserialize)]
pub struct OwnNotes {
    /// The name of the node.
    pub node: NodeName,
    /// The notes that agents have published about the node.
    pub notes: Vec<Note>,
}

/// The database attributes as last sent to the local monitors, by node (`None` for the cluster) and name.
pub(super) type StoredAttributes = BTreeMap<(Option<NodeName>, String), String>;

/// Handles a note from a local agent, and sends it to all other nodes.
pub(crate) fn broadcast_note(running: &Arc<LocalResources>, note: &Note) {
    let node = &running.node;
    match note {
        Note::ClusterAttribute { name, value } => return write_cluster_attribute(node, name, value),
        Note::Attribute { node: target, name, value, lasting: true, .. } => {
            write_node_attribute(running, target, name, value);
        }
        Note::Ban { id, node: target, on } => record_ban(running, id, target, *on),
        Note::Score { .. } | Note::Attribute { .. } => {}
    }
    apply_note(running, note);
    for other in node.other_nodes() {
        send_note(running, other.id, note.clone());
    }
}

/// Asks the instance of a group, which has its runtime name, to replace its data with a new clone.
pub fn request_clone(running: &Arc<LocalResources>, group: &GroupName, node: &NodeName) {
    let (node, name) = (node.to_string(), attribute_name(CLONE_REQUEST_SUBJECT, group));
    let note = Note::Attribute { node, name, value: Some("yes".to_owned()), lasting: false, dampening: None };
    running.monitors.apply_note(&note);
    broadcast_note(running, &note);
}

/// Handles a note from an agent on another node.
pub fn receive_note(running: &Arc<LocalResources>, note: &Note) {
    running.monitors.apply_note(note);
    apply_note(running, note);
}

/// Applies the local effects of a note.
fn apply_note(running: &Arc<LocalResources>, note: &Note) {
    if note.node() == Some(running.node.name().as_str()) {
        if let Note::Score { id, score, .. } = note {
            with_runner(running, |runner| runner.set_promotion_score(id, *score));
        }
        save(running);
    }
    // Placement rules can depend on attributes.
    if let Note::Attribute { node: subject, name, dampening, .. } = note {
        let due = running.dampened.record_change(Instant::now(), subject, name, dampening.as_ref());
        if let Some(due) = due {
            let running = running.clone();
            scheduling::spawn(async move {
                tokio::time::sleep_until(due.into()).await;
                running.leading.request_replan();
            });
        }
        running.leading.request_replan();
    }
}

/// Writes a cluster attribute. The write is abandoned after a timeout.
fn write_cluster_attribute(node: &Arc<LocalMember>, name: &str, value: &Option<String>) {
    let command = Command::SetAttribute { node: None, name: name.to_owned(), value: value.clone() };
    let (node, name) = (node.clone(), name.to_owned());
    scheduling::spawn(async move {
        let written = node.write(Actor::Node(node.name().clone()), command);
        match tokio::time::timeout(ATTRIBUTE_WRITE_TIMEOUT, written).await {
            Ok(Ok(written)) => node.catch_up(written.revision).await,
            Ok(Err(why)) => {
                tracing::warn!(name, why = why.to_string(), "could not write a cluster attribute");
            }
            Err(_) => tracing::warn!(name, "timed out writing a cluster attribute"),
        }
    });
}

/// Writes a permanent node attribute, retrying until there is quorum.
fn write_node_attribute(running: &Arc<LocalResources>, target: &str, name: &str, value: &Option<String>) {
    let Ok(state) = running.node.last_known_state() else { return };
    let member = state.nodes.iter().find(|(_, member)| member.name.as_str() == target);
    if let Some((id, _)) = member.filter(|_| state.supports_protocol(2)) {
        let command = Command::SetAttribute { node: Some(*id), name: name.to_owned(), value: value.clone() };
        write_with_retry(running, clock::wall(), command, |_| {});
    }
}

/// Sends the database attributes that have changed to the local monitors.
pub(super) fn follow_database(running: &LocalResources, state: &ClusterState) {
    let of_cluster = state.attributes.iter().map(|(name, value)| ((None, name.clone()), value.clone()));
    let of_nodes = state.nodes.values().flat_map(|member| {
        let all = member.attributes.iter();
        all.map(|(name, value)| ((Some(member.name.clone()), name.clone()), value.clone()))
    });
    let now: StoredAttributes = of_cluster.chain(of_nodes).collect();
    let mut inner = running.lock();
    if inner.attributes == now {
        return;
    }
    let gone = inner.attributes.keys().filter(|key| !now.contains_key(key)).map(|key| (key, None));
    let changed = now.iter().filter(|(key, value)| inner.attributes.get(key) != Some(value));
    for ((target, name), value) in gone.chain(changed.map(|(key, value)| (key, Some(value.clone())))) {
        let name = name.clone();
        running.monitors.apply_note(&match target {
            None => Note::ClusterAttribute { name, value },
            Some(target) => {
                Note::Attribute { node: target.to_string(), name, value, lasting: true, dampening: None }
            }
        });
    }
    inner.attributes = now;
}

/// Records or clears a ban of a resource on a node.
fn record_ban(running: &Arc<LocalResources>, id: &ResourceId, target: &str, on: bool) {
    let Ok(state) = running.node.last_known_state() else { return };
    let Some(target) = state.nodes.iter().find(|(_, member)| member.name.as_str() == target) else { return };
    let (ResourceId { group, resource }, target) = (id.to_configured(&state.runtime_names), *target.0);
    let command = match on {
        true => Command::RecordFailure {
            group,
            resource,
            node: target,
            at_start: true,
            reason: BAN_REASON.to_owned(),
        },
        false => Command::ClearFailures { group, resource: Some(resource), node: Some(target) },
    };
    write_with_retry(running, clock::wall(), command, |_| {});
}

/// The notes about this node, except those that are replicated through the database.
pub fn own_notes(running: &LocalResources) -> OwnNotes {
    // A peer may ask before the runner exists, and deletes the notes that the response lacks.
    restore(running);
    let here = running.node.name();
    let in_database = running.node.supports_protocol(2);
    let is_shared = |note: &Note| {
        let is_stored = in_database && matches!(note, Note::Attribute { lasting: true, .. });
        note.node() == Some(here.as_str()) && !is_stored
    };
    OwnNotes { node: here.clone(), notes: running.monitors.notes().into_iter().filter(is_shared).collect() }
}

/// Replaces the notes about another node with those that it has reported.
pub fn replace_peer_notes(running: &Arc<LocalResources>, id: NodeId, reported: &OwnNotes) {
    let subjects: Vec<_> = reported.notes.iter().map(Note::key).collect();
    let outdated = running.monitors.notes().into_iter().filter(|note| {
        note.is_transient() && note.node() == Some(reported.node.as_str()) && !subjects.contains(&note.key())
    });
    outdated.for_each(|note| receive_note(running, &note.into_deletion()));
    reported.notes.iter().for_each(|note| receive_note(running, note));
    running.lock().notes_received.insert(id);
}

/// Exchanges notes in the background with a node that has come up.
pub fn exchange_notes(running: &Arc<LocalResources>, peer: NodeId) {
    let running = running.clone();
    scheduling::spawn(async move { exchange_now(&running, peer).await });
}

/// Marks the notes of a node that went down as outdated, because it may restart before it returns.
pub fn on_node_down(running: &LocalResources, peer: NodeId) {
    running.lock().notes_received.remove(&peer);
    discard_check_results(running, peer);
}

async fn exchange_now(running: &Arc<LocalResources>, peer: NodeId) {
    for _ in 0..SEND_ATTEMPTS {
        if let Ok(reported) = running.node.call(peer, NOTES, &own_notes(running), REQUEST_TIMEOUT).await {
            return replace_peer_notes(running, peer, &reported);
        }
    }
    running.lock().note_exchanges_due.insert(peer);
    if !running.node.supports_protocol(2) {
        // A node of version 0.1.0 accepts only single notes, and sends its own unprompted.
        own_notes(running).notes.into_iter().for_each(|note| send_note(running, peer, note));
    }
}

/// Exchanges notes with the nodes for which a request has failed although they stay up. A peer refuses the requests of a
/// restarted daemon until it has accepted the new incarnation, and heartbeats may pass where connections do not. A node
/// that is down has its exchange when it comes up. Never returns.
pub async fn retry_exchanges(running: Arc<LocalResources>) {
    loop {
        clock::next_tick(EXCHANGE_RETRY_INTERVAL).await;
        // The protocol is also unknown while the database is closed, so the exchanges stay due.
        if !running.node.supports_protocol(2) {
            continue;
        }
        let due = std::mem::take(&mut running.lock().note_exchanges_due);
        let up = due.into_iter().filter(|peer| running.node.is_up(*peer));
        futures::future::join_all(up.map(|peer| exchange_now(&running, peer))).await;
    }
}

/// Exchanges notes with all nodes that are up and whose notes have not been received yet.
pub(super) async fn fetch_missing_notes(running: &Arc<LocalResources>) {
    let received = running.lock().notes_received.clone();
    let missing = running
        .node
        .other_nodes()
        .into_iter()
        .filter(|other| running.node.is_up(other.id) && !received.contains(&other.id));
    futures::future::join_all(missing.map(|other| exchange_now(running, other.id))).await;
}

fn send_note(running: &Arc<LocalResources>, peer: NodeId, note: Note) {
    let running = running.clone();
    scheduling::spawn(async move {
        for _ in 0..SEND_ATTEMPTS {
            if running.node.call(peer, peer_endpoints::NOTE, &note, REQUEST_TIMEOUT).await.is_ok() {
                return;
            }
        }
        running.lock().note_exchanges_due.insert(peer);
    });
}

fn notes_path(node: &LocalMember) -> std::path::PathBuf {
    node.run_dir().join("notes.json")
}

/// Saves the transient notes about this node for the next incarnation of the daemon.
fn save(running: &LocalResources) {
    // Without the state, the results of checks cannot be told from the notes that are saved.
    let Ok(state) = running.node.last_known_state() else { return };
    let is_saved = |note: &Note| note.is_transient() && !is_check_result(&state.spec.checks, note);
    let notes: Vec<Note> = own_notes(running).notes.into_iter().filter(is_saved).collect();
    let written = || -> io::Result<()> {
        file_store::write_unsynced(&notes_path(&running.node), serde_json::to_vec(&notes)?)
    };
    if let Err(error) = written() {
        tracing::warn!(%error, "could not save the scores and attributes of agents");
    }
}

/// Restores the notes that earlier incarnations have saved since the machine booted. Later calls do nothing.
pub(super) fn restore(running: &LocalResources) {
    running.notes_restored.call_once(|| apply_saved_notes(running));
}

fn apply_saved_notes(running: &LocalResources) {
    let content = match optional_fs::read_bytes(notes_path(&running.node)) {
        Ok(Some(content)) => content,
        Ok(None) => return,
        Err(error) => {
            return tracing::warn!(%error, "could not read the saved scores and attributes of agents");
        }
    };
    match serde_json::from_slice::<Vec<Note>>(&content) {
        Ok(notes) => notes.iter().for_each(|note| running.monitors.apply_note(note)),
        Err(error) => tracing::warn!(%error, "could not parse the saved scores and attributes of agents"),
    }
}

/// The promotion score of a resource on this node, which may have been restored from an earlier incarnation.
pub(super) fn promotion_score(running: &LocalResources, id: &ResourceId) -> Option<i64> {
    own_notes(running).notes.into_iter().find_map(|note| match note {
        Note::Score { id: of, score, .. } if of == *id => score,
        _ => None,
    })
}

/// Whether the note is the result of a configured check.
fn is_check_result(checks: &[CheckSpec], note: &Note) -> bool {
    matches!(note, Note::Attribute { name, lasting: false, .. }
        if checks.iter().any(|check| check.name.as_str() == name))
}

/// Discards the results of a node that went down. They may be wrong by the time it returns.
fn discard_check_results(running: &LocalResources, peer: NodeId) {
    let Ok(state) = running.node.last_known_state() else { return };
    let Some(record) = state.nodes.get(&peer) else { return };
    for note in running.monitors.notes() {
        if note.node() == Some(record.name.as_str()) && is_check_result(&state.spec.checks, &note) {
            running.monitors.apply_note(&note.into_deletion());
        }
    }
}

/// Exchanges the agent notes about the two nodes. Since protocol 2.
pub const NOTES: PeerEndpoint<Peer, OwnNotes, OwnNotes> = PeerEndpoint::new("/peer/v1/notes");

/// The attributes that agents set, by node.
pub fn collect_agent_attributes(running: &LocalResources) -> BTreeMap<String, BTreeMap<String, String>> {
    let mut all: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
    for note in running.monitors.notes() {
        if let Note::Attribute { node, name, value: Some(value), .. } = note {
            all.entry(node).or_default().insert(name, value);
        }
    }
    running.dampened.restore_previous_values(std::time::Instant::now(), &mut all);
    all
}

#[cfg(test)]
crate::golden::formats!("notes": OwnNotes);
