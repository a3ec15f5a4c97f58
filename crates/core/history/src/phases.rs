//! Divides an outage into consecutive phases, whose durations add up to that of the outage.

use crate::periods::Period;
use crate::spans::End;
use crate::{ms_after, to_ms};
use api::{IncidentCause, IncidentPhase, PhaseKind};
use model::Timestamp;

/// The time beyond the takeover wait that still counts as lease wait. It covers an election and the assignment.
const TAKEOVER_SLACK_MS: u64 = 1_000;

/// A time without quorum: its earliest possible start, and its end.
pub(crate) type QuorumGap = (Timestamp, Timestamp);

struct PhaseBuilder {
    phases: Vec<IncidentPhase>,
    /// The end of the phases so far.
    reached: Timestamp,
    /// The end of the outage.
    end: Timestamp,
    /// When the first attempt that failed began.
    failed_attempt: Option<Timestamp>,
}

impl PhaseBuilder {
    fn extend_to(&mut self, phase: PhaseKind, until: Timestamp) {
        let until = until.min(self.end).max(self.reached);
        let duration_ms = to_ms(until.since(std::mem::replace(&mut self.reached, until)));
        match self.phases.last_mut() {
            Some(last) if last.phase == phase => last.duration_ms += duration_ms,
            _ if duration_ms > 0 => self.phases.push(IncidentPhase { phase, duration_ms }),
            _ => {}
        }
    }

    /// Adds a time in which the cluster had quorum, and the group was not starting yet.
    fn wait_until(&mut self, outage: &End<'_>, until: Timestamp) {
        self.wait_for_first_attempt(outage, self.failed_attempt.map_or(until, |attempt| attempt.min(until)));
        self.extend_to(PhaseKind::Recovery, until);
    }

    fn wait_for_first_attempt(&mut self, outage: &End<'_>, until: Timestamp) {
        let phase = match (outage.cause, outage.loss.map(|(_, loss)| loss.wait_ms)) {
            (_, Some(Some(wait_ms)))
                if until > ms_after(self.reached, wait_ms.saturating_add(TAKEOVER_SLACK_MS)) =>
            {
                self.extend_to(PhaseKind::LeaseWait, ms_after(self.reached, wait_ms));
                PhaseKind::Placement
            }
            (_, Some(None)) => PhaseKind::Fencing,
            (IncidentCause::NodeLost | IncidentCause::LeaseExpired, _) => PhaseKind::LeaseWait,
            (IncidentCause::Failure, _) => PhaseKind::Recovery,
            (IncidentCause::Stopped | IncidentCause::Shutdown, _) => PhaseKind::Stop,
            _ => PhaseKind::Placement,
        };
        self.extend_to(phase, until);
    }
}

/// The phases of an outage. `gaps` must be sorted by time.
pub(crate) fn build_phases(
    period: &Period<'_>,
    outage: &End<'_>,
    gaps: &[QuorumGap],
    now: Timestamp,
) -> Vec<IncidentPhase> {
    let end = period.end.unwrap_or(now);
    let starting = period.recovery.map_or(end, |(starting, _)| starting);
    let failed_attempt = period.failure.and_then(|failure| failure.attempted);
    let mut builder = PhaseBuilder { phases: Vec::new(), reached: period.start, end, failed_attempt };
    if let Some((detected, _)) = outage.loss {
        builder.extend_to(PhaseKind::Detection, detected.min(starting));
    }
    // An ordinary group needs quorum to start, so a gap belongs to the outages during which it ends. The leader notices the
    // end at its next check, which may be just after the start.
    let latest_end = ms_after(end, crate::spans::SLACK_MS);
    let gaps = if outage.needs_quorum { gaps } else { &[] };
    for (lost, restored) in gaps.iter().filter(|(_, restored)| (period.start..=latest_end).contains(restored))
    {
        builder.wait_until(outage, starting.min(*lost));
        builder.extend_to(PhaseKind::NoQuorum, starting.min(*restored));
    }
    builder.wait_until(outage, starting);
    builder.extend_to(PhaseKind::Start, end);
    builder.phases
}
