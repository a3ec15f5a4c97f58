//! Tests of the deadlines and of the rules about serving clients. The cluster simulation checks the rules about data.

use crate::*;
use model::stored::{
    DataIdentity, Lineage, LogPosition, ReplicaChange, ReplicaRecord, ReplicationReport, ReplicationState,
};
use model::{Moment, NodeId, Secret};
use resource_api::replication::{Peer, ReplicationView};
use resource_api::{Outcome, Role};
use std::time::Duration;

const ME: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);
const END: LogPosition = LogPosition { timeline: 1, offset: 100 };

/// An instance in a group of two members, with a server that answers as the fields say.
struct Instance {
    supervisor: Supervisor,
    role: Role,
    now: Moment,
    view: ReplicationView,
    vitals: Vitals,
    /// `None` while no server runs.
    server: Option<ServerState>,
    /// The state after each start.
    started_server: Option<ServerState>,
    /// The end of the received log, while the standby streams.
    streamed: Option<u64>,
    /// The end of the last complete record that the server reports as received, if that is not the end of replay.
    unreplayed_end: Option<u64>,
    saved_received_end: Option<u64>,
    replayed: u64,
    /// Whether a standby records the end of its replay when it shuts down.
    is_end_measurable: bool,
    replay_blocker: Option<ReplayBlocker>,
    markers: Markers,
    contents: Contents,
    activity: Activity,
    timeline: u64,
    has_primary_log: bool,
    outside_source: OutsideSource,
    is_promoting: bool,
    /// The actions so far, each with its time in seconds.
    actions: Vec<(u64, Action)>,
    report: ReplicationReport,
}

fn control() -> Control {
    let identity = DataIdentity { id: "7".to_owned(), format: 15 };
    Control { identity, reached: END, is_backup: false, is_standby_shut_down: true }
}

fn refusing(work: Option<u64>) -> Option<ServerState> {
    Some(ServerState::Refusing { error: "it is in recovery".to_owned(), work })
}

impl Instance {
    fn new(role: Role) -> Self {
        let primary = Some(if role == Role::Primary { ME } else { OTHER });
        let record = ReplicaRecord {
            identity: Some(control().identity),
            epoch: 1,
            primary,
            in_sync: [ME, OTHER].into(),
            lineage: Some(Lineage { timeline: 1, forks: Vec::new() }),
            ..ReplicaRecord::default()
        };
        let (name, addresses) = ("n2".to_owned(), Vec::new());
        let peers =
            vec![Peer { id: OTHER, name, addresses, is_up: true, is_fit: true, is_move_target: false }];
        let password = Secret::new("");
        Self {
            supervisor: Supervisor::new(role, true),
            role,
            now: Moment::default(),
            view: ReplicationView {
                me: ME,
                addresses: Vec::new(),
                record,
                designated: primary,
                peers,
                is_frozen: false,
                password,
            },
            vitals: Vitals {
                probe: Probe::Passed,
                peers: [(OTHER, Serving::Yes)].into(),
                ..Vitals::default()
            },
            server: Some(if role == Role::Primary { ServerState::Writable } else { ServerState::Standby }),
            started_server: Some(ServerState::Standby),
            streamed: None,
            unreplayed_end: None,
            saved_received_end: None,
            replayed: END.offset,
            is_end_measurable: false,
            replay_blocker: None,
            markers: Markers::default(),
            contents: Contents::Database,
            activity: Activity::Sleeping,
            timeline: 1,
            has_primary_log: true,
            outside_source: OutsideSource::Unset,
            is_promoting: false,
            actions: Vec::new(),
            report: ReplicationReport::default(),
        }
    }

    fn answer(&self, query: &Query) -> Observation {
        let activity = self.activity;
        match query {
            Query::Process { .. } if self.server.is_some() => Observation::Process(Process::Running),
            Query::Process { .. } => Observation::Process(Process::Exited(Outcome::not_running())),
            Query::StartError => Observation::StartError("no checkpoint".to_owned()),
            Query::LowLimits => Observation::LowLimits(Vec::new()),
            Query::OtherSettings { .. } => Observation::OtherSettings(false),
            Query::Contents => Observation::Contents(self.contents),
            Query::Database { .. } => Observation::Database(Database {
                control: control(),
                restore: None,
                received_end: self.saved_received_end,
                adoption_obstacle: None,
            }),
            Query::Control => Observation::Control(control()),
            Query::Markers => Observation::Markers(self.markers),
            Query::Server => Observation::Server(self.server.clone().or(refusing(None)).unwrap()),
            Query::Startup => Observation::Startup(Startup { activity, work: Some(0), has_receiver: false }),
            Query::Timeline => Observation::Timeline(Some(1)),
            Query::Upstream => Observation::Upstream(None),
            Query::Standby => {
                let is_drained = activity == Activity::Sleeping;
                Observation::Standby(StandbyStatus {
                    replayed: self.replayed,
                    received: self.unreplayed_end.or(self.streamed).unwrap_or(100),
                    is_record_complete: self.unreplayed_end.is_some(),
                    stream: self.streamed.map(|end| Stream { timeline: Some(1), primary_end: Some(end) }),
                    activity,
                    is_drained,
                })
            }
            Query::Position { .. } => Observation::Position(LogPosition { timeline: self.timeline, ..END }),
            Query::Source { .. } => {
                assert!(self.view.source().is_some(), "an outside primary need not allow this query");
                Observation::Source(Ok(SourceFacts { has_checkpoint: true, has_log: self.has_primary_log }))
            }
            Query::CloneSource => Observation::CloneSource(Ok(())),
            Query::ReplayBlocker => Observation::ReplayBlocker(self.replay_blocker),
            Query::Primary => {
                let (awaited, replicas) = (Some(vec![OTHER]), [(OTHER, 0)].into());
                Observation::Primary(PrimaryStatus { awaited, replicas, ..PrimaryStatus::default() })
            }
            Query::Upkeep(_) => Observation::Upkeep(Findings::default()),
        }
    }

    fn perform(&mut self, action: &Action) -> Effect {
        self.actions.push((self.now.0.as_secs(), action.clone()));
        match action {
            Action::Start(options) => {
                (self.server, self.saved_received_end) = (self.started_server.clone(), None);
                self.activity = if options.bypasses_archive { Activity::Sleeping } else { self.activity };
            }
            Action::Stop(_) => self.server = None,
            Action::SetAside(_) => (self.server, self.contents) = (None, Contents::Empty),
            Action::Clone { may_use_backup } => {
                self.contents = Contents::Database;
                return Effect::Cloned { is_from_backup: *may_use_backup };
            }
            Action::MeasureEnd => {
                self.server = None;
                return Effect::Measured(Control {
                    is_standby_shut_down: self.is_end_measurable,
                    ..control()
                });
            }
            Action::Request(change) => {
                self.view.record.epoch += u64::from(matches!(change, ReplicaChange::Promote { .. }));
                self.view.record.token += 1;
                return Effect::Requested(self.view.record.token);
            }
            Action::Promote { .. } if self.activity != Activity::Restoring => {
                self.server = Some(ServerState::Writable);
            }
            Action::MarkDamagedLog => self.markers.gap = Some(Gap::DamagedLog),
            Action::BecomePrimary => (self.role, self.is_promoting) = (Role::Primary, false),
            _ => {}
        }
        Effect::Done
    }

    /// Runs the loop for this many seconds, or until it fails.
    fn run(&mut self, seconds: u64) -> Result<(), String> {
        let end = self.now.plus(Duration::from_secs(seconds));
        while self.now < end {
            match self.is_promoting {
                true => self.supervisor.continue_promotion(),
                false => self.supervisor.begin_step(self.now, self.role),
            }
            match self.run_step() {
                Ending::Failed(failure) => return Err(failure.text),
                Ending::Pause { report: Some(report), .. } => self.report = *report,
                Ending::Pause { .. } | Ending::Promoted => {}
            }
            self.now = self.now.plus(Duration::from_millis(250));
        }
        Ok(())
    }

    fn run_step(&mut self) -> Ending {
        let (view, vitals) = (&self.view.clone(), &self.vitals.clone());
        let settings = &Settings {
            group: "db".to_owned(),
            node: "n1".to_owned(),
            synchronous_replicas: 1,
            service_timeout: Duration::from_secs(15),
            outside_source: self.outside_source,
            upstream: (view.source().is_some() || self.outside_source == OutsideSource::Followed)
                .then(|| Upstream("n2".to_owned())),
            ..Settings::default()
        };
        let cx = &Context { now: self.now, view, settings, vitals };
        loop {
            match self.supervisor.next_instruction(cx) {
                Instruction::Observe(query) => self.supervisor.record_answer(cx, Ok(self.answer(&query))),
                Instruction::Act(action) => {
                    let effect = self.perform(&action);
                    self.supervisor.record_effect(cx, &action, Ok(effect));
                }
                Instruction::Finish(ending) => return ending,
            }
        }
    }

    fn begin_promotion(&mut self) {
        (self.view.designated, self.view.record.primary, self.is_promoting) = (Some(ME), Some(ME), true);
        self.supervisor.begin_promotion(self.now);
    }

    /// Stops the resource, and starts it with a new supervisor. The new server does not know what was received.
    fn restart_resource(&mut self) {
        self.saved_received_end = self.supervisor.received_end().or(self.saved_received_end);
        (self.supervisor, self.server, self.unreplayed_end) = (Supervisor::new(self.role, false), None, None);
    }

    /// The time of each start, and whether it has bypassed the archive.
    fn starts(&self) -> Vec<(u64, bool)> {
        let to_start = |(second, action): &(u64, Action)| match action {
            Action::Start(options) => Some((*second, options.bypasses_archive)),
            _ => None,
        };
        self.actions.iter().filter_map(to_start).collect()
    }

    fn has_performed(&self, action: &Action) -> bool {
        self.actions.iter().any(|(_, performed)| performed == action)
    }

    fn has_set_aside(&self) -> bool {
        self.actions.iter().any(|(_, action)| matches!(action, Action::SetAside(_)))
    }

    fn problem(&self) -> &str {
        self.report.problem.as_deref().unwrap_or_default()
    }
}

fn failing_primary() -> Instance {
    let mut primary = Instance::new(Role::Primary);
    primary.vitals.probe = Probe::Failed("no locale".to_owned());
    primary
}

#[test]
fn primary_that_serves_no_clients_fails_after_the_timeout() {
    let mut primary = failing_primary();
    assert_eq!(
        (primary.run(15), primary.problem(), primary.report.cannot_serve),
        (Ok(()), "no locale", true)
    );
    assert_eq!(primary.run(1), Err("for 15 s, no locale".to_owned()));
}

#[test]
fn primary_keeps_its_role_without_a_member_that_serves_and_in_maintenance_mode() {
    let changes: [fn(&mut Instance); 6] = [
        |it| it.vitals.peers = [(OTHER, Serving::No)].into(),
        |it| it.vitals.peers.clear(),
        |it| it.view.record.in_sync = [ME].into(),
        |it| it.view.peers[0].is_up = false,
        |it| it.view.is_frozen = true,
        |it| it.vitals.probe = Probe::Blocked("no locale".to_owned()),
    ];
    for change in changes {
        let mut primary = failing_primary();
        change(&mut primary);
        assert_eq!((primary.run(1_000), primary.problem()), (Ok(()), "no locale"));
    }
}

#[test]
fn successor_of_a_failed_primary_gives_up_only_after_it_has_served_for_ten_minutes() {
    let mut instance = Instance::new(Role::Replica);
    instance.vitals.peers = [(OTHER, Serving::No)].into();
    instance.run(1).unwrap();
    instance.begin_promotion();
    instance.vitals.peers = [(OTHER, Serving::Yes)].into();
    for (seconds_served, gives_up) in [(500, false), (601, true)] {
        instance.vitals.probe = Probe::Passed;
        instance.run(seconds_served).unwrap();
        instance.vitals.probe = Probe::Failed("no locale".to_owned());
        assert_eq!((instance.role, instance.run(100).is_err()), (Role::Primary, gives_up));
    }
}

#[test]
fn recovery_of_the_only_primary_is_ended_only_without_progress() {
    let mut primary = Instance::new(Role::Primary);
    primary.view.record.in_sync = [ME].into();
    for work in 0..10 {
        primary.server = refusing(Some(work));
        primary.run(250).unwrap();
    }
    assert_eq!(primary.problem(), "the server refuses connections: it is in recovery");
    assert!(primary.run(60).unwrap_err().contains("no progress for 5 min"));
}

#[test]
fn replica_whose_database_fails_says_so_and_names_the_remedy() {
    let mut replica = Instance::new(Role::Replica);
    replica.streamed = Some(100);
    replica.vitals.probe = Probe::Failed("no locale".to_owned());
    replica.run(100).unwrap();
    assert_eq!(
        replica.problem(),
        "no locale; if its data is damaged, run `steadfast group reclone db --on n1`"
    );
    assert_eq!((replica.report.cannot_serve, replica.supervisor.to_announcement()), (true, Serving::No));
}

#[test]
fn starts_that_fail_or_never_finish_back_off_and_name_the_remedy() {
    let cases = [
        (None, Activity::Working, "the server does not start: no checkpoint"),
        (refusing(None), Activity::Sleeping, "the server does not finish its recovery"),
        (refusing(None), Activity::Working, "the server does not finish its recovery"),
    ];
    for (server, activity, problem) in cases {
        let mut replica = Instance::new(Role::Replica);
        (replica.server, replica.started_server, replica.activity) = (server.clone(), server, activity);
        replica.run(1_000).unwrap();
        assert_eq!(replica.report.state, ReplicationState::Blocked, "{problem}");
        assert!(replica.problem().starts_with(problem) && replica.problem().ends_with("reclone db --on n1`"));
        let [.., (earlier, _), (latest, _)] = replica.starts()[..] else { panic!("{:?}", replica.actions) };
        assert!(latest - earlier >= 30, "{problem}");
    }
}

#[test]
fn requested_clone_waits_until_the_replica_has_left_the_set_and_ends_with_the_primary() {
    for has_primary in [true, false] {
        let mut replica = Instance::new(Role::Replica);
        replica.run(1).unwrap();
        replica.supervisor.request_clone();
        replica.run(10).unwrap();
        assert_eq!((&replica.server, replica.has_set_aside()), (&None, false));
        match has_primary {
            true => replica.view.record.in_sync = [OTHER].into(),
            false => replica.view.designated = None,
        }
        replica.run(1).unwrap();
        assert_eq!((replica.has_set_aside(), replica.starts().len()), (has_primary, 1));
    }
}

#[test]
fn promotion_bypasses_an_archive_that_does_not_respond() {
    let mut replica = Instance::new(Role::Replica);
    replica.run(1).unwrap();
    replica.activity = Activity::Restoring;
    replica.begin_promotion();
    replica.run(8).unwrap();
    assert_eq!((replica.role, replica.starts()), (Role::Primary, vec![(6, true)]));
}

#[test]
fn replica_that_needs_the_archive_returns_to_it_instead_of_replacing_its_data() {
    let mut replica = Instance::new(Role::Replica);
    (replica.activity, replica.has_primary_log) = (Activity::Restoring, false);
    replica.view.record.in_sync = [OTHER].into();
    while replica.starts().len() < 2 {
        assert!(replica.now.0 < Duration::from_secs(100), "no second start: {:?}", replica.actions);
        replica.run(1).unwrap();
    }
    replica.activity = Activity::Restoring;
    replica.run(100).unwrap();
    assert!(matches!(replica.starts()[..], [(10, true), (_, false)]), "{:?}", replica.actions);
    assert!(replica.problem().contains("check the WAL archive") && !replica.has_set_aside());
}

#[test]
fn replica_that_lacks_wal_keeps_its_data_while_it_is_in_sync_or_in_maintenance_mode() {
    for (is_in_sync, is_frozen, is_replaced) in
        [(true, false, false), (false, true, false), (false, false, true)]
    {
        let mut replica = Instance::new(Role::Replica);
        (replica.has_primary_log, replica.view.is_frozen) = (false, is_frozen);
        if !is_in_sync {
            replica.view.record.in_sync = [OTHER].into();
        }
        replica.run(100).unwrap();
        assert_eq!(replica.has_set_aside(), is_replaced, "in sync: {is_in_sync}, frozen: {is_frozen}");
    }
}

#[test]
fn primary_that_fails_the_connection_of_the_loop_is_replaced_unless_it_only_denies_that() {
    let error = Outcome::failed(resource_api::Failure::Generic, "no library");
    for (server, gives_up) in
        [(ServerState::Broken(error.clone()), true), (ServerState::Inaccessible(error), false)]
    {
        let mut primary = Instance::new(Role::Primary);
        primary.server = Some(server);
        assert_eq!((primary.run(20).is_err(), primary.problem()), (gives_up, "no library"));
    }
}

#[test]
fn server_that_is_restarted_on_the_claimed_timeline_claims_another_epoch() {
    let mut replica = Instance::new(Role::Replica);
    replica.activity = Activity::Restoring;
    replica.begin_promotion();
    replica.run(2).unwrap();
    replica.timeline = 2;
    replica.run(8).unwrap();
    let promotions = replica.actions.iter().filter_map(|(_, action)| match action {
        Action::Promote { timeline, epoch } => Some((*timeline, *epoch)),
        _ => None,
    });
    assert_eq!(Vec::from_iter(promotions), [(1, 2), (2, 3)]);
}

#[test]
fn replica_that_does_not_stream_from_a_working_primary_names_the_remedy() {
    let mut replica = Instance::new(Role::Replica);
    replica.run(14).unwrap();
    assert_eq!((replica.report.state, replica.problem()), (ReplicationState::Disconnected, ""));
    replica.run(6).unwrap();
    assert!(replica.problem().starts_with("the replica does not stream"), "{}", replica.problem());
    assert!(replica.problem().ends_with("reclone db --on n1`") && !replica.has_set_aside());
}

#[test]
fn backup_that_does_not_stream_is_replaced_with_a_copy_of_the_primary() {
    let mut replica = Instance::new(Role::Replica);
    replica.view.record.in_sync = [OTHER].into();
    (replica.supervisor, replica.server, replica.contents) =
        (Supervisor::new(Role::Replica, false), None, Contents::Empty);
    replica.run(100).unwrap();
    let clones = replica.actions.iter().filter_map(|(_, action)| match action {
        Action::Clone { may_use_backup } => Some(*may_use_backup),
        _ => None,
    });
    assert_eq!(Vec::from_iter(clones), [true, false]);
}

#[test]
fn copy_of_an_outside_primary_is_replaced_only_on_request() {
    let mut copy = Instance::new(Role::Replica);
    (copy.view.record, copy.view.designated) = (ReplicaRecord::default(), None);
    (copy.outside_source, copy.has_primary_log) = (OutsideSource::Followed, false);
    copy.run(100).unwrap();
    assert!(!copy.has_set_aside());
    copy.supervisor.request_clone();
    copy.run(1).unwrap();
    assert!(copy.has_set_aside());
}

#[test]
fn replay_that_leaves_received_wal_for_no_known_cause_is_reported() {
    let mut replica = Instance::new(Role::Replica);
    replica.run(2).unwrap();
    for (received, seconds, is_reported) in
        [(100, 100, false), (200, 30, false), (200, 10, true), (100, 4, false)]
    {
        replica.streamed = Some(received);
        replica.run(seconds).unwrap();
        assert_eq!(replica.report.state, ReplicationState::Streaming);
        assert_eq!(
            replica.problem().contains("replay is making no progress"),
            is_reported,
            "{received} {seconds}"
        );
    }
}

/// A replica whose primary is lost, and that has not replayed all that it has received.
fn replica_with_backlog() -> Instance {
    let mut replica = Instance::new(Role::Replica);
    replica.unreplayed_end = Some(200);
    replica.view.designated = None;
    replica.run(1).unwrap();
    replica
}

#[test]
fn replica_that_cannot_replay_its_log_is_not_promoted_even_after_a_restart() {
    let mut replica = replica_with_backlog();
    // A restarted server no longer reports what it has received.
    replica.unreplayed_end = None;
    replica.begin_promotion();
    assert_eq!(replica.run(10), Err(Gap::DamagedLog.describe().to_owned()));
    assert!(replica.has_performed(&Action::RepairLog) && replica.view.record.epoch == 1);

    (replica.supervisor, replica.is_promoting) = (Supervisor::new(Role::Replica, true), false);
    replica.run(5).unwrap();
    assert_eq!(
        (replica.report.state, replica.problem()),
        (ReplicationState::Idle, Gap::DamagedLog.describe())
    );
    replica.begin_promotion();
    assert_eq!(replica.run(10), Err(Gap::DamagedLog.describe().to_owned()));
}

#[test]
fn restarted_resource_is_promoted_only_if_it_replays_what_it_had_received() {
    for server in [Some(ServerState::Standby), refusing(None)] {
        for (received, is_promoted) in [(END.offset, true), (END.offset + 8, false)] {
            let mut replica = Instance::new(Role::Replica);
            (replica.unreplayed_end, replica.view.designated) = (Some(received), None);
            (replica.started_server, replica.is_end_measurable) = (server.clone(), true);
            for _ in 0..2 {
                replica.run(1).unwrap();
                replica.restart_resource();
            }
            replica.begin_promotion();
            let expected = match is_promoted {
                true => (Ok(()), Role::Primary),
                false => (Err(Gap::DamagedLog.describe().to_owned()), Role::Replica),
            };
            assert_eq!((replica.run(10), replica.role), expected, "{server:?}");
        }
    }
}

#[test]
fn received_end_outlasts_a_connection_attempt_and_is_replaced_by_the_next_stream() {
    for (streamed_end, role) in [(None, Role::Replica), (Some(END.offset), Role::Primary)] {
        let mut replica = replica_with_backlog();
        replica.restart_resource();
        replica.view.designated = Some(OTHER);
        replica.run(2).unwrap();
        assert!(replica.has_performed(&Action::Follow(Some(Upstream("n2".to_owned())))));
        replica.unreplayed_end = streamed_end;
        replica.begin_promotion();
        assert_eq!((replica.run(10).is_ok(), replica.role), (role == Role::Primary, role));
    }
}

#[test]
fn replica_that_cannot_replay_its_log_is_promoted_if_the_loss_is_accepted() {
    let changes: [fn(&mut ReplicaRecord); 2] =
        [|record| record.consent = Some(ME), |record| record.in_sync = [OTHER].into()];
    for change in changes {
        let mut replica = replica_with_backlog();
        change(&mut replica.view.record);
        replica.begin_promotion();
        assert_eq!((replica.run(1), replica.role), (Ok(()), Role::Primary));
    }
}

#[test]
fn promotion_does_not_wait_for_a_record_that_has_arrived_in_part() {
    let mut replica = Instance::new(Role::Replica);
    replica.streamed = Some(200);
    replica.run(1).unwrap();
    replica.begin_promotion();
    assert_eq!((replica.run(1), replica.role), (Ok(()), Role::Primary));
}

#[test]
fn promotion_ends_what_delays_replay_and_waits_for_its_end() {
    let cases = [
        (Some(ReplayBlocker::Paused), Action::ResumeReplay),
        (Some(ReplayBlocker::Query), Action::EndConflicts),
        (Some(ReplayBlocker::Limits), Action::Stop(Urgency::Orderly)),
        (None, Action::RepairLog),
    ];
    for (blocker, remedy) in cases {
        let mut replica = replica_with_backlog();
        (replica.replay_blocker, replica.activity) = (blocker, Activity::Working);
        replica.begin_promotion();
        assert_eq!((replica.run(60), replica.role), (Ok(()), Role::Replica), "{blocker:?}");
        assert!(replica.has_performed(&remedy), "{blocker:?}");
        (replica.replay_blocker, replica.replayed) = (None, 200);
        assert_eq!((replica.run(5), replica.role), (Ok(()), Role::Primary), "{blocker:?}");
    }
}
