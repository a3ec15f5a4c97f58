//! The core types of the cluster.
//!
//! The other crates build on these types: validated names ([`NodeName`], [`GroupName`], …), typed ids ([`NodeId`],
//! [`Revision`]), the desired state ([`desired`]), and everything that is written to disk or sent between nodes of
//! different versions (only in [`stored`]).
//!
//! This crate makes no decisions, performs no I/O and reads no clock. Values are valid by construction, so there is no
//! separate validation step.
//!
//! Read next: [`stored`], then the header of the `store` crate's `machine`.

#![warn(missing_docs)]

pub mod address;
pub mod catalogue;
pub mod desired;
pub mod duration;
pub mod ids;
pub mod moment;
pub mod names;
pub mod secret;
pub mod secret_mask;
pub mod stored;
pub mod time;

pub use address::{AbsolutePath, Endpoint, Network};
pub use duration::{ConfigDuration, HumanDuration};
pub use ids::{
    BaselineGeneration, ClusterId, ContentHash, Generation, Incarnation, NodeId, RequestId, Revision,
    RolloutId, TokenId,
};
pub use moment::Moment;
pub use names::{
    ClusterName, CredentialName, FailureDomain, GroupName, HookName, NodeName, ResourceName, SecretName,
    TypeName, VolumeName,
};
pub use secret::Secret;
pub use secret_mask::SecretMask;
pub use time::Timestamp;
