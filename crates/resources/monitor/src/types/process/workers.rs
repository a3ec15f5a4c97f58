//! Confirms the reload of a server that replaces its worker processes.
//!
//! nginx and HAProxy keep their old workers if they reject a configuration, and the sender of the signal is not told. All
//! health checks then pass with the old files. A new worker is the evidence that the reload has taken effect.

use process::ProcessStat;
use resource_api::{Failure, Outcome};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The programs whose master process starts new workers at every successful reload.
const PROGRAMS: [&str; 2] = ["haproxy", "nginx"];

/// How long a master may be idle without a new worker. nginx repeats a failed `bind` for 2.5 s, and a name lookup may take
/// 5 s. The time in which it reads a large configuration does not count.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// A new worker counts if two consecutive polls find it. Since HAProxy 3.1, it is the worker that reads the
/// configuration, and it exits at an error.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The workers of a server before its reload.
pub(in crate::types) struct Workers {
    master: i32,
    program: String,
    before: BTreeSet<i32>,
}

impl Workers {
    /// Returns `None` unless the process is the master of one of the [`PROGRAMS`].
    pub(in crate::types) fn find(master: i32) -> Option<Self> {
        let program = ProcessStat::read(master)?.name;
        let before = PROGRAMS.contains(&program.as_str()).then(|| list_workers(master, &program))?;
        (!before.is_empty()).then_some(Self { master, program, before })
    }

    /// Waits for a worker that was not there before.
    pub(in crate::types) async fn wait_for_new(&self) -> Result<(), Outcome> {
        let (mut last_busy, mut previous) = (Instant::now(), BTreeSet::new());
        while let Some(master) = ProcessStat::read(self.master).filter(|master| !master.has_exited()) {
            let new = &list_workers(self.master, &self.program) - &self.before;
            if !new.is_disjoint(&previous) {
                return Ok(());
            }
            // The master runs, or waits for a disk.
            if matches!(master.state, 'R' | 'D') {
                last_busy = Instant::now();
            } else if new.is_empty() && last_busy.elapsed() >= IDLE_TIMEOUT {
                let text = format!(
                    "{} started no new worker, so it still uses its old files (a change that needs a restart requires \
                     `on_publish = \"restart\"`)",
                    self.program
                );
                return Err(Outcome::failed(Failure::Generic, text));
            }
            previous = new;
            sleep(POLL_INTERVAL).await;
        }
        Err(Outcome::failed(Failure::Generic, format!("{} exited during the reload", self.program)))
    }
}

fn list_workers(master: i32, program: &str) -> BTreeSet<i32> {
    let workers = ProcessStat::list_running().filter(|stat| stat.parent == master && stat.name == program);
    workers.map(|stat| stat.pid).collect()
}
