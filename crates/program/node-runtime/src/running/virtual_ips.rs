//! Reports the state of this node's virtual IPs to [`crate::tickle`].

use super::LocalResources;
use crate::tickle;
use execution::runner::VirtualIpState;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The minimum interval between two reads of the runner's addresses. Each read visits every resource.
const ADDRESS_POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);

/// Shares the connections of this node's virtual IPs, and sends tickle ACKs. Never returns.
pub(crate) async fn track_connections(running: Arc<LocalResources>) {
    tokio::join!(watch_virtual_ips(&running), tickle::drive_worker(&running.node, &running.tickles));
}

/// Waits, with a timeout, until the other nodes have the connections of the addresses that were just removed.
pub(crate) async fn flush_connections(running: &LocalResources) {
    running.tickles.flush_connections(read_virtual_ips(running)).await;
}

fn read_virtual_ips(running: &LocalResources) -> BTreeMap<IpAddr, VirtualIpState> {
    running.lock().runner.as_ref().map(execution::Runner::virtual_ips).unwrap_or_default()
}

async fn watch_virtual_ips(running: &LocalResources) {
    let mut changes = running.changes.subscribe();
    let mut reported = BTreeMap::new();
    loop {
        let began = Instant::now();
        let addresses = read_virtual_ips(running);
        // With thousands of addresses, this must leave most of the time to the starts.
        let delay = ADDRESS_POLL_INTERVAL_MIN.max(began.elapsed() * 10);
        if addresses != reported {
            reported.clone_from(&addresses);
            running.tickles.set_addresses(addresses).await;
        }
        tokio::time::sleep(delay).await;
        // This cannot fail, because `running` owns the sender.
        let _ = changes.changed().await;
    }
}
