//! Limits how many tests run hosts at the same time.
//!
//! The daemons run with production timers, so a dozen clusters on two CPUs would miss their deadlines. A test runner
//! counts only its own threads or processes. Slots are file locks: they count across all test programs, and the kernel
//! releases them however a test ends.
//!
//! The same clusters keep slow CPUs busy, and leave fast ones idle half of the time. So there are regular slots, one more
//! than CPUs, and two spare slots for each CPU, which are granted only while the machine has idle time.

use std::fs::File;
use std::time::{Duration, Instant};
use std::{env, io, thread};

use crate::cpu_time::CpuTime;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A spare slot is granted after a period of this length in which the CPUs were idle for [`SPARE_IDLE_PERCENT_MIN`].
const SPARE_SAMPLE_PERIOD: Duration = Duration::from_millis(500);
const SPARE_IDLE_PERCENT_MIN: u64 = 30;

/// Permission to run hosts, held until the value is dropped.
#[derive(Debug)]
#[must_use = "dropping it releases the slot"]
pub struct Slot {
    _locks: Vec<File>,
}

impl Slot {
    /// Waits for one slot.
    pub fn shared() -> io::Result<Self> {
        let _turn = wait_for_turn()?;
        let (mut files, regular_count) = open_slot_files()?;
        let (mut sampled_at, mut sample) = (Instant::now(), CpuTime::read()?);
        loop {
            let mut usable_count = regular_count;
            if sampled_at.elapsed() >= SPARE_SAMPLE_PERIOD {
                let previous = std::mem::replace(&mut sample, CpuTime::read()?);
                sampled_at = Instant::now();
                if sample.idle_percent_since(previous) >= SPARE_IDLE_PERCENT_MIN {
                    usable_count = files.len();
                }
            }
            if let Some(index) = files[..usable_count].iter().position(|file| file.try_lock().is_ok()) {
                return Ok(Self { _locks: vec![files.swap_remove(index)] });
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits for all slots, for a test that disturbs the whole machine.
    pub fn exclusive() -> io::Result<Self> {
        let _turn = wait_for_turn()?;
        let (files, _) = open_slot_files()?;
        files.iter().try_for_each(File::lock)?;
        Ok(Self { _locks: files })
    }
}

/// One test at a time waits for slots. Otherwise new tests would overtake it, and one idle period would admit several.
fn wait_for_turn() -> io::Result<File> {
    let queue = open_lock_file("queue")?;
    queue.lock()?;
    Ok(queue)
}

/// Returns the files of all slots, and the number of regular ones, which come first.
fn open_slot_files() -> io::Result<(Vec<File>, usize)> {
    let cpus = thread::available_parallelism()?.get();
    let regular_count = cpus + 1;
    let files = (0..regular_count + 2 * cpus).map(|number| open_lock_file(&number.to_string()));
    Ok((files.collect::<io::Result<_>>()?, regular_count))
}

fn open_lock_file(name: &str) -> io::Result<File> {
    let user = rustix::process::geteuid();
    // Root does not open files in a directory that other users can write to.
    let dir = if user.is_root() { "/run".into() } else { env::temp_dir() };
    let path = dir.join(format!("steadfast-lab-slot-{}-{name}", user.as_raw()));
    File::options().create(true).truncate(false).write(true).open(path)
}
