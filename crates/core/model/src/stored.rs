//! Everything that is written to disk or sent between nodes, and nothing else.
//!
//! A cluster is upgraded node by node, so a node of version N reads what N−1 wrote and writes
//! what N−1 reads. The rules:
//!
//! * JSON everywhere but in the heartbeat datagram: it describes itself, so a field that one side
//!   does not know is skipped, and a person can read it with any tool on the worst night.
//! * Every top-level document says its version ([`Versioned`]); a version that is too new is
//!   refused by name, never guessed at.
//! * A new field is optional, with a default that means what its absence meant.
//! * Older software drops a field that it does not know, and refuses a command, a variant or a rejection that it does not
//!   know, with everything around it. So nothing new is stored or sent before [`ClusterState::speaks`] permits it.
//! * `tests/golden/` holds one file per type and version. A test reads each and writes it back.
//!
//! To add something, here a field that version 2 brings:
//!
//! 1. Declare it with `#[serde(default, skip_serializing_if = "…")]`, so that its default is not written at all.
//! 2. Set it only where `state.speaks(2)`: in `store::machine`, if a command that version 1 has leads to it, else before
//!    the command is proposed. Until then do what version 1 did. The same goes for a new command, a new message to a
//!    peer, a new word in the declarative file and a new default.
//! 3. If [`PROTOCOL`] is released with that version already, raise its `max`, and ask for the new number.
//!
//! The end-to-end test `mixed_versions` compares the databases of released and present daemons in one cluster.
//!
//! The types hold no logic beyond lookups; what they *mean* is decided in `store::machine`.

mod bundle;
mod command;
mod component;
mod event;
mod fencing;
mod group;
mod guard;
mod heartbeat;
mod identity;
mod join;
mod lease;
mod rejection;
mod rollout;
mod state;
mod storage;
mod version;
mod vote_place;

pub use bundle::{Bundle, BundledArchive, BundledFile, SignedBundle};
pub use command::{Actor, Command, GroupChange, NewNode, NewOwner, Outcome, Proposal};
pub use component::{
    Baseline, BaselineOrigin, BaselineSignature, Component, Content, FindingRecord, Floor, KnownContent,
    NodeInventory, NodeSubject, OrderRule, PackageScheme, PackageVersion, ReadinessDegree, ReadinessRecord,
    ReadinessVerdict, SignedBaseline, SignerRecord, Subject, SymbolSet, Waiver,
};
pub use event::EventRecord;
pub use fencing::{BootRecord, FenceDeviceCheck, FenceDeviceRecord, FencingChange, FencingRecord};
pub use group::{
    CopyRecord, CopyStage, FailureRecord, FormerResource, GateKind, GroupRecord, NeedRecord, NodeIntent,
    NodeMeans, RestartGrace, WatchdogRecord,
};
pub use guard::{GuardDeed, GuardNote, GuardPolicy, Permit, Permits};
pub use heartbeat::{HEARTBEAT_BODY_LEN, Heartbeat, HeartbeatError};
pub use identity::{Identity, MemberHint};
pub use join::{
    Hello, HelloAnswer, JoinAnswer, JoinRequest, JoinToken, TOKEN_PREFIX, TokenError, WitnessBriefing,
};
pub use lease::{LeaseGrant, LeaseRequest};
pub use rejection::Rejection;
pub use rollout::{
    BundledPackage, FileBefore, RolloutChange, RolloutControl, RolloutFailure, RolloutJournal,
    RolloutPurpose, RolloutRecord, RolloutStage, RolloutState, RolloutTurn,
};
pub use state::{
    ClusterRecord, ClusterState, CredentialKind, CredentialRecord, EvictedRecord, NodeRecord, Role,
    TokenRecord, TypeProblem,
};
pub use storage::StorageReach;
pub use version::{
    DOCUMENT_VERSION, PROTOCOL, ProtocolRange, SoftwareVersion, UnreadableDocument, Versioned,
};
pub use vote_place::VotePlace;
