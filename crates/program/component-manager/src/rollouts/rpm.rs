//! Updates the rpm database to match replaced files, where possible.
//!
//! rpm cannot repack an installed package. An earlier version can therefore be reinstalled only if a node has retained
//! its package file from a bundle. Otherwise the administrator is given the command to run. The files are restored in
//! either case, including those that no resource depends on: before rpm replaces a package, its files are recorded for
//! this rollout (`journal`) and for later ones (`replaced_files`).
//!
//! As a result, rpm may list the correct version of a package whose files were rolled back without rpm. A retained
//! package is therefore reinstalled whenever one of its files needs repair.
//!
//! rpm takes its own lock.

use super::{journal, package_files, repair, replaced_files};
use crate::Node;
use baselines::evaluation::FileRepair;
use file_store::{Access, EntryContent, PathState, Store};
use model::AbsolutePath;
use model::stored::{FileBefore, PackageScheme, PackageVersion, RolloutJournal};
use packages::archive::Archive;
use packages::rpm::Rpm;
use packages::{Packages, RootLinks};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The timeout of rpm, including the wait for another rpm process. It is long because package scripts restart services.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(300);

/// A required package version, the version that rpm lists, and the retained package file, if there is one.
struct RequiredPackage {
    package: PackageVersion,
    installed: Option<PackageVersion>,
    file: Option<PathBuf>,
}

impl RequiredPackage {
    fn is_installed(&self) -> bool {
        self.installed.as_ref() == Some(&self.package)
    }
}

/// Installs the validated versions with rpm. Returns a message for each failure.
pub(super) fn install_validated(
    node: &Node,
    store: &Store,
    journal: &mut RolloutJournal,
    repairs: &BTreeMap<AbsolutePath, FileRepair>,
) -> BTreeSet<String> {
    let packages = package_files::packages_to_repair(repairs, PackageScheme::Rpm)
        .into_iter()
        .map(|(_, package)| package);
    let packages: BTreeSet<PackageVersion> = packages.collect();
    if packages.is_empty() {
        return BTreeSet::new();
    }
    let Some(rpm) = Rpm::find(Path::new("/")) else {
        return BTreeSet::from([format!(
            "{} has no rpm database in which to register the packages, but their files are correct",
            node.name()
        )]);
    };
    let mut required = match resolve_packages(node, &rpm, packages) {
        Ok(required) => required,
        Err(why) => return not_run_remark(node, &why),
    };
    required.retain(|entry| !entry.is_installed() || entry.file.is_some());
    match required.iter().try_for_each(|entry| prepare_package(node.dir.path(), &rpm, store, journal, entry))
    {
        Ok(()) => install_retained(node, &rpm, &required),
        Err(why) => not_run_remark(node, &why),
    }
}

fn not_run_remark(node: &Node, why: &str) -> BTreeSet<String> {
    BTreeSet::from([format!("rpm was not run on {}: {why}", node.name())])
}

/// Reinstalls the versions from before the rollout with rpm, if their package files are retained.
pub(super) fn install_previous(node: &Node, journal: &RolloutJournal) -> BTreeSet<String> {
    let before = journal.packages.values().flatten().filter(|package| package.scheme == PackageScheme::Rpm);
    let before: BTreeSet<PackageVersion> = before.cloned().collect();
    let Some(rpm) = Rpm::find(Path::new("/")).filter(|_| !before.is_empty()) else { return BTreeSet::new() };
    let mut required = match resolve_packages(node, &rpm, before) {
        Ok(required) => required,
        Err(why) => return not_run_remark(node, &why),
    };
    required.retain(|entry| !entry.is_installed());
    install_retained(node, &rpm, &required)
}

fn resolve_packages(
    node: &Node,
    rpm: &Rpm,
    packages: BTreeSet<PackageVersion>,
) -> Result<Vec<RequiredPackage>, String> {
    let all = rpm.installed_versions(&packages.iter().map(|package| package.name.as_str()).collect());
    let all = all.map_err(|error| error.to_string())?;
    let mut retained = package_files::retained_packages(node.dir.path());
    let resolve = |package: PackageVersion| {
        let file = retained.remove(&package);
        let versions: Vec<&PackageVersion> =
            all.iter().filter(|version| version.name == package.name).collect();
        // Kernels are installed side by side and do not replace each other.
        let is_kernel = versions.len() > 1 || file.as_ref().is_some_and(|file| rpm.is_side_by_side(file));
        let replaced = versions.last().filter(|_| !is_kernel);
        let installed = versions
            .iter()
            .find(|version| ***version == package)
            .or(replaced)
            .map(|version| (**version).clone());
        RequiredPackage { package, installed, file }
    };
    Ok(packages.into_iter().map(resolve).collect())
}

/// Journals the files that will be replaced. Directly restores the files that no retained package file provides.
fn prepare_package(
    data_dir: &Path,
    rpm: &Rpm,
    store: &Store,
    journal: &mut RolloutJournal,
    required: &RequiredPackage,
) -> Result<(), String> {
    let RequiredPackage { package, installed, file } = required;
    journal.packages.entry(package.name.clone()).or_insert(installed.clone());
    // A package that was not installed before remains installed after a rollback.
    let Some(installed) = installed else { return journal::write(data_dir, journal) };
    if let Some(file) = file {
        let replaced = affected_files(rpm, &package.name, file)?;
        journal::record_files(data_dir, journal, store, &replaced)?;
        if required.is_installed() {
            let left = leftover_files(replaced_files::all_versions(data_dir, &package.name)?, &replaced)?;
            journal::record_files(data_dir, journal, store, &left)?;
            let nothing = || PathState { content: EntryContent::Absent, access: Access::default() };
            return repair::place_files(store, left.iter().map(|path| (path, nothing())));
        }
        if package_files::file_of(data_dir, installed).is_none() {
            let mut noted = journal.clone();
            noted.files.retain(|path, _| replaced.contains(path));
            replaced_files::save_package_files(data_dir, installed, noted)?;
        }
        return Ok(());
    }
    let Some(mut former) = replaced_files::load_package(data_dir, package)? else {
        return journal::write(data_dir, journal);
    };
    // Configuration files may have been edited since then.
    let configuration = rpm.configuration(&package.name).map_err(|error| error.to_string())?;
    former.files.retain(|path, _| !configuration.contains(path.as_path()));
    journal::record_files(data_dir, journal, store, former.files.keys())?;
    repair::place_files(
        store,
        former.files.iter().map(|(path, before)| (path, journal::to_file_state(before))),
    )
}

/// Returns the files of an installed package, and those of the package file `next`.
fn affected_files(rpm: &Rpm, name: &str, next: &Path) -> Result<BTreeSet<AbsolutePath>, String> {
    let with_path = |error: &dyn std::fmt::Display| format!("{}: {error}", next.display());
    let mut paths = rpm.files(name).map_err(|error| error.to_string())?;
    let mut file = File::open(next).map_err(|error| with_path(&error))?;
    if let Archive::Rpm(next) = Archive::read(&mut file).map_err(|error| with_path(&error))? {
        paths.extend(next.paths().map(Path::to_owned));
    }
    let links = RootLinks::read(Path::new("/"));
    let is_dir = |path: &PathBuf| path.symlink_metadata().is_ok_and(|found| found.is_dir());
    let files = paths.into_iter().filter(|path| !is_dir(path)).map(|path| links.resolve(&path));
    Ok(files.filter_map(|path| path.to_str()?.parse().ok()).collect())
}

/// Returns the files that were restored without rpm and that the new package does not replace. rpm does not know them
/// and would leave them behind. Only files that are unchanged and belong to no package are included.
fn leftover_files(
    former: impl Iterator<Item = RolloutJournal>,
    replaced: &BTreeSet<AbsolutePath>,
) -> Result<BTreeSet<AbsolutePath>, String> {
    let is_left = |(path, before): &(AbsolutePath, FileBefore)| {
        let is_there = |now: PathState| {
            now.content != EntryContent::Absent && now.content == journal::to_file_state(before).content
        };
        !replaced.contains(path) && file_store::read_path_state(path.as_path()).is_ok_and(is_there)
    };
    let files = former.flat_map(|former| former.files).filter(is_left);
    let mut left: BTreeSet<AbsolutePath> = files.map(|(path, _)| path).collect();
    let paths = left.iter().map(AbsolutePath::to_path_buf).collect();
    let (packages, problems) = Packages::read(Path::new("/"));
    problems.first().map_or(Ok(()), |problem| Err(problem.to_string()))?;
    let owners = packages.file_owners(&paths).map_err(|error| error.to_string())?;
    left.retain(|path| !owners.contains_key(path.as_path()));
    Ok(left)
}

/// Installs the retained packages. Returns remarks about the others.
fn install_retained(node: &Node, rpm: &Rpm, required: &[RequiredPackage]) -> BTreeSet<String> {
    let manual =
        required.iter().filter(|entry| entry.file.is_none()).map(|entry| manual_fix_remark(node, entry));
    let mut remarks: BTreeSet<String> = manual.collect();
    for entry in required.iter().filter(|entry| entry.file.is_some()) {
        package_files::add_permit(node, &entry.package);
    }
    let files: Vec<PathBuf> = required.iter().filter_map(|entry| entry.file.clone()).collect();
    if !files.is_empty()
        && let Err(error) = rpm.install(&files, INSTALL_TIMEOUT)
    {
        remarks.insert(format!("rpm on {} could not install the validated versions: {error}", node.name()));
    }
    remarks
}

fn manual_fix_remark(node: &Node, required: &RequiredPackage) -> String {
    let PackageVersion { name, version, .. } = &required.package;
    let Some(installed) = &required.installed else {
        // If an installed package obsoletes this one, dnf and rpm refuse a plain installation.
        return format!(
            "rpm on {} does not list {name} {version} (no node has the package file), but the validated files are in \
             place; run `dnf install --allowerasing {name}-{version}`, which removes any package that has replaced it",
            node.name()
        );
    };
    let is_newer =
        baselines::compare::compare_packages(&required.package, installed) == Some(Ordering::Greater);
    let command = if is_newer { "downgrade" } else { "install" };
    format!(
        "rpm on {} lists a version of {name} other than {version} (no node has the package file), but the validated \
         files are in place; run `dnf {command} {name}-{version}` or `rpm --upgrade --oldpackage FILE`",
        node.name()
    )
}
