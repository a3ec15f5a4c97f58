//! URL paths of API version 1. Each comment lists the methods as `METHOD request: response`.

/// The prefix of every path of version 1.
pub const V1: &str = "/v1";
/// GET: [`crate::Status`].
pub const STATUS: &str = "/v1/status";
/// POST [`crate::InitRequest`]: [`crate::InitResponse`].
pub const INIT: &str = "/v1/init";
/// POST [`crate::JoinCommand`]: [`crate::JoinResponse`].
pub const JOIN: &str = "/v1/join";
/// GET with [`crate::BackupQuery`]: a [backup file](crate::backup_file).
pub const BACKUP: &str = "/v1/backup";
/// POST the content of a backup file: [`crate::RestoreResponse`].
pub const RESTORE: &str = "/v1/restore";
/// POST [`crate::DiscoverRequest`]: a list of [`crate::DiscoveredAddress`].
pub const DISCOVER: &str = "/v1/discover";
/// POST: [`crate::ConsoleLink`].
pub const CONSOLE: &str = "/v1/console";
/// POST [`crate::TokenRequest`]: [`crate::TokenResponse`]. GET: a list of [`crate::TokenInfo`].
pub const TOKENS: &str = "/v1/tokens";
/// POST [`crate::ApplyRequest`]: [`crate::ApplyResponse`].
pub const APPLY: &str = "/v1/apply";
/// GET: [`crate::Export`].
pub const EXPORT: &str = "/v1/export";
/// GET: a list of [`crate::ConfigVersionInfo`]. GET `{version}`: [`crate::ConfigText`].
pub const CONFIG_VERSIONS: &str = "/v1/config/versions";
/// GET with [`crate::ConfigDiffQuery`]: [`crate::ConfigDiff`].
pub const CONFIG_DIFF: &str = "/v1/config/diff";
/// POST [`crate::RollbackRequest`]: [`crate::ApplyResponse`].
pub const CONFIG_ROLLBACK: &str = "/v1/config/rollback";
/// POST [`crate::WaitRequest`]: [`crate::ChangeResult`].
pub const CONFIG_WAIT: &str = "/v1/config/wait";
/// GET: a list of [`crate::NodeStatus`]. GET `{name}`: one node. POST `{name}/evict`: [`crate::Changed`].
pub const NODES: &str = "/v1/nodes";
/// GET: a list of [`crate::GroupStatus`]. POST `{name}/online`, `{name}/offline`, `{name}/move`
/// [`crate::MoveRequest`], `{name}/promote` [`crate::PromoteRequest`] and `{name}/maintenance`
/// [`crate::MaintenanceRequest`]: [`crate::Changed`].
pub const GROUPS: &str = "/v1/groups";
/// POST `{group}/{resource}/{verb}`, where the verb is a [`crate::ResourceVerb`]: [`crate::Changed`].
pub const RESOURCES: &str = "/v1/resources";
/// POST: [`crate::Upgraded`].
pub const UPGRADE: &str = "/v1/upgrade";
/// POST [`crate::QuorumForce`]: [`crate::Changed`].
pub const QUORUM_FORCE: &str = "/v1/quorum/force";
/// GET: [`crate::TiebreakerStatus`] or null. POST [`crate::TiebreakerRequest`] and DELETE: [`crate::Changed`].
pub const TIEBREAKER: &str = "/v1/quorum/third-vote";
/// POST [`crate::MaintenanceRequest`]: [`crate::Changed`].
pub const MAINTENANCE: &str = "/v1/maintenance";
/// POST: [`crate::Changed`].
pub const CLUSTER_STOP: &str = "/v1/cluster/stop";
/// POST: [`crate::Changed`].
pub const CLUSTER_START: &str = "/v1/cluster/start";
/// GET with [`crate::EventQuery`]: [`crate::Events`].
pub const EVENTS: &str = "/v1/events";
/// GET with [`crate::EventQuery`]: server-sent events, one [`model::stored::EventRecord`] each.
pub const EVENTS_STREAM: &str = "/v1/events/stream";
/// GET `{group}` with [`crate::LogQuery`]: [`crate::Logs`].
pub const LOGS: &str = "/v1/logs";
/// GET with [`crate::ReportQuery`]: a gzip-compressed tar archive.
pub const REPORT: &str = "/v1/report";
/// GET with [`crate::HistoryQuery`]: [`crate::History`].
pub const HISTORY: &str = "/v1/history";
/// GET with [`crate::TypeQuery`]: [`crate::Types`]. GET `{name}`: [`crate::ResourceTypeInfo`].
pub const TYPES: &str = "/v1/types";
/// GET with [`crate::PlanQuery`]: the plan, as `steadfast plan --json` prints it.
pub const PLAN: &str = "/v1/plan";
/// GET with [`crate::PlanInputsQuery`]: [`crate::PlanInputs`].
pub const PLAN_INPUTS: &str = "/v1/plan/inputs";
/// GET with [`crate::PlansQuery`]: [`crate::PlanHistory`].
pub const PLANS: &str = "/v1/plans";
/// POST [`crate::CredentialRequest`]: [`crate::CredentialResponse`]. GET: a list of
/// [`crate::CredentialInfo`]. DELETE `{name}`: [`crate::Changed`].
pub const CREDENTIALS: &str = "/v1/credentials";
/// GET: a list of [`crate::SecretInfo`]. POST [`crate::SecretRequest`] and DELETE `{name}`: [`crate::Changed`].
pub const SECRETS: &str = "/v1/secrets";
/// GET with [`crate::ComponentsQuery`]: [`crate::Components`].
pub const COMPONENTS: &str = "/v1/components";
/// POST [`crate::ObservedUsage`]: [`crate::Changed`].
pub const COMPONENTS_USED: &str = "/v1/components/used";
/// GET with [`crate::BaselineQuery`]: [`crate::BaselineInfo`]. POST [`crate::BaselineInstall`]: [`crate::Changed`].
pub const BASELINE: &str = "/v1/baseline";
/// GET: a list of [`crate::BaselineSummary`].
pub const BASELINE_HISTORY: &str = "/v1/baseline/history";
/// GET with [`crate::BaselineDiffQuery`]: [`crate::BaselineDiff`].
pub const BASELINE_DIFF: &str = "/v1/baseline/diff";
/// POST [`crate::BaselineDraftRequest`]: [`crate::BaselineDraft`].
pub const BASELINE_DRAFT: &str = "/v1/baseline/draft";
/// GET: a list of [`crate::SignerInfo`]. POST [`crate::SignerRequest`]: [`crate::Changed`]. DELETE `{name}`:
/// [`crate::Changed`].
pub const SIGNERS: &str = "/v1/baseline/signers";
/// POST [`crate::DrillRequest`]: a list of [`crate::DrillOutcome`].
pub const DRILLS: &str = "/v1/drills";
/// GET: [`crate::RolloutStatus`] or null. POST [`crate::RolloutRequest`]: [`crate::RolloutStarted`]. POST
/// `pause`, `resume` and `abort`: [`crate::Changed`].
pub const ROLLOUT: &str = "/v1/rollout";
/// POST [`crate::OsUpdateRequest`]: [`crate::RolloutStarted`].
pub const OS_UPDATE: &str = "/v1/os-update";
/// POST the content of a bundle file: [`crate::BundleInfo`].
pub const BUNDLES: &str = "/v1/bundles";
/// POST [`crate::BundleInstall`]: [`crate::RolloutStarted`].
pub const BUNDLES_INSTALL: &str = "/v1/bundles/install";
/// GET: the OpenAPI document.
pub const OPENAPI: &str = "/v1/openapi.json";
/// GET: the effect that a change would have.
pub const PREVIEW: &str = "/v1/preview";
/// GET: the verdict of every node for every group.
pub const VERDICTS: &str = "/v1/verdicts";
/// GET: the single failures that would leave a group down.
pub const CHECK: &str = "/v1/check";
/// GET: the known problems that match the state of the cluster.
pub const DOCTOR: &str = "/v1/doctor";
/// GET: a server-sent event whenever the status has changed.
pub const CHANGES: &str = "/v1/changes";
/// GET: the web console sessions. DELETE: ends all of them.
pub const SESSIONS: &str = "/v1/sessions";
/// GET: metrics for Prometheus.
pub const METRICS: &str = "/metrics";
/// GET: the attributes in the database. POST: sets or removes one.
pub const ATTRIBUTES: &str = "/v1/attributes";
