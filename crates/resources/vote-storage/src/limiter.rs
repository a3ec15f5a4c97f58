//! Limits concurrent accesses to one location: one is in progress, and one more can be queued.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The permit for one access. It moves to the thread that performs the access, and is released on completion.
pub(crate) type AccessPermit = OwnedSemaphorePermit;

#[derive(Debug)]
pub(crate) struct AccessLimiter {
    access: Arc<Semaphore>,
    waiting: Semaphore,
}

impl AccessLimiter {
    /// Creates the limiter for a location.
    pub(crate) fn one_at_a_time() -> Self {
        Self { access: Arc::new(Semaphore::new(1)), waiting: Semaphore::new(1) }
    }

    /// Creates the limiter for a scratch record that uses the same worker thread as `self`.
    pub(crate) fn shared_with_scratch(&self) -> Self {
        Self { access: self.access.clone(), waiting: Semaphore::new(2) }
    }

    /// Creates the limiter for a scratch record that receives two concurrent updates.
    pub(crate) fn two_at_a_time() -> Self {
        Self { access: Arc::new(Semaphore::new(2)), waiting: Semaphore::new(0) }
    }

    /// Waits for the access in progress to complete. Returns `None` immediately if the queue is full.
    pub(crate) async fn acquire(&self) -> Option<AccessPermit> {
        if let Ok(permit) = self.access.clone().try_acquire_owned() {
            return Some(permit);
        }
        let _waits = self.waiting.try_acquire().ok()?;
        self.access.clone().acquire_owned().await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn third_access_is_rejected_until_first_completes_or_second_is_cancelled() {
        let limiter = AccessLimiter::one_at_a_time();
        let first = limiter.acquire().await.unwrap();
        {
            let mut second = std::pin::pin!(limiter.acquire());
            assert!(poll_once(second.as_mut()).await.is_none(), "the second access is queued");
            assert!(limiter.acquire().await.is_none());
            drop(first);
            assert!(second.await.is_some());
        }
        let _first = limiter.acquire().await.unwrap();
        {
            let mut cancelled = std::pin::pin!(limiter.acquire());
            assert!(poll_once(cancelled.as_mut()).await.is_none());
        }
        let mut second = std::pin::pin!(limiter.acquire());
        assert!(poll_once(second.as_mut()).await.is_none(), "the cancelled access has freed its queue slot");
    }

    /// Polls a future once.
    async fn poll_once<F: Future + Unpin>(mut future: F) -> Option<F::Output> {
        std::future::poll_fn(|context| {
            std::task::Poll::Ready(match std::pin::Pin::new(&mut future).poll(context) {
                std::task::Poll::Ready(output) => Some(output),
                std::task::Poll::Pending => None,
            })
        })
        .await
    }
}
