//! Appends the result and the output of each agent action to the log of its resource.
//!
//! Health checks run every few seconds, and would displace the output of the last start. A check is therefore logged
//! only if it printed something or failed, and not if it repeats the previous entry.

use super::code::describe_exit_code;
use crate::types::process::Log;
use model::Timestamp;
use nonpoison::Mutex;
use process::{RunResult, Termination};
use resource_api::{CallVerdict, Outcome, Verb};
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

/// The log of an agent's resource.
pub(super) struct ActionLog {
    log: Log,
    /// The hash of the previous entry, without its time.
    previous: Mutex<Option<blake3::Hash>>,
}

impl ActionLog {
    pub(super) fn new(file: PathBuf) -> Self {
        Self { log: Log::new(file), previous: Mutex::default() }
    }

    /// Logs a finished action. A write error is ignored, because it must not fail the resource.
    pub(super) fn record_action(&self, verb: Verb, action: &str, run: &RunResult, outcome: &Outcome) {
        let is_check = matches!(verb, Verb::Probe | Verb::LooksAlive | Verb::IsAlive);
        let is_expected =
            outcome.is_success() || (verb == Verb::Probe && outcome.verdict == CallVerdict::NotRunning);
        let output = run.output.trim_end();
        let result = match run.termination {
            Termination::Exited(code) => format!("exited with code {code} ({})", describe_exit_code(code)),
            Termination::Signalled(signal) => format!("was killed by signal {signal}"),
            Termination::TimedOut => "timed out and was killed".to_owned(),
        };
        let hash = blake3::hash(format!("{action} {result} {output}").as_bytes());
        let is_repeated = self.previous.lock().replace(hash) == Some(hash);
        if is_check && (is_repeated || (is_expected && output.is_empty())) {
            return;
        }
        let unix_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let now = Timestamp::from_unix_ms(u64::try_from(unix_ms).unwrap_or(0));
        let separator = if output.is_empty() { "" } else { "\n" };
        let _ = self.log.append_text(&format!("{output}{separator}[{now}] `{action}` {result}\n"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ocf::code::action_outcome;

    /// Logs the actions, and returns the size of the log with its backup, and its lines without their times.
    fn log_actions(actions: &[(Verb, &str, i32, &str)]) -> (usize, Vec<String>) {
        let dir = tempfile::tempdir().unwrap();
        let log = ActionLog::new(dir.path().join("log/g+r"));
        for (verb, action, code, output) in actions {
            let (termination, output) = (Termination::Exited(*code), (*output).to_owned());
            let run = RunResult { termination, output, overflowed: false, errors: String::new() };
            log.record_action(*verb, action, &run, &action_outcome(*verb, action, false, &run));
        }
        let read = |name| std::fs::read_to_string(dir.path().join(name)).unwrap_or_default();
        let text = read("log/g+r.1") + &read("log/g+r");
        (text.len(), text.lines().map(|line| line.rsplit("] ").next().unwrap().to_owned()).collect())
    }

    #[test]
    fn actions_are_logged_but_silent_and_repeated_checks_are_not() {
        let (_, lines) = log_actions(&[
            (Verb::Probe, "monitor", 7, ""),
            (Verb::Online, "start", 0, "starting\n"),
            (Verb::IsAlive, "monitor", 0, ""),
            (Verb::IsAlive, "monitor", 0, "slow"),
            (Verb::LooksAlive, "monitor", 0, "slow"),
            (Verb::IsAlive, "monitor", 7, ""),
        ]);
        let expected = [
            "starting",
            "`start` exited with code 0 (success)",
            "slow",
            "`monitor` exited with code 0 (success)",
            "`monitor` exited with code 7 (not running)",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn log_of_a_verbose_agent_is_bounded() {
        let output = "x".repeat(64 << 10);
        let (bytes, _) = log_actions(&[(Verb::Online, "start", 1, output.as_str()); 40]);
        assert!((512 << 10..1200 << 10).contains(&bytes), "{bytes}");
    }
}
