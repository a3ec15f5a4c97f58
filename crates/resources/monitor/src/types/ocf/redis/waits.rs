//! Detects that a wait of the agent cannot end.
//!
//! The agent's `start` and `demote` loop until the server is a connected replica. They notice neither the exit of the
//! server nor the loss of the primary, so they would run until their timeouts, while the group may have no primary.

use super::info::ReplicationInfo;
use super::server::Server;
use super::{POLL_INTERVAL, QUERY_TIMEOUT};
use crate::types::record_channel::RecordChannel;
use model::stored::ReplicationState;
use process::WatchedProcess;
use resource_api::{Failure, Outcome};
use std::io;
use std::time::Duration;

/// The host that the agent makes a replica follow while there is no primary.
const PLACEHOLDER_HOST: &str = "no-such-master";
/// Shorter than the time from the server's start to the agent's loop. Until then, the agent detects an exit itself.
const PROCESS_LOOKUP_INTERVAL: Duration = Duration::from_millis(50);
/// How long the agent may take to report the exit of the server itself, which it does with more detail.
const EXIT_REPORT_DELAY: Duration = Duration::from_secs(2);

/// Waits until the server has appeared and exited, and returns the failure of the agent's `action`.
pub(super) async fn wait_for_exit(server: &Server, action: &str) -> Outcome {
    loop {
        match server.find_process().await.and_then(WatchedProcess::open) {
            Some(process) => break process.wait_for_exit().await,
            None => tokio::time::sleep(PROCESS_LOOKUP_INTERVAL).await,
        }
    }
    tokio::time::sleep(EXIT_REPORT_DELAY).await;
    Outcome::failed(Failure::Generic, server.describe_exit(action))
}

/// Waits until the server tries to follow a primary that the group no longer has, and detaches the server from it.
/// The server is then in the state in which a `start` without a primary leaves it.
pub(super) async fn detach_from_lost_primary(server: &Server, mut channel: RecordChannel) {
    loop {
        // A server that cannot be queried is reported by the supervision loop.
        let attempt = tokio::time::timeout(QUERY_TIMEOUT, try_detach(server, &mut channel)).await;
        if matches!(attempt, Ok(Ok(true))) {
            return;
        }
        channel.wait_for_view(POLL_INTERVAL).await;
    }
}

/// Returns whether the server has been detached.
async fn try_detach(server: &Server, channel: &mut RecordChannel) -> io::Result<bool> {
    let mut is_primary_lost = || {
        let view = channel.current_view();
        view.is_some_and(|view| !view.is_frozen && view.designated.is_none_or(|id| id == view.me))
    };
    if !is_primary_lost() {
        return Ok(false);
    }
    let mut connection = server.connect().await?;
    let info = ReplicationInfo::parse(&connection.run_command(&["INFO", "replication"]).await?)?;
    let is_waiting = matches!(info.state, ReplicationState::Disconnected | ReplicationState::Cloning)
        && info.primary_host != PLACEHOLDER_HOST;
    // The agent pauses all clients, so the view may have changed during the query.
    if !(is_waiting && is_primary_lost()) {
        return Ok(false);
    }
    // Redis rejects this command while it loads data, so the start does not end before the data is complete.
    connection.run_command(&["SLAVEOF", PLACEHOLDER_HOST, &server.port.to_string()]).await?;
    Ok(true)
}
