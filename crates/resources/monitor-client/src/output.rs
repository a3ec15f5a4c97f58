//! The output of a monitor, logged line by line with a rate limit. The last lines are kept.

use nonpoison::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Longer lines are truncated.
const LINE_BYTES_MAX: usize = 1 << 10;

/// The number of lines kept for the event that reports the monitor's exit.
const TAIL_LINES_MAX: usize = 10;

/// The number of lines logged per `RATE_LIMIT_INTERVAL`; further lines are only counted. Otherwise a plug-in in a loop
/// would push everything else out of the journal.
const LINES_MAX: u32 = 100;
const RATE_LIMIT_INTERVAL: Duration = Duration::from_secs(10);

/// The time to wait for the end of the output after the process exits. A child process may keep the pipe open.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

/// A monitor's output, and the task that reads it.
#[derive(Debug)]
pub(crate) struct MonitorOutput {
    tail: OutputTail,
    reader: Option<JoinHandle<()>>,
}

impl MonitorOutput {
    /// Reads the output to its end in a background task.
    pub(crate) fn spawn_reader(
        monitor_name: &str,
        pipe: Option<impl AsyncRead + Unpin + Send + 'static>,
    ) -> Self {
        let tail = OutputTail::default();
        let reader = pipe.map(|pipe| tokio::spawn(tail.clone().read_lines(monitor_name.to_owned(), pipe)));
        Self { tail, reader }
    }

    /// The last lines of a process that has exited. The final line usually gives the reason, and may still be in the
    /// pipe.
    pub(crate) async fn last_lines(self) -> String {
        if let Some(reader) = self.reader {
            let _ = tokio::time::timeout(DRAIN_TIMEOUT, reader).await;
        }
        self.tail.joined()
    }
}

#[derive(Debug, Clone, Default)]
struct OutputTail(Arc<Mutex<VecDeque<String>>>);

impl OutputTail {
    fn joined(&self) -> String {
        let lines = self.0.lock();
        lines.iter().map(String::as_str).collect::<Vec<_>>().join(" | ")
    }

    async fn read_lines(self, monitor_name: String, mut pipe: impl AsyncRead + Unpin) {
        let mut log = RateLimitedLog { monitor_name, window_start: Instant::now(), lines: 0, dropped: 0 };
        let (mut buffer, mut line) = ([0; 4096], Vec::new());
        while let Ok(count @ 1..) = pipe.read(&mut buffer).await {
            for byte in &buffer[..count] {
                if *byte == b'\n' {
                    self.push_line(&mut log, &line);
                    line.clear();
                } else if line.len() < LINE_BYTES_MAX {
                    line.push(*byte);
                }
            }
        }
        if !line.is_empty() {
            self.push_line(&mut log, &line);
        }
    }

    fn push_line(&self, log: &mut RateLimitedLog, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes).trim_end().to_owned();
        log.write_line(&text);
        let mut tail = self.0.lock();
        if tail.len() == TAIL_LINES_MAX {
            tail.pop_front();
        }
        tail.push_back(text);
    }
}

struct RateLimitedLog {
    monitor_name: String,
    window_start: Instant,
    lines: u32,
    dropped: u64,
}

impl RateLimitedLog {
    fn write_line(&mut self, text: &str) {
        if self.window_start.elapsed() >= RATE_LIMIT_INTERVAL {
            if self.dropped > 0 {
                tracing::warn!(monitor = %self.monitor_name, "suppressed {} lines of output", self.dropped);
            }
            (self.window_start, self.lines, self.dropped) = (Instant::now(), 0, 0);
        }
        if self.lines < LINES_MAX {
            self.lines += 1;
            tracing::info!(monitor = %self.monitor_name, "{text}");
        } else {
            self.dropped += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn buffered_line_is_read_even_if_pipe_stays_open() {
        let (mut open, pipe) = tokio::io::duplex(64);
        tokio::io::AsyncWriteExt::write_all(&mut open, b"why it ended\n").await.unwrap();
        assert_eq!(MonitorOutput::spawn_reader("a test", Some(pipe)).last_lines().await, "why it ended");
    }

    #[test]
    fn last_lines_are_kept_and_long_lines_truncated() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let mut text: Vec<u8> =
            (0..1000).flat_map(|number| format!("line {number}\n").into_bytes()).collect();
        text.extend(vec![b'x'; 1 << 20]);
        text.extend(b"\n\xff no newline");
        let printed = OutputTail::default();
        runtime.block_on(printed.clone().read_lines("a test".to_owned(), &text[..]));
        let end = printed.joined();
        assert!(end.starts_with("line 992 | ") && end.ends_with("x | \u{fffd} no newline"), "{end}");
        assert!(end.len() < 2 * LINE_BYTES_MAX);
    }
}
