//! Runs the update command in a transient systemd unit, and keeps its record, output and exit status on disk.
//!
//! The unit is independent of the daemon, so the command can restart or upgrade the daemon. It has a fixed name, so
//! systemd never runs two update commands at once. systemd also enforces the timeout.

use baselines::os_update::command::{self, OUTPUT_FILE, STATUS_FILE};
use model::stored::{OsUpdate, OsUpdateAttempt, RolloutRecord, Versioned};
use process::{Job, SEARCH_PATH, Termination};
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

const UNIT: &str = "steadfast-os-update.service";
const RECORD_FILE: &str = "attempt.json";
const SCRIPT_FILE: &str = "run.sh";

/// The timeout of `systemctl` and `systemd-run`.
const SYSTEMD_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of updates whose directories are kept.
const UPDATES_KEPT: usize = 8;

/// The number of bytes that are read from the end of the output.
const OUTPUT_BYTES_MAX: u64 = 8 << 10;

/// The directory of one OS update on this node. Its methods block.
#[derive(Debug, Clone)]
pub(super) struct UpdateDir(PathBuf);

impl UpdateDir {
    /// The name includes the start time, because a restored cluster uses rollout numbers again.
    pub(super) fn new(data_dir: &Path, rollout: &RolloutRecord) -> Self {
        Self(data_dir.join("os-updates").join(format!("{}-{}", rollout.started.unix_ms(), rollout.id.0)))
    }

    pub(super) fn output_path(&self) -> PathBuf {
        self.0.join(OUTPUT_FILE)
    }

    /// Reads the record of the latest run. An unreadable record is an error, because the command may have run.
    pub(super) fn read_attempt(&self) -> Result<Option<OsUpdateAttempt>, String> {
        let path = self.0.join(RECORD_FILE);
        let failed = |error: &dyn std::fmt::Display| {
            format!("cannot read {}: {error}; remove the file to run the command again", path.display())
        };
        match fs::read(&path) {
            Ok(bytes) => {
                Versioned::<OsUpdateAttempt>::decode(&bytes).map(Some).map_err(|error| failed(&error))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed(&error)),
        }
    }

    pub(super) fn write_attempt(&self, attempt: &OsUpdateAttempt) -> Result<(), String> {
        let path = self.0.join(RECORD_FILE);
        file_store::write_atomic(&path, &Versioned::encode(attempt))
            .map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    pub(super) fn read_status(&self) -> Option<i32> {
        fs::read_to_string(self.0.join(STATUS_FILE)).ok()?.trim().parse().ok()
    }

    /// Reads the end of the output; empty if there is none.
    pub(super) fn read_output(&self) -> String {
        let read = || -> io::Result<Vec<u8>> {
            let (mut file, mut bytes) = (File::open(self.output_path())?, Vec::new());
            let start = file.metadata()?.len().saturating_sub(OUTPUT_BYTES_MAX);
            file.seek(SeekFrom::Start(start))?;
            file.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
            Ok(bytes)
        };
        String::from_utf8_lossy(&read().unwrap_or_default()).into_owned()
    }

    /// Prepares a run. The record is written last, and is durable when this returns.
    pub(super) fn prepare(&self, update: &OsUpdate, attempt: &OsUpdateAttempt) -> Result<(), String> {
        let ignore_missing = |result: io::Result<()>| match result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        };
        let write = || -> io::Result<()> {
            fs::create_dir_all(&self.0)?;
            for parent in self.0.ancestors().skip(1).take(2) {
                File::open(parent)?.sync_all()?;
            }
            ignore_missing(fs::remove_file(self.0.join(STATUS_FILE)))?;
            ignore_missing(fs::rename(self.output_path(), self.0.join("previous-output.log")))?;
            fs::write(self.0.join(SCRIPT_FILE), command::script(update))
        };
        write().map_err(|error| format!("cannot write to {}: {error}", self.0.display()))?;
        self.remove_old_updates();
        self.write_attempt(attempt)
    }

    fn remove_old_updates(&self) {
        let entries = self.0.parent().and_then(|parent| fs::read_dir(parent).ok()).into_iter().flatten();
        let mut others: Vec<PathBuf> =
            entries.flatten().map(|entry| entry.path()).filter(|path| *path != self.0).collect();
        others.sort();
        for path in others.iter().rev().skip(UPDATES_KEPT - 1) {
            if let Err(error) = fs::remove_dir_all(path) {
                tracing::warn!(%error, path = %path.display(), "could not remove the logs of an old OS update");
            }
        }
    }
}

/// Checks that this node can run the command. Blocks.
pub(super) fn check_node(update: &OsUpdate) -> Result<(), String> {
    if !Path::new("/run/systemd/system").is_dir() {
        return Err("an OS update requires systemd, which does not run on this node".to_owned());
    }
    if !rustix::process::geteuid().is_root() {
        return Err("an OS update requires that the daemon runs as root".to_owned());
    }
    let program = update.command.first().map_or("", String::as_str);
    find_program(program).map(drop)
}

/// Resolves a program name. An absolute path replaces the directory that it is joined to.
fn find_program(name: &str) -> Result<PathBuf, String> {
    let is_executable = |path: &PathBuf| {
        path.metadata().is_ok_and(|metadata| metadata.is_file() && metadata.permissions().mode() & 0o111 != 0)
    };
    let found = SEARCH_PATH.split(':').map(|dir| Path::new(dir).join(name)).find(is_executable);
    found.ok_or_else(|| format!("the program {name:?} does not exist on the node or is not executable"))
}

/// Runs a program with untranslated messages. Returns its exit status, if it exited in time, and its output.
pub(super) async fn run_program(
    name: &str,
    arguments: &[&str],
    timeout: Duration,
) -> Result<(Option<i32>, String), String> {
    let mut job = Job::new(find_program(name)?).env("PATH", SEARCH_PATH).env("LC_ALL", "C");
    job.args = arguments.iter().map(Into::into).collect();
    let result = process::run(&job, timeout).await.map_err(|error| error.to_string())?;
    match result.termination {
        Termination::Exited(status) => Ok((Some(status), result.output)),
        Termination::Signalled(_) | Termination::TimedOut => Ok((None, result.output)),
    }
}

async fn run_systemd_tool(name: &str, arguments: &[&str]) -> Result<String, String> {
    match run_program(name, arguments, SYSTEMD_TIMEOUT).await? {
        (Some(0), output) => Ok(output),
        (_, output) => Err(format!("{name} failed: {}", command::output_tail(&output))),
    }
}

/// Starts the script that [`UpdateDir::prepare`] has written.
pub(super) async fn start(dir: &UpdateDir, update: &OsUpdate) -> Result<(), String> {
    let script = dir.0.join(SCRIPT_FILE).to_string_lossy().replace('$', "$$");
    let arguments: [&str; 12] = [
        &format!("--unit={UNIT}"),
        "--description=Steadfast OS update",
        "--collect",
        &format!("--property=RuntimeMaxSec={}", update.timeout_s),
        // needrestart restarts every service that uses a replaced library, which would interrupt the command.
        "--property=RefuseManualStop=yes",
        &format!("--setenv=PATH={SEARCH_PATH}"),
        "--setenv=HOME=/root",
        "--setenv=DEBIAN_FRONTEND=noninteractive",
        // By default, zypper fails immediately if another instance is running.
        &format!("--setenv=ZYPP_LOCK_TIMEOUT={}", update.timeout_s),
        "--",
        "/bin/sh",
        &script,
    ];
    run_systemd_tool("systemd-run", &arguments).await.map(drop)
}

/// Whether the unit has processes, or is about to.
pub(super) async fn is_running() -> Result<bool, String> {
    let output =
        run_systemd_tool("systemctl", &["show", "--property=ActiveState", "--property=Job", UNIT]).await?;
    let has_line = |expected: &str| output.lines().any(|line| line == expected);
    let has_job =
        output.lines().filter_map(|line| line.strip_prefix("Job=")).any(|id| !["", "0"].contains(&id));
    Ok(has_job || !(has_line("ActiveState=inactive") || has_line("ActiveState=failed")))
}

/// Requests a graceful reboot.
pub(super) async fn reboot() -> Result<(), String> {
    match run_program("systemctl", &["--no-block", "reboot"], SYSTEMD_TIMEOUT).await? {
        // The shutdown may terminate `systemctl` itself. The leader notices if no reboot follows.
        (Some(0) | None, _) => Ok(()),
        (Some(_), output) => Err(format!("`systemctl reboot` failed: {}", command::output_tail(&output))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Timestamp;
    use model::stored::RebootPolicy;

    fn prepare(dir: &UpdateDir, command: &[&str]) {
        let command = command.iter().map(ToString::to_string).collect();
        let update = OsUpdate { command, reboot: RebootPolicy::Never, timeout_s: 1, reboot_timeout_s: 1 };
        let at = Timestamp::from_unix_ms(1);
        let attempt =
            OsUpdateAttempt { stage_since: at, started: at, boot_id: "a".to_owned(), reboot_requested: None };
        dir.prepare(&update, &attempt).unwrap();
        assert_eq!(dir.read_attempt(), Ok(Some(attempt)));
    }

    fn run_script(dir: &UpdateDir) -> bool {
        std::process::Command::new("/bin/sh").arg(dir.0.join(SCRIPT_FILE)).output().unwrap().status.success()
    }

    #[test]
    fn script_passes_arguments_verbatim_and_runs_once_per_attempt() {
        let root = tempfile::tempdir().unwrap();
        let dir = UpdateDir(root.path().join("it's $HOME/1"));
        let words =
            ["a b", "it's", "$HOME", "$(echo x)", "`echo x`", "*", "", "%n", "a\nb", "\\", ";", "~", "#"];
        prepare(&dir, &[&["printf", "<%s>"][..], &words[..]].concat());
        assert!(run_script(&dir));
        let expected = format!("<{}>", words.join("><"));
        assert_eq!((dir.read_status(), dir.read_output()), (Some(0), expected.clone()));
        assert!(!run_script(&dir), "a restart of the unit must not repeat the command");
        assert_eq!(dir.read_output(), expected);

        prepare(&dir, &["sh", "-c", "echo broken >&2; exit 7"]);
        assert_eq!(dir.read_status(), None);
        run_script(&dir);
        assert_eq!((dir.read_status(), dir.read_output().as_str()), (Some(7), "broken\n"));
    }

    #[test]
    fn only_zypper_runs_again_after_it_has_updated_itself() {
        let root = tempfile::tempdir().unwrap();
        let dir = UpdateDir(root.path().join("updates/1"));
        for (name, expected) in [("zypper", (Some(102), "run\nrun\n")), ("other", (Some(103), "run\n"))] {
            let (program, marker) = (root.path().join(name), root.path().join(format!("{name}.patched")));
            std::os::unix::fs::symlink("/bin/sh", &program).unwrap();
            let script = "echo run; [ -e $0 ] && exit 102; : >$0; exit 103";
            prepare(&dir, &[program.to_str().unwrap(), "-c", script, marker.to_str().unwrap()]);
            run_script(&dir);
            assert_eq!((dir.read_status(), dir.read_output().as_str()), expected);
        }
    }

    #[test]
    fn damaged_record_is_an_error_and_old_updates_are_removed() {
        let root = tempfile::tempdir().unwrap();
        let dir = |number: usize| UpdateDir(root.path().join(format!("os-updates/{number}")));
        assert_eq!(dir(10).read_attempt(), Ok(None));
        (10..30).for_each(|number| prepare(&dir(number), &["true"]));
        assert_eq!(fs::read_dir(root.path().join("os-updates")).unwrap().count(), UPDATES_KEPT);
        assert!(dir(30 - UPDATES_KEPT).0.exists());
        fs::write(dir(29).0.join(RECORD_FILE), "{").unwrap();
        assert!(dir(29).read_attempt().unwrap_err().contains(RECORD_FILE));
    }
}
