//! The resource limits of a drill (rule D5).
//!
//! The supervisor measures the usage, and ends the drill at the limit. Where the node has the cgroup v2 controllers, the
//! kernel enforces limits too, which also cover kernel memory and leave no time between two measurements.

use crate::error::{Context as _, DrillError};
use process::Cgroup;
use std::fs;
use std::path::Path;
use std::time::Duration;

const TASKS_MAX: u64 = 1_024;

/// The upper layers are considered full below this much free space.
const FREE_BYTES_MIN: u64 = 1 << 20;

/// The limits that the supervisor enforces.
pub(super) struct Limits<'a> {
    pub(super) cgroup: &'a Path,
    pub(super) scratch_dir: &'a Path,
    pub(super) memory_bytes: u64,
}

impl Limits<'_> {
    pub(super) fn check(&self) -> Result<(), DrillError> {
        let pids = Cgroup::open(self.cgroup).map_or(Ok(Vec::new()), |cgroup| cgroup.pids());
        let pids = pids.context("list the processes")?;
        let (mut tasks, mut used_kib) = (pids.len() as u64, 0);
        for pid in pids.iter().take_while(|_| pids.len() as u64 <= TASKS_MAX) {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            tasks += read_counter(&status, "Threads:").saturating_sub(1);
            let kinds = ["RssAnon:", "RssShmem:", "VmSwap:", "HugetlbPages:"];
            used_kib += kinds.iter().map(|name| read_counter(&status, name)).sum::<u64>();
        }
        let files = rustix::fs::statvfs(self.scratch_dir).context("measure the upper layers")?;
        match () {
            () if tasks > TASKS_MAX => Err(task_limit()),
            () if used_kib << 10 > self.memory_bytes => Err(size_limit(self.memory_bytes, "memory")),
            () if files.f_bavail * files.f_frsize < FREE_BYTES_MIN || files.f_favail == 0 => {
                Err(size_limit(self.memory_bytes, "written files"))
            }
            () => Ok(()),
        }
    }
}

fn task_limit() -> DrillError {
    DrillError::Limit(format!("{TASKS_MAX} tasks"))
}

fn size_limit(bytes: u64, what: &str) -> DrillError {
    DrillError::Limit(format!("{} MiB of {what}", bytes >> 20))
}

/// Sets the limits of the controllers that the cgroup has.
pub(crate) fn set_kernel_limits(cgroup: &Path, memory_bytes: u64) -> Result<(), DrillError> {
    let settings = [
        // Processes and written files.
        ("memory.max", (memory_bytes * 2).to_string()),
        ("memory.swap.max", "0".to_owned()),
        ("pids.max", TASKS_MAX.to_string()),
        // A tenth of the default.
        ("cpu.weight", "10".to_owned()),
        ("io.weight", "10".to_owned()),
    ];
    let mut available = settings.iter().filter(|(file, _)| cgroup.join(file).exists());
    available
        .try_for_each(|(file, value)| fs::write(cgroup.join(file), value).context(format_args!("set {file}")))
}

/// Fails if the kernel has enforced a limit.
pub(crate) fn check_kernel_limits(cgroup: &Path, memory_bytes: u64) -> Result<(), DrillError> {
    let count = |file, name| read_counter(&fs::read_to_string(cgroup.join(file)).unwrap_or_default(), name);
    match () {
        () if count("memory.events", "oom_kill") > 0 => Err(size_limit(memory_bytes, "memory")),
        () if count("pids.events", "max") > 0 => Err(task_limit()),
        () => Ok(()),
    }
}

/// The CPU time of a cgroup and its descendants. The kernel counts it without a controller.
pub(crate) fn cpu_time(cgroup: &Path) -> Duration {
    let statistics = fs::read_to_string(cgroup.join("cpu.stat")).unwrap_or_default();
    Duration::from_micros(read_counter(&statistics, "usage_usec"))
}

/// The number after the first word of a line, or zero if no line begins with `name`.
pub(crate) fn read_counter(text: &str, name: &str) -> u64 {
    let value = |line: &str| {
        let mut words = line.split_whitespace();
        words.next().filter(|first| *first == name).and_then(|_| words.next()?.parse().ok())
    };
    text.lines().find_map(value).unwrap_or(0)
}
