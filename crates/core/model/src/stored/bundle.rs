//! Bundles: signed sets of new files and packages for all nodes ("service pack", "option pack").
//!
//! A [`Bundle`] is the manifest. The contents follow it, each addressed by its hash. Like a baseline, the manifest is
//! stored as the exact text that was signed ([`SignedBundle`]).

use super::{
    BaselineSignature, BundledPackage, Content, DocumentError, Floor, OrderRule, PackageVersion, Versioned,
};
use crate::{AbsolutePath, BaselineGeneration, ClusterId, ContentHash, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The manifest of a bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bundle {
    /// The bundle name, such as `service-pack`.
    pub name: String,
    /// The bundle version. Only a newer version can be installed over it.
    pub version: String,
    /// The target cluster; `None` for any cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterId>,
    /// The minimum baseline generation; 0 for any.
    #[serde(default)]
    pub requires: BaselineGeneration,
    /// The creation time.
    pub made: Timestamp,
    /// A description of the bundle's purpose.
    pub reason: String,
    /// The files, by destination path.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<AbsolutePath, BundledFile>,
    /// Packages, in the order in which they are installed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub packages: Vec<BundledArchive>,
    /// The minimum package versions that apply once the bundle is installed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub floors: BTreeMap<String, Floor>,
    /// The installation order rules that apply once the bundle is installed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<OrderRule>,
    /// The files and packages that the bundle downgrades intentionally.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lowers: BTreeSet<String>,
}

/// A file or symbolic link in a bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundledFile {
    /// Content of the file.
    #[serde(flatten)]
    pub content: Content,
    /// The size in bytes; 0 for a link.
    #[serde(default)]
    pub size: u64,
    /// The permission bits, as in chmod(1); 0 for a link.
    pub mode: u32,
    /// The user id of the owner.
    #[serde(default)]
    pub uid: u32,
    /// The group id.
    #[serde(default)]
    pub gid: u32,
}

/// A package file in a bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundledArchive {
    /// The package and the hash of its file.
    #[serde(flatten)]
    pub package: BundledPackage,
    /// The size in bytes.
    pub size: u64,
}

/// The text of a bundle manifest with its signatures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedBundle {
    /// A [`Versioned`] [`Bundle`].
    pub text: String,
    /// One signature per signer.
    pub signatures: Vec<BaselineSignature>,
}

impl SignedBundle {
    /// Parses the text without verifying the signatures.
    pub fn bundle(&self) -> Result<Bundle, DocumentError> {
        Versioned::decode(self.text.as_bytes())
    }
}

impl Bundle {
    /// The hashes and sizes of the bundle's contents in archive order, without duplicates: packages first, then files
    /// by path.
    pub fn blobs(&self) -> Vec<(ContentHash, u64)> {
        let package_blobs = self.packages.iter().map(|archive| (archive.package.blake3, archive.size));
        let file_blobs = self.files.values().filter_map(|file| match file.content {
            Content::Blake3(hash) => Some((hash, file.size)),
            Content::Link(_) => None,
        });
        let mut seen = BTreeSet::new();
        package_blobs.chain(file_blobs).filter(|(hash, _)| seen.insert(*hash)).collect()
    }
}

impl BundledPackage {
    /// The name, version and scheme of the package, without its hash.
    pub fn package_version(&self) -> PackageVersion {
        PackageVersion { name: self.name.clone(), version: self.version.clone(), scheme: self.scheme }
    }
}
