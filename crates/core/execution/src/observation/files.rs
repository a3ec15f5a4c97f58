//! Compares the files that a service uses on its owner with those of a standby.

use crate::drill::faults::{FaultKind, NoteKind};
use model::Timestamp;
use model::stored::{CertificateValidity, PackageVersion};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// A file or directory on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedFile {
    pub content: FileContent,
    /// The package that has installed it. Only the owner looks that up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub package: Option<PackageVersion>,
    /// False if the permissions deny the service's user access. On the owner, also if that user need not have it.
    pub is_readable: bool,
}

/// The part of a file's content that is compared.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileContent {
    /// A digest of a text file.
    Text(u64),
    /// A digest of the names in a directory.
    Directory(u64),
    /// Each node may have its own, so only the validity matters.
    Certificate(CertificateValidity),
    /// A binary file, a private key, or a packaged program.
    Other,
}

/// A source of facts about a service's files that has failed on its owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum FootprintGap {
    #[error("it is unknown which files it reads, because the owner cannot trace them; see the owner's log")]
    FileTrace,
    #[error(
        "it is unknown which of its files are packaged, because the owner cannot read its package database"
    )]
    PackageDatabase,
}

/// How a standby's package differs from the one that has installed a file on the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PackageMatch {
    /// The versions are equal, the standby lacks the package, or the file belongs to none.
    Comparable,
    /// The standby has another version, so an update is in progress.
    OtherVersion,
    /// The standby lacks the package, and has another version of another of the service's packages.
    AbsentDuringUpdate,
}

/// A way in which a standby's file would keep the service from working as on its owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileFinding {
    Missing,
    Unreadable,
    Differs,
    HasOtherEntries,
    /// The certificate has expired, although the owner's has not.
    ExpiredOnlyHere(Timestamp),
    Expired(Timestamp),
    Expires(Timestamp),
}

impl FileFinding {
    /// Compares this node's file, if it exists, with the owner's.
    pub fn compare(now: Timestamp, owners: &UsedFile, own: Option<&UsedFile>) -> Option<Self> {
        let Some(own) = own else { return Some(Self::Missing) };
        match (&owners.content, &own.content) {
            _ if owners.is_readable && !own.is_readable => Some(Self::Unreadable),
            (FileContent::Certificate(theirs), FileContent::Certificate(ours))
                if ours.not_after <= now && now < theirs.not_after =>
            {
                Some(Self::ExpiredOnlyHere(ours.not_after))
            }
            (FileContent::Certificate(_), FileContent::Certificate(ours)) => Self::from_validity(now, ours),
            (FileContent::Other, _) => None,
            (theirs, ours) if theirs == ours => None,
            (FileContent::Directory(_), _) => Some(Self::HasOtherEntries),
            _ => Some(Self::Differs),
        }
    }

    /// The finding about a certificate that has expired or soon will.
    pub fn from_validity(now: Timestamp, validity: &CertificateValidity) -> Option<Self> {
        match validity.not_after {
            end if end <= now => Some(Self::Expired(end)),
            end => (validity.alarm_from() <= now).then_some(Self::Expires(end)),
        }
    }

    /// Whether an update explains the finding. The package of a library has its version in its name.
    pub fn is_explained_by(&self, package: PackageMatch, path: &Path) -> bool {
        let is_library = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"lib"));
        matches!(self, Self::Missing | Self::Differs | Self::HasOtherEntries)
            && (package == PackageMatch::OtherVersion
                || package == PackageMatch::AbsentDuringUpdate && is_library)
    }

    pub fn kind(&self) -> FaultKind {
        match self {
            Self::Missing | Self::Unreadable | Self::ExpiredOnlyHere(_) => FaultKind::Mismatch,
            Self::Differs | Self::HasOtherEntries => FaultKind::Note(NoteKind::Difference),
            Self::Expired(_) | Self::Expires(_) => FaultKind::Note(NoteKind::Expiry),
        }
    }

    /// A clause about the file.
    pub fn describe(&self, path: &Path) -> String {
        let path = path.display();
        match self {
            Self::Missing => format!("{path} is missing, and the service uses it on the owner"),
            Self::Unreadable => format!("the service's user cannot read {path}, unlike on the owner"),
            Self::Differs => format!("{path} differs from the owner's"),
            Self::HasOtherEntries => format!("{path} has other entries than on the owner"),
            Self::ExpiredOnlyHere(at) | Self::Expired(at) => {
                format!("the certificate {path} expired at {at}")
            }
            Self::Expires(at) => format!("the certificate {path} expires at {at}"),
        }
    }
}

#[cfg(test)]
crate::golden::formats!("observed-files": UsedFile, FileContent, FootprintGap);

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: u64) -> Timestamp {
        Timestamp::from_unix_ms(number * 86_400_000)
    }

    fn file(content: FileContent) -> UsedFile {
        UsedFile { content, package: None, is_readable: true }
    }

    fn certificate(last_day: u64) -> UsedFile {
        let path = "/etc/site.pem".parse().unwrap();
        file(FileContent::Certificate(CertificateValidity {
            path,
            not_before: day(0),
            not_after: day(last_day),
        }))
    }

    #[test]
    fn standby_needs_a_readable_file_with_the_same_text_or_a_valid_certificate() {
        let (text, binary) = (file(FileContent::Text(1)), file(FileContent::Other));
        let private = UsedFile { is_readable: false, ..text.clone() };
        for (owners, own, expected) in [
            (&text, Some(&text), None),
            (&binary, None, Some(FileFinding::Missing)),
            (&binary, Some(&text), None),
            (&text, Some(&private), Some(FileFinding::Unreadable)),
            (&private, Some(&private), None),
            (&text, Some(&file(FileContent::Text(2))), Some(FileFinding::Differs)),
            (&certificate(200), Some(&certificate(300)), None),
            (&certificate(200), Some(&certificate(110)), Some(FileFinding::Expires(day(110)))),
            (&certificate(200), Some(&certificate(90)), Some(FileFinding::ExpiredOnlyHere(day(90)))),
            (&certificate(90), Some(&certificate(90)), Some(FileFinding::Expired(day(90)))),
            (&certificate(200), Some(&text), Some(FileFinding::Differs)),
        ] {
            assert_eq!(FileFinding::compare(day(100), owners, own), expected, "{owners:?} {own:?}");
        }
    }

    #[test]
    fn update_explains_other_files_but_not_a_missing_package() {
        let explains = |package, path| FileFinding::Missing.is_explained_by(package, Path::new(path));
        assert!(explains(PackageMatch::OtherVersion, "/usr/lib/python3/a.py"));
        assert!(explains(PackageMatch::AbsentDuringUpdate, "/usr/lib/libicuuc.so.72.1"));
        assert!(!explains(PackageMatch::AbsentDuringUpdate, "/usr/lib/python3/a.py"));
        assert!(!explains(PackageMatch::Comparable, "/usr/lib/libicuuc.so.72.1"));
        assert!(!FileFinding::Unreadable.is_explained_by(PackageMatch::OtherVersion, Path::new("/etc/a")));
    }
}
