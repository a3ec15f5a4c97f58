//! The decision of each stage of a step.

use super::report::create_step_report;
use super::{Stage, Supervisor};
use crate::action::{Action, Ending, Urgency};
use crate::context::{Context, OutsideSource};
use crate::data::{Data, Replacement, replace_data};
use crate::decision::{Decision, Need, fail_resource, report_problem, require_fact, take_action};
use crate::launch::start_restore;
use crate::promotion::{self, check_consent, has_replayed_enough};
use crate::query::{Contents, Duty, Facts, Process, Query, ServerState};
use crate::standby::Link;
use crate::state::State;
use model::stored::ReplicationState;
use std::time::Duration;

/// The interval of the loop. It is part of the time for which a lost replica blocks writes.
const STEP_INTERVAL: Duration = Duration::from_millis(250);
/// The interval while a transition is in progress.
const FAST_STEP_INTERVAL: Duration = Duration::from_millis(10);
/// The interval during a promotion. A starting server logs every connection that it refuses.
const PROMOTION_INTERVAL: Duration = Duration::from_millis(50);
/// The interval while a standby replays the rest of its log, and leaves recovery.
const RECOVERY_END_INTERVAL: Duration = Duration::from_millis(5);

const IGNORED_SOURCE: &str = "`source` has no effect, because the resource has had a primary; to make it a standby, \
                              give it a new name and a new `data_directory` in one change";

impl Supervisor {
    pub(super) fn check_process(&mut self, cx: &Context<'_>) -> Decision {
        let facts = &self.step.facts;
        let process = require_fact(&facts.process, Query::Process { is_ready: self.state.is_ready() })?;
        match (self.state, process) {
            (State::Stopped | State::PrimaryStopped, Process::Exited(_)) => Ok(()),
            // A former primary is still archiving, or a step was cancelled while it stopped the server.
            (State::Stopped | State::PrimaryStopped, _) => {
                take_action(Action::FinishShutdown { is_promoted_again: self.promotion.is_some() })
            }
            (State::Starting | State::PrimaryStarting, Process::Exited(_)) => {
                let error = require_fact(&facts.start_error, Query::StartError)?;
                if let Some(promotion) = &mut self.promotion {
                    if matches!(promotion.stage, promotion::Stage::EndingRecovery { .. }) {
                        return fail_resource(format!("the promotion failed: {error}"));
                    }
                    promotion.failed_starts += 1;
                }
                self.launch.record_failure(cx.now, error.clone());
                take_action(Action::Stop(Urgency::Kill))
            }
            (_, Process::Exited(failure)) => Err(Need::Fail(failure.clone().into())),
            // In maintenance mode, the administrator may be waiting for the last session to end.
            (_, Process::ShuttingDown) if !cx.view.is_frozen => take_action(Action::HandOverLog),
            (_, Process::ShuttingDown | Process::Running) => Ok(()),
        }
    }

    pub(super) fn keep_role(&mut self, cx: &Context<'_>) -> Decision {
        let facts = &self.step.facts;
        if self.state == State::PrimaryStopped {
            return self.launch.restart_primary(cx, facts);
        } else if !self.state.is_primary() {
            self.service.watch_primary(cx);
            if self.state.is_stopped() && self.launch.is_delayed(cx) {
                self.step.stage = Stage::Ended(Ending::Pause { report: None, interval: STEP_INTERVAL });
                return Ok(());
            } else if self.data.advance_replacement(cx, facts, self.state.is_stopped())? != Replacement::None
            {
                return Ok(());
            } else if self.state.is_stopped() {
                return self.start_replica(cx);
            }
        }
        let server = require_fact(&facts.server, Query::Server)?;
        match (server, &mut self.recovery) {
            (ServerState::Unresponsive, _) => report_problem("the server does not respond"),
            (ServerState::Inaccessible(problem) | ServerState::Broken(problem), _) => {
                Err(Need::Report(problem.clone().into()))
            }
            (ServerState::Refusing { .. }, Some(recovery)) => {
                recovery.advance_recovery(cx, facts, &mut self.standby, &mut self.launch, &self.data)
            }
            (ServerState::Refusing { .. }, None) => Ok(()),
            _ if !self.state.is_ready() => mark_ready(facts, &self.data),
            _ if self.state.is_primary() => {
                let status = require_fact(&facts.primary, Query::Primary)?;
                // After an edit, the record describes other data until this server has been restarted.
                let is_recorded = cx.view.is_primary() && cx.view.record.identity == self.data.identity;
                if is_recorded { self.primary.advance_sync_set(cx, status) } else { Ok(()) }
            }
            (ServerState::Standby, _) => self.standby.follow_primary(cx, facts, &mut self.launch, &self.data),
            (ServerState::Writable, _) => stop_writable(cx, facts),
        }
    }

    /// Starts the server if the data directory holds the group's database, and otherwise waits or clones.
    fn start_replica(&mut self, cx: &Context<'_>) -> Decision {
        let (facts, dir) = (&self.step.facts, &cx.settings.data_dir);
        let verdict = match require_fact(&facts.contents, Query::Contents)? {
            Contents::Other => {
                return report_problem(format!(
                    "{dir} is not empty and is not a data directory; move its files away"
                ));
            }
            Contents::Empty if cx.may_replace_data() || cx.follows_outside_source() => {
                return take_action(Action::Clone { may_use_backup: !self.data.is_from_backup });
            }
            Contents::Empty => {
                let is_source_ignored =
                    cx.settings.outside_source == OutsideSource::Ignored && cx.view.source().is_none();
                (ReplicationState::Empty, is_source_ignored.then(|| IGNORED_SOURCE.to_owned()))
            }
            Contents::HalfRewound if cx.may_replace_data() => {
                return replace_data(facts, "its rewind was interrupted");
            }
            Contents::HalfRewound => (ReplicationState::Rewinding, None),
            Contents::Database => {
                let database = self.launch.require_database(facts)?;
                let (own, recorded) = (&database.control.identity, cx.view.record.identity.as_ref());
                start_restore(cx, database)?;
                if cx.follows_outside_source() || recorded == Some(own) {
                    return self.launch.start_standby(cx, facts, &database.control);
                } else if let Some(obstacle) = &database.adoption_obstacle {
                    return Err(Need::Report(obstacle.clone().into()));
                }
                // Each step runs several programs, and an idle instance can wait for days.
                self.launch.delay_retry(cx.now);
                let remedy =
                    cx.view.source().map_or("", |_| "; move the directory away to clone the primary");
                let problem = recorded
                    .map(|recorded| format!("{dir} holds {own}, but the group has {recorded}{remedy}"));
                (ReplicationState::Idle, problem)
            }
        };
        self.step.verdict = Some(verdict);
        Ok(())
    }

    pub(super) fn advance_promotion(&mut self, cx: &Context<'_>) -> Decision {
        let (Some(promotion), facts) = (&mut self.promotion, &self.step.facts) else { return Ok(()) };
        let end = match (promotion.stage, self.state) {
            (promotion::Stage::EndingRecovery { .. }, _) => {
                return promotion.end_recovery(cx, facts, &mut self.launch);
            }
            (promotion::Stage::Claiming { end, .. }, _) => end,
            (promotion::Stage::Preparing | promotion::Stage::Replaying { .. }, state) => {
                check_consent(cx, facts)?;
                if state == State::Stopped {
                    return promotion.start_server(cx, facts, &mut self.launch);
                }
                match (require_fact(&facts.server, Query::Server)?, &self.recovery) {
                    (ServerState::Writable, _) => return stop_writable(cx, facts),
                    (ServerState::Standby, _) if !state.is_ready() => return mark_ready(facts, &self.data),
                    (_, Some(recovery)) if !state.is_ready() => {
                        if require_fact(&facts.markers, Query::Markers)?.is_recovering_backup {
                            return Ok(());
                        }
                        let startup = require_fact(&facts.startup, Query::Startup)?;
                        promotion.limit_archive_wait(
                            cx.now,
                            startup.activity,
                            startup.work,
                            &mut self.launch,
                        )?;
                        let Some(end) = recovery.measure_end(&self.launch)? else { return Ok(()) };
                        if !has_replayed_enough(cx, end.offset, self.data.received_end) {
                            return take_action(Action::MarkDamagedLog);
                        }
                        end
                    }
                    (ServerState::Unresponsive, _) => return Ok(()),
                    (ServerState::Standby, _) => {
                        let (link, received_end) = (&self.standby.link, self.data.received_end);
                        if !promotion.replay_received_log(cx, facts, &mut self.launch, link, received_end)? {
                            return Ok(());
                        }
                        self.standby.require_position(facts)?
                    }
                    _ => self.standby.require_position(facts)?,
                }
            }
        };
        promotion.claim_epoch(cx, end, self.data.identity.as_ref(), self.standby.is_verified)
    }

    /// The upkeep must not delay a failover or a switchover. It also follows a standby's problem, because new settings
    /// may be the remedy.
    pub(super) fn run_upkeep(&mut self, cx: &Context<'_>) -> Decision {
        let facts = &self.step.facts;
        let duty = match (self.state, &facts.server) {
            _ if self.promotion.is_some() || cx.now < self.fast_until => return Ok(()),
            (State::Primary, _) if facts.primary.is_some() => {
                Duty::Primary { durable_offset: self.primary.durable_offset }
            }
            (State::Standby, Some(ServerState::Standby)) if self.standby.link != Link::Unknown => {
                Duty::Standby(self.standby.to_duty())
            }
            _ => return Ok(()),
        };
        if !self.upkeep.run_if_due(cx, facts, duty)? {
            return Ok(());
        }
        if self.state == State::Standby {
            if self.upkeep.findings.has_needless_limits && !cx.view.is_frozen {
                return take_action(Action::Stop(Urgency::Orderly));
            }
            self.upkeep.replay_problem = self.standby.check_replay(cx, facts)?;
            if self.upkeep.replay_problem.is_none() {
                self.standby.examine_disconnection(cx, facts, &mut self.launch, &self.data)?;
            }
        }
        self.upkeep.restart_in_turn(cx, self.state.is_primary())
    }

    pub(super) fn end_step(&mut self, cx: &Context<'_>) -> Decision {
        let (report, interval) = match self.promotion.as_ref().map(|promotion| promotion.stage) {
            Some(promotion::Stage::Replaying { .. } | promotion::Stage::EndingRecovery { .. })
                if self.state.is_ready() =>
            {
                (None, RECOVERY_END_INTERVAL)
            }
            Some(_) => (None, PROMOTION_INTERVAL),
            None => {
                if self.state.is_primary() {
                    self.service.judge_primary(cx)?;
                }
                let interval = if cx.now < self.fast_until { FAST_STEP_INTERVAL } else { STEP_INTERVAL };
                (Some(Box::new(create_step_report(self, cx)?)), interval)
            }
        };
        self.step.stage = Stage::Ended(Ending::Pause { report, interval });
        Ok(())
    }
}

fn mark_ready(facts: &Facts, data: &Data) -> Decision {
    if data.identity.is_none() {
        require_fact(&facts.control, Query::Control)?;
    }
    take_action(Action::MarkReady)
}

/// Stops a server that has recovered a backup, that was promoted by hand, or whose monitor exited during a promotion. It
/// has acknowledged nothing.
fn stop_writable(cx: &Context<'_>, facts: &Facts) -> Decision {
    let timeline = *require_fact(&facts.timeline, Query::Timeline)?;
    take_action(Action::StopWritable {
        is_claimed: cx.view.is_primary() && timeline == Some(cx.view.record.epoch),
    })
}
