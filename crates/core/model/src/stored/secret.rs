//! Secrets that administrators set by command, and that the cluster configuration refers to. Since protocol 3.

use crate::{Secret, SecretName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The minimum length of a value. A shorter one occurs in ordinary text, so masking it would reveal it.
pub const SECRET_BYTES_MIN: usize = 4;

/// The maximum length of a value. It is enough for a private key in PEM format.
pub const SECRET_BYTES_MAX: usize = 8 << 10;

/// All secrets, by name.
pub type Secrets = BTreeMap<SecretName, SecretRecord>;

/// A secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretRecord {
    /// The current value.
    pub value: Secret,
    /// The value before the last change. It is kept only for masking: running processes and logs may still have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Secret>,
    /// The time of the last change.
    pub changed: Timestamp,
    /// The actor that made the last change.
    pub by: String,
}
