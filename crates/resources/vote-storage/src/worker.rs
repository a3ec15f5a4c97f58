//! A dedicated thread for a location's file or disk I/O, which can hang indefinitely if the server is unreachable.

use std::sync::mpsc::{Sender, channel};
use tokio::sync::oneshot;

type Task = Box<dyn FnOnce() + Send>;

/// A thread that runs tasks sequentially. After this handle is dropped, the thread finishes its tasks and exits.
#[derive(Debug)]
pub(crate) struct FileWorker(Sender<Task>);

impl FileWorker {
    pub(crate) fn start() -> std::io::Result<Self> {
        let (sender, tasks) = channel::<Task>();
        let run = move || tasks.into_iter().for_each(|task| task());
        std::thread::Builder::new().name("vote-storage".to_owned()).spawn(run)?;
        Ok(Self(sender))
    }

    /// Queues a task and returns a receiver for its result. The task runs even if the receiver is dropped.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        task: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        // If the thread has exited, `sender` is dropped with the task, and the receiver gets an error.
        let _ = self.0.send(Box::new(move || drop(sender.send(task()))));
        receiver
    }
}
