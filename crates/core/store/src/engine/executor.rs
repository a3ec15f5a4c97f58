//! Runs the committer and bulk work, and lets simulations inject disk latency.

use super::BoxFuture;
use model::stored::Command;

/// Runs the committer, the only task that blocks on disk writes.
///
/// In the daemon, the committer has a dedicated thread, so an fsync delays only the tasks that wait for it. In a
/// simulation, it is an ordinary task, and the simulation controls the disk latency.
pub trait DiskExecutor: Send + Sync + 'static {
    /// Starts `committer`, which runs until the engine is shut down. The future blocks while it is polled.
    fn run(&self, committer: BoxFuture<()>) -> std::io::Result<()>;

    /// Returns the artificial delay that the committer awaits before each transaction.
    fn latency(&self) -> BoxFuture<()>;

    /// Calls `work` once. It encodes, decodes or applies a large value, so other tasks should keep running meanwhile.
    fn run_bulk_work(&self, work: &mut dyn FnMut()) {
        work();
    }
}

/// A configuration text of this size takes several milliseconds to process.
const BULK_BYTES_MIN: usize = 32 << 10;

/// Runs `work`, through [`DiskExecutor::run_bulk_work`] if `bytes` is large.
pub(super) fn run_sized<T>(executor: &dyn DiskExecutor, bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes < BULK_BYTES_MIN {
        return work();
    }
    let (mut work, mut result) = (Some(work), None);
    executor.run_bulk_work(&mut || result = work.take().map(|work| work()));
    result.expect("the executor calls the work once")
}

/// The size of the configuration text that a command sets.
pub(super) fn configuration_bytes(command: &Command) -> usize {
    match command {
        Command::Configure { text, .. } => text.len(),
        Command::IfUnchanged { command, .. } => configuration_bytes(command),
        _ => 0,
    }
}

/// Runs each committer on a dedicated thread, without added latency.
#[derive(Debug, Clone, Copy, Default)]
pub struct DedicatedThread;

impl DiskExecutor for DedicatedThread {
    fn run(&self, committer: BoxFuture<()>) -> std::io::Result<()> {
        let thread = std::thread::Builder::new().name("committer".to_owned());
        thread.spawn(move || futures::executor::block_on(committer)).map(drop)
    }

    fn latency(&self) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }
}
