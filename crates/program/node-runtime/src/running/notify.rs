//! OCF `notify` actions between the instances of a clone.
//!
//! A database replica may have to act when another instance is promoted or demoted. If the agent supports `notify`:
//!
//! * Before a promotion or demotion, all running instances are notified. The action waits for each of them for the
//!   agent's `notify` timeout, but at most [`NOTIFY_TIMEOUT`].
//! * After a promotion, demotion, start or stop, all running instances are notified, and nothing waits for them.
//!
//! Nothing waits before a start or a stop, because a stop may be all that keeps two instances from being active. The
//! result of a notification is ignored. Each action also receives the state of the other instances, in Pacemaker's
//! variables and with a space for an empty list.
//!
//! That state comes from the database and the heartbeats. No notification is sent for the instances of a lost node;
//! agents that need to know query the cluster (`crm_mon`) in their next monitor action.

use super::notes;
use crate::node::Node;
use model::desired::GroupSpec;
use model::stored::ClusterState;
use model::{NodeId, NodeName, Revision, TypeName};
use node_data::clock;
use peer_network::paths;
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
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A notification about an action on one instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloneNotification {
    /// The resource.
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
}

/// Calls a monitor. For the agent of a clone, also notifies the instances before and after the action.
pub(super) async fn call_with_notifications(
    node: &Arc<Node>,
    id: &ResourceId,
    verb: Verb,
    within: Duration,
    mut arguments: BTreeMap<String, String>,
) -> Outcome {
    let began = Instant::now();
    let notice = |done| {
        let revision = node.state().revision;
        CloneNotification { id: id.clone(), node: node.name().clone(), verb, done, revision }
    };
    let state = node.state();
    if clone_agent_type(&state, id).is_none() || ocf_action(verb).is_none() {
        return node.monitors.call(id, verb, within, arguments).await;
    }
    if verb == Verb::Online {
        notes::fetch_missing_notes(node).await;
    }
    arguments.extend(notify_arguments(node, &state, &notice(false)));
    drop(state);
    if matches!(verb, Verb::Promote | Verb::Demote) {
        notify_all(node, notice(false), within.min(NOTIFY_TIMEOUT)).await;
    }
    let left = within.saturating_sub(began.elapsed());
    let outcome = node.monitors.call(id, verb, left, arguments).await;
    if outcome.is_success() {
        let (node, notice) = (node.clone(), notice(true));
        tokio::spawn(async move { notify_all(&node, notice, NOTIFY_TIMEOUT).await });
    }
    outcome
}

/// Notifies the instances on all nodes that are up, including this one, and waits for all responses.
async fn notify_all(node: &Arc<Node>, notice: CloneNotification, timeout: Duration) {
    let Some(kind) = clone_agent_type(&node.state(), &notice.id) else { return };
    if !node
        .monitors
        .describe(&kind)
        .await
        .is_ok_and(|description| description.verbs.contains_key(&Verb::Notify))
    {
        return;
    }
    let up = node.other_nodes().into_iter().filter(|other| node.is_up(other.id));
    let others = futures::future::join_all(up.map(|other| notify_node(node, other.id, &notice, timeout)));
    tokio::join!(others, notify_here(node, notice.clone(), timeout));
}

/// Notifies the instance on another node. Stops waiting if that node goes down.
async fn notify_node(node: &Node, peer: NodeId, notice: &CloneNotification, timeout: Duration) {
    let is_gone = async {
        while node.is_up(peer) {
            clock::next_tick(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        response = node.call_json::<()>(peer, paths::NOTIFY, notice, timeout) => {
            if let Err(why) = response {
                tracing::debug!(?notice, %why, "notification not delivered");
            }
        }
        () = is_gone => tracing::debug!(?notice, "notification not delivered: the node is down"),
    }
}

/// Notifies the instance on this node, if it is running.
pub async fn notify_here(node: &Arc<Node>, notice: CloneNotification, timeout: Duration) {
    let id = &notice.id;
    let state = node.state();
    let Some(kind) = clone_agent_type(&state, id) else { return };
    // A starting instance is notified of a promotion once it runs, because agents wait for all instances' attributes.
    let deadline = Instant::now() + timeout.min(STARTING_INSTANCE_TIMEOUT);
    let is_awaited = notice.verb == Verb::Promote && !notice.done;
    while is_awaited && state_here(node, id) == Some(State::Starting) && Instant::now() < deadline {
        clock::next_tick(POLL_INTERVAL).await;
    }
    if !state_here(node, id).is_some_and(State::is_serving) {
        return;
    }
    let Ok(description) = node.monitors.describe(&kind).await else { return };
    let Some(agent_timeout) = description.verbs.get(&Verb::Notify) else { return };
    let within = agent_timeout.map_or(timeout, |ms| Duration::from_millis(ms).min(timeout));
    let arguments = notify_arguments(node, &state, &notice);
    let outcome = node.monitors.call(id, Verb::Notify, within, arguments).await;
    tracing::debug!(?notice, %outcome, "notification delivered");
}

/// The state of the instance on this node.
fn state_here(node: &Node, id: &ResourceId) -> Option<State> {
    let report = node.running.report(0)?;
    Some(report.groups.get(&id.group)?.resources.get(&id.resource)?.state)
}

/// The type of a resource, if it is an OCF agent in a clone. Only those receive notifications.
fn clone_agent_type(state: &ClusterState, id: &ResourceId) -> Option<TypeName> {
    let group = state.spec.group(&id.group).filter(|group| group.policy.clones.is_some())?;
    let resource = group.resources.iter().find(|resource| resource.name == id.resource)?;
    resource.kind.as_str().starts_with("ocf:").then(|| resource.kind.clone())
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
    node: &Node,
    state: &ClusterState,
    notice: &CloneNotification,
) -> BTreeMap<String, String> {
    let Some(group) = state.spec.group(&notice.id.group) else { return BTreeMap::new() };
    let (primaries, replicas) = nodes_by_role(node, state, group, notice);
    notify_variables(notice, &primaries, &replicas)
}

/// The nodes with a primary and the nodes with a replica, before the action.
fn nodes_by_role(
    node: &Node,
    state: &ClusterState,
    group: &GroupSpec,
    notice: &CloneNotification,
) -> (Vec<String>, Vec<String>) {
    let mut lists = (Vec::new(), Vec::new());
    let record = state.groups.get(&group.name);
    for (id, copy) in record.into_iter().flat_map(|record| &record.copies) {
        let Some(member) = state.nodes.get(id).filter(|_| node.is_up(*id) || node.id() == Some(*id)) else {
            continue;
        };
        let is_subject = member.name == notice.node;
        let was_primary = match notice.verb {
            Verb::Promote if is_subject => false,
            Verb::Demote if is_subject => true,
            // An instance that is being started is not active yet.
            Verb::Online if is_subject => continue,
            _ => copy.primary,
        };
        let list = if was_primary { &mut lists.0 } else { &mut lists.1 };
        list.push(member.name.to_string());
    }
    lists
}

fn notify_variables(
    notice: &CloneNotification,
    primaries: &[String],
    replicas: &[String],
) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    let mut put = |name: &str, value: String| {
        let value = if value.is_empty() { " ".to_owned() } else { value };
        all.insert(format!("notify_{name}"), value);
    };
    let name = notice.id.agent_name();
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
        put(&format!("{list}_resource"), vec![name.as_str(); nodes.len()].join(" "));
    }
    for verb in [Verb::Online, Verb::Offline, Verb::Promote, Verb::Demote] {
        let Some(word) = ocf_action(verb) else { continue };
        let is_subject = verb == notice.verb;
        put(&format!("{word}_uname"), if is_subject { notice.node.to_string() } else { String::new() });
        put(&format!("{word}_resource"), if is_subject { name.clone() } else { String::new() });
    }
    put("type", if notice.done { "post" } else { "pre" }.to_owned());
    put("operation", ocf_action(notice.verb).unwrap_or_default().to_owned());
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notify_variables_match_pacemaker_with_space_for_empty_list() {
        let id = ResourceId { group: "db".parse().unwrap(), resource: "data".parse().unwrap() };
        let notice = CloneNotification {
            id,
            node: "n2".parse().unwrap(),
            verb: Verb::Promote,
            done: false,
            revision: Revision(0),
        };
        let all = notify_variables(&notice, &[], &["n1".to_owned(), "n2".to_owned()]);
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
