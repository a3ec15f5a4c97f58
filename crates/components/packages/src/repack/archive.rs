//! Writes a package to a temporary file, and renames the file into place when it is complete.

use super::RepackError;
use crate::deb::{MAGIC, write_member, write_member_header};
use crate::dpkg::checksum;
use md5::{Digest as _, Md5};
use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::io::{self, BufReader, BufWriter, Read, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use tar::{EntryType, Header};

/// The length field of an ar(5) member has ten digits.
const MEMBER_LENGTH_MAX: u64 = 9_999_999_999;

/// Size of the read and write buffers, in bytes.
const BUFFER_SIZE: usize = 128 << 10;

pub(super) struct DebWriter {
    path: PathBuf,
    temp_path: PathBuf,
    tar: tar::Builder<BufWriter<File>>,
    /// Offset of the `data.tar` member header, which is rewritten once the length is known.
    data_header_offset: u64,
    /// The first archived path of each hard-linked file, by device and inode number.
    hard_links: HashMap<(u64, u64), PathBuf>,
}

impl DebWriter {
    /// Starts a package with the control file `control` and further control files, given as name and source path.
    pub(super) fn create(
        path: &Path,
        control: &str,
        others: &[(String, PathBuf)],
    ) -> Result<Self, RepackError> {
        let control = control_archive(control, others)?;
        let temp_path = path.with_extension("deb-new");
        let unwritable = |source| RepackError::Unwritable { path: temp_path.clone(), source };
        // The package can contain files that only root may read.
        let open = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temp_path);
        let mut out = BufWriter::with_capacity(BUFFER_SIZE, open.map_err(unwritable)?);
        let begun = out.write_all(MAGIC).and_then(|()| {
            write_member(&mut out, "debian-binary", b"2.0\n")?;
            write_member(&mut out, "control.tar", &control)?;
            let header = out.stream_position()?;
            write_member_header(&mut out, "data.tar", 0).map(|()| header)
        });
        let header = begun.map_err(unwritable)?;
        let (path, tar) = (path.to_owned(), tar::Builder::new(out));
        Ok(Self { path, temp_path, tar, data_header_offset: header, hard_links: HashMap::new() })
    }

    pub(super) fn append_dir(&mut self, listed: &Path, metadata: &Metadata) -> Result<(), RepackError> {
        let mut header = tar_header(metadata, EntryType::Directory, 0);
        let done = self.tar.append_data(&mut header, archive_path(listed), io::empty());
        done.map_err(|source| self.unwritable(source))
    }

    pub(super) fn append_symlink(
        &mut self,
        listed: &Path,
        disk_path: &Path,
        metadata: &Metadata,
    ) -> Result<(), RepackError> {
        let to = disk_path.read_link();
        let to = to.map_err(|source| RepackError::Unreadable { path: disk_path.to_owned(), source })?;
        self.append_link_entry(listed, tar_header(metadata, EntryType::Symlink, 0), &to)
    }

    /// Appends a regular file. Returns `false` if it does not match `sum` or shrinks while it is read; the archive
    /// must then be discarded.
    pub(super) fn append_file(
        &mut self,
        listed: &Path,
        disk_path: &Path,
        metadata: &Metadata,
        sum: Option<&str>,
    ) -> Result<bool, RepackError> {
        if metadata.nlink() > 1 {
            let id = (metadata.dev(), metadata.ino());
            if let Some(other) = self.hard_links.get(&id).cloned() {
                return self
                    .append_link_entry(listed, tar_header(metadata, EntryType::Link, 0), &other)
                    .map(|()| true);
            }
            self.hard_links.insert(id, archive_path(listed).to_owned());
        }
        let unreadable = |source| RepackError::Unreadable { path: disk_path.to_owned(), source };
        let file = BufReader::with_capacity(BUFFER_SIZE, File::open(disk_path).map_err(unreadable)?);
        let mut reader = Md5Reader { inner: file.take(metadata.len()), digest: Md5::new(), error: None };
        let mut header = tar_header(metadata, EntryType::Regular, metadata.len());
        let done = self.tar.append_data(&mut header, archive_path(listed), &mut reader);
        if let Some(source) = reader.error {
            return Err(unreadable(source));
        }
        done.map_err(|source| self.unwritable(source))?;
        let is_complete = reader.inner.limit() == 0;
        Ok(is_complete && sum.is_none_or(|sum| sum == crate::dpkg::hex_digest(reader.digest)))
    }

    /// Appends a symlink or hard link entry, preserving the target byte for byte.
    fn append_link_entry(&mut self, listed: &Path, mut header: Header, to: &Path) -> Result<(), RepackError> {
        let done = match header.set_link_name_literal(to.as_os_str().as_encoded_bytes()) {
            Ok(()) => self.tar.append_data(&mut header, archive_path(listed), io::empty()),
            // The target is too long for the header.
            Err(_) => self.tar.append_link(&mut header, archive_path(listed), to),
        };
        done.map_err(|source| self.unwritable(source))
    }

    /// Completes the package and renames it into place.
    pub(super) fn finish(mut self) -> Result<(), RepackError> {
        self.close().map_err(|source| self.unwritable(source))
    }

    fn close(&mut self) -> io::Result<()> {
        self.tar.finish()?;
        let (out, header) = (self.tar.get_mut(), self.data_header_offset);
        let end = out.stream_position()?;
        out.seek(SeekFrom::Start(header))?;
        let mut empty = Vec::new();
        write_member_header(&mut empty, "data.tar", 0)?;
        let length = end - header - empty.len() as u64;
        if length > MEMBER_LENGTH_MAX {
            return Err(io::Error::new(
                io::ErrorKind::FileTooLarge,
                "the package exceeds the limit of 9 GiB",
            ));
        }
        write_member_header(out, "data.tar", length)?;
        out.flush()?;
        out.get_ref().sync_all()?;
        std::fs::rename(&self.temp_path, &self.path)?;
        self.path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
    }

    fn unwritable(&self, source: io::Error) -> RepackError {
        RepackError::Unwritable { path: self.temp_path.clone(), source }
    }
}

impl Drop for DebWriter {
    fn drop(&mut self) {
        // After a successful rename, the temporary file no longer exists.
        let _ = std::fs::remove_file(&self.temp_path);
    }
}

/// Returns whether a file is readable and has the checksum `sum`.
pub(super) fn has_checksum(file: &Path, sum: &str) -> bool {
    checksum(file).is_ok_and(|actual| actual == sum)
}

/// Builds `control.tar` in memory; it is only a few kilobytes.
fn control_archive(control: &str, others: &[(String, PathBuf)]) -> Result<Vec<u8>, RepackError> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut add = |name: &str, mode, bytes: &[u8]| {
        let mut header = Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(mode);
        archive.append_data(&mut header, name, bytes)
    };
    let in_memory = |path: &Path, source| RepackError::Unreadable { path: path.to_owned(), source };
    add("control", 0o644, control.as_bytes()).map_err(|source| in_memory(Path::new("control"), source))?;
    for (name, path) in others {
        let read = std::fs::read(path).and_then(|bytes| Ok((path.metadata()?.mode() & 0o777, bytes)));
        let added = read.and_then(|(mode, bytes)| add(name, mode, &bytes));
        added.map_err(|source| in_memory(path, source))?;
    }
    archive.into_inner().map_err(|source| in_memory(Path::new("control"), source))
}

fn tar_header(metadata: &Metadata, kind: EntryType, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(metadata.mode() & 0o7777);
    header.set_uid(metadata.uid().into());
    header.set_gid(metadata.gid().into());
    header.set_mtime(u64::try_from(metadata.mtime()).unwrap_or(0));
    header
}

/// Converts a listed path to its form in the archive. The root is `./` in archives and `/.` in dpkg's lists.
fn archive_path(listed: &Path) -> &Path {
    match listed.strip_prefix("/") {
        Ok(path) if !path.as_os_str().is_empty() => path,
        _ => Path::new("./"),
    }
}

/// Computes the MD5 checksum of the data read, and records read errors to distinguish them from write errors.
struct Md5Reader<R> {
    inner: R,
    digest: Md5,
    error: Option<io::Error>,
}

impl<R: Read> Read for Md5Reader<R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        match self.inner.read(to) {
            Ok(length) => {
                self.digest.update(&to[..length]);
                Ok(length)
            }
            Err(error) => {
                let kind = error.kind();
                self.error = Some(error);
                Err(kind.into())
            }
        }
    }
}
