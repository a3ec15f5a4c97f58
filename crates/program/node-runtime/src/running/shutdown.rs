//! Moves or stops this node's groups when the daemon shuts down.
//!
//! [`Evacuation`] decides the steps. Groups in maintenance mode keep running for a [`RestartGrace`], in which the next
//! daemon adopts them. Afterwards the daemon stays for as long as other nodes need its vote ([`peers`]).

pub mod peers;

use super::{LocalResources, now, watchdog, with_runner};
use crate::member::LocalMember;
use crate::member::write::WriteError;
use execution::shutdown::evacuation::{Environment, Evacuation, EvacuationStep, Ownerships, POLL_INTERVAL};
use execution::shutdown::{Connectivity, VoteRelease};
use model::GroupName;
use model::stored::{Actor, Command, RestartGrace};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::engine::RaftStatus;
use tokio::time::{Instant, timeout};

/// The time in which the restart grace period must be recorded and applied here.
const GRACE_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The time that `systemctl` has to report the state of the system.
const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(2);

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
    Detach(monitor_supervisor::MonitorRequestError),
}

/// Moves or stops the groups of this node, except those in maintenance mode.
pub async fn evacuate_groups(running: &Arc<LocalResources>) -> LeftRunning {
    running.shutdown.is_leaving.store(true, Ordering::Relaxed);
    with_runner(running, |runner| runner.begin_shutdown());
    let left = move_or_stop_groups(running).await;
    running.shutdown.is_evacuated.store(true, Ordering::Relaxed);
    left
}

struct NodeEnvironment<'a>(&'a Arc<LocalResources>);

impl Environment for NodeEnvironment<'_> {
    fn connectivity(&self) -> Connectivity {
        current_connectivity(&self.0.node)
    }

    fn open_in_maintenance(&self) -> Ownerships {
        with_runner(self.0, |runner| runner.open_in_maintenance()).unwrap_or_default()
    }

    fn is_all_closed_except(&self, exempt: &Ownerships) -> bool {
        is_empty_except(self.0, exempt)
    }

    fn is_stopping(&self) -> bool {
        is_stopping(self.0)
    }

    fn held_instances(&self) -> Ownerships {
        let node = &self.0.node;
        // Without the database, nothing can be released. The groups are stopped whatever this returns.
        node.id()
            .zip(node.runtime_state().ok())
            .map(|(id, state)| state.held_instances(id))
            .unwrap_or_default()
    }
}

async fn move_or_stop_groups(running: &Arc<LocalResources>) -> LeftRunning {
    let (mut evacuation, mut changes) = (Evacuation::default(), running.changes.subscribe());
    loop {
        let step = evacuation.next_step(now().boot, &NodeEnvironment(running));
        match step {
            EvacuationStep::Wait => {
                running.shutdown.is_alive.notify_one();
                let _ = timeout(POLL_INTERVAL, changes.changed()).await;
            }
            EvacuationStep::QueryPeers => {
                evacuation.record_peer_activity(peers::is_any_stopping(&running.node).await);
            }
            EvacuationStep::CloseAllExcept(exempt) => {
                with_runner(running, |runner| runner.close_all_except(now(), &exempt));
            }
            EvacuationStep::LeaveRunning(exempt) => {
                if try_leave_running(running, &exempt).await {
                    return LeftRunning::GroupsInMaintenance;
                }
            }
            EvacuationStep::Finished => return LeftRunning::Nothing,
        }
    }
}

/// Calls [`leave_running`] and logs the result. Returns whether it has succeeded.
async fn try_leave_running(running: &Arc<LocalResources>, exempt: &Ownerships) -> bool {
    let node = &running.node;
    match leave_running(running, exempt).await {
        Ok(left) => {
            let grace_s = RestartGrace::PERIOD.as_secs();
            node.log.raise(events::GroupsLeftRunning {
                groups: join_names(&with_configured_names(node, &left)),
                grace_s,
            });
            true
        }
        Err(error) => {
            let reason = error.to_string();
            node.log.raise(events::GroupsNotLeftRunning {
                groups: join_names(&with_configured_names(node, exempt)),
                reason,
            });
            false
        }
    }
}

/// Gives these groups a restart grace period, and returns those that received it. An error means that none did.
async fn leave_running(
    running: &Arc<LocalResources>,
    ownerships: &Ownerships,
) -> Result<Ownerships, RestartGraceError> {
    if is_system_stopping(running).await {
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
    continuity::NameMap::to_configured(&node.runtime_names()).rename_groups(&mut renamed);
    renamed
}

/// Writes the grace period, and waits until the runner has applied it.
async fn record_grace(running: &Arc<LocalResources>, ownerships: &Ownerships) -> Result<(), WriteError> {
    let node = &running.node;
    let (id, incarnation) = (node.member_id()?, node.incarnation());
    // The database accepts the command only from the recorded incarnation, and this daemon may have just started.
    while node.supports_protocol(3)
        && node.state()?.nodes.get(&id).is_some_and(|record| record.incarnation != Some(incarnation))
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
async fn is_system_stopping(running: &LocalResources) -> bool {
    if !running.node.config.platform.owns_machine() || !Path::new("/run/systemd/system").is_dir() {
        return false;
    }
    let mut job = process::Job::new("/bin/systemctl");
    job.args.push("is-system-running".into());
    process::run(&job, SYSTEMCTL_TIMEOUT).await.is_ok_and(|ended| ended.output.trim() == "stopping")
}

fn is_stopping(running: &LocalResources) -> bool {
    running.lock().runner.as_ref().is_some_and(execution::Runner::is_stopping)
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

/// In a two-node cluster, waits until the removal of this node's vote is committed.
pub async fn give_up_vote(node: &LocalMember) {
    let Some(own) = node.id() else { return };
    let release = VoteRelease::new(now().boot, own);
    let must_wait = |raft: RaftStatus| {
        node.state().is_ok_and(|state| {
            release.must_wait(now().boot, &state, &raft.voters, raft.changing, current_connectivity(node))
        })
    };
    while node.raft_status().is_some_and(must_wait) {
        tokio::time::sleep(VoteRelease::POLL_INTERVAL).await;
    }
}

fn current_connectivity(node: &LocalMember) -> Connectivity {
    let quorum = node.quorum();
    Connectivity {
        has_quorum: quorum.has,
        is_quorum_reachable: quorum.is_reachable(),
        is_other_node_up: node.other_nodes().iter().any(|other| node.is_up(other.id)),
    }
}
