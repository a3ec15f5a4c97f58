//! Components (the files that resources depend on) and baselines.

use super::UnresponsiveNode;
use crate::word::word_enum;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Query parameters for listing components.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct ComponentsQuery {
    /// Rescan all files before responding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fresh: Option<bool>,
}

/// The components of all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Components {
    /// The generation of the current baseline; null if none has been captured.
    pub baseline: Option<u64>,
    /// The nodes that responded.
    pub nodes: Vec<NodeComponents>,
    /// The nodes that did not respond. Their components are unknown.
    pub silent: Vec<UnresponsiveNode>,
}

/// The components of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeComponents {
    /// The node name.
    pub node: String,
    /// The files that each kind of resource depends on.
    pub subjects: Vec<SubjectInfo>,
    /// The files.
    pub components: Vec<ComponentInfo>,
    /// The differences from the baseline, most severe first.
    pub findings: Vec<FindingInfo>,
    /// The total number of differences.
    pub differ: u64,
    /// Whether the node joined with different components. It runs nothing until they match.
    pub maintenance: bool,
    /// The resources whose components no baseline covers, as `GROUP/RESOURCE`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unvalidated: Vec<String>,
    /// Errors that prevent a complete inventory.
    pub troubles: Vec<String>,
    /// Replaced files whose old versions are still in use by a resource's processes, keyed by `GROUP/RESOURCE`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stale: BTreeMap<String, Vec<String>>,
}

/// The files that resources of one kind depend on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = SubjectShown)]
pub struct SubjectInfo {
    /// The resource type, or a variant of it.
    pub name: String,
    /// The resources, as `GROUP/RESOURCE`.
    pub resources: Vec<String>,
    /// The files.
    pub files: Vec<FileInfo>,
    /// Inconsistencies among the files.
    pub problems: Vec<String>,
}

/// A file that a resource depends on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = FileShown)]
pub struct FileInfo {
    /// The file path.
    pub path: String,
    /// The reason why the file is a dependency.
    pub why: String,
}

/// A component.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ComponentShown)]
pub struct ComponentInfo {
    /// The file path.
    pub path: String,
    /// The result of the comparison with the baseline.
    pub state: ComponentState,
    /// The BLAKE3 hash of the content in hexadecimal, or `-> TARGET` for a symbolic link; empty if the file is missing.
    pub content: String,
    /// The permission bits in octal, as in chmod(1).
    pub mode: String,
    /// The user ID of the file's owner.
    pub uid: u32,
    /// The group ID of the file.
    pub gid: u32,
    /// The package that owns the file.
    pub package: Option<String>,
    /// The version of that package.
    pub version: Option<String>,
}

/// A difference from the baseline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = FindingShown)]
pub struct FindingInfo {
    /// The file path or, if files are inconsistent with each other, the subject that they belong to.
    pub what: String,
    /// The class of difference; never `validated`, `unvalidated` or `differs`.
    pub class: ComponentState,
    /// A human-readable description of the difference.
    pub text: String,
}

/// Query parameters for selecting a baseline.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct BaselineQuery {
    /// The baseline generation. The default is the current baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u64>,
}

/// A baseline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = BaselineShown)]
pub struct BaselineInfo {
    /// The summary of the baseline.
    #[serde(flatten)]
    pub summary: BaselineSummary,
    /// The files in the baseline.
    pub components: Vec<ComponentInfo>,
    /// The files that each kind of resource depends on.
    pub subjects: Vec<SubjectInfo>,
    /// The minimum allowed package versions.
    pub floors: Vec<FloorInfo>,
    /// Constraints on the installation order of packages.
    pub order: Vec<OrderInfo>,
    /// Differences that are tolerated temporarily.
    pub waivers: Vec<WaiverInfo>,
    /// The signed text and its signatures: the input of `steadfast baseline sign` and `raise --file`.
    pub signed: SignedText,
}

/// The summary of a baseline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BaselineSummary {
    /// The baseline generation.
    pub generation: u64,
    /// The creation time.
    pub made: String,
    /// The user who created the baseline.
    pub by: String,
    /// The origin of the baseline: `captured from n1, n2`, `back to 3`, `rules`.
    pub origin: String,
    /// The reason given for the change.
    pub reason: Option<String>,
    /// The expiry time of any downgrade that this baseline made.
    pub expires: Option<String>,
    /// The authorized signers who signed the baseline.
    pub signers: Vec<String>,
    /// The number of files.
    pub files: u64,
    /// Whether this is the current baseline.
    pub present: bool,
    /// The reason why the baseline cannot be used; null if it is usable.
    pub problem: Option<String>,
}

/// A signed text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignedText {
    /// A baseline, as JSON.
    pub text: String,
    /// The signatures of the text.
    pub signatures: Vec<SignatureInfo>,
}

/// A signature.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = SignatureShown)]
pub struct SignatureInfo {
    /// The name of the signer.
    pub signer: String,
    /// Ed25519 (RFC 8032), base64.
    pub signature: String,
}

/// A floor: the minimum allowed version of a package.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = FloorShown)]
pub struct FloorInfo {
    /// The package.
    pub package: String,
    /// The minimum version.
    pub version: String,
}

/// A constraint on the installation order of two packages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = OrderShown)]
pub struct OrderInfo {
    /// The package to install first.
    pub first: String,
    /// The package to install afterwards.
    pub then: String,
}

/// A waiver: a difference from the baseline that is tolerated temporarily.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = WaiverShown)]
pub struct WaiverInfo {
    /// The file path.
    pub path: String,
    /// The node that the waiver applies to; null for all nodes.
    pub node: Option<String>,
    /// The expiry time.
    pub until: String,
    /// The reason for the waiver.
    pub reason: String,
}

/// Query parameters for comparing two baselines.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct BaselineDiffQuery {
    /// The generation to compare from. The default is the one before `to`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    /// The generation to compare to. The default is the current baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<u64>,
}

/// The differences between two baselines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BaselineDiff {
    /// The generation compared from; 0 means no baseline.
    pub from: u64,
    /// The generation compared to.
    pub to: u64,
    /// The changes, one per file.
    pub changes: Vec<ComponentChange>,
}

/// A change to one file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ComponentChange {
    /// The file path.
    pub path: String,
    /// The direction of the change.
    pub direction: ChangeDirection,
    /// The previous state of the file; empty if there was none.
    pub from: String,
    /// The new state of the file; empty if there is none.
    pub to: String,
}

/// The method by which a new baseline is derived.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum BaselineKind {
    /// Use the files that are on the nodes now.
    Capture,
    /// Like `capture`, but only if nothing is downgraded.
    Raise,
    /// Use the files of an earlier baseline.
    Rollback,
    /// Keep the files of the current baseline and change only its rules.
    Rules,
}

/// A request to draft a new baseline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = BaselineWish)]
pub struct BaselineDraftRequest {
    /// The method by which the baseline is derived.
    pub kind: BaselineKind,
    /// The nodes to capture from; empty for all available nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// The reference node, whose files are used where the nodes differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub right: Option<String>,
    /// The generation to roll back to. The default is the previous baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<u64>,
    /// The reason for the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The lifetime of downgrades and waivers, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_s: Option<u64>,
    /// Floors to add.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub floors: Vec<FloorInfo>,
    /// Packages whose floors are removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drop_floors: Vec<String>,
    /// Order constraints to add.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<OrderInfo>,
    /// Order constraints to remove.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drop_order: Vec<OrderInfo>,
    /// Files for which any difference is tolerated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waive: Vec<String>,
    /// The only node that the waivers apply to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waive_on: Option<String>,
}

impl BaselineDraftRequest {
    /// Creates a request of this kind with no options set.
    pub fn new(kind: BaselineKind) -> Self {
        Self {
            kind,
            nodes: Vec::new(),
            right: None,
            to: None,
            reason: None,
            hold_s: None,
            floors: Vec::new(),
            drop_floors: Vec::new(),
            order: Vec::new(),
            drop_order: Vec::new(),
            waive: Vec::new(),
            waive_on: None,
        }
    }
}

/// An unsigned baseline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BaselineDraft {
    /// The generation that the baseline would have.
    pub generation: u64,
    /// Whether the draft is redundant because it is equivalent to the current baseline.
    #[serde(default)]
    pub needless: bool,
    /// The text to sign.
    pub text: String,
    /// The changes from the current baseline.
    pub changes: Vec<ComponentChange>,
    /// Human-readable descriptions of the changes that lower the baseline.
    pub lowered: Vec<String>,
    /// The number of signatures required.
    pub signers_needed: u64,
    /// The authorized signers.
    pub signers: Vec<String>,
}

/// A request to install a baseline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BaselineInstall {
    /// The baseline, with the signatures of human signers.
    pub signed: SignedText,
    /// Whether the cluster adds its own signature.
    pub cluster_signs: bool,
}

/// An authorized signer of baselines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = SignerShown)]
pub struct SignerInfo {
    /// The name of the signer.
    pub name: String,
    /// The Ed25519 public key in base64.
    pub public_key: String,
    /// The enrolment time.
    pub added: String,
    /// The user who enrolled the signer.
    pub by: String,
    /// The time after which the signer can no longer sign.
    pub expires: Option<String>,
    /// Whether the cluster holds the private key, so that no person has to sign.
    pub held_by_cluster: bool,
}

/// A request to enrol a signer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignerRequest {
    /// The name of the signer.
    pub name: String,
    /// The Ed25519 public key in base64.
    pub public_key: String,
    /// The lifetime in seconds. By default, the signer is valid until it is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_s: Option<u64>,
}

/// The files that a running resource was observed to use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Used)]
pub struct ObservedUsage {
    /// The resource type.
    #[serde(rename = "type")]
    pub kind: String,
    /// The resource's parameters, as in the cluster configuration. They can affect which files it depends on.
    #[serde(default)]
    #[schema(value_type = Object)]
    pub parameters: serde_json::Map<String, serde_json::Value>,
    /// The files.
    pub files: Vec<String>,
}

word_enum! {
    /// The result of comparing a component with the baseline: a match, or a class of difference.
    pub enum ComponentState {
        /// The file matches the baseline.
        Validated = "validated",
        /// The file is not in a baseline.
        Unvalidated = "unvalidated",
        /// The file differs, and the node has not reported the class of difference.
        Differs = "differs",
        /// The file does not exist.
        Missing = "missing",
        /// The file cannot be read.
        Unreadable = "unreadable",
        /// The file is older than the validated one.
        Older = "older",
        /// The file's package is older than its floor.
        BelowFloor = "below-floor",
        /// The file is from an earlier baseline that was rolled back.
        Withdrawn = "withdrawn",
        /// Another file with the same name is found first.
        Shadowed = "shadowed",
        /// The file differs and cannot be ordered, or is not in the baseline.
        Foreign = "foreign",
        /// A library or a symbol is missing.
        Broken = "broken",
        /// The file has lost a permission.
        PermissionLost = "permission-lost",
        /// A package manager is replacing the file.
        Installing = "installing",
        /// A package was installed before another package that must come first.
        OutOfOrder = "out-of-order",
        /// The file has a different owner or an additional permission.
        PermissionChanged = "permission-changed",
        /// The file is newer than the validated one.
        Newer = "newer",
    }
}

impl ComponentState {
    /// Returns whether this is a difference with which the node can still take over groups.
    pub fn is_non_blocking_difference(self) -> bool {
        matches!(self, Self::Newer | Self::PermissionChanged | Self::OutOfOrder | Self::Installing)
    }
}

word_enum! {
    /// The direction of a change to a file.
    pub enum ChangeDirection {
        /// The file was downgraded.
        Older = "older",
        /// The file was upgraded.
        Newer = "newer",
        /// The content differs, and the two versions cannot be ordered.
        Replaced = "replaced",
        /// The file was added.
        Added = "added",
        /// The file was removed.
        Removed = "removed",
        /// Only the permissions or the owner differ.
        Permissions = "permissions",
    }
}

#[cfg(test)]
crate::golden::formats!("components": ComponentsQuery, BaselineQuery, BaselineDiffQuery);
