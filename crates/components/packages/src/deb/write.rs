//! Builds small Debian packages in memory: metadata only, or with a few small files.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;

/// A file to include in a package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewFile<'a> {
    /// The installation path, without a leading slash.
    pub path: &'a str,
    /// Content of the file.
    pub content: &'a [u8],
    /// Permissions, as in chmod(1).
    pub mode: u32,
}

/// Builds a package from a control file and `files`, all owned by root.
pub fn write(control: &str, files: &[NewFile<'_>]) -> io::Result<Vec<u8>> {
    let control = [NewFile { path: "./control", content: control.as_bytes(), mode: 0o644 }];
    let mut out = MAGIC.to_vec();
    write_member(&mut out, "debian-binary", b"2.0\n")?;
    write_member(&mut out, "control.tar.gz", &build_tar_gz(&control)?)?;
    write_member(&mut out, "data.tar.gz", &build_tar_gz(files)?)?;
    Ok(out)
}

/// The magic number of the outer ar(5) archive.
pub(crate) const MAGIC: &[u8] = b"!<arch>\n";

pub(crate) fn write_member(out: &mut impl Write, name: &str, content: &[u8]) -> io::Result<()> {
    write_member_header(out, name, content.len() as u64)?;
    out.write_all(content)?;
    out.write_all(if content.len() % 2 == 1 { b"\n" } else { b"" })
}

/// Writes the fixed-length header of an ar member.
pub(crate) fn write_member_header(out: &mut impl Write, name: &str, length: u64) -> io::Result<()> {
    writeln!(out, "{name:<16}{:<12}{:<6}{:<6}{:<8}{length:<10}`", 0, 0, 0, "100644")
}

fn tar_header(kind: tar::EntryType, length: usize, mode: u32) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_size(length as u64);
    header.set_mode(mode);
    header.set_mtime(0);
    header.set_entry_type(kind);
    header
}

fn build_tar_gz(files: &[NewFile<'_>]) -> io::Result<Vec<u8>> {
    let gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    let mut archive = tar::Builder::new(gzip);
    // dpkg creates only the directories that the archive contains.
    let dirs: BTreeSet<&Path> =
        files.iter().flat_map(|file| Path::new(file.path).ancestors().skip(1)).collect();
    for dir in dirs.into_iter().filter(|dir| !dir.as_os_str().is_empty()) {
        let mut header = tar_header(tar::EntryType::Directory, 0, 0o755);
        archive.append_data(&mut header, dir, io::empty())?;
    }
    for file in files {
        let mut header = tar_header(tar::EntryType::Regular, file.content.len(), file.mode);
        archive.append_data(&mut header, file.path, file.content)?;
    }
    archive.into_inner()?.finish()
}
