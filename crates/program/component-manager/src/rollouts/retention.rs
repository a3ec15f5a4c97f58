//! Every node keeps the validated files: when something has broken on all of them, there is nobody left to ask.
//!
//! The files of the present baseline and of the one before it, and of a target that is being brought out. They are
//! copied while they are as validated, which is when a baseline is new; the request that installs one is answered when
//! the asked node has them.

use super::{dpkg, fetch, package_files, replaced_files, store};
use crate::Node;
use file_store::Store;
use model::stored::{Baseline, ClusterState, Content, SignedBaseline};
use model::{AbsolutePath, ContentHash};
use node_data::clock;
use node_data::disk_space;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

/// Between two looks at whether something else is to be kept.
const LOOK: Duration = Duration::from_millis(500);

/// After something could not be kept: a peer may have it later, or the disk has room again.
const AGAIN: Duration = Duration::from_secs(30);

/// So long the request that installs a baseline waits for that at most.
const NOW_MAX: Duration = Duration::from_secs(15);

/// Files that no baseline has are removed after this. So long a bundle may wait for its rollout.
const UNWANTED: Duration = Duration::from_secs(3_600);

/// So much of the disk is left to others.
const LEFT_FREE: u64 = 4 * disk_space::NEARLY_FULL;

/// The contents of baselines, and the paths at which each may be found.
type Contents = BTreeMap<ContentHash, BTreeSet<AbsolutePath>>;

/// Keeps the files and packages of the latest baselines, for ever.
pub async fn retain_files(node: Node) {
    let mut kept: Option<Vec<Arc<SignedBaseline>>> = None;
    let mut troubled = false;
    loop {
        clock::beat(LOOK).await;
        let sets = sets(&node.state());
        let is_same = |kept: &Vec<Arc<SignedBaseline>>| {
            kept.len() == sets.len() && kept.iter().zip(&sets).all(|(one, other)| Arc::ptr_eq(one, other))
        };
        if sets.is_empty() || kept.as_ref().is_some_and(is_same) {
            continue;
        }
        let wanted = contents(&sets);
        let filled = fill(&node, &wanted).await;
        let (here, baselines) =
            (node.clone(), sets.iter().filter_map(|it| it.baseline().ok()).collect::<Vec<_>>());
        // Files are what a repair needs; what package managers say of them is put right with these.
        let packages = move || {
            dpkg::repack_installed(&here, &baselines);
            package_files::remove_others(here.dir.path(), &baselines);
            replaced_files::remove_others(here.dir.path(), &baselines);
        };
        let _ = scheduling::run_ordinary(packages).await;
        match filled {
            Ok(()) => {
                (kept, troubled) = (Some(sets), false);
                if node.state().rollout.as_ref().is_none_or(model::stored::RolloutRecord::is_over) {
                    forget(&node, wanted).await;
                }
            }
            Err(problem) => {
                if !std::mem::replace(&mut troubled, true) {
                    node.log.raise(events::ComponentsNotKept { problem });
                }
                tokio::time::sleep(AGAIN).await;
            }
        }
    }
}

/// Keeps the files and packages of a baseline that was just installed, before that request is answered: from then on they
/// may break, or be replaced, on all nodes. What cannot be kept now is tried again by [`retain_files`], which reports it.
pub async fn retain_now(node: &Node, baseline: &Baseline) {
    let (here, baselines) = (node.clone(), [baseline.clone()]);
    let kept = async {
        let _ = fill(node, &with_places(&baselines)).await;
        let _ = scheduling::run_ordinary(move || dpkg::repack_installed(&here, &baselines)).await;
    };
    let _ = tokio::time::timeout(NOW_MAX, kept).await;
}

/// The baselines whose files are kept.
fn sets(state: &ClusterState) -> Vec<Arc<SignedBaseline>> {
    let target = state.rollout.as_ref().filter(|rollout| !rollout.is_over());
    let target = target.and_then(|rollout| rollout.target.clone());
    state.baselines.iter().rev().take(2).cloned().chain(target).collect()
}

/// The contents of a baseline's files.
pub(super) fn contents_of(baseline: &Baseline) -> impl Iterator<Item = (ContentHash, &AbsolutePath)> {
    baseline.components.iter().filter_map(|(path, component)| match &component.content {
        Content::Blake3(hash) => Some((*hash, path)),
        Content::Link(_) => None,
    })
}

fn contents(sets: &[Arc<SignedBaseline>]) -> Contents {
    let baselines: Vec<Baseline> = sets.iter().filter_map(|signed| signed.baseline().ok()).collect();
    with_places(&baselines)
}

fn with_places(baselines: &[Baseline]) -> Contents {
    let mut wanted = Contents::new();
    for baseline in baselines {
        for (hash, path) in contents_of(baseline) {
            wanted.entry(hash).or_default().insert(path.clone());
        }
    }
    wanted
}

/// Copies the contents that are here into the store, and fetches the rest from other nodes.
async fn fill(node: &Node, wanted: &Contents) -> Result<(), String> {
    let (here, all) = (node.clone(), wanted.clone());
    let missing = scheduling::run_ordinary(move || copy(&here, &all)).await;
    let missing = missing.map_err(|error| error.to_string())??;
    let count = missing.len();
    let mut first = None;
    for (hash, path) in missing {
        if let Err(why) = fetch::fetch(node, hash).await {
            first.get_or_insert(format!("{path}: {why}"));
        }
    }
    match first {
        None => Ok(()),
        Some(first) if count == 1 => Err(first),
        Some(first) => Err(format!("{first}; and others, {count} in all")),
    }
}

/// Copies the contents that are here into the store; returns those that are not here.
fn copy(node: &Node, wanted: &Contents) -> Result<Vec<(ContentHash, AbsolutePath)>, String> {
    let store = store(node).map_err(|error| error.to_string())?;
    let mut missing = Vec::new();
    for (hash, paths) in wanted.iter().filter(|(hash, _)| !store.has(hash)) {
        if disk_space::free_bytes(node.dir.path()).is_some_and(|free| free < LEFT_FREE) {
            return Err(format!(
                "less than {} MiB are free for {}",
                LEFT_FREE >> 20,
                node.dir.path().display()
            ));
        }
        if !copy_from(&store, hash, paths) {
            missing.extend(paths.first().map(|path| (*hash, path.clone())));
        }
    }
    Ok(missing)
}

/// Copies a content from one of these paths; whether one of them still had it.
fn copy_from(store: &Store, hash: &ContentHash, paths: &BTreeSet<AbsolutePath>) -> bool {
    let is_here = |path: &AbsolutePath| {
        // It may be another file by now, and is then looked for elsewhere.
        File::open(path.as_path()).is_ok_and(|mut file| store.put(hash, &mut file).is_ok())
    };
    paths.iter().any(is_here)
}

/// Copies a content that another node asks for, if it is here and was not copied yet: with a new baseline all nodes begin at once.
pub(super) fn copy_now(node: &Node, store: &Store, hash: &ContentHash) {
    if !store.has(hash)
        && let Some(paths) = contents(&sets(&node.state())).get(hash)
    {
        copy_from(store, hash, paths);
    }
}

async fn forget(node: &Node, wanted: Contents) {
    let node = node.clone();
    let done = scheduling::run_ordinary(move || {
        let mut wanted: BTreeSet<ContentHash> = wanted.into_keys().collect();
        wanted.extend(super::journal::contents(node.dir.path()));
        wanted.extend(replaced_files::contents(node.dir.path()));
        store(&node)?.retain_only(&wanted, UNWANTED)
    });
    if let Ok(Err(error)) = done.await {
        tracing::warn!(%error, "components that nobody wants any more stay");
    }
}
