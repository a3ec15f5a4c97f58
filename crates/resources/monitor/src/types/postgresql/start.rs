//! Prepares a start of the server, and finds the cause of one that has failed.

use super::control_data::ControlData;
use super::data_dir::{self, Marker};
use super::files::read_tail;
use super::host::find_error;
use super::minimums::{self, Minimum};
use super::operation::OperationResult;
use super::rollout::{Rollout, Started};
use super::server::Server;
use super::short_segments::repair_wal_files;
use super::{
    access, config, generated, linked_dirs, preflight, received_end, restore, rollout, standby, start_guard,
};
use process::Job;
use replica_supervision::{StartMode, StartOptions};
use resource_api::replication::ReplicationView;
use std::io;
use std::path::Path;

/// The part of a log that is searched for the cause. The refused connections of a start fill several KiB after it.
const LOG_TAIL_BYTES: u64 = 64 << 10;

fn prepare_data_dir(dir: &Path, files_dir: &Path, mode: StartMode) -> io::Result<()> {
    data_dir::prepare_start(dir)?;
    received_end::remove_offset(dir)?;
    if mode == StartMode::Standby {
        data_dir::remove_replication_overrides(dir)?;
        data_dir::mark_standby(dir)?;
        // A restored backup becomes a replica.
        return Marker::RecoverySignal.set(dir, false);
    }
    // Without `standby.signal`, the server becomes writable.
    start_guard::allow_start_until_boot(dir, &files_dir.join("socket/start"))?;
    match mode {
        StartMode::Restore => restore::prepare_recovery(dir),
        _ => data_dir::remove_replication_overrides(dir),
    }
}

/// The settings for the command line.
fn render_settings(options: &StartOptions, minimums: &[Minimum]) -> Vec<String> {
    let timeline = if options.stays_on_timeline { "current" } else { "latest" };
    let mut settings = match options.mode {
        StartMode::Restore => restore::SETTINGS.map(str::to_owned).into(),
        _ => vec![format!("recovery_target_timeline={timeline}")],
    };
    settings.extend(options.bypasses_archive.then(|| "restore_command=".to_owned()));
    settings.extend(options.raised_limits.iter().map(|(name, value)| format!("{name}={value}")));
    // The last value of a setting takes effect.
    let unmet = minimums.iter().filter(|minimum| {
        let meets =
            |(name, value): &(&str, u64)| *name == minimum.0 && minimums::is_met(minimum, Some(*value));
        !options.raised_limits.iter().any(meets)
    });
    settings.extend(unmet.map(|(name, value)| format!("{name}={value}")));
    settings
}

/// Writes all files for a start with blocked commits, and returns the server's command.
pub(super) async fn prepare_start(
    server: &mut Server,
    rollout: &mut Rollout,
    view: &ReplicationView,
    options: &StartOptions,
) -> OperationResult<Job> {
    server.host.access_files = None;
    preflight::check_node(&server.spec, &server.host, &server.program).await?;
    access::locate_access_files(&mut server.host).await?;
    let (spec, host) = (&server.spec, &server.host);
    config::create_files_dir(host, view)?;
    let wal_dir = spec.wal_dir.clone();
    host.with_data_dir(move |dir| linked_dirs::prepare_start(dir, wal_dir.as_deref())).await?;
    server.outside_source(view).map(|source| source.write_password(host)).transpose()?;
    standby::blocked_settings(server).write(host)?;
    rollout::fulfil_restart_request(host, view)?;
    let user = rollout.config_to_start(spec);
    config::write_user_files(spec, host, &user).await?;
    // A target that a restore has left in `postgresql.conf` would end the recovery of a standby.
    let targets = restore::RECOVERY_TARGETS.iter().filter(|_| options.mode != StartMode::Restore);
    let targets: String = targets.map(|name| format!("{name} = ''\n")).collect();
    generated::write_file(host, config::TARGETS_FILE, &targets)?;
    let (mode, files_dir) = (options.mode, host.files_dir.clone());
    host.with_data_dir(move |dir| prepare_data_dir(dir, &files_dir, mode)).await?;
    repair_wal_files(server, ControlData::read(host).await?.segment_bytes).await?;
    let minimums = minimums::find_unmet_minimums(server, view.peers.len()).await;
    let settings = render_settings(options, &minimums);
    rollout.started = Started { config: Some(user), minimums, options: options.clone() };
    let job = server.server_job(&host.files_dir.join("postgresql.conf"));
    Ok(settings.into_iter().fold(job, |job, setting| job.arg("-c").arg(setting)))
}

/// The end of the log of a server that has exited.
pub(super) async fn read_start_log(server: &Server) -> String {
    let output = server.program.log_end(LOG_TAIL_BYTES);
    let Some(log_dir) = find_collector_dir(&output).map(str::to_owned) else { return output };
    let collected = server.host.with_data_dir(move |dir| read_newest_log(&dir.join(log_dir))).await;
    collected.ok().flatten().unwrap_or(output)
}

/// The directory that the logging collector writes to, if the server has started one.
fn find_collector_dir(output: &str) -> Option<&str> {
    output.split_once("Future log output will appear in directory \"")?.1.split('"').next()
}

/// The lines of the latest start. One file may cover several.
fn read_newest_log(log_dir: &Path) -> io::Result<Option<String>> {
    let mut files = Vec::new();
    for path in optional_fs::list_dir(log_dir)? {
        let metadata = path.metadata()?;
        if metadata.is_file() && metadata.len() > 0 {
            files.push((metadata.modified()?, path));
        }
    }
    let Some((_, newest)) = files.into_iter().max() else { return Ok(None) };
    Ok(read_tail(&newest, LOG_TAIL_BYTES)?.rsplit("starting PostgreSQL").next().map(str::to_owned))
}

/// The cause in a log. The last lines count first, because a long run may have had other errors.
pub(super) fn find_start_error(log: &str) -> String {
    const LAST_LINES: usize = 40;
    let lines: Vec<&str> = log.lines().filter(|line| !line.contains("the database system is")).collect();
    find_error(&lines[lines.len().saturating_sub(LAST_LINES)..].join("\n")).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_removes_the_saved_wal_position() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        std::fs::create_dir(dir.join("pg_wal")).unwrap();
        std::fs::write(dir.join("PG_VERSION"), "15").unwrap();
        received_end::save_offset(dir, 7).unwrap();
        assert_eq!(received_end::read_offset(dir).unwrap(), Some(Ok(7)));
        prepare_data_dir(dir, dir, StartMode::Standby).unwrap();
        assert_eq!(received_end::read_offset(dir).unwrap(), None);
    }

    #[test]
    fn cause_is_found_before_many_refused_connections() {
        let refusals = "FATAL:  the database system is starting up\n".repeat(500);
        assert_eq!(find_start_error(&format!("PANIC:  no checkpoint\n{refusals}")), "no checkpoint");
    }

    #[test]
    fn cause_is_taken_from_the_latest_start_in_the_log_of_the_collector() {
        let output = "HINT:  Future log output will appear in directory \"log\".\n";
        assert_eq!(find_collector_dir(output), Some("log"));
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read_newest_log(dir.path()).unwrap(), None);
        let start = |error: &str| format!("LOG:  starting PostgreSQL 15\nFATAL:  {error}\n");
        std::fs::write(dir.path().join("a.log"), start("earlier") + &start("latest")).unwrap();
        assert_eq!(find_start_error(&read_newest_log(dir.path()).unwrap().unwrap()), "latest");
    }
}
