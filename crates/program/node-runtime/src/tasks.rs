//! Supervises the daemon's background tasks.

use crate::node::Node;
use scheduling::BoxedTask;
use std::sync::Arc;
use std::time::Duration;

/// The delay before a failed task is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Spawns a task, and restarts it whenever it panics or returns. Either is a bug, and is logged as event 1000. The
/// other tasks keep running, because exiting the daemon would also stop everything that still works.
pub fn keep_running<F>(node: &Arc<Node>, name: &'static str, task: impl Fn(Arc<Node>) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    supervise(node.clone(), name, Box::new(move |node| Box::pin(task(node))));
}

fn supervise(node: Arc<Node>, name: &'static str, task: Box<dyn Fn(Arc<Node>) -> BoxedTask<()> + Send>) {
    scheduling::spawn(async move {
        loop {
            let result = scheduling::spawn(task(node.clone())).await;
            let problem = match result {
                Ok(()) => "the task exited".to_owned(),
                Err(error) if error.is_cancelled() => return,
                Err(error) => panic_message(error),
            };
            node.log.raise(events::UnexpectedError { part: name.to_owned(), problem });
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
