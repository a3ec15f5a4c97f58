//! Renders nodes.

use super::{ago, facts, lapse, or_dash, state, word};
use crate::paint::clean;
use crate::table::table;
use api::{NetworkShown, NodeShown};

/// Renders the nodes, one per row. `here` is the connected node, which only `status` knows. Without it
/// (`node list`), a version column is added.
pub(crate) fn list(nodes: &[NodeShown], here: Option<&str>, width: Option<u16>) -> String {
    let row = |node: &NodeShown| {
        let seen = match node.last_seen_ms {
            Some(ms) => ago(ms),
            None if here == Some(node.name.as_str()) => "here".to_owned(),
            None => "-".to_owned(),
        };
        let mut row = vec![clean(&node.name), state(&word(node.state)), votes(node).to_owned(), seen];
        if here.is_none() {
            row.push(clean(&node.version));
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
pub(crate) fn show(node: &NodeShown, width: Option<u16>) -> String {
    let mut lines = vec![
        ("node", clean(&node.name)),
        ("number", node.id.to_string()),
        ("state", state(&word(node.state))),
        ("votes", votes(node).to_owned()),
        ("seen", node.last_seen_ms.map_or_else(|| "-".to_owned(), ago)),
    ];
    for network in &node.networks {
        lines.push(("network", one_network(network)));
    }
    if let Some(ms) = node.lease_remaining_ms {
        lines.push(("lease", format!("{} left", lapse(ms))));
    }
    for line in not_ready(node) {
        lines.push(("not ready", line));
    }
    for line in lowered(node) {
        lines.push(("deprioritized", line));
    }
    lines.push(("failure domain", or_dash(node.failure_domain.as_deref())));
    lines.push(("version", clean(&node.version)));
    lines.push(("joined", clean(&node.joined)));
    facts(&lines, width)
}

/// Lists the resource types and resources that the node cannot run, one per line.
pub(crate) fn not_ready(node: &NodeShown) -> Vec<String> {
    node.not_ready.iter().map(unready).collect()
}

/// Lists the resource types and resources for which other nodes are preferred, one per line.
pub(crate) fn lowered(node: &NodeShown) -> Vec<String> {
    node.lowered.iter().map(unready).collect()
}

fn unready(entry: &api::NotReady) -> String {
    let subject = match (&entry.group, &entry.resource) {
        (Some(group), Some(resource)) => format!("{} ({group}/{resource})", entry.kind),
        (None, Some(resource)) => format!("{} ({resource})", entry.kind),
        _ => entry.kind.clone(),
    };
    clean(&format!("{subject}: {}", entry.reason))
}

fn votes(node: &NodeShown) -> &'static str {
    if node.voter { "yes" } else { "no" }
}

fn networks(networks: &[NetworkShown]) -> String {
    let all: Vec<String> = networks.iter().map(one_network).collect();
    if all.is_empty() { "-".to_owned() } else { all.join(", ") }
}

fn one_network(network: &NetworkShown) -> String {
    format!("{} {}", clean(&network.address), state(&word(network.state)))
}
