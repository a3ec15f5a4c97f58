//! The clone meta attributes that Pacemaker passes to agents: `clone-max`, `notify` and so on.
//!
//! Database and DRBD agents refuse to start without some of them. `CRM_meta_…` parameters in the cluster configuration
//! take precedence.

use resource_api::{Cluster, ResourceId};

/// Returns the names, as in `OCF_RESKEY_CRM_meta_NAME`, and the values. Empty if the resource is not a clone.
pub(super) fn meta_attributes(cluster: &Cluster, id: &ResourceId, node: &str) -> Vec<(&'static str, String)> {
    let Some(clone_limits) = cluster.clones.get(&id.group) else { return Vec::new() };
    let index = cluster.nodes.iter().position(|member| member.name == node).unwrap_or(0);
    let mut attributes = vec![
        ("clone", index.to_string()),
        ("clone_max", clone_limits.at_most.to_string()),
        ("clone_node_max", "1".to_owned()),
        ("globally_unique", "false".to_owned()),
        ("notify", "true".to_owned()),
    ];
    if clone_limits.primaries > 0 {
        let primaries = clone_limits.primaries.to_string();
        attributes.extend([
            ("promotable", "true".to_owned()),
            ("promoted_max", primaries.clone()),
            ("promoted_node_max", "1".to_owned()),
            ("master_max", primaries),
            ("master_node_max", "1".to_owned()),
        ]);
    }
    attributes
}
