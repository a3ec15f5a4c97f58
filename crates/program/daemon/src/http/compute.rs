//! Runs CPU-bound request work off the heartbeat thread, with limited concurrency.
//!
//! The planner uses the same small thread pool, so a hundred open console pages must not exhaust it.

use api::Problem;
use node_runtime::problems::internal;
use tokio::sync::Semaphore;

/// Runs work that takes milliseconds, such as rendering a page.
pub(crate) async fn run_short<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    static PERMITS: Semaphore = Semaphore::const_new(2);
    run_with_permit(&PERMITS, work).await
}

/// Runs work that may take seconds, such as computing a plan for each group or resource.
pub(crate) async fn run_long<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    static PERMITS: Semaphore = Semaphore::const_new(1);
    run_with_permit(&PERMITS, work).await
}

async fn run_with_permit<T: Send + 'static>(
    permits: &'static Semaphore,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let permit = permits.acquire().await;
    let done = scheduling::run_at_normal_priority(move || {
        // The closure holds the permit, because the work continues if the client disconnects.
        let _permit = permit;
        work()
    });
    done.await.map_err(|error| internal("a background computation failed", &error))
}
