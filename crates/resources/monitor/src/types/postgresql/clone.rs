//! Fills an empty data directory: from a backup with `clone_command`, or else from the primary.

use super::control_data::ControlData;
use super::copy::Transfer;
use super::data_dir::{self, Marker};
use super::operation::{OperationResult, failed};
use super::remote::{ask_primary, query_primary, tool_connection};
use super::server::Server;
use super::{linked_dirs, names, preflight};
use process::Job;
use replica_supervision::Effect;
use replication::repair::has_diverged;
use resource_api::replication::ReplicationView;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Selects the directories of the tablespaces, and the sizes of these and of the data directory, each list joined by tabs.
const LOCATIONS_QUERY: &str = "SELECT string_agg(pg_tablespace_location(oid), E'\\t' ORDER BY oid) FROM pg_tablespace \
    WHERE pg_tablespace_location(oid) LIKE '/%'";
const SIZES_QUERY: &str = "SELECT string_agg(pg_tablespace_size(oid)::text, E'\\t' ORDER BY oid) FROM pg_tablespace \
    WHERE spcname = 'pg_default' OR pg_tablespace_location(oid) LIKE '/%'";

/// The value of `--tablespace-mapping` that sends a tablespace to its staging directory.
fn render_mapping(location: &Path) -> String {
    let escape = |path: &Path| path.to_string_lossy().replace('=', "\\=");
    format!("{}={}", escape(location), escape(&linked_dirs::tablespace_staging(location)))
}

/// Makes a restored backup a standby, and removes the name of the staging directory from the settings that the restore
/// has written. pgBackRest repeats it in a `restore_command`, which must not override one in `settings` either.
fn adapt_backup(dir: &Path, has_restore_command: bool) -> io::Result<()> {
    let staging = data_dir::staging_dir(dir);
    let (from, to) = (staging.to_string_lossy(), dir.to_string_lossy());
    data_dir::edit_overrides(&staging, |line| line.contains(&*from).then(|| line.replace(&*from, &to)))?;
    data_dir::remove_overrides(&staging, |name| has_restore_command && name == "restore_command")?;
    Marker::StandbySignal.set(&staging, true)?;
    Marker::RecoverySignal.set(&staging, false)?;
    // The command may not have synced its files.
    Ok(rustix::fs::syncfs(fs::File::open(&staging)?)?)
}

pub(super) async fn clone_primary(
    server: &mut Server,
    view: &ReplicationView,
    mut copy: Transfer<'_>,
    may_use_backup: bool,
) -> OperationResult<Effect> {
    server.resolve_host().await?;
    server.host.with_data_dir(data_dir::discard_staging).await?;
    preflight::check_node(&server.spec, &server.host, &server.program).await?;
    let is_outside = server.outside_source(view).is_some();
    if !is_outside {
        ask_primary(server, view, 0).await?;
    }
    let tablespaces = prepare_tablespaces(server, view).await?;
    copy.report.problem = check_space(server, view, &tablespaces).await?;
    let restored = match server.spec.clone_command.as_ref().filter(|_| !is_outside && may_use_backup) {
        Some(command) => Some(restore_backup(server, view, &mut copy, command).await),
        None => None,
    };
    let is_from_backup = restored == Some(Ok(()));
    if let Some(Err(error)) = restored {
        let warning = log_warning(server, format!("the primary is copied, because {}", error.text));
        let warnings: Vec<String> = copy.report.problem.take().into_iter().chain([warning]).collect();
        copy.report.problem = Some(warnings.join("; "));
        let (major, locations) = (server.host.major, tablespaces.clone());
        server.host.with_data_dir(move |_| linked_dirs::discard_restored(&locations, major)).await?;
    }
    if !is_from_backup {
        copy_primary(server, view, &mut copy, tablespaces).await?;
    }
    server.host.with_data_dir(data_dir::install_staging).await?;
    Ok(Effect::Cloned { is_from_backup })
}

fn log_warning(server: &Server, warning: String) -> String {
    tracing::warn!(id = %server.spec.id, "{warning}");
    warning
}

/// Checks the directories of the primary's tablespaces on this node, and returns them.
async fn prepare_tablespaces(server: &Server, view: &ReplicationView) -> OperationResult<Vec<PathBuf>> {
    // An outside primary may allow no queries. The clone then shows what is wrong.
    let locations = query_primary(server, view, LOCATIONS_QUERY).await.unwrap_or_default();
    let locations: Vec<PathBuf> = locations.split_terminator('\t').map(PathBuf::from).collect();
    let (major, checked) = (server.host.major, locations.clone());
    let find_problem = move |_: &Path| linked_dirs::prepare_clone(&checked, major);
    server.host.with_data_dir(find_problem).await?.map_or(Ok(()), |problem| Err(failed(problem)))?;
    Ok(locations)
}

/// Fails unless the clone has room on all disks. Returns a warning if its size is unknown: the query may take too
/// long, and an outside primary may not allow it.
async fn check_space(
    server: &Server,
    view: &ReplicationView,
    locations: &[PathBuf],
) -> OperationResult<Option<String>> {
    let sizes = query_primary(server, view, SIZES_QUERY).await;
    let warning = sizes.as_ref().err().map(|error| {
            log_warning(server, format!(
                "the free space for the clone was not checked, because its size is unknown ({}); watch `df -h`",
                error.text
            ))
        });
    let sizes = sizes.unwrap_or_default();
    let data_disk = server.host.data_dir.parent().unwrap_or(&server.host.data_dir).to_owned();
    let dirs = [data_disk].into_iter().chain(locations.iter().cloned());
    let needs = dirs.zip(sizes.split('\t').map(|size| size.parse().unwrap_or(0)));
    preflight::check_space_for_clone(&server.host, needs.collect()).await?;
    Ok(warning)
}

/// Restores a backup into the staging directory, and checks that it can follow the primary.
async fn restore_backup(
    server: &Server,
    view: &ReplicationView,
    copy: &mut Transfer<'_>,
    command: &str,
) -> OperationResult<()> {
    let mut staging = server.host.clone();
    staging.data_dir = data_dir::staging_dir(&server.host.data_dir);
    staging.with_data_dir(|dir| fs::DirBuilder::new().mode(0o700).create(dir)).await?;
    let job = staging.shell_job(command).env("PGDATA", &staging.data_dir);
    let restored = copy.run_program(server, job).await;
    restored.map_err(|error| failed(error.text.replacen("sh ", "`clone_command` ", 1)))?;
    let unusable = |what: &str| failed(format!("`clone_command` has restored {what}"));
    let control = ControlData::read(&staging).await.map_err(|_| unusable("no database into $PGDATA"))?;
    if Some(&control.identity) != view.record.identity.as_ref() {
        return Err(unusable("another database"));
    } else if view.record.lineage.as_ref().is_none_or(|lineage| has_diverged(lineage, control.reached)) {
        return Err(unusable("a backup of an abandoned timeline"));
    } else if control.reached.timeline < view.record.lossy_epoch {
        // Until the first segment of the new timeline is archived, the server reads that of the old one beyond the
        // fork. It then reports the new timeline, so that the divergence cannot be detected.
        return Err(unusable("a backup from before a promotion that discarded WAL"));
    }
    let has_restore_command = server.spec.config.has_setting("restore_command");
    server.host.with_data_dir(move |dir| adapt_backup(dir, has_restore_command)).await
}

/// Copies the primary into the staging directories.
async fn copy_primary(
    server: &Server,
    view: &ReplicationView,
    copy: &mut Transfer<'_>,
    tablespaces: Vec<PathBuf>,
) -> OperationResult<()> {
    server.host.with_data_dir(data_dir::discard_staging).await?;
    let mut job = server.host.tool_job("pg_basebackup").arg("-d").arg(tool_connection(server, view)?);
    job = job.arg("-D").arg(data_dir::staging_dir(&server.host.data_dir));
    if view.source().is_some() {
        job = job.arg("-S").arg(names::slot_name(view.me));
    }
    let options =
        ["--wal-method=stream", "--checkpoint=fast", "--progress", "--no-manifest", "--no-password"];
    job = options.into_iter().fold(job, Job::arg);
    job = tablespaces.iter().fold(job, |job, location| job.arg("-T").arg(render_mapping(location)));
    copy.report.percent_done = Some(0);
    let copied = copy.run_program(server, job).await;
    if copied.is_err() {
        let discard = move |dir: &Path| {
            linked_dirs::discard_staging(&tablespaces).and_then(|()| data_dir::discard_staging(dir))
        };
        server.host.with_data_dir(discard).await?;
    }
    copied
}
