//! Inhibits system sleep while groups are open on this node.
//!
//! A suspended machine is lost to the cluster: its groups fail over, and it stops them when it resumes. That is safe,
//! but undesirable. logind blocks sleep while an inhibitor lock is held. `systemd-inhibit` holds one while its child
//! runs, and the child here waits for EOF on a pipe that only this daemon has open. The lock is therefore released
//! however the daemon exits.
//!
//! Without logind, sleep is not inhibited and no alarm is raised.

use super::LocalResources;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

/// The delay before restarting an inhibitor that has exited, because logind was restarted or is not running.
const RESTART_DELAY: Duration = Duration::from_secs(60);

const PROGRAM: &str = "systemd-inhibit";
const ARGUMENTS: [&str; 5] = [
    "--what=sleep",
    "--mode=block",
    "--who=Steadfast",
    "--why=Cluster groups are running on this node; move them with `steadfast node drain`",
    "cat",
];

/// Holds the inhibitor lock while any group is open. Never returns.
pub async fn inhibit_sleep(running: Arc<LocalResources>) {
    let mut changes = running.changes.subscribe();
    loop {
        while running.is_empty() {
            let _ = changes.changed().await;
        }
        let inhibitor = match spawn_inhibitor().await {
            Ok(inhibitor) => inhibitor,
            Err(error) => {
                tracing::debug!(%error, "cannot inhibit sleep: could not run {PROGRAM}");
                return std::future::pending().await;
            }
        };
        let exited_early = hold_until(inhibitor, async {
            while !running.is_empty() {
                let _ = changes.changed().await;
            }
        });
        if exited_early.await {
            tracing::debug!("{PROGRAM} exited unexpectedly");
            tokio::time::sleep(RESTART_DELAY).await;
        }
    }
}

/// Starts the inhibitor on a blocking thread. The caller waits for the `exec` of a child with normal priority, which
/// takes hundreds of milliseconds on a busy machine and must not delay heartbeats.
async fn spawn_inhibitor() -> std::io::Result<Child> {
    let null = Stdio::null;
    let spawn = move || {
        Command::new(PROGRAM).args(ARGUMENTS).stdin(Stdio::piped()).stdout(null()).stderr(null()).spawn()
    };
    scheduling::spawn_blocking(spawn).await?
}

/// Stops the inhibitor when `idle` completes. Returns `true` if the inhibitor exited before that.
async fn hold_until(mut inhibitor: Child, idle: impl Future<Output = ()>) -> bool {
    let pipe = inhibitor.stdin.take();
    let mut waiting = scheduling::spawn_blocking(move || inhibitor.wait());
    let exited_early = tokio::select! {
        _ = &mut waiting => true,
        () = idle => false,
    };
    drop(pipe);
    if !exited_early {
        let _ = waiting.await;
    }
    exited_early
}
