//! Components (the files that resources depend on) and their validated baselines.
//!
//! A [`Baseline`] is stored as the exact text that was signed ([`SignedBaseline`]), because a signature covers bytes,
//! and parsing and serializing a document again could change them.

use super::DocumentError;
use super::Versioned;
use crate::{AbsolutePath, BaselineGeneration, ClusterId, ContentHash, NodeName, Secret, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A validated set of components, against which nodes are compared.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    /// The cluster that the baseline belongs to.
    pub cluster: ClusterId,
    /// The generation of the baseline.
    pub generation: BaselineGeneration,
    /// The creation time.
    pub made: Timestamp,
    /// The actor that created the baseline.
    pub by: String,
    /// How the baseline was created.
    pub origin: BaselineOrigin,
    /// The reason for the change. Always present after a downgrade or a waiver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The time until which a downgrade is accepted. After that, an alarm is raised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<Timestamp>,
    /// The files.
    pub components: BTreeMap<AbsolutePath, Component>,
    /// The dependencies on these files, by resource type, or by type and program if each resource of the type runs its
    /// own program.
    pub subjects: BTreeMap<String, Subject>,
    /// The contents of these files in other generations, so that they can be recognised.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub known: BTreeMap<AbsolutePath, Vec<KnownContent>>,
    /// The minimum acceptable package versions.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub floors: BTreeMap<String, Floor>,
    /// The required installation order of packages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<OrderRule>,
    /// Differences that are temporarily accepted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waivers: Vec<Waiver>,
    /// The versions of the installed bundles, by name. An older version cannot be installed over them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bundles: BTreeMap<String, String>,
}

/// The files that resources of one kind depend on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    /// The files, each of which is a component.
    pub files: BTreeSet<AbsolutePath>,
    /// The files that were missing on some nodes at validation time. Agents use whichever are present.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub optional: BTreeSet<AbsolutePath>,
    /// Descriptions of the incompatibilities between the files at validation time. They were harmless then, so they are
    /// ignored now.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub problems: BTreeSet<String>,
}

/// The origin of a baseline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BaselineOrigin {
    /// Captured from the files on these nodes.
    Capture {
        /// The nodes that it was captured from.
        nodes: Vec<NodeName>,
    },
    /// The components are those of an earlier baseline.
    Rollback {
        /// The generation that it returns to.
        to: BaselineGeneration,
    },
    /// Only the rules or waivers differ from the previous baseline.
    Rules,
    /// The previous baseline with the contents of a bundle applied.
    Bundle {
        /// The bundle name.
        name: String,
        /// The bundle version.
        version: String,
    },
}

/// A file or symbolic link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Component {
    /// Content of the file.
    #[serde(flatten)]
    pub content: Content,
    /// The permission bits, as in chmod(1); always 0 for a link.
    pub mode: u32,
    /// The user id of the owner.
    #[serde(default, skip_serializing_if = "is_default")]
    pub uid: u32,
    /// The group id.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gid: u32,
    /// The package that owns the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub package: Option<PackageVersion>,
    /// The symbol versions that a library defines, in file order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub defines: Vec<String>,
    /// The symbols that a library defines, each as a hash of its name and version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub symbols: Option<SymbolSet>,
}

/// The content of a component.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Content {
    /// A regular file with this hash.
    Blake3(ContentHash),
    /// A symbolic link with this unresolved target.
    Link(String),
}

/// A specific version of a package.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PackageVersion {
    /// The package name.
    pub name: String,
    /// The version string of the package.
    pub version: String,
    /// The version ordering scheme.
    pub scheme: PackageScheme,
}

/// A package format, which determines how versions are ordered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PackageScheme {
    /// Debian packages.
    Dpkg,
    /// RPM packages.
    Rpm,
}

/// The base64 encoding of a sorted list of little-endian 32-bit integers. Each is the first four bytes of the BLAKE3
/// hash of a symbol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SymbolSet(pub String);

/// The content of a file in another generation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownContent {
    /// The last generation in which the file had this content.
    pub generation: BaselineGeneration,
    /// The former content.
    #[serde(flatten)]
    pub content: Content,
    /// The package that it came with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub package: Option<PackageVersion>,
}

/// The minimum acceptable version of a package.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Floor {
    /// The version.
    pub version: String,
    /// The version ordering scheme.
    pub scheme: PackageScheme,
    /// The reason for the floor.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// Requires one package to be installed before another, so that the first does not overwrite the files of the second.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OrderRule {
    /// The package to install first (an option pack).
    pub first: String,
    /// The package to install afterwards (a service pack).
    pub then: String,
}

/// A temporarily accepted difference from the baseline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiver {
    /// The file that the waiver is for.
    pub path: AbsolutePath,
    /// The accepted content; `None` accepts any content, and also a missing file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<Content>,
    /// The node; `None` for all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// The expiry time.
    pub until: Timestamp,
    /// The reason for the waiver.
    pub reason: String,
}

/// The text of a baseline with its signatures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedBaseline {
    /// A [`Versioned`] [`Baseline`].
    pub text: String,
    /// One signature per signer.
    pub signatures: Vec<BaselineSignature>,
}

impl SignedBaseline {
    /// Parses the text without verifying the signatures.
    pub fn baseline(&self) -> Result<Baseline, DocumentError> {
        Versioned::decode(self.text.as_bytes())
    }
}

/// A signature on a baseline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaselineSignature {
    /// Name of the signer.
    pub signer: String,
    /// Ed25519 (RFC 8032), base64.
    pub signature: String,
}

/// An authorized baseline signer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignerRecord {
    /// Ed25519 (RFC 8032), base64.
    pub public_key: String,
    /// The private key seed in base64, if the cluster itself signs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private_key: Option<Secret>,
    /// The time when the signer was added.
    pub added: Timestamp,
    /// The actor that added the signer.
    pub by: String,
    /// The time after which its signatures on new baselines are rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<Timestamp>,
}

/// The result of a node's comparison of its components with the baseline.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadinessRecord {
    /// The generation compared against; `None` if the node had no baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<BaselineGeneration>,
    /// A combined hash of all components on the node. Nodes with identical components have the same hash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root: Option<ContentHash>,
    /// A bounded list of differences, most serious first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<FindingRecord>,
    /// The total number of differences.
    #[serde(default, skip_serializing_if = "is_default")]
    pub count: u64,
    /// The resources for which the node is not fully ready, as `GROUP/RESOURCE`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub resources: BTreeMap<String, ReadinessVerdict>,
    /// The node joined with components that differ from the baseline, and runs nothing until they match.
    #[serde(default, skip_serializing_if = "is_default")]
    pub maintenance: bool,
}

/// The readiness of a node for a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadinessVerdict {
    /// How ready the node is.
    pub degree: ReadinessDegree,
    /// A one-sentence reason.
    pub reason: String,
}

/// Degrees of readiness, in increasing severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReadinessDegree {
    /// The resource can run on the node, but other nodes are preferred.
    Lowered,
    /// A dependency differs from the baseline. The resource is not placed on the node while another node is ready.
    NotReady,
    /// The resource cannot run on the node.
    Unable,
}

/// A difference between a node and the baseline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindingRecord {
    /// The path of the file or, for an incompatibility between files, the affected subject.
    pub what: String,
    /// The kind of difference: `older`, `foreign`, `missing`, …
    pub class: String,
    /// A one-sentence description.
    pub text: String,
}

/// The components of a node, as reported to its peers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInventory {
    /// The files that are present.
    pub components: BTreeMap<AbsolutePath, Component>,
    /// The files that are missing or unreadable, with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub absent: BTreeMap<AbsolutePath, String>,
    /// The dependencies of each subject.
    pub subjects: BTreeMap<String, NodeSubject>,
    /// The result of the comparison with the baseline.
    #[serde(default, skip_serializing_if = "is_default")]
    pub readiness: ReadinessRecord,
    /// Errors that left the inventory incomplete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<String>,
    /// Replaced files whose old versions are still in use by the processes of a resource, by `GROUP/RESOURCE`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stale: BTreeMap<String, BTreeSet<String>>,
}

/// The files that resources of one kind depend on, on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSubject {
    /// The resources, as `GROUP/RESOURCE`.
    pub resources: BTreeSet<String>,
    /// The files, each with the reason why it is a dependency.
    pub files: BTreeMap<AbsolutePath, String>,
    /// Descriptions of incompatibilities between the files.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub problems: BTreeSet<String>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
