//! The decisions about a standby that accepts no connections.
//!
//! That is usually brief. It lasts if a clone or rewound data needs the primary's log, or if the last checkpoint saw a
//! transaction with many subtransactions: a standby then waits for a snapshot that only a primary can write. Such a
//! standby must still follow a primary or be promoted, so the end of its log is found without a connection.

use crate::action::{Action, Urgency};
use crate::context::Context;
use crate::data::{Data, replace_data};
use crate::decision::{Decision, require_fact, take_action};
use crate::launch::{End, Launch};
use crate::progress::Progress;
use crate::query::{Activity, Facts, Query, Startup};
use crate::standby::{Link, STREAMING_TIMEOUT, Standby};
use model::Moment;
use model::stored::{LogPosition, ReplicationReport, ReplicationState};
use replication::repair::{Repair, choose_repair};
use std::time::Duration;

/// How long the replaying process must sleep in every sample before it counts as waiting for more of the log.
const IDLE_TIMEOUT: Duration = Duration::from_millis(400);

/// The observations since the standby last accepted a connection.
#[derive(Debug)]
pub(crate) struct Recovery {
    since: Moment,
    /// When the primary was last asked for the log that the standby waits for.
    examined_at: Option<Moment>,
    sleep: Progress,
    work: Progress,
    /// The position at those examinations.
    reached: Progress,
    is_waiting_for_log: bool,
    /// Whether the data is a backup that is not consistent yet; `None` until that has been read.
    is_backup: Option<bool>,
    /// The end of the log, if the standby could be promoted in this state.
    promotable_end: Option<LogPosition>,
}

impl Recovery {
    pub(crate) fn new(now: Moment) -> Self {
        Self {
            since: now,
            examined_at: None,
            sleep: Progress::default(),
            work: Progress::default(),
            reached: Progress::default(),
            is_waiting_for_log: false,
            is_backup: None,
            promotable_end: None,
        }
    }

    pub(crate) fn record_startup(&mut self, now: Moment, startup: &Startup) {
        self.sleep.record_counter(now, (startup.activity == Activity::Sleeping).then_some(0));
        self.work.record_counter(now, startup.work.filter(|_| startup.activity == Activity::Working));
        self.is_waiting_for_log =
            startup.activity == Activity::Retrying || self.sleep.stall_duration(now) >= IDLE_TIMEOUT;
    }

    /// Returns the end of the log of a standby that follows no primary. Until it is known, this may stop the server.
    pub(crate) fn measure_end(&self, launch: &Launch) -> Decision<Option<LogPosition>> {
        match launch.end {
            End::Confirmed(end) => Ok(Some(end)),
            _ if self.is_waiting_for_log => take_action(Action::MeasureEnd),
            _ => Ok(None),
        }
    }

    pub(crate) fn advance_recovery(
        &mut self,
        cx: &Context<'_>,
        facts: &Facts,
        standby: &mut Standby,
        launch: &mut Launch,
        data: &Data,
    ) -> Decision {
        self.promotable_end = None;
        if cx.now.since(self.since) < STREAMING_TIMEOUT && launch.end == End::Unknown {
            return Ok(());
        }
        let markers = require_fact(&facts.markers, Query::Markers)?;
        let startup = require_fact(&facts.startup, Query::Startup)?;
        if markers.is_recovering_backup {
            // If the server were killed, another program could otherwise finish the recovery, which ends with a promotion.
            return take_action(Action::PreventStart);
        } else if standby.link == Link::Unknown {
            return take_action(Action::Follow(None));
        }
        standby.leave_former_primary(cx)?;
        launch.limit_archive_wait(cx, standby.archive_wait.stall_duration(cx.now))?;
        if self.work.stall_duration(cx.now) >= cx.progress_timeout() && !cx.view.is_frozen {
            launch.record_stall(cx.now);
            return take_action(Action::Stop(Urgency::Orderly));
        }
        if standby.link != Link::Detached {
            let is_stuck = self.is_waiting_for_log && !startup.has_receiver;
            standby.problem.take_if(|_| !is_stuck);
            return if is_stuck { self.examine_follower(cx, facts, standby, launch, data) } else { Ok(()) };
        }
        // A member of the in-sync set has received the whole log.
        if !cx.is_member() && (markers.is_rewound || self.require_is_backup(facts)?) {
            return complete_copy(cx, facts);
        }
        let Some(end) = self.measure_end(launch)? else { return Ok(()) };
        launch.check_end(cx, end)?;
        standby.position = Some(end);
        data.join_primary(cx, facts, &launch.options, end)?;
        self.promotable_end = Some(end);
        Ok(())
    }

    fn require_is_backup(&mut self, facts: &Facts) -> Decision<bool> {
        match self.is_backup {
            Some(known) => Ok(known),
            None => Ok(*self.is_backup.insert(require_fact(&facts.control, Query::Control)?.is_backup)),
        }
    }

    /// Finds out whether the primary still has the log that the standby waits for.
    fn examine_follower(
        &mut self,
        cx: &Context<'_>,
        facts: &Facts,
        standby: &mut Standby,
        launch: &mut Launch,
        data: &Data,
    ) -> Decision {
        let examined_at = *self.examined_at.get_or_insert(cx.now);
        if cx.now.since(examined_at) < STREAMING_TIMEOUT || cx.view.source().is_none() {
            return Ok(());
        }
        let offset = require_fact(&facts.control, Query::Control)?.reached.offset;
        let answer = require_fact(&facts.source, Query::Source { offset })?;
        self.examined_at = Some(cx.now);
        self.reached.record_counter(cx.now, Some(offset));

        match answer {
            Ok(primary) if !primary.has_log && cx.may_replace_data() => launch.handle_missing_log(cx, facts),
            _ => standby.judge_disconnection(cx, facts, data, answer, self.reached.stall_duration(cx.now)),
        }
    }

    pub(crate) fn create_report(&self, now: Moment, standby: &Standby) -> ReplicationReport {
        let position = self.promotable_end;
        let state = position.map_or(ReplicationState::Recovering, |_| ReplicationState::Disconnected);
        let problem = standby.describe_archive_wait(now).or_else(|| standby.problem.clone());
        ReplicationReport { state, position, problem, ..ReplicationReport::default() }
    }
}

/// Connects a clone or rewound data to the primary that it was copied from.
fn complete_copy(cx: &Context<'_>, facts: &Facts) -> Decision {
    if cx.may_replace_data() {
        let reached = require_fact(&facts.control, Query::Control)?.reached;
        if choose_repair(&cx.view.record, cx.view.me, reached) != Repair::NotNeeded {
            return replace_data(facts, "it is an incomplete copy of another timeline");
        }
    } else if !cx.follows_outside_source() {
        return Ok(());
    }
    take_action(Action::Follow(cx.settings.upstream.clone()))
}
