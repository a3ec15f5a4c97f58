//! Builds a package file from an installed package, so that the package can be restored even if no repository offers
//! that version any longer.
//!
//! | Content | Source |
//! |---|---|
//! | `control` | dpkg's `status`, without the fields that describe the installation |
//! | maintainer scripts, triggers, `conffiles`, `md5sums`, … | dpkg's `info` directory |
//! | files, directories, links | the disk, with owners and permissions, following diversions |
//!
//! Every file with a recorded checksum must still match it, so that a damaged package is never saved as validated.
//! The package is not compressed, because it stays on this machine. Each file is streamed once, without buffering it.
//!
//! **Modified configuration files are omitted.** Otherwise dpkg would treat the modified file as the package's
//! version and overwrite it without prompting at the next upgrade. The file stays on disk unchanged and dpkg keeps the
//! original checksum; the only effect is that `dpkg -S` does not find the file until then. A deleted configuration
//! file stays deleted.

mod archive;

use crate::DatabaseError;
use crate::archive::file_name;
use crate::dpkg::{Dpkg, Package};
use archive::DebWriter;
use model::stored::{PackageScheme, PackageVersion};
use nonpoison::Mutex;
use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// Fields of `status` that describe the installation instead of the package.
const INSTALLATION_FIELDS: [&str; 5] =
    ["Status", "Conffiles", "Config-Version", "Triggers-Pending", "Triggers-Awaited"];

/// Directories whose files may be missing: minimal systems omit them (dpkg's `path-exclude`), or a reboot clears them.
const OPTIONAL_DIRS: [&str; 11] = [
    "/usr/share/doc/",
    "/usr/share/man/",
    "/usr/share/info/",
    "/usr/share/locale/",
    "/usr/share/help/",
    "/usr/share/lintian/",
    "/usr/share/linda/",
    "/run/",
    "/var/run/",
    "/var/cache/",
    "/tmp/",
];

/// Serializes repacking, because two threads that repack the same package would write to the same path.
static REPACK_LOCK: Mutex<()> = Mutex::new(());

/// A package file built by [`repack`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Repacked {
    /// The package's name.
    pub name: String,
    /// The package's version.
    pub version: String,
    /// `amd64`, `all`, …
    pub architecture: String,
    /// Path of the package file: [`file_name`] in the requested directory.
    pub file: PathBuf,
}

/// An error in building a package file.
#[derive(Debug, thiserror::Error)]
pub enum RepackError {
    /// The database cannot be read.
    #[error(transparent)]
    Database(#[from] DatabaseError),
    /// The package is not installed.
    #[error("package {name} is not installed on this system; run `dpkg -l` to list the installed packages")]
    NotInstalled {
        /// Name of the package.
        name: String,
    },
    /// The package is installed for several architectures.
    #[error("package {name} is installed for several architectures; specify one of {}", all.join(", "))]
    Ambiguous {
        /// Name of the package.
        name: String,
        /// The architecture-qualified names.
        all: Vec<String>,
    },
    /// The package is half-installed or not configured.
    #[error("package {name} is not fully installed; run `dpkg --audit` for details")]
    NotFullyInstalled {
        /// Name of the package.
        name: String,
    },
    /// A file of the package is modified or missing.
    #[error(
        "cannot save package {name} because {} {why}; reinstall {name} {version} from a repository",
        path.display()
    )]
    Broken {
        /// Name of the package.
        name: String,
        /// Version of the package.
        version: String,
        /// Path of the file.
        path: PathBuf,
        /// Description of the defect.
        why: &'static str,
    },
    /// A file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// The operating system error.
        source: io::Error,
    },
    /// The package file cannot be written.
    #[error("cannot write {}: {source}", path.display())]
    Unwritable {
        /// Path of the file.
        path: PathBuf,
        /// The operating system error.
        source: io::Error,
    },
}

/// Builds a package file in the directory `into` from the package `name` (or `NAME:ARCHITECTURE`) installed on the
/// system at `root`. The file appears atomically, even across a power failure.
///
/// After a [`RepackError`], the destination has no package file or still has the previous one.
pub fn repack(root: &Path, name: &str, into: &Path) -> Result<Repacked, RepackError> {
    let _packing = REPACK_LOCK.lock();
    let not_installed = || RepackError::NotInstalled { name: name.to_owned() };
    let dpkg = Dpkg::read(root)?.ok_or_else(not_installed)?;
    let package = match dpkg.find_by_name(name).collect::<Vec<_>>()[..] {
        [] => return Err(not_installed()),
        [package] if package.is_fully_installed => package,
        [_] => return Err(RepackError::NotFullyInstalled { name: name.to_owned() }),
        ref several => {
            let all =
                several.iter().map(|package| format!("{}:{}", package.name, package.architecture)).collect();
            return Err(RepackError::Ambiguous { name: name.to_owned(), all });
        }
    };
    let stanza = dpkg.stanza(package)?.ok_or_else(not_installed)?;
    let (name, version) = (package.name.clone(), package.version.clone());
    let repacked = PackageVersion { name, version, scheme: PackageScheme::Dpkg };
    let file = into.join(file_name(&repacked, &package.architecture));
    let mut archive =
        DebWriter::create(&file, &build_control(&stanza), &list_control_files(&dpkg, package)?)?;
    InstalledFiles::read(&dpkg, package, &stanza)?.pack(root, &mut archive)?;
    archive.finish()?;
    let Package { name, version, architecture, .. } = package.clone();
    Ok(Repacked { name, version, architecture, file })
}

/// Builds the control file of a package from its stanza in `status`.
fn build_control(stanza: &str) -> String {
    let mut out = String::new();
    let mut is_retained = true;
    for line in stanza.lines() {
        if !line.starts_with([' ', '\t']) {
            let field = line.split(':').next().unwrap_or_default();
            is_retained = !INSTALLATION_FIELDS.iter().any(|name| name.eq_ignore_ascii_case(field));
        }
        if is_retained {
            out.extend([line, "\n"]);
        }
    }
    out
}

/// Returns the package's control files in `info/`, except the file list, which dpkg generates. Their extensions have
/// no dot, but package names can: `python3.11.list` does not belong to `python3`.
fn list_control_files(dpkg: &Dpkg, package: &Package) -> Result<Vec<(String, PathBuf)>, RepackError> {
    let list = dpkg.info_path(package, "list");
    let dir = list.parent().unwrap_or(&list);
    let unreadable = |source| RepackError::Unreadable { path: dir.to_owned(), source };
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        let kind = path.extension().and_then(OsStr::to_str).filter(|kind| *kind != "list");
        if let Some(kind) = kind.filter(|_| path.file_stem() == list.file_stem()) {
            found.push((kind.to_owned(), path));
        }
    }
    found.sort();
    Ok(found)
}

/// The files of a package according to dpkg's database.
struct InstalledFiles<'a> {
    dpkg: &'a Dpkg,
    package: &'a Package,
    /// The file list in unpack order, with directories before their contents.
    list: Vec<u8>,
    /// Checksums, by path.
    sums: HashMap<Vec<u8>, String>,
    /// Original checksums of the configuration files, or a placeholder word if the checksum is unknown.
    configuration: HashMap<Vec<u8>, String>,
}

impl<'a> InstalledFiles<'a> {
    fn read(dpkg: &'a Dpkg, package: &'a Package, stanza: &str) -> Result<Self, RepackError> {
        let path = dpkg.info_path(package, "list");
        let list = std::fs::read(&path).map_err(|source| RepackError::Unreadable { path, source })?;
        // Some packages have no `md5sums`.
        let sums = std::fs::read(dpkg.info_path(package, "md5sums")).unwrap_or_default();
        let parse_line = |line: &[u8]| {
            let (sum, path) = line.split_at_checked(32)?;
            let path = [b"/", path.strip_prefix(b"  ")?].concat();
            Some((path, String::from_utf8_lossy(sum).into_owned()))
        };
        let sums = sums.split(|byte| *byte == b'\n').filter_map(parse_line).collect();
        Ok(Self { dpkg, package, list, sums, configuration: parse_conffiles(stanza) })
    }

    fn pack(&self, root: &Path, archive: &mut DebWriter) -> Result<(), RepackError> {
        let lines = || self.list.split(|byte| *byte == b'\n').filter(|line| line.starts_with(b"/"));
        // A path with children was a directory in the package, even if it is now a symlink like `/lib`.
        let dirs: HashSet<&[u8]> = lines().filter_map(parent).collect();
        for listed in lines() {
            let disk_path = self.disk_path(root, listed);
            let path = Path::new(OsStr::from_bytes(listed));
            let is_dir = dirs.contains(listed) || listed == b"/.";
            let metadata = if is_dir { disk_path.metadata() } else { disk_path.symlink_metadata() };
            let metadata = match metadata {
                Ok(metadata) => metadata,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    if self.may_be_missing(listed) {
                        continue;
                    }
                    return Err(self.broken_error(disk_path, "is missing"));
                }
                Err(source) => return Err(RepackError::Unreadable { path: disk_path, source }),
            };
            if metadata.is_dir() {
                archive.append_dir(path, &metadata)?;
                continue;
            }
            let configuration = self.configuration.get(listed);
            if configuration.is_some_and(|sum| !archive::has_checksum(&disk_path, sum)) {
                continue;
            }
            let sum = configuration.or_else(|| self.sums.get(listed));
            if metadata.is_symlink() && sum.is_none() {
                archive.append_symlink(path, &disk_path, &metadata)?;
            } else if !metadata.is_file() {
                return Err(self.broken_error(disk_path, "is no longer a regular file"));
            } else if !archive.append_file(path, &disk_path, &metadata, sum.map(String::as_str))? {
                return Err(self.broken_error(disk_path, "does not match its recorded checksum"));
            }
        }
        Ok(())
    }

    /// Returns the location of a listed file on disk.
    fn disk_path(&self, root: &Path, listed: &[u8]) -> PathBuf {
        // Diversions are held as strings, so a path that is not UTF-8 is treated as not diverted.
        let diverted = std::str::from_utf8(listed).map(|text| self.dpkg.apply_diversions(text, self.package));
        let diverted = diverted.map_or_else(|_| listed.to_owned(), String::into_bytes);
        root.join(OsStr::from_bytes(diverted.strip_prefix(b"/").unwrap_or(&diverted)))
    }

    fn may_be_missing(&self, listed: &[u8]) -> bool {
        self.configuration.contains_key(listed)
            || OPTIONAL_DIRS.iter().any(|dir| listed.starts_with(dir.as_bytes()))
    }

    fn broken_error(&self, path: PathBuf, why: &'static str) -> RepackError {
        let Package { name, version, .. } = self.package.clone();
        RepackError::Broken { name, version, path, why }
    }
}

fn parent(path: &[u8]) -> Option<&[u8]> {
    let end = path.iter().rposition(|byte| *byte == b'/')?;
    Some(&path[..end]).filter(|parent| !parent.is_empty())
}

/// Parses the `Conffiles` field of `status`. Each line has a path, a checksum, and optionally a flag which means that
/// the file is not part of this version.
fn parse_conffiles(stanza: &str) -> HashMap<Vec<u8>, String> {
    let lines = stanza.lines().skip_while(|line| !line.starts_with("Conffiles:")).skip(1);
    let parse_line = |line: &str| {
        let line = line.trim();
        let plain = line.trim_end_matches(" remove-on-upgrade").trim_end_matches(" obsolete");
        let (path, sum) = plain.rsplit_once(' ')?;
        // The placeholder never matches a checksum, so the file is omitted from the package.
        let sum = if plain == line { sum } else { "obsolete" };
        Some((path.as_bytes().to_vec(), sum.to_owned()))
    };
    lines.take_while(|line| line.starts_with(' ')).filter_map(parse_line).collect()
}
