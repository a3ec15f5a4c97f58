//! Reads a Debian package file without running dpkg (deb(5), deb-control(5)).
//!
//! A package is an ar(5) archive that contains two tar(5) archives. `control.tar.*` has the metadata and usually a
//! file list (`md5sums`); it is a few kilobytes and is always read. `data.tar.*` has the files; it can be gigabytes
//! and is read only when file contents are needed.
//!
//! Package files are untrusted. Every read is bounded, nothing is written, and paths that contain `..` are ignored.

mod members;
mod write;

use crate::archive::{ArchiveError, Entry, EntryAccess, FILE_SIZE_MAX, FileContent};
use crate::root_links::RootLinks;
use crate::unpack::{LimitedReader, decompress, map_limit_error, normalize_path};
use members::Member;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
pub(crate) use write::{MAGIC, write_member, write_member_header};
pub use write::{NewFile, write};

/// Maximum uncompressed size of `control.tar`, in bytes. Debian's largest are a few hundred kilobytes.
const CONTROL_SIZE_MAX: u64 = 32 << 20;

/// The metadata of a package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deb {
    /// The package name.
    pub name: String,
    /// The package version; not validated.
    pub version: String,
    /// `amd64`, `all`, …
    pub architecture: String,
    /// The files listed in `md5sums`, which excludes configuration files; `None` if the package has no `md5sums`.
    pub listed: Option<BTreeSet<PathBuf>>,
    /// The configuration files, whose local changes dpkg preserves.
    pub configuration: BTreeSet<PathBuf>,
    data: Member,
}

/// A file of a package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DebFile {
    /// Content of the file.
    pub content: FileContent,
    /// Permissions, as in chmod(1).
    pub mode: u32,
    /// The user ID.
    pub uid: u32,
    /// The group ID.
    pub gid: u32,
}

impl Deb {
    /// Reads the metadata of a package file.
    pub fn read(file: &mut (impl Read + Seek)) -> Result<Self, ArchiveError> {
        let (control, data) = members::find(file)?;
        file.seek(SeekFrom::Start(control.start))?;
        let mut archive = tar::Archive::new(open_member(file, &control, CONTROL_SIZE_MAX)?);
        let (mut stanza, mut listed, mut configuration) = (None, None, BTreeSet::new());
        for entry in archive.entries()? {
            let mut entry = entry?;
            let path = entry.path()?.into_owned();
            let text = |entry: &mut dyn Read| {
                let mut bytes = Vec::new();
                entry.read_to_end(&mut bytes).map(|_| String::from_utf8_lossy(&bytes).into_owned())
            };
            match normalize_path(&path).as_deref().and_then(Path::to_str) {
                Some("/control") => stanza = Some(text(&mut entry)?),
                Some("/md5sums") => listed = Some(parse_md5sums(&text(&mut entry)?)),
                Some("/conffiles") => configuration = parse_conffiles(&text(&mut entry)?),
                _ => {}
            }
        }
        let stanza = stanza.ok_or(ArchiveError::NotADeb("no control file"))?;
        let field = |name: &str| {
            let parse_line = |line: &str| {
                let (field, value) = line.split_once(':')?;
                field.eq_ignore_ascii_case(name).then(|| value.trim().to_owned())
            };
            stanza.lines().find_map(parse_line).filter(|value| !value.is_empty())
        };
        let (Some(name), Some(version)) = (field("Package"), field("Version")) else {
            return Err(ArchiveError::NotADeb("the control file has no package name or no version"));
        };
        let architecture = field("Architecture").unwrap_or_else(|| "all".to_owned());
        Ok(Self { name, version, architecture, listed, configuration, data })
    }

    /// Returns whether the package may contain one of the `wanted` files: it lists one, or it has no file list.
    pub fn may_contain(&self, requested: &BTreeSet<PathBuf>, links: &RootLinks) -> bool {
        let is_requested = |path: &PathBuf| requested.contains(&links.resolve(path));
        self.listed.as_ref().is_none_or(|listed| listed.iter().any(is_requested))
    }

    /// Extracts the `wanted` files that the package contains. Decompresses at most `max_bytes` per pass.
    pub fn extract_files(
        &self,
        file: &mut (impl Read + Seek),
        requested: &BTreeSet<PathBuf>,
        links: &RootLinks,
        max_bytes: u64,
    ) -> Result<BTreeMap<PathBuf, DebFile>, ArchiveError> {
        let mut requested = requested.clone();
        loop {
            let (found, hard_links) = self.extract_pass(file, &requested, links, max_bytes)?;
            // Hard-linked content is stored only once, so link targets may need another pass.
            let missing: BTreeSet<PathBuf> =
                hard_links.values().filter(|path| !requested.contains(*path)).cloned().collect();
            if missing.is_empty() {
                return Ok(resolve_hard_links(found, &hard_links));
            }
            requested.extend(missing);
        }
    }

    /// Calls `visit` for each entry except directories. Decompresses at most `max_bytes`.
    pub fn for_each_entry(
        &self,
        file: &mut (impl Read + Seek),
        links: &RootLinks,
        max_bytes: u64,
        mut visit: impl FnMut(PathBuf, EntryAccess, Entry<'_>) -> Result<(), ArchiveError>,
    ) -> Result<(), ArchiveError> {
        file.seek(SeekFrom::Start(self.data.start))?;
        // The visitor sees the size limit as a read error; convert it back to `TooLarge`.
        let mut visit = |path, owned, entry: Entry<'_>| match visit(path, owned, entry) {
            Err(ArchiveError::Unreadable(error)) => Err(map_limit_error(error, max_bytes)),
            other => other,
        };
        let mut archive = tar::Archive::new(open_member(file, &self.data, max_bytes)?);
        for entry in archive.entries().map_err(|error| map_limit_error(error, max_bytes))? {
            let mut entry = entry.map_err(|error| map_limit_error(error, max_bytes))?;
            let Some(path) = normalize_path(&entry.path()?).map(|path| links.resolve(&path)) else {
                continue;
            };
            let owned = entry_access(entry.header());
            let target = entry.link_name().ok().flatten().map(|name| name.into_owned());
            match (entry.header().entry_type(), target) {
                (tar::EntryType::Regular | tar::EntryType::Continuous, _) => {
                    visit(path, owned, Entry::File(&mut entry))?;
                }
                (tar::EntryType::Symlink, Some(target)) => {
                    visit(path, owned, Entry::Link(target.to_string_lossy().into_owned()))?;
                }
                (tar::EntryType::Link, Some(target)) => {
                    if let Some(other) = normalize_path(&target) {
                        visit(path, owned, Entry::HardLink(links.resolve(&other)))?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Reads the data archive once. Returns the wanted files, and the targets of the wanted hard links.
    #[expect(clippy::type_complexity, reason = "both maps are filled in one pass")]
    fn extract_pass(
        &self,
        file: &mut (impl Read + Seek),
        requested: &BTreeSet<PathBuf>,
        links: &RootLinks,
        max_bytes: u64,
    ) -> Result<(BTreeMap<PathBuf, DebFile>, BTreeMap<PathBuf, PathBuf>), ArchiveError> {
        file.seek(SeekFrom::Start(self.data.start))?;
        let mut archive = tar::Archive::new(open_member(file, &self.data, max_bytes)?);
        let (mut found, mut hard_links) = (BTreeMap::new(), BTreeMap::new());
        for entry in archive.entries().map_err(|error| map_limit_error(error, max_bytes))? {
            let mut entry = entry.map_err(|error| map_limit_error(error, max_bytes))?;
            let Some(path) = normalize_path(&entry.path()?).map(|path| links.resolve(&path)) else {
                continue;
            };
            if !requested.contains(&path) {
                continue;
            }
            let header = entry.header().clone();
            let target =
                |entry: &tar::Entry<'_, _>| entry.link_name().ok().flatten().map(|name| name.into_owned());
            let content = match header.entry_type() {
                tar::EntryType::Regular | tar::EntryType::Continuous => {
                    if header.size()? > FILE_SIZE_MAX {
                        return Err(ArchiveError::TooLarge { what: "a file", most: FILE_SIZE_MAX });
                    }
                    let mut bytes = Vec::new();
                    entry.read_to_end(&mut bytes).map_err(|error| map_limit_error(error, max_bytes))?;
                    FileContent::Bytes(bytes)
                }
                tar::EntryType::Symlink => {
                    let Some(target) = target(&entry) else { continue };
                    FileContent::Link(target.to_string_lossy().into_owned())
                }
                tar::EntryType::Link => {
                    if let Some(other) = target(&entry).as_deref().and_then(normalize_path) {
                        hard_links.insert(path, links.resolve(&other));
                    }
                    continue;
                }
                _ => continue,
            };
            let EntryAccess { mode, uid, gid } = entry_access(&header);
            found.insert(path, DebFile { content, mode, uid, gid });
        }
        Ok((found, hard_links))
    }
}

fn entry_access(header: &tar::Header) -> EntryAccess {
    let number =
        |number: io::Result<u64>| number.ok().and_then(|value| u32::try_from(value).ok()).unwrap_or(0);
    let (uid, gid) = (number(header.uid()), number(header.gid()));
    EntryAccess { mode: header.mode().unwrap_or(0) & 0o7777, uid, gid }
}

fn resolve_hard_links(
    mut found: BTreeMap<PathBuf, DebFile>,
    hard_links: &BTreeMap<PathBuf, PathBuf>,
) -> BTreeMap<PathBuf, DebFile> {
    for (path, other) in hard_links {
        if let Some(file) = found.get(other).cloned() {
            found.insert(path.clone(), file);
        }
    }
    found
}

/// Opens an inner archive for streaming decompression.
fn open_member<'f>(
    file: &'f mut (impl Read + Seek),
    member: &Member,
    max_bytes: u64,
) -> Result<LimitedReader<Box<dyn Read + 'f>>, ArchiveError> {
    Ok(decompress(file.take(member.length), member.compression, max_bytes)?)
}

/// Parses the paths in `md5sums`.
fn parse_md5sums(text: &str) -> BTreeSet<PathBuf> {
    let parse_line = |line: &str| normalize_path(Path::new(line.split_once("  ")?.1));
    text.lines().filter_map(parse_line).collect()
}

/// Parses the paths in `conffiles`. Any words before a path are flags (deb-conffiles(5)).
fn parse_conffiles(text: &str) -> BTreeSet<PathBuf> {
    let parse_line = |line: &str| normalize_path(Path::new(line.split_whitespace().last()?));
    text.lines().filter_map(parse_line).collect()
}

#[cfg(test)]
mod tests;
