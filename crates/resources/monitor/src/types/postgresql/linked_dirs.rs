//! The directories that a data directory links to: those of its tablespaces, and `wal_directory`. The functions block, so
//! call them through `Host::with_data_dir`.
//!
//! A tablespace's directory may be a mount point, so its files are staged and kept in subdirectories. The WAL directory
//! has siblings for that, like the data directory. Two data directories never link to the same files.

use super::data_dir;
use super::files::{sorted_file_names, sync_parent, unused_sibling};
use optional_fs::{canonical_path, ignore_missing, is_present, link_target, list_dir};
use replica_supervision::Contents;
use rustix::fs::{CWD, RenameFlags};
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The name from which those of the subdirectories of a tablespace are derived.
const TABLESPACE_STEM: &str = "steadfast";
/// In the data directory: a link that is about to replace another, or the `pg_wal` that one has replaced.
const SPARE_NAME: &str = "steadfast.link";

pub(super) fn tablespace_staging(location: &Path) -> PathBuf {
    data_dir::staging_dir(&location.join(TABLESPACE_STEM))
}

/// Each link in `pg_tblspc`, with its target.
fn tablespace_links(dir: &Path) -> io::Result<Vec<(PathBuf, PathBuf)>> {
    let mut links = Vec::new();
    for link in list_dir(dir.join("pg_tblspc"))? {
        links.extend(link_target(&link)?.map(|target| (link, target)));
    }
    Ok(links)
}

/// The subdirectory with the files of this major version. Other versions may share the tablespace's directory.
fn find_version_dir(location: &Path, major: u32) -> io::Result<Option<String>> {
    let entries = list_dir(location)?;
    let names = entries.iter().filter_map(|path| path.file_name()?.to_str());
    Ok(names.filter(|name| name.starts_with(&format!("PG_{major}_"))).min().map(str::to_owned))
}

fn replace_link(dir: &Path, link: &Path, target: &Path) -> io::Result<()> {
    let spare = dir.join(SPARE_NAME);
    ignore_missing(fs::remove_dir_all(&spare))?;
    symlink(target, &spare)?;
    // Unlike a rename, this also replaces a directory atomically.
    rustix::fs::renameat_with(CWD, &spare, CWD, link, RenameFlags::EXCHANGE)?;
    sync_parent(link)
}

fn links_to(dir: &Path, wal_dir: &Path) -> io::Result<bool> {
    let link = dir.join("pg_wal");
    if link_target(&link)?.is_some_and(|target| target == wal_dir) {
        return Ok(true);
    }
    Ok(canonical_path(link)?.zip(canonical_path(wal_dir)?).is_some_and(|(own, wanted)| own == wanted))
}

fn is_empty(dir: &Path) -> io::Result<bool> {
    Ok(data_dir::inspect_contents(dir)? == Contents::Empty)
}

/// The reason why a server cannot start with these directories.
pub(super) fn find_problem(dir: &Path, wal_dir: Option<&Path>) -> io::Result<Option<String>> {
    if let Some((_, missing)) = tablespace_links(dir)?.into_iter().find(|(link, _)| !link.is_dir()) {
        return Ok(Some(format!(
            "the tablespace directory {} is missing; mount or restore it",
            missing.display()
        )));
    }
    let Some(wal_dir) = wal_dir else { return Ok(None) };
    let path = wal_dir.display();
    Ok(match (links_to(dir, wal_dir)?, is_empty(wal_dir)?) {
        (true, true) if !is_present(data_dir::staging_dir(wal_dir))? => {
            Some(format!("the WAL directory {path} is missing or empty; mount or restore it"))
        }
        (false, false) => {
            Some(format!("{path} holds files that are not the WAL of {}; move it away", dir.display()))
        }
        _ => None,
    })
}

pub(super) fn discard_staging(locations: &[PathBuf]) -> io::Result<()> {
    locations.iter().try_for_each(|location| ignore_missing(fs::remove_dir_all(tablespace_staging(location))))
}

/// Removes what `clone_command` has restored. [`prepare_clone`] must have found no problem just before it ran.
pub(super) fn discard_restored(locations: &[PathBuf], major: u32) -> io::Result<()> {
    locations.iter().try_for_each(|location| {
        find_version_dir(location, major)?.map_or(Ok(()), |name| fs::remove_dir_all(location.join(name)))
    })
}

/// Removes what an interrupted clone has left, and creates missing directories. Returns the reason why these tablespaces
/// cannot be cloned, if any.
pub(super) fn prepare_clone(locations: &[PathBuf], major: u32) -> io::Result<Option<String>> {
    let describe = |location: &PathBuf| {
        Ok(match find_version_dir(location, major)? {
            Some(name) => Some(format!(
                "{} holds a tablespace of an earlier data directory; move it away",
                location.join(name).display()
            )),
            None if fs::DirBuilder::new().recursive(true).mode(0o700).create(location).is_err() => {
                Some(format!(
                    "the tablespace directory {} is missing; mount it, or create it for the server's user",
                    location.display()
                ))
            }
            None => None,
        })
    };
    discard_staging(locations)?;
    locations.iter().find_map(|location| describe(location).transpose()).transpose()
}

/// Moves the tablespaces of a new clone, and the WAL, to their places. No server may be running. An interrupted call is
/// completed by the next.
pub(super) fn prepare_start(dir: &Path, wal_dir: Option<&Path>) -> io::Result<()> {
    // The thread of a cancelled call may still be running. Closing the file releases the lock.
    let lock = fs::File::open(dir)?;
    wal_dir.map(|_| lock.lock()).transpose()?;
    for (link, staging) in tablespace_links(dir)? {
        let Some(location) = staging.parent().filter(|parent| tablespace_staging(parent) == staging) else {
            continue;
        };
        for name in sorted_file_names(&staging)? {
            fs::rename(staging.join(&name), location.join(&name))?;
        }
        sync_parent(&staging)?;
        replace_link(dir, &link, location)?;
        fs::remove_dir(&staging)?;
    }
    wal_dir.map(|wal_dir| move_wal(dir, wal_dir)).transpose()?;
    ignore_missing(fs::remove_dir_all(dir.join(SPARE_NAME)))
}

/// The link is made once the copy is complete, and before the copy gets its name.
fn move_wal(dir: &Path, wal_dir: &Path) -> io::Result<()> {
    let staging = data_dir::staging_dir(wal_dir);
    if !links_to(dir, wal_dir)? {
        data_dir::discard_staging(wal_dir)?;
        copy_tree(&dir.join("pg_wal"), &staging).inspect_err(|_| drop(fs::remove_dir_all(&staging)))?;
        sync_parent(&staging)?;
        replace_link(dir, &dir.join("pg_wal"), wal_dir)?;
    }
    if is_empty(wal_dir)? {
        fs::rename(&staging, wal_dir)?;
        sync_parent(wal_dir)?;
    }
    Ok(())
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_dir() {
        fs::DirBuilder::new().mode(0o700).create(to)?;
        for name in sorted_file_names(from)?.into_iter().filter(|name| name != "lost+found") {
            copy_tree(&from.join(&name), &to.join(&name))?;
        }
    } else {
        fs::copy(from, to)?;
    }
    fs::File::open(to)?.sync_all()
}

/// Makes room for a clone, and leaves the data directory whole: its links lead to the renamed directories.
pub(super) fn set_aside(dir: &Path, major: u32, wal_dir: Option<&Path>) -> io::Result<()> {
    for (link, location) in tablespace_links(dir)? {
        let Some(name) = find_version_dir(&location, major)? else { continue };
        let kept = unused_sibling(&location.join(TABLESPACE_STEM), "replaced");
        fs::DirBuilder::new().mode(0o700).create(&kept)?;
        replace_link(dir, &link, &kept)?;
        fs::rename(location.join(&name), kept.join(&name))?;
        sync_parent(&kept)?;
    }
    if let Some(wal_dir) = wal_dir
        && links_to(dir, wal_dir)?
        && is_present(wal_dir)?
    {
        let kept = unused_sibling(wal_dir, "replaced");
        replace_link(dir, &dir.join("pg_wal"), &kept)?;
        fs::rename(wal_dir, &kept)?;
        sync_parent(&kept)?;
    }
    Ok(())
}

/// The directories that [`set_aside`] has made for the data directory that is now `kept`.
pub(super) fn kept_targets(kept: &Path) -> Vec<PathBuf> {
    let links = tablespace_links(kept).unwrap_or_default();
    let targets = links.into_iter().map(|(_, target)| target).chain(fs::read_link(kept.join("pg_wal")));
    targets
        .filter(|target| target.extension().is_some_and(|it| it.as_encoded_bytes().starts_with(b"replaced-")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create_file(path: &Path) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "x").unwrap();
    }

    #[test]
    fn kept_data_directory_shares_no_files_with_its_successor() {
        let root = tempfile::tempdir().unwrap();
        let [dir, location, wal_dir] = ["data", "space", "wal"].map(|name| root.path().join(name));
        let clone = |mark: &str| {
            assert_eq!(prepare_clone(std::slice::from_ref(&location), 15).unwrap(), None);
            create_file(&dir.join("pg_wal/archive_status").join(mark));
            create_file(&tablespace_staging(&location).join("PG_15_1").join(mark));
            fs::create_dir(dir.join("pg_tblspc")).unwrap();
            symlink(tablespace_staging(&location), dir.join("pg_tblspc/7")).unwrap();
            assert_eq!(find_problem(&dir, Some(&wal_dir)).unwrap(), None);
            prepare_start(&dir, Some(&wal_dir)).unwrap();
        };
        let marks = |dir: &Path| {
            ["pg_wal/archive_status", "pg_tblspc/7/PG_15_1"]
                .map(|it| sorted_file_names(&dir.join(it)).unwrap())
        };
        create_file(&location.join("PG_14_1/other"));
        clone("first");
        assert!(prepare_clone(std::slice::from_ref(&location), 15).unwrap().unwrap().contains("PG_15_1"));
        set_aside(&dir, 15, Some(&wal_dir)).unwrap();
        let kept = data_dir::set_aside(&dir).unwrap();
        clone("second");
        assert_eq!([marks(&kept), marks(&dir)], [[["first"], ["first"]], [["second"], ["second"]]]);
        assert_eq!(sorted_file_names(&location).unwrap(), ["PG_14_1", "PG_15_1", "steadfast.replaced-1"]);
        assert_eq!(
            kept_targets(&kept),
            [location.join("steadfast.replaced-1"), root.path().join("wal.replaced-1")]
        );
    }

    #[test]
    fn interrupted_move_of_the_wal_is_completed_and_other_files_are_refused() {
        let root = tempfile::tempdir().unwrap();
        let [dir, wal_dir] = ["data", "wal"].map(|name| root.path().join(name));
        create_file(&dir.join("pg_wal/segment"));
        create_file(&wal_dir.join("other"));
        assert!(find_problem(&dir, Some(&wal_dir)).unwrap().unwrap().contains("move it away"));
        // The remains of an interrupted copy.
        fs::rename(&wal_dir, data_dir::staging_dir(&wal_dir)).unwrap();
        prepare_start(&dir, Some(&wal_dir)).unwrap();
        // The link was made, but the copy was not renamed.
        fs::rename(&wal_dir, data_dir::staging_dir(&wal_dir)).unwrap();
        assert_eq!(find_problem(&dir, Some(&wal_dir)).unwrap(), None);
        prepare_start(&dir, Some(&wal_dir)).unwrap();
        assert_eq!(sorted_file_names(&dir.join("pg_wal")).unwrap(), ["segment"]);
        fs::remove_dir_all(&wal_dir).unwrap();
        assert!(find_problem(&dir, Some(&wal_dir)).unwrap().unwrap().contains("mount or restore"));
    }

    #[test]
    fn unreadable_link_neither_discards_the_staged_wal_nor_hides_a_tablespace() {
        let root = tempfile::tempdir().unwrap();
        let [dir, wal_dir] = ["data", "wal"].map(|name| root.path().join(name));
        let segment = data_dir::staging_dir(&wal_dir).join("segment");
        create_file(&segment);
        fs::create_dir(&dir).unwrap();
        symlink("pg_wal", dir.join("pg_wal")).unwrap();
        assert!(prepare_start(&dir, Some(&wal_dir)).is_err() && segment.exists());
        symlink("pg_tblspc", dir.join("pg_tblspc")).unwrap();
        assert!(find_problem(&dir, None).is_err() && set_aside(&dir, 15, None).is_err());
    }
}
