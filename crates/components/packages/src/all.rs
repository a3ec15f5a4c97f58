//! A single query interface over all package managers on this machine.

use crate::DatabaseError;
use crate::dpkg::{ChangeStamp, Dpkg};
use crate::rpm::Rpm;
use model::stored::{PackageScheme, PackageVersion};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// A snapshot of a machine's package databases.
#[derive(Debug, Default)]
pub struct Packages {
    dpkg: Option<Dpkg>,
    rpm: Option<Rpm>,
}

/// The package that a file belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileOwner {
    /// The owning package. If several packages own the file, this is the last by name; the others are not reported.
    pub package: PackageVersion,
    /// Whether the file matches the package's checksum; `None` if no checksum is recorded.
    pub as_packaged: Option<bool>,
}

/// Returns whether the system at `root` has a package database of this scheme, even a damaged one.
pub fn has_database(root: &Path, scheme: PackageScheme) -> bool {
    match scheme {
        PackageScheme::Dpkg => optional_fs::may_exist(root.join("var/lib/dpkg/status")),
        PackageScheme::Rpm => Rpm::find(root).is_some(),
    }
}

/// Returns the scheme of the system's own package manager: rpm if it has only an rpm database, and otherwise dpkg.
pub fn native_scheme(root: &Path) -> PackageScheme {
    let is_rpm = has_database(root, PackageScheme::Rpm) && !has_database(root, PackageScheme::Dpkg);
    if is_rpm { PackageScheme::Rpm } else { PackageScheme::Dpkg }
}

impl Packages {
    /// Reads the databases that exist, and returns an error for each one that cannot be read.
    pub fn read(root: &Path) -> (Self, Vec<DatabaseError>) {
        let mut problems = Vec::new();
        let dpkg = Dpkg::read(root).unwrap_or_else(|problem| {
            problems.push(problem);
            None
        });
        (Self { dpkg, rpm: Rpm::find(root) }, problems)
    }

    /// Returns the change stamp of this snapshot. If it differs from [`Self::current_stamp`], read the databases again.
    pub fn stamp(&self) -> (Option<ChangeStamp>, Option<SystemTime>) {
        (self.dpkg.as_ref().map(|dpkg| dpkg.stamp().clone()), self.rpm.as_ref().and_then(Rpm::stamp))
    }

    /// Returns the current change stamp of the databases on disk.
    pub fn current_stamp(&self) -> (Option<ChangeStamp>, Option<SystemTime>) {
        (self.dpkg.as_ref().map(Dpkg::current_stamp), self.rpm.as_ref().and_then(Rpm::current_stamp))
    }

    /// Returns the owning package of each path. Unowned paths are omitted.
    ///
    /// Fails if any database cannot be read; results from the other databases are then discarded.
    pub fn file_owners(
        &self,
        paths: &BTreeSet<PathBuf>,
    ) -> Result<BTreeMap<PathBuf, FileOwner>, DatabaseError> {
        let mut known = BTreeMap::new();
        if let Some(dpkg) = &self.dpkg {
            for (path, packages) in dpkg.owners(paths)? {
                let Some(package) = packages.last() else { continue };
                let as_packaged = dpkg.matches_checksum(&path, package);
                let (name, version) = (package.name.clone(), package.version.clone());
                let package = PackageVersion { name, version, scheme: PackageScheme::Dpkg };
                known.insert(path, FileOwner { package, as_packaged });
            }
        }
        if let Some(rpm) = &self.rpm {
            let rest = paths.iter().filter(|path| !known.contains_key(*path)).cloned().collect();
            for (path, package) in rpm.owners(&rest)? {
                known.insert(path, FileOwner { package, as_packaged: None });
            }
        }
        Ok(known)
    }

    /// Returns whether a file of `package` matches its recorded checksum; `None` if no checksum is recorded.
    pub fn matches_checksum(&self, path: &Path, package: &PackageVersion) -> Option<bool> {
        let dpkg = self.dpkg.as_ref().filter(|_| package.scheme == PackageScheme::Dpkg)?;
        let is_same_version = |candidate: &&crate::dpkg::Package| {
            candidate.name == package.name && candidate.version == package.version
        };
        dpkg.matches_checksum(path, dpkg.packages().iter().find(is_same_version)?)
    }

    /// Returns the installed version of each named package that is installed.
    pub fn installed(&self, names: &BTreeSet<&str>) -> BTreeMap<String, PackageVersion> {
        let of_dpkg =
            self.dpkg.iter().flat_map(Dpkg::packages).filter(|package| names.contains(package.name.as_str()));
        let mut installed: BTreeMap<String, PackageVersion> = of_dpkg
            .map(|package| {
                let (name, version) = (package.name.clone(), package.version.clone());
                (name.clone(), PackageVersion { name, version, scheme: PackageScheme::Dpkg })
            })
            .collect();
        if let Some(rpm) = &self.rpm {
            for (name, version) in rpm.installed(names) {
                installed.entry(name).or_insert(version);
            }
        }
        installed
    }

    /// Returns the installed dpkg package that has succeeded each of these names, if there is one.
    pub fn renamed(&self, names: &BTreeSet<&str>) -> BTreeMap<String, PackageVersion> {
        let mut renamed = BTreeMap::new();
        for package in self.dpkg.iter().flat_map(Dpkg::packages) {
            for former in package.former_names.iter().filter(|name| names.contains(name.as_str())) {
                let (name, version) = (package.name.clone(), package.version.clone());
                renamed.insert(former.clone(), PackageVersion { name, version, scheme: PackageScheme::Dpkg });
            }
        }
        renamed
    }

    /// Returns the time at which each named dpkg package was last installed or changed.
    pub fn change_times(&self, names: &BTreeSet<&str>) -> BTreeMap<String, SystemTime> {
        let Some(dpkg) = &self.dpkg else { return BTreeMap::new() };
        let selected = dpkg.packages().iter().filter(|package| names.contains(package.name.as_str()));
        selected.filter_map(|package| Some((package.name.clone(), dpkg.unpack_time(package)?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_database_is_not_a_missing_one() {
        let root = tempfile::tempdir().unwrap();
        let status = root.path().join("var/lib/dpkg/status");
        std::fs::create_dir_all(status.parent().unwrap()).unwrap();
        std::os::unix::fs::symlink(&status, &status).unwrap();
        assert!(has_database(root.path(), PackageScheme::Dpkg));
        assert_eq!(Packages::read(root.path()).1.len(), 1);
    }
}
