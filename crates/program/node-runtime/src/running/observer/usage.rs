//! Collects the files and the backends that one run of a service uses.

use crate::running::service_files::{ServiceUsage, ServiceUser};
use execution::observation::files::FootprintGap;
use execution::observation::network::BackendWatch;
use execution::observation::{Origin, ServiceFootprint};
use model::Timestamp;
use node_data::clock;
use observation::{FileTrace, FileUse, ProcessScan, UsedFiles};
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The longest time from the beginning of a start until the observer learns of it. Earlier uses belong to another run.
const START_NOTICE_DELAY: Duration = Duration::from_secs(2);

pub(super) struct UsageWatch {
    began: Instant,
    started_at: Option<Timestamp>,
    files: UsedFiles,
    backends: BackendWatch,
    user: Option<ServiceUser>,
    /// The command lines; `None` until they and the memory maps have been read.
    command_lines: Option<Arc<str>>,
    /// Set for the rest of the run, because the service may have read a file meanwhile.
    gap: Option<FootprintGap>,
    has_changed: bool,
}

impl UsageWatch {
    /// `earlier` is the footprint of a previous run, or of this one under the previous daemon.
    pub(super) fn new(origin: Origin, earlier: Option<&ServiceFootprint>) -> Self {
        let (inherited, mut files) = (earlier.filter(|_| origin == Origin::Inherited), UsedFiles::default());
        files.add_uses(
            Instant::now(),
            inherited.iter().flat_map(|it| it.files.keys()).map(|path| (path.clone(), FileUse::Started)),
        );
        let started_at = match origin {
            Origin::Started(_) => Some(clock::wall()),
            _ => inherited.and_then(|footprint| footprint.started_at),
        };
        let (now, backends) = (Instant::now(), BackendWatch::default());
        let began = now.checked_sub(START_NOTICE_DELAY).unwrap_or(now);
        Self {
            began,
            started_at,
            files,
            backends,
            user: None,
            command_lines: None,
            gap: None,
            has_changed: true,
        }
    }

    pub(super) fn mark_changed(&mut self) {
        self.has_changed = true;
    }

    pub(super) fn follow_trace(&mut self, trace: Option<&FileTrace>, roots: &[PathBuf]) {
        let Some(trace) = trace else {
            self.has_changed |= self.gap.replace(FootprintGap::FileTrace).is_none();
            return;
        };
        let uses = trace.take_uses(roots, self.began);
        if self.files.forget_before_reload(&uses) {
            // The next scan adds the libraries again, which a reload does not open.
            (self.command_lines, self.has_changed) = (None, true);
        }
        for (path, how, time) in uses {
            self.has_changed |= self.files.add_uses(time.at, [(path, how)]);
        }
    }

    pub(super) fn record_processes(&mut self, pids: &[i32], scan: &ProcessScan) -> io::Result<()> {
        if self.command_lines.is_none() && !pids.is_empty() {
            let start = ProcessScan::read_start(pids)?;
            self.files.add_uses(Instant::now(), start.files);
            (self.command_lines, self.has_changed) = (Some(start.command_lines.into()), true);
        }
        let user = scan
            .find_unprivileged_user()
            .map(|id| ServiceUser { id, has_root_parent: scan.has_root_process() });
        self.has_changed |= self.files.add_uses(Instant::now(), scan.list_writes()) || user != self.user;
        self.user = user;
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
            user: self.user,
            paths: self.files.list_needed(),
            backends: self.backends.list_backends(),
            command_lines: self.command_lines.clone().unwrap_or_default(),
            gap: self.gap,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_without_a_trace_is_reported_as_incomplete_once() {
        let mut watch = UsageWatch::new(Origin::Inherited, None);
        assert_eq!(watch.take_changes(1).unwrap().gap, None);
        watch.follow_trace(None, &[]);
        assert_eq!(watch.take_changes(1).unwrap().gap, Some(FootprintGap::FileTrace));
        watch.follow_trace(None, &[]);
        assert!(watch.take_changes(1).is_none());
    }
}
