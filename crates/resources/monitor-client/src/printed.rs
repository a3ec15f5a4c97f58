//! The output of a monitor, logged line by line with a rate limit. The last lines are kept.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Longer lines are truncated.
const LINE_BYTES_MAX: usize = 1 << 10;

/// The number of lines kept for the event that reports the monitor's exit.
const KEPT_LINES: usize = 10;

/// The number of lines logged per `RATE_LIMIT_INTERVAL`; further lines are only counted. Otherwise a plug-in in a loop
/// would push everything else out of the journal.
const LINES_MAX: u32 = 100;
const PER: Duration = Duration::from_secs(10);

/// The time to wait for the end of the output after the process exits. A child process may keep the pipe open.
const DRAIN_MAX: Duration = Duration::from_millis(100);

/// A monitor's output, and the task that reads it.
#[derive(Debug)]
pub(crate) struct Printed {
    kept: KeptLines,
    reader: Option<JoinHandle<()>>,
}

impl Printed {
    /// Reads the output to its end in a background task.
    pub(crate) fn read(monitor_name: &str, pipe: Option<impl AsyncRead + Unpin + Send + 'static>) -> Self {
        let kept = KeptLines::default();
        let reader = pipe.map(|pipe| tokio::spawn(kept.clone().lines(monitor_name.to_owned(), pipe)));
        Self { kept, reader }
    }

    /// The last lines of a process that has exited. The final line usually gives the reason, and may still be in the
    /// pipe.
    pub(crate) async fn last_lines(self) -> String {
        if let Some(reader) = self.reader {
            let _ = tokio::time::timeout(DRAIN_MAX, reader).await;
        }
        self.kept.joined()
    }
}

#[derive(Debug, Clone, Default)]
struct KeptLines(Arc<Mutex<VecDeque<String>>>);

impl KeptLines {
    fn joined(&self) -> String {
        let lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lines.iter().map(String::as_str).collect::<Vec<_>>().join(" | ")
    }

    async fn lines(self, monitor_name: String, mut pipe: impl AsyncRead + Unpin) {
        let mut log = Log { what: monitor_name, since: Instant::now(), lines: 0, dropped: 0 };
        let (mut buffer, mut line) = ([0; 4096], Vec::new());
        while let Ok(count @ 1..) = pipe.read(&mut buffer).await {
            for byte in &buffer[..count] {
                if *byte == b'\n' {
                    self.line(&mut log, &line);
                    line.clear();
                } else if line.len() < LINE_BYTES_MAX {
                    line.push(*byte);
                }
            }
        }
        if !line.is_empty() {
            self.line(&mut log, &line);
        }
    }

    fn line(&self, log: &mut Log, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes).trim_end().to_owned();
        log.line(&text);
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.len() == KEPT_LINES {
            kept.pop_front();
        }
        kept.push_back(text);
    }
}

struct Log {
    what: String,
    since: Instant,
    lines: u32,
    dropped: u64,
}

impl Log {
    fn line(&mut self, text: &str) {
        if self.since.elapsed() >= PER {
            if self.dropped > 0 {
                tracing::warn!(monitor = %self.what, "suppressed {} lines of output", self.dropped);
            }
            (self.since, self.lines, self.dropped) = (Instant::now(), 0, 0);
        }
        if self.lines < LINES_MAX {
            self.lines += 1;
            tracing::info!(monitor = %self.what, "{text}");
        } else {
            self.dropped += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_line_that_is_still_in_the_pipe_is_read_also_if_the_pipe_stays_open() {
        let (mut open, pipe) = tokio::io::duplex(64);
        tokio::io::AsyncWriteExt::write_all(&mut open, b"why it ended\n").await.unwrap();
        assert_eq!(Printed::read("a test", Some(pipe)).last_lines().await, "why it ended");
    }

    #[test]
    fn the_last_lines_are_kept_and_long_ones_are_cut() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let mut text: Vec<u8> =
            (0..1000).flat_map(|number| format!("line {number}\n").into_bytes()).collect();
        text.extend(vec![b'x'; 1 << 20]);
        text.extend(b"\n\xff no newline");
        let printed = KeptLines::default();
        runtime.block_on(printed.clone().lines("a test".to_owned(), &text[..]));
        let end = printed.joined();
        assert!(end.starts_with("line 992 | ") && end.ends_with("x | \u{fffd} no newline"), "{end}");
        assert!(end.len() < 2 * LINE_BYTES_MAX);
    }
}
