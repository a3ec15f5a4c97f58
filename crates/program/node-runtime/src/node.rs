//! [`Node`]: the state that the daemon's tasks share.
//!
//! Tasks read and write this state, wake each other through it, and also call functions of each other's modules.
//! Synchronous locks are never held across an `await`. The `tokio` mutexes are, because they serialize whole
//! operations.

pub mod obstacle;
mod peer_calls;
pub mod quorum;

use crate::config::Config;
use crate::force::SoleVoterConfirmation;
use crate::heartbeat::{HeartbeatState, Sockets};
use crate::leading::LeaderState;
use crate::running::LocalResources;
use crate::tiebreaker::TiebreakerState;
use membership::datagram::Key;
use membership::incarnation::Incarnations;
use membership::peers::PeerTable;
use membership::timers::{TRANSITION_PERIOD, Timers};
use model::desired::Profile;
use model::stored::{ClusterState, Hello, Identity, MemberHint};
use model::{Incarnation, Moment, NodeId, NodeName};
use monitor_supervisor::{Monitors, Program, RuntimeDirs};
use node_data::DataDir;
use node_data::EventLog;
use node_data::PlanRecord;
use nonpoison::{Mutex, RwLock};
use obstacle::MembershipObstacle;
use peer_network::tls::{self, TlsError};
use peer_network::{Links, MemberDirectory};
use rustls::ServerConfig;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use store::engine::{Engine, RaftStatus, Tokio};
use tokio::sync::{Notify, watch};

/// The database engine on the Tokio runtime.
pub type NodeEngine = Engine<Tokio>;

/// The state that the daemon's tasks share.
pub struct Node {
    /// The node configuration.
    pub config: Config,
    /// The data directory.
    pub dir: Arc<DataDir>,
    /// The incarnations that have used this data directory, with the current one last.
    pub incarnation_history: Vec<Incarnation>,
    pub log: EventLog,
    /// The plans that this node made.
    pub plan_record: PlanRecord,
    /// The outage history of the groups.
    pub outages: crate::outages::OutageHistory,
    /// The resource monitors.
    pub monitors: Monitors,
    /// The resources that run here.
    pub running: LocalResources,
    /// The leader's state.
    pub leading: LeaderState,
    /// The forecast and its alarms.
    pub(crate) forecaster: crate::forecast::Forecaster,
    /// The open incidents, and the events that wait to be added to them.
    pub(crate) notifier: crate::hooks::incidents::Notifier,
    /// Set once, when a graceful shutdown begins and the groups are to leave this node.
    pub is_leaving: AtomicBool,
    /// The progress of a graceful shutdown.
    pub shutdown: crate::running::shutdown::ShutdownProgress,
    pub members: MemberDirectory,
    /// The connections to the other members.
    pub links: Links,
    /// The private key with which this node joins, and the certificate that it presents until then.
    pub join_key: tls::authority::CertificateAndKey,
    /// The identity of this node in its cluster; changes at `init`, at `join`, and when it is evicted.
    pub identity: watch::Sender<Option<Arc<Identity>>>,
    /// The certificate and rules of the TLS listener.
    pub listener: watch::Sender<Arc<ServerConfig>>,
    /// The obstacle that keeps this node from participating in the cluster, if there is one.
    pub obstacle: watch::Sender<MembershipObstacle>,
    /// Serializes `init`, `join` and `quorum force`.
    pub bootstrap_lock: tokio::sync::Mutex<()>,
    /// Serializes Raft membership changes and leadership transfers.
    pub membership_lock: tokio::sync::Mutex<()>,
    /// The heartbeat sockets of this node's networks.
    pub sockets: Sockets,
    /// The state of the heartbeat task.
    pub(crate) heartbeats: HeartbeatState,
    /// Notified when the engine supervisor should re-evaluate whether the engine must run.
    pub engine_wakeup: Notify,
    /// The latest hello from the witness.
    pub witness_hello: watch::Sender<Option<Hello>>,
    /// The state of a tiebreaker that has no process.
    pub tiebreaker: TiebreakerState,
    /// The confirmation that a sole voter needs before it elects itself.
    pub confirmation: SoleVoterConfirmation,
    /// Notified when a member may not have received this node's hello yet.
    pub hello_wakeup: Notify,
    /// The members that did not respond to the latest round of hellos.
    pub unanswered_hellos: watch::Sender<BTreeSet<NodeId>>,
    /// Notified when the daemon is to shut down gracefully and execute the installed binary.
    pub restart_requested: Notify,
    /// Set once, when the daemon is about to exit, so that the engine is not restarted.
    pub is_exiting: AtomicBool,
    engine: RwLock<Option<NodeEngine>>,
    peers: Mutex<PeerTable>,
    incarnations: Mutex<Incarnations>,
    timers: RwLock<Timers>,
    /// The timers before the last profile change, and the time until which other members may still use them.
    previous_timers: Mutex<Option<(Timers, Moment)>>,
    /// The measurements that the profile `dedicated` requires.
    pub(crate) requirements: crate::requirements::RequirementWatch,
    /// The cached heartbeat key, with the identity from which it was decoded.
    heartbeat_key: Mutex<Option<(Arc<Identity>, Key)>>,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({})", self.config.node)
    }
}

/// Creates the monitors. Their runtime directories use the first incarnation, a permanent ID of the data directory.
fn create_monitors(config: &Config, first_incarnation: Incarnation, log: EventLog) -> Monitors {
    let dirs = RuntimeDirs::of_node(config.node.as_str(), &config.socket, &first_incarnation.to_string());
    Monitors::new(dirs, Program::built_in(), Program::plugin_host(), move |event| {
        log.raise(event);
    })
}

/// Generates the key with which a node joins, and the TLS configuration with which it listens until then.
fn create_join_identity(
    config: &Config,
) -> Result<(tls::authority::CertificateAndKey, Arc<ServerConfig>), TlsError> {
    let join_key = tls::authority::generate_self_signed(&config.node)?;
    let listener = tls::serve::non_member_config(&join_key.certificate, &join_key.key)?;
    Ok((join_key, listener))
}

impl Node {
    /// Creates a node that is not a member of any cluster yet.
    pub fn new(
        config: Config,
        dir: DataDir,
        history: Vec<Incarnation>,
        (log, plan_record): (EventLog, PlanRecord),
    ) -> Result<Arc<Self>, TlsError> {
        let (join_key, listener) = create_join_identity(&config)?;
        let timers = Timers::for_profile(Profile::Default);
        let incarnation = history.last().copied().unwrap_or(Incarnation([0; 8]));
        Ok(Arc::new(Self {
            monitors: create_monitors(&config, history.first().copied().unwrap_or(incarnation), log.clone()),
            listener: watch::Sender::new(listener),
            running: LocalResources::new(&config),
            leading: LeaderState::default(),
            outages: crate::outages::OutageHistory::default(),
            forecaster: crate::forecast::Forecaster::default(),
            notifier: crate::hooks::incidents::Notifier::default(),
            is_leaving: AtomicBool::new(false),
            shutdown: crate::running::shutdown::ShutdownProgress::default(),
            members: MemberDirectory::default(),
            links: Links::new(config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect(), incarnation),
            join_key,
            identity: watch::Sender::new(None),
            obstacle: watch::Sender::new(MembershipObstacle::default()),
            bootstrap_lock: tokio::sync::Mutex::default(),
            membership_lock: tokio::sync::Mutex::default(),
            sockets: Arc::new(config.endpoints.iter().map(|_| Mutex::default()).collect()),
            heartbeats: HeartbeatState::default(),
            engine_wakeup: Notify::new(),
            witness_hello: watch::Sender::new(None),
            tiebreaker: TiebreakerState::default(),
            confirmation: SoleVoterConfirmation::default(),
            hello_wakeup: Notify::new(),
            unanswered_hellos: watch::Sender::default(),
            restart_requested: Notify::new(),
            is_exiting: AtomicBool::new(false),
            engine: RwLock::new(None),
            peers: Mutex::new(PeerTable::new(timers.silence)),
            incarnations: Mutex::new(Incarnations::new(timers.contest, timers.heartbeat)),
            timers: RwLock::new(timers),
            previous_timers: Mutex::default(),
            requirements: crate::requirements::RequirementWatch::default(),
            heartbeat_key: Mutex::default(),
            config,
            dir: Arc::new(dir),
            incarnation_history: history,
            log,
            plan_record,
        }))
    }

    /// The current incarnation of the daemon.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation_history.last().copied().unwrap_or(Incarnation([0; 8]))
    }

    /// This node's name.
    pub fn name(&self) -> &NodeName {
        &self.config.node
    }

    /// This node's ID, once it is a member.
    pub fn id(&self) -> Option<NodeId> {
        self.identity.borrow().as_ref().map(|identity| identity.node)
    }

    /// The heartbeat key, once this node is a member. Cached, because it is needed for every datagram.
    pub fn heartbeat_key(&self) -> Option<Key> {
        use base64::Engine as _;
        let identity = self.identity.borrow().clone()?;
        let mut known = self.heartbeat_key.lock();
        if let Some((_, key)) = known.as_ref().filter(|(from, _)| Arc::ptr_eq(from, &identity)) {
            return Some(*key);
        }
        let text = identity.heartbeat_key.expose_secret();
        let key = base64::engine::general_purpose::STANDARD.decode(text).ok()?.try_into().ok()?;
        *known = Some((identity, key));
        Some(key)
    }

    /// Activates an identity: the listener's certificate, the client certificate and the member directory.
    ///
    /// Fails without changing anything if the certificates are not usable.
    pub fn become_member(&self, identity: Identity) -> Result<(), TlsError> {
        let server =
            tls::serve::member_config(&identity.certificate, &identity.key, &identity.ca_certificate)?;
        let client =
            tls::connect::member_config(&identity.certificate, &identity.key, &identity.ca_certificate)?;
        self.links.become_member(client, identity.cluster);
        self.members.reset(&identity.members);
        self.listener.send_replace(server);
        // The identity must change before the obstacle is cleared: see `record_obstacle`.
        self.identity.send_replace(Some(Arc::new(identity)));
        self.obstacle.send_replace(MembershipObstacle::default());
        self.sync_peer_table();
        self.engine_wakeup.notify_one();
        Ok(())
    }

    /// Records an obstacle that a member reported in response to a request sent as `asked_as`, unless `keep_current`
    /// holds for the current obstacle. Returns whether it was recorded.
    ///
    /// A response that concerns a previous membership and arrives after the node has rejoined is ignored: the node ID
    /// changes before the obstacle is cleared, and is compared here under the obstacle's lock.
    pub fn record_obstacle(
        &self,
        asked_as: NodeId,
        found: MembershipObstacle,
        keep_current: impl Fn(&MembershipObstacle) -> bool,
    ) -> bool {
        self.obstacle.send_if_modified(|current| {
            let is_new = self.id() == Some(asked_as) && !keep_current(current);
            if is_new {
                *current = found;
            }
            is_new
        })
    }

    /// The engine, while it runs.
    pub fn engine(&self) -> Option<NodeEngine> {
        self.engine.read().clone()
    }

    /// Installs or removes the engine, and returns the previous one.
    pub fn set_engine(&self, engine: Option<NodeEngine>) -> Option<NodeEngine> {
        std::mem::replace(&mut *self.engine.write(), engine)
    }

    /// The locally applied state of the cluster database; empty while the engine is not running.
    pub fn state(&self) -> Arc<ClusterState> {
        self.engine().map(|engine| engine.state()).unwrap_or_default()
    }

    /// The database with runtime names, by which the runner, the monitors and the outage history know the groups.
    pub fn runtime_state(&self) -> Arc<ClusterState> {
        self.running.runtime_states.translate(self.state())
    }

    /// The leader, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.engine()?.leader()
    }

    /// The Raft status of the engine.
    pub fn raft_status(&self) -> Option<RaftStatus> {
        self.engine().map(|engine| engine.raft_status())
    }

    /// The current Raft term; 0 while the engine is stopped.
    pub fn raft_term(&self) -> u64 {
        self.engine().map_or(0, |engine| engine.term())
    }

    /// The active timers.
    pub fn timers(&self) -> Timers {
        *self.timers.read()
    }

    /// The timers for heartbeats and failure detection. They differ from [`Self::timers`] just after a profile change.
    pub fn heartbeat_timers(&self) -> Timers {
        let timers = self.timers();
        let mut previous = self.previous_timers.lock();
        previous.take_if(|(_, until)| *until <= node_data::clock::moment());
        previous.map_or(timers, |(previous, _)| timers.during_transition_from(&previous))
    }

    /// Sets the timers. `is_transition`: other members may still be using the current ones.
    pub fn set_timers(&self, timers: Timers, is_transition: bool) {
        let (previous, now) = (self.timers(), node_data::clock::moment());
        *self.timers.write() = timers;
        *self.previous_timers.lock() = is_transition.then(|| (previous, now.plus(TRANSITION_PERIOD)));
        let silence = self.heartbeat_timers().silence;
        self.peers(|peers| {
            peers.set_silence(silence);
            peers.restart_timeouts(now);
        });
        self.incarnations(|table| table.set_timers(timers.contest, timers.heartbeat));
    }

    /// Calls `access` with the peer table locked. `access` must not call other methods of the node, which may deadlock.
    pub fn peers<R>(&self, access: impl FnOnce(&mut PeerTable) -> R) -> R {
        access(&mut self.peers.lock())
    }

    /// As [`Self::peers`], for the table of each node's accepted incarnation.
    pub fn incarnations<R>(&self, access: impl FnOnce(&mut Incarnations) -> R) -> R {
        access(&mut self.incarnations.lock())
    }

    /// Whether a member is up: it is this node, its heartbeats arrive, or it is a tiebreaker that passed its check.
    pub fn is_up(&self, id: NodeId) -> bool {
        Some(id) == self.id() || self.peers(|peers| peers.is_up(id)) || self.tiebreaker.is_up(id)
    }

    /// Whether heartbeats from another node arrive on one of its networks.
    pub fn is_network_up(&self, id: NodeId, network: usize) -> bool {
        self.peers(|peers| peers.is_network_up(id, network))
    }

    /// The time since the last heartbeat from another node.
    pub fn last_seen(&self, id: NodeId) -> Option<Duration> {
        let now = node_data::clock::moment();
        self.peers(|peers| peers.last_seen(now, id))
    }

    pub fn other_nodes(&self) -> Vec<MemberHint> {
        self.other_members().into_iter().filter(|member| !member.witness).collect()
    }

    /// The other members that run a process: nodes and witnesses.
    pub fn other_members(&self) -> Vec<MemberHint> {
        let own = self.id();
        let runs = |member: &MemberHint| Some(member.id) != own && !member.endpoints.is_empty();
        self.members.members().into_iter().filter(runs).collect()
    }

    /// Updates the peer table from the member directory.
    pub fn sync_peer_table(&self) {
        let others: BTreeMap<NodeId, usize> =
            self.other_members().into_iter().map(|member| (member.id, member.endpoints.len())).collect();
        self.peers(|peers| peers.set_members(&others));
    }
}
