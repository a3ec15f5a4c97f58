//! Forming, joining, tokens, credentials, nodes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Form a cluster on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InitRequest {
    /// Its name.
    pub name: String,
}

/// A cluster was formed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InitAnswer {
    /// Its name.
    pub cluster: String,
    /// Its first node.
    pub node: String,
    /// Where a new node finds it.
    pub address: String,
    /// A join token, good for one node.
    pub token: String,
    /// Until when, RFC 3339.
    pub token_expires: String,
}

/// Join this node to a cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinCommand {
    /// A member's address, `IP:PORT`.
    pub address: String,
    /// The join token.
    pub token: String,
}

/// This node is a full member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinDone {
    /// The cluster.
    pub cluster: String,
    /// This node.
    pub node: String,
    /// Whether it votes (a cluster has at most seven voters).
    pub voter: bool,
    /// What should be mended though the join succeeded, such as a network that does not answer.
    pub warnings: Vec<String>,
}

/// Make a join token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenRequest {
    /// The only node that may use it; without, its first user binds it.
    pub node: Option<String>,
    /// For how long it is good, in seconds: 1 to 604800. Without: an hour.
    pub ttl_s: Option<u64>,
    /// It admits a witness, and nothing else.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
}

/// A link by which a browser signs in to the web console, once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConsoleLink {
    /// The same link at each address of the node.
    pub links: Vec<String>,
    /// SHA-256 of the certificate that the node shows, hexadecimal.
    pub fingerprint: String,
}

/// A join token was made. It is shown this once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenMade {
    /// The token.
    pub token: String,
    /// Until when it is good, RFC 3339.
    pub expires: String,
    /// Where a new node finds the cluster.
    pub address: String,
}

/// A join token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenShown {
    /// Its public part.
    pub id: String,
    /// Who may use it.
    pub node: Option<String>,
    /// `open`, `used` or `expired`.
    pub state: String,
    /// Who made it.
    pub by: String,
    /// Until when it is good, RFC 3339.
    pub expires: String,
    /// Who used it.
    pub used_by: Option<String>,
    /// Whether it admits a witness, and nothing else.
    #[serde(default)]
    pub witness: bool,
}

/// Make a credential for use from elsewhere than a node's local socket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CredentialRequest {
    /// `viewer`, `operator` or `administrator`, which is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// Its name.
    pub name: String,
    /// What kind.
    pub form: CredentialForm,
    /// For how long it is good, in seconds; without, until it is revoked.
    pub ttl_s: Option<u64>,
}

/// What kind of credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CredentialForm {
    /// A bearer token.
    Token,
    /// A client certificate and its key.
    Certificate,
}

/// A credential was made. Its secret is shown this once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CredentialMade {
    /// Its name.
    pub name: String,
    /// The bearer token, if it is one.
    pub token: Option<String>,
    /// The certificate, PEM, if it is one.
    pub certificate: Option<String>,
    /// The certificate's key, PEM.
    pub key: Option<String>,
    /// The cluster's authority, PEM, by which a client knows the cluster.
    pub ca_certificate: String,
    /// Until when it is good, RFC 3339.
    pub expires: Option<String>,
}

/// A credential, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CredentialShown {
    /// Its name.
    pub name: String,
    /// What kind.
    pub form: CredentialForm,
    /// What it permits: `administrator`.
    pub role: String,
    /// Who made it.
    pub by: String,
    /// When, RFC 3339.
    pub created: String,
    /// Until when it is good, RFC 3339.
    pub expires: Option<String>,
}

/// A change was made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Changed {
    /// The cluster database's revision now.
    pub revision: u64,
    /// What was done, in a sentence.
    pub text: String,
}

/// The answer to an upgrade of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Upgraded {
    /// The cluster database's revision now.
    pub revision: u64,
    /// The protocol version that was in force before.
    pub before: u32,
    /// The one that is in force now; the same, if there was nothing to do.
    pub version: u32,
    /// What was done, in a sentence.
    pub text: String,
}

/// A sign-in of a browser whose session may still be open.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SessionShown {
    /// The credential or local user.
    pub user: String,
    /// The browser's address; `local` over a forwarded socket.
    pub from: String,
    /// The node at which it signed in.
    pub node: String,
    /// RFC 3339.
    pub began: String,
}

/// The program that a node runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeProgram {
    /// The node.
    pub node: String,
    /// Whether another program was installed since its daemon started.
    pub replaced: bool,
    /// Whether it has a quorum, is not stopping, and the cluster knows this life of its daemon.
    pub ready: bool,
    /// The revision of its database.
    pub revision: u64,
}

/// Restart a daemon with the installed program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestartRequest {
    /// Also if groups are down meanwhile, because no other node can take them.
    #[serde(default)]
    pub interrupt: bool,
}

/// An attribute in the cluster database, which rules and agents see.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Attribute {
    /// Its name.
    pub name: String,
    /// Its value; null removes it.
    pub value: Option<String>,
    /// Its node; null: the whole cluster.
    pub node: Option<String>,
}
