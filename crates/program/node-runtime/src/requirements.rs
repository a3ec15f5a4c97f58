//! Measures this node while the cluster uses the profile `dedicated`, and reports the requirements that it does not meet.
//!
//! `membership::requirements` has the limits and makes the decision.

use crate::node::Node;
use crate::peer_endpoints;
use api::Alarm;
use api::endpoint::EmptyBody;
use membership::requirements::{Measurements, NodeProperties, Shortfall};
use membership::timers::Timers;
use model::Moment;
use model::desired::Profile;
use node_data::clock;
use nonpoison::Mutex;
use std::fs::File;
use std::io;
use std::mem::discriminant;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

/// The interval between two samples of the disk and the network.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

/// The timeout of a round trip. A node that does not respond has an alarm of its own.
const ROUND_TRIP_TIMEOUT: Duration = Duration::from_secs(1);

/// The file in the data directory whose fsync is timed. It is unlinked as soon as it is open.
const PROBE_FILE: &str = "fsync-probe";

/// The measurements of this node, and the shortfalls that were last derived from them.
#[derive(Debug, Default)]
pub(crate) struct RequirementWatch(Mutex<(Measurements, Vec<Shortfall>)>);

impl RequirementWatch {
    fn lock(&self) -> MutexGuard<'_, (Measurements, Vec<Shortfall>)> {
        self.0.lock()
    }

    /// Records that a heartbeat was sent late by `length`.
    pub(crate) fn record_pause(&self, now: Moment, length: Duration) {
        self.lock().0.record_pause(now, length);
    }
}

/// The alarms for the requirements that this node does not meet.
pub(crate) fn requirement_alarms(node: &Node) -> Vec<Alarm> {
    let alarm = |shortfall: &Shortfall| Alarm {
        event: events::ProfileRequirementUnmet::ENTRY.id,
        node: node.name().to_string(),
        text: format!("a requirement of the profile `dedicated` is not met: {shortfall}"),
    };
    node.requirements.lock().1.iter().map(alarm).collect()
}

/// Takes samples, and updates the alarms. Never returns.
pub(crate) async fn run(node: Arc<Node>) {
    let mut probe_file = None;
    loop {
        clock::next_tick(SAMPLE_INTERVAL).await;
        if node.timers() != Timers::for_profile(Profile::Dedicated) {
            probe_file = None;
            node.requirements.lock().0 = Measurements::default();
            publish(&node, &Vec::new());
            continue;
        }
        probe_file = sample_fsync(&node, probe_file).await;
        sample_round_trips(&node).await;
        // The gate is installed once the database is open.
        if node.engine().is_some() {
            let gate = node.running.capabilities().gate;
            let properties = NodeProperties { is_real_time: scheduling::is_real_time(), gate };
            let shortfalls = node.requirements.lock().0.shortfalls(clock::moment(), properties);
            publish(&node, &shortfalls);
        }
    }
}

/// Replaces the alarms. Logs an event for each new kind of shortfall, and one when the last has cleared.
fn publish(node: &Node, current: &[Shortfall]) {
    let previous = std::mem::replace(&mut node.requirements.lock().1, current.to_vec());
    for shortfall in current {
        if !previous.iter().any(|known| discriminant(known) == discriminant(shortfall)) {
            node.log.raise(events::ProfileRequirementUnmet { problem: shortfall.to_string() });
        }
    }
    if current.is_empty() && !previous.is_empty() {
        node.log.raise(events::ProfileRequirementsMet { node: node.name().clone() });
    }
}

/// Times one synchronous write. Returns the file for the next sample.
async fn sample_fsync(node: &Node, file: Option<File>) -> Option<File> {
    let path = node.dir.path().join(PROBE_FILE);
    let timed = scheduling::spawn_blocking(move || time_fsync(file, &path)).await.ok()?;
    // A full or failing disk has an alarm of its own.
    let (file, latency) =
        timed.inspect_err(|error| tracing::debug!(%error, "could not time an fsync")).ok()?;
    node.requirements.lock().0.fsync.record(latency);
    Some(file)
}

fn time_fsync(file: Option<File>, path: &Path) -> io::Result<(File, Duration)> {
    let file = match file {
        Some(file) => file,
        None => File::create(path).and_then(|file| std::fs::remove_file(path).map(|()| file))?,
    };
    let began = clock::moment();
    file.write_all_at(&[0; 4096], 0)?;
    file.sync_data()?;
    Ok((file, clock::moment().since(began)))
}

/// Times one request to each other node that is up, in sequence so that they do not delay each other.
async fn sample_round_trips(node: &Node) {
    let peers: Vec<_> = node.other_nodes().into_iter().filter(|peer| node.is_up(peer.id)).collect();
    node.requirements.lock().0.round_trips.retain(|name, _| peers.iter().any(|peer| peer.name == *name));
    for peer in peers {
        let began = clock::moment();
        if node
            .call(peer.id, peer_endpoints::MEMBERS.undecoded(), &EmptyBody, ROUND_TRIP_TIMEOUT)
            .await
            .is_ok()
        {
            let round_trip = clock::moment().since(began);
            node.requirements.lock().0.round_trips.entry(peer.name).or_default().record(round_trip);
        }
    }
}
