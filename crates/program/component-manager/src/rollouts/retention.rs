//! Every node retains copies of the validated files, because a file can be damaged on all nodes at once.
//!
//! Retention covers the current baseline, the previous one, and the target of a running rollout. Files are copied as
//! soon as a baseline is installed, while they still match it. The request that installs a baseline returns after the
//! node that received it has stored them.

use super::{dpkg, fetch, open_store, package_files, replaced_files};
use crate::Node;
use file_store::Store;
use model::stored::{Baseline, ClusterState, Content, SignedBaseline};
use model::{AbsolutePath, ContentHash};
use node_data::disk_space;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The interval between checks for changes to the retained baselines.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The delay after a failure. A peer may have the file later, or disk space may become available.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The maximum time that the request to install a baseline waits for retention.
const RETAIN_NOW_TIMEOUT: Duration = Duration::from_secs(15);

/// Files that no baseline refers to are removed at this age. It limits how long a bundle can wait for its rollout.
const UNREFERENCED_AGE_MAX: Duration = Duration::from_secs(3_600);

/// The disk space that retention leaves free, in bytes.
const RESERVED_FREE_BYTES: u64 = 4 * disk_space::NEARLY_FULL_BYTES;

/// The content hashes of baselines, each with the paths at which the content may be found.
type PathsByHash = BTreeMap<ContentHash, BTreeSet<AbsolutePath>>;

/// Retains the files and packages of the latest baselines. Never returns.
pub async fn retain_files(node: Node) {
    let mut retained: Option<Vec<Arc<SignedBaseline>>> = None;
    let mut has_failed = false;
    loop {
        node.idle.next_poll(POLL_INTERVAL).await;
        let Ok(state) = node.state() else { continue };
        let sets = retained_baselines(&state);
        let is_same = |retained: &Vec<Arc<SignedBaseline>>| {
            retained.len() == sets.len() && retained.iter().zip(&sets).all(|(old, new)| Arc::ptr_eq(old, new))
        };
        if sets.is_empty() || retained.as_ref().is_some_and(is_same) {
            continue;
        }
        let required = retained_contents(&sets);
        let filled = fill_store(&node, &required).await;
        let (here, baselines) =
            (node.clone(), sets.iter().filter_map(|signed| signed.baseline().ok()).collect::<Vec<_>>());
        // A baseline that cannot be decoded may need any file, so nothing is removed.
        let is_complete = baselines.len() == sets.len();
        // A repair needs only the files. The packages are used to correct the package databases.
        let packages = move || {
            dpkg::repack_installed(&here, &baselines);
            if is_complete {
                package_files::remove_others(here.dir.path(), &baselines);
                replaced_files::remove_others(here.dir.path(), &baselines);
            }
        };
        let _ = scheduling::run_at_normal_priority(packages).await;
        match filled {
            Ok(()) => {
                (retained, has_failed) = (Some(sets), false);
                if is_complete
                    && node.state().is_ok_and(|state| {
                        state.rollout.as_ref().is_none_or(model::stored::RolloutRecord::has_ended)
                    })
                {
                    remove_unreferenced(&node, required).await;
                }
            }
            Err(problem) => {
                if !std::mem::replace(&mut has_failed, true) {
                    node.log.raise(events::ComponentsNotKept { problem });
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Retains the files and packages of a newly installed baseline before the request returns, because afterwards they may
/// be damaged or replaced on all nodes. [`retain_files`] retries and reports any failure.
pub async fn retain_now(node: &Node, baseline: &Baseline) {
    let (here, baselines) = (node.clone(), [baseline.clone()]);
    let retain = async {
        let _ = fill_store(node, &paths_by_hash(&baselines)).await;
        let _ = scheduling::run_at_normal_priority(move || dpkg::repack_installed(&here, &baselines)).await;
    };
    let _ = tokio::time::timeout(RETAIN_NOW_TIMEOUT, retain).await;
}

/// Returns the baselines whose files are retained.
fn retained_baselines(state: &ClusterState) -> Vec<Arc<SignedBaseline>> {
    let target = state.rollout.as_ref().filter(|rollout| !rollout.has_ended());
    let target = target.and_then(|rollout| rollout.target.clone());
    state.baselines.iter().rev().take(2).cloned().chain(target).collect()
}

/// Returns the content hash and path of each regular file in a baseline.
pub(super) fn contents_of(baseline: &Baseline) -> impl Iterator<Item = (ContentHash, &AbsolutePath)> {
    baseline.components.iter().filter_map(|(path, component)| match &component.content {
        Content::Blake3(hash) => Some((*hash, path)),
        Content::Link(_) => None,
    })
}

fn retained_contents(sets: &[Arc<SignedBaseline>]) -> PathsByHash {
    let baselines: Vec<Baseline> = sets.iter().filter_map(|signed| signed.baseline().ok()).collect();
    paths_by_hash(&baselines)
}

fn paths_by_hash(baselines: &[Baseline]) -> PathsByHash {
    let mut required = PathsByHash::new();
    for baseline in baselines {
        for (hash, path) in contents_of(baseline) {
            required.entry(hash).or_default().insert(path.clone());
        }
    }
    required
}

/// Copies locally available contents into the store, and fetches the rest from other nodes.
async fn fill_store(node: &Node, required: &PathsByHash) -> Result<(), String> {
    let (here, all) = (node.clone(), required.clone());
    let missing = scheduling::run_at_normal_priority(move || copy_local_files(&here, &all)).await;
    let missing = missing.map_err(|error| error.to_string())??;
    let count = missing.len();
    let mut first = None;
    for (hash, path) in missing {
        if let Err(why) = fetch::fetch_content(node, hash).await {
            first.get_or_insert(format!("{path}: {why}"));
        }
    }
    match first {
        None => Ok(()),
        Some(first) if count == 1 => Err(first),
        Some(first) => Err(format!("{first} ({count} files were missing on this node)")),
    }
}

/// Copies locally available contents into the store, and returns the missing ones.
fn copy_local_files(node: &Node, required: &PathsByHash) -> Result<Vec<(ContentHash, AbsolutePath)>, String> {
    let store = open_store(node).map_err(|error| error.to_string())?;
    let mut missing = Vec::new();
    for (hash, paths) in required.iter().filter(|(hash, _)| !store.has(hash)) {
        if disk_space::free_bytes(node.dir.path()).is_some_and(|free| free < RESERVED_FREE_BYTES) {
            return Err(format!(
                "less than {} MiB of disk space is free in {}",
                RESERVED_FREE_BYTES >> 20,
                node.dir.path().display()
            ));
        }
        if !copy_from(&store, hash, paths) {
            missing.extend(paths.first().map(|path| (*hash, path.clone())));
        }
    }
    Ok(missing)
}

/// Copies a file from one of these paths into the store. Returns whether any path still had the expected content.
fn copy_from(store: &Store, hash: &ContentHash, paths: &BTreeSet<AbsolutePath>) -> bool {
    let is_here = |path: &AbsolutePath| {
        // The file may have changed since. In that case the next path is tried.
        file_store::open_content(path.as_path()).is_ok_and(|mut file| store.put(hash, &mut file).is_ok())
    };
    paths.iter().any(is_here)
}

/// Copies a file that another node requests into the store, if that has not happened yet. All nodes start to retain a
/// new baseline at the same time.
pub(super) fn copy_now(node: &Node, store: &Store, hash: &ContentHash) {
    if !store.has(hash)
        && let Ok(state) = node.state()
        && let Some(paths) = retained_contents(&retained_baselines(&state)).get(hash)
    {
        copy_from(store, hash, paths);
    }
}

async fn remove_unreferenced(node: &Node, required: PathsByHash) {
    let node = node.clone();
    let done = scheduling::run_at_normal_priority(move || {
        let mut required: BTreeSet<ContentHash> = required.into_keys().collect();
        required.extend(super::journal::retained_hashes(node.dir.path())?);
        required.extend(replaced_files::retained_hashes(node.dir.path())?);
        let removed = open_store(&node).and_then(|store| store.retain_only(&required, UNREFERENCED_AGE_MAX));
        removed.map_err(|error| error.to_string())
    });
    if let Ok(Err(error)) = done.await {
        tracing::warn!(%error, "could not remove unreferenced components from the file store");
    }
}
