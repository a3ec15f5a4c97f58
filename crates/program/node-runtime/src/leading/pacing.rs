//! Limits the rate of large writes to what the cluster can apply.
//!
//! Every node applies a write on the thread that responds to heartbeats. A series of large writes without pauses would
//! keep that thread busy on all nodes at once, and the leader would lose its quorum.

use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// A write that has waited for a disk or an election must not delay a takeover any further.
const PAUSE_MAX: Duration = Duration::from_millis(400);

/// Runs one write at a time, in the order of arrival. Each is followed by a pause of the same duration, in which the
/// followers apply it.
#[derive(Default)]
pub(super) struct WritePacer {
    /// The end of the pause after the previous write. Locked during a write.
    resume_at: Mutex<Option<Instant>>,
}

impl WritePacer {
    pub(super) async fn run<T>(&self, write: impl Future<Output = T>) -> T {
        let mut resume_at = self.resume_at.lock().await;
        if let Some(time) = *resume_at {
            tokio::time::sleep_until(time).await;
        }
        let began = Instant::now();
        let result = write.await;
        *resume_at = Some(Instant::now() + began.elapsed().min(PAUSE_MAX));
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn write_begins_after_the_previous_one_and_its_pause() {
        let (pacer, duration) = (WritePacer::default(), Duration::from_millis(10));
        let write = || async {
            let began = Instant::now();
            tokio::time::sleep(duration).await;
            began..Instant::now()
        };
        let (first, second) = tokio::join!(biased; pacer.run(write()), pacer.run(write()));
        assert!(second.start >= first.end + duration, "{first:?}, {second:?}");
    }
}
