//! Putting files in place on this node. All of it may wait for a disk, so it has a thread of its own.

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

/// Where the loader's cache is made (ldconfig(8)).
const LDCONFIG: [&str; 2] = ["/sbin/ldconfig", "/usr/sbin/ldconfig"];

/// Puts the files of the baseline in place; returns remarks for people.
///
/// # Errors
/// A file that could not be replaced, and why. Those before it are in place; beginning again does no harm.
pub(super) fn repair(
    node: &Node,
    held: Option<&mut Held>,
    rollout: RolloutId,
    mends: &BTreeMap<AbsolutePath, Mend>,
) -> Result<BTreeSet<String>, String> {
    let (store, dir) = (store(node).map_err(|error| error.to_string())?, node.dir.path());
    let mut journal = journal::load(dir, rollout);
    journal::note(dir, &mut journal, &store, mends.keys())?;
    let mut remarks =
        held.map(|held| dpkg::install_validated(node, held, &mut journal, mends)).unwrap_or_default();
    remarks.extend(rpm::install_validated(node, &store, &mut journal, mends));
    let pieces = mends.iter().map(|(path, mend)| (path, piece(mend.put.as_ref())));
    put(&store, pieces)?;
    let removed = mends.iter().filter(|(_, mend)| mend.put.is_none());
    remarks
        .extend(removed.filter_map(|(path, _)| Some(removal_remark(node, path, journal.files.get(path)?))));
    Ok(remarks)
}

fn removal_remark(node: &Node, path: &AbsolutePath, before: &model::stored::FileBefore) -> String {
    let kept = match &before.content {
        Some(Content::Blake3(hash)) => format!("; what it held is kept as {hash}"),
        Some(Content::Link(target)) => format!(", a link to {target}"),
        None => String::new(),
    };
    format!(
        "{path} was removed on {}: it belongs to no package, and stood in a validated file's way{kept}",
        node.name()
    )
}

/// Puts the files back that a rollout has replaced; returns remarks for people.
///
/// # Errors
/// As [`repair`].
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

/// Files first, then the links to them, and last what goes.
///
/// # Errors
/// As [`repair`].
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

/// The loader's cache says where libraries are.
fn renew_cache() -> Result<(), String> {
    let Some(program) = LDCONFIG.iter().find(|path| Path::new(path).exists()) else { return Ok(()) };
    let mut command = Command::new(program);
    let made = command.stdin(Stdio::null()).stdout(Stdio::null()).output();
    let made = made.map_err(|error| format!("{program} cannot be run: {error}"))?;
    match made.status.success() {
        true => Ok(()),
        false => Err(format!("{program} failed: {}", String::from_utf8_lossy(&made.stderr).trim())),
    }
}
