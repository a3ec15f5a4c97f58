//! Size-limited reading of files and standard input, and writing of secrets to files that only the owner can read.

use crate::failure::CliError;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Half of a node's request size limit, because JSON escapes each newline as two characters. A configuration
/// with thousands of groups is still smaller.
const CLUSTER_CONFIG_BYTES_MAX: u64 = 2 << 20;

/// Returns the directory in which the file `path` is to be created. Fails if it does not exist.
pub(crate) fn existing_parent_dir(path: &Path) -> io::Result<&Path> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    match dir.try_exists()? {
        true => Ok(dir),
        false => Err(io::Error::new(
            io::ErrorKind::NotFound,
            format!("directory {} does not exist", dir.display()),
        )),
    }
}

/// Reads a cluster configuration (`-` is standard input). Returns its text and its name for use in messages.
pub(crate) fn read_cluster_config(path: &Path) -> Result<(String, String), CliError> {
    if path.as_os_str() == "-" {
        let text = read_stdin("the cluster configuration", CLUSTER_CONFIG_BYTES_MAX)?;
        return Ok((text, "standard input".to_owned()));
    }
    let read = read_text(path, "the cluster configuration", CLUSTER_CONFIG_BYTES_MAX);
    let text = match path.exists() {
        true => read?,
        false => read.map_err(|failure| {
            failure.next("steadfast export > FILE, on a node, to save the last applied configuration")
        })?,
    };
    Ok((text, path.display().to_string()))
}

/// Reads a UTF-8 file of at most `bytes_max` bytes. `what` describes the file in error messages.
pub(crate) fn read_text(path: &Path, what: &str, bytes_max: u64) -> Result<String, CliError> {
    let description = format!("{what} {}", path.display());
    let bytes = File::open(path).and_then(|file| read_bounded(file, bytes_max));
    decode_text(bytes, &description, bytes_max)
}

/// Reads one line of at most `bytes_max` bytes from standard input. It does not wait for end of file, so it works
/// with a terminal and with a pipe that stays open.
pub(crate) fn read_stdin_line(what: &str, bytes_max: u64) -> Result<String, CliError> {
    let mut bytes = Vec::new();
    let read = BufReader::new(io::stdin().lock()).take(bytes_max + 1).read_until(b'\n', &mut bytes);
    decode_text(read.map(|_| bytes), &format!("{what} from standard input"), bytes_max)
}

/// Reads all of standard input as UTF-8 text of at most `bytes_max` bytes.
pub(crate) fn read_stdin(what: &str, bytes_max: u64) -> Result<String, CliError> {
    let bytes = read_bounded(io::stdin().lock(), bytes_max);
    decode_text(bytes, &format!("{what} from standard input"), bytes_max)
}

/// Reads at most `bytes_max + 1` bytes, so that the caller can detect oversized input without reading all of it.
pub(crate) fn read_bounded(from: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(bytes_max + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Converts the result of [`read_bounded`] to text. `description` names the input in error messages.
pub(crate) fn decode_text(
    bytes: io::Result<Vec<u8>>,
    description: &str,
    bytes_max: u64,
) -> Result<String, CliError> {
    let failure = || CliError::new(format!("cannot read {description}"));
    let bytes = bytes.map_err(|error| failure().because(error))?;
    if bytes.len() as u64 > bytes_max {
        return Err(failure().because(format!("the input is longer than {} KiB", bytes_max >> 10)));
    }
    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = 1 + valid.iter().filter(|byte| **byte == b'\n').count();
        failure().because(format!("line {line} is not UTF-8"))
    })
}

/// Files that are created before their contents are known, so that a secret that is issued only once is not lost
/// to a full disk or a permission error. If this value is dropped before `fill` is called, the files are removed.
pub(crate) struct NewFiles {
    files: Vec<(PathBuf, File)>,
}

impl NewFiles {
    /// Creates the directory if necessary, then the files with mode 0600. Fails if any of the files exists.
    pub(crate) fn create(dir: &Path, names: &[&str]) -> Result<Self, CliError> {
        let create_error = |path: &Path, error: io::Error| {
            let next = match error.kind() {
                io::ErrorKind::AlreadyExists => "choose another directory, or move the existing file away",
                _ => "choose a directory in which you can create files",
            };
            CliError::new(format!("cannot create {}", path.display())).because(error).next(next)
        };
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)
            .map_err(|error| create_error(dir, error))?;
        let mut created = Self { files: Vec::new() };
        for name in names {
            let path = dir.join(name);
            let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
            let file = file.map_err(|error| create_error(&path, error))?;
            created.files.push((path, file));
        }
        Ok(created)
    }

    /// Writes and syncs `contents` in the order of the names given to `create`, and returns the paths.
    pub(crate) fn fill(mut self, contents: &[impl AsRef<[u8]>]) -> Result<Vec<PathBuf>, CliError> {
        let files = std::mem::take(&mut self.files);
        for ((path, file), content) in files.iter().zip(contents) {
            let mut file = file;
            file.write_all(content.as_ref())
                .and_then(|()| file.sync_all())
                .map_err(|error| CliError::new(format!("cannot write {}", path.display())).because(error))?;
        }
        Ok(files.into_iter().map(|(path, _)| path).collect())
    }
}

impl Drop for NewFiles {
    fn drop(&mut self) {
        for (path, _) in &self.files {
            // The files are empty. If one cannot be removed, the next attempt reports it.
            let _ = std::fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn oversized_or_non_utf8_input_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        std::fs::write(&path, b"good\nb\xffd\n").unwrap();
        let render = |failure: CliError| failure.render();
        assert!(render(read_text(&path, "the file", 99).unwrap_err()).contains("line 2 is not UTF-8"));
        assert!(render(read_text(&path, "the file", 3).unwrap_err()).contains("longer than"));
        assert!(render(read_text(dir.path(), "the file", 99).unwrap_err()).contains("directory"));
        let zero = read_text(Path::new("/dev/zero"), "the file", 1 << 20).unwrap_err();
        assert!(render(zero).contains("longer than 1024 KiB"));
    }

    #[test]
    fn new_files_are_private_and_never_overwrite() {
        let dir = tempfile::tempdir().unwrap();
        let subdir = dir.path().join("a/b");
        let created = NewFiles::create(&subdir, &["x", "y"]).unwrap().fill(&["1", "2"]).unwrap();
        assert_eq!(std::fs::read_to_string(&created[1]).unwrap(), "2");
        assert_eq!(created[0].metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let second_error = NewFiles::create(&subdir, &["z", "y"]).map(drop).unwrap_err();
        assert!(second_error.render().contains("a/b/y"), "{}", second_error.render());
        assert!(second_error.render().contains("choose another directory"));
        assert!(!subdir.join("z").exists(), "a failed attempt leaves no files");
        assert_eq!(std::fs::read_to_string(&created[1]).unwrap(), "2");
    }
}
