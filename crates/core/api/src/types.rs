//! Request and response types, one module per topic.

mod admin;
mod apply;
mod bundles;
mod components;
mod config_versions;
mod drills;
mod events;
mod files;
mod history;
mod logs;
mod migration;
mod plan;
mod preview;
mod problem;
mod protection;
mod recovery;
mod replication;
mod report;
mod resource_types;
mod rollouts;
mod rotation;
mod secrets;
mod status;
mod verbs;
mod verdicts;

pub use admin::{
    Attribute, Changed, ConsoleLink, CredentialForm, CredentialInfo, CredentialRequest, CredentialResponse,
    CredentialRole, InitRequest, InitResponse, JoinCommand, JoinResponse, NodeProgram, RestartRequest,
    SessionInfo, TokenInfo, TokenRequest, TokenResponse, TokenState, Upgraded,
};
pub use apply::{ApplyRequest, ApplyResponse, Diagnostic, ExpectedTakeover, Export};
pub use bundles::{BundleInfo, BundleInstall};
pub use components::{
    BaselineDiff, BaselineDiffQuery, BaselineDraft, BaselineDraftRequest, BaselineInfo, BaselineInstall,
    BaselineKind, BaselineQuery, BaselineSummary, ChangeDirection, ComponentChange, ComponentInfo,
    ComponentState, Components, ComponentsQuery, FileInfo, FindingInfo, FloorInfo, NodeComponents,
    ObservedUsage, OrderInfo, SignatureInfo, SignedText, SignerInfo, SignerRequest, SubjectInfo, WaiverInfo,
};
pub use config_versions::{
    ChangeResult, ChangeState, ConfigDiff, ConfigDiffQuery, ConfigText, ConfigVersionInfo, GroupProgress,
    RollbackRequest, RollbackResult, WaitRequest,
};
pub use drills::{DrillOutcome, DrillRequest, DrillVerdict, Evidence, EvidenceBasis};
pub use events::{ChangeEventKey, EventQuery, Events, UnresponsiveNode, is_about_node};
pub use files::{
    CertificateExpiry, FileDiff, FileDiffQuery, FileStatus, FileVersionInfo, NodeFileStatus, Publication,
    PublishRequest, ResetFilesRequest, RestoreFilesRequest, UploadedFiles,
};
pub use history::{
    GroupCounters, GroupHistory, History, HistoryPeriod, HistoryQuery, Incident, IncidentCause,
    IncidentPhase, PeriodKind, PhaseKind,
};
pub use logs::{LogLine, LogQuery, Logs};
pub use migration::{MigrationState, MigrationStatus};
pub use plan::{PlanHistory, PlanInputs, PlanInputsQuery, PlanQuery, PlanSummary, PlansQuery};
pub use preview::{Destination, GroupEffect, GroupOutcome, Intent, Preview};
pub use problem::{Problem, ProblemKind};
pub use protection::{LossOutcome, NodeLoss, Protection, ProtectionMechanism, ProtectionState};
pub use recovery::{BackupInfo, BackupQuery, DiscoverRequest, DiscoveredAddress, RestoreResponse};
pub use replication::{
    PromoteRequest, RecloneRequest, ReplicaRole, ReplicaState, ReplicaStatus, SourceStatus,
};
pub use report::{REPORT_MISSING_PREFIX, REPORT_README, ReportQuery, report_name};
pub use resource_types::{ParameterInfo, ResourceTypeInfo, TypeOnNode, TypeQuery, Types};
pub use rollouts::{
    OsUpdateRequest, RebootPolicy, RolloutNode, RolloutNodeState, RolloutRequest, RolloutStarted,
    RolloutState, RolloutStatus,
};
pub use rotation::{KeyRotationStatus, PublishedKey};
pub use secrets::{SecretInfo, SecretRequest};
pub use status::{
    Alarm, Baseline, Database, DatabaseState, GroupState, GroupStatus, MembershipStatus, NetworkStatus,
    NodeState, NodeStatus, NotReady, Phase, Quorum, ReadinessLevel, ResourceState, ResourceStatus, Status,
    TimerProfile, UpDown,
};
pub use verbs::{
    FenceRequest, MaintenanceRequest, MoveRequest, QuorumForce, ResourceActionResult, ResourceVerb,
    TiebreakerRequest, TiebreakerStatus,
};
pub use verdicts::{GroupOutlook, GroupQuery, ResourceWait, WaitTerm, WaitTermKind};
