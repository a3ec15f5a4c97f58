//! Hidden outages: the client saw an outage that `steadfast history` lacks.

use std::ops::Range;
use std::time::Duration;

use super::Violation;
use crate::client::{Acknowledgement, WRITE_INTERVAL};
use crate::topology::HostId;

/// The difference that is tolerated between the times of the client and of the history.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(1);

/// The outages of the service according to the history of one node.
#[derive(Debug)]
pub(crate) struct Record<'a> {
    /// The incidents of the groups that the service needs.
    pub(crate) incidents: &'a [Range<Duration>],
    /// The periods in which the service was stalled and no health check had to detect that.
    pub(crate) undetectable: &'a [Range<Duration>],
    /// How much of an outage may be missing: the interval of the health checks, the time for which a replica or a disk
    /// path may block writes, and the time from the start of the service to its first response.
    pub(crate) tolerance: Duration,
}

/// Checks the gaps between `writes`, which are in the order of their acknowledgement. A restart or move needs an
/// incident, however short it was.
pub(crate) fn check(node: HostId, writes: &[Acknowledgement], record: &Record<'_>) -> Result<(), Violation> {
    for (previous, next) in writes.iter().zip(writes.iter().skip(1)) {
        let gap = previous.at..next.at;
        let length = gap.end.saturating_sub(gap.start);
        let hidden = |what: String| {
            let (second, from, to) = (gap.start.as_secs(), &previous.instance, &next.instance);
            let outage =
                format!("the outage of {length:.1?} in second {second} of the run (from {from} to {to})");
            Err(Violation::HiddenOutage(format!("the history on {node} lacks {what}{outage}")))
        };
        // A Redis primary also changes its instance ID when its first replica connects, but no write fails then.
        let is_restart = previous.instance.node != next.instance.node
            || (previous.instance != next.instance && length > WRITE_INTERVAL * 2);
        let overlaps = |incident: &Range<Duration>| {
            incident.start <= gap.end + CLOCK_TOLERANCE && gap.start <= incident.end + CLOCK_TOLERANCE
        };
        if is_restart && !record.incidents.iter().any(overlaps) {
            return hidden(String::new());
        }
        if length > record.tolerance {
            let missing = uncovered(&gap, record.incidents.iter().chain(record.undetectable));
            if missing > record.tolerance {
                return hidden(format!("{missing:.1?} of "));
            }
        }
    }
    Ok(())
}

/// The time in `gap` that is in none of `periods`.
fn uncovered<'a>(gap: &Range<Duration>, periods: impl Iterator<Item = &'a Range<Duration>>) -> Duration {
    let mut periods: Vec<_> = periods.collect();
    periods.sort_by_key(|period| period.start);
    let (mut position, mut total) = (gap.start, Duration::ZERO);
    for period in periods {
        total += period.start.min(gap.end).saturating_sub(position);
        position = position.max(period.end);
    }
    total + gap.end.saturating_sub(position)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Instance;

    /// `n1/a` acknowledges a write at second 100, and `next` the following one. All times are seconds.
    fn passes(next: (&str, u64), incidents: &[(u64, u64)], undetectable: &[(u64, u64)]) -> bool {
        let writes = [("n1/a", 100), next].map(|(instance, second)| {
            let at = Duration::from_secs(second);
            Acknowledgement { id: second, sent: at, at, instance: Instance::parse(instance).unwrap() }
        });
        let [incidents, undetectable] = [incidents, undetectable].map(|periods| {
            Vec::from_iter(
                periods.iter().map(|&(start, end)| Duration::from_secs(start)..Duration::from_secs(end)),
            )
        });
        let tolerance = Duration::from_secs(10);
        check(HostId(1), &writes, &Record { incidents: &incidents, undetectable: &undetectable, tolerance })
            .is_ok()
    }

    #[test]
    fn short_restart_or_move_needs_an_incident_at_that_time() {
        for instance in ["n1/b", "n2/b"] {
            assert!(passes((instance, 101), &[(100, 101)], &[]));
            assert!(!passes((instance, 101), &[(50, 60), (110, 120)], &[]));
            assert!(!passes((instance, 101), &[], &[(90, 110)]));
        }
        assert!(passes(("n1/a", 105), &[], &[]));
    }

    #[test]
    fn long_outage_must_be_covered_and_not_only_its_end() {
        assert!(!passes(("n1/a", 140), &[], &[]));
        assert!(!passes(("n1/b", 140), &[(139, 140)], &[]));
        assert!(!passes(("n1/b", 140), &[(100, 115), (100, 115), (100, 115), (200, 300)], &[]));
        assert!(passes(("n1/b", 140), &[(120, 139), (50, 60), (104, 125)], &[]));
    }

    #[test]
    fn undetectable_stall_is_not_a_hidden_outage() {
        assert!(passes(("n1/a", 140), &[], &[(100, 140)]));
        assert!(!passes(("n1/a", 140), &[], &[(100, 120)]));
    }
}
