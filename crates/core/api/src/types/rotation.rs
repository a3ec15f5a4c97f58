//! The rotation of the cluster's keys.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The state of the latest rotation of the cluster's keys, and what the administrator must change after it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyRotationStatus {
    /// The time when the rotation began. It is absent if the keys were never rotated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began: Option<String>,
    /// The user who began it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// Whether the previous keys are no longer accepted.
    pub complete: bool,
    /// Whether the responding node lacks quorum, so that all other fields may be out of date.
    pub stale: bool,
    /// The members that have not replaced their certificates. Each does so when it is up.
    pub pending: Vec<String>,
    /// The certificate of the current cluster CA, PEM.
    pub ca_certificate: String,
    /// The credentials that were created before the rotation. They stay valid, but their clients need `ca_certificate`.
    pub credentials: Vec<String>,
    /// The secrets that have not been set since the rotation.
    pub secrets: Vec<String>,
    /// The published files with a private key that has not changed since the rotation.
    pub published_keys: Vec<PublishedKey>,
}

/// A published file that contains a private key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PublishedKey {
    /// The group.
    pub group: String,
    /// The file.
    pub path: String,
}
