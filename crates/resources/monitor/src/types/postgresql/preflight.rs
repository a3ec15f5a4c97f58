//! Checks that this node can run the server. A failure is an obstacle, which the daemon checks again by itself.

use super::data_dir::{self, Marker};
use super::files::read_config_file;
use super::host::Host;
use super::operation::{OperationResult, failed};
use super::pid_file::find_postmaster;
use super::spec::Spec;
use super::{access, linked_dirs};
use crate::types::port;
use crate::types::process::Program;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The free space below which the server is not started or promoted: four WAL segments. It stops when one does not fit.
const FREE_SPACE_MIN_BYTES: u64 = 64 << 20;

/// Runs all checks, and creates the parent of the data directory if it is missing.
pub(super) async fn check_node(spec: &Spec, host: &Host, program: &Program) -> OperationResult<()> {
    check_debian_cluster(host).await?;
    create_parent(host).await;
    check_directories(spec, host, true).await?;
    check_free_space(host).await?;
    if program.check_running().is_success() {
        return Ok(());
    }
    access::read_access_files(host).await?;
    if let Some(pid) = host.with_data_dir(find_postmaster).await? {
        let dir = host.data_dir.display();
        return Err(failed(format!(
            "a server that the cluster did not start (process {pid}) uses {dir}; stop it with `pg_ctl -D {dir} stop`"
        )));
    }
    port::check_available((Ipv4Addr::UNSPECIFIED, spec.port).into(), &program.members())
}

/// Runs the checks that create nothing, and that are valid while the server runs with other parameters.
pub(super) async fn check_candidate(spec: &Spec, host: &Host) -> OperationResult<()> {
    check_debian_cluster(host).await?;
    check_directories(spec, host, false).await
}

/// Without `needs_parent`, the parent of the data directory may be missing.
async fn check_directories(spec: &Spec, host: &Host, needs_parent: bool) -> OperationResult<()> {
    let wal_dir = spec.wal_dir.clone();
    let find_problem = move |dir: &Path| {
        let own = (needs_parent || dir.parent().is_some_and(Path::exists)).then_some(dir);
        match own.into_iter().chain(wal_dir.as_deref()).find_map(find_directory_problem) {
            None => linked_dirs::find_problem(dir, wal_dir.as_deref()),
            problem => Ok(problem),
        }
    };
    host.with_data_dir(find_problem).await?.map_or(Ok(()), |problem| Err(failed(problem)))
}

/// A cluster that Debian starts at boot would accept writes behind the back of the real primary.
async fn check_debian_cluster(host: &Host) -> OperationResult<()> {
    let Some(dir) = host.debian_dir.clone() else { return Ok(()) };
    let file = dir.join("start.conf");
    let path = file.clone();
    let text = host.with_data_dir(move |_| read_config_file(&path)).await?;
    let mode =
        text.lines().filter_map(|line| line.split('#').next()).map(str::trim).find(|word| !word.is_empty());
    if matches!(mode, Some("manual" | "disabled")) {
        return Ok(());
    }
    let names: Vec<_> = dir.iter().skip(3).map(|name| name.to_string_lossy()).collect();
    Err(failed(format!(
        "Debian starts this database at boot; run `pg_ctlcluster {} stop; echo disabled > {}`",
        names.join(" "),
        file.display()
    )))
}

/// Only root may be able to create the parent. An error shows in the checks that follow.
async fn create_parent(host: &Host) {
    let (Some(parent), ids) = (host.data_dir.parent().map(Path::to_owned), host.account.ids.clone()) else {
        return;
    };
    let as_user = parent.clone();
    if host.with_data_dir(move |_| fs::create_dir_all(as_user)).await.is_err() {
        let create = move || {
            let (above, name) =
                parent.parent().zip(parent.file_name()).ok_or(std::io::ErrorKind::InvalidInput)?;
            let created = confined::Dir::open_or_create(above, 0o777)?.create_dir(name, 0o777)?;
            std::os::unix::fs::fchown(created.open_file()?, Some(ids.uid), Some(ids.gid))
        };
        drop(scheduling::spawn_blocking(create).await);
    }
}

/// Clones are prepared next to the data directory and then renamed, and replaced data is kept there too.
fn find_directory_problem(dir: &Path) -> Option<String> {
    let parent = dir.parent().unwrap_or(dir);
    let is_mount_point =
        fs::metadata(dir).is_ok_and(|own| fs::metadata(parent).is_ok_and(|of| of.dev() != own.dev()));
    let access = rustix::fs::accessat(
        rustix::fs::CWD,
        parent,
        rustix::fs::Access::WRITE_OK,
        rustix::fs::AtFlags::EACCESS,
    );
    let (path, parent) = (dir.display(), parent.display());
    match access {
        _ if is_mount_point => {
            Some(format!("{path} is a mount point; use a subdirectory, such as {path}/data"))
        }
        Err(rustix::io::Errno::NOENT) => {
            Some(format!("{parent} is missing; mount it, or create it for the server's user"))
        }
        Err(error) => Some(format!(
            "the server's user cannot write to {parent}, the parent of {path} ({error}); run `chown postgres {parent}`"
        )),
        Ok(()) => None,
    }
}

/// Fails if the file system of the data or of the WAL is almost full.
pub(super) async fn check_free_space(host: &Host) -> OperationResult<()> {
    let find_full = |dir: &Path| {
        let paths = [dir.join("pg_wal"), dir.to_owned(), dir.parent().unwrap_or(dir).to_owned()];
        let is_full = |path: &&PathBuf| {
            rustix::fs::statvfs(*path)
                .is_ok_and(|usage| usage.f_bavail.saturating_mul(usage.f_frsize) < FREE_SPACE_MIN_BYTES)
        };
        Ok(paths.iter().rfind(is_full).cloned())
    };
    match host.with_data_dir(find_full).await? {
        Some(path) => Err(failed(format!(
            "the disk of {0} is full (less than {1} MiB free); free some space, but not in pg_wal: see `df -h {0}`",
            path.display(),
            FREE_SPACE_MIN_BYTES >> 20
        ))),
        None => Ok(()),
    }
}

/// Fails unless a clone fits. It `needs` these numbers of bytes in these directories.
pub(super) async fn check_space_for_clone(host: &Host, needs: Vec<(PathBuf, u64)>) -> OperationResult<()> {
    let inspect = move |dir: &Path| {
        let mut by_disk = BTreeMap::new();
        for (path, size) in needs {
            let needed = by_disk.entry(path.metadata()?.dev()).or_insert(FREE_SPACE_MIN_BYTES);
            *needed = needed.saturating_add(size);
            let usage = rustix::fs::statvfs(&path)?;
            if usage.f_bavail.saturating_mul(usage.f_frsize) < *needed {
                let mut kept = data_dir::kept_siblings(dir)?;
                kept.extend(kept.clone().iter().flat_map(|kept| linked_dirs::kept_targets(kept)));
                return Ok(Some((path, *needed, kept)));
            }
        }
        Ok(None)
    };
    let Some((path, needed, kept)) = host.with_data_dir(inspect).await? else { return Ok(()) };
    let kept: Vec<_> = kept.iter().map(|path| path.display().to_string()).collect();
    let remedy = match kept.is_empty() {
        true => "free some space".to_owned(),
        false => format!("if you no longer need the replaced data, run `rm -r {}`", kept.join(" ")),
    };
    // A rounded size keeps the text from changing with each write.
    let (mib, dir) = ((needed >> 20).next_multiple_of(10), path.display());
    Err(failed(format!("a clone needs {mib} MiB, which are not free on the disk of {dir}; {remedy}")))
}

/// Fails if a database that is about to be adopted has rows in unlogged tables, which the start as a standby discards.
pub(super) async fn check_unlogged_tables(host: &Host) -> OperationResult<()> {
    let count =
        |dir: &Path| Ok(if Marker::DiscardUnlogged.exists(dir)? { 0 } else { count_unlogged_tables(dir)? });
    match host.with_data_dir(count).await? {
        0 => Ok(()),
        _ => Err(failed(format!(
            "the database has rows in unlogged tables, which its adoption and every failover discard; keep them with \
             `ALTER TABLE NAME SET LOGGED`, or accept that with `touch {}`",
            Marker::DiscardUnlogged.path_in(&host.data_dir).display()
        ))),
    }
}

/// An unlogged table has an empty initialization fork, unlike an index or a sequence.
fn count_unlogged_tables(dir: &Path) -> io::Result<usize> {
    // Other entries, such as `lost+found`, may belong to root.
    let is_oid = |name: &str| name.bytes().all(|byte| byte.is_ascii_digit());
    let tablespaces = list_children(&[dir.join("pg_tblspc")], is_oid)?;
    let mut parents = list_children(&tablespaces, |name| name.starts_with("PG_"))?;
    parents.push(dir.join("base"));
    let size = |path: &Path| optional_fs::read_metadata(path).map(|file| file.map_or(0, |file| file.len()));
    let mut count = 0;
    for fork in list_children(&list_children(&parents, is_oid)?, |name| name.ends_with("_init"))? {
        let main = fork.to_str().and_then(|fork| fork.strip_suffix("_init")).unwrap_or_default();
        count += usize::from(size(&fork)? == 0 && size(main.as_ref())? > 0);
    }
    Ok(count)
}

fn list_children(dirs: &[PathBuf], is_selected: fn(&str) -> bool) -> io::Result<Vec<PathBuf>> {
    let mut children = dirs.iter().map(optional_fs::list_dir).collect::<io::Result<Vec<_>>>()?.concat();
    children.retain(|path| path.file_name().and_then(|name| name.to_str()).is_some_and(is_selected));
    Ok(children)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_database_directory_is_not_one_without_unlogged_tables() {
        let dir = tempfile::tempdir().unwrap();
        for database in ["base/5", "pg_tblspc/9/PG_15_1/5"].map(|name| dir.path().join(name)) {
            fs::create_dir_all(&database).unwrap();
            fs::write(database.join("7_init"), "").unwrap();
            fs::write(database.join("7"), "row").unwrap();
        }
        std::os::unix::fs::symlink("lost+found", dir.path().join("pg_tblspc/9/lost+found")).unwrap();
        assert_eq!(count_unlogged_tables(dir.path()).unwrap(), 2);
        std::os::unix::fs::symlink("6", dir.path().join("base/6")).unwrap();
        assert!(count_unlogged_tables(dir.path()).is_err());
    }
}
