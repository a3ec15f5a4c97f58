//! Proves that a voter can still write to its data directory.
//!
//! An idle cluster writes nothing, so a read-only or hanging disk would otherwise be discovered by the election that
//! needs it.

use crate::clock;
use model::{HumanDuration, Moment};
use nonpoison::Mutex;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::MutexGuard;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);

/// The interval after a failure, so that the alarm clears soon after the repair.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// No election waits this long for a vote.
const DEADLINE: Duration = Duration::from_secs(10);

/// A start of the daemon, a rotation of the keys and a takeover each create a few files.
const FREE_INODES_MIN: u64 = 16;

/// The state of the periodic write.
#[derive(Debug, Default)]
pub struct WriteProbe(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// When the write in progress began.
    began: Option<Moment>,
    error: Option<String>,
}

impl State {
    fn problem(&self, now: Moment) -> Option<String> {
        let is_overdue = self.began.is_some_and(|began| now.since(began) > DEADLINE);
        let overdue = || format!("a synced write takes more than {}", HumanDuration(DEADLINE));
        is_overdue.then(overdue).or_else(|| self.error.clone())
    }
}

impl WriteProbe {
    /// Writes and syncs a small file in `dir` periodically. Never returns.
    pub async fn run(&self, dir: &Path) {
        loop {
            let dir = dir.to_owned();
            self.lock().began = Some(clock::moment());
            let written = scheduling::run_at_normal_priority(move || {
                require_inodes(&dir).and_then(|()| write_and_sync(&dir.join("write-probe")))
            })
            .await;
            let error = written.map_err(io::Error::other).flatten().err().map(|error| error.to_string());
            let delay = if error.is_some() { RETRY_DELAY } else { INTERVAL };
            *self.lock() = State { began: None, error };
            clock::next_tick(delay).await;
        }
    }

    /// Why the directory cannot be written to. Does not access the disk.
    pub fn problem(&self) -> Option<String> {
        self.lock().problem(clock::moment())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

/// Fails if new files cannot be created, which the write to an existing file does not show.
fn require_inodes(dir: &Path) -> io::Result<()> {
    let stat = rustix::fs::statvfs(dir)?;
    // A file system without a fixed number of inodes, such as Btrfs, reports a total of 0.
    if stat.f_files > 0 && stat.f_favail < FREE_INODES_MIN {
        let text =
            format!("the file system has {} free inodes, and {FREE_INODES_MIN} are needed", stat.f_favail);
        return Err(io::Error::new(io::ErrorKind::StorageFull, text));
    }
    Ok(())
}

/// Overwrites the file in place, which costs one block and needs no free space.
fn write_and_sync(path: &Path) -> io::Result<()> {
    let mut file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)?;
    file.write_all(&clock::wall().unix_ms().to_le_bytes())?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_that_hangs_is_a_problem_after_the_deadline() {
        let state = State { began: Some(Moment::from_ms(1_000)), error: None };
        assert_eq!(state.problem(Moment::from_ms(10_000)), None);
        assert_eq!(state.problem(Moment::from_ms(12_000)).unwrap(), "a synced write takes more than 10 s");
    }
}
