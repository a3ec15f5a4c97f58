//! A file that the dynamic loader would load.

use std::path::PathBuf;

/// A file that would be loaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadedFile {
    /// The requested name: a `DT_NEEDED` entry, or the path given by the caller.
    pub name: String,
    /// The path that the loader would use.
    pub path: PathBuf,
    /// The path with symbolic links resolved. Its file name often shows a version that the contents do not.
    pub real_path: PathBuf,
    /// The first file that required this one; `None` for the file being checked.
    pub needed_by: Option<PathBuf>,
}
