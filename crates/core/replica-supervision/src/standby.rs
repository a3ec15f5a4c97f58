//! The decisions about a standby that accepts connections: whom it follows, and why it does not stream or replay.

use crate::action::{Action, Urgency};
use crate::context::{Context, Upstream};
use crate::data::{Data, replace_data};
use crate::decision::{Decision, require_fact, take_action};
use crate::launch::Launch;
use crate::progress::Progress;
use crate::query::{Activity, Facts, Query, ReplayBlocker, SourceFacts, StandbyDuty, StandbyStatus};
use crate::source::{SourceSighting, SourceWatch};
use model::stored::{LogPosition, ReplicationReport, ReplicationState};
use model::{HumanDuration, Moment};
use resource_api::Outcome;
use std::time::Duration;

/// How long the replay position must stall if it is behind the received log, which can end within a record. It is more
/// than twice the interval at which the server reads its log again.
const REPLAY_IDLE_TIMEOUT: Duration = Duration::from_millis(1_200);
/// How long a standby may fail to stream before the cause is investigated.
pub(crate) const STREAMING_TIMEOUT: Duration = Duration::from_secs(3);
/// How long replay may be paused before that is reported.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a conflict with a query, or for an unknown cause. By default, the server cancels the query after 30 s.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(35);
/// The same for a wait for the archive that cannot be bypassed.
const ARCHIVE_ALARM_DELAY: Duration = Duration::from_secs(30);

/// The connection of a standby to a primary.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Link {
    /// A previous monitor has started the server.
    #[default]
    Unknown,
    Detached,
    /// It should have been streaming since this time.
    Connecting(Upstream, Moment),
    Streaming(Upstream),
}

impl Link {
    pub(crate) fn upstream(&self) -> Option<&Upstream> {
        match self {
            Self::Unknown | Self::Detached => None,
            Self::Connecting(upstream, _) | Self::Streaming(upstream) => Some(upstream),
        }
    }
}

/// The state of a standby since its server was started.
#[derive(Debug, Default)]
pub(crate) struct Standby {
    pub(crate) link: Link,
    /// The position that it has replayed while streaming, or the end of its log.
    pub(crate) position: Option<LogPosition>,
    /// It has caught up with a primary, so its data was not rolled back.
    pub(crate) is_verified: bool,
    /// The reason why it does not stream.
    pub(crate) problem: Option<String>,
    /// It stalls only while the server waits for the archive.
    pub(crate) archive_wait: Progress,
    pub(crate) source: SourceWatch,
    replayed: Progress,
    /// The replay position while the standby streams, and has received more.
    backlog: Progress,
    /// The end of the primary's log when the standby first streamed from it.
    catch_up_offset: Option<u64>,
}

impl Standby {
    pub(crate) fn set_upstream(&mut self, now: Moment, upstream: Option<Upstream>) {
        let link = upstream.map_or(Link::Detached, |upstream| Link::Connecting(upstream, now));
        let Self { position, is_verified, archive_wait, .. } = *self;
        *self = Self { link, position, is_verified, archive_wait, ..Self::default() };
    }

    pub(crate) fn record_disconnection(&mut self, now: Moment) {
        if let Link::Streaming(upstream) = &self.link {
            self.link = Link::Connecting(upstream.clone(), now);
        }
    }

    pub(crate) fn record_status(&mut self, cx: &Context<'_>, status: &StandbyStatus) {
        let StandbyStatus { replayed, received, .. } = *status;
        self.replayed.record_counter(cx.now, Some(replayed));
        self.backlog
            .record_counter(cx.now, (status.stream.is_some() && received > replayed).then_some(replayed));
        self.source.record_status(cx.now, status.stream.is_some(), received.max(replayed));
        self.archive_wait
            .record_counter(cx.now, (status.activity == Activity::Restoring).then_some(replayed));
        let Some((stream, upstream)) = status.stream.zip(self.link.upstream().cloned()) else {
            return self.record_disconnection(cx.now);
        };
        self.link = Link::Streaming(upstream);
        self.position = stream.timeline.map(|timeline| LogPosition { timeline, offset: replayed });
        self.catch_up_offset = self.catch_up_offset.or(stream.primary_end);
        let has_caught_up = self.catch_up_offset.is_some_and(|offset| received.max(replayed) >= offset);
        self.is_verified |= has_caught_up && cx.view.source().is_some();
        self.problem = None;
    }

    pub(crate) fn record_sighting(&mut self, now: Moment, sighting: SourceSighting) {
        self.source.record_sighting(now, sighting, self.replayed.counter().unwrap_or(0));
    }

    pub(crate) fn leave_former_primary(&self, cx: &Context<'_>) -> Decision {
        match self.link.upstream() {
            Some(own) if Some(own) != cx.settings.upstream.as_ref() => take_action(Action::Follow(None)),
            _ => Ok(()),
        }
    }

    /// Lets the standby replay its own log, and then join the primary.
    pub(crate) fn follow_primary(
        &mut self,
        cx: &Context<'_>,
        facts: &Facts,
        launch: &mut Launch,
        data: &Data,
    ) -> Decision {
        if self.link == Link::Unknown {
            require_fact(&facts.upstream, Query::Upstream)?;
        }
        self.leave_former_primary(cx)?;
        let status = require_fact(&facts.standby, Query::Standby)?;
        launch.limit_archive_wait(cx, self.archive_wait.stall_duration(cx.now))?;
        let is_replayed =
            status.replayed >= status.received || self.replayed.stall_duration(cx.now) >= REPLAY_IDLE_TIMEOUT;
        if self.link != Link::Detached || !status.is_drained || !is_replayed {
            return Ok(());
        }
        let is_known = |known: &LogPosition| known.offset == status.replayed && cx.view.source().is_none();
        let end = match self.position.filter(is_known) {
            Some(known) => known,
            None => LogPosition { offset: status.replayed, ..self.require_position(facts)? },
        };
        if !self.is_verified {
            launch.check_end(cx, end)?;
        }
        self.position = Some(end);
        data.join_primary(cx, facts, &launch.options, end)
    }

    pub(crate) fn require_position(&self, facts: &Facts) -> Decision<LogPosition> {
        require_fact(&facts.position, Query::Position { known: self.position }).copied()
    }

    pub(crate) fn to_duty(&self) -> StandbyDuty {
        StandbyDuty {
            upstream: self.link.upstream().cloned(),
            is_streaming: matches!(self.link, Link::Streaming(_)),
            is_verified: self.is_verified,
            replayed: self.replayed.counter(),
        }
    }

    /// Ends or describes the cause for which the replay position does not change.
    pub(crate) fn check_replay(&self, cx: &Context<'_>, facts: &Facts) -> Decision<Option<String>> {
        let stalled = self.replayed.stall_duration(cx.now);
        if stalled < PAUSE_TIMEOUT {
            return Ok(None);
        }
        let cause = match require_fact(&facts.replay_blocker, Query::ReplayBlocker)? {
            Some(ReplayBlocker::Limits) if !cx.view.is_frozen => {
                return take_action(Action::Stop(Urgency::Orderly));
            }
            Some(ReplayBlocker::Limits) => {
                "paused until maintenance mode ends, because the primary has raised a limit"
            }
            Some(ReplayBlocker::Paused) => "paused; run `SELECT pg_wal_replay_resume()` there",
            Some(ReplayBlocker::Query) if stalled >= CONFLICT_TIMEOUT => {
                "blocked by a query; end it, or lower `max_standby_streaming_delay`"
            }
            None if self.backlog.stall_duration(cx.now) >= CONFLICT_TIMEOUT => {
                "making no progress; check the disk and the server's startup process there"
            }
            Some(ReplayBlocker::Query) | None => return Ok(None),
        };
        Ok(Some(format!("a takeover would be slow, because replay is {cause}")))
    }

    /// Finds out why a standby that follows the cluster's primary does not stream.
    pub(crate) fn examine_disconnection(
        &mut self,
        cx: &Context<'_>,
        facts: &Facts,
        launch: &mut Launch,
        data: &Data,
    ) -> Decision {
        let (Link::Connecting(_, since), Some(offset)) = (&self.link, self.replayed.counter()) else {
            return Ok(());
        };
        let waited = cx.now.since(*since).min(self.replayed.stall_duration(cx.now));
        if waited < STREAMING_TIMEOUT || cx.follows_outside_source() {
            return Ok(());
        }
        let may_get_log = self.archive_wait.counter().is_some();
        match require_fact(&facts.source, Query::Source { offset })? {
            Ok(primary) if !primary.has_log && !may_get_log && cx.may_replace_data() => {
                launch.handle_missing_log(cx, facts)
            }
            answer => self.judge_disconnection(cx, facts, data, answer, waited),
        }
    }

    /// Handles a standby that has neither streamed nor replayed for `waited`, given the primary's `answer`.
    pub(crate) fn judge_disconnection(
        &mut self,
        cx: &Context<'_>,
        facts: &Facts,
        data: &Data,
        answer: &Result<SourceFacts, Outcome>,
        waited: Duration,
    ) -> Decision {
        self.problem = match answer {
            Err(error) => Some(error.text.clone()),
            Ok(_) if waited < cx.settings.service_timeout => None,
            Ok(_) if data.is_from_backup && cx.may_replace_data() => {
                return replace_data(facts, "it is a backup that cannot follow the primary");
            }
            Ok(_) => Some(cx.with_clone_remedy(format!(
                "the replica does not stream, although the primary answers; see `steadfast logs {}`",
                cx.settings.group
            ))),
        };
        Ok(())
    }

    pub(crate) fn describe_archive_wait(&self, now: Moment) -> Option<String> {
        let delay = HumanDuration(ARCHIVE_ALARM_DELAY);
        (self.archive_wait.stall_duration(now) >= ARCHIVE_ALARM_DELAY)
            .then(|| format!("`restore_command` has delivered no WAL for {delay}; check the WAL archive"))
    }

    pub(crate) fn create_report(&self, now: Moment, status: Option<&StandbyStatus>) -> ReplicationReport {
        let state = match (&self.link, self.position) {
            (Link::Streaming(_), _) => ReplicationState::Streaming,
            (_, Some(_)) => ReplicationState::Disconnected,
            (_, None) => ReplicationState::Recovering,
        };
        let unreplayed_bytes = status.map(|status| status.received.saturating_sub(status.replayed));
        ReplicationReport {
            state,
            position: self.position,
            is_verified: self.is_verified,
            unreplayed_bytes: unreplayed_bytes.filter(|bytes| *bytes > 0),
            problem: self
                .describe_archive_wait(now)
                .or_else(|| self.problem.clone())
                .or_else(|| self.source.describe_problem()),
            ..ReplicationReport::default()
        }
    }
}
