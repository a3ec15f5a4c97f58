//! Runs a package manager (dpkg or rpm) unattended.
//!
//! | Setting | Reason |
//! |---|---|
//! | no standard input | Prompts cannot be answered. |
//! | empty environment | Inherited variables could alter the installation. |
//! | separate process group and a timeout | A package script can hang indefinitely. |

mod captured_output;

use captured_output::CapturedOutput;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The search path for package managers and their scripts; the same as apt uses.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// After the timeout, the scripts are killed first. The package manager then has this long to roll back and to record
/// the failure.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval between checks of the child process. An installation takes about a hundred times as long.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Number of output lines quoted in an error: enough for a script's error and the package manager's own error.
const QUOTED_LINES_MAX: usize = 20;

/// Creates a command with the settings common to all package managers.
pub(crate) fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    // Use the C locale, because the output is parsed and quoted in errors.
    command.env_clear().envs([("PATH", PATH), ("HOME", "/root"), ("LC_ALL", "C.UTF-8")]);
    command.current_dir("/").stdin(Stdio::null()).process_group(0);
    command
}

/// Returns the last lines of the output.
pub(crate) fn last_lines(output: &str) -> String {
    let lines: Vec<&str> = output.lines().collect();
    lines[lines.len().saturating_sub(QUOTED_LINES_MAX)..].join("\n")
}

/// Formats the names of package files for an error message.
pub(crate) fn format_file_names(packages: &[PathBuf]) -> String {
    let name = |path: &PathBuf| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    packages.iter().map(name).collect::<Vec<_>>().join(", ")
}

/// The outcome of running a package manager.
pub(crate) struct RunOutcome {
    /// The exit status; `None` if the process timed out.
    pub(crate) status: Option<ExitStatus>,
    /// The captured output.
    pub(crate) output: String,
}

/// Runs a command until it exits or `timeout` expires.
pub(crate) fn run(mut command: Command, timeout: Duration) -> io::Result<RunOutcome> {
    let output = CapturedOutput::new()?;
    command.stdout(output.writer()?).stderr(output.writer()?);
    let mut child = command.spawn()?;
    let end = Instant::now() + timeout;
    let status = wait(&mut child, &output, end);
    if status.is_none() {
        kill_all(&mut child, &output, end + ROLLBACK_TIMEOUT);
    }
    Ok(RunOutcome { status, output: output.tail() })
}

/// Waits for the child to exit. Returns `None` if it is still running at `until`.
fn wait(child: &mut Child, output: &CapturedOutput, until: Instant) -> Option<ExitStatus> {
    loop {
        // An error from `try_wait` is treated like a process that has not exited.
        if let Ok(Some(status)) = child.try_wait() {
            return Some(status);
        }
        if Instant::now() >= until {
            return None;
        }
        output.enforce_limit();
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Kills the package manager's subprocesses first, then the whole process group.
fn kill_all(child: &mut Child, output: &CapturedOutput, until: Instant) {
    let group = Pid::from_child(child);
    while Instant::now() < until {
        // The rollback can run further scripts that also hang.
        for process in other_group_members(group) {
            // The process may already have exited.
            let _ = kill_process(process, Signal::KILL);
        }
        if wait(child, output, until.min(Instant::now() + 10 * POLL_INTERVAL)).is_some() {
            break;
        }
    }
    // SIGKILL cannot be ignored. A process that is blocked in the kernel exits once it unblocks, and is not awaited.
    let _ = kill_process_group(group, Signal::KILL);
    let _ = wait(child, output, Instant::now() + 10 * POLL_INTERVAL);
}

/// Returns the members of a process group, except its leader.
fn other_group_members(group: Pid) -> Vec<Pid> {
    let is_member = |pid: &Pid| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        // The command name can contain any character. It is followed by state, parent and process group.
        let process_group =
            stat.rsplit_once(')').and_then(|(_, rest)| rest.split_ascii_whitespace().nth(2)?.parse().ok());
        *pid != group && process_group == Some(group.as_raw_nonzero().get())
    };
    let all = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = all.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?));
    pids.filter(is_member).collect()
}
