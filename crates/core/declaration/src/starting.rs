//! The default configuration, which a new cluster exports until one is applied.

use model::ClusterName;

/// Returns the configuration of a new cluster: all defaults, with comments that explain the next steps.
pub fn default_configuration(cluster: &ClusterName) -> String {
    format!(
        r#"# Configuration of cluster `{cluster}`. To change it:
#
#   steadfast export > cluster.toml           # then edit the file
#   steadfast apply -f cluster.toml --dry-run # preview the changes
#   steadfast apply -f cluster.toml           # apply them atomically
#
# Anything that the file omits is removed from the cluster. Comments are preserved.

[cluster]
name = "{cluster}"
profile = "default"      # or "fast" (lightly loaded hosts and networks), "patient" (guests that get paused)
stall_policy = "strict"  # or "assume_below 10s"; `assume_pause_below = "1s"` for virtual machines

# A group is a set of resources that move together. To use this example, remove the leading `# `:
#
# [[group]]
# name = "web"
# preferred_owners = ["n1", "n2"]
#
# [[group.resource]]
# name = "ip"
# type = "ip-address"
# address = "10.99.0.100/24"
#
# [[group.resource]]
# name = "site"
# type = "web-site"
# depends_on = ["ip"]
# root = "/srv/site"
# listen = "10.99.0.100:80"
"#
    )
}
