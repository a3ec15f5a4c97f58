//! The signed document of a bundle: its contents and rules, and the access that `bundle.toml` names.
//!
//! Version 0.3.0 reads the same text as a [`Bundle`], and ignores the additional field.

use model::AbsolutePath;
use model::stored::{Bundle, DocumentError, SignedBundle, Versioned};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The default mode of a file that is not executable.
pub(crate) const FILE_MODE: u32 = 0o644;

/// The default mode of an executable file.
pub(crate) const PROGRAM_MODE: u32 = 0o755;

/// The manifest of a bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The contents and rules.
    #[serde(flatten)]
    pub bundle: Bundle,
    /// The entries of the `access` table; `None` in a bundle that version 0.3.0 or earlier has built.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub named_access: Option<BTreeMap<AbsolutePath, NamedAccess>>,
}

/// The keys that `bundle.toml` sets for a file. The manifest's values for the other keys apply only to a new file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedAccess {
    /// Whether the mode is set.
    pub mode: bool,
    /// Whether the owner is set.
    pub uid: bool,
    /// Whether the group is set.
    pub gid: bool,
}

impl Manifest {
    /// Parses the text of a bundle without verifying its signatures.
    pub fn parse(signed: &SignedBundle) -> Result<Self, DocumentError> {
        Versioned::decode(signed.text.as_bytes())
    }

    /// Returns the keys that `bundle.toml` sets for a file. If the manifest does not record them, they are those whose
    /// values differ from the defaults.
    pub fn named_access(&self, path: &AbsolutePath) -> NamedAccess {
        let named = match &self.named_access {
            Some(recorded) => recorded.get(path).copied(),
            None => self.bundle.files.get(path).map(|file| NamedAccess {
                mode: ![FILE_MODE, PROGRAM_MODE].contains(&file.mode),
                uid: file.uid != 0,
                gid: file.gid != 0,
            }),
        };
        named.unwrap_or_default()
    }
}

#[cfg(test)]
crate::golden::formats!("manifest": Manifest, NamedAccess);
