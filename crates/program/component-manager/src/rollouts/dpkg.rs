//! The database of dpkg is corrected for replaced files: the installed version of a package, and the owner of a file.
//!
//! Every node keeps the packages of what was validated as files (crate `packages`, `repack`), because no archive may have
//! them any more on the day when they are needed. Files are put in place whether or not dpkg can be brought to agree:
//! resources need them. Packages that dpkg could not install are reported.

use super::{journal, package_files};
use crate::Node;
use baselines::judge::Mend;
use model::AbsolutePath;
use model::stored::{Baseline, PackageScheme, PackageVersion, Permit, RolloutJournal};
use node_data::clock;
use package_guard::folder::Folder;
use packages::Packages;
use packages::lock::Held;
use packages::{install, reown, repack};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// So long dpkg may take: maintainer scripts restart services.
const INSTALL_MAX: Duration = Duration::from_secs(300);

/// So long our own guard lets what is brought back through.
const PERMIT: Duration = Duration::from_secs(600);

/// Packs the packages of these baselines into files, as far as they are installed in that version and whole.
pub(super) fn repack_installed(node: &Node, baselines: &[Baseline]) {
    let folder = package_files::folder(node.dir.path());
    if !Path::new("/var/lib/dpkg/status").exists() || std::fs::create_dir_all(&folder).is_err() {
        return;
    }
    // The request that installs a baseline and the periodic task may do this at the same time.
    let is_kept = |package: &PackageVersion| package_files::file_of(node.dir.path(), package).is_some();
    for baseline in baselines {
        let packages = package_files::packages_of_baseline(baseline);
        let names: BTreeSet<&str> = packages.iter().map(|package| package.name.as_str()).collect();
        let installed = Packages::read(Path::new("/")).0.installed(&names);
        for package in packages.iter().filter(|package| package.scheme == PackageScheme::Dpkg) {
            if installed.get(&package.name) == Some(package) && !is_kept(package) {
                // One that is broken here is whole on another node, which is asked for it when it is needed.
                if let Err(error) = repack::repack(Path::new("/"), &package.name, &folder) {
                    tracing::info!(%error, "a package is not kept");
                }
            }
        }
    }
}

/// Has dpkg install the validated versions; returns what failed, in sentences.
pub(super) fn install_validated(
    node: &Node,
    held: &mut Held,
    journal: &mut RolloutJournal,
    mends: &BTreeMap<AbsolutePath, Mend>,
) -> BTreeSet<String> {
    let files = package_files::packages_to_repair(mends, PackageScheme::Dpkg);
    let names: BTreeSet<&str> = files.iter().map(|(_, package)| package.name.as_str()).collect();
    if names.is_empty() {
        return BTreeSet::new();
    }
    let mut remarks = BTreeSet::new();
    let owners = files.iter().map(|(path, it)| (path.to_path_buf(), it.name.clone())).collect();
    if let Err(error) = reown::reown(held, &owners) {
        remarks.insert(format!("dpkg on {} says that files belong to another package: {error}", node.name()));
    }
    let installed = Packages::read(Path::new("/")).0.installed(&names);
    let wanted: BTreeSet<&PackageVersion> = files.iter().map(|(_, package)| package).collect();
    let wanted: Vec<&PackageVersion> =
        wanted.into_iter().filter(|package| installed.get(&package.name) != Some(package)).collect();
    for package in &wanted {
        // Before it is gone: whoever goes back wants it again.
        if installed.contains_key(&package.name) {
            let _ = repack::repack(Path::new("/"), &package.name, &package_files::folder(node.dir.path()));
        }
        let before = installed.get(&package.name).cloned();
        journal.packages.entry(package.name.clone()).or_insert(before);
    }
    if let Err(problem) = journal::write(node.dir.path(), journal) {
        remarks.insert(problem);
        return remarks;
    }
    remarks.extend(install_kept(node, held, wanted));
    remarks
}

/// Has dpkg install the versions from before the rollout again.
pub(super) fn install_former(node: &Node, held: &mut Held, journal: &RolloutJournal) -> BTreeSet<String> {
    let before = journal.packages.values().flatten();
    install_kept(node, held, before.filter(|package| package.scheme == PackageScheme::Dpkg).collect())
}

fn install_kept(node: &Node, held: &mut Held, wanted: Vec<&PackageVersion>) -> BTreeSet<String> {
    let kept = package_files::all(node.dir.path());
    let (mut files, mut remarks) = (Vec::new(), BTreeSet::new());
    for package in wanted {
        match kept.get(package) {
            Some(path) => {
                permit(node, package);
                files.push(path.clone());
            }
            None => drop(remarks.insert(by_hand(node, package, "no node has kept it"))),
        }
    }
    if !files.is_empty()
        && let Err(error) = install::install(held, &files, INSTALL_MAX)
    {
        remarks.insert(format!("dpkg on {} does not say yet what was validated: {error}", node.name()));
    }
    remarks
}

fn by_hand(node: &Node, package: &PackageVersion, why: &str) -> String {
    let PackageVersion { name, version, .. } = package;
    format!(
        "dpkg on {} says that another version of {name} is installed than {version} ({why}); its files are right: \
         `apt-get install --allow-downgrades {name}={version}`",
        node.name()
    )
}

/// Our own guard would rightly refuse some of it.
fn permit(node: &Node, package: &PackageVersion) {
    let now = clock::wall();
    let permit = Permit {
        package: package.name.clone(),
        version: Some(package.version.clone()),
        until: now.plus(PERMIT),
        reason: "a rollout of this cluster".to_owned(),
        by: format!("node {}", node.name()),
    };
    let folder = Folder::in_data_dir(node.dir.path());
    if let Err(error) = folder.change_permits(now, |permits| permits.push(permit)) {
        tracing::warn!(%error, "the guard was not told of a rollout");
    }
}
