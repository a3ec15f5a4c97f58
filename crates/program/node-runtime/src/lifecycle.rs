//! Starts and stops the background tasks of a node.

use crate::node::Node;
use crate::node::obstacle::MembershipObstacle;
use crate::{disk_watch, engine, heartbeat, hello, leading, leases, reconcile, running, tasks, tiebreaker};
use node_data::identity;
use std::sync::Arc;

/// Starts all background tasks that do not need an API socket.
pub fn start_tasks(node: &Arc<Node>) {
    tasks::keep_running(node, "cluster database", engine::run);
    tasks::keep_running(node, "hello handshake", hello::send_hellos);
    tasks::keep_running(node, "member discovery", crate::discovery::find_moved_members);
    tasks::keep_running(node, "heartbeats", heartbeat::run);
    tasks::keep_running(node, "cluster membership", reconcile::reconcile_members);
    tasks::keep_running(node, "node record", reconcile::reconcile_own_record);
    tasks::keep_running(node, "tiebreaker checks", tiebreaker::run_checks);
    tasks::keep_running(node, "fence device tiebreaker", tiebreaker::fence_vote::run);
    tasks::keep_running(node, "quorum watch", reconcile::watch_quorum);
    tasks::keep_running(node, "disk space watch", disk_watch::watch_free_space);
    tasks::keep_running(
        node,
        "resource monitor",
        |node| async move { node.monitors.supervise_built_in().await },
    );
    tasks::keep_running(node, "resource types", reconcile::reconcile_types);
    tasks::keep_running(node, "planning", leading::run);
    tasks::keep_running(node, "fencing", leading::fencing::run);
    tasks::keep_running(node, "fence devices", leading::fencing::devices::run_device_checks);
    tasks::keep_running(node, "unreachable nodes", crate::liveness::watch_unreachable_nodes);
    tasks::keep_running(node, "tiebreaker updates", crate::liveness::update_record);
    tasks::keep_running(node, "fence verification", leading::fencing::records::maintain_boot_id);
    tasks::keep_running(node, "unfencing", leading::fencing::target::maintain_unfenced);
    tasks::keep_running(node, "forecast", crate::forecast::run);
    tasks::keep_running(node, "write probe", |node| async move {
        node.dir.write_probe().run(node.dir.path()).await;
    });
    tasks::keep_running(node, "drills", crate::drills::run_due_drills);
    tasks::keep_running(node, "static checks", crate::drills::checks::check_periodically);
    tasks::keep_running(node, "drilled files", crate::drills::watch_footprints);
    tasks::keep_running(node, "history recording", crate::outages::recording::run);
    tasks::keep_running(node, "history file", crate::outages::saving::run);
    tasks::keep_running(node, "history replication", crate::outages::replication::run);
    tasks::keep_running(node, "failover probes", crate::forecast::probe::run);
    tasks::keep_running(node, "notifications", crate::hooks::notifications::run);
    tasks::keep_running(node, "incident notifications", crate::hooks::incidents::run);
    tasks::keep_running(node, "node checks", crate::hooks::checks::run);
    tasks::keep_running(node, "group hooks", crate::hooks::transitions::run);
    tasks::keep_running(node, "lease grants", leases::run);
    tasks::keep_running(node, "reachability", leading::reachability::run);
    tasks::keep_running(node, "profile changes", leases::settle_profile);
    tasks::keep_running(node, "profile requirements", crate::requirements::run);
    start_resource_tasks(node);
}

/// Starts the tasks that run and protect this node's resources.
fn start_resource_tasks(node: &Arc<Node>) {
    tasks::keep_running(node, "monitor events", running::handle_monitor_events);
    tasks::keep_running(node, "deferred probes", running::drain_backlog);
    tasks::keep_running(node, "status reports", running::reporting::run);
    tasks::keep_running(node, "lease gate", running::gates::maintain_gates);
    tasks::keep_running(node, "container images", running::images::watch_images);
    tasks::keep_running(node, "interfaces", running::interfaces::watch_interfaces);
    tasks::keep_running(node, "watchdog", running::watchdog::maintain_watchdog);
    tasks::keep_running(node, "sleep prevention", running::sleep_inhibitor::inhibit_sleep);
    tasks::keep_running(node, "address lifetimes", running::lifetimes::apply_extensions);
    tasks::keep_running(node, "own addresses", running::own_addresses::watch_conflicts);
    tasks::keep_running(node, "stray addresses", running::strays::watch_addresses);
    tasks::keep_running(node, "connection tracking", running::tickle::track_connections);
    tasks::keep_running(node, "link states", running::link_watch::watch_links);
}

/// The reason why the stored identity cannot be used.
#[derive(Debug, thiserror::Error)]
enum UnusableIdentityError {
    #[error(
        "{} belongs to node {owner}, but steadfast.toml names this node {configured}; correct `node` or `data_dir`",
        .path.display()
    )]
    OtherNode { path: std::path::PathBuf, owner: model::NodeName, configured: model::NodeName },
    #[error(transparent)]
    Load(#[from] identity::IdentityError),
    #[error(transparent)]
    Tls(#[from] peer_network::tls::TlsError),
}

fn activate_identity(node: &Arc<Node>) -> Result<(), UnusableIdentityError> {
    let Some(identity) = identity::load(&node.dir)? else { return Ok(()) };
    if identity.node_name != *node.name() {
        let (path, configured) = (node.dir.identity(), node.name().clone());
        return Err(UnusableIdentityError::OtherNode { path, owner: identity.node_name, configured });
    }
    Ok(node.become_member(identity)?)
}

/// Loads and activates the stored identity, if there is one. An unusable identity becomes an obstacle.
pub fn load_identity(node: &Arc<Node>) {
    if let Err(error) = activate_identity(node) {
        let cause = error.to_string();
        let name = node.name();
        let next = format!(
            "on a healthy member: `steadfast node evict {name}` and `steadfast token create --node {name}`; \
             then on this node: `steadfast join ADDRESS --token -` (the old files are kept)"
        );
        node.log.raise(events::NeitherJoinNorForm { cause: cause.clone(), next: next.clone() });
        node.obstacle.send_replace(MembershipObstacle::Unusable { problem: cause, next });
    }
}

/// Shuts down gracefully: moves or stops the groups, transfers leadership, flushes the log and removes the socket.
pub async fn stop(node: &Arc<Node>, reason: &str) {
    let left = running::shutdown::evacuate_groups(node).await;
    running::watchdog::shut_down(node).await;
    running::tickle::flush_connections(node).await;
    running::shutdown::peers::wait_for_evacuations(node).await;
    crate::outages::flush_history(node).await;
    node.is_exiting.store(true, std::sync::atomic::Ordering::Relaxed);
    if node.quorum().leader.is_some_and(|leader| Some(leader) == node.id()) {
        node.hand_over("its daemon is shutting down").await;
    }
    running::shutdown::give_up_vote(node).await;
    running::shutdown::peers::wait_until_vote_is_unneeded(node).await;
    if left == running::shutdown::LeftRunning::Nothing {
        node.monitors.stop().await;
    }
    engine::stop(node).await;
    // Without a database no lease can be granted, so no gate is opened after this point.
    running::gates::stop_keeper_if_unused(node);
    node.log.raise(events::DaemonStopped { reason: reason.to_owned() });
    node.log.flush().await;
    let _ = std::fs::remove_file(&node.config.socket);
}
