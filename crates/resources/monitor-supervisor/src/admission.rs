//! Limits how many probes, validations and starts begin at once.
//!
//! A monitor starts processes at real-time priority. Hundreds of calls at once would keep it from responding, and the
//! daemon from renewing its lease. Each verb has its own queue, so that a takeover does not wait for the probes of new
//! groups. Stops and role changes never wait.

use resource_api::Verb;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::Semaphore;

const QUEUED_VERBS: [Verb; 3] = [Verb::Probe, Verb::Validate, Verb::Online];

/// The limit for each verb.
const CONCURRENT_CALLS_MAX: usize = 16;

/// A call no longer counts after this time, so that calls which wait or hang do not block the queue.
const COUNTED_TIME: Duration = Duration::from_secs(1);

pub(super) struct Admission([(Verb, Semaphore); QUEUED_VERBS.len()]);

impl Admission {
    pub(super) fn new() -> Self {
        Self(QUEUED_VERBS.map(|verb| (verb, Semaphore::new(CONCURRENT_CALLS_MAX))))
    }

    /// Runs a call when its turn comes.
    pub(super) async fn run<T>(&self, verb: Verb, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        if let Some((_, permits)) = self.0.iter().find(|(queued, _)| *queued == verb) {
            let _permit = permits.acquire().await;
            if let Ok(result) = tokio::time::timeout(COUNTED_TIME, &mut call).await {
                return result;
            }
        }
        call.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn hung_starts_delay_only_other_starts_and_only_for_a_while() {
        let admission = Admission::new();
        let hang = |_| admission.run(Verb::Online, std::future::pending::<()>());
        let mut hung = pin!(futures::future::join_all((0..CONCURRENT_CALLS_MAX).map(hang)));
        assert_eq!(hung.as_mut().now_or_never(), None);
        let is_admitted = |verb| admission.run(verb, async {}).now_or_never().is_some();
        assert_eq!([Verb::Online, Verb::Probe, Verb::Offline].map(is_admitted), [false, true, true]);
        tokio::select! {
            _ = hung => panic!("the hung calls were ended"),
            () = admission.run(Verb::Online, async {}) => {}
        }
    }
}
