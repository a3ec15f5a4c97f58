//! A model of a database server, which answers the queries of the real supervisor and performs its actions.

use super::asset::Asset;
use super::data::Directory;
use super::statistics::Situation;
use crate::tests::cluster::specification::{id, index};
use crate::tests::cluster::world::World;
use model::NodeId;
use model::stored::{DataIdentity, Lineage};
use replica_supervision::{
    Action, Activity, Contents, Control, Database, Effect, Findings, Markers, Observation, PendingRestart,
    PrimaryStatus, Process, Query, ServerState, Serving, SourceFacts, StandbyStatus, StartMode, StartOptions,
    Startup, Stream, Upstream,
};
use resource_api::replication::ReplicationView;
use resource_api::{Failure, Outcome};

/// The state of the server's process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Stopped,
    /// It refuses connections until this time.
    Recovering(u64),
    /// It refuses connections, and makes no progress.
    Hung,
    Accepting,
}

/// The state of a server, which outlives monitors.
#[derive(Debug, Default)]
pub(super) struct Server {
    pub(super) phase: Phase,
    pub(super) is_writable: bool,
    /// The primary that a standby follows, and its epoch.
    pub(super) source: Option<(usize, u64)>,
    /// The replicas that commits wait for; `None` while all are blocked.
    pub(super) awaited: Option<Vec<NodeId>>,
    /// The writes that are not acknowledged yet, each after its offset.
    pub(super) commits: Vec<(u64, u64)>,
    /// It waits for an archive that does not respond, so it neither streams nor leaves recovery.
    pub(super) waits_for_archive: bool,
    pub(super) needs_restart: bool,
    /// The reason for which its supervisor has given up.
    pub(super) failure: Option<Outcome>,
    /// The node attribute.
    pub(super) announcement: Serving,
    bypasses_archive: bool,
    /// The epoch with which it has been told to leave recovery.
    promotion: Option<u64>,
}

pub(super) fn to_upstream((node, epoch): (usize, u64)) -> Upstream {
    Upstream(format!("{node} {epoch}"))
}

/// The primary that a standby can follow, and its epoch.
pub(super) fn find_source(view: &ReplicationView) -> Option<(usize, u64)> {
    view.source().map(|peer| (index(peer.id), view.record.epoch))
}

fn failed(text: &str) -> Outcome {
    Outcome::failed(Failure::Generic, text)
}

fn identity_of(directory: &Directory) -> DataIdentity {
    DataIdentity { id: directory.identity.to_string(), format: 15 }
}

impl World {
    pub(super) fn server(&self, node: usize, asset: Asset) -> Option<&Server> {
        self.swarm.nodes[node].kernel.activation(asset).map(|activation| &activation.server)
    }

    pub(super) fn server_mut(&mut self, node: usize, asset: Asset) -> &mut Server {
        &mut self.kernel(node).activation_mut(asset).unwrap().server
    }

    pub(super) fn stop_server(&mut self, node: usize, asset: Asset) {
        let server = self.server_mut(node, asset);
        *server = Server { announcement: server.announcement, ..Server::default() };
    }

    /// Lets time pass for a server.
    pub(super) fn advance_server(&mut self, node: usize, asset: Asset) {
        let (now_us, is_streaming) = (self.now_us, self.stream_source(node, asset).is_some());
        let is_archive_blocked = self.has_defect(node, asset, super::defects::Defect::BlockedArchive);
        let is_damaged = self.directory(node, asset).is_some_and(|directory| directory.is_damaged);
        let server = self.server_mut(node, asset);
        let reads_archive = server.phase != Phase::Stopped && !server.is_writable && !server.bypasses_archive;
        server.waits_for_archive = is_archive_blocked && reads_archive && !is_streaming;
        match server.phase {
            _ if server.waits_for_archive => {}
            Phase::Recovering(until_us) if until_us <= now_us && is_damaged => self.stop_server(node, asset),
            Phase::Recovering(until_us) if until_us <= now_us => server.phase = Phase::Accepting,
            Phase::Accepting if let Some(epoch) = server.promotion.take() => {
                (server.is_writable, server.source) = (true, None);
                let directory = self.directory_mut(node, asset);
                directory.forks.push(directory.end());
                directory.timeline = epoch;
            }
            _ => {}
        }
    }

    fn read_directory(&self, node: usize, asset: Asset) -> Result<&Directory, Outcome> {
        self.directory(node, asset).ok_or_else(|| failed("the data directory is missing"))
    }

    fn read_control(&self, node: usize, asset: Asset) -> Result<Control, Outcome> {
        let directory = self.read_directory(node, asset)?;
        let (identity, reached) = (identity_of(directory), directory.end());
        Ok(Control { identity, reached, is_backup: false, is_standby_shut_down: true })
    }

    /// The data of the group's primary, if it answers.
    fn ask_primary(&self, node: usize, asset: Asset, view: &ReplicationView) -> Result<&Directory, Outcome> {
        let primary = find_source(view).filter(|(primary, _)| self.can_connect(node, *primary, asset));
        let directory = primary.and_then(|(primary, _)| self.directory(primary, asset));
        let is_recorded = |directory: &&Directory| Some(identity_of(directory)) == view.record.identity;
        directory.filter(is_recorded).ok_or_else(|| failed("the primary does not answer"))
    }

    pub(super) fn answer_query(
        &mut self,
        node: usize,
        asset: Asset,
        view: &ReplicationView,
        query: &Query,
    ) -> Result<Observation, Outcome> {
        self.advance_server(node, asset);
        let has_log = !self.draw(self.swarm.features.failure_per_mille);
        let (server, directory) = (self.server(node, asset).unwrap(), self.read_directory(node, asset));
        let work =
            Some(if server.phase == Phase::Hung || server.waits_for_archive { 0 } else { self.now_us });
        let activity = if server.waits_for_archive { Activity::Restoring } else { Activity::Working };
        Ok(match query {
            Query::Process { .. } if server.phase == Phase::Stopped => {
                Observation::Process(Process::Exited(failed("the server has exited")))
            }
            Query::Process { .. } => Observation::Process(Process::Running),
            Query::StartError => Observation::StartError("the checkpoint record is invalid".to_owned()),
            Query::LowLimits => Observation::LowLimits(Vec::new()),
            Query::OtherSettings { .. } => Observation::OtherSettings(false),
            Query::Contents => Observation::Contents(directory.map_or(Contents::Empty, Directory::contents)),
            Query::Database { .. } => {
                let control = self.read_control(node, asset)?;
                Observation::Database(Database {
                    control,
                    restore: None,
                    received_end: None,
                    adoption_obstacle: None,
                })
            }
            Query::Control => Observation::Control(self.read_control(node, asset)?),
            Query::Markers => {
                let has_unclaimed_timeline = directory.is_ok_and(|it| it.has_unclaimed_timeline);
                Observation::Markers(Markers { has_unclaimed_timeline, ..Markers::default() })
            }
            Query::Server => Observation::Server(match (server.phase, server.is_writable) {
                (Phase::Accepting, true) => ServerState::Writable,
                (Phase::Accepting, false) => ServerState::Standby,
                _ => ServerState::Refusing { error: "it is in recovery".to_owned(), work },
            }),
            Query::Startup => Observation::Startup(Startup { activity, work, has_receiver: false }),
            Query::Timeline => Observation::Timeline(Some(directory?.timeline)),
            Query::Upstream => Observation::Upstream(server.source.map(to_upstream)),
            Query::Source { .. } => {
                let answer = self.ask_primary(node, asset, view);
                Observation::Source(answer.map(|_| SourceFacts { has_checkpoint: true, has_log }))
            }
            Query::CloneSource => Observation::CloneSource(self.ask_primary(node, asset, view).map(drop)),
            // The other queries need a connection.
            _ if server.phase != Phase::Accepting => return Err(failed("the server closed the connection")),
            Query::Standby => Observation::Standby(self.read_standby(node, asset, activity)?),
            Query::Position { .. } => Observation::Position(directory?.end()),
            Query::ReplayBlocker => Observation::ReplayBlocker(None),
            Query::Primary => Observation::Primary(self.read_primary(node, asset, view)?),
            Query::Upkeep(_) => Observation::Upkeep(self.find_restart(node, asset, view)),
        })
    }

    fn read_standby(&self, node: usize, asset: Asset, activity: Activity) -> Result<StandbyStatus, Outcome> {
        let (server, end) = (self.server(node, asset).unwrap(), self.read_directory(node, asset)?.end());
        let primary = self.stream_source(node, asset).and_then(|source| self.directory(source, asset));
        Ok(StandbyStatus {
            replayed: end.offset,
            received: end.offset,
            is_record_complete: true,
            stream: primary
                .map(|it| Stream { timeline: Some(end.timeline), primary_end: Some(it.end().offset) }),
            activity,
            is_drained: server.source.is_none() && !server.waits_for_archive,
        })
    }

    fn read_primary(
        &self,
        node: usize,
        asset: Asset,
        view: &ReplicationView,
    ) -> Result<PrimaryStatus, Outcome> {
        let directory = self.read_directory(node, asset)?;
        let peers = view.peers.iter().map(|peer| peer.id);
        Ok(PrimaryStatus {
            lineage: Lineage { timeline: directory.timeline, forks: directory.forks.clone() },
            flushed: directory.end().offset,
            record_end: Some(directory.end().offset),
            awaited: self.server(node, asset).unwrap().awaited.clone(),
            replicas: peers
                .filter_map(|peer| Some((peer, self.flushed_offset(node, index(peer), asset)?)))
                .collect(),
            ..PrimaryStatus::default()
        })
    }

    fn find_restart(&self, node: usize, asset: Asset, view: &ReplicationView) -> Findings {
        let needs_restart = |node| self.server(node, asset).is_some_and(|server| server.needs_restart);
        let finished = view.peers.iter().map(|peer| index(peer.id)).filter(|peer| !needs_restart(*peer));
        let restart =
            PendingRestart { subject: "the restart".to_owned(), finished: finished.map(id).collect() };
        Findings { restart: needs_restart(node).then_some(restart), ..Findings::default() }
    }

    /// The driver handles [`Action::Request`].
    pub(super) fn perform_action(
        &mut self,
        node: usize,
        asset: Asset,
        view: &ReplicationView,
        action: &Action,
    ) -> Result<Effect, Outcome> {
        match action {
            Action::Start(options) => self.start_server(node, asset, options),
            Action::Stop(_) | Action::FinishShutdown { .. } | Action::HandOverLog => {
                self.stop_server(node, asset);
            }
            Action::MeasureEnd => {
                self.stop_server(node, asset);
                return self.read_control(node, asset).map(Effect::Measured);
            }
            Action::StopWritable { is_claimed } => {
                self.directory_mut(node, asset).has_unclaimed_timeline = !is_claimed;
                self.stop_server(node, asset);
            }
            Action::Follow(upstream) => {
                self.server_mut(node, asset).source = upstream.as_ref().and(find_source(view));
            }
            Action::Initialize => {
                *self.directory_mut(node, asset) =
                    Directory { identity: self.rng.next_u64(), timeline: 1, ..Directory::default() };
            }
            Action::Clone { .. } => {
                *self.directory_mut(node, asset) = self.ask_primary(node, asset, view)?.clone();
                return Ok(Effect::Cloned { is_from_backup: false });
            }
            Action::Rewind { .. } => return self.rewind_data(node, asset, view),
            Action::SetAside(_) => {
                self.stop_server(node, asset);
                self.remove_directory(node, asset);
                self.swarm.statistics.count(Situation::DataSetAside);
            }
            Action::Promote { epoch, .. } => {
                self.directory_mut(node, asset).has_unclaimed_timeline = false;
                self.server_mut(node, asset).promotion = Some(*epoch);
            }
            Action::BecomePrimary => self.set_primary(node, asset, true),
            Action::Await(replicas) => self.server_mut(node, asset).awaited = Some(replicas.clone()),
            Action::Confirm => return Ok(Effect::Confirmed),
            Action::MarkReady | Action::PreventStart | Action::EndConflicts | Action::Request(_) => {}
            Action::ResumeReplay | Action::RepairLog => {}
            Action::MarkDamagedLog => {
                panic!("n{node} reports a damaged log, but replays everything that it has")
            }
        }
        Ok(Effect::Done)
    }

    fn start_server(&mut self, node: usize, asset: Asset, options: &StartOptions) {
        let phase = Phase::Recovering(self.now_us + self.rng.within(1_000, 250_000));
        let server = self.server_mut(node, asset);
        assert_eq!(server.phase, Phase::Stopped, "a running server is started");
        server.phase = phase;
        server.is_writable = options.mode == StartMode::Primary;
        server.bypasses_archive = options.bypasses_archive;
        if options.mode == StartMode::Primary {
            self.swarm.statistics.count(Situation::PrimaryRestarted);
        } else if options.bypasses_archive {
            self.swarm.statistics.count(Situation::ArchiveBypassed);
        }
    }

    fn rewind_data(&mut self, node: usize, asset: Asset, view: &ReplicationView) -> Result<Effect, Outcome> {
        self.stop_server(node, asset);
        let source = self.ask_primary(node, asset, view)?.clone();
        if self.draw(self.swarm.features.failure_per_mille) {
            return Ok(Effect::RewindImpossible("the rewind fails".to_owned()));
        } else if self.draw(self.swarm.features.failure_per_mille) {
            self.directory_mut(node, asset).is_half_rewound = true;
            return Err(failed("the rewind is interrupted"));
        }
        *self.directory_mut(node, asset) = source;
        self.swarm.statistics.count(Situation::ReplicaRewound);
        Ok(Effect::Done)
    }
}
