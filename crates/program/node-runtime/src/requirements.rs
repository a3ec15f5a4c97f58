//! Measures this node while the cluster uses the profile `dedicated`, and reports the requirements that it does not meet.
//!
//! `membership::requirements` has the limits and makes the decision.

use crate::member::LocalMember;
use crate::peer_endpoints;
use crate::running::LocalResources;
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
pub(crate) struct RequirementWatch {
    node: Arc<LocalMember>,
    running: Arc<LocalResources>,
    results: Mutex<(Measurements, Vec<Shortfall>)>,
}

impl RequirementWatch {
    pub(crate) fn new(node: &Arc<LocalMember>, running: &Arc<LocalResources>) -> Arc<Self> {
        Arc::new(Self { node: node.clone(), running: running.clone(), results: Mutex::default() })
    }

    fn lock(&self) -> MutexGuard<'_, (Measurements, Vec<Shortfall>)> {
        self.results.lock()
    }

    /// Records that a heartbeat was sent late by `length`.
    pub(crate) fn record_pause(&self, now: Moment, length: Duration) {
        self.lock().0.record_pause(now, length);
    }
}

/// The alarms for the requirements that this node does not meet.
pub(crate) fn requirement_alarms(requirements: &RequirementWatch) -> Vec<Alarm> {
    let alarm = |shortfall: &Shortfall| Alarm {
        event: events::ProfileRequirementUnmet::ENTRY.id,
        node: requirements.node.name().to_string(),
        text: format!("a requirement of the profile `dedicated` is not met: {shortfall}"),
    };
    requirements.lock().1.iter().map(alarm).collect()
}

/// Takes samples, and updates the alarms. Never returns.
pub(crate) async fn run(requirements: Arc<RequirementWatch>) {
    let mut probe_file = None;
    loop {
        clock::next_tick(SAMPLE_INTERVAL).await;
        if requirements.node.timers() != Timers::for_profile(Profile::Dedicated) {
            probe_file = None;
            requirements.lock().0 = Measurements::default();
            publish(&requirements, &Vec::new());
            continue;
        }
        probe_file = sample_fsync(&requirements, probe_file).await;
        sample_round_trips(&requirements).await;
        // The gate is installed once the database is open.
        if requirements.node.engine().is_some() {
            let gate = requirements.running.capabilities().gate;
            let properties = NodeProperties { is_real_time: scheduling::is_real_time(), gate };
            let shortfalls = requirements.lock().0.shortfalls(clock::moment(), properties);
            publish(&requirements, &shortfalls);
        }
    }
}

/// Replaces the alarms. Logs an event for each new kind of shortfall, and one when the last has cleared.
fn publish(requirements: &RequirementWatch, current: &[Shortfall]) {
    let node = &requirements.node;
    let previous = std::mem::replace(&mut requirements.lock().1, current.to_vec());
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
async fn sample_fsync(requirements: &RequirementWatch, file: Option<File>) -> Option<File> {
    let path = requirements.node.dir.path().join(PROBE_FILE);
    let timed = scheduling::spawn_blocking(move || time_fsync(file, &path)).await.ok()?;
    // A full or failing disk has an alarm of its own.
    let (file, latency) =
        timed.inspect_err(|error| tracing::debug!(%error, "could not time an fsync")).ok()?;
    requirements.lock().0.fsync.record(latency);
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
async fn sample_round_trips(requirements: &RequirementWatch) {
    let node = &requirements.node;
    let peers: Vec<_> = node.other_nodes().into_iter().filter(|peer| node.is_up(peer.id)).collect();
    requirements.lock().0.round_trips.retain(|name, _| peers.iter().any(|peer| peer.name == *name));
    for peer in peers {
        let began = clock::moment();
        if node
            .call(peer.id, peer_endpoints::MEMBERS.undecoded(), &EmptyBody, ROUND_TRIP_TIMEOUT)
            .await
            .is_ok()
        {
            let round_trip = clock::moment().since(began);
            requirements.lock().0.round_trips.entry(peer.name).or_default().record(round_trip);
        }
    }
}
