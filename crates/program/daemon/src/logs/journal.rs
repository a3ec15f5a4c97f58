//! Reads the journal of a systemd unit with `journalctl`.

use super::{Excerpt, Limits, Position};
use crate::http::compute;
use model::Timestamp;
use process::{Job, Termination};
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

/// The locations of `journalctl`, with and without a merged `/usr`.
const JOURNALCTL: [&str; 2] = ["/usr/bin/journalctl", "/bin/journalctl"];

/// The amount of JSON that is kept from one run. Each entry has about 400 bytes of metadata.
const OUTPUT_BYTES_MAX: usize = 4 << 20;

/// One line of `journalctl --output=json`.
#[derive(Deserialize)]
struct JournalEntry {
    #[serde(rename = "__CURSOR")]
    cursor: String,
    #[serde(rename = "__REALTIME_TIMESTAMP")]
    unix_us: String,
    #[serde(rename = "MESSAGE")]
    message: Option<Message>,
}

/// The journal writes a message as an array of bytes if it has control characters or is not UTF-8.
#[derive(Deserialize)]
#[serde(untagged)]
enum Message {
    Text(String),
    Bytes(Vec<u8>),
}

/// Reads the latest entries of a unit, or the entries after a position. The error is the reason for the failure.
pub(crate) async fn read_unit(
    unit: &str,
    after: Option<Position>,
    limits: Limits,
    until: Instant,
) -> Result<Excerpt, String> {
    // Any number of followers starts only this many processes at a time.
    static PERMITS: Semaphore = Semaphore::const_new(2);
    let timed_out = || "the journal was not read in time".to_owned();
    let permit = timeout_at(until, PERMITS.acquire()).await.ok().filter(|_| Instant::now() < until);
    let _permit = permit.ok_or_else(timed_out)?;
    let program = JOURNALCTL.into_iter().find(|path| std::path::Path::new(path).exists());
    let job = Job::new(program.ok_or("journalctl is not installed")?);
    let mut job = Job { output_max: OUTPUT_BYTES_MAX, separate_stderr: true, ..job };
    job.args.extend(
        ["--quiet", "--all", "--output=json", "--output-fields=MESSAGE"].map(std::ffi::OsString::from),
    );
    // The last entry is needed for its cursor even if no lines are requested.
    job = job.arg(format!("--unit={unit}")).arg(format!("--lines={}", limits.lines.max(1)));
    let is_following = matches!(after, Some(Position::Journal(_)));
    if let Some(Position::Journal(cursor)) = after {
        job = job.arg(format!("--after-cursor={cursor}"));
    }
    let run = process::run_until(&job, until).await.map_err(|error| error.to_string())?;
    match run.termination {
        Termination::Exited(0) => {}
        Termination::TimedOut => return Err(timed_out()),
        _ => return Err(format!("journalctl failed: {}", run.errors.trim())),
    }
    let parsed = compute::run_short(move || {
        let mut excerpt = Excerpt { has_gap: run.overflowed, ..parse_entries(&run.output) };
        excerpt.enforce_limits(limits, is_following);
        excerpt
    });
    parsed.await.map_err(|problem| problem.message)
}

/// Parses one entry per line. Other lines, such as the truncated first line of a large output, are ignored.
fn parse_entries(output: &str) -> Excerpt {
    let mut excerpt = Excerpt::default();
    for entry in output.lines().filter_map(|line| serde_json::from_str::<JournalEntry>(line).ok()) {
        let time = entry.unix_us.parse().ok().map(|unix_us: u64| Timestamp::from_unix_ms(unix_us / 1_000));
        let text = match entry.message {
            Some(Message::Text(text)) => text,
            Some(Message::Bytes(bytes)) => String::from_utf8_lossy(&bytes).into_owned(),
            None => String::new(),
        };
        excerpt.lines.extend(text.lines().map(|line| (time, line.to_owned())));
        excerpt.position = Some(Position::Journal(entry.cursor));
    }
    excerpt
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_binary_and_multi_line_entries_become_lines() {
        let output = r#"ted","MESSAGE":"the rest of a truncated entry"}
{"__CURSOR":"s=1","__REALTIME_TIMESTAMP":"1500000","MESSAGE":"one\ntwo"}
{"__CURSOR":"s=2","__REALTIME_TIMESTAMP":"2000000","MESSAGE":[27,120,255]}
{"__CURSOR":"s=3","__REALTIME_TIMESTAMP":"x","MESSAGE":null}"#;
        let excerpt = parse_entries(output);
        let line = |ms, text: &str| (Some(Timestamp::from_unix_ms(ms)), text.to_owned());
        assert_eq!(excerpt.lines, [line(1_500, "one"), line(1_500, "two"), line(2_000, "\u{1b}x\u{fffd}")]);
        assert_eq!(excerpt.position, Some(Position::Journal("s=3".to_owned())));
    }
}
