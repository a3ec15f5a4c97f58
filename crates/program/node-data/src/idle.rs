//! Slows down periodic checks while the cluster is idle, because each wake-up costs far more than the check itself.
//!
//! The cluster is idle while it is quiescent (docs/design/keepalives.md) and all members are up. A change of the
//! database, of the leader or of a member's state ends that within two heartbeat intervals, usually immediately.

use crate::clock::next_tick;
use std::time::Duration;
use tokio::sync::watch;

/// The interval of periodic checks while the cluster is idle.
pub const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the cluster is idle, as one node sees it. Clones share the state.
#[derive(Debug, Clone, Default)]
pub struct Idle(watch::Sender<bool>);

impl Idle {
    /// Records whether the cluster is idle. If it is not, all slowed checks run immediately. Returns whether this is a change.
    pub fn set_idle(&self, is_idle: bool) -> bool {
        self.0.send_if_modified(|known| std::mem::replace(known, is_idle) != is_idle)
    }

    /// Whether the cluster is idle.
    pub fn is_idle(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits for the next tick of `interval`, or of [`IDLE_POLL_INTERVAL`] while the cluster is idle.
    pub async fn next_poll(&self, interval: Duration) {
        self.next_poll_or(interval, IDLE_POLL_INTERVAL.max(interval)).await;
    }

    /// Waits for the next tick of `interval`. If the cluster is idle, waits for that of `idle_interval`, or until it is no
    /// longer idle.
    pub async fn next_poll_or(&self, interval: Duration, idle_interval: Duration) {
        let mut changes = self.0.subscribe();
        let is_idle = *changes.borrow_and_update();
        if is_idle {
            tokio::select! { biased; () = next_tick(idle_interval) => {}, _ = changes.changed() => {} }
        } else {
            next_tick(interval).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::{Context, Waker};

    #[tokio::test]
    async fn slowed_check_runs_as_soon_as_cluster_is_not_idle() {
        let (year, mut context) = (Duration::from_secs(365 * 86_400), Context::from_waker(Waker::noop()));
        let idle = Idle::default();
        assert!(idle.set_idle(true) && !idle.set_idle(true));
        let mut poll = pin!(idle.next_poll_or(Duration::from_micros(1), year));
        assert!(poll.as_mut().poll(&mut context).is_pending());
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert!(poll.as_mut().poll(&mut context).is_pending());
        idle.set_idle(false);
        assert!(poll.as_mut().poll(&mut context).is_ready());
    }
}
