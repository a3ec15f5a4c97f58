//! Events about replicated data. Native ids 20960 to 20979.

use model::{GroupName, NodeName};

catalogue! {
    20960 ReplicaInSync "REPLICA_IN_SYNC" Information {
        /// the group
        group: GroupName,
        /// the node of the replica
        node: NodeName,
    } => "The replica of group {group} on {node} is in sync and can be promoted."
    cause: "The replica has caught up with the primary, which has added it to the in-sync set.",
    remedy: "No action is needed. `steadfast group show GROUP` shows the state of each replica.";

    20961 ReplicaOutOfSync "REPLICA_OUT_OF_SYNC" Information {
        /// the group
        group: GroupName,
        /// the node of the replica
        node: NodeName,
    } => "The replica of group {group} on {node} is no longer in sync and will not be promoted."
    cause: "The replica was lost, stopped, disconnected or stalled, or another replica has replaced it in the in-sync \
            set. The primary continues without it.",
    remedy: "The replica returns automatically. If it does not, alarm 20951 or 20952 follows, and `steadfast group \
             show GROUP` shows why.";

    20962 PromotionAllowed "PROMOTION_ALLOWED" Warning {
        /// the group
        group: GroupName,
        /// the node
        node: NodeName,
        /// the administrator
        by: String,
    } => "The promotion of group {group} on {node} was allowed by {by}; any writes that it lacks are lost."
    cause: "An administrator ran `steadfast group promote`.",
    remedy: "No action is needed. `steadfast group show GROUP` shows the promotion, and event 20963 records it.";

    20963 PromotedWithLoss "PROMOTED_WITH_LOSS" Warning {
        /// the group
        group: GroupName,
        /// the new primary
        node: NodeName,
    } => "Group {group} was promoted on {node}, which may lack acknowledged writes."
    cause: "An administrator accepted the loss with `steadfast group promote`, or no current replica was available \
            and the group has `promote_stale = true`.",
    remedy: "A PostgreSQL instance that has the lost writes sets its data directory aside when it returns. \
             `steadfast events --id 20964` on that node names the directory, from which they can be recovered.";

    20970 UntrackedPrimaryLost "UNTRACKED_PRIMARY_LOST" Warning {
        /// the group
        group: GroupName,
        /// the lost node
        node: NodeName,
    } => "The primary of group {group} on {node} is lost, and it is unknown whether its replicas have all its writes."
    cause: "The group's agent chooses the next primary. The cluster cannot see that replication, so a replica that was \
            stopped or lagging may be promoted.",
    remedy: "Before the lost node rejoins, copy its data directory, and compare its log position with that of the new \
             primary, which `steadfast group show GROUP` names.";

    20964 ReplicaDataKept "REPLICA_DATA_KEPT" Warning {
        /// the group
        group: GroupName,
        /// the directory on this node
        path: String,
        /// what the directory holds
        reason: String,
    } => "Data of group {group} was saved in {path}: {reason}."
    cause: "The replica on this node had to be rewound or cloned again before it could follow the primary. The cluster \
            never deletes the data that it replaces.",
    remedy: "Remove the directory when you no longer need it: `rm -r PATH`.";

    20966 PrimaryChosen "PRIMARY_CHOSEN" Information {
        /// the group
        group: GroupName,
        /// the new primary
        node: NodeName,
    } => "Node {node} becomes the primary of group {group}."
    cause: "The group was started or moved, or its primary has failed. The node was in the in-sync set, or the group \
            had no database yet.",
    remedy: "No action is needed. `steadfast plan --history` shows why the primary changed.";

    20967 RollingRestartRequested "ROLLING_RESTART_REQUESTED" Information {
        /// the group
        group: GroupName,
        /// the user who made the request
        by: String,
    } => "A rolling restart of group {group} was requested by {by}."
    cause: "`steadfast resource restart` was run for a `postgresql` resource.",
    remedy: "No action is needed. The replicas restart one at a time, and then the primary. `steadfast group show \
             GROUP` shows which instance the others wait for.";

    20968 LogicalSlotsLost "LOGICAL_SLOTS_LOST" Warning {
        /// the group
        group: GroupName,
        /// the names of the slots
        slots: String,
    } => "The new primary of group {group} lacks these logical replication slots of its predecessor: {slots}."
    cause: "PostgreSQL is older than version 17, the slots were created without `failover`, or their copies on this \
            node were not complete yet.",
    remedy: "Their subscribers receive nothing more. Create each subscription again, and copy its data. Before a \
             planned change, `steadfast group show GROUP` names the slots at risk.";

    20969 DemotionRefused "DEMOTION_REFUSED" Warning {
        /// the group
        group: GroupName,
        /// the users of the device
        reason: String,
    } => "The primary of group {group} on this node could not be demoted: {reason}."
    cause: "DRBD does not demote a device that is open or mounted. The groups that were stopped for the demotion start \
            on this node again, and a requested move is cancelled.",
    remedy: "Stop the process or remove the mount, then repeat `steadfast group move GROUP`. A drain continues \
             automatically.";

    20965 ReplicaRecordDistrusted "REPLICA_RECORD_DISTRUSTED" Warning {
        /// the group
        group: GroupName,
    } => "The cluster no longer knows which replicas of group {group} are current."
    cause: "Quorum was forced without the latest changes of the cluster database.",
    remedy: "Compare the instances with `steadfast group show GROUP`, then run `steadfast group promote GROUP --on \
             NODE --accept-data-loss`.";
}
