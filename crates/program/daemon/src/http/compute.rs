//! Runs the computations of requests beside the thread that carries heartbeats, a few at a time.
//!
//! The planner takes its thread from the same small pool, so that a hundred open pages must not fill it.

use api::Problem;
use node_runtime::problems::internal;
use tokio::sync::Semaphore;

/// For work of milliseconds, such as a page.
pub(crate) async fn brief<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    static TURNS: Semaphore = Semaphore::const_new(2);
    in_turn(&TURNS, work).await
}

/// For work that makes a plan for each group or resource, and may take seconds.
pub(crate) async fn lengthy<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    static TURNS: Semaphore = Semaphore::const_new(1);
    in_turn(&TURNS, work).await
}

async fn in_turn<T: Send + 'static>(
    turns: &'static Semaphore,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let turn = turns.acquire().await;
    let done = scheduling::run_ordinary(move || {
        // Held by the work, which goes on if its client leaves.
        let _turn = turn;
        work()
    });
    done.await.map_err(|error| internal("a computation", &error))
}
