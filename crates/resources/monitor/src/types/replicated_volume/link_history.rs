//! Decides when a replica attempts to connect, and when those attempts count as failed.

use super::observation::Observation;
use crate::types::drbd::status::Status;
use std::time::Duration;
use tokio::time::Instant;

/// The time between two attempts to connect after DRBD has refused a connection.
const CONNECT_RETRY_DELAY: Duration = Duration::from_secs(4);
/// A replica reports a connection that does not succeed within this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// An attempt to connect is abandoned after this time. DRBD's receiver can hang with its port open, and has no timeout for that.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
/// One refusal is normal if the nodes learn of a new secret at different times.
const REFUSALS_MAX: u32 = 1;

/// The attempts to connect since the last connection.
#[derive(Default)]
pub(super) struct LinkHistory {
    waiting_since: Option<Instant>,
    attempted_at: Option<Instant>,
    refusals: u32,
}

impl LinkHistory {
    pub(super) fn observe(&mut self, found: &Observation) {
        // DRBD is also connected during a handshake that it then refuses.
        if found.peer().is_some_and(|peer| peer.is_connected && peer.is_replicating()) {
            *self = Self::default();
        } else if found.endpoints.is_some() {
            self.waiting_since.get_or_insert_with(Instant::now);
        }
    }

    /// Whether DRBD has tried for too long to connect, so that it should start again.
    pub(super) fn has_attempt_timed_out(&self, status: &Status) -> bool {
        let began = self.attempted_at.or(self.waiting_since);
        let is_trying = !status.is_standalone() && !status.is_connected();
        is_trying && began.is_some_and(|began| began.elapsed() >= ATTEMPT_TIMEOUT)
    }

    /// Returns whether an attempt is due.
    pub(super) fn begin_attempt(&mut self, found: &Observation) -> bool {
        let was_refused = found.endpoints.is_some();
        let is_due = !was_refused || self.attempted_at.is_none_or(|at| at.elapsed() >= CONNECT_RETRY_DELAY);
        if is_due {
            self.attempted_at = Some(Instant::now());
            self.refusals += u32::from(was_refused);
        }
        is_due
    }

    /// Whether DRBD has refused the connection more often than is normal.
    pub(super) fn is_refused(&self) -> bool {
        self.refusals > REFUSALS_MAX
    }

    /// Whether the connection should have succeeded by now.
    pub(super) fn is_overdue(&self) -> bool {
        self.waiting_since.is_some_and(|since| since.elapsed() >= CONNECT_TIMEOUT)
    }
}
