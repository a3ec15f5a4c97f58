//! Determines the files that a bundle installs on a node: its own files and those in its packages.
//!
//! Packages are untrusted, because the signer may have obtained them from a third party. Each is unpacked up to a size
//! limit, one file at a time, and only hashes and symbols are retained.

use crate::hashed::hash_stream;
use baselines::bundle::{Contents, IncomingFile};
use file_store::{Store, StoreError};
use model::stored::{Bundle, Component, Content, PackageVersion, SymbolSet};
use model::{AbsolutePath, ContentHash};
use packages::System;
use packages::archive::{Archive, ArchiveError, Entry, EntryAccess};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// Maximum unpacked size of a package, in bytes. Debian's largest (games and debug symbols) have 3 to 4 GiB.
const UNPACKED_MAX: u64 = 4 << 30;

/// Maximum number of files in a package, about twice that of Debian's largest.
const FILES_MAX: usize = 200_000;

/// Maximum size of an ELF file that is buffered for parsing, in bytes. Larger than any known library (see `elf`).
const LIBRARY_MAX: u64 = 256 << 20;

/// An error in reading the contents of a bundle.
#[derive(Debug, thiserror::Error)]
pub enum ContentsError {
    /// A blob cannot be read from the store.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A package cannot be read.
    #[error("cannot read the package {name}: {source}")]
    Package {
        /// Name of the package.
        name: String,
        /// The cause.
        source: ArchiveError,
    },
    /// A package does not match the manifest.
    #[error("the manifest lists the package {name} {version}, but the archive contains {found}")]
    PackageMismatch {
        /// Package name according to the manifest.
        name: String,
        /// Package version according to the manifest.
        version: String,
        /// Name and version found in the archive.
        found: String,
    },
}

/// Reads the contents of a bundle whose blobs are in `store`. `system` is the target system.
pub fn contents(bundle: &Bundle, store: &Store, system: &System) -> Result<Contents, ContentsError> {
    contents_with_limit(bundle, store, system, UNPACKED_MAX)
}

pub(crate) fn contents_with_limit(
    bundle: &Bundle,
    store: &Store,
    system: &System,
    unpacked_max: u64,
) -> Result<Contents, ContentsError> {
    let mut contents = Contents::default();
    for archive in &bundle.packages {
        let package = archive.package.package_version();
        let mut file = store.open_file(&archive.package.blake3)?;
        let failed = |source| ContentsError::Package { name: package.name.clone(), source };
        let read = Archive::read(&mut file).map_err(failed)?;
        let found = read.package();
        if found != package {
            let PackageVersion { name, version, .. } = package;
            let found = format!("{} {}", found.name, found.version);
            return Err(ContentsError::PackageMismatch { name, version, found });
        }
        let files = read_package_files(&read, &mut file, system, unpacked_max).map_err(failed)?;
        contents.packages.push((package, files));
    }
    for (path, file) in &bundle.files {
        let (content, mode, uid, gid) = (file.content.clone(), file.mode, file.uid, file.gid);
        let (defines, symbols, needs) = match &content {
            Content::Link(_) => Default::default(),
            Content::Blake3(hash) => {
                let read = inspect_file(&mut store.open_file(hash)?);
                read.map_err(|source| StoreError::Io { path: path.to_path_buf(), source })?.1
            }
        };
        let component = Component { content, mode, uid, gid, package: None, defines, symbols };
        contents.files.insert(path.clone(), IncomingFile { component, needs });
    }
    Ok(contents)
}

/// Extracts the packaged files listed in `wanted` (a baseline's components) into the store, where nodes can fetch them.
/// The package manager installs them anyway; the stored copies are used for later repairs.
pub fn store_packaged_files(
    bundle: &Bundle,
    store: &Store,
    system: &System,
    required: &BTreeMap<AbsolutePath, Component>,
) -> Result<(), ContentsError> {
    for archive in &bundle.packages {
        let failed = |source| ContentsError::Package { name: archive.package.name.clone(), source };
        let mut file = store.open_file(&archive.package.blake3)?;
        let read = Archive::read(&mut file).map_err(failed)?;
        let put = |path: PathBuf, _, entry: Entry<'_>| {
            let component = to_absolute_path(&path).and_then(|path| required.get(&path));
            let (Some(Component { content: Content::Blake3(hash), .. }), Entry::File(from)) =
                (component, entry)
            else {
                return Ok(());
            };
            match store.has(hash) {
                true => Ok(()),
                false => match store.put(hash, from) {
                    // Another package, or the bundle itself, provides different content for this path.
                    Ok(_) | Err(StoreError::HashMismatch { .. }) => Ok(()),
                    Err(error) => Err(ArchiveError::from(io::Error::other(error))),
                },
            }
        };
        read.for_each_entry(&mut file, system, UNPACKED_MAX, put).map_err(failed)?;
    }
    Ok(())
}

fn to_absolute_path(path: &Path) -> Option<AbsolutePath> {
    path.to_str()?.parse().ok()
}

fn read_package_files(
    package: &Archive,
    file: &mut File,
    system: &System,
    unpacked_max: u64,
) -> Result<BTreeMap<AbsolutePath, IncomingFile>, ArchiveError> {
    let configuration: BTreeSet<PathBuf> =
        package.configuration().iter().map(|path| system.links.resolve(path)).collect();
    let mut files: BTreeMap<AbsolutePath, IncomingFile> = BTreeMap::new();
    let visit = |path: PathBuf, owned: EntryAccess, entry: Entry<'_>| {
        if configuration.contains(&path) {
            return Ok(());
        }
        // A path that is not valid UTF-8 cannot be a component.
        let Some(path) = to_absolute_path(&path) else { return Ok(()) };
        if files.len() >= FILES_MAX {
            return Err(ArchiveError::TooLarge { what: "files, their number being", most: FILES_MAX as u64 });
        }
        let EntryAccess { mode, uid, gid } = owned;
        let (content, (defines, symbols, needs), mode) = match entry {
            Entry::Link(target) => (Content::Link(target), Default::default(), 0),
            Entry::File(from) => {
                let (hash, facts) = inspect_file(from)?;
                (Content::Blake3(hash), facts, mode)
            }
            Entry::HardLink(other) => {
                let same = to_absolute_path(&other).and_then(|other| files.get(&other)).cloned();
                files.extend(same.map(|same| (path, same)));
                return Ok(());
            }
        };
        let component = Component { content, mode, uid, gid, package: None, defines, symbols };
        files.insert(path, IncomingFile { component, needs });
        Ok(())
    };
    package.for_each_entry(file, system, unpacked_max, visit)?;
    Ok(files)
}

/// ELF metadata of a file: the versions and symbols that it defines, and the libraries that it needs.
type ElfMetadata = (Vec<String>, Option<SymbolSet>, BTreeSet<String>);

/// Hashes a file and, if it is a library or program, extracts its ELF metadata.
fn inspect_file(from: &mut dyn Read) -> io::Result<(ContentHash, ElfMetadata)> {
    const MAGIC: &[u8] = b"\x7fELF";
    let (mut buffer, mut is_buffering) = (Vec::new(), true);
    let (hash, _) = hash_stream(from, &mut |bytes| {
        if is_buffering {
            buffer.extend_from_slice(bytes);
            let begins = buffer.len().min(MAGIC.len());
            is_buffering = buffer[..begins] == MAGIC[..begins] && buffer.len() as u64 <= LIBRARY_MAX;
        }
        Ok(())
    })?;
    let image = if is_buffering { elf::Image::parse(&buffer).ok() } else { None };
    let facts = image.map(|image| {
        let (defines, symbols) = baselines::symbols::defined_symbols(&image);
        (defines, symbols, image.needed.into_iter().collect())
    });
    Ok((hash, facts.unwrap_or_default()))
}
