//! Keeps the primary disconnected from a peer that accepts connections but completes no writes, as with a wrong MTU.
//!
//! DRBD drops such a connection after its timeout, but reconnects before the handler has run, so writes would stall
//! for ever. Each new attempt can stall them for that timeout again, so the pauses grow.

use std::time::Duration;
use tokio::time::Instant;

const PAUSE_MIN: Duration = Duration::from_secs(30);
/// A timeout that comes this long after the end of a pause counts as the first again.
const PAUSE_MAX: Duration = Duration::from_secs(480);

/// Requests that make no progress for this long count as a timeout. DRBD's own timeout of a blocked socket comes later,
/// and is reported like the loss of the peer.
const STALL_TIMEOUT: Duration = Duration::from_secs(9);

#[derive(Default)]
pub(super) struct LinkPause {
    /// The start and the length of the latest pause.
    latest: Option<(Instant, Duration)>,
    /// The time since which requests have been waiting, and the unchanged progress.
    stall: Option<(Instant, u64)>,
}

impl LinkPause {
    /// `at` is the time of DRBD's latest timeout, which may be known already.
    pub(super) fn note_timeout(&mut self, at: Instant) {
        self.latest = Some(match self.latest {
            Some((began, length)) if at < began + length => return,
            Some((began, length)) if at < began + length + PAUSE_MAX => (at, PAUSE_MAX.min(length * 2)),
            _ => (at, PAUSE_MIN),
        });
    }

    /// `progress` counts the transferred data, and is `None` unless requests are waiting for the peer.
    pub(super) fn note_progress(&mut self, progress: Option<u64>, now: Instant) {
        self.stall =
            progress.map(|count| self.stall.filter(|(_, known)| *known == count).unwrap_or((now, count)));
        if self.stall.is_some_and(|(since, _)| now - since >= STALL_TIMEOUT) {
            self.note_timeout(now);
        }
    }

    /// The length of the current pause; `None` if the primary may connect.
    pub(super) fn length_at(&self, now: Instant) -> Option<Duration> {
        self.latest.filter(|(began, length)| now < *began + *length).map(|(_, length)| length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_waiting_requests_without_progress_cause_a_pause() {
        let is_paused = |samples: [Option<u64>; 3]| {
            let (mut now, mut pause) = (Instant::now(), LinkPause::default());
            for progress in samples {
                now += Duration::from_secs(5);
                pause.note_progress(progress, now);
            }
            pause.length_at(now).is_some()
        };
        let cases = [[Some(4); 3], [None; 3], [Some(4), Some(8), Some(8)], [Some(4), None, Some(4)]];
        assert_eq!(cases.map(is_paused), [true, false, false, false]);
    }

    #[test]
    fn pauses_double_up_to_a_limit_and_start_again_after_a_quiet_period() {
        let (start, mut pause) = (Instant::now(), LinkPause::default());
        let lengths = [0, 0, 50, 130, 270, 530, 1_030, 2_000].map(|secs| {
            let now = start + Duration::from_secs(secs);
            pause.note_timeout(now);
            pause.length_at(now).unwrap().as_secs()
        });
        assert_eq!(lengths, [30, 30, 60, 120, 240, 480, 480, 30]);
        assert_eq!(pause.length_at(start + Duration::from_secs(2_030)), None);
    }
}
