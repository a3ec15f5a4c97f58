//! Reads the dpkg database in `/var/lib/dpkg` (dpkg(1), deb-src-control(5)).
//!
//! | File | Content |
//! |---|---|
//! | `status`, and `updates/` (newer after an interrupted dpkg run) | the packages, with version and state |
//! | `info/PACKAGE.list`, `info/PACKAGE:ARCHITECTURE.list` | the paths of a package |
//! | `diversions` | the alternative locations of diverted files |
//!
//! dpkg replaces each file by an atomic rename, so each file can be read consistently without the lock. While dpkg
//! runs, however, `status` and `info` can reflect different points in time. Callers that need a consistent view read
//! the database again when [`Dpkg::stamp`] has changed.
//!
//! Paths are compared after resolving symlinks in the root directory (`/lib` to `/usr/lib`), because packages use
//! both forms.

mod diversions;
mod stanza;

use crate::DatabaseError;
use crate::root_links::RootLinks;
use diversions::Diversions;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// Maximum number of retries when a running dpkg removes a file from `updates/` between listing and reading it.
const READ_RETRIES_MAX: usize = 100;

/// A package whose files are at least partly installed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Package {
    /// The name, without an architecture suffix.
    pub name: String,
    /// `amd64`, `all`, …
    pub architecture: String,
    /// The version recorded by dpkg; not validated.
    pub version: String,
    /// Whether the package is fully unpacked and configured.
    pub is_fully_installed: bool,
    /// The names that the package had before, such as `libssl3` for `libssl3t64`.
    pub former_names: Vec<String>,
}

/// The contents of the database.
#[derive(Debug, Clone)]
pub struct Dpkg {
    dir: PathBuf,
    packages: Vec<Package>,
    diversions: Diversions,
    links: RootLinks,
    stamp: ChangeStamp,
}

/// The modification times of the database. Different stamps mean that the database has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeStamp([Option<SystemTime>; 4]);

impl Dpkg {
    /// Reads the database of the system at `root`. Returns `None` if the system has no dpkg database.
    pub fn read(root: &Path) -> Result<Option<Self>, DatabaseError> {
        let dir = root.join("var/lib/dpkg");
        let status = dir.join("status");
        if !optional_fs::may_exist(&status) {
            return Ok(None);
        }
        let mut tries = 0..READ_RETRIES_MAX;
        let (stamp, packages) = loop {
            let stamp = read_stamp(&dir);
            match read_packages(&dir, &status) {
                Ok(packages) => break (stamp, packages),
                // dpkg is running and has just merged this update into `status`, so read again.
                Err(DatabaseError::Unreadable { source, .. })
                    if source.kind() == io::ErrorKind::NotFound && tries.next().is_some() => {}
                Err(error) => return Err(error),
            }
        };
        let diversions = match read_text(&dir.join("diversions")) {
            Ok(text) => Diversions::read(&dir.join("diversions"), &text)?,
            Err(DatabaseError::Unreadable { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Diversions::default()
            }
            Err(error) => return Err(error),
        };
        Ok(Some(Self { dir, packages, diversions, links: RootLinks::read(root), stamp }))
    }

    /// Returns all installed packages.
    pub fn packages(&self) -> &[Package] {
        &self.packages
    }

    /// Returns the change stamp of this snapshot.
    pub fn stamp(&self) -> &ChangeStamp {
        &self.stamp
    }

    /// Returns the current change stamp of the database on disk.
    pub fn current_stamp(&self) -> ChangeStamp {
        read_stamp(&self.dir)
    }

    /// Returns the owning packages of each path. Unowned paths are omitted. A file that was overwritten by force has
    /// several owners.
    pub fn owners<'a>(
        &'a self,
        paths: &BTreeSet<PathBuf>,
    ) -> Result<BTreeMap<PathBuf, Vec<&'a Package>>, DatabaseError> {
        // Maps each name under which a package might list a file to the requested paths.
        let mut paths_by_text: BTreeMap<String, Vec<&PathBuf>> = BTreeMap::new();
        for path in paths {
            let Some(text) = path.to_str() else { continue };
            let resolved = self.resolve_root_links(text);
            let diverted = self.diversions.all().filter(|(_, to, _)| self.resolve_root_links(to) == resolved);
            for (from, ..) in diverted {
                paths_by_text.entry(self.resolve_root_links(from)).or_default().push(path);
            }
            paths_by_text.entry(resolved).or_default().push(path);
        }
        // Root symlinks never change the last path component, so it is a cheap filter for most lines.
        let names: HashSet<String> = paths_by_text.keys().map(|path| base_name(path).to_owned()).collect();
        let mut owners: BTreeMap<PathBuf, Vec<&Package>> = BTreeMap::new();
        for package in &self.packages {
            let (path, text) = self.read_file_list(package)?;
            for line in text.lines() {
                if !line.starts_with('/') {
                    let line = 1 + text.lines().take_while(|other| *other != line).count();
                    return Err(DatabaseError::Damaged { path, line, why: "not an absolute path" });
                }
                if !names.contains(base_name(line)) {
                    continue;
                }
                for path in paths_by_text.get(&self.resolve_root_links(line)).into_iter().flatten() {
                    let paths_by_text = path.to_str().map(|text| self.resolve_root_links(text));
                    if paths_by_text == Some(self.actual_path(line, package)) {
                        owners.entry((*path).clone()).or_default().push(package);
                    }
                }
            }
        }
        Ok(owners)
    }

    /// Returns whether a file matches the checksum that dpkg recorded for it; `None` if no checksum is recorded or
    /// the file cannot be read.
    pub fn matches_checksum(&self, file: &Path, package: &Package) -> Option<bool> {
        let listed = self.read_arch_md5sums(package).or_else(|| self.read_plain_md5sums(package))?;
        let target = file.to_str().map(|text| self.resolve_root_links(text))?;
        let recorded = listed.lines().find_map(|line| {
            let (sum, path) = line.split_once("  ")?;
            (self.actual_path(&format!("/{path}"), package) == target).then_some(sum)
        })?;
        let sum = checksum(file).ok()?;
        Some(sum == recorded)
    }

    fn read_arch_md5sums(&self, package: &Package) -> Option<String> {
        let name = format!("{}:{}.md5sums", package.name, package.architecture);
        read_text(&self.dir.join("info").join(name)).ok()
    }

    fn read_plain_md5sums(&self, package: &Package) -> Option<String> {
        read_text(&self.dir.join("info").join(format!("{}.md5sums", package.name))).ok()
    }

    /// Returns the time at which a package was last unpacked, which is when dpkg writes its file list.
    pub fn unpack_time(&self, package: &Package) -> Option<SystemTime> {
        let (path, _) = self.read_file_list(package).ok()?;
        std::fs::metadata(path).and_then(|found| found.modified()).ok()
    }

    /// Reads the file list of a package. Like dpkg, treats a missing list (after a crash or on a full disk) as empty;
    /// otherwise the owners of all other files could not be determined.
    fn read_file_list(&self, package: &Package) -> Result<(PathBuf, String), DatabaseError> {
        let path = self.info_path(package, "list");
        match read_text(&path) {
            Err(DatabaseError::Unreadable { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Ok((path, String::new()))
            }
            text => Ok((path, text?)),
        }
    }

    /// Returns the installed packages that match `NAME` or `NAME:ARCHITECTURE`.
    pub(crate) fn find_by_name<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Package> {
        let (name, architecture) =
            name.split_once(':').map_or((name, None), |(name, architecture)| (name, Some(architecture)));
        let is_match = move |package: &&Package| {
            package.name == name && architecture.is_none_or(|requested| requested == package.architecture)
        };
        self.packages.iter().filter(is_match)
    }

    /// Returns the path of a package's file in `info/`: `list`, `md5sums`, `postinst`, … For multi-arch packages, the
    /// file name includes the architecture.
    pub(crate) fn info_path(&self, package: &Package, kind: &str) -> PathBuf {
        let info = self.dir.join("info");
        let qualified = format!("{}:{}", package.name, package.architecture);
        let is_qualified = info.join(format!("{qualified}.list")).exists();
        info.join(format!("{}.{kind}", if is_qualified { &qualified } else { &package.name }))
    }

    /// Returns the package's complete stanza from `status` or a newer update, verbatim.
    pub(crate) fn stanza(&self, package: &Package) -> Result<Option<String>, DatabaseError> {
        let newest_first = list_updates(&self.dir)?.into_iter().rev();
        for path in newest_first.chain([self.dir.join("status")]) {
            let text = read_text(&path)?;
            let has = |stanza: &str, field: &str, value: &str| {
                let line = stanza.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(": "));
                line == Some(value)
            };
            let is_match = |stanza: &&str| {
                has(stanza, "Package", &package.name) && has(stanza, "Architecture", &package.architecture)
            };
            if let Some(found) = text.split("\n\n").find(is_match) {
                return Ok(Some(found.trim_matches('\n').to_owned()));
            }
        }
        Ok(None)
    }

    /// Applies diversions to a path listed by `package`, giving the file's actual location.
    pub(crate) fn apply_diversions(&self, listed: &str, package: &Package) -> String {
        self.diversions.apply(listed, &package.name)
    }

    /// Like [`Self::apply_diversions`], but also resolves root symlinks.
    pub(crate) fn actual_path(&self, listed: &str, package: &Package) -> String {
        self.resolve_root_links(&self.apply_diversions(listed, package))
    }

    /// Returns the diversions of `path`, each as its destination and the diverting package.
    pub(crate) fn diversions_of(&self, path: &Path) -> impl Iterator<Item = (&str, Option<&str>)> {
        let path = path.to_str().map(|path| self.resolve_root_links(path));
        let is_match = move |from: &str| path.as_ref() == Some(&self.resolve_root_links(from));
        self.diversions.all().filter(move |(from, ..)| is_match(from)).map(|(_, to, by)| (to, by))
    }

    pub(crate) fn resolve_root_links(&self, path: &str) -> String {
        self.links.resolve_str(path)
    }
}

fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Reads the packages from `status`, then applies in order the newer entries in `updates/`, which an interrupted
/// dpkg run has not yet merged.
fn read_packages(dir: &Path, status: &Path) -> Result<Vec<Package>, DatabaseError> {
    let mut all = BTreeMap::new();
    for path in std::iter::once(status.to_owned()).chain(list_updates(dir)?) {
        for stanza in stanza::read(&path, &read_text(&path)?)? {
            all.insert((stanza.name.clone(), stanza.architecture.clone()), stanza);
        }
    }
    Ok(all.into_values().filter_map(stanza::Stanza::into_package).collect())
}

fn list_updates(dir: &Path) -> Result<Vec<PathBuf>, DatabaseError> {
    let path = dir.join("updates");
    let entries = match std::fs::read_dir(&path).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(source) => return Err(DatabaseError::Unreadable { path, source }),
    };
    let is_number = |path: &PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str());
        name.is_some_and(|name| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_digit()))
    };
    let mut found: Vec<PathBuf> = entries.iter().map(std::fs::DirEntry::path).filter(is_number).collect();
    found.sort();
    Ok(found)
}

fn read_stamp(dir: &Path) -> ChangeStamp {
    let changed = |name: &str| std::fs::metadata(dir.join(name)).and_then(|found| found.modified()).ok();
    ChangeStamp(["status", "updates", "info", "diversions"].map(changed))
}

/// Computes the hexadecimal MD5 checksum that dpkg uses. It detects accidental changes, not tampering.
pub(crate) fn checksum(file: &Path) -> io::Result<String> {
    use md5::{Digest as _, Md5};
    let mut file = std::fs::File::open(file)?;
    let mut digest = Md5::new();
    let mut chunk = vec![0; 64 << 10];
    loop {
        match io::Read::read(&mut file, &mut chunk)? {
            0 => break,
            length => digest.update(&chunk[..length]),
        }
    }
    Ok(hex_digest(digest))
}

pub(crate) fn hex_digest(digest: md5::Md5) -> String {
    md5::Digest::finalize(digest).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Reads a file as lossy UTF-8. Invalid bytes do not occur in the fields used here.
fn read_text(path: &Path) -> Result<String, DatabaseError> {
    let read = std::fs::read(path);
    let bytes = read.map_err(|source| DatabaseError::Unreadable { path: path.to_owned(), source })?;
    Ok(String::from_utf8(bytes)
        .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()))
}

#[cfg(test)]
mod tests;
