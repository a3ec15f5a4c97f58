//! Moves or stops this node's groups when the daemon shuts down.
//!
//! The node reports to the leader that it is leaving, and is then treated like a draining node: groups that can run
//! elsewhere are stopped gracefully and moved. If that is not possible (no quorum, no other node, or a timeout), the
//! remaining groups are stopped locally, so that none keeps running unmonitored.
//!
//! Groups in maintenance mode neither move nor stop. They keep running for a [`RestartGrace`], in which the next daemon
//! adopts them.
//!
//! The shutdown has no fixed duration. Its timeouts do not run while a resource is being stopped, because each stop has
//! its own timeout. Afterwards the daemon stays for as long as other nodes need its vote ([`peers`]).

pub mod peers;

use super::{LocalResources, now, watchdog, with_runner};
use crate::member::LocalMember;
use crate::member::write::WriteError;
use model::stored::{Actor, Command, RestartGrace};
use model::{Generation, GroupName};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::engine::RaftStatus;
use tokio::time::{Instant, timeout};

/// How long the daemon waits for the leader to stop the next resource, before it stops the remaining groups itself.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(75);

/// Replaces [`DRAIN_TIMEOUT`] while no group can move. The leader then only adds the order between groups.
const UNASSISTED_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The time in which the release of the stopped groups should be committed.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the leader may take to change the voters.
const VOTER_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time allowed for terminating resources by force, after the last graceful stop has ended.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The time in which the restart grace period must be recorded and applied here.
const GRACE_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The time that `systemctl` has to report the state of the system.
const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

type Ownerships = BTreeMap<GroupName, Generation>;

/// The groups that the daemon leaves behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeftRunning {
    /// None, except those that could not be stopped.
    Nothing,
    /// Groups in maintenance mode. The monitor stays to enforce their deadlines.
    GroupsInMaintenance,
}

/// The reason why groups in maintenance mode cannot be left running.
#[derive(Debug, thiserror::Error)]
enum RestartGraceError {
    #[error("the machine is shutting down")]
    SystemStopping,
    #[error("the grace period was not recorded within {}", model::HumanDuration(GRACE_REQUEST_TIMEOUT))]
    Timeout,
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error("the lease of this node has expired")]
    LeaseExpired,
    /// The monitor supervisor could not detach, for the reason that it gave.
    #[error("{0}")]
    Detach(String),
}

/// Moves or stops the groups of this node, except those in maintenance mode.
pub async fn evacuate_groups(running: &Arc<LocalResources>) -> LeftRunning {
    running.shutdown.is_leaving.store(true, Ordering::Relaxed);
    with_runner(running, |runner| runner.begin_shutdown());
    let left = move_or_stop_groups(running).await;
    running.shutdown.is_evacuated.store(true, Ordering::Relaxed);
    left
}

async fn move_or_stop_groups(running: &Arc<LocalResources>) -> LeftRunning {
    let node = &running.node;
    let in_maintenance = || with_runner(running, |runner| runner.open_in_maintenance()).unwrap_or_default();
    let have_moved = || is_empty_except(running, &in_maintenance()) || !node.quorum().is_reachable();
    let can_move = || node.quorum().has && !no_other_node_is_up(node);
    let limit = || if can_move() { DRAIN_TIMEOUT } else { UNASSISTED_DRAIN_TIMEOUT };
    // A group here stops only after its dependents on other nodes.
    while !wait_for_stops(running, limit, have_moved).await && peers::is_any_stopping(node).await {}
    let exempt = in_maintenance();
    stop_all_except(running, &exempt).await;
    if exempt.is_empty() {
        return LeftRunning::Nothing;
    }
    match leave_running(running, &exempt).await {
        Ok(left) => {
            let grace_s = RestartGrace::PERIOD.as_secs();
            node.log.raise(events::GroupsLeftRunning {
                groups: join_names(&with_configured_names(node, &left)),
                grace_s,
            });
            LeftRunning::GroupsInMaintenance
        }
        Err(error) => {
            let reason = error.to_string();
            node.log.raise(events::GroupsNotLeftRunning {
                groups: join_names(&with_configured_names(node, &exempt)),
                reason,
            });
            stop_all_except(running, &Ownerships::new()).await;
            LeftRunning::Nothing
        }
    }
}

/// Gives these groups a restart grace period, and returns those that received it. An error means that none did.
async fn leave_running(
    running: &Arc<LocalResources>,
    ownerships: &Ownerships,
) -> Result<Ownerships, RestartGraceError> {
    if is_system_stopping().await {
        return Err(RestartGraceError::SystemStopping);
    }
    let requested = now().boot;
    let recorded = timeout(GRACE_REQUEST_TIMEOUT, record_grace(running, ownerships)).await;
    recorded.map_err(|_| RestartGraceError::Timeout)??;
    let left = with_runner(running, |runner| runner.extend_for_restart(now(), requested)).unwrap_or_default();
    if left.is_empty() {
        return Err(RestartGraceError::LeaseExpired);
    }
    running.monitors.detach().await.map_err(RestartGraceError::Detach)?;
    // If the lifetimes are not set in time, the addresses expire early, which is safe.
    let _ = timeout(GRACE_REQUEST_TIMEOUT, running.lifetimes().flush()).await;
    // A group that could not be stopped still needs the watchdog.
    if is_empty_except(running, &left) {
        watchdog::withdraw_for_restart(running).await;
    }
    Ok(left)
}

fn with_configured_names(node: &LocalMember, ownerships: &Ownerships) -> Ownerships {
    let mut renamed = ownerships.clone();
    continuity::NameMap::to_configured(&node.state().runtime_names).rename_groups(&mut renamed);
    renamed
}

/// Writes the grace period, and waits until the runner has applied it.
async fn record_grace(running: &Arc<LocalResources>, ownerships: &Ownerships) -> Result<(), WriteError> {
    let node = &running.node;
    let (id, incarnation) = (node.member_id()?, node.incarnation());
    // The database accepts the command only from the recorded incarnation, and this daemon may have just started.
    while node.state().supports_protocol(3)
        && node.state().nodes.get(&id).is_some_and(|record| record.incarnation != Some(incarnation))
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let ownerships = with_configured_names(node, ownerships).into_iter().collect();
    let command = Command::BeginRestartGrace { node: id, incarnation, ownerships };
    let written = node.write(Actor::Node(node.name().clone()), command).await;
    let revision = written?.revision;
    wait_until(running, GRACE_REQUEST_TIMEOUT, || running.has_applied(revision)).await;
    Ok(())
}

/// Whether systemd is shutting the machine down. It would kill what is left running, so a graceful stop is better.
async fn is_system_stopping() -> bool {
    if !Path::new("/run/systemd/system").is_dir() {
        return false;
    }
    let mut job = process::Job::new("/bin/systemctl");
    job.args.push("is-system-running".into());
    process::run(&job, SYSTEMCTL_TIMEOUT).await.is_ok_and(|ended| ended.output.trim() == "stopping")
}

async fn stop_all_except(running: &Arc<LocalResources>, exempt: &Ownerships) {
    let node = &running.node;
    with_runner(running, |runner| runner.close_all_except(now(), exempt));
    wait_for_stops(running, || STOP_TIMEOUT, || is_empty_except(running, exempt)).await;
    // A group that is still recorded here could not start elsewhere without a takeover.
    let is_released = || {
        let held = node.id().map(|id| node.runtime_state().held_instances(id)).unwrap_or_default();
        held.keys().all(|group| exempt.contains_key(group)) || !node.quorum().is_reachable()
    };
    wait_until(running, RELEASE_TIMEOUT, is_released).await;
}

fn is_stopping(running: &LocalResources) -> bool {
    running.lock().runner.as_ref().is_some_and(execution::Runner::is_stopping)
}

/// Waits until a condition holds, or no resource here has been stopping for `limit`. Returns whether it holds.
async fn wait_for_stops(
    running: &LocalResources,
    limit: impl Fn() -> Duration,
    holds: impl Fn() -> bool,
) -> bool {
    let (mut changes, mut idle_since) = (running.changes.subscribe(), Instant::now());
    while !holds() {
        if is_stopping(running) {
            idle_since = Instant::now();
        } else if idle_since.elapsed() >= limit() {
            return false;
        }
        running.shutdown.is_alive.notify_one();
        let _ = timeout(POLL_INTERVAL, changes.changed()).await;
    }
    true
}

fn is_empty_except(running: &LocalResources, exempt: &Ownerships) -> bool {
    running.lock().runner.as_ref().is_none_or(|runner| runner.is_all_closed_except(exempt))
}

/// Waits until a condition holds or the timeout expires.
async fn wait_until(running: &LocalResources, limit: Duration, holds: impl Fn() -> bool) {
    let (mut changes, deadline) = (running.changes.subscribe(), Instant::now() + limit);
    while !holds() && Instant::now() < deadline {
        let _ = timeout(POLL_INTERVAL, changes.changed()).await;
    }
}

fn join_names(ownerships: &Ownerships) -> String {
    ownerships.keys().map(GroupName::as_str).collect::<Vec<_>>().join(", ")
}

/// In a two-node cluster, waits until the removal of this node's vote is committed. The other node then has quorum on
/// its own, even without a tiebreaker. After a timeout, the shutdown continues anyway.
pub async fn give_up_vote(node: &LocalMember) {
    let shares_vote =
        |raft: RaftStatus| raft.changing || (raft.voters.len() > 1 && raft.voters.contains(&raft.node));
    let votes = || node.raft_status().is_some_and(shares_vote);
    let deadline = Instant::now() + VOTER_CHANGE_TIMEOUT;
    let is_two_node = || node.state().nodes.len() == 2 && node.state().supports_protocol(2);
    // The loop does not require a known leader: after a transfer, this node learns of its successor shortly.
    while is_two_node() && votes() && node.quorum().is_reachable() && !no_other_node_is_up(node) {
        if Instant::now() > deadline {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Whether no other node is up.
fn no_other_node_is_up(node: &LocalMember) -> bool {
    !node.other_nodes().iter().any(|other| node.is_up(other.id))
}
