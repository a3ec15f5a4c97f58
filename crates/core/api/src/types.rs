//! Request and response types, one module per topic.

mod admin;
mod apply;
mod bundles;
mod components;
mod events;
mod plan;
mod preview;
mod problem;
mod protection;
mod resource_types;
mod rollouts;
mod status;
mod verbs;
mod verdicts;

pub use admin::{
    Attribute, Changed, ConsoleLink, CredentialForm, CredentialMade, CredentialRequest, CredentialShown,
    InitAnswer, InitRequest, JoinCommand, JoinDone, NodeProgram, RestartRequest, SessionShown, TokenMade,
    TokenRequest, TokenShown, Upgraded,
};
pub use apply::{ApplyAnswer, ApplyRequest, Diagnostic, ExpectedTakeover, Export};
pub use bundles::{BundleInstall, BundleOffered};
pub use components::{
    BaselineDiff, BaselineDiffQuery, BaselineDraft, BaselineInstall, BaselineKind, BaselineQuery,
    BaselineShown, BaselineSummary, BaselineWish, ComponentChange, ComponentShown, Components,
    ComponentsQuery, FileShown, FindingShown, FloorShown, NodeComponents, OrderShown, SignatureShown,
    SignedText, SignerRequest, SignerShown, SubjectShown, Used, WaiverShown,
};
pub use events::{EventQuery, Events, Silent};
pub use plan::{PlanInputs, PlanInputsQuery, PlanMade, PlanQuery, PlansMade, PlansQuery};
pub use preview::{Destination, GroupEffect, Intent, Preview};
pub use problem::{Problem, ProblemKind};
pub use protection::{LossOutcome, NodeLoss, Protection, ProtectionState};
pub use resource_types::{ParameterShown, TypeOnNode, TypeQuery, TypeShown, Types};
pub use rollouts::{RolloutNode, RolloutRequest, RolloutShown, RolloutStarted};
pub use status::{
    Alarm, Baseline, Database, Degree, GroupShown, NetworkShown, NodeShown, NodeState, NotReady, Phase,
    Quorum, ResourceShown, Standing, Status, UpDown,
};
pub use verbs::{
    FenceRequest, MaintenanceRequest, MoveRequest, QuorumForce, ResourceVerb, ThirdVoteRequest,
    ThirdVoteShown,
};
pub use verdicts::{GroupOutlook, ResourceWait, WaitTerm};
