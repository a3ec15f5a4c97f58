//! Starts tasks through a trait object.
//!
//! Tokio's task machinery is compiled once for each type of future or closure. Boxing leaves one instance for each
//! result type, at the cost of one allocation per task.

use std::pin::Pin;
use tokio::task::JoinHandle;

/// A future whose type is erased.
pub type BoxedTask<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// As [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(Box::pin(task) as BoxedTask<T>)
}

/// As [`tokio::task::spawn_blocking`]. The work runs at the priority of the runtime's threads.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    tokio::task::spawn_blocking(Box::new(work) as Box<dyn FnOnce() -> T + Send>)
}
