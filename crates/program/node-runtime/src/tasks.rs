//! Supervises the daemon's background tasks.

use node_data::EventLog;
use scheduling::BoxedTask;
use std::time::Duration;

/// The delay before a failed task is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Starts background tasks, and keeps them running.
pub struct TaskDriver {
    log: EventLog,
}

impl TaskDriver {
    pub fn new(log: EventLog) -> Self {
        Self { log }
    }

    /// Spawns a task with `handle` as its only input, and restarts it whenever it panics or returns. Either is a bug,
    /// and is logged as event 1000. The other tasks keep running, because exiting the daemon would also stop everything
    /// that still works.
    pub fn keep_running<H, F>(&self, name: &'static str, handle: &H, task: impl Fn(H) -> F + Send + 'static)
    where
        H: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let handle = handle.clone();
        supervise(self.log.clone(), name, Box::new(move || Box::pin(task(handle.clone()))));
    }
}

/// Runs work that is slow or may block on a disk, below real-time priority.
pub(crate) async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match scheduling::run_at_normal_priority(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // Only the shutdown of the runtime cancels the task.
        Err(Err(_)) => std::future::pending().await,
    }
}

fn supervise(log: EventLog, name: &'static str, task: Box<dyn Fn() -> BoxedTask<()> + Send>) {
    scheduling::spawn(async move {
        loop {
            let result = scheduling::spawn(task()).await;
            let problem = match result {
                Ok(()) => "the task exited".to_owned(),
                Err(error) if error.is_cancelled() => return,
                Err(error) => panic_message(error),
            };
            log.raise(events::UnexpectedError { part: name.to_owned(), problem });
            tokio::time::sleep(RESTART_DELAY).await;
        }
    });
}

fn panic_message(error: tokio::task::JoinError) -> String {
    match error.try_into_panic() {
        Ok(panic) => panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
            .unwrap_or_else(|| "the task panicked".to_owned()),
        Err(error) => error.to_string(),
    }
}
