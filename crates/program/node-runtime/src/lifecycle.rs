//! Starts and stops the background tasks of a node.

use crate::node::Node;
use crate::node::obstacle::Obstacle;
use crate::{disk_watch, engine, heartbeat, hello, leading, leases, parts, reconcile, running, third_vote};
use node_data::identity;
use std::sync::Arc;

/// Starts all background tasks that do not need an API socket.
pub fn start_parts(node: &Arc<Node>) {
    parts::keep_running(node, "cluster database", engine::run);
    parts::keep_running(node, "hello handshake", hello::greet);
    parts::keep_running(node, "heartbeats", heartbeat::run);
    parts::keep_running(node, "cluster membership", reconcile::keep_members);
    parts::keep_running(node, "node record", reconcile::keep_own_record);
    parts::keep_running(node, "tiebreaker checks", third_vote::check);
    parts::keep_running(node, "fence device tiebreaker", third_vote::fence_vote::run);
    parts::keep_running(node, "quorum watch", reconcile::watch_quorum);
    parts::keep_running(node, "disk space watch", disk_watch::watch);
    parts::keep_running(
        node,
        "resource monitor",
        |node| async move { node.monitors.supervise_built_in().await },
    );
    parts::keep_running(node, "resource types", reconcile::keep_types);
    parts::keep_running(node, "planning", leading::run);
    parts::keep_running(node, "fencing", leading::fencing::run);
    parts::keep_running(node, "fence devices", leading::fencing::devices::check);
    parts::keep_running(node, "fence verification", leading::fencing::records::maintain);
    parts::keep_running(node, "unfencing", leading::fencing::target::maintain);
    parts::keep_running(node, "forecast", crate::forecast::run);
    parts::keep_running(node, "failover probes", crate::forecast::probe::run);
    parts::keep_running(node, "notifications", crate::hooks::notifications::run);
    parts::keep_running(node, "node checks", crate::hooks::checks::run);
    parts::keep_running(node, "lease grants", leases::run);
    parts::keep_running(node, "reachability", leading::reachability::run);
    parts::keep_running(node, "profile changes", leases::settle_profile);
    parts::keep_running(node, "monitor events", running::listen);
    parts::keep_running(node, "status reports", running::reporting::run);
    parts::keep_running(node, "lease gate", running::gates::maintain);
    parts::keep_running(node, "watchdog", running::watchdog::maintain);
    parts::keep_running(node, "sleep prevention", running::awake::inhibit_sleep);
    parts::keep_running(node, "address lifetimes", running::lifetimes::keep_up);
    parts::keep_running(node, "stray addresses", running::strays::watch_addresses);
    parts::keep_running(node, "link states", running::link_watch::watch_links);
}

/// Loads and activates the stored identity, if there is one. An unusable identity becomes an obstacle.
pub fn load_identity(node: &Arc<Node>) {
    let identity = match identity::load(&node.dir) {
        Ok(None) => return,
        Ok(Some(identity)) if identity.node_name != *node.name() => Err(format!(
            "{} belongs to node {}, but steadfast.toml names this node {}; correct `node` or `data_dir`",
            node.dir.identity().display(),
            identity.node_name,
            node.name()
        )),
        Ok(Some(identity)) => node.become_member(identity).map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    if let Err(cause) = identity {
        let name = node.name();
        let next = format!(
            "on a healthy member: `steadfast node evict {name}` and `steadfast token create --node {name}`; \
             then on this node: `steadfast join ADDRESS --token -` (the old files are kept)"
        );
        node.log.raise(events::NeitherJoinNorForm { cause: cause.clone(), next: next.clone() });
        node.obstacle.send_replace(Obstacle::Unusable { problem: cause, next });
    }
}

/// Shuts down gracefully: moves or stops the groups, transfers leadership, flushes the log and removes the socket.
pub async fn stop(node: &Arc<Node>, reason: &str) {
    let left = running::leaving::leave(node).await;
    running::watchdog::end(node).await;
    node.ends.store(true, std::sync::atomic::Ordering::Relaxed);
    if node.quorum().leader.is_some_and(|leader| Some(leader) == node.id()) {
        node.hand_over("its daemon is shutting down").await;
    }
    running::leaving::give_up_vote(node).await;
    if left == running::leaving::Left::Nothing {
        node.monitors.stop().await;
    }
    engine::stop(node).await;
    // Without a database no lease can be granted, so no gate is opened after this point.
    running::gates::dismiss_keeper(node);
    node.log.raise(events::DaemonStopped { reason: reason.to_owned() });
    node.log.flush().await;
    let _ = std::fs::remove_file(&node.config.socket);
}
