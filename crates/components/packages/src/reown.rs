//! Restores the ownership, in dpkg's database, of files that another package has taken over.
//!
//! A package with `Replaces:` in its control file takes over a file: dpkg removes the path from the original package's
//! list. Even reinstalling the original package then silently skips that file. The lists are therefore corrected
//! first, to the state that dpkg would write for a takeover in the opposite direction.
//!
//! Diversions are reported but not changed, because the reason for a diversion (`dpkg-divert`) is not recorded.

use crate::DatabaseError;
use crate::dpkg::{Dpkg, Package};
use crate::lock::DpkgLock;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// An error in restoring file ownership. Each list is then either unchanged or already correct, so the operation can
/// be retried.
#[derive(Debug, thiserror::Error)]
pub enum ReownError {
    /// The database cannot be read.
    #[error(transparent)]
    Database(#[from] DatabaseError),
    /// The intended owner is not installed.
    #[error("cannot assign {} to package {name}, which is not installed; install the package first", path.display())]
    NotInstalled {
        /// Path of the file.
        path: PathBuf,
        /// Name of the package.
        name: String,
    },
    /// The lock is no longer held: another program locked the database after dpkg had run.
    #[error("the lock on the dpkg database was lost; acquire the lock again")]
    NotLocked,
    /// A list cannot be written.
    #[error("cannot write {}: {source}", path.display())]
    Unwritable {
        /// Path of the file.
        path: PathBuf,
        /// The operating system error.
        source: io::Error,
    },
}

/// A dpkg diversion: a packaged file is installed at another path so that a different file can take its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diversion {
    /// The original path.
    pub path: PathBuf,
    /// The path to which the file is diverted.
    pub to: PathBuf,
    /// The diverting package; `None` for a local diversion made by an administrator.
    pub by: Option<String>,
}

/// Returns the diversions of `paths` on the system at `root`. Some always exist: `dash` diverts `/bin/sh`.
pub fn diversions(root: &Path, paths: &BTreeSet<PathBuf>) -> Result<Vec<Diversion>, DatabaseError> {
    let Some(dpkg) = Dpkg::read(root)? else { return Ok(Vec::new()) };
    let of_path = |path: &PathBuf| -> Vec<Diversion> {
        let own = |(to, by): (&str, Option<&str>)| (PathBuf::from(to), by.map(str::to_owned));
        dpkg.diversions_of(path).map(own).map(|(to, by)| Diversion { path: path.clone(), to, by }).collect()
    };
    Ok(paths.iter().flat_map(of_path).collect())
}

/// Makes the given package (`NAME` or `NAME:ARCHITECTURE`) the only owner of each file. Returns the other packages
/// that owned each file; the result is empty if there were none.
///
/// Fails if the lock was lost, a package is not installed, or the database cannot be read or written.
pub fn reown(
    lock: &DpkgLock,
    files: &BTreeMap<PathBuf, String>,
) -> Result<BTreeMap<PathBuf, Vec<String>>, ReownError> {
    if !lock.holds_database() {
        return Err(ReownError::NotLocked);
    }
    let Some(dpkg) = Dpkg::read(lock.root())? else { return Ok(BTreeMap::new()) };
    let owners = dpkg.owners(&files.keys().cloned().collect())?;
    let (mut add, mut remove, mut others) = (Changes::new(), Changes::new(), BTreeMap::new());
    for (path, name) in files {
        let not_installed = || ReownError::NotInstalled { path: path.clone(), name: name.clone() };
        let to = dpkg.find_by_name(name).next().ok_or_else(not_installed)?;
        // Several architectures of a package share files.
        let (own, foreign): (Vec<&Package>, Vec<_>) =
            owners.get(path).into_iter().flatten().partition(|owner| owner.name == to.name);
        let resolved = dpkg.resolve_root_links(&path.to_string_lossy());
        if own.is_empty() {
            add.entry(to).or_default().insert(resolved.clone());
        }
        for owner in &foreign {
            remove.entry(owner).or_default().insert(resolved.clone());
            others.entry(path.clone()).or_insert_with(Vec::new).push(owner.name.clone());
        }
    }
    // Add before removing: after a power failure in between, a file has two owners instead of none, and the next
    // run detects that.
    for (package, paths) in &add {
        add_to_list(&dpkg, package, paths)?;
    }
    for (package, paths) in &remove {
        remove_from_lists(&dpkg, package, paths)?;
    }
    Ok(others)
}

/// Adds paths to the list of a package's files.
fn add_to_list(dpkg: &Dpkg, package: &Package, paths: &BTreeSet<String>) -> Result<(), ReownError> {
    let checksums = read_lines(&dpkg.info_path(package, "md5sums"))?;
    let mut list = read_lines(&dpkg.info_path(package, "list"))?;
    for path in paths {
        // Use the package's own form of the path, which may go through a root symlink.
        let listed = checksums.iter().filter_map(|line| md5sums_path(line));
        let listed = listed.into_iter().find(|listed| dpkg.actual_path(listed, package) == *path);
        list.push(listed.unwrap_or_else(|| path.clone()));
    }
    replace_file(&dpkg.info_path(package, "list"), &list)
}

/// Removes paths from the list of a package's files, and from their checksums.
fn remove_from_lists(dpkg: &Dpkg, package: &Package, paths: &BTreeSet<String>) -> Result<(), ReownError> {
    let is_retained = |listed: &str| !paths.contains(&dpkg.actual_path(listed, package));
    let (sums, list) = (dpkg.info_path(package, "md5sums"), dpkg.info_path(package, "list"));
    let mut checksums = read_lines(&sums)?;
    let before = checksums.len();
    checksums.retain(|line| md5sums_path(line).is_none_or(|listed| is_retained(&listed)));
    if checksums.len() < before {
        replace_file(&sums, &checksums)?;
    }
    let mut listed = read_lines(&list)?;
    listed.retain(|line| is_retained(line));
    replace_file(&list, &listed)
}

/// The paths to add to or remove from each package.
type Changes<'a> = BTreeMap<&'a Package, BTreeSet<String>>;

/// Extracts the path from a line of `md5sums`, in the absolute form used by file lists.
fn md5sums_path(line: &str) -> Option<String> {
    line.split_once("  ").map(|(_, path)| format!("/{path}"))
}

/// Reads the lines of a file. A missing file counts as empty, because not every package has checksums.
fn read_lines(path: &Path) -> Result<Vec<String>, ReownError> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(text.lines().map(str::to_owned).collect()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(source) => Err(DatabaseError::Unreadable { path: path.to_owned(), source }.into()),
    }
}

/// Atomically replaces a dpkg database file, world-readable like all of them. Preserves the modification time, which
/// records when the package was unpacked.
fn replace_file(path: &Path, lines: &[String]) -> Result<(), ReownError> {
    let unwritable = |source| ReownError::Unwritable { path: path.to_owned(), source };
    // dpkg uses the same suffix for temporary files and ignores leftovers.
    let temp_path = PathBuf::from(format!("{}-new", path.display()));
    let written = || {
        let time = path.metadata()?.modified()?;
        let text: String = lines.iter().flat_map(|line| [line, "\n"]).collect();
        let mut file = File::create(&temp_path)?;
        file.write_all(text.as_bytes())?;
        file.set_permissions(Permissions::from_mode(0o644))?;
        file.set_modified(time)?;
        file.sync_all()?;
        std::fs::rename(&temp_path, path)?;
        path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
    };
    written().map_err(unwritable)
}
