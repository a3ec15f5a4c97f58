//! Starts a program without blocking the calling thread.
//!
//! Starting a program reads its executable and enters its working directory. If either is on an unresponsive disk or
//! file server, this hangs indefinitely and cannot be interrupted by a timeout or a signal. The spawn therefore runs on
//! a separate thread, and the caller may stop waiting. A program that starts after that is killed immediately.
//!
//! A hung spawn keeps its thread, so a check repeated every few seconds would soon exhaust the thread pool. Once a
//! spawn has been abandoned, later starts with the same paths wait for it to return and use no thread meanwhile.

use crate::job::{ChildProcess, Job, SpawnError};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use tokio::sync::{oneshot, watch};

/// The paths of a job that may be on an unresponsive disk.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct SpawnPaths {
    program: PathBuf,
    working_dir: Option<PathBuf>,
    output_file: Option<PathBuf>,
}

/// The number of abandoned spawns that have not returned yet, for each set of paths.
static HUNG_SPAWNS: LazyLock<watch::Sender<BTreeMap<SpawnPaths, usize>>> =
    LazyLock::new(watch::Sender::default);

/// Starts the job. If the future is dropped, the program is killed as soon as it has started.
pub(crate) async fn start(job: Job) -> Result<ChildProcess, SpawnError> {
    let paths = SpawnPaths {
        program: job.program.clone(),
        working_dir: job.working_dir.clone(),
        output_file: job.output_file.clone(),
    };
    // This cannot fail, because the sender is never dropped.
    let _ = HUNG_SPAWNS.subscribe().wait_for(|hanging| !hanging.contains_key(&paths)).await;
    let attempt = SpawnGuard(Arc::new(SpawnState { paths, finished: false.into(), abandoned: false.into() }));
    let state = attempt.0.clone();
    let (sender, receiver) = oneshot::channel();
    let program = job.program.clone();
    tokio::task::spawn_blocking(move || {
        let started = job.spawn().map(|child| UnclaimedChild(Some(child)));
        state.mark_finished();
        drop(sender.send(started));
    });
    let shutdown_error =
        || SpawnError::Run { program, source: std::io::Error::other("the runtime is shutting down") };
    receiver.await.unwrap_or_else(|_| Err(shutdown_error())).map(UnclaimedChild::claim)
}

/// A program that the caller has not received yet. Dropping it kills the program.
///
/// A successful `send` does not show that the caller receives it: the future may be dropped before its next poll.
struct UnclaimedChild(Option<ChildProcess>);

impl UnclaimedChild {
    fn claim(mut self) -> ChildProcess {
        self.0.take().expect("only this method takes the child, and it consumes the value")
    }
}

impl Drop for UnclaimedChild {
    fn drop(&mut self) {
        if let Some(child) = &self.0 {
            child.kill_tree();
        }
    }
}

struct SpawnState {
    paths: SpawnPaths,
    finished: AtomicBool,
    abandoned: AtomicBool,
}

impl SpawnState {
    /// Records that the spawn has returned. Both flags are changed only under the lock of `HUNG_SPAWNS`.
    fn mark_finished(&self) {
        HUNG_SPAWNS.send_if_modified(|hanging| {
            self.finished.store(true, Ordering::Relaxed);
            let abandoned = self.abandoned.load(Ordering::Relaxed);
            if abandoned && let Some(count) = hanging.get_mut(&self.paths) {
                *count -= 1;
                if *count == 0 {
                    hanging.remove(&self.paths);
                }
            }
            abandoned
        });
    }
}

/// Marks the spawn as abandoned if it is dropped before the spawn has returned.
struct SpawnGuard(Arc<SpawnState>);

impl Drop for SpawnGuard {
    fn drop(&mut self) {
        HUNG_SPAWNS.send_if_modified(|hanging| {
            let abandoned = !self.0.finished.load(Ordering::Relaxed);
            self.0.abandoned.store(abandoned, Ordering::Relaxed);
            if abandoned {
                *hanging.entry(self.0.paths.clone()).or_default() += 1;
            }
            abandoned
        });
    }
}
