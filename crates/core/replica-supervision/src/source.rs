//! Decides whether the copy of an outside primary has all its writes.
//!
//! A shutdown checkpoint at the end of the copy's log shows only that the primary was stopped once. It may have run and
//! stopped again while the copy could not connect. The checkpoint is therefore final only if no primary has been seen,
//! or could have gone unseen, since the copy last streamed. It must also have ended that stream: each shutdown writes its
//! own checkpoint, so one that the copy had while a primary ran belongs to an earlier shutdown.

use crate::progress::Progress;
use model::Moment;
use std::time::Duration;

/// The longest time between two observations that still counts as continuous. They are 2 s apart unless this node stalls.
const OBSERVATION_GAP_MAX: Duration = Duration::from_secs(10);

/// A stream ends as soon as the copy has confirmed the final checkpoint, and within this time.
const FINAL_STREAM_MAX: Duration = Duration::from_secs(3);

/// One observation of all outside servers by a copy that does not stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceSighting {
    /// A server is a primary, or does not tell its role.
    PossiblePrimary,
    /// No server is a primary, but a standby runs, or the copy's log does not end with a shutdown checkpoint.
    NoPrimary,
    /// All servers refuse connections, and the copy's log ends with a shutdown checkpoint.
    Stopped,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Observed {
    /// There may be writes that the copy lacks.
    #[default]
    Interrupted,
    /// As [`Self::Interrupted`], although the servers are stopped now.
    StoppedUnseen,
    /// Until this time, the copy has streamed or has seen no primary.
    Continuous(Moment),
    /// As [`Self::Continuous`], and the copy is complete.
    Stopped(Moment),
}

/// The knowledge about the writes of the outside primary.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SourceWatch {
    observed: Observed,
    /// A primary has run while the copy's log ended at this offset, so the final checkpoint ends after it.
    outdated_end: u64,
    /// The end of the copy's log while it streams.
    streamed: Progress,
}

impl SourceWatch {
    /// Records a sample of a copy whose log ends at `end`. A connection counts as a stream even if it delivers nothing.
    pub(crate) fn record_status(&mut self, now: Moment, is_streaming: bool, end: u64) {
        let is_new = self.streamed.counter().is_none();
        self.streamed.record_counter(now, is_streaming.then_some(end));
        if is_streaming {
            self.observed = Observed::Continuous(now);
            if is_new || self.streamed.stall_duration(now) >= FINAL_STREAM_MAX {
                self.outdated_end = self.outdated_end.max(end);
            }
        }
    }

    /// `replayed` is the end of the last record in the copy's log.
    pub(crate) fn record_sighting(&mut self, now: Moment, sighting: SourceSighting, replayed: u64) {
        let is_continuous = matches!(
            self.observed,
            Observed::Continuous(at) | Observed::Stopped(at) if now.since(at) <= OBSERVATION_GAP_MAX
        );
        self.observed = match sighting {
            SourceSighting::Stopped if is_continuous && replayed > self.outdated_end => {
                Observed::Stopped(now)
            }
            SourceSighting::Stopped => Observed::StoppedUnseen,
            SourceSighting::NoPrimary if is_continuous => Observed::Continuous(now),
            SourceSighting::NoPrimary | SourceSighting::PossiblePrimary => Observed::Interrupted,
        };
    }

    pub(crate) fn is_stopped(&self, now: Moment) -> bool {
        matches!(self.observed, Observed::Stopped(at) if now.since(at) <= OBSERVATION_GAP_MAX)
    }

    pub(crate) fn describe_problem(&self) -> Option<String> {
        let text = "the outside primary is not running, but may have run since this instance last streamed; start it, \
                    and shut it down cleanly once this instance streams";
        (self.observed == Observed::StoppedUnseen).then(|| text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use SourceSighting::{NoPrimary, PossiblePrimary, Stopped};

    #[test]
    fn shutdown_is_final_only_if_no_primary_can_have_run_since_the_stream() {
        for (sightings, is_final) in [
            (&[(2, Stopped)][..], true),
            (&[(2, NoPrimary), (10, NoPrimary), (18, Stopped), (26, Stopped)], true),
            (&[(2, NoPrimary)], false),
            (&[(2, PossiblePrimary), (4, Stopped), (6, Stopped)], false),
            (&[(2, Stopped), (4, PossiblePrimary), (6, NoPrimary), (8, Stopped)], false),
            (&[(2, Stopped), (13, Stopped), (15, Stopped)], false),
        ] {
            let (mut watch, mut now) = (SourceWatch::default(), Moment::default());
            watch.record_status(now, true, 100);
            for (second, sighting) in sightings {
                now = Moment(Duration::from_secs(*second));
                watch.record_sighting(now, *sighting, 200);
            }
            assert_eq!(watch.is_stopped(now), is_final, "{sightings:?}");
            assert!(!watch.is_stopped(now.plus(OBSERVATION_GAP_MAX * 2)));
        }
        let mut restarted = SourceWatch::default();
        restarted.record_sighting(Moment::default(), Stopped, 200);
        assert!(restarted.describe_problem().is_some_and(|text| text.contains("may have run")));
    }

    #[test]
    fn checkpoint_is_final_only_if_it_has_ended_the_last_stream() {
        for (samples, is_final) in [
            (&[(0, true, 100), (9, true, 100), (10, true, 200), (11, false, 200)][..], true),
            // The primary was restarted, or another one has admitted the copy and sent nothing.
            (&[(0, true, 100), (9, false, 200), (10, true, 200), (11, false, 200)], false),
            // The restart fell between two samples.
            (&[(0, true, 100), (6, true, 200), (10, true, 200), (11, false, 200)], false),
        ] {
            let (mut watch, at) = (SourceWatch::default(), |second| Moment(Duration::from_secs(second)));
            for (second, is_streaming, end) in samples {
                watch.record_status(at(*second), *is_streaming, *end);
            }
            watch.record_sighting(at(12), Stopped, 200);
            assert_eq!(watch.is_stopped(at(12)), is_final, "{samples:?}");
        }
    }
}
