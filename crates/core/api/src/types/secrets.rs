//! Types for secrets. No response contains a value.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A request to create or change a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SecretRequest {
    /// The secret name.
    pub name: String,
    /// The value: 4 to 8,192 bytes, without a NUL character.
    #[schema(value_type = String)]
    pub value: model::Secret,
}

/// A secret, without its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SecretInfo {
    /// The secret name.
    pub name: String,
    /// The time of the last change (RFC 3339).
    pub changed: String,
    /// The user who made the last change.
    pub by: String,
    /// The parts of the cluster configuration that refer to the secret: `resource GROUP/RESOURCE` or `notify NAME`.
    pub used_by: Vec<String>,
}
