//! Replaces files on this node. All functions can block on disk I/O, so they run on a separate thread.

use super::{dpkg, journal, rpm, store};
use crate::Node;
use baselines::judge::Mend;
use file_store::{Access, Holds, Piece, Store};
use model::stored::{Component, Content};
use model::{AbsolutePath, RolloutId};
use packages::lock::Held;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, Stdio};

/// The possible paths of ldconfig(8), which rebuilds the dynamic loader's cache.
const LDCONFIG: [&str; 2] = ["/sbin/ldconfig", "/usr/sbin/ldconfig"];

/// Installs the files of the baseline. Returns remarks for the administrator.
///
/// # Errors
/// A file could not be replaced. The files before it have been replaced, and it is safe to retry.
pub(super) fn repair(
    node: &Node,
    held: Option<&mut Held>,
    rollout: RolloutId,
    repairs: &BTreeMap<AbsolutePath, Mend>,
) -> Result<BTreeSet<String>, String> {
    let (store, dir) = (store(node).map_err(|error| error.to_string())?, node.dir.path());
    let mut journal = journal::load(dir, rollout);
    journal::note(dir, &mut journal, &store, repairs.keys())?;
    let mut remarks =
        held.map(|held| dpkg::install_validated(node, held, &mut journal, repairs)).unwrap_or_default();
    remarks.extend(rpm::install_validated(node, &store, &mut journal, repairs));
    let pieces = repairs.iter().map(|(path, change)| (path, piece(change.put.as_ref())));
    put(&store, pieces)?;
    let removed = repairs.iter().filter(|(_, change)| change.put.is_none());
    remarks
        .extend(removed.filter_map(|(path, _)| Some(removal_remark(node, path, journal.files.get(path)?))));
    Ok(remarks)
}

fn removal_remark(node: &Node, path: &AbsolutePath, before: &model::stored::FileBefore) -> String {
    let kept = match &before.content {
        Some(Content::Blake3(hash)) => format!("; its content is stored as {hash}"),
        Some(Content::Link(target)) => format!("; it was a symbolic link to {target}"),
        None => String::new(),
    };
    format!(
        "{path} was removed on {} because it belongs to no package and shadowed a validated file{kept}",
        node.name()
    )
}

/// Restores the files that a rollout replaced. Returns remarks for the administrator.
///
/// # Errors
/// As [`repair_files`].
pub(super) fn put_back(
    node: &Node,
    held: Option<&mut Held>,
    rollout: RolloutId,
) -> Result<BTreeSet<String>, String> {
    let store = store(node).map_err(|error| error.to_string())?;
    let journal = journal::load(node.dir.path(), rollout);
    let mut remarks = held.map(|held| dpkg::install_former(node, held, &journal)).unwrap_or_default();
    remarks.extend(rpm::install_former(node, &journal));
    put(&store, journal.files.iter().map(|(path, before)| (path, journal::piece(before))))?;
    Ok(remarks)
}

/// Writes regular files first, then the links to them, and removes files last.
///
/// # Errors
/// As [`repair_files`].
pub(super) fn put<'p>(
    store: &Store,
    pieces: impl Iterator<Item = (&'p AbsolutePath, Piece)>,
) -> Result<(), String> {
    let mut pieces: Vec<(&AbsolutePath, Piece)> = pieces.collect();
    pieces.sort_by_key(|(_, piece)| match piece.holds {
        Holds::File(_) => 0,
        Holds::Link(_) => 1,
        Holds::Nothing => 2,
    });
    file_store::sweep(pieces.iter().map(|(path, _)| path.as_path()));
    for (path, piece) in &pieces {
        file_store::place(path.as_path(), piece, store).map_err(|error| error.to_string())?;
    }
    match pieces.is_empty() {
        true => Ok(()),
        false => renew_cache(),
    }
}

fn piece(component: Option<&Component>) -> Piece {
    let Some(component) = component else {
        return Piece { holds: Holds::Nothing, access: Access::default() };
    };
    let holds = match &component.content {
        Content::Blake3(hash) => Holds::File(*hash),
        Content::Link(target) => Holds::Link(target.clone()),
    };
    let Component { mode, uid, gid, .. } = *component;
    Piece { holds, access: Access { mode, uid, gid, attributes: BTreeMap::new() } }
}

/// Rebuilds the dynamic loader's cache of library locations.
fn renew_cache() -> Result<(), String> {
    let Some(program) = LDCONFIG.iter().find(|path| Path::new(path).exists()) else { return Ok(()) };
    let mut command = Command::new(program);
    let output = command.stdin(Stdio::null()).stdout(Stdio::null()).output();
    let output = output.map_err(|error| format!("could not run {program}: {error}"))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(format!("{program} failed: {}", String::from_utf8_lossy(&output.stderr).trim())),
    }
}
