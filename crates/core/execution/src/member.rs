//! The loop that drives each node's [`Runner`]: applies the database, requests the lease, and reports to the leader.
//!
//! The daemon and the simulation drive the same code. They supply the clock and deliver the messages.

use crate::{Clock, Report, ReportAck, Runner};
use model::stored::{ClusterState, LeaseRequest};
use model::{Moment, NodeId};
use std::time::Duration;

/// An unchanged report is repeated at this interval. It carries the applied revision, and a leader that has lost the
/// earlier reports responds with a request for a full one.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// How long the leader may take to acknowledge a report.
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay before a report that the leader did not acknowledge is retried.
pub const REPORT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// How long an order waits for its revision to be applied on the node. Less than [`crate::leader::ORDER_TIMEOUT`].
pub const ORDER_REVISION_TIMEOUT: Duration = Duration::from_secs(2);

/// Passes a new state of the database to the runner of node `me`.
///
/// Returns whether the node has received its first group. It must then request its lease immediately.
pub fn apply_database(runner: &mut Runner, clock: Clock, me: NodeId, state: &ClusterState) -> bool {
    if state.revision < runner.revision() {
        return false;
    }
    let state = &*runner.translate_database(state);
    let owned_nothing = runner.owns_nothing();
    runner.set_has_own_storage(state.shared_storage(me).is_none());
    runner.reset_cleared_backoffs(|group, resource| {
        let record = state.groups.get(group);
        record.is_some_and(|record| record.failures.iter().any(|failure| failure.resource == *resource))
    });
    runner.cancel_recoveries_unless(|group| {
        state.groups.get(group).and_then(|record| record.ownerships.get(&me)).is_some_and(|copy| copy.primary)
    });
    runner.load_records(state);
    runner.apply_revision(
        clock,
        state.revision,
        &state.spec,
        state.held_instances(me),
        state.handed_over_groups(me),
    );
    owned_nothing && !runner.owns_nothing()
}

/// Runs the runner's periodic work, and returns the lease request to send with this heartbeat.
///
/// A node without groups renews only after half of its `lease`: in a large cluster these requests are most of the
/// leader's work.
pub fn on_heartbeat(runner: &mut Runner, clock: Clock, lease: Duration) -> Option<LeaseRequest> {
    let can_wait = runner.owns_nothing() && runner.lease_remaining(clock) > lease / 2;
    let request = runner.on_heartbeat(clock);
    (!can_wait).then_some(request)
}

/// Whether a lease request may travel in a keepalive, given when the leader last acknowledged a report.
///
/// Reports use TCP. A node whose connections to the leader fail must request its lease over TCP too, so that the leader
/// detects the fault ([`crate::leader::reachability`]) and the node's groups move.
pub fn may_renew_by_keepalive(now: Moment, report_acknowledged: Option<Moment>) -> bool {
    report_acknowledged.is_some_and(|at| now.since(at) <= REPORT_INTERVAL + REPORT_INTERVAL / 4)
}

/// A report to send.
#[derive(Debug)]
pub struct OutgoingReport {
    /// Identifies the attempt in [`Reporter::record_response`].
    pub attempt: u64,
    /// The recipient.
    pub leader: NodeId,
    /// The changes since the last report that this leader acknowledged.
    pub report: Report,
}

/// Decides when a node reports to the leader, and how much. One report is in flight at a time.
#[derive(Debug, Default)]
pub struct Reporter {
    leader: Option<NodeId>,
    /// The number of the last report that the leader acknowledged; zero if it needs a full report.
    acknowledged: u64,
    /// The number of the report in flight.
    in_flight: Option<u64>,
    attempt: u64,
    /// When the report in flight times out. If none is in flight, when the next report is due even without a change.
    deadline: Moment,
}

impl Reporter {
    /// The report that is due, if any. `number` is [`Runner::report_number`], and `report_since` is [`Runner::report`].
    pub fn poll(
        &mut self,
        now: Moment,
        leader: Option<NodeId>,
        number: u64,
        report_since: impl FnOnce(u64) -> Option<Report>,
    ) -> Option<OutgoingReport> {
        if self.leader != leader {
            // A new leader starts nothing on this node until it has a report, so do not wait for the old leader.
            *self = Self { leader, attempt: self.attempt, ..Self::default() };
        }
        let leader = leader?;
        // The caller's `number` may be older than the report that was acknowledged.
        let has_changes = self.in_flight.is_none() && self.acknowledged != 0 && self.acknowledged < number;
        if now < self.deadline && !has_changes {
            return None;
        }
        if self.in_flight.take().is_some() {
            self.acknowledged = 0;
        }
        let report = report_since(self.acknowledged)?;
        self.attempt += 1;
        self.in_flight = Some(report.number);
        self.deadline = now.plus(REPORT_TIMEOUT);
        Some(OutgoingReport { attempt: self.attempt, leader, report })
    }

    /// Records the leader's response to an attempt; `None` if the request failed.
    pub fn record_response(&mut self, now: Moment, attempt: u64, response: Option<ReportAck>) {
        let Some(number) = self.in_flight.take_if(|_| attempt == self.attempt) else { return };
        (self.acknowledged, self.deadline) = match response {
            Some(ReportAck::Known) => (number, now.plus(REPORT_INTERVAL)),
            Some(ReportAck::SendAll) => (0, now),
            None => (0, now.plus(REPORT_RETRY_DELAY)),
        };
    }

    /// How long the caller may wait before the next [`Self::poll`], unless the runner or the leader changes.
    pub fn poll_delay(&self, now: Moment) -> Duration {
        if self.deadline > now { self.deadline.since(now) } else { REPORT_RETRY_DELAY }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::takeover_wait::settings_of;
    use membership::timers::Timers;
    use model::Incarnation;
    use model::desired::{Profile, StallPolicy};

    /// Polls at `ms` with the runner at `number`. Returns the attempt and the base of the report.
    fn poll(reporter: &mut Reporter, ms: u64, leader: u64, number: u64) -> Option<(u64, u64)> {
        let settings = settings_of(&Timers::for_profile(Profile::Default), StallPolicy::Strict, None);
        let runner = Runner::new(NodeId(9), Incarnation([1; 8]), settings, Moment::default());
        let report = |since| Some(Report { number, ..runner.report(since) });
        let sent = reporter.poll(Moment::from_ms(ms), Some(NodeId(leader)), number, report)?;
        Some((sent.attempt, sent.report.since))
    }

    #[test]
    fn changes_are_reported_immediately_and_unchanged_state_once_per_interval() {
        let mut reporter = Reporter::default();
        assert_eq!(poll(&mut reporter, 0, 1, 4), Some((1, 0)));
        assert_eq!(poll(&mut reporter, 1, 1, 5), None, "one report is in flight");
        reporter.record_response(Moment::from_ms(2), 1, Some(ReportAck::Known));
        assert_eq!(poll(&mut reporter, 2, 1, 5), Some((2, 4)));
        reporter.record_response(Moment::from_ms(3), 2, Some(ReportAck::Known));
        assert_eq!(poll(&mut reporter, 1_002, 1, 5), None);
        assert_eq!(poll(&mut reporter, 1_003, 1, 5), Some((3, 5)));
    }

    #[test]
    fn lease_is_renewed_by_keepalive_only_while_reports_are_acknowledged() {
        let acknowledged = Some(Moment::from_ms(5_000));
        assert!(may_renew_by_keepalive(Moment::from_ms(6_100), acknowledged));
        assert!(!may_renew_by_keepalive(Moment::from_ms(6_300), acknowledged));
        assert!(!may_renew_by_keepalive(Moment::from_ms(0), None));
    }

    #[test]
    fn number_older_than_acknowledged_report_is_no_change() {
        let mut reporter = Reporter::default();
        poll(&mut reporter, 0, 1, 1);
        reporter.record_response(Moment::from_ms(0), 1, Some(ReportAck::Known));
        assert_eq!(poll(&mut reporter, 0, 1, 0), None, "a leader would report to itself in an endless loop");
    }

    #[test]
    fn failure_timeout_and_new_leader_each_cause_full_report() {
        let mut reporter = Reporter::default();
        poll(&mut reporter, 0, 1, 4);
        reporter.record_response(Moment::from_ms(0), 1, None);
        assert_eq!(poll(&mut reporter, 49, 1, 5), None);
        assert_eq!(poll(&mut reporter, 50, 1, 5), Some((2, 0)));
        reporter.record_response(Moment::from_ms(50), 2, Some(ReportAck::Known));
        assert_eq!(poll(&mut reporter, 60, 1, 6), Some((3, 5)));
        assert_eq!(poll(&mut reporter, 2_060, 1, 6), Some((4, 0)));
        assert_eq!(poll(&mut reporter, 2_061, 2, 6), Some((5, 0)));
        reporter.record_response(Moment::from_ms(2_062), 4, Some(ReportAck::Known));
        assert_eq!(poll(&mut reporter, 2_063, 2, 7), None, "the former leader's response is ignored");
    }
}
