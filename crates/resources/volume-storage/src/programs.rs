//! Runs system programs and blocking calls without blocking the caller's thread.

use process::{Job, SEARCH_PATH, Termination};
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The timeout of a program whose work does not depend on the amount of data.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout of a program that reads or writes a whole volume. The caller usually has an earlier deadline.
pub(crate) const BULK_TIMEOUT: Duration = Duration::from_secs(30 * 86_400);

/// The number of words of a program's output that an error quotes.
const QUOTED_WORDS_MAX: usize = 40;

/// The arguments of a program.
pub(crate) type Arguments<'a> = [&'a (dyn AsRef<OsStr> + Sync)];

pub(crate) fn find_program(name: &str) -> io::Result<PathBuf> {
    let package = match name {
        "drbdadm" | "drbdmeta" | "drbdsetup" => "drbd-utils",
        "e2fsck" | "mkfs.ext4" | "resize2fs" => "e2fsprogs",
        "lvm" => "lvm2",
        "modprobe" => "kmod",
        "cp" => "coreutils",
        _ => "util-linux",
    };
    let found =
        SEARCH_PATH.split(':').map(|dir| Path::new(dir).join(name)).find(|path| optional_fs::may_exist(path));
    found.ok_or_else(|| io::Error::other(format!("`{name}` is missing; install the package {package}")))
}

pub(crate) fn create_job(name: &str, arguments: &Arguments<'_>) -> io::Result<Job> {
    let job = Job { separate_stderr: true, ..Job::new(find_program(name)?) };
    Ok(arguments.iter().fold(job, |job, it| job.arg(it.as_ref())).env("PATH", SEARCH_PATH).env("LC_ALL", "C"))
}

/// Returns the trimmed output. The error omits the arguments, which may contain a secret.
pub async fn run_program(name: &str, arguments: &Arguments<'_>) -> io::Result<String> {
    run_job(&create_job(name, arguments)?, PROGRAM_TIMEOUT, 0).await
}

/// The exit codes up to `success_max` count as success.
pub(crate) async fn run_job(job: &Job, timeout: Duration, success_max: i32) -> io::Result<String> {
    let ended = process::run(job, timeout).await.map_err(io::Error::other)?;
    let reason = match ended.termination {
        Termination::Exited(code) if code <= success_max => return Ok(ended.output.trim().to_owned()),
        Termination::TimedOut => format!("no result after {}", model::HumanDuration(timeout)),
        Termination::Signalled(signal) => format!("killed by signal {signal}"),
        Termination::Exited(code) => {
            let words = ended.errors.split_whitespace().chain(ended.output.split_whitespace());
            format!("exit code {code}, {}", words.take(QUOTED_WORDS_MAX).collect::<Vec<_>>().join(" "))
        }
    };
    Err(io::Error::other(format!(
        "`{}` failed ({reason})",
        job.program.file_name().unwrap_or_default().display()
    )))
}

/// Calls `work` on another thread, because a disk can block it indefinitely. `verb` and `path` begin the error.
pub async fn run_blocking<T: Send + 'static>(
    verb: &str,
    path: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let own_path = path.to_owned();
    let result = scheduling::run_at_normal_priority(move || work(&own_path)).await?;
    result.map_err(|error| io::Error::new(error.kind(), format!("cannot {verb} {}: {error}", path.display())))
}
