//! The client: commits 20 rows a second, and records the acknowledgements.

use crate::figures::pacemaker::peer::until;
use crate::problem::{BenchError, ErrorContext as _};
use lab::Host;
use nonpoison::Mutex;
use postgresql_client::{Client, Timeouts};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const WRITE_INTERVAL: Duration = Duration::from_millis(50);
/// Short, so that an outage measures the cluster and not the client.
const TIMEOUTS: Timeouts =
    Timeouts { connect: Duration::from_millis(100), response: Duration::from_millis(500) };

struct Acknowledgement {
    id: u64,
    /// The index of the primary's host.
    node: usize,
    sent: Instant,
    at: Instant,
}

#[derive(Default)]
struct Shared {
    is_stopped: AtomicBool,
    next_id: AtomicU64,
    acknowledged: Mutex<Vec<Acknowledgement>>,
}

impl Shared {
    fn acknowledged(&self) -> MutexGuard<'_, Vec<Acknowledgement>> {
        self.acknowledged.lock()
    }

    fn write_until_stopped(&self, mut client: Client) {
        while !self.is_stopped.load(Ordering::Relaxed) {
            let (id, sent) = (self.next_id.fetch_add(1, Ordering::Relaxed), Instant::now());
            if let Ok(primary) = client.insert_row(id) {
                let node = usize::from(primary.starts_with("n2/"));
                self.acknowledged().push(Acknowledgement { id, node, sent, at: Instant::now() });
            }
            thread::sleep(WRITE_INTERVAL.saturating_sub(sent.elapsed()));
        }
    }
}

/// Writes until it is dropped. It tries all addresses at once, so that one that does not respond delays nothing.
pub(super) struct Writer {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl Writer {
    pub(super) fn start(host: &Host, addresses: &[Ipv4Addr]) -> Result<Self, BenchError> {
        let shared = Arc::<Shared>::default();
        let spawn = |address: &Ipv4Addr| {
            let (shared, client) = (shared.clone(), Client::new(*address, TIMEOUTS));
            thread::spawn(move || shared.write_until_stopped(client))
        };
        // A new thread inherits the namespaces of the thread that spawns it.
        let threads = host.within(|| addresses.iter().map(spawn).collect())?;
        Ok(Self { shared, threads })
    }

    /// Waits for the acknowledgement of a row that was sent after `from`. Returns the index of the primary.
    pub(super) fn wait_for_write(&self, from: Instant) -> Result<usize, BenchError> {
        let mut primary = 0;
        until("an acknowledged write", || {
            let latest =
                self.shared.acknowledged().last().filter(|write| write.sent > from).map(|write| write.node);
            Ok(latest.map(|node| primary = node).ok_or_else(|| "no write succeeds".to_owned()))
        })?;
        Ok(primary)
    }

    /// The longest time between two acknowledgements that ended after `from`.
    pub(super) fn longest_outage(&self, from: Instant) -> Duration {
        let all = self.shared.acknowledged();
        all.windows(2)
            .filter(|pair| pair[1].at > from)
            .map(|pair| pair[1].at - pair[0].at)
            .max()
            .unwrap_or_default()
    }

    /// The ids of the acknowledged rows, oldest first.
    pub(super) fn acknowledged_rows(&self) -> Vec<u64> {
        self.shared.acknowledged().iter().map(|write| write.id).collect()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        // A panic of a thread has been printed already.
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

/// Reads the ids of all rows at `address`, from the client's host.
pub(super) fn read_rows(host: &Host, address: Ipv4Addr) -> Result<BTreeSet<u64>, BenchError> {
    let timeouts = Timeouts { response: Duration::from_secs(5), ..TIMEOUTS };
    host.within(|| Client::new(address, timeouts).read_rows())?
        .with_context(|| format!("read the rows at {address}"))
}
