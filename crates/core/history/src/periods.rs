//! Derives the consecutive periods in which a group was online, down or offline.

use crate::observation::{Fact, Observation};
use crate::phases::QuorumGap;
use crate::spans::{End, SLACK_MS, Span, build_spans};
use crate::{ms_before, to_ms};
use api::{IncidentCause, PeriodKind};
use model::{NodeName, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A group that was set online counts as down only if its start takes longer than this. It is the delay of the alarm
/// for a group that is down.
const FIRST_START_MAX: Duration = Duration::from_secs(12);

/// A time in which the state of a group did not change.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Period<'o> {
    pub(crate) kind: PeriodKind,
    pub(crate) start: Timestamp,
    /// `None` for the current period.
    pub(crate) end: Option<Timestamp>,
    /// The node that began to serve, or the one that stopped.
    pub(crate) node: Option<&'o NodeName>,
    /// The cause of an outage.
    pub(crate) outage: Option<End<'o>>,
    /// For an outage that a start has ended: when that start began, and its node.
    pub(crate) recovery: Option<(Timestamp, &'o NodeName)>,
    /// The first failure during an outage.
    pub(crate) failure: Option<Failure<'o>>,
}

/// A failure of a resource while its group was down.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Failure<'o> {
    pub(crate) node: &'o NodeName,
    pub(crate) detail: &'o str,
    /// When the failed attempt began; `None` if the outage did not depend on it, as with the failure of a replica.
    pub(crate) attempted: Option<Timestamp>,
}

impl Period<'_> {
    /// The part of the period that is between `since` and `until`, in milliseconds.
    pub(crate) fn overlap_ms(&self, since: Timestamp, until: Timestamp) -> u64 {
        to_ms(self.end.map_or(until, |end| end.min(until)).since(self.start.max(since)))
    }

    /// Whether this is an unplanned outage after which the group served on another node.
    pub(crate) fn is_failover(&self) -> bool {
        let is_unplanned = |outage: End<'_>| {
            matches!(
                outage.cause,
                IncidentCause::NodeLost | IncidentCause::LeaseExpired | IncidentCause::Failure
            )
        };
        self.outage.is_some_and(is_unplanned)
            && self.recovery.is_some_and(|(_, node)| Some(node) != self.node)
    }
}

/// A change at one point in time. At equal times, the order of the variants applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    SpanEnds(usize),
    Wanted(bool),
    SpanStarts(usize),
}

#[derive(Default)]
struct PeriodBuilder<'o> {
    periods: Vec<Period<'o>>,
    /// The indexes of the spans that have started and not ended, with their nodes.
    serving: BTreeMap<usize, &'o NodeName>,
    is_wanted: bool,
    last_node: Option<&'o NodeName>,
}

/// Builds the periods of one group, oldest first, from its observations, which must be sorted by time.
pub(crate) fn build_periods<'o>(
    observations: &'o [Arc<Observation>],
    gaps: &[QuorumGap],
    now: Timestamp,
) -> Vec<Period<'o>> {
    let spans = build_spans(observations);
    let mut edges = Vec::new();
    for (index, span) in spans.iter().enumerate() {
        edges.push((span.start, Edge::SpanStarts(index)));
        edges.extend(span.resolve_end(gaps).map(|end| (end.at, Edge::SpanEnds(index))));
    }
    edges.extend(observations.iter().filter_map(|observation| match observation.fact {
        Fact::Wanted { online } => Some((observation.at, Edge::Wanted(online))),
        _ => None,
    }));
    edges.sort_unstable();
    let mut builder = PeriodBuilder::default();
    for (at, edge) in edges {
        match edge {
            Edge::SpanStarts(index) => builder.start_span(index, &spans[index]),
            Edge::SpanEnds(index) => builder.end_span(index, &spans[index], gaps),
            Edge::Wanted(online) => builder.set_wanted(at, online),
        }
    }
    builder.drop_short_first_start(now);
    for period in &mut builder.periods {
        period.failure = find_first_failure(observations, period);
    }
    builder.periods
}

fn find_first_failure<'o>(observations: &'o [Arc<Observation>], period: &Period<'_>) -> Option<Failure<'o>> {
    let is_first_start = period.outage?.cause == IncidentCause::NotStarted;
    // A start can fail before the leader has recorded that the group was set online.
    let since = ms_before(period.start, if is_first_start { SLACK_MS } else { 0 });
    let later = observations.iter().skip(observations.partition_point(|observation| observation.at < since));
    let mut during = later.take_while(|observation| period.end.is_none_or(|end| observation.at < end));
    during.find_map(|observation| {
        let Fact::Failed { node, start_ms, detail } = &observation.fact else { return None };
        let attempted = start_ms.or(is_first_start.then_some(0)).map(|ms| ms_before(observation.at, ms));
        Some(Failure { node, detail, attempted })
    })
}

/// Whether the group should run according to its observations.
pub(crate) fn is_recorded_as_wanted(observations: &[Arc<Observation>]) -> bool {
    let desired_state = |observation: &Arc<Observation>| match observation.fact {
        Fact::Wanted { online } => Some(online),
        Fact::Serving { .. } => Some(true),
        Fact::Stopped { cause: crate::StopCause::Offline, .. } => Some(false),
        _ => None,
    };
    observations.iter().rev().find_map(desired_state).unwrap_or(false)
}

impl<'o> PeriodBuilder<'o> {
    fn begin_period(&mut self, kind: PeriodKind, start: Timestamp, node: Option<&'o NodeName>) {
        if let Some(current) = self.periods.last_mut() {
            current.end = Some(start);
        }
        self.periods.push(Period {
            kind,
            start,
            end: None,
            node,
            outage: None,
            recovery: None,
            failure: None,
        });
    }

    fn begin_outage(&mut self, end: End<'o>, node: Option<&'o NodeName>) {
        self.begin_period(PeriodKind::Down, end.at, node);
        if let Some(current) = self.periods.last_mut() {
            current.outage = Some(end);
        }
    }

    fn start_span(&mut self, index: usize, span: &Span<'o>) {
        let (node, was_serving) = (&span.instance.node, !self.serving.is_empty());
        let is_renumbered = self.serving.values().any(|other| *other == node);
        self.serving.insert(index, node);
        self.is_wanted = true;
        if is_renumbered || (was_serving && !span.exclusive) {
            return;
        }
        self.drop_short_first_start(span.start);
        let outage = self.periods.last_mut().filter(|current| current.outage.is_some());
        let follows_outage = outage.map(|outage| outage.recovery = Some((span.starting, node))).is_some();
        let has_moved = self.last_node.replace(node).is_some_and(|last| last != node);
        let kind = match () {
            () if span.primary => PeriodKind::Promoted,
            () if was_serving && span.instance.is_arbitrated() => PeriodKind::TwoOwners,
            () if has_moved && (follows_outage || was_serving) => PeriodKind::Moved,
            () => PeriodKind::Online,
        };
        self.begin_period(kind, span.start, Some(node));
    }

    fn end_span(&mut self, index: usize, span: &Span<'o>, gaps: &[QuorumGap]) {
        self.serving.remove(&index);
        let Some(end) = span.resolve_end(gaps) else { return };
        self.is_wanted &= !end.is_offline;
        if self.serving.len() == 1 && self.periods.last().is_some_and(|it| it.kind == PeriodKind::TwoOwners) {
            self.last_node = self.serving.values().next().copied();
            self.begin_period(PeriodKind::Online, end.at, self.last_node);
        }
        if !self.serving.is_empty() {
            return;
        }
        self.last_node = Some(&span.instance.node);
        match self.is_wanted {
            true => self.begin_outage(end, self.last_node),
            false => self.begin_period(PeriodKind::Offline, end.at, self.last_node),
        }
    }

    fn set_wanted(&mut self, at: Timestamp, online: bool) {
        if std::mem::replace(&mut self.is_wanted, online) == online || !self.serving.is_empty() {
            return;
        }
        if online {
            return self.begin_outage(End::new(at, IncidentCause::NotStarted, ""), None);
        }
        if !self.drop_short_first_start(at) {
            self.begin_period(PeriodKind::Offline, at, None);
        }
    }

    /// Removes the current period if it is the ordinary start of a group that was set online. Returns whether it did.
    fn drop_short_first_start(&mut self, now: Timestamp) -> bool {
        let is_short = |current: &mut Period<'_>| {
            current.outage.is_some_and(|outage| outage.cause == IncidentCause::NotStarted)
                && now.since(current.start) <= FIRST_START_MAX
        };
        let is_dropped = self.periods.pop_if(is_short).is_some();
        if let Some(current) = self.periods.last_mut() {
            current.end = None;
        }
        is_dropped
    }
}
