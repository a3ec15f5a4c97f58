//! The local files of the package guard, which programs of several versions read.

use super::{PackageVersion, SignedBaseline, SignerRecord};
use crate::{ClusterName, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The data from which the guard decides whether to allow an installation on this node. The daemon writes it to a file,
/// so that the guard never has to wait for the daemon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuardPolicy {
    /// The cluster that the policy belongs to.
    pub cluster: ClusterName,
    /// The node that the policy is for.
    pub node: NodeName,
    /// The baseline.
    pub baseline: SignedBaseline,
    /// The authorized baseline signers, without private keys.
    pub signers: BTreeMap<String, SignerRecord>,
    /// The time when the file was written.
    pub written: Timestamp,
}

/// Permission to install a package that the guard would otherwise refuse.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permit {
    /// Name of the permitted package.
    pub package: String,
    /// The permitted version; `None` for any version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The expiry time.
    pub until: Timestamp,
    /// The reason for the permit.
    pub reason: String,
    /// The user who granted the permit.
    pub by: String,
}

/// The permits granted on a node that may still be valid.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permits {
    /// The permits, oldest first.
    pub permits: Vec<Permit>,
}

/// A record of an action of the guard, for the daemon to log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuardNote {
    /// The time of the action.
    pub at: Timestamp,
    /// The installer that called the guard: `apt`, `dpkg`, …
    pub installer: String,
    /// The action.
    pub what: GuardDeed,
}

/// An action of the guard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GuardDeed {
    /// The guard refused these packages.
    Refused {
        /// The packages.
        packages: Vec<PackageVersion>,
        /// The reason for each package.
        reasons: Vec<String>,
    },
    /// The guard allowed these packages because of a permit.
    Permitted {
        /// The packages.
        packages: Vec<PackageVersion>,
        /// The grantor and reason of each permit.
        by: Vec<String>,
    },
    /// A permit was granted.
    Allowed(Permit),
}
