//! Validation of a disk, which may take longer than the call that starts it.
//!
//! LVM reads every disk of the machine, and a failing path delays commands by seconds. The next call therefore waits for
//! the same validation instead of starting another.

use resource_api::{Failure, Outcome};
use std::path::Path;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// A validation that is still running after this time has failed. It covers a path failover with the defaults of iSCSI.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// A result that no call has collected within this time from the start is outdated.
const RESULT_AGE_MAX: Duration = Duration::from_secs(60);

/// The validation whose result has not been returned yet, with its start time.
#[derive(Default)]
pub(super) struct Validation(Mutex<Option<(Instant, JoinHandle<Outcome>)>>);

impl Validation {
    /// Returns the result of the pending validation of `device`, or else of `validate`.
    pub(super) async fn run(
        &self,
        device: &Path,
        validate: impl FnOnce() -> Outcome + Send + 'static,
    ) -> Outcome {
        let mut pending = self.0.lock().await;
        pending.take_if(|(began, task)| task.is_finished() && began.elapsed() > RESULT_AGE_MAX);
        let (began, task) =
            pending.get_or_insert_with(|| (Instant::now(), scheduling::spawn_blocking(validate)));
        if !task.is_finished() && began.elapsed() > RESPONSE_TIMEOUT {
            return Outcome::failed(Failure::Generic, format!("{} is not responding", device.display()));
        }
        let result = task.await;
        *pending = None;
        result.unwrap_or_else(|error| super::failed("validate the disk", error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_validation_is_collected_by_a_later_call() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (validation, device) = (Validation::default(), Path::new("/dev/sdb"));
            let (respond, response) = std::sync::mpsc::channel();
            let first = validation.run(device, move || response.recv().unwrap());
            assert!(tokio::time::timeout(Duration::from_millis(1), first).await.is_err());

            validation.0.lock().await.as_mut().unwrap().0 -= RESPONSE_TIMEOUT;
            assert_eq!(validation.run(device, Outcome::running).await.text, "/dev/sdb is not responding");
            validation.0.lock().await.as_mut().unwrap().0 = Instant::now();
            respond.send(Outcome::done()).unwrap();
            assert_eq!(validation.run(device, Outcome::running).await, Outcome::done());
            assert_eq!(validation.run(device, Outcome::running).await, Outcome::running());
        });
    }
}
