//! File metadata beyond the contents: the owning package, and the symbols that a library defines. Also detects whether
//! a package manager is running.

use baselines::inventory::{FoundFile, PathContent};
use inventory::ScannedState;
use model::stored::{Component, Content, PackageVersion};
use model::{AbsolutePath, Timestamp};
use packages::{FileOwner, Packages};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

/// A process that holds one of these locks is modifying the corresponding package database (dpkg(1), rpm(8)).
const PACKAGE_LOCK_PATHS: [&str; 3] =
    ["/var/lib/dpkg/lock", "/var/lib/rpm/.rpm.lock", "/usr/lib/sysimage/rpm/.rpm.lock"];

/// The delay before an unreadable package database is read again.
const READ_RETRY_DELAY: Duration = Duration::from_secs(10);

/// How long a running installation excuses the changes that it makes. The limit covers an installer that waits
/// indefinitely at a prompt.
const INSTALLATION_GRACE_PERIOD: Duration = Duration::from_secs(300);

/// A cache of the package databases, reloaded when they change.
pub(super) struct PackageCache {
    packages: Packages,
    owners: BTreeMap<PathBuf, Option<FileOwner>>,
    /// Files that have changed since they were last verified against their packages.
    changed: BTreeSet<PathBuf>,
    installing_since: Option<Instant>,
    read_at: Instant,
    /// Error messages for databases that cannot be read.
    pub(super) errors: Vec<String>,
}

impl PackageCache {
    pub(super) fn read() -> Self {
        let (packages, problems) = Packages::read(Path::new("/"));
        let troubles = problems.iter().map(ToString::to_string).collect();
        Self {
            packages,
            owners: BTreeMap::new(),
            changed: BTreeSet::new(),
            installing_since: None,
            read_at: Instant::now(),
            errors: troubles,
        }
    }

    /// Reloads the databases if they have changed or a retry is due. Returns whether they were reloaded.
    pub(super) fn refresh(&mut self, installing: bool) -> bool {
        // An unreadable database can be repaired without changing the stamp, so it is retried periodically.
        let is_due = !self.errors.is_empty() && !installing && self.read_at.elapsed() > READ_RETRY_DELAY;
        if !self.has_changed() && !is_due {
            return false;
        }
        *self = Self { installing_since: self.installing_since, ..Self::read() };
        true
    }

    /// Whether the databases have changed since they were read.
    pub(super) fn has_changed(&self) -> bool {
        self.packages.stamp() != self.packages.current_stamp()
    }

    /// Whether a package manager is running, and has been for less than `INSTALLATION_GRACE_PERIOD`.
    pub(super) fn is_installing(&mut self) -> bool {
        let is_locked = PACKAGE_LOCK_PATHS.iter().any(|path| packages::lock::is_locked(Path::new(path)));
        if !is_locked && packages::lock::find_zypp_holder(Path::new("/")).is_none() {
            self.installing_since = None;
            return false;
        }
        self.installing_since.get_or_insert_with(Instant::now).elapsed() < INSTALLATION_GRACE_PERIOD
    }

    /// Looks up the owning packages of these files in one batch, because each query scans a whole database.
    pub(super) fn look_up_owners<'p>(&mut self, paths: impl IntoIterator<Item = &'p Path>) {
        let (known, new): (Vec<&Path>, Vec<&Path>) =
            paths.into_iter().partition(|path| self.owners.contains_key(*path));
        for path in known.into_iter().filter(|path| self.changed.remove(*path)) {
            if let Some(Some(known)) = self.owners.get_mut(path) {
                known.as_packaged = self.packages.matches_checksum(path, &known.package);
            }
        }
        let new: BTreeSet<PathBuf> = new.into_iter().map(Path::to_owned).collect();
        if new.is_empty() {
            return;
        }
        match self.packages.file_owners(&new) {
            Ok(mut known) => {
                for path in new {
                    let owner = known.remove(&path);
                    self.owners.insert(path, owner);
                }
            }
            Err(error) => {
                let error = error.to_string();
                if !self.errors.contains(&error) {
                    self.errors.push(error);
                }
            }
        }
    }

    /// Marks a file as changed, so that it is verified against its package again. Its owning package changes only
    /// when the databases do.
    pub(super) fn mark_changed(&mut self, path: &Path) {
        self.changed.insert(path.to_owned());
    }

    /// Returns a file with its package and symbols. If the content matches `validated`, both are copied from there.
    pub(super) fn describe_file(
        &self,
        path: &AbsolutePath,
        raw: &ScannedState,
        validated: Option<&Component>,
    ) -> PathContent {
        let (content, mode, uid, gid) = match raw {
            ScannedState::Missing => return PathContent::Missing,
            ScannedState::Unreadable(why) => return PathContent::Unreadable(why.clone()),
            ScannedState::Present { content, mode, uid, gid } => (content.clone(), *mode, *uid, *gid),
        };
        if let Some(validated) = validated.filter(|validated| validated.content == content) {
            let component = Component { mode, uid, gid, ..validated.clone() };
            return PathContent::Present(Box::new(FoundFile { component, as_packaged: None }));
        }
        let known = self.owners.get(path.as_path()).cloned().flatten();
        let as_packaged = known.as_ref().and_then(|known| known.as_packaged);
        let package = known.map(|known| known.package);
        let (defines, symbols) = match &content {
            Content::Blake3(_) => library_symbols(path.as_path()),
            Content::Link(_) => (Vec::new(), None),
        };
        let component = Component { content, mode, uid, gid, package, defines, symbols };
        PathContent::Present(Box::new(FoundFile { component, as_packaged }))
    }

    /// Returns the installed versions of these packages.
    pub(super) fn installed_versions(&self, names: &BTreeSet<&str>) -> BTreeMap<String, PackageVersion> {
        self.packages.installed(names)
    }

    /// Returns the installed successors of those of these packages that were renamed.
    pub(super) fn renamed_packages(&self, names: &BTreeSet<&str>) -> BTreeMap<String, PackageVersion> {
        self.packages.renamed(names)
    }

    /// Returns the time at which each of these packages was last unpacked.
    pub(super) fn unpack_times(&self, names: &BTreeSet<&str>) -> BTreeMap<String, Timestamp> {
        let changed = self.packages.change_times(names).into_iter();
        let at = |time: std::time::SystemTime| {
            let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
            Timestamp::from_unix_ms(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
        };
        changed.map(|(name, time)| (name, at(time))).collect()
    }
}

/// Returns the symbols that a library defines; empty for other files.
fn library_symbols(path: &Path) -> (Vec<String>, Option<model::stored::SymbolSet>) {
    elf::Image::read(path).map(|image| baselines::symbols::defined_symbols(&image)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn executable_has_no_library_symbols() {
        assert_eq!(library_symbols(Path::new("/proc/self/exe")), (Vec::new(), None));
        let libc = elf::Search::of_this_machine().first("libc.so.6").unwrap();
        assert!(library_symbols(&libc).1.is_some(), "a library can also be executable");
    }
}
