//! Collects the files and the backends that one run of a service uses.

use crate::running::service_files::ServiceUsage;
use execution::observation::network::BackendWatch;
use execution::observation::{Origin, ServiceFootprint};
use model::Timestamp;
use node_data::clock;
use observation::{FileTrace, FileUse, ProcessScan, UsedFiles};
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The longest time from the beginning of a start until the observer learns of it. Earlier uses belong to another run.
const START_NOTICE_DELAY: Duration = Duration::from_secs(2);

pub(super) struct UsageWatch {
    began: Instant,
    started_at: Option<Timestamp>,
    files: UsedFiles,
    backends: BackendWatch,
    user_id: Option<u32>,
    /// Whether the memory maps and the command lines have been read.
    has_start_files: bool,
    has_changed: bool,
}

impl UsageWatch {
    /// `earlier` is the footprint of a previous run, or of this one under the previous daemon.
    pub(super) fn new(origin: Origin, earlier: Option<&ServiceFootprint>) -> Self {
        let (inherited, mut files) = (earlier.filter(|_| origin == Origin::Inherited), UsedFiles::default());
        files.add_uses(
            inherited.iter().flat_map(|it| it.files.keys()).map(|path| (path.clone(), FileUse::Started)),
        );
        let started_at = match origin {
            Origin::Started(_) => Some(clock::wall()),
            _ => inherited.and_then(|footprint| footprint.started_at),
        };
        let (now, backends) = (Instant::now(), BackendWatch::default());
        let began = now.checked_sub(START_NOTICE_DELAY).unwrap_or(now);
        Self { began, started_at, files, backends, user_id: None, has_start_files: false, has_changed: true }
    }

    pub(super) fn mark_changed(&mut self) {
        self.has_changed = true;
    }

    pub(super) fn follow_trace(&mut self, trace: Option<&FileTrace>, roots: &[PathBuf]) {
        self.has_changed |=
            self.files.add_uses(trace.into_iter().flat_map(|it| it.take_uses(roots, self.began)));
    }

    pub(super) fn record_processes(&mut self, pids: &[i32], scan: &ProcessScan) -> io::Result<()> {
        if !self.has_start_files && !pids.is_empty() {
            self.has_changed |= self.files.add_uses(ProcessScan::list_start_files(pids)?);
            self.has_start_files = true;
        }
        let user_id = scan.find_unprivileged_user();
        self.has_changed |= self.files.add_uses(scan.list_writes()) || user_id != self.user_id;
        self.user_id = user_id;
        Ok(())
    }

    pub(super) fn record_peers(&mut self, peers: &BTreeSet<SocketAddr>) {
        let before = self.backends.list_backends();
        self.backends.record_sample(peers);
        self.has_changed |= self.backends.list_backends() != before;
    }

    pub(super) fn take_changes(&mut self, version: u64) -> Option<ServiceUsage> {
        std::mem::take(&mut self.has_changed).then(|| ServiceUsage {
            version,
            started_at: self.started_at,
            user_id: self.user_id,
            paths: self.files.list_needed(),
            backends: self.backends.list_backends(),
        })
    }
}
