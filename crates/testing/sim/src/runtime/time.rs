//! Instants and timers on the executor's virtual clock.

use super::executor::{Executor, TimerKey};
use futures::FutureExt;
use openraft::async_runtime::Instant;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

/// The instant at which a simulation starts. Like a real monotonic clock, this one can represent earlier instants.
const START: SimInstant = SimInstant(Duration::from_hours(24 * 365));

/// An instant of the virtual clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimInstant(Duration);

impl SimInstant {
    /// Returns the time from the start of the simulation to this instant.
    pub fn elapsed_since_start(self) -> Duration {
        self - START
    }
}

impl Instant for SimInstant {
    fn now() -> Self {
        START + Executor::current().now.get()
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Self)
    }
}

impl Add<Duration> for SimInstant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

impl AddAssign<Duration> for SimInstant {
    fn add_assign(&mut self, duration: Duration) {
        self.0 += duration;
    }
}

impl Sub<Duration> for SimInstant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0 - duration)
    }
}

impl SubAssign<Duration> for SimInstant {
    fn sub_assign(&mut self, duration: Duration) {
        self.0 -= duration;
    }
}

impl Sub for SimInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// A future that completes at a deadline.
pub struct Sleep(TimerKey);

impl Sleep {
    pub(super) fn until(deadline: SimInstant) -> Self {
        Self((deadline.elapsed_since_start(), Executor::current().next_id()))
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let (executor, (deadline, _)) = (Executor::current(), self.0);
        if executor.now.get() >= deadline {
            return Poll::Ready(());
        }
        executor.timers.borrow_mut().insert(self.0, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(executor) = Executor::try_current() {
            executor.timers.borrow_mut().remove(&self.0);
        }
    }
}

/// The error of a [`Timeout`] whose deadline has passed.
#[derive(Debug, thiserror::Error)]
#[error("the deadline has passed")]
pub struct Elapsed;

/// A future that fails unless the inner future completes by a deadline.
pub struct Timeout<F> {
    pub(super) future: Pin<Box<F>>,
    pub(super) deadline: Sleep,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.future.poll_unpin(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => self.deadline.poll_unpin(context).map(|()| Err(Elapsed)),
        }
    }
}
