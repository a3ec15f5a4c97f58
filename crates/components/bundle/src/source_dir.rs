//! Builds a bundle from a source directory.
//!
//! ```text
//!   bundle.toml        name, version, reason, rules
//!   files/             overlaid on `/`: files/usr/lib/x.so becomes /usr/lib/x.so
//!   packages/         *.deb, *.rpm
//! ```
//!
//! Only a file's content and whether it is executable are used. The result therefore does not depend on the user who
//! created the directory, or on the umask. The default access applies only to new files ([`crate::access`]).

use crate::access::PRIVATE_MODE_MASK;
use crate::check::{ManifestError, check};
use crate::hashed::hash_stream;
use crate::manifest::{FILE_MODE, Manifest, NamedAccess, PROGRAM_MODE};
use model::stored::{
    Bundle, BundledArchive, BundledFile, BundledPackage, Content, Floor, OrderRule, PackageScheme,
    PackageVersion,
};
use model::{AbsolutePath, BaselineGeneration, ClusterId, ContentHash, Timestamp};
use packages::archive::Archive;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// Maximum size of `bundle.toml`, in bytes. Ten thousand lines take about half of this.
const TEXT_MAX: u64 = 1 << 20;

/// Maximum directory nesting under `files/`; real paths are shallower.
const DEPTH_MAX: usize = 64;

/// An error in reading a bundle's source directory.
#[derive(Debug, thiserror::Error)]
pub enum SourceDirError {
    /// A file or directory cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file is invalid.
    #[error("{}{}: {why}", path.display(), line.map(|line| format!(":{line}")).unwrap_or_default())]
    Invalid {
        /// Path of the file.
        path: PathBuf,
        /// Line number, starting at 1.
        line: Option<usize>,
        /// The problem, and the expected value.
        why: String,
    },
}

/// The contents of `bundle.toml`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct BundleToml {
    name: String,
    version: String,
    reason: String,
    #[serde(default)]
    requires: u64,
    /// Package files in installation order. Unlisted packages follow, sorted by file name.
    #[serde(default)]
    packages: Vec<String>,
    #[serde(default)]
    lowers: BTreeSet<String>,
    #[serde(default)]
    order: Vec<(String, String)>,
    #[serde(default)]
    floors: BTreeMap<String, FloorToml>,
    #[serde(default)]
    access: BTreeMap<AbsolutePath, AccessToml>,
}

#[derive(Debug, Deserialize)]
#[serde(
    untagged,
    expecting = "expected a version, or { version = \"4.0-1\", reason = \"…\" }; add scheme = \"rpm\" for RPM"
)]
enum FloorToml {
    Version(String),
    Full {
        version: String,
        #[serde(default)]
        reason: String,
        /// The version ordering scheme. Defaults to the scheme of the bundled package.
        scheme: Option<PackageScheme>,
    },
}

impl FloorToml {
    /// `scheme` supplies the version ordering scheme if the file does not specify one.
    fn into_floor(self, scheme: impl FnOnce() -> PackageScheme) -> Floor {
        let (version, reason, explicit) = match self {
            Self::Version(version) => (version, String::new(), None),
            Self::Full { version, reason, scheme } => (version, reason, scheme),
        };
        Floor { version, scheme: explicit.unwrap_or_else(scheme), reason }
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct AccessToml {
    /// Octal mode, as for chmod(1).
    mode: Option<String>,
    uid: Option<u32>,
    gid: Option<u32>,
}

/// The manifest built from a source directory, and the locations of its blobs.
#[derive(Debug)]
pub struct BundleSource {
    /// The manifest.
    pub manifest: Manifest,
    /// The source file of each blob.
    pub sources: BTreeMap<ContentHash, PathBuf>,
}

/// Reads a source directory, and builds and validates its manifest.
pub fn read(dir: &Path, cluster: Option<ClusterId>, made: Timestamp) -> Result<BundleSource, SourceDirError> {
    let path = dir.join("bundle.toml");
    let text = read_text(&path)?;
    let invalid = |line, why: String| SourceDirError::Invalid { path: path.clone(), line, why };
    let config: BundleToml = toml::from_str(&text).map_err(|error| {
        let line = error.span().map(|span| line_at(&text, span.start));
        invalid(line, error.message().replace('\n', "; "))
    })?;
    let mut sources = BTreeMap::new();
    let mut files = BTreeMap::new();
    let root = dir.join("files");
    if root.symlink_metadata().is_ok() {
        collect_files(&root, "", 0, &mut files, &mut sources)?;
    }
    let named = config.access.into_iter().map(|(path, access)| match set_access(&mut files, &path, access) {
        Ok(named) => Ok((path, named)),
        Err(why) => Err(invalid(find_line(&text, &path.to_string()), why)),
    });
    let named_access = Some(named.collect::<Result<_, _>>()?);
    let packages = read_packages(&dir.join("packages"), &config.packages, &mut sources, |name| {
        let why = format!("packages lists packages/{name}, which does not exist");
        invalid(find_line(&text, name), why)
    })?;
    let floor = |(package, floor): (String, FloorToml)| {
        let floor = floor.into_floor(|| infer_scheme(&package, &packages));
        (package, floor)
    };
    let floors = config.floors.into_iter().map(floor).collect();
    let bundle = Bundle {
        name: config.name,
        version: config.version,
        cluster,
        requires: BaselineGeneration(config.requires),
        made,
        reason: config.reason,
        files,
        packages,
        floors,
        order: config.order.into_iter().map(|(first, then)| OrderRule { first, then }).collect(),
        lowers: config.lowers,
    };
    check(&bundle).map_err(|error| invalid(line_of_error(&text, &error), error.to_string()))?;
    Ok(BundleSource { manifest: Manifest { bundle, named_access }, sources })
}

/// Looks for the offending value in `bundle.toml`, then for its key. A file under `files/` may have no line.
fn line_of_error(text: &str, ManifestError { what, why }: &ManifestError) -> Option<usize> {
    let quoted = why.split('`').nth(1).and_then(|word| find_line(text, word));
    quoted.or_else(|| find_line(text, what.split(' ').next_back()?))
}

/// Applies the owner and mode from the `access` table to a file. Returns the keys that the table sets.
fn set_access(
    files: &mut BTreeMap<AbsolutePath, BundledFile>,
    path: &AbsolutePath,
    access: AccessToml,
) -> Result<NamedAccess, String> {
    let file = files.get_mut(path).ok_or_else(|| {
        format!("`{path}` in access is not a file of this bundle; expected a path that exists under files/")
    })?;
    let named =
        NamedAccess { mode: access.mode.is_some(), uid: access.uid.is_some(), gid: access.gid.is_some() };
    (file.uid, file.gid) = (access.uid.unwrap_or(0), access.gid.unwrap_or(0));
    if let Some(mode) = access.mode {
        let read = u32::from_str_radix(&mode, 8).ok().filter(|mode| *mode <= 0o7777);
        file.mode = read.ok_or_else(|| {
            format!("`{mode}` in access is not a valid mode; expected an octal number such as 0755")
        })?;
    }
    Ok(named)
}

/// Infers a package's version scheme: that of the bundled package, else RPM if all bundled packages are, else dpkg.
fn infer_scheme(package: &str, packages: &[BundledArchive]) -> PackageScheme {
    let all = || packages.iter().map(|archive| &archive.package);
    match all().find(|bundled| bundled.name == package) {
        Some(bundled) => bundled.scheme,
        None if !packages.is_empty() && all().all(|bundled| bundled.scheme == PackageScheme::Rpm) => {
            PackageScheme::Rpm
        }
        None => PackageScheme::Dpkg,
    }
}

fn line_at(text: &str, offset: usize) -> usize {
    1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
}

/// Returns the number of the first line that contains `word`.
fn find_line(text: &str, word: &str) -> Option<usize> {
    text.lines().position(|line| !word.is_empty() && line.contains(word)).map(|at| at + 1)
}

fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> SourceDirError + '_ {
    |source| SourceDirError::Unreadable { path: path.to_owned(), source }
}

fn read_text(path: &Path) -> Result<String, SourceDirError> {
    let mut text = String::new();
    let file = File::open(path).map_err(unreadable(path))?;
    file.take(TEXT_MAX + 1).read_to_string(&mut text).map_err(unreadable(path))?;
    if text.len() as u64 > TEXT_MAX {
        let why = format!("the file is longer than {TEXT_MAX} bytes");
        return Err(SourceDirError::Invalid { path: path.to_owned(), line: None, why });
    }
    Ok(text)
}

/// Lists the entries of a directory by name.
fn list_entries(dir: &Path) -> Result<BTreeMap<String, PathBuf>, SourceDirError> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).map_err(unreadable(dir))? {
        let path = entry.map_err(unreadable(dir))?.path();
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
            return Err(SourceDirError::Invalid {
                path,
                line: None,
                why: "the file name is not valid UTF-8".to_owned(),
            });
        };
        found.insert(name.to_owned(), path);
    }
    Ok(found)
}

fn collect_files(
    dir: &Path,
    prefix: &str,
    depth: usize,
    files: &mut BTreeMap<AbsolutePath, BundledFile>,
    sources: &mut BTreeMap<ContentHash, PathBuf>,
) -> Result<(), SourceDirError> {
    let invalid = |path: &Path, why: &str| SourceDirError::Invalid {
        path: path.to_owned(),
        line: None,
        why: why.to_owned(),
    };
    if depth > DEPTH_MAX {
        return Err(invalid(dir, "directories are nested too deeply"));
    }
    for (name, path) in list_entries(dir)? {
        let metadata = path.symlink_metadata().map_err(unreadable(&path))?;
        let at = format!("{prefix}/{name}");
        if metadata.is_dir() {
            collect_files(&path, &at, depth + 1, files, sources)?;
            continue;
        }
        let to: AbsolutePath = at
            .parse()
            .map_err(|error: model::address::ParseAddressError| invalid(&path, &error.to_string()))?;
        let file = if metadata.is_symlink() {
            let target = std::fs::read_link(&path).map_err(unreadable(&path))?;
            let target = target.into_os_string().into_string();
            let target = target.map_err(|_| invalid(&path, "the link target is not valid UTF-8"))?;
            BundledFile { content: Content::Link(target), size: 0, mode: 0, uid: 0, gid: 0 }
        } else if metadata.is_file() {
            let (hash, size) = hash_file(&path)?;
            sources.insert(hash, path.clone());
            let mode = default_mode(&path, &metadata)?;
            BundledFile { content: Content::Blake3(hash), size, mode, uid: 0, gid: 0 }
        } else {
            return Err(invalid(&path, "a bundle can contain only regular files and symbolic links"));
        };
        files.insert(to, file);
    }
    Ok(())
}

/// Returns the mode of a new file for which `bundle.toml` sets none.
fn default_mode(path: &Path, metadata: &Metadata) -> Result<u32, SourceDirError> {
    let mode = if metadata.permissions().mode() & 0o111 == 0 { FILE_MODE } else { PROGRAM_MODE };
    let is_private = File::open(path).and_then(file_store::has_pem_private_key).map_err(unreadable(path))?;
    Ok(if is_private { mode & PRIVATE_MODE_MASK } else { mode })
}

fn hash_file(path: &Path) -> Result<(ContentHash, u64), SourceDirError> {
    let mut file = File::open(path).map_err(unreadable(path))?;
    hash_stream(&mut file, &mut |_| Ok(())).map_err(unreadable(path))
}

/// Reads the packages: first those in `named`, in that order, then the rest by file name.
fn read_packages(
    dir: &Path,
    named: &[String],
    sources: &mut BTreeMap<ContentHash, PathBuf>,
    missing: impl Fn(&str) -> SourceDirError,
) -> Result<Vec<BundledArchive>, SourceDirError> {
    let mut remaining = if dir.symlink_metadata().is_ok() { list_entries(dir)? } else { BTreeMap::new() };
    let mut ordered = Vec::new();
    for name in named {
        ordered.push(remaining.remove(name).ok_or_else(|| missing(name))?);
    }
    ordered.extend(remaining.into_values());
    let read_package = |path: PathBuf| {
        let invalid = |why: String| SourceDirError::Invalid { path: path.clone(), line: None, why };
        if path.extension().is_none_or(|extension| extension != "deb" && extension != "rpm") {
            return Err(invalid("expected a package, `NAME.deb` or `NAME.rpm`".to_owned()));
        }
        let mut file = File::open(&path).map_err(unreadable(&path))?;
        let archive = Archive::read(&mut file).map_err(|error| invalid(error.to_string()))?;
        let (blake3, size) = hash_file(&path)?;
        sources.insert(blake3, path);
        let PackageVersion { name, version, scheme } = archive.package();
        Ok(BundledArchive { package: BundledPackage { name, version, scheme, blake3 }, size })
    };
    ordered.into_iter().map(read_package).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_description_is_rejected_instead_of_truncated() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(TEXT_MAX).unwrap();
        assert_eq!(read_text(file.path()).unwrap().len() as u64, TEXT_MAX);
        file.as_file().set_len(TEXT_MAX + 1).unwrap();
        assert!(read_text(file.path()).unwrap_err().to_string().contains("longer than 1048576 bytes"));
    }
}
