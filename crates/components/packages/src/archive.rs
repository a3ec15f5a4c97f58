//! Reads a dpkg or rpm package file directly, without running the package manager.
//!
//! [`Archive`] is the interface common to both formats. The format is detected by magic number, not by file name.
//!
//! Package files are untrusted. Every read is bounded, nothing is written, and paths that contain `..` are ignored.

use crate::System;
use crate::deb::{Deb, MAGIC};
use crate::rpm_file::{self, RpmFile};
use model::stored::{PackageScheme, PackageVersion};
use std::collections::BTreeSet;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;

/// Maximum size of a single file that is extracted into memory, in bytes.
pub(crate) const FILE_SIZE_MAX: u64 = 256 << 20;

/// An error in reading a package file.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// An I/O or decompression error occurred.
    #[error("cannot read the package: {0}")]
    Unreadable(#[from] io::Error),
    /// The file has an unknown format.
    #[error("the file is neither a Debian package nor an RPM package")]
    Unknown,
    /// The file is not a valid Debian package.
    #[error("not a valid Debian package ({0})")]
    NotADeb(&'static str),
    /// The file is not a valid RPM package.
    #[error("not a valid RPM package ({0})")]
    NotAnRpm(&'static str),
    /// A part of the package exceeds its size limit.
    #[error("the package contains {what} of more than {most} bytes")]
    TooLarge {
        /// The part that is too large.
        what: &'static str,
        /// The limit.
        most: u64,
    },
    /// The user or group that owns a file in the package does not exist on the target system.
    #[error(
        "{} belongs to the {kind} `{name}`, which does not exist on this system; create the {kind} on every node with \
         `{kind}add --system {name}`",
        path.display()
    )]
    UnknownOwner {
        /// Path of the file.
        path: PathBuf,
        /// `user` or `group`.
        kind: &'static str,
        /// Name of the user or group.
        name: String,
    },
}

/// An entry of a package, passed to the visitor while the package is read.
pub enum Entry<'a> {
    /// A regular file. Its content can be read only during the visitor call.
    File(&'a mut dyn Read),
    /// A symlink, with its literal target.
    Link(String),
    /// A hard link to a file that was visited earlier.
    HardLink(PathBuf),
}

/// The content of a file that was extracted from a package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileContent {
    /// The bytes of a regular file.
    Bytes(Vec<u8>),
    /// The literal target of a symlink.
    Link(String),
}

/// The owner and permissions of a file in a package.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryAccess {
    /// Permissions, as in chmod(1).
    pub mode: u32,
    /// The user ID.
    pub uid: u32,
    /// The group ID.
    pub gid: u32,
}

/// The metadata of a package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Archive {
    /// A Debian package.
    Deb(Deb),
    /// An RPM package.
    Rpm(RpmFile),
}

impl Archive {
    /// Reads the metadata of a package file.
    pub fn read(file: &mut (impl Read + Seek)) -> Result<Self, ArchiveError> {
        let mut magic = Vec::new();
        file.seek(SeekFrom::Start(0))?;
        file.by_ref().take(MAGIC.len() as u64).read_to_end(&mut magic)?;
        if magic == MAGIC {
            Deb::read(file).map(Self::Deb)
        } else if magic.starts_with(&rpm_file::MAGIC) {
            RpmFile::read(file).map(Self::Rpm)
        } else {
            Err(ArchiveError::Unknown)
        }
    }

    /// Returns the name and version, as the package manager reports them after installation.
    pub fn package(&self) -> PackageVersion {
        let (name, version, scheme) = match self {
            Self::Deb(deb) => (&deb.name, &deb.version, PackageScheme::Dpkg),
            Self::Rpm(rpm) => (&rpm.name, &rpm.version, PackageScheme::Rpm),
        };
        PackageVersion { name: name.clone(), version: version.clone(), scheme }
    }

    /// `amd64`, `x86_64`, `all`, `noarch`, …
    pub fn architecture(&self) -> &str {
        match self {
            Self::Deb(deb) => &deb.architecture,
            Self::Rpm(rpm) => &rpm.architecture,
        }
    }

    /// Returns the configuration files, whose local changes package managers preserve.
    pub fn configuration(&self) -> &BTreeSet<PathBuf> {
        match self {
            Self::Deb(deb) => &deb.configuration,
            Self::Rpm(rpm) => &rpm.configuration,
        }
    }

    /// Calls `visit` for each entry except directories, with the path and owner that it will have on `system`.
    /// Decompresses at most `max_bytes`.
    pub fn for_each_entry(
        &self,
        file: &mut (impl Read + Seek),
        system: &System,
        max_bytes: u64,
        visit: impl FnMut(PathBuf, EntryAccess, Entry<'_>) -> Result<(), ArchiveError>,
    ) -> Result<(), ArchiveError> {
        match self {
            Self::Deb(deb) => deb.for_each_entry(file, &system.links, max_bytes, visit),
            Self::Rpm(rpm) => rpm.for_each_entry(file, system, max_bytes, visit),
        }
    }
}

/// Returns the file name under which a package is stored: `NAME_VERSION_ARCHITECTURE.deb` or `.rpm`. Colons are
/// percent-encoded as apt does. Underscores (valid in rpm names and versions) and slashes (possible in a damaged
/// database) are encoded too, so that [`parse_file_name`] recovers the original values.
pub fn file_name(package: &PackageVersion, architecture: &str) -> String {
    let part = |text: &str| {
        ESCAPES.iter().fold(text.to_owned(), |text, (plain, escaped)| text.replace(*plain, escaped))
    };
    let suffix = match package.scheme {
        PackageScheme::Dpkg => "deb",
        PackageScheme::Rpm => "rpm",
    };
    format!("{}_{}_{}.{suffix}", part(&package.name), part(&package.version), part(architecture))
}

/// Parses a file name produced by [`file_name`].
pub fn parse_file_name(name: &str) -> Option<PackageVersion> {
    let (rest, scheme) = match name.strip_suffix(".deb") {
        Some(rest) => (rest, PackageScheme::Dpkg),
        None => (name.strip_suffix(".rpm")?, PackageScheme::Rpm),
    };
    let part = |text: &str| {
        ESCAPES.iter().rev().fold(text.to_owned(), |text, (plain, escaped)| text.replace(escaped, plain))
    };
    let mut parts = rest.split('_');
    Some(PackageVersion { name: part(parts.next()?), version: part(parts.next()?), scheme })
}

/// Escape sequences. The percent sign comes first, so that the other sequences are not escaped twice.
const ESCAPES: [(&str, &str); 4] = [("%", "%25"), ("_", "%5f"), (":", "%3a"), ("/", "%2f")];

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Cursor;

    #[test]
    fn file_name_round_trips() {
        let package = |name: &str, version: &str, scheme| PackageVersion {
            name: name.to_owned(),
            version: version.to_owned(),
            scheme,
        };
        let helper = package("helper", "2:4.0~rc1-1", PackageScheme::Dpkg);
        assert_eq!(file_name(&helper, "amd64"), "helper_2%3a4.0~rc1-1_amd64.deb");
        let odd = package("gcc-c++_x%3a", "2:4.0_1-1/../..", PackageScheme::Rpm);
        let name = file_name(&odd, "x86_64");
        assert!(!name.contains('/'), "{name}");
        for package in [helper, odd] {
            assert_eq!(parse_file_name(&file_name(&package, "x86_64")), Some(package));
        }
        assert_eq!(parse_file_name("helper_4.0_amd64.part"), None);
    }

    #[test]
    fn unknown_format_is_reported() {
        for bytes in [&b""[..], b"x", b"PK\x03\x04 and more"] {
            let error = Archive::read(&mut Cursor::new(bytes)).unwrap_err();
            assert!(matches!(error, ArchiveError::Unknown), "{error}");
        }
    }
}
