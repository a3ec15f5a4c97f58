//! The update command: its validation, the script that runs it, and the rule that it runs at most once.

use model::stored::{OsUpdate, OsUpdateAttempt};
use model::{HumanDuration, Timestamp};
use std::time::Duration;

/// The maximum size of the command in bytes. It is stored in the cluster database and in an event.
const COMMAND_BYTES_MAX: usize = 4096;

/// The maximum of both timeouts, in seconds.
const TIMEOUT_S_MAX: u64 = 7 * 24 * 60 * 60;

/// The number of output lines in an error or event.
const TAIL_LINES_MAX: usize = 8;

/// The number of output characters in an error or event. The whole reason is limited to 1,000.
const TAIL_CHARS_MAX: usize = 700;

/// The exit status with which zypper reports success and that a reboot is required.
pub const ZYPPER_REBOOT_NEEDED: i32 = 102;

/// The exit status with which zypper reports that it has updated itself, and must run again for the other patches.
const ZYPPER_RESTART_NEEDED: i32 = 103;

/// The file that receives the output of the command.
pub const OUTPUT_FILE: &str = "output.log";

/// The file that receives the exit status of the command.
pub const STATUS_FILE: &str = "status";

/// A reason why an OS update cannot be started.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidUpdate {
    /// There is no program.
    #[error("the update command is empty")]
    Empty,
    /// The first word is an option, a relative path or a whole command line.
    #[error(
        "{0:?} is neither a program name nor an absolute path; the command is not run by a shell, so pass its \
         arguments separately, or use `sh -c 'COMMAND'`"
    )]
    NotAProgram(String),
    /// An argument cannot be passed to a program.
    #[error("the update command contains a NUL character")]
    Nul,
    /// The command exceeds the size limit.
    #[error(
        "the update command is longer than {COMMAND_BYTES_MAX} bytes; install it as a script on the nodes"
    )]
    TooLong,
    /// A timeout is zero or too long.
    #[error("the command timeout and the reboot timeout must be between 1 s and 7 days")]
    Timeout,
}

/// Checks the parameters of a requested update.
pub fn validate(update: &OsUpdate) -> Result<(), InvalidUpdate> {
    let program = update.command.first().filter(|program| !program.is_empty()).ok_or(InvalidUpdate::Empty)?;
    if update.command.iter().map(|word| word.len() + 1).sum::<usize>() > COMMAND_BYTES_MAX {
        return Err(InvalidUpdate::TooLong);
    }
    if update.command.iter().any(|word| word.contains('\0')) {
        return Err(InvalidUpdate::Nul);
    }
    let is_name = !program.starts_with('-') && !program.contains(|c: char| c == '/' || c.is_whitespace());
    if !is_name && !program.starts_with('/') {
        return Err(InvalidUpdate::NotAProgram(program.clone()));
    }
    match [update.timeout_s, update.reboot_timeout_s].iter().all(|s| (1..=TIMEOUT_S_MAX).contains(s)) {
        true => Ok(()),
        false => Err(InvalidUpdate::Timeout),
    }
}

/// Returns the shell script that runs the command, and stores its output and exit status next to the script.
///
/// The command is not on the unit's command line, because systemd would expand `$NAME` there. With `set -C`, the script
/// exits if the output file exists, so a restart of the unit does not repeat the command.
pub fn script(update: &OsUpdate) -> String {
    let mut run = format!("(exec {update}); status=$?\n");
    if is_zypper(update) {
        run = format!("{run}if [ $status = {ZYPPER_RESTART_NEEDED} ]; then {run}fi\n");
    }
    format!(
        "set -C\nexec >\"${{0%/*}}/{OUTPUT_FILE}\" 2>&1 </dev/null\n{run}echo $status >\"${{0%/*}}/{STATUS_FILE}\"\n"
    )
}

fn is_zypper(update: &OsUpdate) -> bool {
    update.command.first().and_then(|program| program.rsplit('/').next()) == Some("zypper")
}

/// The state of the update command on a node.
#[derive(Debug, Clone, Copy)]
pub struct CommandFacts<'a> {
    /// The record of the latest run in this rollout.
    pub attempt: Option<&'a OsUpdateAttempt>,
    /// Whether the unit still has processes, possibly from an earlier rollout.
    pub is_running: bool,
    /// The exit status of the latest run, if it was recorded.
    pub status: Option<i32>,
    /// The current boot.
    pub boot_id: &'a str,
    /// The current time.
    pub now: Timestamp,
}

/// The next action in the applying stage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandStep {
    /// Start the command.
    Start,
    /// Wait for the command to exit.
    Wait,
    /// The command has succeeded.
    Succeeded,
    /// The command has failed, as this predicate describes.
    Failed(String),
}

/// Whether the command is zypper, and has reported success and the need for a reboot.
pub fn requests_reboot(update: &OsUpdate, status: Option<i32>) -> bool {
    is_zypper(update) && status == Some(ZYPPER_REBOOT_NEEDED)
}

/// Decides the next action of the applying stage that began at `stage_since`.
///
/// A command that has succeeded is never repeated. Any other is repeated only after an administrator has resumed the
/// rollout, which begins the stage again.
pub fn decide(update: &OsUpdate, stage_since: Timestamp, facts: &CommandFacts<'_>) -> CommandStep {
    if facts.is_running {
        return CommandStep::Wait;
    }
    let Some(attempt) = facts.attempt else { return CommandStep::Start };
    if facts.status == Some(0) || requests_reboot(update, facts.status) {
        return CommandStep::Succeeded;
    }
    if attempt.stage_since < stage_since {
        return CommandStep::Start;
    }
    let timeout = Duration::from_secs(update.timeout_s);
    CommandStep::Failed(match facts.status {
        Some(status) => format!("exited with status {status}"),
        None if attempt.boot_id != facts.boot_id => {
            "was interrupted by a reboot or a power failure".to_owned()
        }
        None if facts.now.since(attempt.started) >= timeout => {
            format!("timed out after {}", HumanDuration(timeout))
        }
        None => "was interrupted".to_owned(),
    })
}

/// Returns the non-empty lines of `output`, last first, with spaces in place of control characters.
pub fn last_lines(output: &str) -> impl Iterator<Item = String> {
    // Progress bars end their lines with a carriage return.
    let lines = output.rsplit(['\n', '\r']).map(|line| line.replace(char::is_control, " ").trim().to_owned());
    lines.filter(|line| !line.is_empty())
}

/// Returns the end of `output` as one line of limited length.
pub fn output_tail(output: &str) -> String {
    let mut lines: Vec<String> = last_lines(output).take(TAIL_LINES_MAX).collect();
    lines.reverse();
    let text = lines.join(" | ");
    match text.chars().count().saturating_sub(TAIL_CHARS_MAX) {
        0 => text,
        excess => std::iter::once('…').chain(text.chars().skip(excess)).collect(),
    }
}
