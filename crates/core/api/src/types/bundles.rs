//! Bundles: their contents, and the effect of installing one.

use super::{BaselineDraft, BaselineInstall, SignedText};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An uploaded bundle and the changes that it would make.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = BundleOffered)]
pub struct BundleInfo {
    /// The bundle name.
    pub name: String,
    /// The bundle version.
    pub version: String,
    /// The purpose of the bundle.
    pub reason: String,
    /// The number of files that the bundle contains outside packages.
    pub files: u64,
    /// The packages as `NAME VERSION`, in installation order.
    pub packages: Vec<String>,
    /// The authorized signers who signed the bundle.
    pub signers: Vec<String>,
    /// The manifest and its signatures.
    pub signed: SignedText,
    /// The resulting baseline, which has yet to be signed.
    pub draft: BaselineDraft,
}

/// A request to roll out a bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BundleInstall {
    /// The manifest, as returned by the upload.
    pub bundle: SignedText,
    /// The resulting baseline, signed.
    pub target: BaselineInstall,
    /// The soak time in seconds: how long each node is observed before the next one is updated.
    #[serde(default)]
    pub soak_s: u64,
}
