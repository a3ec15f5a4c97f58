//! Checks that this node can run the server. A failure is an obstacle, which the daemon checks again by itself.

use super::data_dir::{self, Marker};
use super::host::Host;
use super::spec::Spec;
use super::{Attempt, failed};
use crate::types::port;
use crate::types::process::Program;
use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The free space below which the server is not started or promoted: four WAL segments. It stops when one does not fit.
const FREE_SPACE_MIN_BYTES: u64 = 64 << 20;

/// Runs all checks, and creates the parent of the data directory if it is missing.
pub(super) async fn check_node(spec: &Spec, host: &Host, program: &Program) -> Attempt<()> {
    check_debian_cluster(host).await?;
    create_parent(host).await;
    let problem = host.with_data_dir(find_directory_problem).await?;
    if let Some(problem) = problem {
        return Err(failed(problem));
    }
    check_free_space(host).await?;
    if program.check_running().is_success() {
        return Ok(());
    }
    if let Some(pid) = host.with_data_dir(|dir| Ok(find_postmaster(dir))).await? {
        let dir = host.data_dir.display();
        return Err(failed(format!(
            "a server that the cluster did not start (process {pid}) uses {dir}; stop it with `pg_ctl -D {dir} stop`"
        )));
    }
    port::check_available((Ipv4Addr::UNSPECIFIED, spec.port).into(), &program.members())
}

/// Runs the checks that create nothing, and that are valid while the server runs with other parameters.
pub(super) async fn check_candidate(host: &Host) -> Attempt<()> {
    check_debian_cluster(host).await?;
    let find_problem = |dir: &Path| match dir.parent().is_some_and(Path::exists) {
        true => find_directory_problem(dir),
        false => Ok(None),
    };
    host.with_data_dir(find_problem).await?.map_or(Ok(()), |problem| Err(failed(problem)))
}

/// A cluster that Debian starts at boot would accept writes behind the back of the real primary.
async fn check_debian_cluster(host: &Host) -> Attempt<()> {
    let Some(dir) = host.debian_dir.clone() else { return Ok(()) };
    let file = dir.join("start.conf");
    let path = file.clone();
    let text = host.with_data_dir(move |_| Ok(fs::read_to_string(path).unwrap_or_default())).await?;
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
            parent.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::create_dir(&parent)?;
            std::os::unix::fs::lchown(&parent, Some(ids.uid), Some(ids.gid))
        };
        drop(scheduling::spawn_blocking(create).await);
    }
}

/// Clones are prepared next to the data directory and then renamed, and replaced data is kept there too.
fn find_directory_problem(dir: &Path) -> io::Result<Option<String>> {
    let parent = dir.parent().unwrap_or(dir);
    let is_mount_point =
        fs::metadata(dir).is_ok_and(|own| fs::metadata(parent).is_ok_and(|of| of.dev() != own.dev()));
    let access = rustix::fs::accessat(
        rustix::fs::CWD,
        parent,
        rustix::fs::Access::WRITE_OK,
        rustix::fs::AtFlags::EACCESS,
    );
    let mut tablespaces = fs::read_dir(dir.join("pg_tblspc")).into_iter().flatten().flatten();
    if let Some(missing) =
        tablespaces.find_map(|link| fs::read_link(link.path()).ok().filter(|_| !link.path().is_dir()))
    {
        return Ok(Some(format!(
            "the tablespace directory {} is missing; mount or restore it",
            missing.display()
        )));
    }
    Ok(match access {
        _ if is_mount_point => {
            Some(format!("{0} is a mount point; use a subdirectory, such as {0}/data", dir.display()))
        }
        Err(error) => Some(format!(
            "the server's user cannot write to {0}, the parent of the data directory ({error}); run `chown postgres \
             {0}`, or choose a path whose parent does not exist yet",
            parent.display()
        )),
        Ok(()) => None,
    })
}

/// Fails if the file system of the data or of the WAL is almost full.
pub(super) async fn check_free_space(host: &Host) -> Attempt<()> {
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

/// Fails unless a clone of `size` bytes fits beside the data directory.
pub(super) async fn check_space_for_clone(host: &Host, size: u64) -> Attempt<()> {
    let inspect =
        |dir: &Path| Ok((rustix::fs::statvfs(dir.parent().unwrap_or(dir))?, data_dir::kept_siblings(dir)?));
    let (usage, kept) = host.with_data_dir(inspect).await?;
    let needed = size.saturating_add(FREE_SPACE_MIN_BYTES);
    if usage.f_bavail.saturating_mul(usage.f_frsize) >= needed {
        return Ok(());
    }
    let kept: Vec<_> = kept.iter().map(|path| path.display().to_string()).collect();
    let remedy = match kept.is_empty() {
        true => "free some space".to_owned(),
        false => format!("if you no longer need the replaced data, run `rm -r {}`", kept.join(" ")),
    };
    // A rounded size keeps the text from changing with each write.
    let (mib, dir) = ((needed >> 20).next_multiple_of(10), host.data_dir.display());
    Err(failed(format!("a clone needs {mib} MiB, which are not free on the disk of {dir}; {remedy}")))
}

/// Fails if a database that is about to be adopted has rows in unlogged tables, which the start as a standby discards.
pub(super) async fn check_unlogged_tables(host: &Host) -> Attempt<()> {
    let count =
        |dir: &Path| Ok(if Marker::DiscardUnlogged.exists(dir)? { 0 } else { count_unlogged_tables(dir) });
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
fn count_unlogged_tables(dir: &Path) -> usize {
    let children = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let size = |path: &Path| path.metadata().map_or(0, |file| file.len());
    let has_rows = |fork: &PathBuf| {
        fork.to_str()
            .and_then(|fork| fork.strip_suffix("_init"))
            .is_some_and(|main| size(fork) == 0 && size(main.as_ref()) > 0)
    };
    let tablespaces = children(dir.join("pg_tblspc")).flat_map(children).chain([dir.join("base")]);
    tablespaces.flat_map(children).flat_map(children).filter(has_rows).count()
}

/// Whether `postmaster.pid` shows that the server shuts down.
pub(super) fn is_stopping(dir: &Path) -> bool {
    fs::read_to_string(dir.join("postmaster.pid")).is_ok_and(|text| text.lines().nth(7) == Some("stopping"))
}

/// The process that `postmaster.pid` names, if it is running with this data directory as its working directory.
pub(super) fn find_postmaster(dir: &Path) -> Option<u32> {
    let pid: u32 =
        fs::read_to_string(dir.join("postmaster.pid")).ok()?.lines().next()?.trim().parse().ok()?;
    let (own, theirs) = (fs::metadata(dir).ok()?, fs::metadata(format!("/proc/{pid}/cwd")).ok()?);
    ((own.dev(), own.ino()) == (theirs.dev(), theirs.ino())).then_some(pid)
}
