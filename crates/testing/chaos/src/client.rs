//! The outside client: writes numbered records through the virtual IP and remembers which were acknowledged.
//!
//! With a replicated service it also writes to each node's own address, to find a second primary.

use nonpoison::Mutex;
use std::fmt;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use lab::{Host, LabError};

use crate::topology::HostId;
use crate::workload::{Service, VIRTUAL_IP};

pub(crate) const WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// The service counts as down if no write was acknowledged for this long.
pub(crate) const OUTAGE_THRESHOLD: Duration = Duration::from_millis(1_500);

/// One start of the service on one node, written as `NODE/ID`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Instance {
    pub(crate) node: HostId,
    id: String,
}

impl Instance {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (node, id) = text.split_once('/')?;
        Some(Self { node: HostId::parse(node)?, id: id.to_owned() })
    }
}

impl fmt::Display for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.node, self.id)
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Acknowledgement {
    pub(crate) id: u64,
    pub(crate) sent: Duration,
    pub(crate) at: Duration,
    pub(crate) instance: Instance,
}

/// The acknowledged writes, in the order of their acknowledgement.
#[derive(Default)]
struct History {
    through_virtual_ip: Vec<Acknowledgement>,
    all: Vec<Acknowledgement>,
}

pub(crate) struct Client {
    history: Arc<Mutex<History>>,
    _workers: Vec<Worker>,
}

impl Client {
    /// Starts writing from `host`, to the virtual IP and to `node_addresses`. Times are measured from `start`.
    pub(crate) fn start(
        host: &Host,
        service: &'static dyn Service,
        node_addresses: &[Ipv4Addr],
        retry_delay: Duration,
        start: Instant,
    ) -> Result<Self, LabError> {
        let (history, next_id) = (Arc::<Mutex<History>>::default(), Arc::new(AtomicU64::new(1)));
        let spawn_writer = |&address: &Ipv4Addr| {
            let (history, next_id) = (history.clone(), next_id.clone());
            Worker::spawn(host, WRITE_INTERVAL, move || {
                let (id, sent) = (next_id.fetch_add(1, Ordering::Relaxed), start.elapsed());
                let Ok(instance) = service.write(address, id) else { return thread::sleep(retry_delay) };
                let mut history = lock(&history);
                let write = Acknowledgement { id, sent, at: start.elapsed(), instance };
                history.through_virtual_ip.extend((address == VIRTUAL_IP).then(|| write.clone()));
                history.all.push(write);
            })
        };
        let workers =
            [VIRTUAL_IP].iter().chain(node_addresses).map(spawn_writer).collect::<Result<_, _>>()?;
        Ok(Self { history, _workers: workers })
    }

    /// The acknowledged writes to any address, without the first `skipped`.
    pub(crate) fn all_writes(&self, skipped: usize) -> Vec<Acknowledgement> {
        lock(&self.history).all[skipped..].to_vec()
    }

    /// The latest acknowledged write through the virtual IP.
    pub(crate) fn last_write(&self) -> Option<Acknowledgement> {
        lock(&self.history).through_virtual_ip.last().cloned()
    }

    /// The acknowledged writes through the virtual IP that were sent at `from` or later, oldest first.
    pub(crate) fn writes_since(&self, from: Duration) -> Vec<Acknowledgement> {
        let all = &lock(&self.history).through_virtual_ip;
        all[all.partition_point(|write| write.sent < from)..].to_vec()
    }
}

/// A thread in the namespaces of a host that repeats a task until this value is dropped.
pub(crate) struct Worker {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    pub(crate) fn spawn(
        host: &Host,
        pause: Duration,
        mut task: impl FnMut() + Send + 'static,
    ) -> Result<Self, LabError> {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let repeat = move || {
            while !stopped.load(Ordering::Relaxed) {
                task();
                thread::sleep(pause);
            }
        };
        // A new thread inherits the namespaces of the thread that spawns it.
        Ok(Self { stop, thread: Some(host.within(|| thread::spawn(repeat))?) })
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // A panic of the thread has been printed already.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
