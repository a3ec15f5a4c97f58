//! Adds the last output of a failed unit to an outcome. Only the journal has it.

use super::unit::UnitState;
use process::{Job, Termination};
use resource_api::Outcome;
use std::path::Path;
use std::time::{Duration, SystemTime};

/// The locations of `journalctl`, with and without a merged `/usr`.
const JOURNALCTL: [&str; 2] = ["/usr/bin/journalctl", "/bin/journalctl"];

/// systemd-journald creates these. A drill has neither, and collects the output itself.
const JOURNALD_FILES: [&str; 2] = ["/run/systemd/journal/io.systemd.journal", "/run/systemd/journal/streams"];

/// Older output is unlikely to explain a failure.
const OUTPUT_AGE_MAX: Duration = Duration::from_secs(10);

/// systemd can report the exit before the journal has stored the output. The journal is read after each of these delays,
/// until it has some.
const READ_DELAYS: [Duration; 2] = [Duration::from_millis(30), Duration::from_millis(150)];

/// The recovery waits for the journal, so a slow one is not read.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns `outcome` with the output of the unit `id` after `since`, if its program has failed by itself.
pub(super) async fn with_unit_output(
    outcome: Outcome,
    id: &str,
    state: &UnitState,
    since: SystemTime,
) -> Outcome {
    let has_error = !matches!(state.result.as_str(), "" | "success" | "signal");
    if !has_error {
        return outcome;
    }
    match wait_for_output(id, since).await {
        // The error itself is more useful than the advice, and a reason has no room for both.
        Some(output) => {
            Outcome { text: outcome.text.replace(&state.advice(), ""), ..outcome }.with_output(&output)
        }
        None => outcome,
    }
}

/// The recent output of the unit `id` after `since`, if there is any.
pub(super) async fn wait_for_output(id: &str, since: SystemTime) -> Option<String> {
    JOURNALD_FILES.iter().find(|path| Path::new(path).exists())?;
    let since = since.max(SystemTime::now() - OUTPUT_AGE_MAX);
    for delay in READ_DELAYS {
        tokio::time::sleep(delay).await;
        let output = read_output(id, since).await?;
        if !output.trim().is_empty() {
            return Some(output);
        }
    }
    None
}

/// Reads what the processes of a unit have logged, without systemd's own messages about it.
async fn read_output(id: &str, since: SystemTime) -> Option<String> {
    let program = JOURNALCTL.into_iter().find(|path| Path::new(path).exists())?;
    let since = since.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    let job = Job { separate_stderr: true, ..Job::new(program) }
        .arg("--quiet")
        .arg("--output=cat")
        .arg(format!("--since=@{}.{:06}", since.as_secs(), since.subsec_micros()))
        .arg(format!("_SYSTEMD_UNIT={id}"));
    let result = process::run(&job, READ_TIMEOUT).await.ok()?;
    (result.termination == Termination::Exited(0)).then_some(result.output)
}
