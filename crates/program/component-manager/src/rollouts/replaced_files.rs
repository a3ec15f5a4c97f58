//! The files of packages that rpm has replaced by another version.
//!
//! An installed package of dpkg is packed into a file again (crate `packages`, `repack`); rpm has nothing like it. So the
//! files of a package are kept one by one, in a journal of their own beside the package files, as long as a baseline knows that
//! version. The contents are in the store.

use super::{journal, package_files};
use model::ContentHash;
use model::stored::{Baseline, PackageVersion, RolloutJournal, Versioned};
use packages::archive::file_name;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

fn path(data_dir: &Path, package: &PackageVersion) -> PathBuf {
    package_files::folder(data_dir).join(file_name(package, "files")).with_extension("json")
}

/// All journals of packages, with their paths.
fn all(data_dir: &Path) -> impl Iterator<Item = (PathBuf, RolloutJournal)> {
    let entries = std::fs::read_dir(package_files::folder(data_dir)).into_iter().flatten().flatten();
    let paths =
        entries.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|it| it == "json"));
    paths.filter_map(|path| Some((path.clone(), Versioned::decode(&std::fs::read(path).ok()?).ok()?)))
}

/// Keeps the files of a package, as the journal of a rollout has noted them.
///
/// # Errors
/// It cannot be written, in words.
pub(super) fn save_package_files(
    data_dir: &Path,
    package: &PackageVersion,
    noted: RolloutJournal,
) -> Result<(), String> {
    let path = path(data_dir, package);
    let packages = BTreeMap::from([(package.name.clone(), Some(package.clone()))]);
    let text = Versioned::encode(RolloutJournal { packages, ..noted });
    file_store::write_whole(&path, &text).map_err(|error| format!("{}: {error}", path.display()))
}

/// The files of a package, if they are kept.
pub(super) fn of_package(data_dir: &Path, package: &PackageVersion) -> Option<RolloutJournal> {
    Versioned::decode(&std::fs::read(path(data_dir, package)).ok()?).ok()
}

/// The kept files of a package, of all its versions.
pub(super) fn all_versions(data_dir: &Path, name: &str) -> impl Iterator<Item = RolloutJournal> {
    all(data_dir).map(|(_, noted)| noted).filter(move |noted| noted.packages.contains_key(name))
}

/// The contents that have to stay in the store for them.
pub(super) fn contents(data_dir: &Path) -> Vec<ContentHash> {
    all(data_dir).flat_map(|(_, noted)| journal::contents_of(noted)).collect()
}

/// Removes the journals of packages that belong to none of these baselines.
pub(super) fn remove_others(data_dir: &Path, baselines: &[Baseline]) {
    let wanted: BTreeSet<PackageVersion> =
        baselines.iter().flat_map(package_files::packages_of_baseline).collect();
    for (path, noted) in all(data_dir) {
        if !noted.packages.values().flatten().any(|package| wanted.contains(package)) {
            let _ = std::fs::remove_file(path);
        }
    }
}
