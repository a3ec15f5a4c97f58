//! Reports down network interfaces to the runner, so that a standby detects a virtual IP that it could not start.

use super::{LocalResources, with_runner};
use node_data::clock;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Polls the state of the interfaces. Never returns.
pub async fn watch_links(running: Arc<LocalResources>) {
    loop {
        clock::next_tick(POLL_INTERVAL).await;
        // A leader before protocol 2 does not understand obstacles.
        if running.node.supports_protocol(2)
            && let Ok(links_down) = scheduling::run_at_low_real_time(links_down).await
        {
            with_runner(&running, |runner| runner.check_standby_addresses(&links_down));
        }
    }
}

/// The names of the interfaces that are down or have no carrier, sorted.
fn links_down() -> Vec<String> {
    // Loopback and some virtual interfaces report "unknown" while they work.
    let is_down = |entry: &fs::DirEntry| {
        let state = fs::read_to_string(entry.path().join("operstate"));
        state.is_ok_and(|state| !["up", "unknown"].contains(&state.trim()))
    };
    let interfaces = fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
    let mut names: Vec<_> =
        interfaces.filter(is_down).map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}
