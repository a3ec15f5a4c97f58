//! The stages of a promotion: the replay of the received log (rule 5), the claim of a new epoch (rules 1 and 7), and the
//! end of the standby's recovery.

use crate::action::{Action, Urgency};
use crate::context::Context;
use crate::decision::{Decision, fail_resource, require_fact, take_action};
use crate::launch::{Launch, start_restore};
use crate::progress::Progress;
use crate::query::{Activity, Contents, Facts, Gap, Query, ReplayBlocker, ServerState};
use crate::standby::Link;
use model::Moment;
use model::stored::{DataIdentity, LogPosition, ReplicaChange};
use replication::record::promotion_position;
use std::time::Duration;

/// How long the cluster database may take to accept the promotion.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a standby may stay in recovery before the cause is investigated.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a standby may find nothing to replay in the log that it has received, before that log counts as damaged. The
/// server reads its log again several times in this period, also after a repair.
const DAMAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a promotion waits for the archive without progress, before the standby is restarted without it.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(4);
/// The number of starts within a promotion: with the given settings, the primary's limits, and the previous settings.
const START_ATTEMPTS: u32 = 3;

/// An epoch that the record has granted to this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) token: u64,
    pub(crate) epoch: u64,
}

/// The stage of a promotion. After a restart of the server, it returns to the first one and keeps its claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The server is being started, or the end of its log is not known yet.
    Preparing,
    /// The server has received more than it has replayed.
    Replaying { checked_at: Moment },
    /// The request for the log that ends at `end` has this token, if it has been sent.
    Claiming { end: LogPosition, token: Option<u64>, since: Moment },
    /// The server has been told to leave recovery.
    EndingRecovery { checked_at: Moment },
}

/// One attempt to become the primary.
#[derive(Debug)]
pub(crate) struct Promotion {
    pub(crate) stage: Stage,
    pub(crate) claim: Option<Claim>,
    pub(crate) failed_starts: u32,
    archive_wait: Progress,
    /// The replay position while the server finds nothing to replay, although it has received more.
    drained: Progress,
}

impl Promotion {
    pub(crate) fn new(launch: &Launch) -> Self {
        let failed_starts = launch.error.is_some().into();
        let (archive_wait, drained) = Default::default();
        Self { stage: Stage::Preparing, claim: None, failed_starts, archive_wait, drained }
    }

    pub(crate) fn record_stop(&mut self) {
        self.stage = Stage::Preparing;
        (self.archive_wait, self.drained) = Default::default();
    }

    pub(crate) fn record_request(&mut self, new: u64) {
        if let Stage::Claiming { token, .. } = &mut self.stage {
            *token = Some(new);
        }
    }

    /// Makes sure that the data directory holds a database, and starts its server.
    pub(crate) fn start_server(&self, cx: &Context<'_>, facts: &Facts, launch: &mut Launch) -> Decision {
        match require_fact(&facts.contents, Query::Contents)? {
            Contents::Database => {}
            Contents::Empty if has_consent(cx) => return take_action(Action::Initialize),
            _ => {
                return fail_resource(format!("{} does not hold the group's database", cx.settings.data_dir));
            }
        }
        if let Some(error) = launch.error.as_ref().filter(|_| self.failed_starts >= START_ATTEMPTS) {
            return fail_resource(format!("the server does not start: {error}"));
        }
        let database = launch.require_database(facts)?;
        start_restore(cx, database)?;
        launch.start_standby(cx, facts, &database.control)
    }

    /// Bypasses an archive for which the server has waited too long. `counter` measures the progress of its replay.
    pub(crate) fn limit_archive_wait(
        &mut self,
        now: Moment,
        activity: Activity,
        counter: Option<u64>,
        launch: &mut Launch,
    ) -> Decision {
        let is_waiting = matches!(activity, Activity::Restoring | Activity::Retrying);
        self.archive_wait.record_counter(now, is_waiting.then(|| counter.unwrap_or(0)));
        if self.archive_wait.stall_duration(now) >= ARCHIVE_TIMEOUT {
            launch.bypass_archive()
        } else {
            Ok(())
        }
    }

    /// Returns whether the standby has replayed its log up to `received_end`, and otherwise ends whatever delays that.
    ///
    /// A server that leaves recovery stops at the first damaged record without an error. A later check would be too late:
    /// the new timeline may be in the archive by then, and the former primary could follow it.
    pub(crate) fn replay_received_log(
        &mut self,
        cx: &Context<'_>,
        facts: &Facts,
        launch: &mut Launch,
        link: &Link,
        received_end: Option<u64>,
    ) -> Decision<bool> {
        let status = require_fact(&facts.standby, Query::Standby)?;
        if has_replayed_enough(cx, status.replayed, received_end) {
            return Ok(true);
        }
        let Stage::Replaying { checked_at } = self.stage else {
            self.stage = Stage::Replaying { checked_at: cx.now };
            return Ok(false);
        };
        if cx.now.since(checked_at) < CHECK_INTERVAL {
            return Ok(false);
        } else if *link != Link::Detached {
            return take_action(Action::Follow(None));
        }
        let blocker = *require_fact(&facts.replay_blocker, Query::ReplayBlocker)?;
        self.drained.record_counter(cx.now, status.is_drained.then_some(status.replayed));
        if self.drained.stall_duration(cx.now) >= DAMAGE_TIMEOUT {
            return take_action(Action::MarkDamagedLog);
        }
        self.limit_archive_wait(cx.now, status.activity, Some(status.replayed), launch)?;
        self.stage = Stage::Replaying { checked_at: cx.now };
        take_action(match blocker {
            Some(ReplayBlocker::Limits) => Action::Stop(Urgency::Orderly),
            Some(ReplayBlocker::Paused) => Action::ResumeReplay,
            Some(ReplayBlocker::Query) => Action::EndConflicts,
            None => Action::RepairLog,
        })
    }

    /// Begins a new epoch for a log that ends at `end`, and then tells the server to leave recovery.
    pub(crate) fn claim_epoch(
        &mut self,
        cx: &Context<'_>,
        end: LogPosition,
        identity: Option<&DataIdentity>,
        is_verified: bool,
    ) -> Decision {
        let record = &cx.view.record;
        let since = match self.stage {
            Stage::Claiming { token: Some(token), .. } if token == record.token => {
                self.claim = Some(Claim { token, epoch: record.epoch });
                cx.now
            }
            Stage::Claiming { since, .. } => since,
            Stage::Preparing | Stage::Replaying { .. } | Stage::EndingRecovery { .. } => {
                // A server that was stopped after it had begun the claimed timeline would begin another.
                self.claim.take_if(|claim| end.timeline >= claim.epoch);

                self.stage = Stage::Claiming { end, token: None, since: cx.now };
                cx.now
            }
        };
        if let Some(Claim { epoch, .. }) = self.claim {
            self.stage = Stage::EndingRecovery { checked_at: cx.now };
            return take_action(Action::Promote { timeline: end.timeline, epoch });
        } else if cx.now.since(since) >= CLAIM_TIMEOUT {
            let group = &cx.settings.group;
            return fail_resource(format!(
                "the cluster database did not accept the promotion; see `steadfast explain {group}`"
            ));
        }
        let Some(identity) = identity.cloned() else {
            return fail_resource("the identity of the database is unknown");
        };
        // A standby that has streamed since its start was not rolled back, but may still replay an older timeline.
        let position =
            Some(promotion_position(record, cx.view.me, end)).max(record.position.filter(|_| is_verified));
        take_action(Action::Request(ReplicaChange::Promote { identity, position }))
    }

    /// Waits until the server has replayed its log, and ends whatever delays that.
    pub(crate) fn end_recovery(&mut self, cx: &Context<'_>, facts: &Facts, launch: &mut Launch) -> Decision {
        let is_due = matches!(self.stage, Stage::EndingRecovery { checked_at } if cx.now.since(checked_at) >= CHECK_INTERVAL);
        match require_fact(&facts.server, Query::Server)? {
            ServerState::Writable => take_action(Action::BecomePrimary),
            ServerState::Inaccessible(error) | ServerState::Broken(error) => {
                fail_resource(error.text.clone())
            }
            ServerState::Standby if is_due => {
                let blocker = *require_fact(&facts.replay_blocker, Query::ReplayBlocker)?;
                if blocker == Some(ReplayBlocker::Limits) {
                    return take_action(Action::Stop(Urgency::Orderly));
                }
                let status = require_fact(&facts.standby, Query::Standby)?;
                self.limit_archive_wait(cx.now, status.activity, Some(status.replayed), launch)?;
                self.stage = Stage::EndingRecovery { checked_at: cx.now };
                take_action(Action::EndConflicts)
            }
            ServerState::Refusing { .. } => {
                let startup = require_fact(&facts.startup, Query::Startup)?;
                self.limit_archive_wait(cx.now, startup.activity, startup.work, launch)
            }
            ServerState::Standby | ServerState::Unresponsive => Ok(()),
        }
    }
}

/// Rule 7: before the first promotion, the leader has compared the data of all nodes.
fn has_consent(cx: &Context<'_>) -> bool {
    cx.view.record.identity.is_none() || cx.view.record.consent == Some(cx.view.me)
}

/// Whether a standby may be promoted at the offset `replayed`. A loss is already accepted with consent, and outside the
/// in-sync set.
pub(crate) fn has_replayed_enough(cx: &Context<'_>, replayed: u64, received_end: Option<u64>) -> bool {
    has_consent(cx) || !cx.is_member() || Some(replayed) >= received_end
}

/// Fails for data that only an administrator may promote.
pub(crate) fn check_consent(cx: &Context<'_>, facts: &Facts) -> Decision {
    if !has_consent(cx)
        && let Some(gap) = require_fact(&facts.markers, Query::Markers)?.gap
    {
        fail_resource(match gap {
            Gap::RestoredBackup => "a restored backup is promoted only with `steadfast group promote`",
            Gap::DamagedLog => gap.describe(),
        })
    } else if cx.follows_outside_source() && cx.view.record.consent != Some(cx.view.me) {
        fail_resource("a copy of an outside primary is promoted only with `steadfast group promote`")
    } else {
        Ok(())
    }
}
