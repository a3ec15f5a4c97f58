//! Events about live migration. Native ids 20934 to 20937.

use model::{GroupName, NodeName};

catalogue! {
    20934 MigrationStarted "MIGRATION_STARTED" Information {
        /// the group
        group: GroupName,
        /// the node that the group leaves
        source: NodeName,
        /// the node that receives the group
        target: NodeName,
    } => "The live migration of group {group} from {source} to {target} has started."
    cause: "The group has to move, and its resource has `live_migration = true`. Both nodes own the group until the \
            migration ends.",
    remedy: "No action is needed. Do not restart either node before event 20935, 20936 or 20937.";

    20935 MigrationCompleted "MIGRATION_COMPLETED" Information {
        /// the group
        group: GroupName,
        /// the node that the group has left
        source: NodeName,
        /// the node that runs the group
        target: NodeName,
    } => "Group {group} was live-migrated from {source} to {target}."
    cause: "The resource runs on the target, and the source has released its ownership.",
    remedy: "No action is needed.";

    20936 MigrationFailed "MIGRATION_FAILED" Warning {
        /// the group
        group: GroupName,
        /// the node that keeps the group
        source: NodeName,
        /// the node that was to receive the group
        target: NodeName,
        /// why the migration failed
        reason: String,
    } => "The live migration of group {group} to {target} failed, and the group has not left {source}: {reason}."
    cause: "The hypervisors cannot connect to each other, or the target lacks memory, a disk or a CPU feature that \
            the guest needs, or a node was lost before the transfer began.",
    remedy: "`steadfast logs GROUP/RESOURCE` shows the agent's output. Correct the cause, then repeat `steadfast \
             group move` or `steadfast node drain`. The migration is not retried until then.";

    20937 MigrationAborted "MIGRATION_ABORTED" Error {
        /// the group
        group: GroupName,
        /// the node that the group was leaving
        source: NodeName,
        /// the node that was receiving the group
        target: NodeName,
        /// why the migration was aborted
        reason: String,
    } => "The live migration of group {group} from {source} to {target} was aborted, so the group is stopped on \
          both nodes: {reason}."
    cause: "A node or its daemon was lost during the transfer, or the agent timed out or failed. The guest may be on \
            either node.",
    remedy: "The group starts again once both nodes have stopped it or are fenced; `steadfast explain GROUP` shows \
             what it waits for. After a timeout, increase `online_within` of the resource.";
}
