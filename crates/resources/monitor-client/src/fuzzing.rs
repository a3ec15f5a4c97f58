//! An entry point for fuzz targets: a monitor that consists only of a socket.
//!
//! The daemon does not call this module. The socket is read by the same code as that of a real monitor.

use crate::event_queue::EventSender;
use crate::lifecycle::{Reader, receive_messages};
use crate::monitor::{Inner, Monitor};
use tokio::net::UnixStream;
use tokio::sync::mpsc;

/// Creates a monitor without a process, as if the handshake had completed. It reads messages from `socket` and exits
/// when the socket closes or a frame is invalid. Messages sent to it are discarded.
///
/// # Panics
/// Outside a tokio runtime.
pub fn monitor(socket: UnixStream, events: EventSender) -> Monitor {
    let (to, _) = mpsc::unbounded_channel();
    let inner = Inner::new(0, to, events);
    let task_inner = inner.clone();
    tokio::spawn(async move {
        let (reader, _writer) = socket.into_split();
        let reason = receive_messages(&mut Reader::new(reader), &task_inner).await;
        task_inner.record_exit(reason.unwrap_or_else(|| "closed its socket".to_owned()), String::new());
    });
    Monitor(inner)
}
