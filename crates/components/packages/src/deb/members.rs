//! Parses the outer ar(5) archive of a Debian package, as specified in deb(5).

use crate::archive::ArchiveError;
use crate::unpack::Compression;
use std::io::{self, Read, Seek, SeekFrom};

const MAGIC: &[u8; 8] = b"!<arch>\n";
const HEADER_LEN: usize = 60;

/// Maximum number of members examined. Besides the two needed, there are `debian-binary` and any that dpkg ignores.
const MEMBERS_MAX: usize = 32;

/// A member of the ar archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Member {
    /// Offset of the member's data in the file.
    pub(super) start: u64,
    pub(super) length: u64,
    pub(super) compression: Compression,
}

/// Locates the members `control.tar.*` and `data.tar.*`.
pub(super) fn find(file: &mut (impl Read + Seek)) -> Result<(Member, Member), ArchiveError> {
    let end = file.seek(SeekFrom::End(0))?;
    file.seek(SeekFrom::Start(0))?;
    let mut magic = [0; MAGIC.len()];
    read_exact(file, &mut magic)?;
    if magic != *MAGIC {
        return Err(ArchiveError::NotADeb("the file is not an ar archive"));
    }
    let (mut offset, mut first, mut control) = (MAGIC.len() as u64, true, None);
    for _ in 0..MEMBERS_MAX {
        file.seek(SeekFrom::Start(offset))?;
        let mut header = [0; HEADER_LEN];
        read_exact(file, &mut header)?;
        let (name, length) = parse_header(&header)?;
        let start = offset + HEADER_LEN as u64;
        let after = start.checked_add(length).filter(|after| *after <= end);
        let after = after.ok_or(ArchiveError::NotADeb("the file is truncated"))?;
        if std::mem::take(&mut first) {
            check_format_version(file, name, length)?;
        } else if let Some(suffix) = name.strip_prefix("control.tar") {
            control = Some(Member { start, length, compression: parse_compression(suffix)? });
        } else if let Some(suffix) = name.strip_prefix("data.tar") {
            let data = Member { start, length, compression: parse_compression(suffix)? };
            return Ok((control.ok_or(ArchiveError::NotADeb("data.tar precedes control.tar"))?, data));
        }
        offset = after + length % 2;
    }
    Err(ArchiveError::NotADeb("no data.tar member"))
}

fn read_exact(file: &mut impl Read, buffer: &mut [u8]) -> Result<(), ArchiveError> {
    file.read_exact(buffer).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => ArchiveError::NotADeb("the file is truncated"),
        _ => ArchiveError::Unreadable(error),
    })
}

/// Parses the name and length fields of a member header; both are space-padded text.
fn parse_header(header: &[u8; HEADER_LEN]) -> Result<(&str, u64), ArchiveError> {
    let bad = || ArchiveError::NotADeb("a member header is damaged");
    let text = |range| std::str::from_utf8(&header[range]).map_err(|_| bad());
    if header[58..] != *b"`\n" {
        return Err(bad());
    }
    let name = text(0..16)?.trim_end().trim_end_matches('/');
    let length = text(48..58)?.trim_end().parse().map_err(|_| bad())?;
    Ok((name, length))
}

/// Checks the format version in the first member. Version 2 has been the only one since 1995.
fn check_format_version(file: &mut impl Read, name: &str, length: u64) -> Result<(), ArchiveError> {
    let mut version = [0; 2];
    if name == "debian-binary" && length >= 4 {
        read_exact(file, &mut version)?;
    }
    if version == *b"2." {
        Ok(())
    } else {
        Err(ArchiveError::NotADeb("the first member does not declare format 2"))
    }
}

fn parse_compression(suffix: &str) -> Result<Compression, ArchiveError> {
    match suffix {
        "" => Ok(Compression::None),
        ".gz" => Ok(Compression::Gzip),
        ".xz" => Ok(Compression::Xz),
        ".zst" => Ok(Compression::Zstd),
        _ => Err(ArchiveError::NotADeb("unsupported compression; expected gz, xz or zst")),
    }
}
