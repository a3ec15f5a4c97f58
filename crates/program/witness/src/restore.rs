//! Restores the memberships in the data directory when the witness starts, and retries those that fail.

use crate::Witness;
use crate::cluster_membership::ClusterMembership;
use node_data::{DataDir, identity};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The delay between attempts. A full or read-only disk may be repaired at any time.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A membership that fails does not block the others.
pub(crate) fn restore_all(witness: &Arc<Witness>) -> io::Result<()> {
    for entry in std::fs::read_dir(witness.dir.path())? {
        restore(witness, entry?.path());
    }
    Ok(())
}

/// Returns when no failed membership remains.
pub(crate) async fn retry_failed(witness: Arc<Witness>) {
    while !witness.failed_restores.lock().is_empty() {
        tokio::time::sleep(RETRY_DELAY).await;
        let _no_join = witness.join_lock.lock().await;
        let paths: Vec<PathBuf> = witness.failed_restores.lock().keys().cloned().collect();
        for path in paths {
            restore(&witness, path);
        }
    }
}

/// Describes each failed membership, as a phrase that follows "this witness".
pub(crate) fn describe_failures(witness: &Witness) -> Vec<String> {
    let failed = witness.failed_restores.lock().clone();
    let lasting = failed.iter().filter(|(path, _)| !is_running(witness, path));
    lasting.map(|(path, error)| describe_failure(witness, path, error)).collect()
}

fn describe_failure(witness: &Witness, path: &Path, error: &str) -> String {
    format!(
        "cannot vote in the cluster stored in {}: {error}; it tries again every {} s. If the cause cannot be removed, \
         run `steadfast node evict {}` and `steadfast token create --witness` on a node of that cluster, then \
         `steadfast join` here",
        path.display(),
        RETRY_DELAY.as_secs(),
        witness.config.node,
    )
}

/// A join may have replaced the membership in this directory.
fn is_running(witness: &Witness, path: &Path) -> bool {
    witness.all_memberships().iter().any(|membership| membership.dir.path() == path)
}

fn has_membership(path: &Path) -> bool {
    match optional_fs::is_present(path.join("identity.json")) {
        Ok(is_present) => is_present,
        // The attempt reports an unreadable directory. Only root may read `lost+found`.
        Err(error) => error.kind() != io::ErrorKind::NotADirectory && !path.ends_with("lost+found"),
    }
}

/// Starts the membership in `path`, if there is one. Logs an error unless the previous attempt had the same.
fn restore(witness: &Arc<Witness>, path: PathBuf) {
    let previous = witness.failed_restores.lock().remove(&path);
    if is_running(witness, &path) || !has_membership(&path) {
        return;
    }
    let restored = DataDir::take(&path).map_err(|error| error.to_string()).and_then(|dir| {
        let identity = identity::load(&dir).map_err(|error| error.to_string())?;
        let identity = identity.ok_or_else(|| "the identity file is missing".to_owned())?;
        ClusterMembership::start(witness, dir, identity).map_err(|error| error.to_string())
    });
    if let Err(error) = restored {
        if previous.as_ref() != Some(&error) {
            tracing::error!("this witness {}", describe_failure(witness, &path, &error));
        }
        witness.failed_restores.lock().insert(path, error);
    }
}
