//! Defers elections after a stall of this machine, because a stall does not mean that the leader is lost.
//!
//! Several machines can stall at the same time (a hypervisor pauses them, their disk hangs, or another workload takes
//! all CPU time). Each then resumes with an expired election timer although the leader is healthy, and the first to
//! resume would depose it. A node that detects its own stall therefore *defers elections*: for two heartbeat intervals
//! it neither requests nor grants pre-votes, which gives a healthy leader time to reach it. Likewise, a leader that has
//! stalled does not treat the resulting lack of responses as quorum loss (`quorum.rs`).
//!
//! Stalls are detected with a tick that is due at least once per heartbeat interval. A tick that is more than one
//! interval late indicates a stall. Every query also counts as a tick, so a stall is detected even if a decision is
//! made between the resumption and the next periodic tick.
//!
//! Only pre-votes are deferred. openraft requests them before every election, except that of a sole voter and that of
//! the target of a leadership transfer. Those two elections proceed.
//!
//! Leases are not affected: they use real elapsed time, which includes stalls.

use super::settings::EngineSettings;
use super::types::Types;
use nonpoison::Mutex;
use openraft::Instant;
use openraft::alias::InstantOf;
use openraft::async_runtime::AsyncRuntime;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The number of heartbeat intervals for which elections are deferred. The leader resumes at the same time as this
/// node, so one of its next two heartbeats arrives within this time.
const ELECTION_DEFERRAL_HEARTBEATS: u32 = 2;

/// The number of heartbeat intervals for which ticks must have been punctual before a stall defers elections. A
/// candidate whose request was deferred retries after one election timeout (at most six intervals, in the fast
/// profile), which is before the next deferral can start. A node that is often late therefore still takes part in
/// elections, and one that is always late never defers them.
const PUNCTUAL_HEARTBEATS_MIN: u32 = 10;

/// Detects stalls of this node.
pub(crate) struct StallDetector<R: AsyncRuntime> {
    base: InstantOf<Types<R>>,
    heartbeat: Duration,
    ticks: Mutex<TickHistory>,
    /// Whether the engine's caller supplies the ticks, so that no timer is needed.
    has_external_ticks: AtomicBool,
}

impl<R: AsyncRuntime> StallDetector<R> {
    /// Starts the detection, which runs until the last reference is dropped.
    pub(crate) fn start(settings: &EngineSettings) -> Arc<Self> {
        let base = <InstantOf<Types<R>> as Instant>::now();
        let heartbeat = settings.heartbeat;
        let ticks = Mutex::new(TickHistory::new(heartbeat));
        let stalls = Arc::new(Self { base, heartbeat, ticks, has_external_ticks: AtomicBool::new(false) });
        let _ticker = R::spawn(run_ticker(Arc::downgrade(&stalls), heartbeat));
        stalls
    }

    /// Returns the time since this node resumed from its last stall, or `None` if it has never stalled.
    pub(crate) fn time_since_stall(&self) -> Option<Duration> {
        let now = self.base.elapsed();
        self.ticks.lock().record_tick(now)
    }

    /// Records a tick of a caller that will tick once per heartbeat interval from now on.
    pub(crate) fn record_external_tick(&self) {
        self.has_external_ticks.store(true, Ordering::Relaxed);
        self.time_since_stall();
    }

    /// Returns whether elections are currently deferred.
    pub(crate) fn defers_elections(&self) -> bool {
        self.time_since_stall().is_some_and(|ago| ago < self.heartbeat * ELECTION_DEFERRAL_HEARTBEATS)
    }
}

async fn run_ticker<R: AsyncRuntime>(stalls: Weak<StallDetector<R>>, every: Duration) {
    while let Some(stalls) =
        stalls.upgrade().filter(|stalls| !stalls.has_external_ticks.load(Ordering::Relaxed))
    {
        stalls.time_since_stall();
        drop(stalls);
        R::sleep(every).await;
    }
}

/// The timing of past ticks. All times are relative to the first tick.
#[derive(Debug)]
struct TickHistory {
    heartbeat: Duration,
    last: Duration,
    punctual_since: Duration,
    resumed_at: Option<Duration>,
}

impl TickHistory {
    fn new(heartbeat: Duration) -> Self {
        Self { heartbeat, last: Duration::ZERO, punctual_since: Duration::ZERO, resumed_at: None }
    }

    /// Records a tick at `now`, and returns the time since the node resumed from its last stall.
    fn record_tick(&mut self, now: Duration) -> Option<Duration> {
        // A tick is due at least once per heartbeat interval. This one is more than a further interval late.
        if now.saturating_sub(self.last) > self.heartbeat * 2 {
            if self.last.saturating_sub(self.punctual_since) >= self.heartbeat * PUNCTUAL_HEARTBEATS_MIN {
                self.resumed_at = Some(now);
            }
            self.punctual_since = now;
        }
        self.last = self.last.max(now);
        self.resumed_at.map(|woke| now.saturating_sub(woke))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEARTBEAT: Duration = Duration::from_millis(100);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Records a tick every 100 ms from `from` up to and including `until`.
    fn tick_punctually(from: u64, until: u64, ticks: &mut TickHistory) {
        for at in (from..=until).step_by(100) {
            ticks.record_tick(ms(at));
        }
    }

    #[test]
    fn stall_is_detected_by_first_query_and_remembered() {
        let mut ticks = TickHistory::new(HEARTBEAT);
        tick_punctually(0, 2_000, &mut ticks);
        assert_eq!(ticks.record_tick(ms(2_200)), None, "a delay of one heartbeat interval is not a stall");
        tick_punctually(2_300, 4_000, &mut ticks);
        assert_eq!(ticks.record_tick(ms(4_900)), Some(ms(0)));
        assert_eq!(ticks.record_tick(ms(4_950)), Some(ms(50)));
        assert_eq!(ticks.record_tick(ms(5_100)), Some(ms(200)));
    }

    #[test]
    fn frequently_late_node_does_not_defer_elections() {
        let mut ticks = TickHistory::new(HEARTBEAT);
        for at in (0..60_000).step_by(250) {
            assert_eq!(ticks.record_tick(ms(at)), None, "always late");
        }
        // Late once per second, and punctual in between.
        let mut woke = 0;
        let (mut ticks, mut at) = (TickHistory::new(HEARTBEAT), 0);
        while at < 60_000 {
            tick_punctually(at, at + 700, &mut ticks);
            at += 1_000;
            woke += u32::from(ticks.record_tick(ms(at)) == Some(Duration::ZERO));
        }
        assert_eq!(woke, 0, "often late");
        // Each occasional stall is detected.
        let (mut ticks, mut at) = (TickHistory::new(HEARTBEAT), 0);
        while at < 60_000 {
            tick_punctually(at, at + 1_500, &mut ticks);
            at += 2_400;
            woke += u32::from(ticks.record_tick(ms(at)) == Some(Duration::ZERO));
        }
        assert_eq!(woke, 25);
    }
}
