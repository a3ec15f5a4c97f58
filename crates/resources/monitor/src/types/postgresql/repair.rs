//! Rewinds diverged data, and sets aside data that cannot be rewound. The server must be stopped.

use super::control_data::ControlData;
use super::copy::Transfer;
use super::host::{TOOL_TIMEOUT, run_tool};
use super::operation::OperationResult;
use super::remote::{ask_primary, tool_connection};
use super::server::Server;
use super::start_guard::OWNER_WRITE;
use super::{data_dir, linked_dirs, timelines};
use crate::types::record_channel::RecordChannel;
use replica_supervision::Effect;
use resource_api::replication::{ReplicationMessage, ReplicationView};
use std::ops::Range;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::{fs, io};

/// Undoes the WAL between these offsets, and keeps a copy of it.
pub(super) async fn rewind_data(
    server: &Server,
    view: &ReplicationView,
    mut copy: Transfer<'_>,
    diverged: Range<u64>,
) -> OperationResult<Effect> {
    let (host, Range { start: fork, end }) = (&server.host, diverged);
    let segment_bytes = ControlData::read(host).await?.segment_bytes;
    let kept = host.with_data_dir(move |dir| timelines::keep_wal(dir, fork, end, segment_bytes)).await?;
    let reason =
        "the WAL of transactions that were never acknowledged, and the server's log, from before a rewind";
    announce_kept(copy.channel, &kept, reason.to_owned());
    let job = host.tool_job("pg_rewind").arg("--source-server").arg(tool_connection(server, view)?);
    let job = job.arg("-D").arg(&host.data_dir).arg("--no-ensure-shutdown").arg("--progress");
    // The dry run finds most causes of failure while the data is still consistent.
    if let Err(error) = run_tool(&job.clone().arg("--dry-run"), TOOL_TIMEOUT).await
        && error.text.starts_with("pg_rewind failed")
    {
        ask_primary(server, view, fork).await?;
        return Ok(Effect::RewindImpossible(error.text));
    }
    let log_dir = server.read_setting(&host.files_dir.join("postgresql.conf"), "log_directory").await?;
    let is_same_primary =
        |latest: ReplicationView| latest.record.epoch == copy.epoch && latest.source().is_some();
    if !copy.channel.current_view().is_some_and(is_same_primary) {
        // An interrupted rewind would cost a whole clone.
        return Ok(Effect::RewindPostponed);
    }
    host.with_data_dir(move |dir| keep_logs(dir, &log_dir, &kept)).await?;
    host.with_data_dir(make_files_writable).await?;
    host.with_data_dir(|dir| data_dir::mark_rewinding(dir, true)).await?;
    copy.report.percent_done = Some(0);
    copy.run_program(server, job).await?;
    host.with_data_dir(data_dir::finish_rewind).await.map(|()| Effect::Done)
}

/// A rewind replaces a log directory within the data directory with the primary's, and so would destroy the evidence of a
/// crash. This moves it to `kept`, unless it also holds other files, as `.` does.
fn keep_logs(dir: &Path, log_dir: &str, kept: &Path) -> io::Result<()> {
    let Some(logs) = optional_fs::canonical_path(dir.join(log_dir))? else { return Ok(()) };
    let top = logs.strip_prefix(dir).ok().and_then(|inner| inner.iter().next()?.to_str());
    let is_for_logs =
        |name: &str| name == "pg_log" || !(name.starts_with("pg_") || ["base", "global"].contains(&name));
    if !top.is_some_and(is_for_logs) {
        return Ok(());
    }
    match fs::rename(&logs, kept.join("log")) {
        // A mount point cannot be moved.
        Err(error) if matches!(error.kind(), io::ErrorKind::CrossesDevices | io::ErrorKind::ResourceBusy) => {
            Ok(())
        }
        moved => moved,
    }
}

/// A rewind fails for a read-only file that the primary has too, such as a private key. Its dry run does not notice that.
fn make_files_writable(dir: &Path) -> io::Result<()> {
    let owner = dir.metadata()?.uid();
    for path in optional_fs::list_dir(dir)? {
        let metadata = path.symlink_metadata()?;
        if metadata.is_file() && metadata.uid() == owner && metadata.permissions().readonly() {
            fs::set_permissions(&path, fs::Permissions::from_mode(metadata.mode() | OWNER_WRITE))?;
        }
    }
    Ok(())
}

/// Renames the data directory, so that the next step clones the primary.
pub(super) async fn set_data_aside(
    server: &Server,
    channel: &RecordChannel,
    why: &str,
) -> OperationResult<()> {
    let (major, wal_dir) = (server.host.major, server.spec.wal_dir.clone());
    let set_aside = move |dir: &Path| {
        linked_dirs::set_aside(dir, major, wal_dir.as_deref()).and_then(|()| data_dir::set_aside(dir))
    };
    let kept = server.host.with_data_dir(set_aside).await?;
    announce_kept(
        channel,
        &kept,
        format!("the former data directory, which is replaced by a clone because {why}"),
    );
    Ok(())
}

fn announce_kept(channel: &RecordChannel, path: &Path, reason: String) {
    channel.send_message(ReplicationMessage::DataKept { path: path.display().to_string(), reason });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_log_directory_of_its_own_within_the_data_directory_is_moved() {
        let parent = tempfile::tempdir().unwrap();
        let [dir, kept, outside] =
            ["data", "kept", "outside"].map(|name| parent.path().canonicalize().unwrap().join(name));
        for path in [&dir.join("log"), &dir.join("pg_wal"), &kept, &outside] {
            fs::create_dir_all(path).unwrap();
        }
        for log_dir in [".", "pg_wal", "../outside", "absent"] {
            keep_logs(&dir, log_dir, &kept).unwrap();
            assert!(!kept.join("log").exists(), "{log_dir}");
        }
        keep_logs(&dir, "log", &kept).unwrap();
        assert!(kept.join("log").exists() && !dir.join("log").exists());
    }
}
