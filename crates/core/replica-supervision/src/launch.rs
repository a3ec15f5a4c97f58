//! Decides how a server is started: the remedies after a failed start, the delays, and the use of the archive.

use crate::action::{Action, StartMode, StartOptions, Urgency};
use crate::context::Context;
use crate::data::replace_data;
use crate::decision::{Decision, fail_resource, report_problem, require_fact, take_action};
use crate::query::{Control, Database, Facts, Query, Restore};
use model::Moment;
use model::stored::LogPosition;
use replication::repair::has_diverged;
use std::time::Duration;

/// The first delay after a failed start or repair. It doubles each time.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
/// The longest delay while the group has no primary, and may be waiting for this instance.
const URGENT_RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
/// The starts in a row after which the end of the log must be known. It usually takes two or three.
const MEASUREMENTS_MAX: u32 = 5;
/// How long a standby waits for the archive without progress, before it is restarted without it.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether the next start reads the archive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Archive {
    #[default]
    Used,
    /// It has not responded in time.
    Bypassed,
    /// Nothing else has the log that the standby lacks, so it waits for the archive.
    Needed,
}

/// The end of the log of a standby that accepts no connections.
///
/// A standby that shuts down records its replay position, unless it can make a restartpoint instead. The position is
/// therefore the end once a second replay of the whole log has not changed it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum End {
    #[default]
    Unknown,
    /// The position after the last of this many shutdowns.
    Measured(LogPosition, u32),
    Confirmed(LogPosition),
}

/// The history of the starts since the server last accepted a connection.
#[derive(Debug, Default)]
pub(crate) struct Launch {
    /// The options of the latest start.
    pub(crate) options: StartOptions,
    /// The error of the last start, until a new remedy is tried.
    pub(crate) error: Option<String>,
    pub(crate) end: End,
    /// A start was ended because it made no progress.
    has_stalled: bool,
    /// The time of the last failure while the server was stopped, and the delay after it.
    retry: Option<(Moment, Duration)>,
    archive: Archive,
}

impl Launch {
    /// Delays the next step while the server is stopped, for longer each time.
    pub(crate) fn delay_retry(&mut self, now: Moment) {
        let previous = self.retry.map_or(Duration::ZERO, |(_, delay)| delay);
        self.retry = Some((now, (previous * 2).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX)));
    }

    pub(crate) fn end_delay(&mut self) {
        self.retry = self.retry.map(|(at, _)| (at, Duration::ZERO));
    }

    pub(crate) fn is_delayed(&self, cx: &Context<'_>) -> bool {
        let limit = if cx.view.source().is_some() { RETRY_DELAY_MAX } else { URGENT_RETRY_DELAY_MAX };
        self.retry.is_some_and(|(at, delay)| cx.now.since(at) < delay.min(limit))
    }

    pub(crate) fn require_database<'f>(&self, facts: &'f Facts) -> Decision<&'f Database> {
        require_fact(&facts.database, Query::Database { is_retry: self.retry.is_some() })
    }

    pub(crate) fn record_start(&mut self, options: &StartOptions) {
        if options.stays_on_timeline != self.options.stays_on_timeline
            || options.bypasses_archive != self.options.bypasses_archive
        {
            self.end = End::Unknown;
        }
        self.options = options.clone();
    }

    /// The first attempts try the remedies of [`Self::start_standby`] without a delay.
    pub(crate) fn record_failure(&mut self, now: Moment, error: String) {
        if self.error.replace(error).is_some() {
            self.delay_retry(now);
        }
    }

    pub(crate) fn record_stall(&mut self, now: Moment) {
        self.has_stalled = true;
        self.delay_retry(now);
    }

    pub(crate) fn record_measurement(&mut self, now: Moment, control: &Control) {
        self.end = match self.end {
            End::Measured(end, _) if end == control.reached && control.is_standby_shut_down => {
                End::Confirmed(end)
            }
            End::Measured(_, count) => End::Measured(control.reached, count.saturating_add(1)),
            End::Unknown | End::Confirmed(_) => End::Measured(control.reached, 1),
        };
        if self.is_stuck() {
            self.delay_retry(now);
        }
    }

    pub(crate) fn record_ready(&mut self) {
        *self = Self { options: self.options.clone(), archive: self.archive, ..Self::default() };
    }

    pub(crate) fn record_caught_up(&mut self) {
        self.archive = Archive::Used;
    }

    /// The failures of the previous data say nothing about the next.
    pub(crate) fn forget_data(&mut self) {
        *self = Self { retry: self.retry, ..Self::default() };
    }

    fn is_stuck(&self) -> bool {
        match self.end {
            End::Confirmed(_) => false,
            End::Measured(_, count) if count >= MEASUREMENTS_MAX => true,
            End::Measured(..) | End::Unknown => self.has_stalled,
        }
    }

    /// The reason why the starts do not succeed.
    pub(crate) fn describe_problem(&self, cx: &Context<'_>) -> Option<String> {
        let problem = match &self.error {
            Some(error) => format!("the server does not start: {error}"),
            None if self.is_stuck() => {
                format!("the server does not finish its recovery; see `steadfast logs {}`", cx.settings.group)
            }
            None => return None,
        };
        Some(cx.with_clone_remedy(problem))
    }

    /// After a failed start, tries the primary's limits, then the previous settings, then a new clone.
    pub(crate) fn start_standby(&mut self, cx: &Context<'_>, facts: &Facts, control: &Control) -> Decision {
        let lineage = cx.view.record.lineage.as_ref();
        let is_diverged = lineage.is_some_and(|lineage| has_diverged(lineage, control.reached));
        let mut options = StartOptions {
            stays_on_timeline: is_diverged,
            bypasses_archive: self.archive == Archive::Bypassed,
            ..StartOptions::default()
        };
        if let Some(error) = self.error.clone() {
            options.raised_limits.clone_from(require_fact(&facts.low_limits, Query::LowLimits)?);
            options.stays_on_timeline |= error.contains("timeline");
            let is_new = options.raised_limits != self.options.raised_limits
                || options.stays_on_timeline != self.options.stays_on_timeline;
            let query = Query::OtherSettings { error, may_retry: true };
            if is_new || *require_fact(&facts.has_other_settings, query)? {
                self.error = None;
            } else if is_diverged && cx.may_replace_data() {
                return replace_data(facts, "it has diverged, and its server does not start");
            }
        }
        take_action(Action::Start(options))
    }

    /// Starts a primary that was stopped for its settings.
    pub(crate) fn restart_primary(&mut self, cx: &Context<'_>, facts: &Facts) -> Decision {
        if let Some(error) = self.error.clone() {
            let query = Query::OtherSettings { error: error.clone(), may_retry: false };
            if !*require_fact(&facts.has_other_settings, query)? {
                return fail_resource(format!("the server does not start: {error}"));
            }
            self.error = None;
        }
        match cx.view.is_primary() {
            true => {
                take_action(Action::Start(StartOptions { mode: StartMode::Primary, ..Default::default() }))
            }
            false => fail_resource("the server is no longer running"),
        }
    }

    /// Restarts a standby without the archive, unless it runs without that already.
    pub(crate) fn bypass_archive(&mut self) -> Decision {
        if self.options.bypasses_archive {
            return Ok(());
        }
        self.archive = Archive::Bypassed;
        take_action(Action::Stop(Urgency::Orderly))
    }

    /// Ends a wait for the archive that has lasted for `waited`, if the standby may have another source of the log.
    pub(crate) fn limit_archive_wait(&mut self, cx: &Context<'_>, waited: Duration) -> Decision {
        let has_other_source = cx.settings.upstream.is_some() || cx.is_member();
        let may_bypass = has_other_source && self.archive != Archive::Needed && !cx.view.is_frozen;
        if may_bypass && waited >= ARCHIVE_TIMEOUT { self.bypass_archive() } else { Ok(()) }
    }

    /// Restarts a standby that has bypassed the archive, and now needs it.
    fn return_to_archive(&mut self, cx: &Context<'_>) -> Decision {
        if !self.options.bypasses_archive || cx.view.is_frozen {
            return Ok(());
        }
        self.archive = Archive::Needed;
        take_action(Action::Stop(Urgency::Orderly))
    }

    /// Without a primary, only the archive can have the writes that a log which ends at `end` lacks.
    pub(crate) fn check_end(&mut self, cx: &Context<'_>, end: LogPosition) -> Decision {
        let is_behind = cx.settings.upstream.is_none() && Some(end) < cx.view.record.position;
        if is_behind { self.return_to_archive(cx) } else { Ok(()) }
    }

    /// Handles a standby whose primary no longer has the log that it needs.
    pub(crate) fn handle_missing_log(&mut self, cx: &Context<'_>, facts: &Facts) -> Decision {
        self.return_to_archive(cx)?;
        replace_data(facts, "the primary no longer has the WAL that it needs")
    }
}

/// Starts the recovery of a restored backup. If there is a primary, a backup without a target becomes its replica.
pub(crate) fn start_restore(cx: &Context<'_>, database: &Database) -> Decision {
    match (database.restore, cx.view.source()) {
        (None, _) | (Some(Restore::Complete), Some(_)) => Ok(()),
        (Some(Restore::ToTarget), Some(primary)) => report_problem(format!(
            "{} holds a backup with a recovery target, but {} is the primary; to restore it, run `steadfast group \
             offline {}` and move the data away on the other nodes, or else remove the target",
            cx.settings.data_dir, primary.name, cx.settings.group
        )),
        (Some(_), None) => {
            take_action(Action::Start(StartOptions { mode: StartMode::Restore, ..Default::default() }))
        }
    }
}
