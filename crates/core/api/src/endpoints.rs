//! The endpoints of API version 1. Each declaration yields a constant for the router, a method of [`Client`], and an
//! operation in the OpenAPI document, whose summary is the declaration's comment.
//!
//! ```text
//! NAME: Method "/v1/path/{name}" path(name: &Name) query(Query) body(request: Request) -> Response,
//!     Role, client(method_name, TIMEOUT);
//! ```
//!
//! * `path`, `query` and `body` are optional. They become the arguments of the client method, in this order.
//! * `query(Query: a, b)` documents only these fields, in this order.
//! * Bodies are JSON, except for the request [`Upload`] and a response that is followed by `as "content/type"`.
//! * `Role` is the least privileged role that may call the endpoint.
//! * `client` is optional. Its timeout may depend on `request`.

mod declare;
mod timeouts;

use crate::client::{ApiRequest, Client, ClientError, EventStream, RawResponse, Upload};
use crate::endpoint::{ApiEndpoint, Method, PathParameter, RawBody, caller};
use crate::types::*;
use bytes::Bytes;
use declare::{client_method, declare_endpoints, response_body};
use model::{CredentialName, GroupName, HookName, NodeName, SecretName, TypeName};
use planner::resilience::CheckResult;
use serde_json::Value;
use timeouts::*;

declare_endpoints! {

status {
    /// Returns this node's view of the cluster. Responds immediately, even without quorum or cluster membership.
    STATUS: Get "/v1/status" -> Status,
        Viewer, client(status, READ_TIMEOUT);
    /// Returns metrics in the Prometheus text format.
    METRICS: Get "/metrics" -> Bytes as "text/plain",
        Viewer;
    /// Returns this OpenAPI document.
    OPENAPI: Get "/v1/openapi.json" -> Bytes as "application/json",
        Viewer;
}

admin {
    /// Forms a cluster on this node.
    INIT: Post "/v1/init" body(request: InitRequest) -> InitResponse,
        Administrator, client(init, JOIN_TIMEOUT);
    /// Joins this node to a cluster. Responds when the node is a full member.
    JOIN: Post "/v1/join" body(request: JoinCommand) -> JoinResponse,
        Administrator, client(join, JOIN_TIMEOUT);
    /// Upgrades the cluster to the newest protocol version that all members support. Older software is rejected afterwards.
    UPGRADE: Post "/v1/upgrade" -> Upgraded,
        Administrator, client(upgrade, CLUSTER_TIMEOUT);
    /// Replaces the cluster CA, the certificates of the members and the cluster's keys, and waits for the members that are up.
    ROTATE_KEYS: Post "/v1/key-rotation" -> KeyRotationStatus,
        Administrator, client(rotate_keys, RECOVERY_TIMEOUT);
    /// Returns the state of the latest rotation of the keys.
    KEY_ROTATION: Get "/v1/key-rotation" -> KeyRotationStatus,
        Administrator, client(key_rotation, CLUSTER_TIMEOUT);
    /// Forces a quorum after the permanent loss of nodes: removes the lost nodes and makes this node the only voter.
    QUORUM_FORCE: Post "/v1/quorum/force" body(request: QuorumForce) -> Changed,
        Administrator, client(quorum_force, JOIN_TIMEOUT * if request.fence { 10 } else { 1 });
    /// Creates a single-use sign-in link for the web console of this node.
    CONSOLE_LINK: Post "/v1/console" -> ConsoleLink,
        Viewer, client(console_link, READ_TIMEOUT);
    /// Creates a join token.
    TOKEN_CREATE: Post "/v1/tokens" body(request: TokenRequest) -> TokenResponse,
        Administrator, client(token_create, CLUSTER_TIMEOUT);
    /// Lists the join tokens, without their secrets.
    TOKEN_LIST: Get "/v1/tokens" -> Vec<TokenInfo>,
        Administrator, client(token_list, READ_TIMEOUT);
}

third_vote {
    /// Queries the file share, disk or cloud witness and returns its status. Returns `null` if none is configured.
    TIEBREAKER: Get "/v1/quorum/third-vote" -> Option<TiebreakerStatus>,
        Viewer, client(tiebreaker, CLUSTER_TIMEOUT);
    /// Tests a file share, disk or cloud witness from every node, and configures it as the tiebreaker.
    SET_TIEBREAKER: Post "/v1/quorum/third-vote" body(request: TiebreakerRequest) -> Changed,
        Administrator, client(set_tiebreaker, JOIN_TIMEOUT);
    /// Removes the file share, disk or cloud witness.
    CLEAR_TIEBREAKER: Delete "/v1/quorum/third-vote" -> Changed,
        Administrator, client(clear_tiebreaker, CLUSTER_TIMEOUT);
}

recovery {
    /// Returns a backup file of the cluster database. It contains the cluster configuration and other secrets.
    DOWNLOAD_BACKUP: Get "/v1/backup" query(BackupQuery) -> Bytes as "application/octet-stream",
        Administrator, client(download_backup, RECOVERY_TIMEOUT);
    /// Forms a cluster with a new identity on this node, from a backup file. No group starts until every old node is
    /// confirmed down.
    RESTORE_BACKUP: Post "/v1/restore" body(file: Upload) -> RestoreResponse,
        Administrator, client(restore_backup, RECOVERY_TIMEOUT);
    /// Looks for members at new addresses, and responds when they are connected. On the local socket, it needs no
    /// quorum.
    DISCOVER_MEMBERS: Post "/v1/discover" body(request: DiscoverRequest) -> Vec<DiscoveredAddress>,
        Administrator, client(discover_members, RECOVERY_TIMEOUT);
}

apply {
    /// Applies a cluster configuration atomically.
    APPLY: Post "/v1/apply" body(request: ApplyRequest) -> ApplyResponse,
        Administrator, client(apply, CLUSTER_TIMEOUT);
    /// Returns the cluster configuration exactly as it was applied, byte for byte.
    EXPORT: Get "/v1/export" -> Export,
        Administrator, client(export, READ_TIMEOUT);
}

config_versions {
    /// Lists the retained versions of the cluster configuration, oldest first.
    CONFIG_VERSIONS: Get "/v1/config/versions" -> Vec<ConfigVersionInfo>,
        Viewer, client(config_versions, READ_TIMEOUT);
    /// Returns a version of the cluster configuration, byte for byte.
    CONFIG_TEXT: Get "/v1/config/versions/{version}" path(version: u64) -> ConfigText,
        Administrator, client(config_text, READ_TIMEOUT);
    /// Compares two versions of the cluster configuration.
    CONFIG_DIFF: Get "/v1/config/diff" query(ConfigDiffQuery) -> ConfigDiff,
        Administrator, client(config_diff, READ_TIMEOUT);
    /// Applies the text of an earlier version as a new version.
    CONFIG_ROLLBACK: Post "/v1/config/rollback" body(request: RollbackRequest) -> ApplyResponse,
        Administrator, client(config_rollback, CLUSTER_TIMEOUT);
}

files {
    /// Lists the groups that have files, with the version and the unpublished changes on each node.
    FILES: Get "/v1/files" -> Vec<FileStatus>,
        Viewer, client(files, READ_TIMEOUT);
    /// Lists the retained versions of a group's files, oldest first.
    FILE_VERSIONS: Get "/v1/files/{group}/versions" path(group: &GroupName) -> Vec<FileVersionInfo>,
        Viewer, client(file_versions, READ_TIMEOUT);
    /// Compares two versions of a group's files, or the files on the nodes with the current version.
    FILE_DIFF: Get "/v1/files/{group}/diff" path(group: &GroupName) query(FileDiffQuery) -> FileDiff,
        Administrator, client(file_diff, DESCRIBE_TIMEOUT);
    /// Uploads a source tree, as `steadfast files publish --from` encodes it. The upload itself installs nothing.
    UPLOAD_FILES: Post "/v1/files/{group}/upload" path(group: &GroupName) body(file: Upload) -> UploadedFiles,
        Administrator, client(upload_files, RECOVERY_TIMEOUT);
    /// Drills a group's new files, reloads its services with them, and installs them on every node. Responds when the
    /// operation is complete, and continues if the client disconnects.
    PUBLISH_FILES: Post "/v1/files/{group}/publish" path(group: &GroupName) body(request: PublishRequest) -> Publication,
        Administrator, client(publish_files, DRILL_TIMEOUT);
    /// Replaces unpublished changes with the current version, and keeps copies of them.
    RESET_FILES: Post "/v1/files/{group}/reset" path(group: &GroupName) body(request: ResetFilesRequest) -> Publication,
        Administrator, client(reset_files, DRILL_TIMEOUT);
    /// Restores the unpublished files that an installation has replaced on a node, and reloads its services.
    RESTORE_FILES: Post "/v1/files/{group}/restore" path(group: &GroupName) body(request: RestoreFilesRequest) -> Publication,
        Administrator, client(restore_files, DRILL_TIMEOUT);
}

config_wait {
    /// Waits until the groups that a change affects are running, one of them fails, or the timeout expires.
    CONFIG_WAIT: Post "/v1/config/wait" body(request: WaitRequest) -> ChangeResult,
        Administrator, client(config_wait, (request.timeout() + CLUSTER_TIMEOUT) * 2);
}

nodes {
    /// Lists the cluster members.
    NODES: Get "/v1/nodes" -> Vec<NodeStatus>,
        Viewer, client(nodes, READ_TIMEOUT);
    /// Returns one cluster member.
    NODE: Get "/v1/nodes/{name}" path(name: &NodeName) -> NodeStatus,
        Viewer, client(node, READ_TIMEOUT);
    /// Evicts a member permanently. It can no longer vote, run resources, or rejoin with its certificate.
    EVICT: Post "/v1/nodes/{name}/evict" path(name: &NodeName) -> Changed,
        Administrator, client(evict, CLUSTER_TIMEOUT);
    /// Drains a node: moves all groups away and places no new groups on it.
    DRAIN_NODE: Post "/v1/nodes/{name}/drain" path(name: &NodeName) -> Changed,
        Operator, client(drain_node, CLUSTER_TIMEOUT);
    /// Pauses a node: it keeps its groups, and no new groups are placed on it.
    PAUSE_NODE: Post "/v1/nodes/{name}/pause" path(name: &NodeName) -> Changed,
        Operator, client(pause_node, CLUSTER_TIMEOUT);
    /// Resumes a paused or drained node. Groups that prefer the node may fail back to it.
    RESUME_NODE: Post "/v1/nodes/{name}/resume" path(name: &NodeName) -> Changed,
        Operator, client(resume_node, CLUSTER_TIMEOUT);
    /// Confirms that a node is down and runs no resources, so that its groups can be taken over immediately. Fails while
    /// the node is still in contact with the cluster.
    CONFIRM_DOWN: Post "/v1/nodes/{name}/confirm-down" path(name: &NodeName) -> Changed,
        Administrator, client(confirm_down, CLUSTER_TIMEOUT);
}

fencing {
    /// Drains a node, fences it, verifies that it has rebooted, and resumes it. Responds when the operation is complete,
    /// and continues if the client disconnects. The responding node runs the fence agent, so it must not be the target.
    FENCE_NODE: Post "/v1/nodes/{name}/fence" path(name: &NodeName) body(request: FenceRequest) -> Changed,
        Administrator, client(fence_node, FENCE_TIMEOUT);
}

restarts {
    /// Lists the program status of each node, with the responding node last. Nodes that are down or run version 0.1.0
    /// are omitted.
    NODE_PROGRAMS: Get "/v1/upgrade" -> Vec<NodeProgram>,
        Viewer, client(node_programs, READ_TIMEOUT);
    /// Restarts a node's daemon: the node moves its groups away, shuts down, and starts the installed program. Status 503
    /// means that the cluster has not settled yet; retry the request.
    RESTART_NODE: Post "/v1/nodes/{name}/restart" path(name: &str) body(request: RestartRequest) -> Changed,
        Administrator, client(restart_node, CLUSTER_TIMEOUT);
}

groups {
    /// Lists the groups, with their state and owner nodes.
    GROUPS: Get "/v1/groups" -> Vec<GroupStatus>,
        Viewer, client(groups, READ_TIMEOUT);
    /// Requests that a group be brought online.
    GROUP_ONLINE: Post "/v1/groups/{name}/online" path(name: &GroupName) -> Changed,
        Operator, client(group_online, CLUSTER_TIMEOUT);
    /// Requests that a group be taken offline. It stays offline until it is set online again.
    GROUP_OFFLINE: Post "/v1/groups/{name}/offline" path(name: &GroupName) -> Changed,
        Operator, client(group_offline, CLUSTER_TIMEOUT);
    /// Requests that a group be moved to the given node or, if none is given, to the best other node. Fails if the group
    /// cannot run there.
    // The `text` of the response is the target node.
    GROUP_MOVE: Post "/v1/groups/{name}/move" path(name: &GroupName) body(request: MoveRequest) -> Changed,
        Operator, client(group_move, CLUSTER_TIMEOUT);
    /// Turns maintenance mode on or off for a group.
    SET_GROUP_MAINTENANCE: Post "/v1/groups/{name}/maintenance" path(name: &GroupName)
        body(request: MaintenanceRequest) -> Changed,
        Operator, client(set_group_maintenance, CLUSTER_TIMEOUT);
    /// Turns maintenance mode on or off for the whole cluster.
    SET_CLUSTER_MAINTENANCE: Post "/v1/maintenance" body(request: MaintenanceRequest) -> Changed,
        Operator, client(set_cluster_maintenance, CLUSTER_TIMEOUT);
}

promotion {
    /// Promotes an instance although it may lack acknowledged writes. Fails if the group has a primary, if the instance
    /// cannot be promoted, or if the loss is not accepted. In a dry run, `text` describes the loss.
    PROMOTE_GROUP: Post "/v1/groups/{name}/promote" path(name: &GroupName) body(request: PromoteRequest) -> Changed,
        Administrator, client(promote_group, CLUSTER_TIMEOUT);
    /// Makes a replica of a `postgresql` group set its data aside and clone the primary. It does not wait for that.
    RECLONE_REPLICA: Post "/v1/groups/{name}/reclone" path(name: &GroupName) body(request: RecloneRequest) -> Changed,
        Administrator, client(reclone_replica, CLUSTER_TIMEOUT);
}

cluster_stop {
    /// Requests that all groups be stopped, in dependency order. They stay offline, even after a reboot, until the cluster
    /// is started. The daemons keep running. Unmanaged groups and groups in maintenance mode are not stopped.
    STOP_CLUSTER: Post "/v1/cluster/stop" -> Changed,
        Operator, client(stop_cluster, CLUSTER_TIMEOUT);
    /// Ends a stop of the cluster. Groups that were taken offline individually stay offline.
    START_CLUSTER: Post "/v1/cluster/start" -> Changed,
        Operator, client(start_cluster, CLUSTER_TIMEOUT);
}

resources {
    /// Injects a failure into a resource, clears its failure history, or restarts it on its current node.
    RESOURCE_ACTION: Post "/v1/resources/{group}/{resource}/{verb}"
        path(group: &str, resource: &str, verb: ResourceVerb) -> ResourceActionResult,
        Operator, client(resource_action, CLUSTER_TIMEOUT);
}

drills {
    /// Drills a group now, on one node or on every standby that is up.
    DRILL: Post "/v1/drills" body(request: DrillRequest) -> Vec<DrillOutcome>,
        Operator, client(drill, DRILL_TIMEOUT);
}

attributes {
    /// Lists the attributes that commands and agents have stored.
    ATTRIBUTES: Get "/v1/attributes" -> Vec<Attribute>,
        Viewer, client(attributes, READ_TIMEOUT);
    /// Sets or removes an attribute.
    SET_ATTRIBUTE: Post "/v1/attributes" body(request: Attribute) -> Changed,
        Administrator, client(set_attribute, CLUSTER_TIMEOUT);
}

events {
    /// Lists the events of all nodes that respond.
    EVENTS: Get "/v1/events"
        query(EventQuery: since, id, node, group, text, about, level, limit, after, until, before) -> Events,
        Viewer, client(events, CLUSTER_TIMEOUT);
    /// Streams new events from all nodes as server-sent events. With `since`, the events from that time on are sent first.
    EVENTS_STREAM: Get "/v1/events/stream" query(EventQuery: since, id, node, group, text, about, level)
        -> EventStream as "text/event-stream",
        Viewer, client(events_stream, CLUSTER_TIMEOUT);
}

history {
    /// Returns the availability and the incidents of groups. Responds from this node's copy, even without quorum.
    OUTAGE_HISTORY: Get "/v1/history" query(HistoryQuery) -> History,
        Viewer, client(outage_history, READ_TIMEOUT);
}

logs {
    /// Returns the output of a group's resources from all nodes that respond. Requires the operator role. To
    /// follow the output, repeat the request with the `cursor` of the previous response.
    LOGS: Get "/v1/logs/{group}" path(group: &GroupName) query(LogQuery) -> Logs,
        Operator, client(logs, CLUSTER_TIMEOUT);
}

report {
    /// Returns a support report from all nodes that respond, as a gzip-compressed tar archive. Requires the administrator
    /// role.
    SUPPORT_REPORT: Get "/v1/report" query(ReportQuery) -> Bytes as "application/gzip",
        Administrator, client(support_report, DESCRIBE_TIMEOUT);
}

notifications {
    /// Sends one test event to a `[[notify]]` destination from every node that is up.
    TEST_NOTIFICATION: Post "/v1/notify/{name}/test" path(name: &HookName) -> Changed,
        Administrator, client(test_notification, CLUSTER_TIMEOUT);
}

plan {
    /// Computes a plan without executing it, in the format of `steadfast plan --json`.
    PLAN: Get "/v1/plan" query(PlanQuery) -> Value,
        Viewer;
    /// Returns the planner input: the leader's current input, or the input of a recorded plan.
    PLAN_INPUTS: Get "/v1/plan/inputs" query(PlanInputsQuery) -> PlanInputs,
        Viewer, client(plan_inputs, CLUSTER_TIMEOUT);
    /// Lists the plans that each node computed while it was the leader.
    PLANS: Get "/v1/plans" query(PlansQuery) -> PlanHistory,
        Viewer, client(plans, CLUSTER_TIMEOUT);
}

preview {
    /// Previews the effect of a change without making it. A verb that requires the administrator role can only be
    /// previewed by an administrator.
    PREVIEW: Get "/v1/preview" query(Intent) -> Preview,
        Viewer, client(preview, DESCRIBE_TIMEOUT);
}

assessment {
    /// Returns, for one group or for all, the placement verdict of every node, the failover target, and the terms that
    /// make up the takeover delay.
    VERDICTS: Get "/v1/verdicts" query(GroupQuery) -> Vec<GroupOutlook>,
        Viewer;
    /// Lists the single failures that would leave a group down, in the format of `steadfast check --json`.
    CHECK: Get "/v1/check" -> CheckResult,
        Viewer;
    /// Diagnoses known problems, in the format of `steadfast doctor --json`.
    DOCTOR: Get "/v1/doctor" -> Value,
        Viewer;
    /// Streams change notifications as server-sent events. `changed` is sent when the status or an event log has changed,
    /// at most ten times per second. Otherwise `here` is sent every second. `refused` is sent before the stream closes if
    /// the credential was revoked or has expired.
    CHANGES: Get "/v1/changes" -> Bytes as "text/event-stream",
        Viewer;
}

types {
    /// Lists the resource types of all nodes that respond.
    TYPES: Get "/v1/types" query(TypeQuery) -> Types,
        Viewer, client(types, DESCRIBE_TIMEOUT);
    /// Returns one resource type with its description.
    RESOURCE_TYPE: Get "/v1/types/{name}" path(name: &TypeName) -> ResourceTypeInfo,
        Viewer, client(resource_type, CLUSTER_TIMEOUT);
}

components {
    /// Lists the components of all nodes that respond.
    COMPONENTS: Get "/v1/components" query(ComponentsQuery) -> Components,
        Viewer, client(components, DESCRIBE_TIMEOUT);
    /// Records the files that a running resource was observed to use. They are monitored on all nodes from then on.
    REPORT_USED_COMPONENTS: Post "/v1/components/used" body(request: ObservedUsage) -> Changed,
        Administrator, client(report_used_components, CLUSTER_TIMEOUT);
}

baseline {
    /// Returns the baseline with the given generation, or the current baseline.
    BASELINE: Get "/v1/baseline" query(BaselineQuery) -> BaselineInfo,
        Viewer, client(baseline, READ_TIMEOUT);
    /// Lists the retained baselines, oldest first.
    BASELINE_HISTORY: Get "/v1/baseline/history" -> Vec<BaselineSummary>,
        Viewer, client(baseline_history, READ_TIMEOUT);
    /// Returns the differences between two baselines.
    BASELINE_DIFF: Get "/v1/baseline/diff" query(BaselineDiffQuery) -> BaselineDiff,
        Viewer, client(baseline_diff, READ_TIMEOUT);
    /// Prepares a draft of the next baseline for signing.
    BASELINE_DRAFT: Post "/v1/baseline/draft" body(request: BaselineDraftRequest) -> BaselineDraft,
        Administrator, client(baseline_draft, DESCRIBE_TIMEOUT);
    /// Installs a signed baseline. Nodes are validated against it from then on.
    BASELINE_INSTALL: Post "/v1/baseline" body(request: BaselineInstall) -> Changed,
        Administrator, client(baseline_install, CLUSTER_TIMEOUT);
    /// Lists the signers that may sign baselines.
    SIGNERS: Get "/v1/baseline/signers" -> Vec<SignerInfo>,
        Viewer, client(signers, READ_TIMEOUT);
    /// Adds a baseline signer.
    SIGNER_ADD: Post "/v1/baseline/signers" body(request: SignerRequest) -> Changed,
        Administrator, client(signer_add, CLUSTER_TIMEOUT);
    /// Removes a baseline signer.
    SIGNER_REMOVE: Delete "/v1/baseline/signers/{name}" path(name: &str) -> Changed,
        Administrator, client(signer_remove, CLUSTER_TIMEOUT);
}

bundles {
    /// Uploads a bundle file and reports what it would change. The upload itself installs nothing.
    UPLOAD_BUNDLE: Post "/v1/bundles" body(file: Upload) -> BundleInfo,
        Administrator, client(upload_bundle, BUNDLE_UPLOAD_TIMEOUT);
    /// Starts the rollout of a bundle that was uploaded to the same node.
    BUNDLE_INSTALL: Post "/v1/bundles/install" body(request: BundleInstall) -> RolloutStarted,
        Administrator, client(bundle_install, PACKAGE_FETCH_TIMEOUT);
}

rollouts {
    /// Returns the rollout in progress, or the most recent one.
    ROLLOUT: Get "/v1/rollout" -> Option<RolloutStatus>,
        Viewer, client(rollout, READ_TIMEOUT);
    /// Starts a rollout or, in a dry run, reports what it would do.
    ROLLOUT_START: Post "/v1/rollout" body(request: RolloutRequest) -> RolloutStarted,
        Operator, client(rollout_start, CLUSTER_TIMEOUT);
    /// Pauses, resumes or aborts the rollout in progress.
    ROLLOUT_CONTROL: Post "/v1/rollout/{verb}" path(verb: &str) body(request: ()) -> Changed,
        Operator, client(rollout_control, CLUSTER_TIMEOUT);
}

os_updates {
    /// Starts a rollout that runs a command as root on each node in turn or, in a dry run, reports the order of the nodes.
    START_OS_UPDATE: Post "/v1/os-update" body(request: OsUpdateRequest) -> RolloutStarted,
        Administrator, client(start_os_update, CLUSTER_TIMEOUT);
}

credentials {
    /// Creates a credential. The secret is returned only in this response.
    CREDENTIAL_CREATE: Post "/v1/credentials" body(request: CredentialRequest) -> CredentialResponse,
        Administrator, client(credential_create, CLUSTER_TIMEOUT);
    /// Lists the credentials, without their secrets.
    CREDENTIAL_LIST: Get "/v1/credentials" -> Vec<CredentialInfo>,
        Administrator, client(credential_list, READ_TIMEOUT);
    /// Revokes a credential, with immediate effect.
    CREDENTIAL_REVOKE: Delete "/v1/credentials/{name}" path(name: &CredentialName) -> Changed,
        Administrator, client(credential_revoke, CLUSTER_TIMEOUT);
}

secrets {
    /// Lists the secrets, without their values.
    LIST_SECRETS: Get "/v1/secrets" -> Vec<SecretInfo>,
        Administrator, client(list_secrets, READ_TIMEOUT);
    /// Creates or changes a secret. Setting the current value again changes nothing.
    SET_SECRET: Post "/v1/secrets" body(request: SecretRequest) -> Changed,
        Administrator, client(set_secret, CLUSTER_TIMEOUT);
    /// Removes a secret that the cluster configuration does not refer to.
    REMOVE_SECRET: Delete "/v1/secrets/{name}" path(name: &SecretName) -> Changed,
        Administrator, client(remove_secret, CLUSTER_TIMEOUT);
}

sessions {
    /// Lists the console sessions of the last 12 hours that the cluster has not terminated, oldest first.
    SESSIONS: Get "/v1/sessions" -> Vec<SessionInfo>,
        Administrator, client(sessions, CLUSTER_TIMEOUT);
    /// Terminates all console sessions on all nodes.
    END_SESSIONS: Delete "/v1/sessions" -> Changed,
        Administrator, client(end_sessions, CLUSTER_TIMEOUT);
}

}
