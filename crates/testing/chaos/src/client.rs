//! The outside client: writes numbered records through the virtual IP and remembers which were acknowledged.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use lab::{Host, LabError};

use crate::topology::HostId;
use crate::workload::Service;

const WRITE_INTERVAL: Duration = Duration::from_millis(200);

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

pub(crate) struct Client {
    acknowledged: Arc<Mutex<Vec<Acknowledgement>>>,
    _worker: Worker,
}

impl Client {
    /// Starts writing from `host`. Times are measured from `start`.
    pub(crate) fn start(
        host: &Host,
        service: &'static dyn Service,
        start: Instant,
    ) -> Result<Self, LabError> {
        let acknowledged = Arc::<Mutex<Vec<Acknowledgement>>>::default();
        let (shared, mut id) = (acknowledged.clone(), 0);
        let write = move || {
            id += 1;
            let sent = start.elapsed();
            if let Ok(instance) = service.write(id) {
                lock(&shared).push(Acknowledgement { id, sent, at: start.elapsed(), instance });
            }
        };
        Ok(Self { acknowledged, _worker: Worker::spawn(host, WRITE_INTERVAL, write)? })
    }

    pub(crate) fn last_write(&self) -> Option<Acknowledgement> {
        lock(&self.acknowledged).last().cloned()
    }

    /// The acknowledged writes that were sent at `from` or later, oldest first.
    pub(crate) fn writes_since(&self, from: Duration) -> Vec<Acknowledgement> {
        let all = lock(&self.acknowledged);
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
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
