//! Derives the spans in which instances served, and reconciles conflicting observations about their ends.

use crate::observation::{Fact, Instance, Loss, Observation, StopCause};
use crate::phases::QuorumGap;
use crate::{ms_after, ms_before};
use api::IncidentCause;
use model::Timestamp;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The allowance for clock differences and scheduling delays when the times of two nodes are compared.
pub(crate) const SLACK_MS: u64 = 500;

/// The clock difference between the two nodes of a live migration that is not mistaken for an outage.
const HAND_OVER_SKEW_MS: u64 = 2_000;

/// An uninterrupted time in which one instance served.
#[derive(Debug)]
pub(crate) struct Span<'o> {
    pub(crate) instance: &'o Instance,
    /// The index of the observation that opened the span.
    pub(crate) opened_by: usize,
    /// When the start or promotion began.
    pub(crate) starting: Timestamp,
    pub(crate) start: Timestamp,
    pub(crate) primary: bool,
    pub(crate) exclusive: bool,
    /// The end according to the owner.
    pub(crate) stopped: Option<(Timestamp, StopCause, &'o str)>,
    /// The end according to another node, unless the owner has refuted it.
    pub(crate) lost: Option<(Timestamp, &'o Loss)>,
    /// An observer with quorum is among those that report the loss.
    is_loss_confirmed: bool,
    /// When a successor that excludes this instance began to start.
    pub(crate) superseded: Option<Timestamp>,
}

/// The end of a span, from all evidence.
#[derive(Debug, Clone, Copy)]
pub(crate) struct End<'o> {
    pub(crate) at: Timestamp,
    pub(crate) cause: IncidentCause,
    pub(crate) detail: &'o str,
    /// When the loss of the node was detected, with the details.
    pub(crate) loss: Option<(Timestamp, &'o Loss)>,
    /// Only a node without quorum reports the end, so the instance may still be serving.
    pub(crate) is_unconfirmed: bool,
    /// The group was meant to stop.
    pub(crate) is_offline: bool,
    /// A loss of quorum delays the recovery.
    pub(crate) needs_quorum: bool,
}

/// Builds the spans of one group from its observations, which must be sorted by time.
pub(crate) fn build_spans(observations: &[Arc<Observation>]) -> Vec<Span<'_>> {
    let mut spans: Vec<Span<'_>> = Vec::new();
    let mut latest: BTreeMap<&Instance, usize> = BTreeMap::new();
    for (index, observation) in observations.iter().enumerate() {
        let at = observation.at;
        let span = observation.fact.instance().and_then(|instance| spans.get_mut(*latest.get(instance)?));
        match (&observation.fact, span) {
            (Fact::Serving { .. }, Some(span)) if span.stopped.is_none() => {
                (span.lost, span.is_loss_confirmed, span.superseded) = (None, false, None);
            }
            (Fact::Serving { instance, start_ms, primary, exclusive }, _) => {
                let starting = ms_before(at, *start_ms);
                supersede_spans(&mut spans, latest.values().copied(), (instance, *exclusive), starting);
                latest.insert(instance, spans.len());
                spans.push(Span {
                    instance,
                    opened_by: index,
                    starting,
                    start: at,
                    primary: *primary,
                    exclusive: *exclusive,
                    stopped: None,
                    lost: None,
                    is_loss_confirmed: false,
                    superseded: None,
                });
            }
            (Fact::Stopped { cause, detail, .. }, Some(span)) => {
                span.stopped.get_or_insert((at, *cause, detail));
            }
            (Fact::Lost(loss), Some(span)) => span.add_loss(at, loss),
            _ => {}
        }
    }
    spans
}

/// Records the start of an instance in the earlier spans that it ends. `latest` has the last span of each instance.
fn supersede_spans(
    spans: &mut [Span<'_>],
    latest: impl Iterator<Item = usize>,
    (next, is_exclusive): (&Instance, bool),
    starting: Timestamp,
) {
    if let Some(previous) = spans.last_mut().filter(|_| is_exclusive) {
        previous.superseded = Some(starting);
    }
    // After two owners, the one that has stayed need not have the last span. The arbitrated generation sorts first.
    for index in latest {
        let span = &mut spans[index];
        if !span.instance.is_arbitrated() && !next.is_arbitrated() {
            break;
        }
        if (is_exclusive && span.instance.is_arbitrated()) || span.instance.node == next.node {
            span.superseded.get_or_insert(starting);
        }
    }
}

impl Instance {
    /// Whether the group runs without quorum, so that it may serve while its node is silent or has a successor.
    pub(crate) fn is_arbitrated(&self) -> bool {
        self.generation == model::Generation::ARBITRATED
    }
}

impl Fact {
    /// The instance that the fact is about.
    pub(crate) fn instance(&self) -> Option<&Instance> {
        match self {
            Self::Serving { instance, .. } | Self::Stopped { instance, .. } => Some(instance),
            Self::Lost(loss) => Some(&loss.instance),
            Self::Failed { .. } | Self::Wanted { .. } | Self::QuorumRestored { .. } => None,
        }
    }
}

impl<'o> Span<'o> {
    fn add_loss(&mut self, at: Timestamp, loss: &'o Loss) {
        self.is_loss_confirmed |= loss.has_quorum;
        // Each observer proves that the owner was alive until `at`, so the latest one is the most accurate.
        if !loss.is_estimate || self.lost.is_none_or(|(_, known)| known.is_estimate) {
            self.lost = Some((at, loss));
        }
    }

    /// The end of the span, which is always after its start; `None` while the instance serves.
    pub(crate) fn resolve_end(&self, gaps: &[QuorumGap]) -> Option<End<'o>> {
        if self.was_migrated() {
            // The span overlaps that of the target, so that there is no outage between them.
            return Some(End::new(ms_after(self.superseded?, 1), IncidentCause::Stopped, ""));
        }
        let end = match (self.stopped, self.lost) {
            (Some((at, cause, detail)), _) => self.reconcile_stop(at, cause, detail, gaps),
            (None, Some((at, _))) => End {
                is_unconfirmed: !self.is_loss_confirmed && self.superseded.is_none(),
                ..self.end_by_loss(at)
            },
            (None, None) => End::new(self.superseded?, IncidentCause::Unknown, ""),
        };
        let has_overlapped = |superseded: &Timestamp| {
            self.instance.is_arbitrated()
                && self.stopped.is_some_and(|(_, cause, _)| cause != StopCause::Crash)
                && end.at > ms_after(*superseded, SLACK_MS)
        };
        let at = self
            .superseded
            .filter(|at| !has_overlapped(at))
            .map_or(end.at, |superseded| end.at.min(superseded));
        Some(End { at: at.max(ms_after(self.start, 1)), needs_quorum: !self.instance.is_arbitrated(), ..end })
    }

    /// Whether the instance was live-migrated to the next one. A successor that started much later is not the target.
    fn was_migrated(&self) -> bool {
        let Some((stopped, StopCause::Migrated, _)) = self.stopped else { return false };
        self.superseded.is_none_or(|at| at <= ms_after(stopped, HAND_OVER_SKEW_MS))
    }

    fn end_by_loss(&self, at: Timestamp) -> End<'o> {
        let loss = self.lost.map(|(lost_at, loss)| (ms_after(lost_at, loss.detection_ms), loss));
        End { loss, ..End::new(at, IncidentCause::NodeLost, "") }
    }

    /// Whether no majority continued without the owner, whose lease expired at `expired`. An observer can report a loss
    /// with quorum nevertheless: just before it notices its own isolation, or just after the partition has ended.
    fn was_cluster_without_quorum(&self, expired: Timestamp, loss: &Loss, gaps: &[QuorumGap]) -> bool {
        // By this time, every node has noticed the loss of quorum, and an ordinary election has finished.
        let settled = ms_after(expired, loss.lease_ms.saturating_add(SLACK_MS));
        gaps.iter().any(|(lost, restored)| {
            // A gap is the view of one node. A successor that started during it proves that others had quorum.
            (*lost..*restored).contains(&settled)
                && self.superseded.is_none_or(|superseded| ms_after(superseded, SLACK_MS) >= *restored)
        })
    }

    /// Combines the owner's account with that of the other nodes. Only a majority overrules the owner.
    fn reconcile_stop(
        &self,
        at: Timestamp,
        cause: StopCause,
        detail: &'o str,
        gaps: &[QuorumGap],
    ) -> End<'o> {
        let measured = self.lost.filter(|(_, loss)| !loss.is_estimate);
        let is_expiry = matches!(cause, StopCause::LeaseExpired | StopCause::LeaseExpiredWhileReachable);
        // If the owner served for longer than a lease after it fell silent, it was the observer that was cut off.
        let silent_from = measured
            .filter(|(lost_at, loss)| at <= ms_after(*lost_at, loss.lease_ms.saturating_add(SLACK_MS)))
            .filter(|(_, loss)| {
                let is_confirmed =
                    self.is_loss_confirmed && !(is_expiry && self.was_cluster_without_quorum(at, loss, gaps));
                is_confirmed || (is_expiry && self.instance.is_arbitrated())
            })
            .map(|(lost_at, _)| lost_at);
        match (cause, silent_from) {
            // All arbitrated instances of a node have the same generation, so the crash may be that of a later daemon.
            (StopCause::Crash, _)
                if self.instance.is_arbitrated() && self.superseded.is_some_and(|next| next < at) =>
            {
                self.end_by_loss(measured.map_or(at, |(lost_at, _)| lost_at))
            }
            (StopCause::Crash, _) => self.end_by_loss(measured.map_or(at, |(lost_at, _)| lost_at.max(at))),
            (StopCause::LeaseExpiredWhileReachable, Some(_)) => self.end_by_loss(at),
            (StopCause::LeaseExpired, Some(lost_at)) => self.end_by_loss(at.min(lost_at)),
            // An address fails when its node loses the network.
            (StopCause::Failure, Some(lost_at)) if lost_at <= at => {
                End { detail, ..self.end_by_loss(lost_at) }
            }
            (StopCause::Failure, _) => End::new(at, IncidentCause::Failure, detail),
            (StopCause::LeaseExpired | StopCause::LeaseExpiredWhileReachable, None) => {
                End::new(at, IncidentCause::LeaseExpired, detail)
            }
            (StopCause::Shutdown, _) => End::new(at, IncidentCause::Shutdown, detail),
            (StopCause::Ordered | StopCause::Migrated, _) => End::new(at, IncidentCause::Stopped, detail),
            (StopCause::Offline, _) => {
                End { is_offline: true, ..End::new(at, IncidentCause::Stopped, detail) }
            }
        }
    }
}

impl<'o> End<'o> {
    pub(crate) fn new(at: Timestamp, cause: IncidentCause, detail: &'o str) -> Self {
        Self { at, cause, detail, loss: None, is_unconfirmed: false, is_offline: false, needs_quorum: true }
    }
}
