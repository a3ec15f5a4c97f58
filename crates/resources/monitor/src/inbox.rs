//! The messages from the daemon that have not been handled yet.
//!
//! They are normally read one at a time. Before a deadline is enforced, the session reads ahead for renewals.

use resource_api::ToMonitor;
use resource_api::frame::Decoder;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::collections::VecDeque;
use std::io;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::OwnedReadHalf;
use tokio::time::{Instant, timeout_at};

/// The receiving half of the session.
pub(crate) struct Inbox {
    socket: OwnedReadHalf,
    decoder: Decoder,
    buffer: Vec<u8>,
    /// The messages that [`Self::take_urgent`] has skipped. They precede those in the decoder.
    skipped: VecDeque<ToMonitor>,
}

impl Inbox {
    pub(crate) fn new(socket: OwnedReadHalf) -> Self {
        Self { socket, decoder: Decoder::default(), buffer: vec![0; 16 << 10], skipped: VecDeque::new() }
    }

    /// Waits for the next message; `None` at end of file. Cancelling the future loses no message.
    pub(crate) async fn next(&mut self) -> io::Result<Option<ToMonitor>> {
        // Let timers and resources run during a long backlog.
        tokio::task::coop::consume_budget().await;
        if let Some(message) = self.skipped.pop_front() {
            return Ok(Some(message));
        }
        loop {
            if let Some(message) = self.decode()? {
                return Ok(Some(message));
            }
            if !self.read().await? {
                return Ok(None);
            }
        }
    }

    /// Reads what is in the socket now, without waiting. Returns whether there was anything.
    ///
    /// It asks the kernel directly: after a stall, the runtime fires timers before it learns that the socket is readable.
    pub(crate) fn read_queued(&mut self) -> io::Result<bool> {
        let socket = self.socket.as_ref();
        let queued = rustix::io::ioctl_fionread(socket)?;
        let mut unread = queued;
        while unread > 0 {
            let count = rustix::io::read(socket, &mut self.buffer[..])?;
            self.decoder.feed(&self.buffer[..count]);
            unread = if count == 0 { 0 } else { unread.saturating_sub(count as u64) };
        }
        Ok(queued > 0)
    }

    /// Whether the daemon has closed the socket. Messages that it sent before may still be unread.
    pub(crate) fn is_daemon_gone(&self) -> bool {
        let mut socket = [PollFd::new(self.socket.as_ref(), PollFlags::empty())];
        poll(&mut socket, Some(&Timespec::default())).is_ok() && socket[0].revents().contains(PollFlags::HUP)
    }

    /// Waits for more data, and reads it. Returns `false` at `limit` and at end of file.
    pub(crate) async fn read_until(&mut self, limit: Instant) -> io::Result<bool> {
        if Instant::now() >= limit {
            return Ok(false);
        }
        timeout_at(limit, self.read()).await.unwrap_or(Ok(false))
    }

    /// Removes the urgent messages from those that have been read.
    pub(crate) fn take_urgent(&mut self) -> io::Result<Vec<ToMonitor>> {
        let mut urgent = Vec::new();
        while let Some(message) = self.decode()? {
            if message.is_urgent() {
                urgent.push(message);
            } else {
                self.skipped.push_back(message);
            }
        }
        Ok(urgent)
    }

    /// Returns `false` at end of file.
    async fn read(&mut self) -> io::Result<bool> {
        let count = self.socket.read(&mut self.buffer).await?;
        self.decoder.feed(&self.buffer[..count]);
        if count == self.buffer.len() {
            // There is a backlog. The daemon has the same real-time priority, and would wait for a whole time slice.
            std::thread::yield_now();
        }
        Ok(count > 0)
    }

    fn decode(&mut self) -> io::Result<Option<ToMonitor>> {
        self.decoder.next_message().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }
}
