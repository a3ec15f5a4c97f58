//! Replaces files on this node. All functions can block on disk I/O, so they run on a separate thread.

use super::{dpkg, journal, open_store, rpm};
use crate::Node;
use baselines::evaluation::FileRepair;
use file_store::{Access, EntryContent, PathState, Store};
use model::stored::{Component, Content};
use model::{AbsolutePath, RolloutId};
use packages::lock::DpkgLock;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, Stdio};

/// The possible paths of ldconfig(8), which rebuilds the dynamic loader's cache.
const LDCONFIG_PATHS: [&str; 2] = ["/sbin/ldconfig", "/usr/sbin/ldconfig"];

/// Installs the files of the baseline. Returns remarks for the administrator.
///
/// # Errors
/// A file could not be replaced. The files before it have been replaced, and it is safe to retry.
pub(super) fn repair_files(
    node: &Node,
    held: Option<&mut DpkgLock>,
    rollout: RolloutId,
    repairs: &BTreeMap<AbsolutePath, FileRepair>,
) -> Result<BTreeSet<String>, String> {
    let (store, dir) = (open_store(node).map_err(|error| error.to_string())?, node.dir.path());
    let mut journal = journal::load(dir, rollout)?;
    journal::record_files(dir, &mut journal, &store, repairs.keys())?;
    let mut remarks =
        held.map(|held| dpkg::install_validated(node, held, &mut journal, repairs)).unwrap_or_default();
    remarks.extend(rpm::install_validated(node, &store, &mut journal, repairs));
    let pieces = repairs.iter().map(|(path, change)| (path, to_file_state(change.replacement.as_ref())));
    place_files(&store, pieces)?;
    let removed = repairs.iter().filter(|(_, change)| change.replacement.is_none());
    remarks
        .extend(removed.filter_map(|(path, _)| Some(removal_remark(node, path, journal.files.get(path)?))));
    Ok(remarks)
}

fn removal_remark(node: &Node, path: &AbsolutePath, before: &model::stored::FileBefore) -> String {
    let retained = match &before.content {
        Some(Content::Blake3(hash)) => format!("; its content is stored as {hash}"),
        Some(Content::Link(target)) => format!("; it was a symbolic link to {target}"),
        None => String::new(),
    };
    format!(
        "{path} was removed on {} because it belongs to no package and shadowed a validated file{retained}",
        node.name()
    )
}

/// Restores the files that a rollout replaced. Returns remarks for the administrator.
///
/// # Errors
/// As [`repair_files`].
pub(super) fn restore_files(
    node: &Node,
    held: Option<&mut DpkgLock>,
    rollout: RolloutId,
) -> Result<BTreeSet<String>, String> {
    let store = open_store(node).map_err(|error| error.to_string())?;
    let journal = journal::load(node.dir.path(), rollout)?;
    let mut remarks = held.map(|held| dpkg::install_previous(node, held, &journal)).unwrap_or_default();
    remarks.extend(rpm::install_previous(node, &journal));
    place_files(&store, journal.files.iter().map(|(path, before)| (path, journal::to_file_state(before))))?;
    Ok(remarks)
}

/// Writes regular files first, then the links to them, and removes files last.
///
/// # Errors
/// As [`repair_files`].
pub(super) fn place_files<'p>(
    store: &Store,
    pieces: impl Iterator<Item = (&'p AbsolutePath, PathState)>,
) -> Result<(), String> {
    let mut pieces: Vec<(&AbsolutePath, PathState)> = pieces.collect();
    pieces.sort_by_key(|(_, piece)| match piece.content {
        EntryContent::File(_) => 0,
        EntryContent::Link(_) => 1,
        EntryContent::Absent => 2,
    });
    file_store::remove_temp_files(pieces.iter().map(|(path, _)| path.as_path()));
    for (path, piece) in &pieces {
        file_store::apply_path_state(path.as_path(), piece, store).map_err(|error| error.to_string())?;
    }
    match pieces.is_empty() {
        true => Ok(()),
        false => run_ldconfig(),
    }
}

fn to_file_state(component: Option<&Component>) -> PathState {
    let Some(component) = component else {
        return PathState { content: EntryContent::Absent, access: Access::default() };
    };
    let holds = match &component.content {
        Content::Blake3(hash) => EntryContent::File(*hash),
        Content::Link(target) => EntryContent::Link(target.clone()),
    };
    let Component { mode, uid, gid, .. } = *component;
    PathState { content: holds, access: Access { mode, uid, gid, attributes: BTreeMap::new() } }
}

/// Rebuilds the dynamic loader's cache of library locations.
fn run_ldconfig() -> Result<(), String> {
    let Some(program) = LDCONFIG_PATHS.iter().find(|path| Path::new(path).exists()) else { return Ok(()) };
    let mut command = Command::new(program);
    let output = command.stdin(Stdio::null()).stdout(Stdio::null()).output();
    let output = output.map_err(|error| format!("could not run {program}: {error}"))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(format!("{program} failed: {}", String::from_utf8_lossy(&output.stderr).trim())),
    }
}
