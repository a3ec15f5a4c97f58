//! Records the status line of a response while `hyper` reads it.
//!
//! Health endpoints are often shell scripts behind `nc` or a socket unit. They may respond before they have read the
//! request, send malformed headers, or send only a status line. `hyper` rejects such responses, but the status is all
//! that a health check needs.

use std::future::pending;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;

/// Limit in bytes. A status line has a few dozen, so a longer first line belongs to another protocol.
const STATUS_LINE_MAX: usize = 1 << 10;

/// A stream that records the first bytes that are read from it, and delays reads until the first write.
pub(super) struct StatusLineRecorder<S> {
    stream: S,
    received: watch::Sender<Vec<u8>>,
    has_written: bool,
    delayed_reader: Option<Waker>,
}

/// The start of a response, as far as it has been received.
pub(super) struct StatusLine(watch::Receiver<Vec<u8>>);

impl<S> StatusLineRecorder<S> {
    pub(super) fn new(stream: S) -> (Self, StatusLine) {
        let (received, receiver) = watch::channel(Vec::new());
        (Self { stream, received, has_written: false, delayed_reader: None }, StatusLine(receiver))
    }
}

impl StatusLine {
    /// Parses the status code from the first line, which need not be terminated.
    pub(super) fn status(&self) -> Option<u16> {
        let received = self.0.borrow();
        let line = std::str::from_utf8(received.split(|byte| *byte == b'\n').next()?).ok()?;
        let status = line.strip_prefix("HTTP/1.")?.split_ascii_whitespace().nth(1)?;
        status.parse().ok().filter(|status| (100..1000).contains(status))
    }

    /// Waits for the first line and returns its status. Never returns if the line is invalid or has an interim (1xx)
    /// status.
    pub(super) async fn final_status(&self) -> u16 {
        let is_complete = self.0.clone().wait_for(|received| received.contains(&b'\n')).await.is_ok();
        match self.status() {
            Some(status @ 200..) if is_complete => status,
            _ => pending().await,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for StatusLineRecorder<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_written {
            self.delayed_reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let start = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        self.received.send_modify(|received| {
            let room = STATUS_LINE_MAX - received.len();
            received.extend(buffer.filled()[start..].iter().take(room));
        });
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for StatusLineRecorder<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.has_written = true;
        if let Some(reader) = self.delayed_reader.take() {
            reader.wake();
        }
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
