//! Cost of hashing all of `/usr`, compared with the file integrity checker AIDE.
//!
//! Both read the same files in the same run. AIDE uses the checks of Debian's `NORMAL` group, which include
//! SHA-256 and SHA-512. Steadfast records the BLAKE3 hash, mode, owner and group of each file, using two threads.

use crate::cluster::BenchSettings;
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target};
use inventory::{FileScanner, ScannedState};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// Target ratio of AIDE's CPU time to Steadfast's.
const CPU_RATIO_MIN: f64 = 6.0;
const DIR: &str = "/usr";
const THREADS: usize = 2;

/// Returns the reason why the benchmark cannot run on this machine, if any.
pub(crate) fn missing() -> Option<String> {
    let is_there = Command::new("aide").arg("--version").output().is_ok();
    (!is_there)
        .then(|| "not installed: aide (Debian: apt-get install --no-install-recommends aide)".to_owned())
}

/// Runs the benchmark.
pub(crate) fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut files = Vec::new();
    walk(Path::new(DIR), &mut files);
    // Warm the page cache, so that disk speed is not measured.
    let _ = scan_files(&files);
    let (ours, bytes) = scan_files(&files);
    let aide = aide(&place.dir)?;
    let ratio = aide.cpu.as_secs_f64() / ours.cpu.as_secs_f64();
    let note = |cost: &Cost| {
        format!("{} files, {} MiB; {:.1} s elapsed", files.len(), bytes >> 20, cost.wall.as_secs_f64())
    };
    let figure = |name: &str, cost: &Cost| Figure::number(name, cost.cpu.as_secs_f64(), "s").note(note(cost));
    Ok(vec![
        figure("CPU time, Steadfast", &ours),
        figure("CPU time, AIDE", &aide),
        Figure::number("ratio of AIDE to Steadfast", ratio, "times").against(Target::AtLeast(CPU_RATIO_MIN)),
    ])
}

struct Cost {
    cpu: Duration,
    wall: Duration,
}

/// Collects the files and symbolic links below a directory.
fn walk(dir: &Path, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => walk(&entry.path(), files),
            Ok(kind) if kind.is_file() || kind.is_symlink() => files.push(entry.path()),
            _ => {}
        }
    }
}

fn scan_files(files: &[PathBuf]) -> (Cost, u64) {
    let (begun, before) = (Instant::now(), cpu());
    let part = files.len().div_ceil(THREADS).max(1);
    let bytes = std::thread::scope(|scope| {
        let read = |part| {
            scope.spawn(move || {
                let mut scanner = FileScanner::default();
                let read = |path: &PathBuf| {
                    let scan = scanner.scan_uncached(path);
                    matches!(scan.state, ScannedState::Present { .. }).then_some(scan.bytes).unwrap_or(0)
                };
                <[PathBuf]>::iter(part).map(read).sum::<u64>()
            })
        };
        let threads: Vec<_> = files.chunks(part).map(read).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or(0)).sum()
    });
    (Cost { cpu: cpu().saturating_sub(before), wall: begun.elapsed() }, bytes)
}

/// Returns the CPU time of this process.
fn cpu() -> Duration {
    let used = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    let nanos = u32::try_from(used.tv_nsec).unwrap_or(0);
    Duration::new(u64::try_from(used.tv_sec).unwrap_or(0), nanos)
}

fn aide(dir: &Path) -> Result<Cost, BenchError> {
    let (conf, database) = (dir.join("aide.conf"), dir.join("aide.db"));
    let checks = "p+i+n+u+g+s+m+c+acl+xattrs+sha256+sha512+rmd160";
    let text = format!(
        "database_out=file:{}\ngzip_dbout=no\nlog_level=error\nreport_url=stdout\nChecks = {checks}\n{DIR} Checks\n",
        database.display()
    );
    std::fs::write(&conf, text).with_context(|| format!("write {}", conf.display()))?;
    let begun = Instant::now();
    let before = children_cpu_time();
    let output = Command::new("aide").arg("--init").arg("--config").arg(&conf).output();
    let output = output.with_context(|| "start aide".to_owned())?;
    let cost = Cost { cpu: children_cpu_time().saturating_sub(before), wall: begun.elapsed() };
    let _ = (std::fs::remove_file(&conf), std::fs::remove_file(&database));
    if output.status.success() {
        return Ok(cost);
    }
    let why = String::from_utf8_lossy(&output.stderr).into_owned() + &String::from_utf8_lossy(&output.stdout);
    Err(BenchError::Command { command: "aide --init".to_owned(), why })
}

/// Returns the CPU time of reaped children: fields 16 and 17 of `/proc/self/stat`, in hundredths of a second.
fn children_cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let after = text.rsplit(") ").next().unwrap_or_default();
    let fields: Vec<i64> = after.split(' ').filter_map(|field| field.parse().ok()).collect();
    // The state field is not numeric and was skipped, so index 0 is field 4.
    let ticks = fields.get(12).zip(fields.get(13)).map_or(0, |(user, system)| user + system);
    Duration::from_millis(u64::try_from(ticks).unwrap_or(0) * 10)
}
