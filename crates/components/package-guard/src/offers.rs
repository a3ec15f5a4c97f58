//! Offers: the changes that an installer would make to files of the baseline.
//!
//! For most packages the name and version suffice. A package with another name may also contain a file of the
//! baseline, so its archive is inspected, which takes a fraction of a millisecond if the package lists its files.

use crate::Change;
use baselines::guard::Offer;
use model::AbsolutePath;
use model::stored::{Baseline, Component, Content, PackageScheme, PackageVersion};
use packages::RootLinks;
use packages::archive::{Archive, ArchiveError, FileContent};
use packages::deb::Deb;
use packages::dpkg::Dpkg;
use packages::rpm::Rpm;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

/// Maximum size of a package without a file list that is still unpacked, in bytes. That takes at most a second.
const UNLISTED_MAX: u64 = 32 << 20;

/// Maximum number of bytes unpacked from one package.
const UNPACKED_MAX: u64 = 512 << 20;

/// The files of a baseline, by the paths that they have after root symlinks are resolved.
pub(crate) struct WatchedFiles<'a> {
    links: RootLinks,
    /// The path in the baseline and the name of the owning package.
    files: BTreeMap<PathBuf, (&'a AbsolutePath, Option<&'a str>)>,
    paths: BTreeSet<PathBuf>,
    owners: BTreeSet<&'a str>,
}

impl<'a> WatchedFiles<'a> {
    pub(crate) fn new(baseline: &'a Baseline, root: &Path) -> Self {
        let links = RootLinks::read(root);
        let mut files = BTreeMap::new();
        for (path, component) in &baseline.components {
            let owner = component.package.as_ref().map(|package| package.name.as_str());
            files.insert(links.resolve(path.as_path()), (path, owner));
        }
        let paths = files.keys().cloned().collect();
        let owners = files.values().filter_map(|(_, owner)| *owner).collect();
        Self { links, files, paths, owners }
    }

    /// Returns the resolved path if `path` is a baseline file that does not belong to package `name`. For the
    /// package's own files, comparing versions suffices.
    pub(crate) fn foreign_path(&self, path: &Path, name: &str) -> Option<PathBuf> {
        let path = self.links.resolve(path);
        let (_, owner) = self.files.get(&path)?;
        (*owner != Some(name)).then_some(path)
    }

    /// Extracts all baseline files that the package contains but does not own.
    fn extract_foreign(
        &self,
        archive: &Archive,
        file: &mut File,
    ) -> Result<BTreeMap<AbsolutePath, Component>, String> {
        let name = archive.package().name;
        // Most packages are not in the baseline, so every baseline file is foreign to them.
        if !self.owners.contains(name.as_str()) {
            return self.extract(archive, file, &self.paths);
        }
        let foreign = self.files.iter().filter(|(_, (_, owner))| *owner != Some(name.as_str()));
        self.extract(archive, file, &foreign.map(|(path, _)| path.clone()).collect())
    }

    /// Extracts the baseline files with these resolved paths, if the package contains them.
    pub(crate) fn extract(
        &self,
        archive: &Archive,
        file: &mut File,
        requested: &BTreeSet<PathBuf>,
    ) -> Result<BTreeMap<AbsolutePath, Component>, String> {
        let found = match archive {
            Archive::Deb(deb) => extract_from_deb(deb, file, requested, &self.links)?,
            Archive::Rpm(rpm) => rpm
                .extract_files(file, requested, &self.links, UNPACKED_MAX)
                .map_err(|error| error.to_string())?,
        };
        let mut components = BTreeMap::new();
        for (path, content) in found {
            if let Some((path, _)) = self.files.get(&path) {
                components.insert((*path).clone(), to_component(content));
            }
        }
        Ok(components)
    }
}

pub(crate) fn open_package(path: &Path) -> Result<(Archive, File), ArchiveError> {
    let mut file = File::open(path)?;
    Ok((Archive::read(&mut file)?, file))
}

/// Converts an installer's changes to offers. Also returns the errors that occurred.
pub fn from_changes(baseline: &Baseline, changes: &[Change], root: &Path) -> (Vec<Offer>, Vec<String>) {
    let (mut offers, mut problems) = (Vec::new(), Vec::new());
    let watched = WatchedFiles::new(baseline, root);
    // The dpkg database is read on first use.
    let mut dpkg_versions: Option<BTreeMap<String, String>> = None;
    for change in changes {
        let source = file_name_of(change);
        let opened = change.file.as_deref().and_then(|path| {
            let problem = |error| problems.push(format!("{}: {error}", path.display()));
            open_package(path).map_err(problem).ok()
        });
        let in_file = opened.as_ref().map(|(archive, _)| archive.package());
        let name = change.name.clone().or_else(|| in_file.as_ref().map(|package| package.name.clone()));
        let version =
            change.version.clone().or_else(|| in_file.as_ref().map(|package| package.version.clone()));
        let (Some(name), Some(version)) = (name, version) else { continue };
        let scheme = in_file.map_or(PackageScheme::Dpkg, |package| package.scheme);
        let installed = change.installed.clone().or_else(|| match scheme {
            PackageScheme::Dpkg => dpkg_versions
                .get_or_insert_with(|| installed_versions(root, &mut problems))
                .get(&name)
                .cloned(),
            PackageScheme::Rpm => {
                let versions = Rpm::find(root)?.installed_versions(&BTreeSet::from([name.as_str()]));
                latest_version(versions.map_err(|error| problems.push(error.to_string())).ok()?)
            }
        });
        let files = opened.and_then(|(archive, mut file)| {
            let problem = |why| problems.push(format!("{source}: {why}"));
            watched.extract_foreign(&archive, &mut file).map_err(problem).ok()
        });
        let package = PackageVersion { name, version, scheme };
        offers.push(Offer { package, installed, files: files.unwrap_or_default(), source });
    }
    (offers, problems)
}

/// Takes the validated version as installed if rpm lists an older one, but the validated files are in place.
///
/// A repair without the package file leaves that state, and the reinstallation of the listed version would undo it.
pub(crate) fn correct_installed_version(baseline: &Baseline, offer: &mut Offer, root: &Path) {
    if offer.package.scheme != PackageScheme::Rpm || offer.installed.is_none() {
        return;
    }
    let is_newer = |package: &&PackageVersion| {
        package.name == offer.package.name
            && baselines::compare::compare_packages(&offer.package, package) == Some(Ordering::Greater)
    };
    let files = baseline.components.iter();
    let files: Vec<_> =
        files.filter_map(|(path, it)| Some((path, it, it.package.as_ref().filter(is_newer)?))).collect();
    let Some((.., validated)) = files.first() else { return };
    if files.iter().all(|(path, component, _)| has_content(root, path, &component.content)) {
        offer.installed = Some(validated.version.clone());
    }
}

fn has_content(root: &Path, path: &AbsolutePath, content: &Content) -> bool {
    let path = root.join(path.as_path().strip_prefix("/").unwrap_or(path.as_path()));
    match content {
        Content::Link(target) => std::fs::read_link(path).is_ok_and(|found| found == Path::new(target)),
        Content::Blake3(hash) => {
            std::fs::read(path).is_ok_and(|bytes| *blake3::hash(&bytes).as_bytes() == hash.0)
        }
    }
}

/// Returns the latest of the versions of a package that rpm has installed side by side.
pub(crate) fn latest_version(installed: impl IntoIterator<Item = PackageVersion>) -> Option<String> {
    let later = |latest: PackageVersion, other: PackageVersion| {
        let is_later = baselines::compare::compare_packages(&latest, &other) == Some(Ordering::Greater);
        if is_later { other } else { latest }
    };
    installed.into_iter().reduce(later).map(|package| package.version)
}

/// Returns the name of the package file, or an empty string if the change has none.
fn file_name_of(change: &Change) -> String {
    let name = change.file.as_ref().and_then(|file| file.file_name());
    name.map_or_else(String::new, |name| name.to_string_lossy().into_owned())
}

fn extract_from_deb(
    deb: &Deb,
    file: &mut File,
    requested: &BTreeSet<PathBuf>,
    links: &RootLinks,
) -> Result<BTreeMap<PathBuf, FileContent>, String> {
    if !deb.may_contain(requested, links) {
        return Ok(BTreeMap::new());
    }
    let length = file.metadata().map(|found| found.len()).unwrap_or(u64::MAX);
    if deb.listed.is_none() && length > UNLISTED_MAX {
        return Err(format!("the package has no file list and is too large to inspect ({length} bytes)"));
    }
    let files = deb.extract_files(file, requested, links, UNPACKED_MAX).map_err(|error| error.to_string())?;
    Ok(files.into_iter().map(|(path, file)| (path, file.content)).collect())
}

/// Describes the content of a file. The guard does not compare owners or permissions.
fn to_component(content: FileContent) -> Component {
    let (content, (defines, symbols)) = match content {
        FileContent::Link(target) => (Content::Link(target), (Vec::new(), None)),
        FileContent::Bytes(bytes) => {
            let hash = model::ContentHash(*blake3::hash(&bytes).as_bytes());
            let image = elf::Image::parse(&bytes).ok();
            (
                Content::Blake3(hash),
                image.map(|image| baselines::symbols::defined_symbols(&image)).unwrap_or_default(),
            )
        }
    };
    Component { content, mode: 0, uid: 0, gid: 0, package: None, defines, symbols }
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
