//! Runs `drbdadm` and `drbdsetup` for one resource.

use super::settings::{Settings, USERMODE_HELPER_PATH, check_usermode_helper};
use super::status::Status;
use process::{Job, SEARCH_PATH, Termination};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, BufReader};

/// The `PATH` that the kernel passes to handlers.
const HANDLER_PATH: &str = "/sbin:/usr/sbin:/bin:/usr/bin";
/// The packages install this link.
const PACKAGED_PROGRAM: &str = "/usr/bin/steadfast";
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// A promotion includes the `fence-peer` handler.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(60);
const OUTPUT_MAX_BYTES: usize = 1 << 20;

/// The utilities of a resource. Their errors are clauses that name the failed command.
#[derive(Clone)]
pub(in crate::types) struct Utilities {
    pub(in crate::types) resource: String,
    /// `None` for DRBD's default.
    pub(in crate::types) config_file: Option<String>,
}

impl Utilities {
    /// `None` if the resource is down.
    pub(in crate::types) async fn read_status(&self) -> Result<Option<Status>, String> {
        let arguments = ["events2", "--now", "--statistics", &self.resource];
        Ok(Status::parse(&run_utility("drbdsetup", &arguments, QUERY_TIMEOUT).await?, &self.resource))
    }

    /// Reads the configuration file, and the settings that are in effect in the kernel.
    pub(in crate::types) async fn read_settings(&self) -> Result<Settings, String> {
        // With `-d`, the options of the `common` section are merged into the resource.
        let file = self.run_drbdadm(["-d", "dump"], QUERY_TIMEOUT).await?;
        let kernel =
            run_utility("drbdsetup", &["show", "--show-defaults", &self.resource], QUERY_TIMEOUT).await?;
        let is_installed = |word: &str| find_program(word, HANDLER_PATH).is_some();
        let mut settings =
            Settings::parse(&file, &kernel, &handler_program().to_string_lossy(), &is_installed);
        settings.handler_problem =
            check_usermode_helper(&std::fs::read_to_string(USERMODE_HELPER_PATH).unwrap_or_default())
                .or_else(super::selinux::find_problem);
        Ok(settings)
    }

    /// Calls `on_change` with each line in which DRBD reports a change of the resource. Returns when `drbdsetup` ends.
    pub(in crate::types) async fn follow_events(&self, on_change: impl Fn(&str)) -> io::Result<()> {
        let program = find_program("drbdsetup", SEARCH_PATH).ok_or(io::ErrorKind::NotFound)?;
        let mut command = tokio::process::Command::new(program);
        command.args(["events2", &self.resource]).env_clear().env("PATH", SEARCH_PATH).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        // Starting a program blocks for as long as its disk is unresponsive.
        let mut child = scheduling::spawn_blocking(move || command.spawn()).await??;
        let mut lines = BufReader::new(child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?).lines();
        while let Some(line) = lines.next_line().await? {
            on_change(&line);
        }
        Ok(())
    }

    /// Promotes a resource whose disk is outdated, which the agent cannot.
    pub(in crate::types) async fn force_primary(&self) -> Result<(), String> {
        self.run_drbdadm(["primary", "--force"], PROMOTION_TIMEOUT).await.map(drop)
    }

    /// Tries to demote the resource, and returns whether DRBD has refused that because a device is open.
    pub(in crate::types) async fn is_demotion_refused(&self) -> bool {
        let demoted = self.run_drbdadm(["secondary"], QUERY_TIMEOUT).await;
        demoted.is_err_and(|why| why.contains("held open"))
    }

    /// Tries to take the resource down, and returns whether DRBD has refused that because a device is open.
    pub(in crate::types) async fn is_down_refused(&self) -> bool {
        let stopped = run_utility("drbdsetup", &["down", &self.resource], QUERY_TIMEOUT).await;
        stopped.is_err_and(|why| why.contains("held open"))
    }

    async fn run_drbdadm<const N: usize>(
        &self,
        command: [&str; N],
        timeout: Duration,
    ) -> Result<String, String> {
        let config = self.config_file.iter().flat_map(|file| ["-c", file.as_str()]);
        let arguments: Vec<&str> = config.chain(command).chain([self.resource.as_str()]).collect();
        run_utility("drbdadm", &arguments, timeout).await
    }
}

/// The path of this program for a `handlers` section.
pub(in crate::types) fn handler_program() -> PathBuf {
    if optional_fs::may_exist(PACKAGED_PROGRAM) {
        PACKAGED_PROGRAM.into()
    } else {
        process::installed_program()
    }
}

/// An absolute `name` replaces the directory.
fn find_program(name: &str, search_path: &str) -> Option<PathBuf> {
    search_path.split(':').map(|dir| Path::new(dir).join(name)).find(|path| path.is_file())
}

async fn run_utility(name: &str, arguments: &[&str], timeout: Duration) -> Result<String, String> {
    let program = find_program(name, SEARCH_PATH).ok_or_else(|| format!("`{name}` is not installed"))?;
    let job = Job { output_max: OUTPUT_MAX_BYTES, separate_stderr: true, ..Job::new(program) };
    let job = arguments.iter().fold(job, |job, argument| job.arg(*argument)).env("PATH", SEARCH_PATH);
    let ended = process::run(&job, timeout).await.map_err(|error| error.to_string())?;
    let why = match ended.termination {
        Termination::Exited(0) if !ended.overflowed => return Ok(ended.output),
        Termination::Exited(0) => "its output is too long".to_owned(),
        Termination::TimedOut => format!("no result after {}", model::HumanDuration(timeout)),
        Termination::Signalled(signal) => format!("killed by signal {signal}"),
        Termination::Exited(code) => {
            let words: Vec<&str> = ended.errors.split_whitespace().take(30).collect();
            format!("exit code {code}, {}", words.join(" "))
        }
    };
    Err(format!("`{name} {}` failed ({why})", arguments.join(" ")))
}
