//! The state machine of an instance. It records what its driver reports, and changes the state of the server when an
//! action begins or ends. `stages` makes the decisions, and `report` derives the report.

mod report;
mod stages;

use crate::action::{Action, Effect, Ending, Instruction, StartMode};
use crate::context::{Context, Probe, Serving};
use crate::data::Data;
use crate::decision::Need;
use crate::launch::{End, Launch};
use crate::primary::Primary;
use crate::promotion::Promotion;
use crate::query::{Activity, Contents, Facts, Gap, Observation, ServerState};
use crate::recovery::Recovery;
use crate::service::Service;
use crate::standby::{Link, Standby};
use crate::state::State;
use crate::upkeep::Upkeep;
use model::Moment;
use model::stored::{ReplicaChange, ReplicationReport, ReplicationState};
use resource_api::{Failure, Outcome, Role};
use std::time::Duration;

/// A transition that takes longer, such as a crash recovery, is polled at the normal interval.
const FAST_PERIOD: Duration = Duration::from_millis(500);

/// The stages of a step, in order. Each ends with at most one lasting action.
#[derive(Debug, Clone, Default)]
enum Stage {
    /// Notices an exit or a shutdown of the server.
    #[default]
    Process,
    Role,
    Upkeep,
    Report,
    Ended(Ending),
}

/// The state of one step.
#[derive(Debug, Default)]
struct Step {
    stage: Stage,
    facts: Facts,
    /// The state of an instance that stays stopped, or that has a problem, and that problem.
    verdict: Option<(ReplicationState, Option<String>)>,
}

/// The state machine of one instance.
#[derive(Debug)]
pub struct Supervisor {
    state: State,
    step: Step,
    data: Data,
    launch: Launch,
    /// The default unless a replica's server runs.
    standby: Standby,
    /// Set while a replica's server runs and refuses connections.
    recovery: Option<Recovery>,
    /// The default unless a primary's server runs.
    primary: Primary,
    /// Set during a promotion, and never for a primary.
    promotion: Option<Promotion>,
    service: Service,
    upkeep: Upkeep,
    fast_until: Moment,
}

impl Supervisor {
    /// Creates the supervisor of an instance that is online in this role.
    pub fn new(role: Role, is_running: bool) -> Self {
        let state = match (role, is_running) {
            (Role::Primary, _) => State::PrimaryInherited,
            (_, true) => State::Starting,
            (_, false) => State::Stopped,
        };
        Self {
            state,
            step: Step::default(),
            data: Data::default(),
            launch: Launch::default(),
            standby: Standby::default(),
            recovery: None,
            primary: Primary::default(),
            promotion: None,
            service: Service::default(),
            upkeep: Upkeep::default(),
            fast_until: Moment::default(),
        }
    }

    /// Begins a step of the loop, and abandons the previous one and any promotion. The driver records the role, and
    /// shuts a primary down before it calls this for a replica.
    pub fn begin_step(&mut self, now: Moment, role: Role) {
        self.promotion = None;
        self.step = Step::default();
        match (role == Role::Primary, self.state.is_primary()) {
            (true, false) => self.enter_state(now, State::PrimaryInherited),
            (false, true) => self.enter_state(now, State::Stopped),
            _ => {}
        }
    }

    /// Begins the first step of the promotion of a replica. After each pause, call [`Self::continue_promotion`].
    pub fn begin_promotion(&mut self, now: Moment) {
        self.begin_step(now, Role::Replica);
        self.data.replacement = None;
        self.promotion = Some(Promotion::new(&self.launch));
    }

    /// Begins the next step of the promotion.
    pub fn continue_promotion(&mut self) {
        self.step = Step::default();
    }

    /// Replaces the data of a replica with a new clone. A primary ignores this.
    pub fn request_clone(&mut self) {
        if !self.state.is_primary() {
            self.data.replacement = Some("an administrator has requested that".to_owned());
            self.launch.end_delay();
        }
    }

    /// Ends the delay after a failure, because the parameters have changed.
    pub fn retry_now(&mut self) {
        self.launch.end_delay();
    }

    /// The value that the driver announces to the other instances after each step.
    pub fn to_announcement(&self) -> Serving {
        let findings = &self.upkeep.findings;
        let is_unfit = findings.has_other_access_rules || findings.lack_of_space.is_some();
        if is_unfit && self.state == State::Standby { Serving::No } else { self.service.to_announcement() }
    }

    /// The offset that replay must reach before a promotion. A restarted server does not know it, so the driver saves it
    /// with the data when the resource stops.
    pub fn received_end(&self) -> Option<u64> {
        self.data.received_end
    }

    /// A report that has only this state and the facts about the data.
    pub fn create_report(&self, state: ReplicationState) -> ReplicationReport {
        let (identity, logical_slots) =
            (self.data.identity.clone(), self.upkeep.findings.logical_slots.clone());
        ReplicationReport { state, identity, logical_slots, ..ReplicationReport::default() }
    }

    /// Decides what the driver does next. It must record the result before it asks again.
    pub fn next_instruction(&mut self, cx: &Context<'_>) -> Instruction {
        loop {
            self.assert_invariants();
            let decision = match &self.step.stage {
                Stage::Process => self.check_process(cx),
                Stage::Role if self.promotion.is_some() => self.advance_promotion(cx),
                Stage::Role => self.keep_role(cx),
                Stage::Upkeep => self.run_upkeep(cx),
                Stage::Report => self.end_step(cx),
                Stage::Ended(ending) => return Instruction::Finish(ending.clone()),
            };
            match decision {
                Ok(()) => self.finish_stage(),
                Err(Need::Observe(query)) => return Instruction::Observe(query),
                Err(Need::Act(action)) => {
                    self.begin_action(cx, &action);
                    return Instruction::Act(*action);
                }
                Err(Need::Report(problem)) => self.record_problem(cx, *problem),
                Err(Need::Fail(failure)) => self.step.stage = Stage::Ended(Ending::Failed(*failure)),
            }
        }
    }

    /// Records the answer to a query.
    pub fn record_answer(&mut self, cx: &Context<'_>, answer: Result<Observation, Outcome>) {
        let observation = match answer {
            Ok(observation) => observation,
            Err(problem) => return self.record_problem(cx, problem),
        };
        match &observation {
            Observation::Contents(Contents::Database) => {}
            Observation::Contents(_) => self.forget_data(),
            Observation::Database(database) => {
                self.data.identity = Some(database.control.identity.clone());
                self.data.received_end = self.data.received_end.max(database.received_end);
            }
            Observation::Control(control) => self.data.identity = Some(control.identity.clone()),
            Observation::Server(server) => self.record_server_state(cx, server),
            Observation::Startup(startup) => {
                let counter = (startup.activity == Activity::Restoring).then(|| startup.work.unwrap_or(0));
                self.standby.archive_wait.record_counter(cx.now, counter);
                self.recovery.iter_mut().for_each(|recovery| recovery.record_startup(cx.now, startup));
            }
            Observation::Upstream(upstream) => self.standby.set_upstream(cx.now, upstream.clone()),
            Observation::Standby(status) => {
                self.standby.record_status(cx, status);
                if status.is_record_complete {
                    self.data.received_end = Some(status.received);
                }
                if self.standby.is_verified {
                    self.data.is_from_backup = false;
                    self.launch.record_caught_up();
                }
            }
            Observation::Primary(status) => self.primary.must_rebuild |= status.was_overridden,
            Observation::Upkeep(findings) => {
                findings.source.into_iter().for_each(|it| self.standby.record_sighting(cx.now, it));
                self.upkeep.findings = findings.clone();
                self.upkeep.replay_problem = None;
            }
            _ => {}
        }
        self.step.facts.insert_answer(observation);
    }

    /// Records the result of an action.
    pub fn record_effect(&mut self, cx: &Context<'_>, action: &Action, result: Result<Effect, Outcome>) {
        // The timeline must be marked first, so a step that is cancelled before then must be repeated.
        if matches!(action, Action::StopWritable { .. }) {
            self.enter_state(cx.now, State::Stopped);
        }
        match result {
            Ok(effect) => self.apply_effect(cx, action, &effect),
            Err(problem) => return self.record_problem(cx, problem),
        }
        match action {
            Action::MarkReady | Action::Follow(None) => {}
            Action::BecomePrimary => self.step.stage = Stage::Ended(Ending::Promoted),
            Action::HandOverLog => self.fail_step("the server was shut down by another program"),
            Action::MarkDamagedLog => self.fail_step(Gap::DamagedLog.describe()),
            _ => self.finish_stage(),
        }
    }

    fn fail_step(&mut self, cause: &str) {
        self.step.stage = Stage::Ended(Ending::Failed(Outcome::failed(Failure::Generic, cause)));
    }

    fn assert_invariants(&self) {
        let is_replica_running = matches!(self.state, State::Starting | State::Standby);
        debug_assert!(
            !self.state.is_ready() || self.data.identity.is_some(),
            "a ready server has an identity"
        );
        debug_assert!(is_replica_running || self.standby.link.upstream().is_none(), "only a standby follows");
        debug_assert!(is_replica_running || !self.standby.is_verified, "a stop ends the verification");
        debug_assert!(is_replica_running || self.recovery.is_none(), "only a standby is in recovery");
        debug_assert!(!self.state.is_primary() || self.promotion.is_none(), "only a replica is promoted");
        debug_assert!(
            !self.state.is_primary() || self.data.replacement.is_none(),
            "a primary keeps its data"
        );
    }

    /// Whether the rules of `docs/design/replication.md` allow the action now.
    fn is_allowed(&self, cx: &Context<'_>, action: &Action) -> bool {
        let claim = self.promotion.as_ref().and_then(|promotion| promotion.claim);
        match action {
            Action::SetAside(_) if cx.follows_outside_source() => self.data.replacement.is_some(),
            Action::SetAside(_) | Action::Rewind { .. } => cx.may_replace_data() && !self.state.is_primary(),
            Action::Clone { .. } => cx.may_replace_data() || cx.follows_outside_source(),
            Action::Follow(Some(_)) => self.standby.link == Link::Detached,
            Action::Start(options) if options.mode == StartMode::Primary => cx.view.is_primary(),
            Action::Initialize | Action::Request(ReplicaChange::Promote { .. }) => self.promotion.is_some(),
            Action::Promote { timeline, epoch } => {
                claim.is_some_and(|it| it.epoch == *epoch) && timeline < epoch
            }
            Action::BecomePrimary => claim.is_some(),
            Action::Await(_) | Action::Request(_) => self.state == State::Primary && cx.view.is_primary(),
            _ => true,
        }
    }

    fn enter_state(&mut self, now: Moment, next: State) {
        debug_assert!(self.state.allows_transition(next), "{:?} cannot become {next:?}", self.state);
        let previous = std::mem::replace(&mut self.state, next);
        if next.is_ready() {
            self.launch.record_ready();
        } else {
            self.upkeep.findings.logical_slots.clear();
        }
        if next.is_primary() {
            self.data.replacement = None;
        } else if next != State::Standby {
            self.service.record_probe(now, Probe::Pending, None);
        }
        if let Some(promotion) = self.promotion.as_mut().filter(|_| next == State::Stopped) {
            promotion.record_stop();
        }
        let is_same_run = next.is_ready() && next.is_primary() == previous.is_primary();
        if !is_same_run {
            self.standby = Standby::default();
            self.recovery = None;
            self.primary = Primary::default();
            self.fast_until = now.plus(FAST_PERIOD);
        }
    }

    fn finish_stage(&mut self) {
        self.step.facts.source = None;
        self.step.facts.clone_source = None;
        match self.step.stage {
            Stage::Process => self.step.stage = Stage::Role,
            Stage::Role => self.step.stage = Stage::Upkeep,
            Stage::Upkeep => self.step.stage = Stage::Report,
            Stage::Report | Stage::Ended(_) => {}
        }
    }

    fn forget_data(&mut self) {
        if self.state == State::Stopped {
            (self.data.identity, self.data.received_end) = (None, None);
            self.launch.forget_data();
        }
    }

    fn record_problem(&mut self, cx: &Context<'_>, problem: Outcome) {
        let is_fatal = self.promotion.is_some() || self.state == State::PrimaryStopped;
        match self.step.stage {
            Stage::Upkeep => self.upkeep.findings.problem = Some(problem.text),
            Stage::Role | Stage::Report if !is_fatal => {
                if self.state == State::Stopped {
                    self.launch.delay_retry(cx.now);
                }
                let state = if self.state.is_primary() {
                    ReplicationState::Primary
                } else {
                    ReplicationState::Blocked
                };
                self.step.verdict = Some((state, cx.vitals.disk_failure.clone().or(Some(problem.text))));
            }
            _ => self.step.stage = Stage::Ended(Ending::Failed(problem)),
        }
        self.finish_stage();
    }

    fn record_server_state(&mut self, cx: &Context<'_>, server: &ServerState) {
        let is_primary = self.state.is_primary();
        match server {
            ServerState::Standby | ServerState::Writable => {
                self.recovery = None;
                self.service.record_probe(cx.now, cx.vitals.probe.clone(), None);
            }
            ServerState::Refusing { error, work } if is_primary => {
                self.primary.sync.record_interruption();
                let cause = format!("the server refuses connections: {error}");
                self.service.record_probe(cx.now, Probe::Failed(cause), *work);
            }
            ServerState::Broken(error) if is_primary => {
                self.primary.sync.record_interruption();
                self.service.record_probe(cx.now, Probe::Failed(error.text.clone()), None);
            }
            _ if is_primary => {
                self.primary.sync.record_interruption();
                self.service.record_probe(cx.now, Probe::Pending, None);
            }
            _ => {
                self.recovery.get_or_insert_with(|| Recovery::new(cx.now));
                self.standby.record_disconnection(cx.now);
                self.service.record_probe(cx.now, Probe::Pending, None);
            }
        }
    }

    /// A stop takes effect in the state first, so that the next step completes one that is cancelled.
    fn begin_action(&mut self, cx: &Context<'_>, action: &Action) {
        debug_assert!(self.is_allowed(cx, action), "{action:?} is not allowed in {:?}", self.state);
        if matches!(
            action,
            Action::Stop(_) | Action::MeasureEnd | Action::Rewind { .. } | Action::SetAside(_)
        ) {
            let stopped = if self.state.is_primary() { State::PrimaryStopped } else { State::Stopped };
            self.enter_state(cx.now, stopped);
        }
        // The log, or the whole data, may change from here on.
        if matches!(
            action,
            Action::Stop(_) | Action::Follow(Some(_)) | Action::Rewind { .. } | Action::Promote { .. }
        ) {
            self.launch.end = End::Unknown;
        }
        // An attempt to follow a primary keeps the position, because that primary may be lost before it sends anything.
        if matches!(action, Action::Rewind { .. } | Action::BecomePrimary) {
            self.data.received_end = None;
        }
    }

    fn apply_effect(&mut self, cx: &Context<'_>, action: &Action, effect: &Effect) {
        let is_primary = self.state.is_primary();
        match (action, effect) {
            (Action::Start(options), _) => {
                self.launch.record_start(options);
                self.enter_state(cx.now, if is_primary { State::PrimaryStarting } else { State::Starting });
                self.standby.link = Link::Detached;
            }
            (Action::MarkReady, _) => {
                self.enter_state(cx.now, if is_primary { State::Primary } else { State::Standby });
            }
            (Action::BecomePrimary, _) => {
                let claim = self.promotion.take().and_then(|promotion| promotion.claim);
                self.enter_state(cx.now, State::Primary);
                claim.into_iter().for_each(|claim| self.primary.sync.record_request(claim.token));
            }
            (Action::Follow(upstream), _) => self.standby.set_upstream(cx.now, upstream.clone()),
            (Action::SetAside(_), _) => {
                self.forget_data();
                self.data.replacement = None;
                self.step.verdict = Some((ReplicationState::Empty, None));
            }
            (Action::Rewind { .. }, Effect::Done) => self.data.rewound_in = Some(cx.view.record.epoch),
            (_, Effect::RewindImpossible(reason)) => {
                self.data.rewound_in = Some(cx.view.record.epoch);
                self.data.replacement = Some(format!("it has diverged, and {reason}"));
            }
            (_, Effect::Cloned { is_from_backup }) => {
                self.data = Data::default();
                self.data.is_from_backup = *is_from_backup;
            }
            (_, Effect::Measured(control)) => self.launch.record_measurement(cx.now, control),
            (_, Effect::Requested(token)) => match &mut self.promotion {
                Some(promotion) => promotion.record_request(*token),
                None => self.primary.sync.record_request(*token),
            },
            (_, Effect::Confirmed) => self.primary.sync.record_in_effect(),
            _ => {}
        }
        let is_transition = matches!(
            action,
            Action::Follow(_) | Action::Await(_) | Action::Clone { .. } | Action::Rewind { .. }
        );
        if is_transition || matches!(effect, Effect::Confirmed) {
            self.fast_until = cx.now.plus(FAST_PERIOD);
        }
    }
}
