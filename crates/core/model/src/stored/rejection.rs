//! The reasons for which the cluster database rejects a write. The messages suggest the next command.

use super::ProtocolRange;
use crate::{
    BaselineGeneration, ClusterId, ClusterName, CredentialName, Endpoint, GroupName, NodeName, Revision,
    RolloutId, Timestamp,
};
use serde::{Deserialize, Serialize};

/// The reason for which the state machine rejected a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum Rejection {
    /// The cluster already exists.
    #[error("the cluster has already been formed")]
    AlreadyFormed,
    /// There is no cluster yet.
    #[error("no cluster has been formed yet")]
    NotFormed,
    /// `if_revision` did not match.
    #[error(
        "the cluster is at revision {current}, not {expected}, because it was changed in the meantime; \
         run `steadfast export` and `steadfast apply --dry-run` again"
    )]
    RevisionMoved {
        /// The revision that the request expected.
        expected: Revision,
        /// The current revision.
        current: Revision,
    },
    /// The cluster configuration names another cluster.
    #[error("the configuration file is for cluster `{given}`, but this is cluster `{here}`")]
    OtherCluster {
        /// The name in the file.
        given: ClusterName,
        /// The name of this cluster.
        here: ClusterName,
    },
    /// No such token.
    #[error("this token is not known to the cluster; create a new one with `steadfast token create`")]
    UnknownToken,
    /// A token with this id exists. Ids are random, so this indicates a bug or a forgery.
    #[error("a join token with this id already exists; run `steadfast token create` again")]
    TokenExists,
    /// A limit on the number of entries has been reached.
    #[error("the limit of {most} {what} has been reached; remove some, or wait for them to expire")]
    TooMany {
        /// The kind of entry, such as tokens.
        what: String,
        /// The limit.
        most: u64,
    },
    /// The token's secret part is wrong.
    #[error(
        "this token's secret does not match: it was altered; create a new one with `steadfast token create`"
    )]
    WrongSecret,
    /// The token has already been used.
    #[error("this token was used by node `{by}` at {at}; create a new one with `steadfast token create`")]
    TokenUsed {
        /// The node that used the token.
        by: NodeName,
        /// When it was used.
        at: Timestamp,
    },
    /// The token has expired.
    #[error("this token expired at {at}; create a new one with `steadfast token create`")]
    TokenExpired {
        /// When it expired.
        at: Timestamp,
    },
    /// The token is bound to another node.
    #[error("this token is for node `{bound}`, not `{given}`")]
    TokenBound {
        /// The node that may use the token.
        bound: NodeName,
        /// The node that presented the token.
        given: NodeName,
    },
    /// The token admits a witness only.
    #[error(
        "this token is for a witness; create one for a node with `steadfast token create`, without `--witness`"
    )]
    TokenForWitness,
    /// A cluster can have only one witness.
    #[error(
        "the cluster already has the witness `{name}`; to replace it, first run `steadfast node evict {name}`"
    )]
    WitnessExists {
        /// The name of the existing witness.
        name: NodeName,
    },
    /// A member already has this name.
    #[error(
        "a node named `{name}` is already a member; give the new node another name, \
         or remove the old one with `steadfast node evict {name}`"
    )]
    NameTaken {
        /// The name.
        name: NodeName,
    },
    /// Another member uses this address.
    #[error("{endpoint} is already the address of node `{holder}`")]
    AddressTaken {
        /// The address.
        endpoint: Endpoint,
        /// The member that uses the address.
        holder: NodeName,
    },
    /// A certificate is permanently bound to one member.
    #[error("this certificate has already been used by node `{holder}`; join with a new key and certificate")]
    CertificateKnown {
        /// The current or former member with this certificate.
        holder: NodeName,
    },
    /// No such member.
    #[error("no node named `{name}` in this cluster; `steadfast node list` shows the members")]
    UnknownNode {
        /// The name.
        name: String,
    },
    /// The last member cannot be evicted.
    #[error("`{name}` is the only member: a cluster cannot evict its last node")]
    LastNode {
        /// The name.
        name: NodeName,
    },
    /// No such group.
    #[error("no group named `{name}` in this cluster; `steadfast group list` shows the groups")]
    UnknownGroup {
        /// The name.
        name: GroupName,
    },
    /// The group cannot be assigned, for example because it has an owner or its generation has changed.
    #[error("group `{group}` cannot be assigned to another node: {why}")]
    NotOwnable {
        /// The group.
        group: GroupName,
        /// The reason.
        why: String,
    },
    /// The instance cannot become a primary.
    #[error("the primary of group `{group}` cannot be changed: {why}")]
    NotPrimary {
        /// The group.
        group: GroupName,
        /// The reason.
        why: String,
    },
    /// A new configuration does not show which data a group is to use. Since protocol 4.
    #[error("the data of group `{group}` cannot be determined: {why}")]
    DataConflict {
        /// The group.
        group: GroupName,
        /// The reason, and the ways to resolve it.
        why: String,
    },
    /// No common protocol version.
    #[error(
        "node `{node}` supports protocol {theirs}, but this cluster requires {ours}; \
         install a version of Steadfast that is compatible with the other members"
    )]
    Incompatible {
        /// The node.
        node: NodeName,
        /// The versions that the node supports.
        theirs: ProtocolRange,
        /// The versions that the cluster requires.
        ours: ProtocolRange,
    },
    /// A credential of this name exists.
    #[error("a credential named `{name}` already exists; revoke it first, or choose another name")]
    CredentialExists {
        /// The name.
        name: CredentialName,
    },
    /// The baseline is not the successor of the current one.
    #[error(
        "cannot install baseline {given} because the baseline was changed in the meantime and is now {current}; \
         check `steadfast baseline history`, and create the baseline again"
    )]
    BaselineMoved {
        /// The generation of the proposed baseline.
        given: BaselineGeneration,
        /// The current generation; 0 if there is no baseline.
        current: BaselineGeneration,
    },
    /// The baseline belongs to another cluster.
    #[error("this baseline belongs to the cluster with id {given}, but this cluster has id {here}")]
    BaselineOfOther {
        /// The cluster id in the baseline.
        given: ClusterId,
        /// The id of this cluster.
        here: ClusterId,
    },
    /// The text is not a valid baseline.
    #[error("invalid baseline: {why}")]
    NoBaseline {
        /// The reason.
        why: String,
    },
    /// Another rollout is in progress.
    #[error(
        "rollout {id} ({purpose}), started by {by}, has not ended, and only one rollout can run at a time; \
         see `steadfast rollout status`, or end it with `steadfast rollout abort`"
    )]
    RolloutUnderWay {
        /// The id of the rollout in progress.
        id: RolloutId,
        /// The purpose of that rollout.
        purpose: String,
        /// The actor that started that rollout.
        by: String,
    },
    /// There is no rollout to which the command applies.
    #[error("{why}; see `steadfast rollout status`")]
    NoSuchRollout {
        /// The reason.
        why: String,
    },
    /// No such secret. Since protocol 3.
    #[error("no secret named `{name}`; `steadfast secret set {name}` creates it")]
    UnknownSecret {
        /// The name.
        name: crate::SecretName,
    },
    /// The cluster configuration refers to the secret. Since protocol 3.
    #[error("secret `{name}` is used by {user}; first apply a configuration that does not refer to it")]
    SecretInUse {
        /// The name.
        name: crate::SecretName,
        /// The first resource or recipient that refers to it.
        user: String,
    },
    /// The files of a group or their paths were changed during a publication. Since protocol 4.
    #[error(
        "the files of group `{group}` or their paths were changed in the meantime; see `steadfast files history {group}`, \
         and publish again"
    )]
    FilesChanged {
        /// The group.
        group: GroupName,
    },
    /// The current files of all groups would not fit into a backup. Since protocol 4.
    #[error(
        "the published files of all groups would exceed the limit of {mib} MiB; list fewer paths in `files`"
    )]
    FilesTooLarge {
        /// The limit.
        mib: u64,
    },
    /// A rotation of the keys cannot begin now. Since protocol 4.
    #[error("the keys were not rotated: {why}")]
    NotRotatable {
        /// The reason, with the next command.
        why: String,
    },
    /// A signer of this name exists.
    #[error("a signer named `{name}` already exists; `steadfast baseline signer list` shows the signers")]
    SignerExists {
        /// The name.
        name: String,
    },
    /// No such signer.
    #[error("no signer named `{name}`; `steadfast baseline signer list` shows the signers")]
    UnknownSigner {
        /// The name.
        name: String,
    },
    /// No such credential.
    #[error("no credential named `{name}`; `steadfast credential list` shows the credentials")]
    UnknownCredential {
        /// The name.
        name: CredentialName,
    },
}
