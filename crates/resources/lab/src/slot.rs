//! Limits how many tests run hosts at the same time.
//!
//! The daemons run with production timers, so a dozen clusters on two CPUs would miss their deadlines. A test runner
//! counts only its own threads or processes. Slots are file locks: they count across all test programs, and the kernel
//! releases them however a test ends.

use std::fs::File;
use std::time::Duration;
use std::{env, io, thread};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Permission to run hosts, held until the value is dropped.
#[derive(Debug)]
#[must_use = "dropping it releases the slot"]
pub struct Slot {
    _locks: Vec<File>,
}

impl Slot {
    /// Waits for one slot. There is one more slot than CPUs, because tests on hosts mostly wait.
    pub fn shared() -> io::Result<Self> {
        let mut files = lock_files()?;
        loop {
            if let Some(index) = files.iter().position(|file| file.try_lock().is_ok()) {
                return Ok(Self { _locks: vec![files.swap_remove(index)] });
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits for all slots, for a test that disturbs the whole machine. Locking them in order prevents a deadlock.
    pub fn exclusive() -> io::Result<Self> {
        let files = lock_files()?;
        files.iter().try_for_each(File::lock)?;
        Ok(Self { _locks: files })
    }
}

fn lock_files() -> io::Result<Vec<File>> {
    let user = rustix::process::geteuid();
    // Root does not open files in a directory that other users can write to.
    let dir = if user.is_root() { "/run".into() } else { env::temp_dir() };
    let open = |number| {
        let path = dir.join(format!("steadfast-lab-slot-{}-{number}", user.as_raw()));
        File::options().create(true).truncate(false).write(true).open(path)
    };
    (0..=thread::available_parallelism()?.get()).map(open).collect()
}
