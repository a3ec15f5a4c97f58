//! Finds the files that a process has open for writing. If such a file is replaced, the process keeps writing to the
//! deleted one.

use model::AbsolutePath;
use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Returns those of `paths` that are open for writing, also through the mounts of a container.
pub(super) fn find_written<'p>(
    paths: impl Iterator<Item = &'p AbsolutePath>,
) -> io::Result<Vec<AbsolutePath>> {
    let paths: Vec<_> = paths.collect();
    let names: BTreeSet<_> = paths.iter().filter_map(|path| path.as_path().file_name()).collect();
    let identify = |metadata: std::fs::Metadata| (metadata.dev(), metadata.ino());
    let mut written = BTreeSet::new();
    // Processes and their descriptors disappear during the scan.
    for process in Path::new("/proc").read_dir()?.flatten() {
        for link in process.path().join("fd").read_dir().into_iter().flatten().flatten().map(|it| it.path()) {
            // The name is compared first, because `stat` blocks on an unresponsive file system.
            if link.read_link().is_ok_and(|target| target.file_name().is_some_and(|it| names.contains(it)))
                && link.symlink_metadata().is_ok_and(|it| it.mode() & 0o200 != 0)
            {
                written.extend(link.metadata().map(identify));
            }
        }
    }
    let is_written = |path: &&AbsolutePath| {
        !written.is_empty()
            && path.as_path().symlink_metadata().is_ok_and(|it| written.contains(&identify(it)))
    };
    Ok(paths.into_iter().filter(is_written).cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;

    #[test]
    fn only_a_file_that_is_open_for_writing_is_found() {
        let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let paths: [AbsolutePath; 3] = ["written", "read", "namesake"]
            .map(|name| dir.path().join(name).to_str().unwrap().parse().unwrap());
        paths.iter().for_each(|path| std::fs::write(path.as_path(), "").unwrap());
        let _open = [
            File::options().append(true).open(paths[0].as_path()).unwrap(),
            File::open(paths[1].as_path()).unwrap(),
            File::create(other.path().join("namesake")).unwrap(),
        ];
        assert_eq!(find_written(paths.iter()).unwrap(), paths[..1]);
    }
}
