//! Supervises the server of `ocf:heartbeat:redis`, whose agent does not know which replicas are current.
//!
//! * The primary keeps the replica record ([`tracker`]), and every instance reports its replication state.
//! * A replica that has missed the notification of a promotion is connected to the new primary.
//! * A `start` or `demote` of the agent that waits for something that cannot happen is ended ([`waits`]).
//! * The daemon relies on the lease gate only after a note has confirmed that the server is in the resource's cgroup.
//!   One that version 0.2.0 started is in a login session.
//!
//! [`server`] has the agent's parameters and the connection, and [`info`] parses the server's state.

mod info;
mod server;
mod tracker;
mod waits;

use crate::kind::MonitorContext;
use crate::types::record_channel::RecordChannel;
use info::{ConnectedReplica, ReplicationInfo};
use model::NodeId;
use model::stored::{DataIdentity, Lineage, ReplicaChange, ReplicationReport, ReplicationState};
use nonpoison::Mutex;
use process::{Cgroup, WatchedProcess};
use resource_api::replication::{Peer, ReplicationView};
use resource_api::unit_note::UnitNote;
use resource_api::{CallVerdict, FromMonitor, Instance, Note, Outcome, ResourceId, Verb};
use server::{Connection, Server};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use std::{fs, io};
use tokio::time::Instant;
use tracker::Tracker;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Longer than the 2 s for which the agent pauses all clients after a demotion.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the server's state must be unreadable before that is reported. The health check finds a crash earlier.
const UNREADABLE_REPORT_DELAY: Duration = Duration::from_secs(10);
/// How long a replica may follow another host than the primary. The agent normally corrects that first.
const REDIRECT_DELAY: Duration = Duration::from_secs(1);
/// The delay before a request for a new epoch is repeated. The record rejects it permanently after forced quorum.
const EPOCH_RETRY_DELAY: Duration = Duration::from_secs(1);
const ATTRIBUTE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const NAME_LOOKUP_INTERVAL: Duration = Duration::from_secs(10);
/// The duration of a write pause. Every poll renews it, so it ends by itself if the monitor exits.
const PAUSE_MS: &str = "1000";
const PAUSE_PROBLEM: &str =
    "writes are paused until the cluster database has recorded that a replica is stale";
/// The channel of the message that advances the replication offset of an idle primary.
const PING_CHANNEL: &str = "__steadfast__:ping";

/// The Redis server of one resource.
pub(super) struct Redis {
    id: ResourceId,
    context: Arc<MonitorContext>,
    server: Server,
    /// Outlives the supervision loop, which is created again after every notification.
    term: Mutex<PrimaryTerm>,
    /// The addresses to which the names of the peers resolve.
    resolved: Mutex<BTreeMap<NodeId, Vec<IpAddr>>>,
}

/// The state of a primary since its promotion.
#[derive(Default)]
struct PrimaryTerm {
    /// The token and the time of the latest request for a new epoch.
    request: Option<(u64, Instant)>,
    /// The epoch that this instance has begun.
    epoch: Option<u64>,
    tracker: Tracker,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The agent's `start` runs. The server may be a master until the agent demotes it, but has not been promoted.
    Starting,
    Running,
}

/// The state of one supervision loop.
struct Session {
    phase: Phase,
    channel: RecordChannel,
    connection: Option<Connection>,
    /// The primary that this replica should follow but does not, and since when.
    misdirected: Option<(NodeId, Instant)>,
    names_resolved_at: Option<Instant>,
    attribute_checked_at: Instant,
}

impl Redis {
    /// `None` for any other agent.
    pub(super) fn for_instance(instance: &Instance, context: &Arc<MonitorContext>) -> Option<Arc<Self>> {
        (instance.kind.as_str() == "ocf:heartbeat:redis").then(|| {
            let (id, context, server) =
                (instance.id.clone(), context.clone(), Server::from_instance(instance));
            Arc::new(Self { id, context, server, term: Mutex::default(), resolved: Mutex::default() })
        })
    }

    /// Runs a call of the agent. `call` is used a second time if a start has to be repeated.
    pub(super) async fn supervise_call<F: Future<Output = Outcome>>(
        self: &Arc<Self>,
        verb: Verb,
        call: impl Fn() -> F,
    ) -> Outcome {
        let outcome = match verb {
            // The agent's `start` waits for the primary that it found first, even if another one is promoted.
            Verb::Online => tokio::select! {
                outcome = self.run_start(call) => outcome,
                failure = waits::wait_for_exit(&self.server, "start") => failure,
                never = self.run_loop(Phase::Starting) => match never {},
            },
            Verb::Demote => tokio::select! {
                outcome = call() => outcome,
                failure = waits::wait_for_exit(&self.server, "demote") => failure,
            },
            _ => call().await,
        };
        if matches!(verb, Verb::Online | Verb::Demote) {
            *lock(&self.term) = PrimaryTerm::default();
        }
        if matches!(verb, Verb::Probe | Verb::Online | Verb::Offline | Verb::Terminate | Verb::IsAlive) {
            self.update_note(verb, &outcome).await;
        }
        outcome
    }

    /// Cancels a `start` that waits for a lost primary, because only a started instance can be promoted. The second
    /// `start` finds the server running, and sets its promotion score.
    async fn run_start<F: Future<Output = Outcome>>(&self, start: impl Fn() -> F) -> Outcome {
        let channel = RecordChannel::new(&self.id, &self.context);
        tokio::select! {
            outcome = start() => return outcome,
            () = waits::detach_from_lost_primary(&self.server, channel) => {}
        }
        tracing::info!(id = %self.id, "the primary is lost; completing the start of the replica without it");
        start().await
    }

    /// Kills the server wherever it runs. Returns `false` if it has not exited within `timeout`.
    pub(super) async fn kill_server(&self, timeout: Duration) -> bool {
        let Some(process) = self.server.find_process().await.and_then(WatchedProcess::open) else {
            return true;
        };
        // This fails if the server has just exited.
        let _ = process.signal(rustix::process::Signal::KILL);
        tokio::time::timeout(timeout, process.wait_for_exit()).await.is_ok()
    }

    /// Records whether no server of the resource runs outside its cgroup. An inconclusive call changes nothing.
    async fn update_note(&self, verb: Verb, outcome: &Outcome) {
        let Some(dir) = &self.context.place.cgroup else { return };
        let is_stopped = outcome.verdict == CallVerdict::NotRunning
            || (matches!(verb, Verb::Offline | Verb::Terminate) && outcome.is_success());
        let is_confined = match self.server.find_process().await {
            Some(pid) => Cgroup::open_or_create(dir, &self.id.file_name()).is_ok_and(|cgroup| {
                cgroup.pids().is_ok_and(|pids| pids.contains(&pid.as_raw_nonzero().get()))
            }),
            None if is_stopped => true,
            None if outcome.is_success() => false,
            None => return,
        };
        let path = UnitNote::path(&self.context.place.run_dir, &self.id);
        let content = UnitNote::ConfinedAgent.to_text();
        let result = match (is_confined, fs::read_to_string(&path).is_ok_and(|found| found == content)) {
            (true, false) => {
                path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&path, content))
            }
            (false, true) => fs::remove_file(&path),
            _ => Ok(()),
        };
        if let Err(error) = result {
            tracing::warn!(id = %self.id, %error, "cannot record whether the Redis server is in its cgroup");
        }
    }

    /// Keeps the replica record and reports the replication state, until the future is dropped.
    pub(super) async fn supervise_replication(self: &Arc<Self>) -> Infallible {
        self.run_loop(Phase::Running).await
    }

    async fn run_loop(self: &Arc<Self>, phase: Phase) -> Infallible {
        let channel = RecordChannel::new(&self.id, &self.context);
        let mut session = Session {
            phase,
            channel,
            connection: None,
            misdirected: None,
            names_resolved_at: None,
            attribute_checked_at: Instant::now(),
        };
        let mut last_success = Instant::now();
        loop {
            if session.channel.current_view().is_some() {
                let step = tokio::time::timeout(QUERY_TIMEOUT, self.run_step(&mut session)).await;
                match step.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                    Ok(()) => last_success = Instant::now(),
                    Err(error) => {
                        session.connection = None;
                        if last_success.elapsed() >= UNREADABLE_REPORT_DELAY {
                            let problem = Some(self.server.describe_failure(&error));
                            session.channel.send_report(ReplicationReport { problem, ..Default::default() });
                        }
                    }
                }
            }
            session.channel.wait_for_view(POLL_INTERVAL).await;
        }
    }

    async fn run_step(self: &Arc<Self>, session: &mut Session) -> io::Result<()> {
        let mut connection = match session.connection.take() {
            Some(connection) => connection,
            None => self.server.connect().await?,
        };
        let asked_at = Instant::now();
        let info = ReplicationInfo::parse(&connection.run_command(&["INFO", "replication"]).await?)?;
        // The view is read after the query, which may have waited, so that a promotion of this node is seen.
        let Some(view) = session.channel.current_view() else { return Ok(()) };
        let mut report =
            ReplicationReport { state: info.state, identity: Some(data_identity()), ..Default::default() };
        if info.state == ReplicationState::Primary && session.phase == Phase::Starting {
            report.state = ReplicationState::Recovering;
        } else if info.state == ReplicationState::Primary {
            self.step_primary(session, &view, &info, asked_at, &mut report);
            if self.must_pause_writes(&view, asked_at) {
                report.problem = Some(PAUSE_PROBLEM.to_owned());
                // Redis before 6.2 rejects this. The next query finds a broken connection.
                let _ = connection.run_command(&["CLIENT", "PAUSE", PAUSE_MS, "WRITE"]).await;
            } else if info.offset == 0 && !info.replicas.is_empty() {
                // A replica that still loads its copy has offset 0, and so looks current until the offset advances.
                connection.run_command(&["PUBLISH", PING_CHANNEL, ""]).await?;
            }
        } else if let Some(primary) = self.find_redirection(session, &view, &info) {
            tracing::info!(id = %self.id, primary = primary.name, "connecting the replica to the current primary");
            connection.run_command(&["SLAVEOF", &primary.name, &self.server.port.to_string()]).await?;
        }
        session.channel.send_report(report);
        session.connection = Some(connection);
        Ok(())
    }

    /// A primary can keep its lease while it cannot change the cluster database. After forced quorum no replica is
    /// promoted without consent, so the set does not matter.
    fn must_pause_writes(&self, view: &ReplicationView, now: Instant) -> bool {
        view.designated == Some(view.me)
            && !view.record.is_distrusted
            && lock(&self.term).tracker.is_removal_overdue(now)
    }

    /// The primary to which this replica must be connected now.
    fn find_redirection<'v>(
        &self,
        session: &mut Session,
        view: &'v ReplicationView,
        info: &ReplicationInfo,
    ) -> Option<&'v Peer> {
        let is_allowed = !view.is_frozen && self.server.tunnel_ports.is_empty();
        let primary = view.source().filter(|primary| is_allowed && primary.name != info.primary_host);
        session.misdirected.take_if(|(id, _)| Some(*id) != primary.map(|primary| primary.id));
        let (_, since) = session.misdirected.get_or_insert((primary?.id, Instant::now()));
        primary.filter(|_| since.elapsed() >= REDIRECT_DELAY)
    }

    fn step_primary(
        self: &Arc<Self>,
        session: &mut Session,
        view: &ReplicationView,
        info: &ReplicationInfo,
        asked_at: Instant,
        report: &mut ReplicationReport,
    ) {
        let (mut acknowledged, mut unknown) = (BTreeMap::new(), None);
        for replica in &info.replicas {
            match view.peers.iter().find(|peer| self.is_replica_of_node(replica, peer)) {
                Some(peer) => drop(acknowledged.insert(peer.id, replica.offset)),
                None => unknown = Some(replica),
            }
        }
        let is_missing = |peer: &Peer| peer.is_up && !acknowledged.contains_key(&peer.id);
        if let Some(replica) = unknown.filter(|_| view.peers.iter().any(is_missing)) {
            report.problem = self.resolve_names(session, view).then(|| {
                format!(
                    "the replica at {} port {} belongs to no known node and cannot be promoted; set \
                     `replica-announce-ip` to the name of its node",
                    replica.host, replica.port
                )
            });
        }
        report.replicas =
            acknowledged.iter().map(|(id, own)| (*id, info.offset.saturating_sub(*own))).collect();
        let term = &mut *lock(&self.term);
        if view.designated != Some(view.me) {
            return;
        }
        let replicas = term.tracker.select_replicas(asked_at, info.offset, &acknowledged, view);
        if !term.begin_epoch(&mut session.channel, view) {
            return;
        }
        self.repair_primary_attribute(session);
        let members = view.record.in_sync.iter().filter(|id| **id != view.me);
        if view.record.lineage.is_none() || !members.eq(&replicas) {
            let lineage = Lineage { timeline: view.record.epoch, forks: Vec::new() };
            let change = ReplicaChange::Update { replicas, position: None, lineage };
            session.channel.send_request(view.record.version, change);
        }
    }

    /// The agent stores the primary's name once, in `promote`, and ignores a failure. With an old name, the `start` of
    /// every replica waits until it times out.
    fn repair_primary_attribute(&self, session: &mut Session) {
        if session.attribute_checked_at.elapsed() < ATTRIBUTE_CHECK_INTERVAL {
            return;
        }
        session.attribute_checked_at = Instant::now();
        let agent_name = self.context.cluster_facts().agent_name(&self.id);
        let (name, node) = (format!("{agent_name}_REPL_INFO"), &self.context.place.node);
        if self.context.cluster_facts().notes.cluster_attribute(&name) != Some(node.as_str()) {
            let note = Note::ClusterAttribute { name, value: Some(node.clone()) };
            self.context.send(FromMonitor::Note { note });
        }
    }

    fn is_replica_of_node(&self, replica: &ConnectedReplica, peer: &Peer) -> bool {
        if let Some(port) = self.server.tunnel_ports.get(&peer.name) {
            return replica.port == *port;
        }
        let has_address = |address: IpAddr| {
            let resolved = lock(&self.resolved);
            let mut all = peer.addresses.iter().chain(resolved.get(&peer.id).into_iter().flatten());
            all.any(|known| known.to_canonical() == address.to_canonical())
        };
        replica.port == self.server.port
            && (replica.host == peer.name || replica.host.parse().is_ok_and(has_address))
    }

    /// Resolves the names of the peers in the background, because replicas may use a network that the cluster does
    /// not. Returns whether an earlier lookup has finished for each of them.
    fn resolve_names(self: &Arc<Self>, session: &mut Session, view: &ReplicationView) -> bool {
        if session.names_resolved_at.is_none_or(|at| at.elapsed() >= NAME_LOOKUP_INTERVAL) {
            session.names_resolved_at = Some(Instant::now());
            for Peer { id, name, .. } in view.peers.iter().cloned() {
                let this = self.clone();
                scheduling::spawn(async move {
                    let found = process::lookup_host(&name).await;
                    let mut resolved = lock(&this.resolved);
                    let known = resolved.entry(id).or_default();
                    if let Ok(found) = found {
                        *known = found;
                    }
                });
            }
        }
        let resolved = lock(&self.resolved);
        view.peers.iter().all(|peer| resolved.contains_key(&peer.id))
    }
}

impl PrimaryTerm {
    /// Returns whether the record's epoch is this term's. If it is not, requests a new epoch.
    fn begin_epoch(&mut self, channel: &mut RecordChannel, view: &ReplicationView) -> bool {
        let record = &view.record;
        if self.request.take_if(|(token, _)| *token == record.token).is_some() {
            self.epoch = Some(record.epoch);
        }
        let is_own = view.is_primary() && self.epoch == Some(record.epoch);
        if !is_own && self.request.is_none_or(|(_, at)| at.elapsed() >= EPOCH_RETRY_DELAY) {
            let change = ReplicaChange::Promote { identity: data_identity(), position: None };
            self.request = Some((channel.send_request(record.version, change), Instant::now()));
        }
        is_own
    }
}

/// Redis has no identifier that survives a restart, so all data sets have the same identity.
fn data_identity() -> DataIdentity {
    DataIdentity { id: "redis".to_owned(), format: 0 }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
