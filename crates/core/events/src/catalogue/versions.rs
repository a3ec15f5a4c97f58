//! Events about software versions and upgrades. Native ids 20700 to 20799.

use model::NodeName;
use model::stored::SoftwareVersion;

catalogue! {
    1547 VersionIncompatible "VERSION_INCOMPATIBLE" Critical {
        /// the incompatible node
        node: NodeName,
        /// the node's software version
        software: SoftwareVersion,
        /// the protocol versions that the node supports
        theirs: String,
        /// the required protocol versions
        ours: String,
    } => "Node {node} (version {software}) is incompatible: it supports protocol {theirs}, but {ours} is required."
    cause: "The node's software is more than one upgrade step older or newer than the cluster's.",
    remedy: "Install a version on that node that is compatible with the other nodes; `steadfast node list` shows their \
             versions. Upgrade one step and one node at a time.";

    1548 VersionDiffers "VERSION_DIFFERS" Warning {
        /// the other node
        node: NodeName,
        /// the other node's software version
        theirs: SoftwareVersion,
        /// this node's software version
        ours: SoftwareVersion,
    } => "Node {node} runs version {theirs} and this node runs {ours}; the versions are compatible."
    cause: "An upgrade is in progress, or was left incomplete.",
    remedy: "Finish the upgrade. `steadfast node list` shows which nodes still run the older version.";

    20700 ClusterUpgraded "CLUSTER_UPGRADED" Information {
        /// the protocol version now in effect
        version: u32,
        /// the user who requested the upgrade
        by: String,
    } => "The cluster was upgraded to protocol {version} by {by}; older software can no longer participate."
    cause: "Every member supports the new protocol, and an administrator completed the upgrade.",
    remedy: "No action is needed. A node with older software must be upgraded to the cluster's version before it can \
             join or rejoin.";
}
