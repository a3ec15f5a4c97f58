//! Loads seed inputs from files.

use std::path::Path;

/// Reads the files in the given directories below `crates/`, sorted by name within each directory.
///
/// # Panics
/// Panics if a directory cannot be read.
pub(crate) fn read_files(dirs: &[&str]) -> Vec<Vec<u8>> {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut contents = Vec::new();
    for dir in dirs {
        let dir = crates.join(dir);
        let entries = std::fs::read_dir(&dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
        let mut paths: Vec<_> = entries.filter_map(|entry| entry.ok().map(|entry| entry.path())).collect();
        paths.sort();
        contents.extend(paths.iter().filter_map(|path| std::fs::read(path).ok()));
    }
    contents
}
