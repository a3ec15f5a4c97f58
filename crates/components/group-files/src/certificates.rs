//! Finds the certificates in an archive whose expiry would interrupt the service.

use crate::archive::{Archive, Content, link_target};
use model::stored::CertificateValidity;
use model::{AbsolutePath, Timestamp};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use x509_parser::time::ASN1Time;

/// The number of certificates that a version records.
const CERTIFICATES_MAX: usize = 8;

/// A file with more certificates is a trust store, in which some root is always about to expire.
const CHAIN_LENGTH_MAX: usize = 10;

const PEM_HEADER: &str = "-----BEGIN CERTIFICATE-----";

/// The certificates whose alarms come first. A certificate that is in several files is listed once.
pub fn find_certificates(archive: &Archive) -> Vec<CertificateValidity> {
    let targets: BTreeSet<PathBuf> =
        archive.entries.iter().filter_map(|(path, entry)| link_target(path, entry)).collect();
    let series: BTreeSet<PathBuf> = targets.iter().filter_map(|target| without_number(target)).collect();
    let is_superseded =
        |path: &Path| !targets.contains(path) && without_number(path).is_some_and(|it| series.contains(&it));
    let in_use = archive.entries.iter().filter(|(path, _)| !is_superseded(path.as_path()));
    let mut found: Vec<_> = in_use
        .filter_map(|(path, entry)| match &entry.content {
            Content::File(bytes) => read_validity(path, bytes),
            _ => None,
        })
        .collect();
    found.sort_by_key(|certificate| (certificate.alarm_from(), certificate.not_after));
    found.dedup_by_key(|certificate| (certificate.not_before, certificate.not_after));
    found.truncate(CERTIFICATES_MAX);
    found
}

/// certbot keeps every certificate as `cert1.pem`, `cert2.pem` and so on, and links to the one in use.
fn without_number(path: &Path) -> Option<PathBuf> {
    let stem = path.file_stem()?.to_str()?;
    let name = stem.trim_end_matches(|c: char| c.is_ascii_digit());
    (name.len() < stem.len()).then(|| path.with_file_name(name))
}

/// The validity of the first certificate of a PEM file, or of a DER file.
pub fn read_validity(path: &AbsolutePath, bytes: &[u8]) -> Option<CertificateValidity> {
    let text = String::from_utf8_lossy(bytes);
    let pem = match text.find(PEM_HEADER) {
        Some(_) if text.matches(PEM_HEADER).count() > CHAIN_LENGTH_MAX => return None,
        Some(start) => Some(x509_parser::pem::parse_x509_pem(text[start..].as_bytes()).ok()?.1),
        None => None,
    };
    let (_, certificate) =
        x509_parser::parse_x509_certificate(pem.as_ref().map_or(bytes, |pem| &pem.contents)).ok()?;
    let convert = |time: ASN1Time| {
        Timestamp::from_unix_ms(u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1_000))
    };
    let validity = certificate.validity();
    Some(CertificateValidity {
        path: path.clone(),
        not_before: convert(validity.not_before),
        not_after: convert(validity.not_after),
    })
}
