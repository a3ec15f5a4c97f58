//! Bounded capture of a program's output.

use nonpoison::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The tail of the output captured so far. Clones share the buffer with the tasks that read from the program.
#[derive(Debug, Clone)]
pub struct Output(Arc<Mutex<TailBuffer>>);

#[derive(Debug)]
struct TailBuffer {
    bytes: VecDeque<u8>,
    bytes_max: usize,
    dropped: u64,
}

impl Output {
    /// Creates a buffer that keeps the last `at_most` bytes.
    pub fn with_limit(at_most: usize) -> Self {
        Self(Arc::new(Mutex::new(TailBuffer { bytes: VecDeque::new(), bytes_max: at_most, dropped: 0 })))
    }

    /// Returns the tail as text. Invalid UTF-8 is replaced, and a first line reports any discarded bytes.
    pub fn text(&self) -> String {
        let tail = self.0.lock();
        let (first, second) = tail.bytes.as_slices();
        let text = String::from_utf8_lossy(&[first, second].concat()).into_owned();
        match tail.dropped {
            0 => text,
            dropped => format!("[{dropped} earlier bytes omitted]\n{text}"),
        }
    }

    /// Returns the raw bytes in the buffer.
    pub fn bytes(&self) -> Vec<u8> {
        self.0.lock().bytes.iter().copied().collect()
    }

    /// Whether any output was discarded because it exceeded the limit.
    pub fn overflowed(&self) -> bool {
        self.0.lock().dropped > 0
    }

    fn append(&self, new: &[u8]) {
        let mut tail = self.0.lock();
        tail.bytes.extend(new);
        let surplus = tail.bytes.len().saturating_sub(tail.bytes_max);
        tail.bytes.drain(..surplus);
        tail.dropped += u64::try_from(surplus).unwrap_or(u64::MAX);
    }

    /// Reads until end of file, which may be long after the program exits: its children inherit the write end, and
    /// would die of `SIGPIPE` if the pipe were closed.
    pub(crate) async fn capture(self, mut from: impl AsyncRead + Unpin) {
        // Output is read as fast as it arrives; memory use does not depend on its volume.
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            self.append(&buffer[..count]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tail_is_kept_and_truncation_is_reported() {
        let output = Output::with_limit(4);
        output.append(b"ab");
        assert_eq!(output.text(), "ab");
        output.append(b"cdef\xff");
        assert_eq!(output.text(), "[3 earlier bytes omitted]\ndef\u{fffd}");
        assert!(output.overflowed());
    }
}
