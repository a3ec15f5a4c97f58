//! OCF `notify` actions between the instances of a clone.
//!
//! A database replica may have to act when another instance is promoted or demoted. If the agent supports `notify`:
//!
//! * Before a promotion or demotion, all running instances are notified. The action waits for each of them for the
//!   agent's `notify` timeout, but at most [`NOTIFY_TIMEOUT`].
//! * After a promotion, demotion, start or stop, all running instances are notified, and nothing waits for them.
//! * When the instance of a lost node is released, each surviving instance is notified of its stop: see
//!   `lost_instances`.
//! * A failed instance is notified before the actions of its own recovery, so that its agent can repair it.
//!
//! Nothing else waits before a start or a stop, because a stop may be all that keeps two instances from being active.
//! The result of a notification is ignored. Each action also receives the state of the other instances, in Pacemaker's
//! variables and with a space for an empty list. That state comes from the database and the heartbeats.

use super::{LocalResources, lost_instances, notes};
use crate::member::LocalMember;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use execution::order::RECOVERY_ARGUMENT;
use model::stored::ClusterState;
use model::{NodeId, NodeName, Revision, TypeName};
use node_data::clock;
use planner::State;
use resource_api::{Outcome, ResourceId, Verb};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The maximum wait for any instance. A promotion that waits for a hung instance prolongs an outage.
pub const NOTIFY_TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum time that a promotion waits for a starting instance. After the loss of a primary, it is downtime.
const STARTING_INSTANCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval at which an awaited node or a starting instance is checked.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A notification about an action on one instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloneNotification {
    pub id: ResourceId,
    /// The node of the instance.
    pub node: NodeName,
    /// The action.
    pub verb: Verb,
    /// `true` after the action (`post`), `false` before it (`pre`).
    pub done: bool,
    /// The revision that the recipient must have applied before it handles the notification.
    #[serde(default)]
    pub revision: Revision,
    /// The action is part of the recovery of a failed instance: of a replica for a stop, otherwise of a primary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub recovery: bool,
    /// The nodes that own an instance but have responded that it is not running.
    #[serde(skip)]
    inactive: Vec<NodeName>,
}

impl CloneNotification {
    /// A `pre` notification about an action on the instance on `node`.
    pub(super) fn new(id: ResourceId, node: NodeName, verb: Verb, revision: Revision) -> Self {
        Self { id, node, verb, done: false, revision, recovery: false, inactive: Vec::new() }
    }

    /// The `post` notification about the same action.
    pub(super) fn into_post(self) -> Self {
        Self { done: true, ..self }
    }

    /// Whether the node of the notification is in the `notify` list of this action.
    fn is_listed_for(&self, verb: Verb) -> bool {
        let is_restart = matches!(verb, Verb::Offline | Verb::Online);
        verb == self.verb || self.recovery && (is_restart || self.verb != Verb::Offline)
    }
}

/// Sends the notifications that precede `verb`.
async fn notify_before(
    running: &Arc<LocalResources>,
    verb: Verb,
    notice: &mut CloneNotification,
    within: Duration,
) {
    match verb {
        Verb::Online => notes::fetch_missing_notes(running).await,
        Verb::Offline if notice.recovery => drop(notify_here(running, notice, within).await),
        Verb::Demote if notice.recovery => {
            tokio::join!(
                notify_others(running, notice, NOTIFY_TIMEOUT),
                notify_here(running, notice, within)
            );
        }
        Verb::Demote => notify_all(running, notice, within.min(NOTIFY_TIMEOUT)).await,
        Verb::Promote => notify_before_promotion(running, notice, within.min(NOTIFY_TIMEOUT)).await,
        _ => {}
    }
}

/// Calls a monitor. For the agent of a clone, also notifies the instances before and after the action.
pub(super) async fn call_with_notifications(
    running: &Arc<LocalResources>,
    id: &ResourceId,
    verb: Verb,
    mut within: Duration,
    mut arguments: BTreeMap<String, String>,
) -> Outcome {
    let node = &running.node;
    let recovery = arguments.remove(RECOVERY_ARGUMENT).is_some();
    // To the other instances, a forced stop is a stop.
    let announced = if verb == Verb::Terminate { Verb::Offline } else { verb };
    // A stop must not fail because the state is unknown, so the call is then made without notifications.
    let state = node.last_known_runtime_state();
    if !state.is_ok_and(|state| clone_agent_type(&state, id).is_some()) || ocf_action(announced).is_none() {
        let outcome = running.monitors.call(id, verb, within, arguments).await;
        super::disks::log_unreserved_start(node, id, verb, &outcome);
        if verb == Verb::Validate {
            super::probe_ports::log_validation(running, id, &outcome);
        }
        return outcome;
    }
    let (began, revision) = (Instant::now(), node.last_revision());
    let mut notice = CloneNotification::new(id.clone(), node.name().clone(), announced, revision);
    notice.recovery = recovery;
    notify_before(running, verb, &mut notice, within).await;
    // The notification of a recovery may run a database's crash recovery, so it has a timeout of its own.
    if !recovery {
        within = within.saturating_sub(began.elapsed());
    }
    if let Ok(state) = node.last_known_runtime_state() {
        arguments.extend(notify_arguments(node, &state, &notice));
    }
    let outcome = running.monitors.call(id, verb, within, arguments).await;
    if outcome.is_success() && !super::replication::is_refused_demotion(verb, &outcome) {
        announce_completion(running.clone(), notice);
    }
    outcome
}

/// Sends the notification that follows a successful action, in the background.
fn announce_completion(running: Arc<LocalResources>, notice: CloneNotification) {
    let notice = CloneNotification { done: true, revision: running.node.last_revision(), ..notice };
    scheduling::spawn(async move { notify_all(&running, &notice, NOTIFY_TIMEOUT).await });
}

/// Notifies the instances on all nodes that are up, including this one, and waits for all responses.
async fn notify_all(running: &Arc<LocalResources>, notice: &CloneNotification, timeout: Duration) {
    tokio::join!(notify_others(running, notice, timeout), notify_here(running, notice, timeout));
}

/// Notifies all instances before this one is promoted. If a node that is listed as active responds that its instance is
/// not running, this instance is notified again without it: `pgsqlms` waits for an attribute of every listed node.
async fn notify_before_promotion(
    running: &Arc<LocalResources>,
    notice: &mut CloneNotification,
    timeout: Duration,
) {
    let node = &running.node;
    let list = |notice: &CloneNotification| {
        node.last_known_runtime_state().map(|state| nodes_by_role(node, &state, notice))
    };
    let listed = list(notice);
    (notice.inactive, _) =
        tokio::join!(notify_others(running, notice, timeout), notify_here(running, notice, timeout));
    if list(notice) != listed {
        notify_here(running, notice, timeout).await;
    }
}

/// Notifies the instances on the other nodes that are up. Returns the nodes that respond that theirs is not running.
async fn notify_others(
    running: &Arc<LocalResources>,
    notice: &CloneNotification,
    timeout: Duration,
) -> Vec<NodeName> {
    let Some(kind) =
        running.node.last_known_runtime_state().ok().and_then(|state| clone_agent_type(&state, &notice.id))
    else {
        return Vec::new();
    };
    let description = running.monitors.describe(&kind).await;
    if !description.is_ok_and(|description| description.verbs.contains_key(&Verb::Notify)) {
        return Vec::new();
    }
    let up = running.node.other_nodes().into_iter().filter(|other| running.node.is_up(other.id));
    let responses = up.map(|other| async move {
        (notify_node(&running.node, other.id, notice, timeout).await == Some(false)).then_some(other.name)
    });
    futures::future::join_all(responses).await.into_iter().flatten().collect()
}

/// Notifies the instance on another node, and returns whether it is running. `None` if the node goes down or does not
/// respond, or runs version 0.2.0 or older.
async fn notify_node(
    node: &LocalMember,
    peer: NodeId,
    notice: &CloneNotification,
    timeout: Duration,
) -> Option<bool> {
    let is_gone = async {
        while node.is_up(peer) {
            clock::next_tick(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        response = node.call(peer, NOTIFY, notice, timeout) => {
            response.inspect_err(|why| tracing::debug!(?notice, %why, "notification not delivered")).ok()?
        }
        () = is_gone => {
            tracing::debug!(?notice, "notification not delivered: the node is down");
            None
        }
    }
}

/// Notifies the instance on this node if it is running or being recovered. Returns whether it is.
pub async fn notify_here(
    running: &Arc<LocalResources>,
    notice: &CloneNotification,
    timeout: Duration,
) -> bool {
    let node = &running.node;
    let id = &notice.id;
    let Ok(state) = node.last_known_runtime_state() else { return false };
    let Some(kind) = clone_agent_type(&state, id) else { return false };
    lost_instances::lock_known(running).record(notice);
    // A starting instance is notified of a promotion once it runs, because agents wait for all instances' attributes.
    if notice.verb == Verb::Promote && !notice.done {
        wait_while_starting(running, id, timeout.min(STARTING_INSTANCE_TIMEOUT)).await;
    }
    let is_recovered_here = notice.recovery && !notice.done && notice.node == *node.name();
    if !is_recovered_here && !state_here(running, id).is_some_and(State::is_serving) {
        return false;
    }
    let Ok(description) = running.monitors.describe(&kind).await else { return true };
    let Some(agent_timeout) = description.verbs.get(&Verb::Notify) else { return true };
    let within = agent_timeout.map_or(timeout, |ms| Duration::from_millis(ms).min(timeout));
    let arguments = notify_arguments(node, &state, notice);
    let outcome = running.monitors.call(id, Verb::Notify, within, arguments).await;
    tracing::debug!(?notice, %outcome, "notification delivered");
    true
}

/// Waits for at most `timeout` while the instance on this node is starting.
pub(super) async fn wait_while_starting(running: &LocalResources, id: &ResourceId, timeout: Duration) {
    let deadline = Instant::now() + timeout;
    while state_here(running, id) == Some(State::Starting) && Instant::now() < deadline {
        clock::next_tick(POLL_INTERVAL).await;
    }
}

/// The state of the instance on this node.
fn state_here(running: &LocalResources, id: &ResourceId) -> Option<State> {
    let report = running.report(0)?;
    Some(report.groups.get(&id.group)?.resources.get(&id.resource)?.state)
}

/// The type of a resource, if it is an OCF agent in a clone. Only those receive notifications.
fn clone_agent_type(state: &ClusterState, id: &ResourceId) -> Option<TypeName> {
    let group = state.spec.group(&id.group).filter(|group| group.policy.clones.is_some())?;
    let resource = group.resources.iter().find(|resource| resource.name == id.resource)?;
    resource.kind.is_agent().then(|| resource.kind.clone())
}

/// The OCF action for a verb; `None` if the verb causes no notification.
fn ocf_action(verb: Verb) -> Option<&'static str> {
    match verb {
        Verb::Online => Some("start"),
        Verb::Offline => Some("stop"),
        Verb::Promote => Some("promote"),
        Verb::Demote => Some("demote"),
        _ => None,
    }
}

/// The `notify_*` variables that describe all instances to an agent.
fn notify_arguments(
    node: &LocalMember,
    state: &ClusterState,
    notice: &CloneNotification,
) -> BTreeMap<String, String> {
    let (primaries, replicas) = nodes_by_role(node, state, notice);
    let mut resources = state.spec.group(&notice.id.group).into_iter().flat_map(|group| &group.resources);
    let resource = resources.find(|resource| resource.name == notice.id.resource);
    let name = resource.and_then(|resource| resource.policy.instance_name.clone());
    notify_variables(notice, &name.unwrap_or_else(|| notice.id.agent_name()), &primaries, &replicas)
}

/// The nodes with a primary and the nodes with a replica, before the action or the recovery.
fn nodes_by_role(
    node: &LocalMember,
    state: &ClusterState,
    notice: &CloneNotification,
) -> (Vec<String>, Vec<String>) {
    let mut lists = (Vec::new(), Vec::new());
    let record = state.groups.get(&notice.id.group);
    for (id, member) in &state.nodes {
        let designated = record.and_then(|record| record.ownerships.get(id)).map(|copy| copy.primary);
        let was_primary = match notice.verb {
            _ if member.name != notice.node => {
                let is_up = node.is_up(*id) || node.id() == Some(*id);
                designated.filter(|_| is_up && !notice.inactive.contains(&member.name))
            }
            // An instance that is being started is not active yet.
            Verb::Online => None,
            Verb::Promote => Some(notice.recovery),
            Verb::Demote => Some(true),
            _ => Some(designated == Some(true) && !notice.recovery),
        };
        match was_primary {
            Some(true) => lists.0.push(member.name.to_string()),
            Some(false) => lists.1.push(member.name.to_string()),
            None => {}
        }
    }
    lists
}

fn notify_variables(
    notice: &CloneNotification,
    name: &str,
    primaries: &[String],
    replicas: &[String],
) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    let mut put = |name: &str, value: String| {
        let value = if value.is_empty() { " ".to_owned() } else { value };
        all.insert(format!("notify_{name}"), value);
    };
    let active: Vec<String> = primaries.iter().chain(replicas).cloned().collect();
    let role_lists = [
        ("active", &active[..]),
        ("promoted", primaries),
        ("master", primaries),
        ("unpromoted", replicas),
        ("slave", replicas),
    ];
    for (list, nodes) in role_lists {
        put(&format!("{list}_uname"), nodes.join(" "));
        put(&format!("{list}_resource"), vec![name; nodes.len()].join(" "));
    }
    for verb in [Verb::Online, Verb::Offline, Verb::Promote, Verb::Demote] {
        let Some(word) = ocf_action(verb) else { continue };
        let is_subject = notice.is_listed_for(verb);
        put(&format!("{word}_uname"), if is_subject { notice.node.to_string() } else { String::new() });
        put(&format!("{word}_resource"), if is_subject { name.to_owned() } else { String::new() });
    }
    put("type", if notice.done { "post" } else { "pre" }.to_owned());
    put("operation", ocf_action(notice.verb).unwrap_or_default().to_owned());
    all
}

/// Announces a change to an instance of a promotable clone. The peer responds after its own instance has been notified,
/// with whether that instance is running. Versions up to 0.2.0 respond with `null`.
pub const NOTIFY: PeerEndpoint<Peer, CloneNotification, Option<bool>> = PeerEndpoint::new("/peer/v1/notify");

#[cfg(test)]
crate::golden::formats!("notify": CloneNotification);

#[cfg(test)]
mod tests {
    use super::*;

    fn notice_about_n2(verb: Verb) -> CloneNotification {
        let id = ResourceId { group: "db".parse().unwrap(), resource: "data".parse().unwrap() };
        CloneNotification::new(id, "n2".parse().unwrap(), verb, Revision(0))
    }

    #[test]
    fn recovery_lists_the_instance_for_all_of_its_actions() {
        let lists = |verb| {
            let all = notify_variables(
                &CloneNotification { recovery: true, ..notice_about_n2(verb) },
                "db.data",
                &[],
                &[],
            );
            ["demote", "stop", "start", "promote"]
                .map(|action| all[&format!("notify_{action}_uname")].clone())
        };
        assert_eq!(lists(Verb::Demote), ["n2"; 4]);
        assert_eq!(lists(Verb::Promote), ["n2"; 4]);
        assert_eq!(lists(Verb::Offline), [" ", "n2", "n2", " "]);
    }

    #[test]
    fn notify_variables_match_pacemaker_with_space_for_empty_list() {
        let notice = notice_about_n2(Verb::Promote);
        let all = notify_variables(&notice, "db.data", &[], &["n1".to_owned(), "n2".to_owned()]);
        let is = |name: &str, value: &str| assert_eq!(all[&format!("notify_{name}")], value, "{name}");
        is("type", "pre");
        is("operation", "promote");
        is("promote_uname", "n2");
        is("promote_resource", "db.data");
        is("master_uname", " ");
        is("promoted_uname", " ");
        is("slave_uname", "n1 n2");
        is("unpromoted_resource", "db.data db.data");
        is("demote_uname", " ");
    }
}
