//! The package files that this node keeps, for dpkg and rpm: those of validated packages, and those of bundles. The
//! modules `dpkg` and `rpm` install them.

use crate::Node;
use baselines::judge::Mend;
use model::AbsolutePath;
use model::stored::{Baseline, PackageScheme, PackageVersion};
use packages::Packages;
use packages::archive::of_file_name;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub(super) fn folder(data_dir: &Path) -> PathBuf {
    data_dir.join("packages")
}

/// The kept packages, each with its file.
pub(super) fn all(data_dir: &Path) -> BTreeMap<PackageVersion, PathBuf> {
    let entries = std::fs::read_dir(folder(data_dir)).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((of_file_name(entry.file_name().to_str()?)?, entry.path()))).collect()
}

/// The file of a package, if it is kept.
pub(super) fn file_of(data_dir: &Path, package: &PackageVersion) -> Option<PathBuf> {
    all(data_dir).remove(package)
}

/// The packages of a baseline's files.
pub(super) fn packages_of_baseline(baseline: &Baseline) -> BTreeSet<PackageVersion> {
    baseline.components.values().filter_map(|component| component.package.clone()).collect()
}

/// Removes the packages that belong to none of these baselines.
pub(super) fn remove_others(data_dir: &Path, baselines: &[Baseline]) {
    let wanted: BTreeSet<PackageVersion> = baselines.iter().flat_map(packages_of_baseline).collect();
    for (_, path) in all(data_dir).into_iter().filter(|(package, _)| !wanted.contains(package)) {
        let _ = std::fs::remove_file(path);
    }
}

/// The files to be repaired that belong to packages of one package manager, with their packages.
pub(super) fn packages_to_repair(
    mends: &BTreeMap<AbsolutePath, Mend>,
    scheme: PackageScheme,
) -> Vec<(&AbsolutePath, PackageVersion)> {
    let files = mends.iter().filter_map(|(path, mend)| Some((path, mend.put.as_ref()?.package.clone()?)));
    files.filter(|(_, package)| package.scheme == scheme).collect()
}

/// The packages of these files that will have to be installed again, and whose files are not kept.
pub(super) fn lacking(node: &Node, mends: &BTreeMap<AbsolutePath, Mend>) -> Vec<PackageVersion> {
    let wanted: BTreeSet<PackageVersion> =
        mends.values().filter_map(|mend| mend.put.as_ref()?.package.clone()).collect();
    let names: BTreeSet<&str> = wanted.iter().map(|package| package.name.as_str()).collect();
    let installed = match names.is_empty() {
        true => return Vec::new(),
        false => Packages::read(Path::new("/")).0.installed(&names),
    };
    let kept = all(node.dir.path());
    let is_lacking = |it: &PackageVersion| installed.get(&it.name) != Some(it) && !kept.contains_key(it);
    wanted.into_iter().filter(is_lacking).collect()
}
