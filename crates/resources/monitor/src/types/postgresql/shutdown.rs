//! Shuts the server down, so that its replicas receive all WAL.

use super::children::Child;
use super::control_data::ControlData;
use super::host::Host;
use super::operation::OperationResult;
use crate::types::process::Program;
use crate::types::record_channel::RecordChannel;
use rustix::process::Signal;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The part of a deadline that is reserved for an immediate shutdown and for SIGKILL.
const SHUTDOWN_MARGIN: Duration = Duration::from_secs(3);
/// How long replicas get to confirm the final checkpoint.
const FINAL_WAL_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval at which the control file is read during a shutdown.
const SHUTDOWN_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a former primary may take for the file that it is archiving.
const LAST_FILE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for the final checkpoint when the loop itself restarts the server.
pub(super) const RESTART_TIMEOUT: Duration = Duration::from_secs(120);

/// Shuts the server down in fast mode, in which connected replicas receive all WAL, and then in immediate mode.
pub(super) async fn shut_down(program: &Program, host: Option<&Host>, deadline: Duration) {
    let Some(postmaster) = program.main_process() else { return };
    let margin = SHUTDOWN_MARGIN.min(deadline / 2);
    for (signal, limit) in [(Signal::INT, deadline.saturating_sub(margin)), (Signal::QUIT, margin / 3)] {
        if postmaster.signal(signal).is_err() {
            return;
        }
        tokio::select! {
            () = postmaster.wait_for_exit() => return,
            _ = timeout(limit, async {
                wait_for_final_wal(program, host).await;
                std::future::pending::<()>().await;
            }) => {}
        }
    }
}

/// Returns once a primary that shuts down has sent its last WAL. It may go on archiving.
///
/// After its final checkpoint, the server waits for every replica, and for a lost one until `wal_sender_timeout`. This
/// terminates the WAL senders that remain shortly after that checkpoint. The checkpoint itself waits for the logical
/// subscribers, which get as long.
async fn wait_for_final_wal(program: &Program, host: Option<&Host>) {
    let Some(host) = host else { return std::future::pending().await };
    let subscribers_deadline = Instant::now() + FINAL_WAL_TIMEOUT;
    loop {
        sleep(SHUTDOWN_POLL_INTERVAL).await;
        if ControlData::read(host).await.is_ok_and(|control| control.is_shut_down) {
            break;
        }
        if Instant::now() >= subscribers_deadline {
            Child::Subscriber.terminate_all(program);
        }
    }
    let deadline = Instant::now() + FINAL_WAL_TIMEOUT;
    while !Child::WalSender.find_all(program).is_empty() {
        if Instant::now() >= deadline {
            Child::WalSender.terminate_all(program);
        }
        sleep(SHUTDOWN_POLL_INTERVAL / 10).await;
    }
}

/// Shuts a primary down, and returns as soon as its replicas have all WAL. [`finish_shutdown`] must follow.
pub(super) async fn hand_over_wal(program: &Program, host: &Host, deadline: Duration) -> OperationResult<()> {
    tokio::select! {
        () = shut_down(program, None, deadline) => program.kill_leftovers().await,
        () = wait_for_final_wal(program, Some(host)) => Ok(()),
    }
}

/// Waits for a server that shuts down. It archives its remaining WAL, unless another primary takes that over.
pub(super) async fn finish_shutdown(
    program: &Program,
    host: &Host,
    channel: &mut RecordChannel,
    is_promoted_again: bool,
) -> OperationResult<()> {
    let cut_archiving_short = async {
        while !is_promoted_again
            && channel.current_view().is_none_or(|view| view.record.primary == Some(view.me))
        {
            channel.wait_for_view(SHUTDOWN_POLL_INTERVAL).await;
        }
        Child::Archiver.terminate_all(program);
        sleep(LAST_FILE_TIMEOUT).await;
        if Child::Archiver.find_all(program).is_empty() {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        () = shut_down(program, Some(host), RESTART_TIMEOUT) => {}
        () = cut_archiving_short => {}
    }
    program.kill_leftovers().await
}
