//! Types for creating and joining a cluster, and for tokens, credentials, sessions and nodes.

use crate::word::word_enum;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A request to create a cluster on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InitRequest {
    /// The cluster name.
    pub name: String,
    /// Succeed without a change if this node is already a member of a cluster of this name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub if_not_member: bool,
}

/// The result of creating a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = InitAnswer)]
pub struct InitResponse {
    /// The cluster name.
    pub cluster: String,
    /// The name of this node.
    pub node: String,
    /// The address that new nodes use to join.
    pub address: String,
    /// A join token that is valid for one node. Null only if `changed` is false.
    pub token: Option<String>,
    /// The expiry time of the token (RFC 3339).
    pub token_expires: Option<String>,
    /// False if `if_not_member` was set and the cluster already existed.
    #[serde(default = "changed_by_default")]
    pub changed: bool,
}

/// Versions before 0.3.0 omit `changed`, and succeed only if they made a change.
fn changed_by_default() -> bool {
    true
}

/// A request to join this node to a cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinCommand {
    /// A member's address, `IP:PORT`.
    pub address: String,
    /// The join token.
    pub token: String,
    /// Succeed without a change if this node is already a member of the cluster that issued the token. The token may
    /// then be used or expired.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub if_not_member: bool,
}

/// The result of a join: this node is now a full member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = JoinDone)]
pub struct JoinResponse {
    /// The cluster name.
    pub cluster: String,
    /// The name of this node.
    pub node: String,
    /// Whether the node is a voter. A cluster has at most seven voters.
    pub voter: bool,
    /// Problems that did not prevent the join but should be fixed, such as an unreachable network.
    pub warnings: Vec<String>,
    /// False if `if_not_member` was set and this node was already a member.
    #[serde(default = "changed_by_default")]
    pub changed: bool,
}

/// A request to create a join token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenRequest {
    /// The only node that may use the token. By default, the token is bound to the first node that uses it.
    pub node: Option<String>,
    /// The lifetime of the token in seconds, from 1 to 604800. The default is one hour.
    pub ttl_s: Option<u64>,
    /// Whether the token admits only a witness.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
}

/// A single-use sign-in link for the web console.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConsoleLink {
    /// The link, once for each address of the node.
    pub links: Vec<String>,
    /// The SHA-256 fingerprint of the node's certificate, in hexadecimal.
    pub fingerprint: String,
}

/// A new join token. The token is returned only once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = TokenMade)]
pub struct TokenResponse {
    /// The token.
    pub token: String,
    /// The expiry time (RFC 3339).
    pub expires: String,
    /// The address that new nodes use to join.
    pub address: String,
}

/// A join token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = TokenShown)]
pub struct TokenInfo {
    /// The public part of the token.
    pub id: String,
    /// The node that may use the token.
    pub node: Option<String>,
    /// The state of the token.
    pub state: TokenState,
    /// The user who created the token.
    pub by: String,
    /// The expiry time (RFC 3339).
    pub expires: String,
    /// The node that used the token.
    pub used_by: Option<String>,
    /// Whether the token admits only a witness.
    #[serde(default)]
    pub witness: bool,
}

/// A request to create a credential for remote access to the API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CredentialRequest {
    /// The role. The default is `administrator`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<CredentialRole>,
    /// The credential name.
    pub name: String,
    /// The credential type.
    pub form: CredentialForm,
    /// The lifetime in seconds. By default, the credential is valid until it is revoked.
    pub ttl_s: Option<u64>,
}

/// The type of a credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CredentialForm {
    /// A bearer token.
    Token,
    /// A client certificate and its key.
    Certificate,
}

/// A new credential. Its secret is returned only once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = CredentialMade)]
pub struct CredentialResponse {
    /// The credential name.
    pub name: String,
    /// The bearer token, for a token credential.
    pub token: Option<String>,
    /// The client certificate (PEM), for a certificate credential.
    pub certificate: Option<String>,
    /// The private key of the client certificate (PEM).
    pub key: Option<String>,
    /// The cluster CA certificate (PEM), which the client uses to verify nodes.
    pub ca_certificate: String,
    /// The expiry time (RFC 3339).
    pub expires: Option<String>,
}

/// A credential, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = CredentialShown)]
pub struct CredentialInfo {
    /// The credential name.
    pub name: String,
    /// The credential type.
    pub form: CredentialForm,
    /// The role.
    pub role: CredentialRole,
    /// The user who created the credential.
    pub by: String,
    /// The creation time (RFC 3339).
    pub created: String,
    /// The expiry time (RFC 3339).
    pub expires: Option<String>,
}

/// The result of a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Changed {
    /// The revision of the cluster database after the change.
    pub revision: u64,
    /// A human-readable description of the result.
    pub text: String,
}

/// The result of a cluster upgrade.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Upgraded {
    /// The revision of the cluster database after the upgrade.
    pub revision: u64,
    /// The previous protocol version.
    pub before: u32,
    /// The current protocol version. It equals `before` if no upgrade was needed.
    pub version: u32,
    /// A human-readable description of the result.
    pub text: String,
}

/// A web console session that may still be active.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = SessionShown)]
pub struct SessionInfo {
    /// The credential or local user.
    pub user: String,
    /// The browser's address, or `local` for a forwarded socket.
    pub from: String,
    /// The node on which the user signed in.
    pub node: String,
    /// The sign-in time (RFC 3339).
    pub began: String,
}

/// The state of the daemon binary on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeProgram {
    /// The node.
    pub node: String,
    /// Whether a different binary was installed after the daemon started.
    pub replaced: bool,
    /// Whether the node has quorum, is not shutting down, and the cluster knows its daemon's current incarnation.
    pub ready: bool,
    /// The revision of the node's copy of the cluster database.
    pub revision: u64,
}

/// A request to restart a daemon from the installed binary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestartRequest {
    /// Restart even if this interrupts groups that no other node can take over.
    #[serde(default)]
    pub interrupt: bool,
}

/// An attribute in the cluster database, visible to rules and agents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Attribute {
    /// The attribute name.
    pub name: String,
    /// The value; null removes the attribute.
    pub value: Option<String>,
    /// The node that the attribute belongs to; null for a cluster-wide attribute.
    pub node: Option<String>,
}

word_enum! {
    /// The state of a join token.
    pub enum TokenState {
        /// The token can be used.
        Open = "open",
        /// A node has joined with the token.
        Used = "used",
        /// The token expired before it was used.
        Expired = "expired",
    }
}

word_enum! {
    /// The privileges of a credential.
    pub enum CredentialRole {
        /// Read-only access.
        Viewer = "viewer",
        /// Access to routine operations, such as moving groups and draining nodes.
        Operator = "operator",
        /// Full access.
        Administrator = "administrator",
    }
}
