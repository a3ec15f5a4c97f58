//! One loopback daemon: its API client and `/proc` statistics.

use crate::problem::{BenchError, ErrorContext as _};
use api::client::Client;
use cluster_driver::LoopbackNode;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// Number of log lines reported when a daemon exits unexpectedly.
const LOG_LINES: usize = 15;

/// Unit of CPU times in `/proc`: 100 on every Debian architecture.
const TICKS_PER_SECOND: u32 = 100;

/// One daemon, running or not.
pub(crate) struct Daemon {
    /// `n1`, `n2`, `n3`.
    pub(crate) name: String,
    /// Its local socket.
    pub(crate) socket: PathBuf,
    pub(crate) node: LoopbackNode,
}

impl Daemon {
    pub(crate) fn new(node: LoopbackNode) -> Self {
        let config = node.config();
        Self { name: config.name.to_owned(), socket: config.installation.socket_path().into(), node }
    }

    /// Returns the PID, if the daemon was started.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.node.pid()
    }

    /// Returns an error if the daemon has exited unexpectedly.
    pub(crate) fn ensure_running(&mut self) -> Result<(), BenchError> {
        let Some(status) = self.node.try_wait()? else { return Ok(()) };
        let log = self.node.log();
        let lines: Vec<_> = log.lines().collect();
        let log = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
        Err(BenchError::DaemonExited { node: self.name.clone(), status: status.to_string(), log })
    }

    /// A client of its local socket.
    pub(crate) fn client(&self) -> Client {
        Client::unix(&self.socket)
    }

    /// Returns the proportional and the resident set size, in MiB.
    pub(crate) fn memory_mib(&self) -> Result<(f64, f64), BenchError> {
        let text = self.read_proc_file("smaps_rollup")?;
        let kib = |key: &str| -> f64 {
            let line = text.lines().find_map(|line| line.strip_prefix(key));
            line.and_then(|rest| rest.trim().split(' ').next()?.parse().ok()).unwrap_or(f64::NAN)
        };
        Ok((kib("Pss:") / 1_024.0, kib("Rss:") / 1_024.0))
    }

    /// Returns the CPU time used so far.
    pub(crate) fn cpu_time(&self) -> Result<Duration, BenchError> {
        let text = self.read_proc_file("stat")?;
        // The name in parentheses may hold spaces; utime and stime are fields 14 and 15 (proc(5)).
        let fields = text.rsplit(')').next().unwrap_or_default().split_whitespace();
        let ticks: u64 = fields.skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
        Ok(Duration::from_secs(ticks) / TICKS_PER_SECOND)
    }

    fn read_proc_file(&self, file: &str) -> Result<String, BenchError> {
        let path = format!("/proc/{}/{file}", self.pid().unwrap_or_default());
        fs::read_to_string(&path).with_context(|| format!("read {path} of {}", self.name))
    }
}
