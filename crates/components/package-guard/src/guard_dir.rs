//! The guard's files on a node, in `guard/` of the data directory.
//!
//! | File | Written by | Read by |
//! |---|---|---|
//! | `policy.json` | the daemon, when the current baseline changes | hooks |
//! | `permits.json` | `steadfast guard allow`; the daemon, for its own rollouts | hooks, the daemon |
//! | `notes/*.json` | hooks | the daemon, which reports and removes them |
//! | `lock` | locked by every writer of `permits.json` | |

use model::stored::{Baseline, GuardNote, GuardPolicy, Permit, Permits, Versioned};
use model::{ClusterName, NodeName, Timestamp};
use rustix::fs::{FlockOperation, flock};
use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// Maximum number of pending notes, which accumulate while the daemon is not running.
const NOTES_MAX: usize = 1_000;

/// Maximum number of bytes read from a file.
const FILE_MAX: u64 = 64 << 20;

/// The guard's directory on a node.
#[derive(Debug, Clone)]
pub struct GuardDir(PathBuf);

/// The policy of a node: the baseline that its packages are compared with.
#[derive(Debug, Clone)]
pub struct Policy {
    /// The cluster that the policy belongs to.
    pub cluster: ClusterName,
    /// The node that the policy is for.
    pub node: NodeName,
    /// The verified baseline.
    pub baseline: Baseline,
}

/// The reason why no policy is available.
#[derive(Debug, thiserror::Error)]
pub enum PolicyError {
    /// No baseline has been captured, or this node is not a cluster member.
    #[error("this node has no baseline yet")]
    None,
    /// The policy file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The policy file cannot be parsed, or its signature is invalid.
    #[error("policy file {} is invalid: {why}", path.display())]
    Damaged {
        /// Path of the file.
        path: PathBuf,
        /// The parse or verification error.
        why: String,
    },
}

impl GuardDir {
    /// Returns the guard directory under a node's data directory.
    pub fn in_data_dir(data_dir: &Path) -> Self {
        Self(data_dir.join("guard"))
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Loads the policy and verifies the signature of its baseline.
    pub fn policy(&self) -> Result<Policy, PolicyError> {
        let path = self.0.join("policy.json");
        let bytes = match read_limited(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(PolicyError::None),
            Err(source) => return Err(PolicyError::Unreadable { path, source }),
        };
        let damaged = |why: String| PolicyError::Damaged { path: path.clone(), why };
        let policy: GuardPolicy = Versioned::decode(&bytes).map_err(|error| damaged(error.to_string()))?;
        let verified = baselines::signature::verify(&policy.baseline, &policy.signers);
        let (baseline, _) = verified.map_err(|error| damaged(error.to_string()))?;
        Ok(Policy { cluster: policy.cluster, node: policy.node, baseline })
    }

    /// Replaces the policy, or removes it if `policy` is `None`.
    pub fn set_policy(&self, policy: Option<&GuardPolicy>) -> io::Result<()> {
        let path = self.0.join("policy.json");
        match policy {
            Some(policy) => {
                self.create_dir()?;
                file_store::write_atomic(&path, &Versioned::encode(policy))
            }
            None => match std::fs::remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                _ => Ok(()),
            },
        }
    }

    /// Returns the stored permits, which may include expired ones. A corrupt file counts as empty.
    pub fn permits(&self) -> Vec<Permit> {
        let read = read_limited(&self.0.join("permits.json")).ok();
        let permits = read.and_then(|bytes| Versioned::<Permits>::decode(&bytes).ok());
        permits.unwrap_or_default().permits
    }

    /// Removes expired permits and applies `change` to the rest, under an exclusive lock.
    pub fn change_permits(&self, now: Timestamp, change: impl FnOnce(&mut Vec<Permit>)) -> io::Result<()> {
        self.create_dir()?;
        let path = self.0.join("lock");
        let lock = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)?;
        flock(&lock, FlockOperation::LockExclusive)?;
        let mut permits = self.permits();
        permits.retain(|permit| now < permit.until);
        change(&mut permits);
        file_store::write_atomic(&self.0.join("permits.json"), &Versioned::encode(&Permits { permits }))
    }

    /// Writes a note for the daemon to report.
    ///
    /// # Errors
    /// The note cannot be written, or too many notes are pending.
    pub fn write_note(&self, note: &GuardNote) -> io::Result<()> {
        let notes = self.0.join("notes");
        DirBuilder::new().recursive(true).mode(0o700).create(&notes)?;
        if std::fs::read_dir(&notes)?.take(NOTES_MAX).count() >= NOTES_MAX {
            return Err(io::Error::other("too many guard notes are waiting to be reported by the daemon"));
        }
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let name = format!("{:020}-{}.json", since.as_nanos(), std::process::id());
        file_store::write_atomic(&notes.join(name), &Versioned::encode(note))
    }

    /// Returns the pending notes, oldest first. Invalid notes are removed, because they cannot be reported. A note that
    /// cannot be read stays for the next call.
    pub fn notes(&self) -> Vec<(PathBuf, GuardNote)> {
        let entries = std::fs::read_dir(self.0.join("notes")).into_iter().flatten().flatten();
        let is_note = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "json");
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(is_note).collect();
        paths.sort();
        let read_note = |path: PathBuf| match Versioned::decode(&read_limited(&path).ok()?).ok() {
            Some(note) => Some((path, note)),
            None => {
                let _ = std::fs::remove_file(&path);
                None
            }
        };
        paths.into_iter().filter_map(read_note).collect()
    }

    fn create_dir(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)
    }
}

fn read_limited(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = File::open(path)?;
    io::Read::read_to_end(&mut io::Read::take(file, FILE_MAX), &mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
pub(crate) mod tests;
