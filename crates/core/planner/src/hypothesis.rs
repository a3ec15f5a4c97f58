//! Hypotheses: simulated events that are applied to a view.
//!
//! The syntax is that of the command line: `node:n1=down`, `resource:web/ip=failed` (or `resource:ip=failed` if only
//! one group has an `ip`), `type:ip-address@n2=broken`, `network:2=down` (a node's address on the network may replace
//! its name), `domain:rack1=down`.

use crate::networks;
use crate::view::{Degree, Failure, NodeAvailability, NotReady, State, Takeover, View};
use model::desired::ClusterSpec;
use model::{FailureDomain, GroupName, NodeName, ResourceName, TypeName};
use std::fmt;
use std::str::FromStr;

/// A simulated failure or state change.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hypothesis {
    /// A node enters this state.
    Node(NodeName, NodeAvailability),
    /// A resource fails on its current node often enough to exceed its restart limit.
    Resource(Option<GroupName>, ResourceName),
    /// A resource type cannot run on a node, and its running resources there fail.
    Type(TypeName, NodeName),
    /// A network fails. It is identified by name or by a node's address on it.
    Network(String),
    /// All members in a failure domain are lost at once.
    Domain(FailureDomain),
}

/// The text is not a valid hypothesis.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{0}` is not a valid hypothesis: expected `node:N=down` (or `drained`, `paused`), \
     `resource:GROUP/NAME=failed`, `type:TYPE@NODE=broken`, `network:NAME=down` or `domain:NAME=down`"
)]
pub struct ParseHypothesisError(String);

/// A hypothesis refers to an unknown or ambiguous object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnknownSubjectError {
    /// No such node.
    #[error("node `{0}` does not exist (known nodes: {1})")]
    Node(NodeName, String),
    /// No such network.
    #[error("network `{0}` does not exist ({1})")]
    Network(String, String),
    /// No such failure domain.
    #[error("no node has `failure_domain = \"{0}\"`; `steadfast node list` shows the domains")]
    Domain(FailureDomain),
    /// No such resource.
    #[error("no group has a resource `{0}`; `steadfast resource list` shows the resources")]
    Resource(String),
    /// Several groups have a resource of that name.
    #[error("several groups have a resource `{0}`; specify {1}")]
    Ambiguous(ResourceName, String),
}

impl FromStr for Hypothesis {
    type Err = ParseHypothesisError;
    fn from_str(text: &str) -> Result<Self, ParseHypothesisError> {
        let read = || {
            let (kind, rest) = text.split_once(':')?;
            let (subject, state) = rest.rsplit_once('=')?;
            match (kind, state) {
                ("node", "down") => Some(Self::Node(subject.parse().ok()?, NodeAvailability::Down)),
                ("node", "drained") => Some(Self::Node(subject.parse().ok()?, NodeAvailability::Draining)),
                ("node", "paused") => Some(Self::Node(subject.parse().ok()?, NodeAvailability::Paused)),
                ("node", "up") => Some(Self::Node(subject.parse().ok()?, NodeAvailability::Up)),
                ("network", "down") => {
                    is_network_identifier(subject).then(|| Self::Network(subject.to_owned()))
                }
                ("domain", "down") => Some(Self::Domain(subject.parse().ok()?)),
                ("resource", "failed") => match subject.split_once('/') {
                    Some((group, name)) => {
                        Some(Self::Resource(Some(group.parse().ok()?), name.parse().ok()?))
                    }
                    None => Some(Self::Resource(None, subject.parse().ok()?)),
                },
                ("type", "broken") => {
                    let (kind, node) = subject.rsplit_once('@')?;
                    Some(Self::Type(kind.parse().ok()?, node.parse().ok()?))
                }
                _ => None,
            }
        };
        read().ok_or_else(|| ParseHypothesisError(text.chars().take(80).collect()))
    }
}

impl fmt::Display for Hypothesis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node, NodeAvailability::Draining) => write!(f, "node:{node}=drained"),
            Self::Node(node, NodeAvailability::Paused) => write!(f, "node:{node}=paused"),
            Self::Node(node, NodeAvailability::Up) => write!(f, "node:{node}=up"),
            Self::Node(node, _) => write!(f, "node:{node}=down"),
            Self::Resource(Some(group), name) => write!(f, "resource:{group}/{name}=failed"),
            Self::Resource(None, name) => write!(f, "resource:{name}=failed"),
            Self::Type(kind, node) => write!(f, "type:{kind}@{node}=broken"),
            Self::Network(name) => write!(f, "network:{name}=down"),
            Self::Domain(name) => write!(f, "domain:{name}=down"),
        }
    }
}

impl Hypothesis {
    /// Applies the hypothesis to a view.
    pub fn apply(&self, spec: &ClusterSpec, view: &mut View) -> Result<(), UnknownSubjectError> {
        match self {
            Self::Node(name, availability) => self::set_node_availability(spec, view, name, *availability),
            Self::Resource(group, name) => {
                let group = find_resource_group(spec, group.as_ref(), name)?;
                fail_resource(spec, view, &group, name, None);
                Ok(())
            }
            Self::Type(kind, node) => fail_resource_type(spec, view, kind, node),
            Self::Network(name) => fail_network(spec, view, name),
            Self::Domain(name) => fail_domain(spec, view, name),
        }
    }

    /// The time in milliseconds for which this failure suspends quorum, if that is longer than a lease.
    pub(crate) fn quorum_gap_ms(&self, view: &View) -> Option<u64> {
        let Self::Node(name, NodeAvailability::Down) = self else { return None };
        view.conditions.quorum_gaps_ms.get(name).copied()
    }
}

fn check_node_exists(view: &View, name: &NodeName) -> Result<(), UnknownSubjectError> {
    if view.nodes.iter().any(|node| node.name == *name) {
        return Ok(());
    }
    let names: Vec<&str> = view.nodes.iter().map(|node| node.name.as_str()).collect();
    Err(UnknownSubjectError::Node(name.clone(), names.join(", ")))
}

/// Whether the text has the syntax of a network name or an IP address.
fn is_network_identifier(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | ':' | '-' | '_');
    (1..=64).contains(&text.len()) && text.chars().all(is_plain)
}

fn fail_network(spec: &ClusterSpec, view: &mut View, text: &str) -> Result<(), UnknownSubjectError> {
    let Some(name) = networks::resolve_network(view, text).map(str::to_owned) else {
        let names: Vec<&str> = networks::network_names(view).into_iter().collect();
        let hint = match names.as_slice() {
            [] => "no information about the nodes' networks is available".to_owned(),
            names => format!(
                "known networks: {}; a node's address on a network is also accepted",
                names.join(", ")
            ),
        };
        return Err(UnknownSubjectError::Network(text.to_owned(), hint));
    };
    networks::fail_interface_checks(spec, view, &name);
    apply_disconnection(view, |view| networks::remove_network(view, &name));
    Ok(())
}

fn fail_domain(spec: &ClusterSpec, view: &mut View, name: &FailureDomain) -> Result<(), UnknownSubjectError> {
    let is_inside = |member: &NodeName| spec.failure_domain(member) == Some(name);
    let lost: Vec<NodeName> = view.nodes.iter().map(|node| node.name.clone()).filter(is_inside).collect();
    if view.conditions.tiebreaker.as_ref().is_some_and(is_inside) {
        view.witness.clear();
    } else if lost.is_empty() {
        return Err(UnknownSubjectError::Domain(name.clone()));
    }
    apply_disconnection(view, |view| networks::mark_nodes_down(view, &lost));
    Ok(())
}

fn set_node_availability(
    spec: &ClusterSpec,
    view: &mut View,
    name: &NodeName,
    availability: NodeAvailability,
) -> Result<(), UnknownSubjectError> {
    check_node_exists(view, name)?;
    if availability == NodeAvailability::Draining {
        view.retry_migrations_from(name);
    }
    if availability != NodeAvailability::Down {
        view.nodes
            .iter_mut()
            .filter(|node| node.name == *name)
            .for_each(|node| node.availability = availability);
        return Ok(());
    }
    apply_disconnection(view, |view| networks::mark_nodes_down(view, std::slice::from_ref(name)));
    if view.conditions.quorum_gaps_ms.contains_key(name) {
        // The survivors' leases expire before quorum returns.
        let needs_lease =
            |name: &GroupName| spec.group(name).is_none_or(|group| !group.runs_without_quorum());
        let stopped = view.groups.iter_mut().filter(|(name, _)| needs_lease(name));
        let instances = stopped.flat_map(|(_, group)| &mut group.instances);
        for instance in instances.filter(|instance| instance.node != *name) {
            instance.resources.clear();
        }
    }
    Ok(())
}

/// Applies a fault that disconnects nodes. Their groups can be taken over after the takeover delay, or only after a
/// confirmation. That also holds for a node that is merely isolated, because it cannot report that it has stopped.
fn apply_disconnection(view: &mut View, fault: impl FnOnce(&mut View)) {
    let before: Vec<bool> = view.nodes.iter().map(|node| node.availability.is_available()).collect();
    fault(view);
    let has_quorum = view.nodes.iter().any(|node| node.availability.is_available());
    let View { nodes, groups, conditions, now, .. } = view;
    let gone = nodes.iter().zip(before).filter(|(node, was_available)| {
        *was_available
            && (node.availability == NodeAvailability::Down
                || (has_quorum && !node.availability.is_available()))
    });
    for (node, _) in gone {
        for (name, group) in groups.iter_mut() {
            let Some(instance) = group.instances.iter_mut().find(|instance| instance.node == node.name)
            else {
                continue;
            };
            let wait_ms = conditions.takeover_waits_ms.get(name).and_then(|waits| waits.get(&node.name));
            instance.promotion = None;
            instance.takeover = match (group.kept_if_lost.get(&node.name), wait_ms) {
                _ if instance.takeover != Takeover::Now => continue,
                (Some(reason), _) => Takeover::Never(reason.clone()),
                (None, Some(ms @ 1..)) => Takeover::At(now.unix_ms.saturating_add(*ms)),
                (None, _) => Takeover::Now,
            };
        }
    }
    view.abort_interrupted_migrations();
}

/// Finds the group that contains the named resource.
fn find_resource_group(
    spec: &ClusterSpec,
    group: Option<&GroupName>,
    name: &ResourceName,
) -> Result<GroupName, UnknownSubjectError> {
    let matching = spec.groups.iter().filter(|candidate| group.is_none_or(|group| candidate.name == *group));
    let matching: Vec<&GroupName> = matching
        .filter(|candidate| candidate.resources.iter().any(|resource| resource.name == *name))
        .map(|candidate| &candidate.name)
        .collect();
    match matching.as_slice() {
        [owner] => Ok((*owner).clone()),
        [] => Err(UnknownSubjectError::Resource(
            group.map_or(name.to_string(), |group| format!("{group}/{name}")),
        )),
        several => {
            let paths: Vec<String> = several.iter().map(|group| format!("`{group}/{name}`")).collect();
            Err(UnknownSubjectError::Ambiguous(name.clone(), paths.join(" or ")))
        }
    }
}

/// Marks a resource as failed wherever it may run (or on the node `only`), and records enough failures to exceed its
/// restart limit.
fn fail_resource(
    spec: &ClusterSpec,
    view: &mut View,
    group: &GroupName,
    name: &ResourceName,
    only: Option<&NodeName>,
) {
    let Some(group_spec) = spec.group(group) else { return };
    let policy =
        group_spec.resources.iter().find(|resource| resource.name == *name).map(|resource| &resource.policy);
    let limit = policy.and_then(|policy| policy.restarts).or(group_spec.policy.restarts);
    let tolerated = limit.map_or(crate::problem::DEFAULT_RESTART_LIMIT.max, |limit| limit.max);
    let now_ms = view.now.unix_ms;
    let Some(known) = view.groups.get_mut(group) else { return };
    known.migration.take_if(|migration| matches!(migration, crate::Migration::InProgress { .. }));
    let mut failed = Vec::new();
    for instance in
        known.instances.iter_mut().filter(|instance| only.is_none_or(|node| instance.node == *node))
    {
        let state = instance.resources.entry(name.clone()).or_insert(State::Offline);
        if state.may_run() {
            *state = State::Failed;
            failed.push(instance.node.clone());
        }
    }
    for node in failed {
        let failure = Failure { resource: name.clone(), node, at_ms: now_ms, at_start: false };
        known.failures.extend(std::iter::repeat_n(failure, tolerated as usize + 1));
    }
}

fn fail_resource_type(
    spec: &ClusterSpec,
    view: &mut View,
    kind: &TypeName,
    node: &NodeName,
) -> Result<(), UnknownSubjectError> {
    check_node_exists(view, node)?;
    for member in view.nodes.iter_mut().filter(|member| member.name == *node) {
        let reason = "simulated failure".to_owned();
        member.not_ready.push(NotReady {
            kind: kind.clone(),
            resource: None,
            reason,
            degree: Degree::Unable,
        });
    }
    let of_type = spec.groups.iter().flat_map(|group| {
        group
            .resources
            .iter()
            .filter(|resource| resource.kind == *kind)
            .map(|resource| (&group.name, &resource.name))
    });
    for (group, name) in of_type {
        fail_resource(spec, view, group, name, Some(node));
    }
    Ok(())
}
