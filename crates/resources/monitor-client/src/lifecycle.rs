//! The lifecycle of a monitor process: handshake, message dispatch, liveness checks and exit.

use crate::monitor::Inner;
use crate::program::{Spawned, StartError};
use model::Moment;
use resource_api::frame::{Decoder, FrameError, encode};
use resource_api::message::{Hello, LoadStage};
use resource_api::{FromMonitor, ToMonitor};
use std::collections::VecDeque;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::Child;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// The time allowed from process start to the handshake. Startup takes milliseconds; the margin is for a machine that
/// is swapping.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);

/// The interval between pings.
const PING_INTERVAL: Duration = Duration::from_secs(5);

/// The number of consecutive missed pings after which the monitor is considered hung. It is more than one because a
/// stall of the whole machine can make the monitor miss a ping that it had no time to respond to.
const PINGS_MISSED_MAX: u32 = 2;

/// The time to wait for the socket to close after the process exits, and vice versa.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The details of a monitor's exit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MonitorExit {
    /// The reason, phrased to follow "the monitor": "was killed by signal 9".
    pub reason: String,
    /// The last lines of the monitor's output.
    pub output: String,
    /// The plug-in load failure, if that caused the exit.
    pub load_failure: Option<PluginLoadFailure>,
}

/// The reasons why the library of a native plug-in cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PluginLoadFailure {
    /// Path of the library.
    pub library: PathBuf,
    /// The stage that failed.
    pub stage: LoadStage,
    /// The problems, one sentence each.
    pub problems: Vec<String>,
}

/// Waits for the handshake, then supervises the monitor in a background task.
pub(crate) async fn handshake_and_supervise(
    mut spawned: Spawned,
    inner: Arc<Inner>,
    outgoing: mpsc::UnboundedReceiver<ToMonitor>,
) -> Result<(), StartError> {
    let (reader, writer) = spawned.socket.into_split();
    let mut reader = Reader::new(reader);
    tokio::spawn(send_messages(writer, outgoing));
    let hello = match timeout(HANDSHAKE_TIMEOUT, reader.next()).await {
        Err(_) => {
            kill_process(&mut spawned.child).await;
            return Err(StartError::HandshakeTimeout(HANDSHAKE_TIMEOUT.as_secs()));
        }
        Ok(Ok(Some(FromMonitor::Hello { hello }))) => hello,
        Ok(other) => {
            let how = match other {
                Ok(Some(_)) => "did not send a handshake and was killed".to_owned(),
                Ok(None) => wait_for_exit_reason(&mut spawned.child).await,
                Err(error) => format!("{error}, and was killed"),
            };
            kill_process(&mut spawned.child).await;
            return Err(StartError::Exited { how, output: spawned.output.last_lines().await });
        }
    };
    if hello.newest_common(&Hello::current("")).is_none() {
        kill_process(&mut spawned.child).await;
        let Hello { oldest, newest, software } = hello;
        return Err(StartError::IncompatibleProtocol { software, oldest, newest });
    }
    let (child, printed) = (spawned.child, spawned.output);
    tokio::spawn(async move {
        let mut process = Process { child: Some(child), inner: inner.clone() };
        let Some(child) = &mut process.child else { return };
        let reason = supervise(child, reader, &inner).await;
        inner.record_exit(reason, printed.last_lines().await);
    });
    Ok(())
}

/// The process of a monitor. Dropping it kills the process, unless the monitor is detached.
struct Process {
    child: Option<Child>,
    inner: Arc<Inner>,
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.inner.is_detached.load(Ordering::Relaxed) {
            std::mem::forget(self.child.take());
        }
    }
}

/// Supervises the monitor until it exits, and returns the reason.
async fn supervise(child: &mut Child, mut reader: Reader, inner: &Inner) -> String {
    let exit_reason = tokio::select! {
        exit_reason = receive_messages(&mut reader, inner) => exit_reason,
        exit_reason = ping_until_unresponsive(inner) => Some(exit_reason),
        reason = wait_for_kill_request(inner) => Some(reason),
        status = child.wait() => {
            // Messages sent before the exit may still be unread.
            let _ = timeout(EXIT_TIMEOUT, receive_messages(&mut reader, inner)).await;
            return status.map_or_else(|error| error.to_string(), describe_exit);
        }
    };
    let exit_reason = match exit_reason {
        Some(exit_reason) => exit_reason,
        None => wait_for_exit_reason(child).await,
    };
    kill_process(child).await;
    exit_reason
}

/// Waits for a request to kill the monitor, and returns its reason.
async fn wait_for_kill_request(inner: &Inner) -> String {
    let mut requests = inner.kill_reason.subscribe();
    match requests.wait_for(Option::is_some).await.map(|reason| reason.clone()) {
        Ok(Some(reason)) => reason,
        // Unreachable: `inner` owns the sender.
        _ => std::future::pending().await,
    }
}

/// Waits briefly for the process to exit after its socket has closed, and returns the reason.
async fn wait_for_exit_reason(child: &mut Child) -> String {
    match timeout(EXIT_TIMEOUT, child.wait()).await {
        Ok(Ok(status)) => describe_exit(status),
        Ok(Err(error)) => format!("exited with unknown status ({error})"),
        Err(_) => "closed its socket and was killed".to_owned(),
    }
}

fn describe_exit(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exited with code {code}"),
        (None, signal) => format!("was killed by signal {}", signal.unwrap_or_default()),
    }
}

/// Kills only the monitor process. The processes of its resources keep running.
async fn kill_process(child: &mut Child) {
    // An error means that it has already exited; SIGKILL cannot be caught.
    let _ = child.start_kill();
    let _ = timeout(EXIT_TIMEOUT, child.wait()).await;
}

/// Dispatches the monitor's messages. Returns `None` if it closes its socket, or the protocol error.
pub(crate) async fn receive_messages(reader: &mut Reader, inner: &Inner) -> Option<String> {
    loop {
        match reader.next().await {
            Ok(Some(message)) => dispatch_message(inner, message),
            Ok(None) => return None,
            Err(error) => return Some(format!("{error}, and was killed")),
        }
    }
}

fn dispatch_message(inner: &Inner, message: FromMonitor) {
    match message {
        FromMonitor::Hello { .. } => {}
        FromMonitor::LoadFailed { library, stage, problems } => {
            inner.calls().set_load_failure(PluginLoadFailure { library, stage, problems });
        }
        FromMonitor::Pong { nonce } => {
            inner.pongs.send_replace(nonce);
        }
        FromMonitor::Types { types } => inner.calls().complete_list(types),
        FromMonitor::Described { kind, description, reason } => {
            inner.calls().complete_describe(&kind, description.ok_or(reason));
        }
        FromMonitor::Answer { call, outcome, .. } => inner.calls().complete_call(call, outcome),
        FromMonitor::Changed { id, outcome, noticed_by, left_out } => {
            if inner.calls().is_open(&id) {
                inner.events.send_change(id, outcome, noticed_by, left_out);
            }
        }
        FromMonitor::Expired { group, at_boot_ns } => {
            let at = Moment(Duration::from_nanos(at_boot_ns));
            if inner.record_expiry(&group, at) {
                inner.events.send_expiry(group, at);
            }
        }
        FromMonitor::Note { note } => inner.events.send_note(note),
        FromMonitor::Replication { id, message } => {
            if inner.calls().is_open(&id) {
                inner.events.send_replication(id, message);
            }
        }
        FromMonitor::NetworkRepaired { id } => {
            if inner.calls().is_open(&id) {
                inner.events.send_network_repair(id);
            }
        }
        FromMonitor::PastOutage { outage } => {
            if inner.calls().is_open(&outage.id) {
                inner.events.send_past_outage(outage);
            }
        }
        FromMonitor::DuplicateAddress { found } => {
            if inner.calls().is_open(&found.id) {
                inner.events.send_duplicate_address(found);
            }
        }
    }
}

/// Pings the monitor until it stops responding, and returns the reason for killing it.
async fn ping_until_unresponsive(inner: &Inner) -> String {
    let (mut nonce, mut missed) = (0, 0);
    loop {
        nonce += 1;
        let _ = inner.sender.send(ToMonitor::Ping { nonce });
        sleep(PING_INTERVAL).await;
        missed = if *inner.pongs.borrow() == nonce { 0 } else { missed + 1 };
        if missed >= PINGS_MISSED_MAX {
            let silence = PING_INTERVAL.as_secs() * u64::from(missed);
            return format!("did not respond for {silence} s and was killed");
        }
    }
}

/// Writes the messages in order, except that urgent ones overtake the others.
async fn send_messages(mut socket: OwnedWriteHalf, mut messages: mpsc::UnboundedReceiver<ToMonitor>) {
    let mut backlog = VecDeque::new();
    while let Some(message) = next_to_send(&mut messages, &mut backlog).await {
        let Ok(bytes) = encode(&message) else {
            tracing::error!("a message to a resource monitor is too long and was not sent");
            continue;
        };
        if socket.write_all(&bytes).await.is_err() {
            return;
        }
    }
}

async fn next_to_send(
    messages: &mut mpsc::UnboundedReceiver<ToMonitor>,
    backlog: &mut VecDeque<ToMonitor>,
) -> Option<ToMonitor> {
    while let Ok(message) = messages.try_recv() {
        if message.is_urgent() {
            return Some(message);
        }
        backlog.push_back(message);
    }
    match backlog.pop_front() {
        Some(message) => Some(message),
        None => messages.recv().await,
    }
}

/// An error may quote the monitor's data, so it is truncated and stripped of terminal control characters.
fn frame_error_text(error: &FrameError) -> String {
    error.to_string().chars().filter(|c| !c.is_control()).take(200).collect()
}

/// Decodes the messages on a monitor's socket.
pub(crate) struct Reader {
    socket: OwnedReadHalf,
    decoder: Decoder,
}

impl Reader {
    pub(crate) fn new(from: OwnedReadHalf) -> Self {
        Self { socket: from, decoder: Decoder::default() }
    }

    /// Returns the next message, or `None` at the end of the stream. The error is phrased to follow "the monitor".
    async fn next(&mut self) -> Result<Option<FromMonitor>, String> {
        let mut buffer = vec![0; 16 << 10];
        loop {
            match self.decoder.next_message() {
                Ok(Some(message)) => return Ok(Some(message)),
                Ok(None) => {}
                Err(error) => return Err(format!("sent {}", frame_error_text(&error))),
            }
            match self.socket.read(&mut buffer).await {
                // A process that was killed resets its socket.
                Ok(0) | Err(_) if !self.decoder.has_partial_frame() => return Ok(None),
                Ok(0) | Err(_) => return Err("closed its socket in the middle of a message".to_owned()),
                Ok(count) => self.decoder.feed(&buffer[..count]),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewals_overtake_queued_requests_and_keep_their_order() {
        let cancel = |call| ToMonitor::Cancel { call };
        let renew = |until_boot_ns| ToMonitor::Renew { groups: Vec::new(), until_boot_ns };
        let (sender, mut messages) = mpsc::unbounded_channel();
        for message in [cancel(1), renew(1), cancel(2), renew(2)] {
            sender.send(message).unwrap();
        }
        drop(sender);
        let (mut backlog, mut sent) = (VecDeque::new(), Vec::new());
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        while let Some(message) = runtime.block_on(next_to_send(&mut messages, &mut backlog)) {
            sent.push(message);
        }
        assert_eq!(sent, [renew(1), renew(2), cancel(1), cancel(2)]);
    }
}
