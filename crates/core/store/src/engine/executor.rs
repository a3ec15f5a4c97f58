//! Runs the committer, and lets simulations inject disk latency.

use super::BoxFuture;

/// Runs the committer, the only task that blocks on disk writes.
///
/// In the daemon, the committer has a dedicated thread, so an fsync delays only the tasks that wait for it. In a
/// simulation, it is an ordinary task, and the simulation controls the disk latency.
pub trait DiskExecutor: Send + Sync + 'static {
    /// Starts `committer`, which runs until the engine is shut down. The future blocks while it is polled.
    fn run(&self, committer: BoxFuture<()>) -> std::io::Result<()>;

    /// Returns the artificial delay that the committer awaits before each transaction.
    fn latency(&self) -> BoxFuture<()>;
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
