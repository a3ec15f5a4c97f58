//! Detects that WAL can no longer be flushed, without writing any, and that the files of a running server were deleted.
//!
//! There are two sources of evidence: a synced write to a file in `pg_wal`, and sessions that wait for the WAL. Neither
//! counts while the server's flush position advances, so a disk that is only busy is no failure. The watch runs beside
//! the supervision loop, which a hung disk may block.

use super::host::Host;
use nonpoison::Mutex;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};
use tokio::time::{Instant, sleep};

const PROBE_FILE: &str = "pg_wal/steadfast.probe";
/// A server keeps running without these, and even commits through the files that it has open, but cannot start again.
const ESSENTIAL_FILES: [&str; 4] = ["base", "global/pg_control", "global/pg_filenode.map", "pg_wal"];
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Selects whether a session waits for a write or a sync of the WAL. The case of the names depends on the version.
pub(super) const WAITERS_QUERY: &str = "SELECT EXISTS (SELECT FROM pg_stat_activity \
    WHERE lower(wait_event) IN ('walwrite', 'walsync', 'walinitwrite', 'walinitsync'))";

#[derive(Debug, Default)]
struct Evidence {
    /// The server's flush position, and when it was first seen.
    flushed: Option<(u64, Instant)>,
    /// The start of the first probe since the last successful one.
    probing_since: Option<Instant>,
    /// Since when every observation has shown waiting sessions.
    waiters_since: Option<Instant>,
    /// One of the [`ESSENTIAL_FILES`] that the last probe did not find.
    missing_file: Option<&'static str>,
}

impl Evidence {
    fn stall_duration(&self, now: Instant) -> Duration {
        let Some(since) = self.probing_since.into_iter().chain(self.waiters_since).min() else {
            return Duration::ZERO;
        };
        now.saturating_duration_since(self.flushed.map_or(since, |(_, advanced)| advanced.max(since)))
    }
}

/// The observations about one instance.
#[derive(Debug, Default)]
pub(super) struct FlushWatch {
    /// Set while the server runs.
    host: Mutex<Option<Host>>,
    evidence: Mutex<Evidence>,
}

impl FlushWatch {
    pub(super) fn set_host(&self, host: Option<&Host>) {
        *self.host.lock() = host.cloned();
        self.forget_evidence();
    }

    pub(super) fn forget_evidence(&self) {
        *self.evidence.lock() = Evidence::default();
    }

    /// Records the server's flush position. Returns whether it has advanced.
    pub(super) fn record_position(&self, flushed: u64) -> bool {
        let mut evidence = self.evidence.lock();
        let has_advanced = evidence.flushed.is_none_or(|(known, _)| known != flushed);
        if has_advanced {
            evidence.flushed = Some((flushed, Instant::now()));
        }
        has_advanced
    }

    pub(super) fn record_waiters(&self, are_waiting: bool) {
        let mut evidence = self.evidence.lock();
        evidence.waiters_since = are_waiting.then(|| evidence.waiters_since.unwrap_or_else(Instant::now));
    }

    /// For how long nothing has been flushed although something should have been.
    pub(super) fn stall_duration(&self) -> Duration {
        self.evidence.lock().stall_duration(Instant::now())
    }

    pub(super) fn has_missing_file(&self) -> bool {
        self.evidence.lock().missing_file.is_some()
    }

    /// Describes a missing file, or a stall that has lasted for `timeout`, as a clause.
    pub(super) fn find_problem(&self, data_dir: &Path, timeout: Duration) -> Option<String> {
        let missing = self.evidence.lock().missing_file.map(|name| {
            format!(
                "{} is missing; mount its disk, or move the data directory away to clone the primary",
                data_dir.join(name).display()
            )
        });
        missing.or_else(|| (self.stall_duration() >= timeout).then(|| describe_stall(data_dir, timeout)))
    }

    /// Writes the probe file periodically. One write is in progress at a time.
    pub(super) async fn probe_disk(&self) -> std::convert::Infallible {
        loop {
            sleep(PROBE_INTERVAL).await;
            let Some(host) = self.host.lock().clone() else { continue };
            self.evidence.lock().probing_since.get_or_insert_with(Instant::now);
            if let Ok(missing) =
                host.with_data_dir(|dir| write_probe(dir).map(|()| find_missing_file(dir))).await
            {
                let mut evidence = self.evidence.lock();
                // If the evidence was reset meanwhile, the cluster itself may have moved the directory.
                evidence.missing_file = evidence.probing_since.take().and(missing);
            }
        }
    }
}

fn find_missing_file(dir: &Path) -> Option<&'static str> {
    ESSENTIAL_FILES.into_iter().find(|name| dir.join(name).try_exists().is_ok_and(|exists| !exists))
}

/// Only an error of the disk is a failure. A full disk has its own alarm, and the server may still reuse its segments.
fn write_probe(dir: &Path) -> io::Result<()> {
    let file = fs::File::options().write(true).create(true).truncate(false).open(dir.join(PROBE_FILE));
    let written =
        file.and_then(|file| file.write_all_at(b"Steadfast tests this disk.\n", 0).and(file.sync_data()));
    written.or_else(|error| match rustix::io::Errno::from_io_error(&error) {
        Some(rustix::io::Errno::IO | rustix::io::Errno::ROFS) => Err(error),
        _ => Ok(()),
    })
}

/// The clause for a stall that has lasted for `timeout`.
fn describe_stall(data_dir: &Path, timeout: Duration) -> String {
    format!(
        "no WAL could be flushed for {}; check the disk of {} with `dmesg` and `findmnt -T`",
        model::HumanDuration(timeout),
        data_dir.join("pg_wal").display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_needs_evidence_and_ends_with_any_progress() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut evidence = Evidence { flushed: Some((1, at(0))), ..Evidence::default() };
        assert_eq!(evidence.stall_duration(at(100)).as_secs(), 0, "the database is idle");
        evidence.probing_since = Some(at(90));
        assert_eq!(evidence.stall_duration(at(100)).as_secs(), 10);
        evidence.waiters_since = Some(at(80));
        assert_eq!(evidence.stall_duration(at(100)).as_secs(), 20);
        evidence.flushed = Some((2, at(99)));
        assert_eq!(evidence.stall_duration(at(100)).as_secs(), 1, "the disk is only slow");
    }
}
