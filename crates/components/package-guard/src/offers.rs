//! Offers: the changes that an installer would make to files of the baseline.
//!
//! For most packages the name and version suffice. A package with another name may also contain a file of the
//! baseline, so its archive is inspected, which takes a fraction of a millisecond if the package lists its files.

use crate::Change;
use baselines::guard::Offer;
use model::AbsolutePath;
use model::stored::{Baseline, Component, Content, PackageScheme, PackageVersion};
use packages::RootLinks;
use packages::archive::ArchiveError;
use packages::deb::{Deb, DebContent, DebFile};
use packages::dpkg::Dpkg;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

/// Maximum size of a package without a file list that is still unpacked, in bytes. That takes at most a second.
const UNLISTED_MAX: u64 = 32 << 20;

/// Maximum number of bytes unpacked from one package.
const UNPACKED_MAX: u64 = 512 << 20;

fn open_package(path: &Path) -> Result<(Deb, File), ArchiveError> {
    let mut file = File::open(path)?;
    Ok((Deb::read(&mut file)?, file))
}

/// Converts an installer's changes to offers. Also returns the errors that occurred.
#[must_use]
pub fn from_changes(baseline: &Baseline, changes: &[Change], root: &Path) -> (Vec<Offer>, Vec<String>) {
    let mut problems = Vec::new();
    let links = RootLinks::read(root);
    let watched_paths: BTreeMap<PathBuf, &AbsolutePath> =
        baseline.components.keys().map(|path| (links.resolve(path.as_path()), path)).collect();
    let packages = baseline.components.values().filter_map(|entry| entry.package.as_ref());
    let names: BTreeSet<&str> = packages.map(|package| package.name.as_str()).collect();
    // Most packages are not in the baseline, so every baseline file is foreign to them.
    let all: BTreeSet<PathBuf> = watched_paths.keys().cloned().collect();
    // The dpkg database is read on first use.
    let mut installed: Option<BTreeMap<String, String>> = None;
    let mut offers = Vec::new();
    for change in changes {
        let source = file_name_of(change);
        let opened = change.file.as_deref().and_then(|path| {
            let problem = |error| problems.push(format!("{}: {error}", path.display()));
            open_package(path).map_err(problem).ok()
        });
        let name = change.name.clone().or_else(|| opened.as_ref().map(|(deb, _)| deb.name.clone()));
        let version = change.version.clone().or_else(|| opened.as_ref().map(|(deb, _)| deb.version.clone()));
        let (Some(name), Some(version)) = (name, version) else { continue };
        let from_dpkg = || {
            let all = installed.get_or_insert_with(|| installed_versions(root, &mut problems));
            all.get(&name).cloned()
        };
        let installed = change.installed.clone().or_else(from_dpkg);
        let files = match opened {
            Some((deb, mut file)) => {
                let is_known = names.contains(deb.name.as_str());
                let foreign = is_known.then(|| foreign_files(baseline, &watched_paths, &deb.name));
                match extract_files(&deb, &mut file, foreign.as_ref().unwrap_or(&all), &links) {
                    Ok(files) => files
                        .into_iter()
                        .filter_map(|(path, file)| {
                            Some(((*watched_paths.get(&path)?).clone(), to_component(file)))
                        })
                        .collect(),
                    Err(why) => {
                        problems.push(format!("{source}: {why}"));
                        BTreeMap::new()
                    }
                }
            }
            None => BTreeMap::new(),
        };
        let package = PackageVersion { name, version, scheme: PackageScheme::Dpkg };
        offers.push(Offer { package, installed, files, source });
    }
    (offers, problems)
}

/// Returns the name of the package file, or an empty string if the change has none.
fn file_name_of(change: &Change) -> String {
    let name = change.file.as_ref().and_then(|file| file.file_name());
    name.map_or_else(String::new, |name| name.to_string_lossy().into_owned())
}

/// Returns the baseline files that do not belong to package `name`. For its own files, comparing versions suffices.
fn foreign_files(
    baseline: &Baseline,
    watched_paths: &BTreeMap<PathBuf, &AbsolutePath>,
    name: &str,
) -> BTreeSet<PathBuf> {
    let is_own = |path: &AbsolutePath| {
        let package = baseline.components.get(path).and_then(|entry| entry.package.as_ref());
        package.is_some_and(|package| package.name == name)
    };
    watched_paths.iter().filter(|(_, path)| !is_own(path)).map(|(resolved, _)| resolved.clone()).collect()
}

fn extract_files(
    deb: &Deb,
    file: &mut File,
    watched_paths: &BTreeSet<PathBuf>,
    links: &RootLinks,
) -> Result<BTreeMap<PathBuf, DebFile>, String> {
    if !deb.may_contain(watched_paths, links) {
        return Ok(BTreeMap::new());
    }
    let length = file.metadata().map(|found| found.len()).unwrap_or(u64::MAX);
    if deb.listed.is_none() && length > UNLISTED_MAX {
        return Err(format!("the package has no file list and is too large to inspect ({length} bytes)"));
    }
    deb.extract_files(file, watched_paths, links, UNPACKED_MAX).map_err(|error| error.to_string())
}

fn to_component(file: DebFile) -> Component {
    let (content, (defines, symbols)) = match file.content {
        DebContent::Link(target) => (Content::Link(target), (Vec::new(), None)),
        DebContent::Bytes(bytes) => {
            let hash = model::ContentHash(*blake3::hash(&bytes).as_bytes());
            let image = elf::Image::parse(&bytes).ok();
            (
                Content::Blake3(hash),
                image.map(|image| baselines::symbols::defined_symbols(&image)).unwrap_or_default(),
            )
        }
    };
    let mode = if matches!(content, Content::Link(_)) { 0 } else { file.mode };
    Component { content, mode, uid: file.uid, gid: file.gid, package: None, defines, symbols }
}

/// Reads the installed version of each package from the dpkg database.
fn installed_versions(root: &Path, problems: &mut Vec<String>) -> BTreeMap<String, String> {
    match Dpkg::read(root) {
        Ok(Some(dpkg)) => dpkg.packages().iter().map(|pkg| (pkg.name.clone(), pkg.version.clone())).collect(),
        Ok(None) => BTreeMap::new(),
        Err(error) => {
            problems.push(error.to_string());
            BTreeMap::new()
        }
    }
}
