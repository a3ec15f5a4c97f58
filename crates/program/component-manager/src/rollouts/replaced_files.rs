//! Retains the files of packages that rpm has replaced with another version.
//!
//! An installed dpkg package can be repacked into a file (`packages::repack`), but rpm has no equivalent. The files of
//! an rpm package are therefore recorded individually, in a separate journal next to the package files, for as long as
//! a baseline refers to that version. Their contents are in the file store.

use super::{journal, package_files};
use model::ContentHash;
use model::stored::{Baseline, PackageVersion, RolloutJournal, Versioned};
use packages::archive::file_name;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

fn journal_path(data_dir: &Path, package: &PackageVersion) -> PathBuf {
    package_files::package_dir(data_dir).join(file_name(package, "files")).with_extension("json")
}

/// Returns all package journals with their paths.
fn load_all(data_dir: &Path) -> Result<Vec<(PathBuf, RolloutJournal)>, String> {
    let paths =
        optional_fs::list_dir(package_files::package_dir(data_dir)).map_err(|error| error.to_string())?;
    let mut all = Vec::new();
    for path in paths.into_iter().filter(|path| path.extension().is_some_and(|ext| ext == "json")) {
        all.extend(journal::read_file(&path)?.map(|recorded| (path, recorded)));
    }
    Ok(all)
}

/// Saves the files of a package as the rollout journal recorded them.
pub(super) fn save_package_files(
    data_dir: &Path,
    package: &PackageVersion,
    recorded: RolloutJournal,
) -> Result<(), String> {
    let path = journal_path(data_dir, package);
    let packages = BTreeMap::from([(package.name.clone(), Some(package.clone()))]);
    let text = Versioned::encode(RolloutJournal { packages, ..recorded });
    file_store::write_atomic(&path, &text).map_err(|error| format!("{}: {error}", path.display()))
}

/// Loads the journal of a package, if it exists.
pub(super) fn load_package(
    data_dir: &Path,
    package: &PackageVersion,
) -> Result<Option<RolloutJournal>, String> {
    journal::read_file(&journal_path(data_dir, package))
}

/// Loads the journals of all versions of a package.
pub(super) fn all_versions(
    data_dir: &Path,
    name: &str,
) -> Result<impl Iterator<Item = RolloutJournal>, String> {
    let all = load_all(data_dir)?.into_iter().map(|(_, recorded)| recorded);
    Ok(all.filter(move |recorded| recorded.packages.contains_key(name)))
}

/// Returns the content hashes that the file store must retain for the package journals.
pub(super) fn retained_hashes(data_dir: &Path) -> Result<Vec<ContentHash>, String> {
    Ok(load_all(data_dir)?.into_iter().flat_map(|(_, recorded)| journal::content_hashes(recorded)).collect())
}

/// Removes the journals of packages that belong to none of these baselines.
pub(super) fn remove_others(data_dir: &Path, baselines: &[Baseline]) {
    let required: BTreeSet<PackageVersion> =
        baselines.iter().flat_map(package_files::packages_of_baseline).collect();
    for (path, recorded) in load_all(data_dir).unwrap_or_default() {
        if !recorded.packages.values().flatten().any(|package| required.contains(package)) {
            let _ = std::fs::remove_file(path);
        }
    }
}
