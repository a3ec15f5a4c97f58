//! The database of rpm is corrected for replaced files, as far as it can be.
//!
//! rpm makes no package file out of an installed package. So it is brought to say what it said before only if somebody
//! has kept that file, because a bundle had brought it. Else the command is told that does so. The files come back in
//! any case, and all of them, not only those on which resources stand: before rpm replaces a package, what that had is
//! noted, for this rollout (`journal`) and for a later one (`replaced_files`).
//!
//! It follows that rpm may say the right version of a package whose files went back without it. So a package that is
//! kept is installed again whenever a file of it is to be put right.
//!
//! rpm has a lock of its own, and the guard of this project does not watch it.

use super::{journal, package_files, repair, replaced_files};
use crate::Node;
use baselines::judge::Mend;
use file_store::{Access, Holds, Piece, Store};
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

/// So long rpm may take, and wait for another one: scripts of packages restart services.
const INSTALL_MAX: Duration = Duration::from_secs(300);

/// A package that is to be there, what rpm says instead, and the file that brings it, if one is kept.
struct WantedPackage {
    package: PackageVersion,
    installed: Option<PackageVersion>,
    file: Option<PathBuf>,
}

impl WantedPackage {
    fn is_installed(&self) -> bool {
        self.installed.as_ref() == Some(&self.package)
    }
}

/// Has rpm install the validated versions; returns what failed, in sentences.
pub(super) fn install_validated(
    node: &Node,
    store: &Store,
    journal: &mut RolloutJournal,
    mends: &BTreeMap<AbsolutePath, Mend>,
) -> BTreeSet<String> {
    let packages =
        package_files::packages_to_repair(mends, PackageScheme::Rpm).into_iter().map(|(_, package)| package);
    let packages: BTreeSet<PackageVersion> = packages.collect();
    if packages.is_empty() {
        return BTreeSet::new();
    }
    let Some(rpm) = Rpm::find(Path::new("/")) else {
        return BTreeSet::from([format!(
            "{} has no database of rpm, which was to say that packages are installed; their files are right",
            node.name()
        )]);
    };
    let mut wanted = wanted(node, &rpm, packages);
    wanted.retain(|it| !it.is_installed() || it.file.is_some());
    match wanted.iter().try_for_each(|it| prepare(node.dir.path(), &rpm, store, journal, it)) {
        Ok(()) => install(node, &rpm, &wanted),
        Err(why) => BTreeSet::from([format!("rpm on {} was not asked for anything: {why}", node.name())]),
    }
}

/// Has rpm install the versions from before the rollout again, as far as they are kept.
pub(super) fn install_former(node: &Node, journal: &RolloutJournal) -> BTreeSet<String> {
    let before = journal.packages.values().flatten().filter(|package| package.scheme == PackageScheme::Rpm);
    let before: BTreeSet<PackageVersion> = before.cloned().collect();
    let Some(rpm) = Rpm::find(Path::new("/")).filter(|_| !before.is_empty()) else { return BTreeSet::new() };
    let mut wanted = wanted(node, &rpm, before);
    wanted.retain(|it| !it.is_installed());
    install(node, &rpm, &wanted)
}

fn wanted(node: &Node, rpm: &Rpm, packages: BTreeSet<PackageVersion>) -> Vec<WantedPackage> {
    let all = rpm.installed_versions(&packages.iter().map(|package| package.name.as_str()).collect());
    let mut kept = package_files::all(node.dir.path());
    let one = |package: PackageVersion| {
        let file = kept.remove(&package);
        let versions: Vec<&PackageVersion> = all.iter().filter(|it| it.name == package.name).collect();
        // A kernel replaces no other one.
        let is_kernel = versions.len() > 1 || file.as_ref().is_some_and(|file| rpm.is_side_by_side(file));
        let replaced = versions.last().filter(|_| !is_kernel);
        let installed = versions.iter().find(|it| ***it == package).or(replaced).map(|it| (**it).clone());
        WantedPackage { package, installed, file }
    };
    packages.into_iter().map(one).collect()
}

/// Notes what will be replaced. What no package file brings back is put in place here.
fn prepare(
    data_dir: &Path,
    rpm: &Rpm,
    store: &Store,
    journal: &mut RolloutJournal,
    wanted: &WantedPackage,
) -> Result<(), String> {
    let WantedPackage { package, installed, file } = wanted;
    journal.packages.entry(package.name.clone()).or_insert(installed.clone());
    // A package that was not installed before stays when a node goes back.
    let Some(installed) = installed else { return journal::write(data_dir, journal) };
    if let Some(file) = file {
        let replaced = replaced(rpm, &package.name, file)?;
        journal::note(data_dir, journal, store, &replaced)?;
        if wanted.is_installed() {
            let left = left(replaced_files::all_versions(data_dir, &package.name), &replaced)?;
            journal::note(data_dir, journal, store, &left)?;
            let nothing = || Piece { holds: Holds::Nothing, access: Access::default() };
            return repair::put(store, left.iter().map(|path| (path, nothing())));
        }
        if package_files::file_of(data_dir, installed).is_none() {
            let mut noted = journal.clone();
            noted.files.retain(|path, _| replaced.contains(path));
            replaced_files::save_package_files(data_dir, installed, noted)?;
        }
        return Ok(());
    }
    let Some(mut former) = replaced_files::of_package(data_dir, package) else {
        return journal::write(data_dir, journal);
    };
    // Configuration files may have been changed since.
    let configuration = rpm.configuration(&package.name).map_err(|error| error.to_string())?;
    former.files.retain(|path, _| !configuration.contains(path.as_path()));
    journal::note(data_dir, journal, store, former.files.keys())?;
    repair::put(store, former.files.iter().map(|(path, before)| (path, journal::piece(before))))
}

/// The files of an installed package, and those that its next version brings.
fn replaced(rpm: &Rpm, name: &str, next: &Path) -> Result<BTreeSet<AbsolutePath>, String> {
    let said = |error: &dyn std::fmt::Display| format!("{}: {error}", next.display());
    let mut paths = rpm.files(name).map_err(|error| error.to_string())?;
    let mut file = File::open(next).map_err(|error| said(&error))?;
    if let Archive::Rpm(next) = Archive::read(&mut file).map_err(|error| said(&error))? {
        paths.extend(next.paths().map(Path::to_owned));
    }
    let links = RootLinks::read(Path::new("/"));
    let is_folder = |path: &PathBuf| path.symlink_metadata().is_ok_and(|found| found.is_dir());
    let files = paths.into_iter().filter(|path| !is_folder(path)).map(|path| links.resolved(&path));
    Ok(files.filter_map(|path| path.to_str()?.parse().ok()).collect())
}

/// What went back without rpm, and is not replaced: rpm knows nothing of it, and would leave it there. Only what has stayed
/// as it was, and belongs to nobody.
fn left(
    former: impl Iterator<Item = RolloutJournal>,
    replaced: &BTreeSet<AbsolutePath>,
) -> Result<BTreeSet<AbsolutePath>, String> {
    let is_left = |(path, before): &(AbsolutePath, FileBefore)| {
        let is_there = |now: Piece| now.holds != Holds::Nothing && now.holds == journal::piece(before).holds;
        !replaced.contains(path) && file_store::look(path.as_path()).is_ok_and(is_there)
    };
    let files = former.flat_map(|former| former.files).filter(is_left);
    let mut left: BTreeSet<AbsolutePath> = files.map(|(path, _)| path).collect();
    let paths = left.iter().map(AbsolutePath::to_path_buf).collect();
    let owners = Packages::read(Path::new("/")).0.file_owners(&paths).map_err(|error| error.to_string())?;
    left.retain(|path| !owners.contains_key(path.as_path()));
    Ok(left)
}

/// Installs the packages that are kept; returns remarks about the rest.
fn install(node: &Node, rpm: &Rpm, wanted: &[WantedPackage]) -> BTreeSet<String> {
    let by_hand = wanted.iter().filter(|it| it.file.is_none()).map(|it| by_hand(node, it));
    let mut remarks: BTreeSet<String> = by_hand.collect();
    let files: Vec<PathBuf> = wanted.iter().filter_map(|it| it.file.clone()).collect();
    if !files.is_empty()
        && let Err(error) = rpm.install(&files, INSTALL_MAX)
    {
        remarks.insert(format!("rpm on {} does not say yet what was validated: {error}", node.name()));
    }
    remarks
}

fn by_hand(node: &Node, wanted: &WantedPackage) -> String {
    let PackageVersion { name, version, .. } = &wanted.package;
    let is_newer =
        |is: &PackageVersion| baselines::compare::packages(&wanted.package, is) == Some(Ordering::Greater);
    let command = if wanted.installed.as_ref().is_some_and(is_newer) { "downgrade" } else { "install" };
    format!(
        "rpm on {} says that another version of {name} is installed than {version} (no node has kept its file); what \
         was validated of it is in place: `dnf {command} {name}-{version}`, or `rpm --upgrade --oldpackage FILE`",
        node.name()
    )
}
