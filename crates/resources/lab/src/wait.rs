//! Polls for a condition, as an alternative to fixed sleeps.

use std::thread;
use std::time::{Duration, Instant};

use crate::LabError;

/// Short compared with anything that a test waits for, but long enough to leave CPU time for the
/// programs under test.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The timeout for the kernel to kill, freeze or remove something. These operations take milliseconds;
/// the margin is for heavily loaded machines.
pub(crate) const KERNEL_TIMEOUT: Duration = Duration::from_secs(20);

/// Calls `poll` until it returns `Some` or `timeout` expires.
pub fn wait_for<T>(
    what: &str,
    timeout: Duration,
    mut poll: impl FnMut() -> Option<T>,
) -> Result<T, LabError> {
    let started = Instant::now();
    loop {
        if let Some(found) = poll() {
            return Ok(found);
        }
        if started.elapsed() > timeout {
            return Err(LabError::Timeout { what: what.to_owned(), after: timeout });
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Waits up to `timeout` for `condition` to become true. For tests, in which a timeout is a failure.
///
/// # Panics
/// If the timeout expires. The message includes `what`.
#[track_caller]
pub fn eventually(what: &str, timeout: Duration, mut condition: impl FnMut() -> bool) {
    if let Err(error) = wait_for(what, timeout, || condition().then_some(())) {
        panic!("{error}");
    }
}
