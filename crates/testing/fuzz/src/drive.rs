//! Runs a target on many inputs and reports the first input that fails.
//!
//! If the process aborts, the number of the current input remains in `steadfast-fuzz-TARGET-died-PID`, in the
//! temporary directory.

use crate::targets::Target;
use crate::{mutate, panics};
use nonpoison::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use std::fmt;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The CPU time limit for one input. The longest inputs take a few milliseconds; an input of 256 KiB that
/// takes seconds allows a denial of service.
pub const CPU_MAX: Duration = Duration::from_secs(5);

/// The wall-clock time after which an input counts as hung. It is generous because the machine may be busy
/// compiling.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// The address space limit of the process, in bytes. Inputs are at most 256 KiB and the process needs far less
/// than this limit, so an input that exceeds it would exhaust the memory of a node.
const MEMORY_MAX: u64 = 4 << 30;

/// The range of inputs and the time limit of a run.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The number of the first input.
    pub first: u64,
    /// The maximum number of inputs.
    pub inputs: u64,
    /// The time after which no further input is started.
    pub time: Duration,
}

/// The statistics of a run in which all inputs passed.
#[derive(Debug, Clone, Copy)]
pub struct RunStats {
    /// Number of inputs.
    pub inputs: u64,
    /// The CPU time of the slowest input.
    pub slowest: Duration,
}

/// An input on which a target failed.
#[derive(Debug)]
pub struct Failure {
    target: &'static str,
    number: u64,
    file: Option<PathBuf>,
    reason: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { target, number, file, reason: why } = self;
        writeln!(f, "{target}: {why}\nInput {number} caused the failure. To replay it, run:")?;
        match file {
            Some(file) => write!(f, "  cargo run --release -p fuzz -- {target} --replay {}", file.display()),
            None => write!(f, "  cargo run --release -p fuzz -- {target} --first {number} --inputs 1"),
        }
    }
}

/// Runs a target within `limits`.
///
/// Returns the first [`Failure`]. If an input hangs, the failure is printed and the process exits.
pub fn drive(target: &'static Target, limits: Limits) -> Result<RunStats, Box<Failure>> {
    limit_memory();
    let mut mark = CrashMarker::for_target(target);
    let seeds = (target.seeds)();
    let began = Instant::now();
    let mut stats = RunStats { inputs: 0, slowest: Duration::ZERO };
    let now = Mutex::new((limits.first, Instant::now()));
    std::thread::scope(|scope| {
        let (running, ended) = channel::<()>();
        let (seeds, now) = (&seeds, &now);
        scope.spawn(move || exit_on_hang(target, seeds, now, &ended));
        // Dropped at the end of this block, which stops the hang detector.
        let _running = running;
        for number in limits.first..limits.first.saturating_add(limits.inputs) {
            if began.elapsed() >= limits.time {
                break;
            }
            *now.lock() = (number, Instant::now());
            mark.record(number);
            let bytes = mutate::generate_input(number, seeds, target.dictionary);
            let cpu = run_input(target, &bytes)
                .map_err(|why| Box::new(save_failure(target, number, &bytes, why)))?;
            stats.inputs += 1;
            stats.slowest = stats.slowest.max(cpu);
        }
        Ok(stats)
    })
}

/// Runs a target on one input and returns the CPU time used.
pub fn run_input(target: &Target, bytes: &[u8]) -> Result<Duration, String> {
    let before = thread_cpu_time();
    panics::catch_panic(|| (target.run)(bytes))?;
    let took = thread_cpu_time().saturating_sub(before);
    if took > CPU_MAX {
        return Err(format!("the input took {took:.1?} of CPU time; the limit is {CPU_MAX:?}"));
    }
    Ok(took)
}

/// Makes allocations beyond [`MEMORY_MAX`] fail, which aborts the process.
fn limit_memory() {
    let limit = Rlimit { current: Some(MEMORY_MAX), maximum: getrlimit(Resource::As).maximum };
    // This fails if the hard limit is lower or the system has no such limit. The existing setting then applies.
    let _ = setrlimit(Resource::As, limit);
}

/// A file that holds the number of the current input, because a process cannot report a failed allocation or a
/// stack overflow itself. The file is removed on drop, so a leftover file identifies the input that crashed the
/// process.
struct CrashMarker {
    path: PathBuf,
    file: Option<File>,
}

impl CrashMarker {
    fn for_target(target: &Target) -> Self {
        let name = format!("steadfast-fuzz-{}-died-{}", target.name, std::process::id());
        let path = std::env::temp_dir().join(name);
        let file = File::create(&path).ok();
        Self { path, file }
    }

    fn record(&mut self, number: u64) {
        if let Some(file) = &self.file {
            // Best effort: the file only helps to diagnose a crash.
            let _ = file.write_all_at(format!("{number:<20}\n").as_bytes(), 0);
        }
    }
}

impl Drop for CrashMarker {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

/// The CPU time of this thread.
fn thread_cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or_default())
}

fn save_failure(target: &Target, number: u64, bytes: &[u8], why: String) -> Failure {
    let file = std::env::temp_dir().join(format!("steadfast-fuzz-{}-{number}", target.name));
    let file = std::fs::write(&file, bytes).is_ok().then_some(file);
    Failure { target: target.name, number, file, reason: why }
}

/// Exits the process if an input hangs, because a thread cannot be interrupted.
#[allow(clippy::print_stderr, reason = "the process exits here, so no caller can report the failure")]
fn exit_on_hang(target: &Target, seeds: &[Vec<u8>], now: &Mutex<(u64, Instant)>, ended: &Receiver<()>) {
    while ended.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout) {
        let (number, since) = *now.lock();
        if since.elapsed() > HANG_TIMEOUT {
            let bytes = mutate::generate_input(number, seeds, target.dictionary);
            eprintln!(
                "{}",
                save_failure(target, number, &bytes, format!("timed out after {HANG_TIMEOUT:?}"))
            );
            std::process::exit(101);
        }
    }
}
