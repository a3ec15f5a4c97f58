//! Reads an RPM package file without running rpm (the rpm 4 format; see "Package Format" in the rpm manual).
//!
//! ```text
//!   lead        96 bytes, mostly obsolete
//!   signature   a header, skipped: rpm verifies package signatures, and bundle signatures are verified elsewhere
//!   header      name, version and the metadata of each file (rpm_file::header, rpm_file::files)
//!   payload     the file contents, as a compressed cpio(5) archive (rpm_file::cpio)
//! ```
//!
//! Like rpm, this module takes file types, owners and link targets from the header, and only the contents from the
//! payload. A package whose header and payload disagree is refused, because rpm would install something other than
//! what was inspected.

mod cpio;
mod files;
mod header;

use crate::archive::{ArchiveError, Entry, EntryAccess, FILE_SIZE_MAX, FileContent};
use crate::unpack::{Compression, decompress, map_limit_error, normalize_path};
use crate::{RootLinks, System};
use cpio::{Cpio, MemberName};
use files::{FileInfo, FileKind, Inode};
use header::{Header, read_array};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// The magic number of an RPM package.
pub(crate) const MAGIC: [u8; 4] = [0xed, 0xab, 0xee, 0xdb];

const LEAD_LEN: usize = 96;

/// The magic number of a gzip stream.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Header tags (`rpmtag.h`).
mod tag {
    pub(super) const NAME: u32 = 1000;
    pub(super) const VERSION: u32 = 1001;
    pub(super) const RELEASE: u32 = 1002;
    pub(super) const EPOCH: u32 = 1003;
    pub(super) const ARCH: u32 = 1022;
    pub(super) const PAYLOAD_FORMAT: u32 = 1124;
    pub(super) const PAYLOAD_COMPRESSOR: u32 = 1125;
}

/// The metadata of a package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RpmFile {
    /// The package name.
    pub name: String,
    /// `[EPOCH:]VERSION-RELEASE`, as [`Rpm`](crate::rpm::Rpm) reports it after installation.
    pub version: String,
    /// `x86_64`, `noarch`, …
    pub architecture: String,
    /// The configuration files, whose local changes rpm preserves.
    pub configuration: BTreeSet<PathBuf>,
    files: Vec<FileInfo>,
    compression: Compression,
    /// Offset of the payload in the file.
    payload_offset: u64,
}

impl RpmFile {
    /// Reads the metadata of a package file.
    pub fn read(file: &mut (impl Read + Seek)) -> Result<Self, ArchiveError> {
        file.seek(SeekFrom::Start(0))?;
        let lead: [u8; LEAD_LEN] = read_array(file)?;
        if !lead.starts_with(&MAGIC) {
            return Err(ArchiveError::NotAnRpm("wrong magic number"));
        }
        if lead[6..8] != [0, 0] {
            return Err(ArchiveError::NotAnRpm("source packages cannot be installed"));
        }
        let signature = Header::read(file)?;
        // Only the signature header is padded.
        let padding = signature.length().next_multiple_of(8) - signature.length();
        file.seek_relative(padding as i64)?;
        let header = Header::read(file)?;
        let start = file.stream_position()?;
        let text = |tag| header.string(tag).map(|text| text.filter(|text| !text.is_empty()));
        let (Some(name), Some(version), Some(release)) =
            (text(tag::NAME)?, text(tag::VERSION)?, text(tag::RELEASE)?)
        else {
            return Err(ArchiveError::NotAnRpm("the header has no package name or no version"));
        };
        let epoch = header.numbers(tag::EPOCH)?.first().map(|epoch| format!("{epoch}:"));
        if text(tag::PAYLOAD_FORMAT)?.is_some_and(|format| format != "cpio") {
            return Err(ArchiveError::NotAnRpm("the payload is not a cpio archive"));
        }
        let compression = detect_compression(file, text(tag::PAYLOAD_COMPRESSOR)?)?;
        let files = files::read(&header)?;
        let configuration =
            files.iter().filter(|file| file.is_configuration).filter_map(|file| file.path.clone());
        Ok(Self {
            version: format!("{}{version}-{release}", epoch.unwrap_or_default()),
            architecture: text(tag::ARCH)?.unwrap_or("noarch").to_owned(),
            configuration: configuration.collect(),
            name: name.to_owned(),
            files,
            compression,
            payload_offset: start,
        })
    }

    /// Returns the paths of the regular files and symlinks, excluding `%ghost` files.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        let is_packaged =
            |file: &&FileInfo| matches!(file.kind, FileKind::File | FileKind::Link(_)) && !file.is_ghost;
        self.files.iter().filter(is_packaged).filter_map(|file| file.path.as_deref())
    }

    /// Calls `visit` for each entry except directories, with the path and owner that it will have on `system`.
    /// Decompresses at most `max_bytes`.
    pub fn for_each_entry(
        &self,
        file: &mut (impl Read + Seek),
        system: &System,
        max_bytes: u64,
        mut visit: impl FnMut(PathBuf, EntryAccess, Entry<'_>) -> Result<(), ArchiveError>,
    ) -> Result<(), ArchiveError> {
        self.read_payload(file, &system.links, max_bytes, |path, info, entry| {
            visit(path, info.access_on(system)?, entry)
        })
    }

    /// Extracts the `requested` files that the package contains. Decompresses at most `max_bytes`, and nothing if the
    /// package contains none of them. The owners of the files need not exist, because a scriptlet may create them.
    pub fn extract_files(
        &self,
        file: &mut (impl Read + Seek),
        requested: &BTreeSet<PathBuf>,
        links: &RootLinks,
        max_bytes: u64,
    ) -> Result<BTreeMap<PathBuf, FileContent>, ArchiveError> {
        let mut found = BTreeMap::new();
        // Only one of the hard links to a file carries the content, and it need not be a requested one.
        let mut missing: BTreeMap<Inode, Vec<PathBuf>> = BTreeMap::new();
        for info in self.files.iter().filter(|info| !info.is_ghost) {
            let path = info.path.as_ref().map(|path| links.resolve(path));
            let Some(path) = path.filter(|path| requested.contains(path)) else { continue };
            match &info.kind {
                FileKind::File if info.size > FILE_SIZE_MAX => {
                    return Err(ArchiveError::TooLarge { what: "a file", most: FILE_SIZE_MAX });
                }
                FileKind::File => missing.entry(info.inode).or_default().push(path),
                FileKind::Link(target) => drop(found.insert(path, FileContent::Link(target.clone()))),
                FileKind::Other => {}
            }
        }
        if missing.is_empty() {
            return Ok(found);
        }
        self.read_payload(file, links, max_bytes, |_, info, entry| {
            if let Entry::File(content) = entry
                && let Some(paths) = missing.remove(&info.inode)
            {
                let mut bytes = Vec::new();
                content.read_to_end(&mut bytes)?;
                found.extend(paths.into_iter().map(|path| (path, FileContent::Bytes(bytes.clone()))));
            }
            Ok(())
        })?;
        if missing.is_empty() { Ok(found) } else { Err(PAYLOAD_MISMATCH) }
    }

    /// Calls `visit` for each entry except directories, with its resolved path and its metadata.
    fn read_payload(
        &self,
        file: &mut (impl Read + Seek),
        links: &RootLinks,
        max_bytes: u64,
        mut visit: impl FnMut(PathBuf, &FileInfo, Entry<'_>) -> Result<(), ArchiveError>,
    ) -> Result<(), ArchiveError> {
        file.seek(SeekFrom::Start(self.payload_offset))?;
        let map_limit = |error| map_limit_error(error, max_bytes);
        let mut payload = Cpio::new(decompress(file, self.compression, max_bytes).map_err(map_limit)?);
        let indexes = self.indexes_by_path();
        let mut visited = BTreeSet::new();
        // Of the hard links to a file, only one carries the content. The others wait here until it arrives.
        let mut waiting: BTreeMap<Inode, Vec<(PathBuf, &FileInfo)>> = BTreeMap::new();
        while let Some(name) = payload.next_member().map_err(map_limit)? {
            let index = match name {
                MemberName::Index(index) => index,
                MemberName::Path(path) => match normalize_path(&path) {
                    Some(path) => *indexes.get(path.as_path()).ok_or(PAYLOAD_MISMATCH)?,
                    None => continue,
                },
            };
            let info = self.files.get(index).filter(|_| visited.insert(index)).ok_or(PAYLOAD_MISMATCH)?;
            payload.set_length_if_unknown(info.payload_len);
            let Some(path) = info.path.as_ref().map(|path| links.resolve(path)) else { continue };
            match &info.kind {
                FileKind::Other => {}
                FileKind::Link(target) => visit(path, info, Entry::Link(target.clone()))?,
                FileKind::File if payload.remaining() == info.size => {
                    let read = visit(path.clone(), info, Entry::File(&mut payload));
                    read.map_err(|error| match error {
                        ArchiveError::Unreadable(error) => map_limit(error),
                        other => other,
                    })?;
                    for (other, other_info) in waiting.remove(&info.inode).unwrap_or_default() {
                        visit(other, other_info, Entry::HardLink(path.clone()))?;
                    }
                }
                FileKind::File if payload.remaining() == 0 => {
                    waiting.entry(info.inode).or_default().push((path, info));
                }
                FileKind::File => return Err(PAYLOAD_MISMATCH),
            }
        }
        if waiting.is_empty() { Ok(()) } else { Err(PAYLOAD_MISMATCH) }
    }

    /// Maps each path to its index in the header.
    fn indexes_by_path(&self) -> BTreeMap<&Path, usize> {
        let numbered = self.files.iter().enumerate();
        numbered.filter_map(|(index, file)| Some((file.path.as_deref()?, index))).collect()
    }
}

const PAYLOAD_MISMATCH: ArchiveError = ArchiveError::NotAnRpm("the payload does not match the header");

/// Determines the payload's compression. If the header specifies gzip or nothing, rpm also accepts uncompressed data.
fn detect_compression(file: &mut impl Read, declared: Option<&str>) -> Result<Compression, ArchiveError> {
    match declared {
        None | Some("gzip") => {
            let mut magic = Vec::new();
            file.take(GZIP_MAGIC.len() as u64).read_to_end(&mut magic)?;
            Ok(if magic == GZIP_MAGIC { Compression::Gzip } else { Compression::None })
        }
        Some("xz") => Ok(Compression::Xz),
        Some("zstd") => Ok(Compression::Zstd),
        Some(_) => Err(ArchiveError::NotAnRpm("unsupported compression; expected gz, xz or zst")),
    }
}

#[cfg(test)]
mod tests;
