//! Reads and names files of any kind. The functions block, so call them through `Host::with_data_dir`.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _};
use std::path::{Path, PathBuf};

/// Makes the entry of `path` in its parent directory durable.
pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

/// An unused sibling such as `NAME.replaced-2`.
pub(super) fn unused_sibling(dir: &Path, label: &str) -> PathBuf {
    let mut candidates = (1u32..).map(|number| dir.with_added_extension(format!("{label}-{number}")));
    candidates.find(|path| path.symlink_metadata().is_err()).unwrap_or_default()
}

pub(super) fn sorted_file_names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.extend(entry?.file_name().into_string());
    }
    names.sort_unstable();
    Ok(names)
}

/// The name that a line of a configuration file sets, in lower case.
pub(super) fn setting_name(line: &str) -> String {
    line.trim_start().split([' ', '=', '\t']).next().unwrap_or_default().to_ascii_lowercase()
}

/// The text of a configuration file in any encoding; empty if it is missing.
pub(super) fn read_config_file(path: &Path) -> io::Result<String> {
    Ok(optional_fs::read_text(path)?.unwrap_or_default())
}

/// The last `bytes` bytes of a file, as text.
pub(super) fn read_tail(path: &Path, bytes: u64) -> io::Result<String> {
    let (mut file, mut tail) = (File::open(path)?, Vec::new());
    file.seek(io::SeekFrom::Start(file.metadata()?.len().saturating_sub(bytes)))?;
    file.take(bytes).read_to_end(&mut tail)?;
    Ok(String::from_utf8_lossy(&tail).into_owned())
}
