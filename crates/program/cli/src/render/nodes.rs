//! Renders nodes.

use super::{colour_state, format_age, format_duration, labelled_lines, or_dash};
use crate::paint::sanitize;
use crate::table::table;
use api::{NetworkStatus, NodeStatus};

/// Renders the nodes, one per row. `here` is the connected node, which only `status` knows. Without it
/// (`node list`), a version column is added.
pub(crate) fn list(nodes: &[NodeStatus], here: Option<&str>, width: Option<u16>) -> String {
    let row = |node: &NodeStatus| {
        let last_seen = match node.last_seen_ms {
            Some(ms) => format_age(ms),
            None if here == Some(node.name.as_str()) => "here".to_owned(),
            None => "-".to_owned(),
        };
        let mut row =
            vec![sanitize(&node.name), colour_state(&node.state), votes(node).to_owned(), last_seen];
        if here.is_none() {
            row.push(sanitize(&node.version));
        }
        row.push(networks(&node.networks));
        row
    };
    let heads: &[&str] = match here {
        Some(_) => &["NODE", "STATE", "VOTES", "SEEN", "NETWORKS"],
        None => &["NODE", "STATE", "VOTES", "SEEN", "VERSION", "NETWORKS"],
    };
    table(heads, nodes.iter().map(row).collect(), width)
}

/// Renders the details of one node.
pub(crate) fn show(node: &NodeStatus, width: Option<u16>) -> String {
    let mut lines = vec![
        ("node", sanitize(&node.name)),
        ("number", node.id.to_string()),
        ("state", colour_state(&node.state)),
        ("votes", votes(node).to_owned()),
        ("seen", node.last_seen_ms.map_or_else(|| "-".to_owned(), format_age)),
    ];
    for network in &node.networks {
        lines.push(("network", format_network(network)));
    }
    if let Some(ms) = node.lease_remaining_ms {
        lines.push(("lease", format!("{} left", format_duration(ms))));
    }
    for line in not_ready(node) {
        lines.push(("not ready", line));
    }
    for line in deprioritized(node) {
        lines.push(("deprioritized", line));
    }
    lines.push(("failure domain", or_dash(node.failure_domain.as_deref())));
    lines.push(("version", sanitize(&node.version)));
    lines.push(("joined", sanitize(&node.joined)));
    labelled_lines(&lines, width)
}

/// Lists the resource types and resources that the node cannot run, one per line.
fn not_ready(node: &NodeStatus) -> Vec<String> {
    node.not_ready.iter().map(format_not_ready).collect()
}

/// Lists the resource types and resources for which other nodes are preferred, one per line.
pub(crate) fn deprioritized(node: &NodeStatus) -> Vec<String> {
    node.lowered.iter().map(format_not_ready).collect()
}

fn format_not_ready(entry: &api::NotReady) -> String {
    sanitize(&format!("{}: {}", readiness_subject(entry), entry.reason))
}

/// The resource type, and the resource if the entry is about one.
pub(super) fn readiness_subject(entry: &api::NotReady) -> String {
    match (&entry.group, &entry.resource) {
        (Some(group), Some(resource)) => format!("{} ({group}/{resource})", entry.kind),
        (None, Some(resource)) => format!("{} ({resource})", entry.kind),
        _ => entry.kind.clone(),
    }
}

fn votes(node: &NodeStatus) -> &'static str {
    if node.voter { "yes" } else { "no" }
}

fn networks(networks: &[NetworkStatus]) -> String {
    let all: Vec<String> = networks.iter().map(format_network).collect();
    if all.is_empty() { "-".to_owned() } else { all.join(", ") }
}

fn format_network(network: &NetworkStatus) -> String {
    format!("{} {}", sanitize(&network.address), colour_state(&network.state))
}
