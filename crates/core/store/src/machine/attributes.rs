//! Attributes that resource agents store in the database: cluster attributes, and persistent node attributes.
//!
//! Only the agents interpret them. They have no effect on the state machine. The cluster configuration provides at
//! most their initial values.

use super::{Accepted, CommandResult};
use model::NodeId;
use model::desired::InitialAttribute;
use model::stored::{ClusterState, Rejection};

/// The maximum number of attributes of one node, or of the cluster. Known agents use about three each.
const ATTRIBUTES_MAX: usize = 1_000;

/// The maximum length of a name or value, in bytes. The longest value of a known agent is a list of hosts.
const TEXT_MAX_BYTES: usize = 4 << 10;

/// Sets or removes an attribute. An attribute that exceeds the count or length limit is ignored without an error.
pub(super) fn set(
    state: &mut ClusterState,
    node: Option<NodeId>,
    name: &str,
    value: Option<&String>,
) -> CommandResult {
    let attributes = match node {
        None => &mut state.attributes,
        Some(node) => {
            let unknown = || Rejection::UnknownNode { name: format!("number {node}") };
            &mut state.nodes.get_mut(&node).ok_or_else(unknown)?.attributes
        }
    };
    let exceeds_limit = name.len().max(value.map_or(0, String::len)) > TEXT_MAX_BYTES
        || (attributes.len() >= ATTRIBUTES_MAX && !attributes.contains_key(name));
    let changed = match value {
        _ if attributes.get(name) == value => false,
        None => attributes.remove(name).is_some(),
        Some(_) if exceeds_limit => false,
        Some(value) => attributes.insert(name.to_owned(), value.clone()).as_ref() != Some(value),
    };
    Ok(if changed { Accepted::without_event() } else { Accepted::unchanged() })
}

/// Stores the initial values of the attributes that have no value. Skips nodes that are not members.
pub(super) fn initialize(state: &mut ClusterState, added: &[&InitialAttribute]) {
    for InitialAttribute { node, name, value } in added.iter().copied() {
        let attributes = match node {
            None => Some(&mut state.attributes),
            Some(node) => state
                .nodes
                .values_mut()
                .find(|member| member.name == *node)
                .map(|member| &mut member.attributes),
        };
        if let Some(attributes) = attributes.filter(|attributes| attributes.len() < ATTRIBUTES_MAX) {
            attributes.entry(name.clone()).or_insert_with(|| value.clone());
        }
    }
}
