//! All types that are written to disk or sent between nodes.
//!
//! A cluster is upgraded node by node, so version N must read what version N−1 wrote, and write only what version N−1
//! can read. The rules:
//!
//! * Everything except heartbeat datagrams is JSON. It is self-describing, so unknown fields can be skipped, and an
//!   administrator can inspect it with standard tools.
//! * Every top-level document carries its version ([`Versioned`]). A version that is too new is rejected with an
//!   explicit error.
//! * A new field is optional, and its default preserves the previous behaviour.
//! * Older software drops unknown fields, and rejects a whole document that contains an unknown command, variant or
//!   rejection. Nothing new may therefore be stored or sent until [`ClusterState::supports_protocol`] allows it.
//! * `tests/golden/` has one file per type and version. A test reads each file and writes it back.
//!
//! For example, to add a field in protocol version 2:
//!
//! 1. Declare it with `#[serde(default, skip_serializing_if = "…")]`, so that its default is not written at all.
//! 2. Set it only if `state.supports_protocol(2)`. Check this in `store::machine` if a version 1 command leads to the
//!    field, and otherwise before the command is proposed. Until then, behave like version 1. The same applies to a new
//!    command, peer message, configuration keyword or default.
//! 3. If [`PROTOCOL`] has already been released with that version, raise its `max` and check for the new number.
//!
//! The end-to-end test `mixed_versions` compares the databases of released and current daemons in one cluster.
//!
//! These types contain no logic beyond lookups. `store::machine` defines their semantics.

mod backup;
mod bundle;
mod command;
mod command_properties;
mod component;
mod config_version;
mod continuity;
mod event;
mod fencing;
mod files;
mod group;
mod guard;
mod heartbeat;
mod identity;
mod image;
mod join;
mod keepalive;
mod lease;
mod migration;
mod os_update;
mod outcome;
mod rejection;
mod replication;
mod reservation;
mod rollout;
mod rotation;
mod secret;
mod standby;
mod state;
mod storage;
mod version;
mod vote_place;
mod withdrawal;

pub use backup::{Backup, RestoreRecord};
pub use bundle::{Bundle, BundledArchive, BundledFile, SignedBundle};
pub use command::{Actor, Command, NewNode, NewOwner, Proposal};
pub use component::{
    Baseline, BaselineOrigin, BaselineSignature, Component, Content, FindingRecord, Floor, KnownContent,
    NodeInventory, NodeSubject, OrderRule, PackageScheme, PackageVersion, ReadinessDegree, ReadinessRecord,
    ReadinessVerdict, SignedBaseline, SignerRecord, Subject, SymbolSet, Waiver,
};
pub use config_version::{ConfigVersion, DeltaPart};
pub use continuity::{RemovedData, RuntimeGroup, RuntimeNames};
pub use event::EventRecord;
pub use fencing::{BootRecord, FenceDeviceCheck, FenceDeviceRecord, FencingChange, FencingRecord};
pub use files::{CertificateValidity, FileContents, FileRecord, FileSet, FileVersion, NodeFiles};
pub use group::{
    FailureRecord, FormerResource, GateHole, GateKind, GroupChange, GroupRecord, NeedRecord,
    NodeCapabilities, NodeIntent, OwnershipRecord, OwnershipStage, RestartGrace, WatchdogRecord,
};
pub use guard::{GuardDeed, GuardNote, GuardPolicy, Permit, Permits};
pub use heartbeat::{HEARTBEAT_BODY_LEN, Heartbeat, HeartbeatError};
pub use identity::{HeartbeatKeys, Identity, MemberHint};
pub use image::{ImageRecord, StartedImage};
pub use join::{
    Hello, HelloAnswer, JoinAnswer, JoinRequest, JoinToken, TOKEN_PREFIX, TokenError, WitnessBriefing,
};
pub use keepalive::{KEEPALIVE_BODY_LEN_MAX, Keepalive};
pub use lease::{LeaseGrant, LeaseRequest};
pub use migration::{FailedMigration, MigrationRecord, MigrationResult, MigrationStage};
pub use os_update::{OsUpdate, OsUpdateAttempt, RebootPolicy};
pub use outcome::Outcome;
pub use rejection::Rejection;
pub use replication::{
    DataIdentity, Lineage, LogPosition, ReplicaChange, ReplicaRecord, ReplicaRequest, ReplicationReport,
    ReplicationState, SourceState,
};
pub use reservation::{FormerDiskOwner, ReservationChange, ReservationRecord, Reservations};
pub use rollout::{
    BundledPackage, FileBefore, RolloutChange, RolloutControl, RolloutFailure, RolloutJournal,
    RolloutPurpose, RolloutRecord, RolloutStage, RolloutState, RolloutTurn,
};
pub use rotation::{KeyRotation, NewKeys, NewSigningKey, RotationProgress, RotationStage, SharedKeys};
pub use secret::{SECRET_BYTES_MAX, SECRET_BYTES_MIN, SecretRecord, Secrets};
pub use state::{
    ClusterRecord, ClusterState, CredentialKind, CredentialRecord, EvictedRecord, NodeRecord, Role,
    TokenRecord, TypeProblem,
};
pub use storage::StorageReach;
pub use version::{
    DOCUMENT_VERSION, DocumentError, OBSERVATION_PROTOCOL, PROTOCOL, ProtocolRange, SoftwareVersion,
    Versioned,
};
pub use vote_place::VotePlace;
pub use withdrawal::Withdrawal;
