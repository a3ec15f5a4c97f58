//! File system calls for files that may be missing. Only "not found" becomes a default value.
//!
//! A file that cannot be read is not an empty one: the caller may be out of file descriptors, lack a permission or have
//! a failed disk. These functions return such an error, with the path in its message and with its original kind.
//! `xtask/tests/discarded_errors.rs` rejects the forms that discard it, such as `fs::read(path).ok()` and `Path::exists`.

use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};

/// The test for the errors which mean that a file does not exist.
type IsMissing = fn(&io::Error) -> bool;

fn is_not_found(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
}

fn classify<T>(
    result: io::Result<T>,
    is_missing: IsMissing,
    verb: &str,
    path: &Path,
) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if is_missing(&error) => Ok(None),
        Err(error) => Err(io::Error::new(error.kind(), format!("cannot {verb} {}: {error}", path.display()))),
    }
}

fn to_text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
}

fn list_entries(dir: &Path, is_missing: IsMissing) -> io::Result<Vec<PathBuf>> {
    let list = || fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>();
    Ok(classify(list(), is_missing, "list", dir)?.unwrap_or_default())
}

/// Treats a missing file as the success of a call that removes or renames it.
pub fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if is_not_found(&error) { Ok(()) } else { Err(error) })
}

/// Reads a file.
pub fn read_bytes(path: impl AsRef<Path>) -> io::Result<Option<Vec<u8>>> {
    classify(fs::read(&path), is_not_found, "read", path.as_ref())
}

/// Reads a file as text. Bytes that are not UTF-8 are replaced.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<Option<String>> {
    Ok(read_bytes(path)?.map(to_text))
}

/// Reads the target of a symbolic link. Returns `None` also for a file of another type.
pub fn link_target(path: impl AsRef<Path>) -> io::Result<Option<PathBuf>> {
    let is_no_link = |error: &io::Error| is_not_found(error) || error.raw_os_error() == Some(libc::EINVAL);
    classify(fs::read_link(&path), is_no_link, "read the link", path.as_ref())
}

/// Resolves all symbolic links in a path.
pub fn canonical_path(path: impl AsRef<Path>) -> io::Result<Option<PathBuf>> {
    classify(fs::canonicalize(&path), is_not_found, "resolve", path.as_ref())
}

/// Reads the metadata of a file, following symbolic links.
pub fn read_metadata(path: impl AsRef<Path>) -> io::Result<Option<Metadata>> {
    classify(fs::metadata(&path), is_not_found, "access", path.as_ref())
}

/// Whether a file exists, following symbolic links.
pub fn is_present(path: impl AsRef<Path>) -> io::Result<bool> {
    Ok(read_metadata(path)?.is_some())
}

/// Whether a file exists or its state is unknown. For callers to which an existing file is the safe assumption.
pub fn may_exist(path: impl AsRef<Path>) -> bool {
    is_present(path).unwrap_or(true)
}

/// The paths of a directory's entries, in no particular order. A missing directory has none.
pub fn list_dir(dir: impl AsRef<Path>) -> io::Result<Vec<PathBuf>> {
    list_entries(dir.as_ref(), is_not_found)
}

/// Removes a file, unless it is missing.
pub fn remove_if_present(path: impl AsRef<Path>) -> io::Result<()> {
    classify(fs::remove_file(&path), is_not_found, "remove", path.as_ref()).map(drop)
}

/// The same for procfs, sysfs and the cgroup file system. If a process exits during a call, the kernel returns `ESRCH`.
/// If a device or a cgroup is removed during a call, it returns `ENODEV`. Both mean that the file is missing.
pub mod kernel {
    use super::{Path, PathBuf, classify, fs, io, is_not_found, list_entries, to_text};

    fn is_gone(error: &io::Error) -> bool {
        is_not_found(error) || matches!(error.raw_os_error(), Some(libc::ESRCH | libc::ENODEV))
    }

    /// Reads a file.
    pub fn read_bytes(path: impl AsRef<Path>) -> io::Result<Option<Vec<u8>>> {
        classify(fs::read(&path), is_gone, "read", path.as_ref())
    }

    /// Reads a file as text. Bytes that are not UTF-8 are replaced.
    pub fn read_text(path: impl AsRef<Path>) -> io::Result<Option<String>> {
        Ok(read_bytes(path)?.map(to_text))
    }

    /// Reads the target of a symbolic link.
    pub fn link_target(path: impl AsRef<Path>) -> io::Result<Option<PathBuf>> {
        classify(fs::read_link(&path), is_gone, "read the link", path.as_ref())
    }

    /// The paths of a directory's entries, in no particular order.
    pub fn list_dir(dir: impl AsRef<Path>) -> io::Result<Vec<PathBuf>> {
        list_entries(dir.as_ref(), is_gone)
    }

    /// The entries that are directories, such as the children of a cgroup.
    pub fn list_subdirs(dir: impl AsRef<Path>) -> io::Result<Vec<PathBuf>> {
        let list = || -> io::Result<Vec<PathBuf>> {
            let mut found = Vec::new();
            for entry in fs::read_dir(&dir)? {
                // These file systems report the type with the name, so this does not fail for a removed entry.
                let entry = entry?;
                found.extend(entry.file_type()?.is_dir().then(|| entry.path()));
            }
            Ok(found)
        };
        Ok(classify(list(), is_gone, "list", dir.as_ref())?.unwrap_or_default())
    }

    #[cfg(test)]
    #[test]
    fn process_that_exits_between_open_and_read_is_missing() {
        let mut child = std::process::Command::new("true").spawn().unwrap();
        let file = fs::File::open(format!("/proc/{}/stat", child.id())).unwrap();
        child.wait().unwrap();
        let error = io::read_to_string(file).unwrap_err();
        assert!(is_gone(&error) && !is_not_found(&error), "{error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_file_becomes_a_default() {
        let dir = tempfile::tempdir().unwrap();
        let (missing, cycle) = (dir.path().join("missing"), dir.path().join("cycle"));
        std::os::unix::fs::symlink(&cycle, &cycle).unwrap();
        assert_eq!((read_text(&missing).unwrap(), list_dir(&missing).unwrap()), (None, vec![]));
        assert!(!is_present(&missing).unwrap() && !may_exist(&missing));
        remove_if_present(&missing).unwrap();

        let errors = [
            read_text(&cycle).map(drop),
            canonical_path(&cycle).map(drop),
            is_present(&cycle).map(drop),
            list_dir(&cycle).map(drop),
            link_target(cycle.join("below")).map(drop),
            remove_if_present(cycle.join("below")),
            kernel::read_text(&cycle).map(drop),
            kernel::list_subdirs(&cycle).map(drop),
        ];
        for error in errors.map(Result::unwrap_err) {
            assert!(error.to_string().contains(cycle.to_str().unwrap()), "{error}");
        }
        assert!(may_exist(&cycle));
    }

    #[test]
    fn other_encodings_and_files_that_are_no_links_are_not_errors() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(&file, b"caf\xe9").unwrap();
        assert_eq!(read_text(&file).unwrap().unwrap(), "caf\u{fffd}");
        assert_eq!(link_target(&file).unwrap(), None);
    }
}
