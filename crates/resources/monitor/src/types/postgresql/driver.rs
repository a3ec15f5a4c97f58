//! Drives the supervision loop of an instance: answers the queries of its state machine, and performs its actions.

use super::children::{Child, StartupWatch, measure_recovery};
use super::connection::QueryError;
use super::control_data::ControlData;
use super::copy::Transfer;
use super::data_dir::{self, Marker};
use super::flush_watch::{self, FlushWatch};
use super::host::Host;
use super::operation::{OperationResult, failed};
use super::probe::ServiceProbe;
use super::role_file::RoleFile;
use super::rollout::Part;
use super::server::Server;
use super::shutdown::{self, RESTART_TIMEOUT};
use super::spec::Spec;
use super::upkeep::Upkeep;
use super::{
    archive, clone, commits, pid_file, preflight, promotion, received_end, remote, repair, replay, restore,
    roles, short_segments, slots, standby, start, start_guard,
};
use crate::types::record_channel::RecordChannel;
use model::Moment;
use model::stored::ReplicationState;
use nonpoison::Mutex;
use replica_supervision::{
    Action, Context, Database, Effect, Ending, Instruction, Observation, OutsideSource, Process, Query,
    ServerState, Serving, Settings, StartOptions, Supervisor, Upstream, Urgency, Vitals,
};
use resource_api::Role;
use resource_api::replication::{CLONE_REQUEST_SUBJECT, ReplicationView};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The interval at which `postmaster.pid` is read, and the time for that.
const STATUS_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time for the final checkpoint of a server that another program shuts down. The failover waits for it.
const FOREIGN_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which the first view is awaited.
const VIEW_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time for the writes to the data directory of a stopped resource.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// The node attribute that says whether an instance serves clients, and its values.
const SERVING_ATTRIBUTE: &str = "serving";
const SERVING_VALUES: [(Serving, &str); 3] =
    [(Serving::Unknown, "unknown"), (Serving::Yes, "yes"), (Serving::No, "no")];

/// The observations that are made beside the loop, and reported by it.
#[derive(Default)]
pub(super) struct Watches {
    pub(super) flush: FlushWatch,
    pub(super) probe: ServiceProbe,
    /// Why the server refused the connection of the last health check.
    pub(super) refusal: Mutex<Option<String>>,
}

/// An instance that is online.
pub(super) struct Driver {
    supervisor: Supervisor,
    server: Server,
    role: RoleFile,
    watches: Arc<Watches>,
    channel: RecordChannel,
    upkeep: Upkeep,
    startup: StartupWatch,
    /// The part of the configuration that the last failed start is blamed on.
    failed_part: Part,
    /// The origin of the supervisor's clock.
    created_at: Instant,
    /// When `postmaster.pid` is next read.
    status_check_at: Instant,
}

impl Driver {
    pub(super) fn new(
        server: Server,
        channel: RecordChannel,
        role: RoleFile,
        watches: Arc<Watches>,
    ) -> OperationResult<Self> {
        let is_running = server.program.check_running().is_success();
        Ok(Self {
            supervisor: Supervisor::new(role.read()?.unwrap_or(Role::Replica), is_running),
            server,
            role,
            watches,
            channel,
            upkeep: Upkeep::default(),
            startup: StartupWatch::default(),
            failed_part: Part::Settings,
            created_at: Instant::now(),
            status_check_at: Instant::now(),
        })
    }

    pub(super) fn host(&self) -> &Host {
        &self.server.host
    }

    pub(super) fn set_spec(&mut self, spec: &Arc<Spec>) {
        if !Arc::ptr_eq(&self.server.spec, spec) {
            self.server.spec = spec.clone();
            self.supervisor.retry_now();
        }
    }

    /// Runs one step, and returns the pause before the next. An error is a failure of the resource.
    pub(super) async fn run_step(&mut self) -> OperationResult<impl Future<Output = ()> + use<>> {
        let Some(view) = self.channel.current_view() else {
            return Ok(self.channel.wait_for_view(VIEW_POLL_INTERVAL));
        };
        self.supervisor.begin_step(self.current_moment(), self.role.read()?.unwrap_or(Role::Replica));
        if self.server.attributes.take_flag(CLONE_REQUEST_SUBJECT) {
            self.supervisor.request_clone();
        }
        let of_primary = view.source().and_then(|primary| self.read_serving(&primary.name));
        self.watches.probe.watch_primary(of_primary == Some(Serving::No));
        let interval = self.follow_instructions(&view).await?;
        self.announce_serving(self.supervisor.to_announcement());
        Ok(self.channel.wait_for_view(interval.unwrap_or_default()))
    }

    /// Makes the server the primary. It acknowledges no write until the next steps have configured its replicas.
    pub(super) async fn promote_server(&mut self) -> OperationResult<()> {
        if self.role.read()? == Some(Role::Primary) {
            return Ok(());
        }
        self.supervisor.begin_promotion(self.current_moment());
        loop {
            let view = self
                .channel
                .current_view()
                .ok_or_else(|| failed("the type needs a cluster with protocol 3"))?;
            let Some(interval) = self.follow_instructions(&view).await? else { return Ok(()) };
            self.channel.wait_for_view(interval).await;
            self.supervisor.continue_promotion();
        }
    }

    /// Shuts the primary down, so that its replicas receive all WAL. The next step starts it as a standby.
    pub(super) async fn demote_server(&mut self, deadline: Duration) -> OperationResult<()> {
        if self.role.read()? != Some(Role::Primary) {
            return Ok(());
        }
        self.role.write(Role::Replica)?;
        self.supervisor.begin_step(self.current_moment(), Role::Replica);
        self.send_state(ReplicationState::Recovering);
        self.hand_over_wal(deadline).await
    }

    /// Called after the resource has stopped. Errors do not fail the stop, because a failed disk must not delay a failover.
    pub(super) async fn clean_up(mut self) {
        self.forget_server();
        self.announce_serving(Serving::Unknown);
        let received = self.supervisor.received_end();
        let write = move |dir: &Path| {
            data_dir::mark_standby(dir)?;
            received.map_or(Ok(()), |offset| received_end::save_offset(dir, offset))
        };
        let written = timeout(CLEAN_UP_TIMEOUT, self.server.host.with_data_dir(write)).await;
        if let Err(failure) = written.unwrap_or_else(|_| Err(failed("the write timed out")))
            && received.is_some()
        {
            tracing::warn!(
                id = %self.server.spec.id,
                "cannot save the received WAL position, so the next start may not detect damaged WAL: {}; check the free space \
                 and the disk of the data directory with `df` and `dmesg`",
                failure.text
            );
        }
        drop(std::fs::remove_dir_all(&self.server.host.files_dir));
    }

    /// Returns the pause after the step, or `None` if the step has completed a promotion.
    async fn follow_instructions(&mut self, view: &ReplicationView) -> OperationResult<Option<Duration>> {
        let settings = &self.to_settings(view);
        loop {
            let vitals = &self.read_vitals(view);
            let cx = Context { now: self.current_moment(), view, settings, vitals };
            match self.supervisor.next_instruction(&cx) {
                Instruction::Observe(query) => {
                    let answer = self.answer_query(view, query).await;
                    self.supervisor.record_answer(&Context { now: self.current_moment(), ..cx }, answer);
                }
                Instruction::Act(action) => {
                    let effect = self.perform_action(&cx, &action).await;
                    self.supervisor.record_effect(
                        &Context { now: self.current_moment(), ..cx },
                        &action,
                        effect,
                    );
                }
                Instruction::Finish(Ending::Pause { report, interval }) => {
                    report.into_iter().for_each(|report| self.channel.send_report(*report));
                    return Ok(Some(interval));
                }
                Instruction::Finish(Ending::Promoted) => return Ok(None),
                Instruction::Finish(Ending::Failed(failure)) => return Err(failure),
            }
        }
    }

    fn current_moment(&self) -> Moment {
        Moment(self.created_at.elapsed())
    }

    fn to_settings(&self, view: &ReplicationView) -> Settings {
        let Spec { synchronous_replicas, is_strict, service_timeout, ref data_dir, .. } = *self.server.spec;
        Settings {
            group: self.server.group_name(),
            node: self.server.node_name().to_owned(),
            data_dir: data_dir.display().to_string(),
            synchronous_replicas,
            is_strict,
            service_timeout,
            outside_source: match self.server.outside_source(view) {
                Some(_) => OutsideSource::Followed,
                None if self.server.spec.source.is_some() => OutsideSource::Ignored,
                None => OutsideSource::Unset,
            },
            upstream: standby::find_upstream(&self.server, view),
        }
    }

    fn read_vitals(&self, view: &ReplicationView) -> Vitals {
        let (server, flush) = (&self.server, &self.watches.flush);
        let peers = view.peers.iter().filter_map(|peer| Some((peer.id, self.read_serving(&peer.name)?)));
        Vitals {
            probe: self.watches.probe.current_result(),
            peers: peers.collect(),
            disk_failure: flush.find_problem(&server.host.data_dir, server.spec.flush_timeout),
            refusal: self.watches.refusal.lock().clone(),
            rejection: self.upkeep.rollout.describe_rejection(&server.spec),
            has_new_parameters: self.upkeep.rollout.has_new_config(&server.spec),
            is_sluggish: !server.has_session() || flush.stall_duration() >= flush_watch::PROBE_INTERVAL,
        }
    }

    fn read_serving(&self, node: &str) -> Option<Serving> {
        let value = self.server.attributes.read_value(node, SERVING_ATTRIBUTE)?;
        SERVING_VALUES.iter().find(|(_, text)| *text == value).map(|(serving, _)| *serving)
    }

    fn announce_serving(&self, serving: Serving) {
        for (_, text) in SERVING_VALUES.iter().filter(|(value, _)| *value == serving) {
            self.server.attributes.announce_value(SERVING_ATTRIBUTE, (*text).to_owned());
        }
    }

    fn send_state(&mut self, state: ReplicationState) {
        self.channel.send_report(self.supervisor.create_report(state));
    }

    async fn answer_query(&mut self, view: &ReplicationView, query: Query) -> OperationResult<Observation> {
        let Self { server, upkeep, watches, channel, startup, .. } = self;
        Ok(match query {
            Query::Process { is_ready } => Observation::Process(self.observe_process(is_ready).await),
            Query::StartError => {
                let log = start::read_start_log(server).await;
                self.failed_part = Part::from_start_log(&log);
                Observation::StartError(start::find_start_error(&log))
            }
            Query::LowLimits => {
                let control = ControlData::read(&server.host).await?;
                Observation::LowLimits(server.find_low_limits(&control).await.unwrap_or_default())
            }
            Query::OtherSettings { error, may_retry } => {
                let choice =
                    upkeep.rollout.choose_other_settings(server, (self.failed_part, &error), may_retry);
                Observation::OtherSettings(choice.await?)
            }
            Query::Contents => {
                Observation::Contents(server.host.with_data_dir(data_dir::inspect_contents).await?)
            }
            Query::Database { is_retry } => {
                Observation::Database(inspect_database(server, view, is_retry).await?)
            }
            Query::Control => Observation::Control(server.read_control_data().await?.to_control()),
            Query::Markers => Observation::Markers(server.read_markers().await?),
            Query::Server => Observation::Server(self.observe_server(view).await),
            Query::Startup => Observation::Startup(startup.observe_startup(&server.program)),
            Query::Timeline => {
                Observation::Timeline(server.identify_system().await.ok().map(|own| own.timeline))
            }
            Query::Upstream => Observation::Upstream(standby::read_upstream(server).await?),
            Query::Standby => self.observe_standby(view).await?,
            Query::Position { known } => Observation::Position(standby::find_position(server, known).await?),
            Query::Source { offset } => Observation::Source(remote::ask_primary(server, view, offset).await),
            Query::CloneSource => Observation::CloneSource(remote::check_clone_source(server, view).await),
            Query::ReplayBlocker => Observation::ReplayBlocker(replay::find_replay_blocker(server).await?),
            Query::Primary => Observation::Primary(
                upkeep.primary.read_status(server, view, &watches.flush, &upkeep.logical_slots).await?,
            ),
            Query::Upkeep(duty) => Observation::Upkeep(
                upkeep.maintain_server(server, view, channel, &watches.probe, &duty).await,
            ),
        })
    }

    /// After SIGTERM, a server would refuse connections for as long as any session is open, so this closes its own.
    async fn observe_process(&mut self, is_ready: bool) -> Process {
        let state = self.server.program.check_running();
        if !state.is_success() {
            return Process::Exited(state);
        } else if is_ready && Instant::now() >= self.status_check_at {
            self.status_check_at = Instant::now() + STATUS_CHECK_INTERVAL;
            let reading = self.server.host.with_data_dir(|dir| Ok(pid_file::is_stopping(dir)));
            if timeout(STATUS_CHECK_INTERVAL, reading).await == Ok(Ok(true)) {
                self.server.close_session();
                return Process::ShuttingDown;
            }
        }
        Process::Running
    }

    async fn observe_server(&mut self, view: &ReplicationView) -> ServerState {
        self.upkeep.has_outdated_sessions |= roles::update_password_file(&self.server, view);
        let error = match self.server.try_query("SELECT pg_is_in_recovery()").await {
            Ok(rows) if rows.first().is_some_and(|row| row.is_true(0)) => return ServerState::Standby,
            Ok(_) => return ServerState::Writable,
            Err(QueryError::Io(error)) if error.kind() == std::io::ErrorKind::TimedOut => {
                return ServerState::Unresponsive;
            }
            Err(error) => error,
        };
        self.watches.flush.record_waiters(false);
        let problem = failed(format!("the cluster cannot connect to the server: {error}"));
        if error.is_transient() {
            ServerState::Refusing { error: error.to_string(), work: measure_recovery(&self.server.program) }
        } else if error.is_denial() || error.is_overload() || error.is_lock_timeout() {
            ServerState::Inaccessible(problem)
        } else {
            ServerState::Broken(problem)
        }
    }

    async fn observe_standby(&mut self, view: &ReplicationView) -> OperationResult<Observation> {
        let status = standby::read_status(&mut self.server, &mut self.startup).await?;
        self.watches.flush.record_position(status.received);
        if status.stream.is_some() {
            self.upkeep.logical_slots.remember_primary_slots(&self.server, view);
        }
        Ok(Observation::Standby(status))
    }

    async fn perform_action(&mut self, cx: &Context<'_>, action: &Action) -> OperationResult<Effect> {
        let view = cx.view;
        match action {
            Action::Start(options) => self.start_server(view, options).await?,
            Action::MarkReady => self.mark_ready().await?,
            Action::Stop(Urgency::Orderly) => self.stop_server(RESTART_TIMEOUT).await?,
            Action::Stop(Urgency::Kill) => self.stop_server(Duration::ZERO).await?,
            Action::MeasureEnd => {
                self.stop_server(RESTART_TIMEOUT).await?;
                return Ok(Effect::Measured(self.server.read_control_data().await?.to_control()));
            }
            Action::FinishShutdown { is_promoted_again } => {
                let Server { program, host, .. } = &self.server;
                shutdown::finish_shutdown(program, host, &mut self.channel, *is_promoted_again).await?;
            }
            Action::HandOverLog => self.hand_over_wal(FOREIGN_SHUTDOWN_TIMEOUT).await?,
            Action::StopWritable { is_claimed } => self.stop_writable(*is_claimed).await?,
            Action::PreventStart => self.server.host.with_data_dir(start_guard::prevent_start).await?,
            Action::Follow(upstream) => self.follow_primary(view, upstream.as_ref()).await?,
            Action::Initialize => {
                self.send_state(ReplicationState::Recovering);
                promotion::initialize_database(&mut self.server).await?;
            }
            Action::Clone { may_use_backup } => {
                let (server, transfer) = self.prepare_transfer(cx, ReplicationState::Cloning);
                return clone::clone_primary(server, view, transfer, *may_use_backup).await;
            }
            Action::Rewind { fork, end } => return self.rewind_data(cx, *fork..end.offset).await,
            Action::SetAside(reason) => {
                self.stop_server(RESTART_TIMEOUT).await?;
                repair::set_data_aside(&self.server, &self.channel, reason).await?;
            }
            Action::Request(change) => {
                return Ok(Effect::Requested(self.channel.send_request(view.record.version, change.clone())));
            }
            Action::Promote { timeline, epoch } => self.signal_promotion(view, *timeline, *epoch).await?,
            Action::EndConflicts => replay::end_conflicts(&mut self.server).await?,
            Action::ResumeReplay => replay::resume_replay(&mut self.server).await?,
            Action::RepairLog => short_segments::repair_wal_files_of_standby(&mut self.server).await?,
            Action::MarkDamagedLog => self.server.host.with_data_dir(data_dir::mark_damaged_wal).await?,
            Action::BecomePrimary => self.become_primary().await?,
            Action::Await(order) => commits::await_replicas(&self.server, view.record.epoch, order)?,
            Action::Confirm if self.upkeep.primary.is_in_effect(&mut self.server).await? => {
                return Ok(Effect::Confirmed);
            }
            Action::Confirm => {}
        }
        Ok(Effect::Done)
    }

    /// Forgets what was known about the previous server process.
    fn forget_server(&mut self) {
        self.server.close_session();
        self.upkeep.forget_server();
        self.startup = StartupWatch::default();
        self.watches.flush.set_host(None);
        self.watches.probe.forget_results();
    }

    async fn start_server(&mut self, view: &ReplicationView, options: &StartOptions) -> OperationResult<()> {
        let job = start::prepare_start(&mut self.server, &mut self.upkeep.rollout, view, options).await?;
        self.forget_server();
        // An early exit is found by the next step, like any other failed start.
        drop(self.server.program.start(job).await);
        Ok(())
    }

    /// Stops the server, and leaves the resource online.
    async fn stop_server(&mut self, deadline: Duration) -> OperationResult<()> {
        self.forget_server();
        if self.role.read()? != Some(Role::Primary) {
            self.announce_serving(Serving::Unknown);
        }
        shutdown::shut_down(&self.server.program, Some(&self.server.host), deadline).await;
        self.server.program.kill_leftovers().await
    }

    async fn hand_over_wal(&mut self, deadline: Duration) -> OperationResult<()> {
        self.forget_server();
        shutdown::hand_over_wal(&self.server.program, &self.server.host, deadline).await
    }

    async fn stop_writable(&mut self, is_claimed: bool) -> OperationResult<()> {
        let marked =
            self.server.host.with_data_dir(move |dir| Marker::UnclaimedTimeline.set(dir, !is_claimed)).await;
        self.stop_server(RESTART_TIMEOUT).await.and(marked)
    }

    async fn mark_ready(&mut self) -> OperationResult<()> {
        let is_primary = self.role.read()? == Some(Role::Primary);
        let prepare = move |dir: &Path| {
            // This must be durable before the server can be promoted.
            Marker::Rewound.set(dir, false)?;
            if is_primary { start_guard::prevent_start(dir) } else { Ok(()) }
        };
        self.server.host.with_data_dir(prepare).await?;
        self.watches.flush.set_host(Some(&self.server.host));
        Ok(())
    }

    async fn follow_primary(
        &mut self,
        view: &ReplicationView,
        upstream: Option<&Upstream>,
    ) -> OperationResult<()> {
        let server = &self.server;
        if upstream.is_some() {
            server.host.with_data_dir(archive::give_up_archiving).await?;
        }
        standby::standby_settings(server, view, upstream, self.upkeep.logical_slots.is_copying)
            .write(&server.host)?;
        server.reload_server();
        // It would wait for a lost primary until TCP gives up, and a promotion waits for it.
        Child::SlotSync.terminate_all(&server.program);
        self.startup = StartupWatch::default();
        Ok(())
    }

    fn prepare_transfer(&mut self, cx: &Context<'_>, state: ReplicationState) -> (&mut Server, Transfer<'_>) {
        let (epoch, progress_timeout) = (cx.view.record.epoch, cx.progress_timeout());
        let report = self.supervisor.create_report(state);
        (&mut self.server, Transfer { channel: &mut self.channel, epoch, progress_timeout, report })
    }

    async fn rewind_data(
        &mut self,
        cx: &Context<'_>,
        diverged: std::ops::Range<u64>,
    ) -> OperationResult<Effect> {
        self.send_state(ReplicationState::Rewinding);
        self.stop_server(RESTART_TIMEOUT).await?;
        let (server, transfer) = self.prepare_transfer(cx, ReplicationState::Rewinding);
        repair::rewind_data(server, cx.view, transfer, diverged).await
    }

    async fn signal_promotion(
        &mut self,
        view: &ReplicationView,
        timeline: u64,
        epoch: u64,
    ) -> OperationResult<()> {
        if self.server.has_session() {
            short_segments::repair_wal_files_of_standby(&mut self.server).await?;
            // The checkpoint after the promotion would remove the WAL that a rewind of the former primary needs.
            drop(slots::ensure_replica_slots(&mut self.server, view).await);
        }
        promotion::signal_promotion(&self.server, timeline, epoch).await
    }

    async fn become_primary(&mut self) -> OperationResult<()> {
        self.role.write(Role::Primary)?;
        self.mark_ready().await
    }
}

/// Reads the data of a stopped server, and announces how far it has archived if it was the primary.
async fn inspect_database(
    server: &mut Server,
    view: &ReplicationView,
    is_retry: bool,
) -> OperationResult<Database> {
    if is_retry {
        server.resolve_host().await?;
    }
    let control = server.read_control_data().await?;
    let config_dir = server.host.config_dir().to_owned();
    let restore = server.host.with_data_dir(move |dir| restore::find_request(dir, &config_dir)).await?;
    let received_end = server.host.with_data_dir(received_end::read_offset).await?;
    let received_end = received_end.transpose().map_err(|damaged| failed(damaged.to_string()))?;
    let mut adoption_obstacle = None;
    if restore.is_none() && server.outside_source(view).is_none() {
        archive::announce_final_progress(server, view, &control).await;
        if view.record.identity.is_none() && control.is_shut_down {
            adoption_obstacle = preflight::check_unlogged_tables(&server.host).await.err();
        }
    }
    Ok(Database { control: control.to_control(), restore, received_end, adoption_obstacle })
}
