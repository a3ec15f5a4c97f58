//! [`LocalMember`]: this node as a member of its cluster. It provides the identity, the database, the state of the other
//! members and requests to them, and knows nothing of resources, leases or plans.
//!
//! Synchronous locks are never held across an `await`. The `tokio` mutexes are, because they serialize whole
//! operations.

pub(crate) mod divergence;
mod engine_slot;
mod hand_over;
mod known_state;
pub mod obstacle;
mod peer_calls;
pub(crate) mod phase;
pub mod quorum;
mod refusals;
mod runtime_state;
pub(crate) mod sightings;
pub(crate) mod write;

use crate::config::Config;
use crate::leader_state::LeaderState;
use crate::recipient_failures::RecipientFailures;
use crate::vote_state::TiebreakerState;
use engine_slot::EngineSlot;
pub use known_state::DatabaseClosed;
use membership::incarnation::Incarnations;
use membership::peers::PeerTable;
use membership::profile::TimerTransition;
use membership::timers::Timers;
use membership::topology::{DISTANT_PEERS_PROTOCOL, FULL_MESH_MEMBERS_MAX};
use model::desired::Profile;
use model::stored::{HeartbeatKeys, Identity, MemberHint};
use model::{ClusterId, Incarnation, Moment, NodeId, NodeName};
use node_data::idle::Idle;
use node_data::{DataDir, EventLog};
use nonpoison::{Mutex, RwLock};
use obstacle::MembershipObstacle;
use peer_network::tls::{self, TlsError};
use peer_network::{Links, MemberDirectory};
use rustls::ServerConfig;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use store::engine::{Engine, RaftStatus, Tokio};
use tokio::sync::{Notify, watch};

/// The database engine on the Tokio runtime.
pub type NodeEngine = Engine<Tokio>;

/// This node as a member of its cluster.
pub struct LocalMember {
    /// The node configuration.
    pub config: Config,
    /// The data directory.
    pub dir: Arc<DataDir>,
    /// The incarnations that have used this data directory, with the current one last.
    pub incarnation_history: Vec<Incarnation>,
    pub log: EventLog,
    pub members: MemberDirectory,
    /// The connections to the other members.
    pub links: Links,
    /// The identity of this node in its cluster; changes at `init`, at `join`, in a rotation, and when it is evicted.
    pub identity: watch::Sender<Option<Arc<Identity>>>,
    /// The certificate and rules of the TLS listener.
    pub listener: watch::Sender<Arc<ServerConfig>>,
    /// The obstacle that keeps this node from participating in the cluster, if there is one.
    pub obstacle: watch::Sender<MembershipObstacle>,
    /// Serializes Raft membership changes and leadership transfers.
    pub membership_lock: tokio::sync::Mutex<()>,
    /// Notified when the engine supervisor should re-evaluate whether the engine must run.
    pub engine_wakeup: Notify,
    /// The state of a tiebreaker that has no process.
    pub vote: TiebreakerState,
    /// The confirmation that a sole voter needs before it elects itself.
    pub confirmation: SoleVoterConfirmation,
    /// Slows down the periodic checks of an idle cluster.
    pub idle: Idle,
    pub(crate) recipients: RecipientFailures,
    pub(crate) liveness: sightings::LivenessState,
    pub(crate) refusals: refusals::Refusals,
    pub(crate) runtime_states: runtime_state::RuntimeStates,
    run_dir: PathBuf,
    /// Shows which members are shutting down, so that leadership is not transferred to them.
    leading: Arc<LeaderState>,
    /// The end of this node's lease. It only selects the route of a write, and protects nothing.
    lease_expiry: Mutex<Moment>,
    engine: RwLock<EngineSlot>,
    peers: Mutex<PeerTable>,
    incarnations: Mutex<Incarnations>,
    timers: RwLock<Timers>,
    /// The timers before the last profile change, and the time until which other members may still use them.
    previous_timers: Mutex<TimerTransition>,
    /// The decoded keys of `identity`, because they are needed for every datagram.
    heartbeat_keys: Mutex<Option<HeartbeatKeys>>,
    /// The members from which a heartbeat with the new key has arrived, while a rotation accepts two keys.
    pub(crate) new_key_senders: Mutex<BTreeSet<NodeId>>,
}

impl std::fmt::Debug for LocalMember {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LocalMember({})", self.config.node)
    }
}

impl LocalMember {
    /// Creates a node that is not a member of any cluster yet.
    pub(crate) fn new(
        config: Config,
        dir: DataDir,
        history: Vec<Incarnation>,
        log: EventLog,
        run_dir: PathBuf,
        listener: Arc<ServerConfig>,
        leading: Arc<LeaderState>,
    ) -> Arc<Self> {
        let timers = Timers::for_profile(Profile::Default);
        let incarnation = history.last().copied().unwrap_or(Incarnation([0; 8]));
        Arc::new(Self {
            idle: Idle::default(),
            recipients: RecipientFailures::default(),
            liveness: sightings::LivenessState::default(),
            refusals: refusals::Refusals::default(),
            runtime_states: runtime_state::RuntimeStates::default(),
            run_dir,
            leading,
            lease_expiry: Mutex::default(),
            listener: watch::Sender::new(listener),
            members: MemberDirectory::default(),
            links: Links::new(
                config.platform.peer_network(),
                config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect(),
                incarnation,
            ),
            identity: watch::Sender::new(None),
            obstacle: watch::Sender::new(MembershipObstacle::default()),
            membership_lock: tokio::sync::Mutex::default(),
            engine_wakeup: Notify::new(),
            vote: TiebreakerState::default(),
            confirmation: SoleVoterConfirmation::default(),
            engine: RwLock::new(EngineSlot::Stopped(None)),
            peers: Mutex::new(PeerTable::new(timers.silence)),
            incarnations: Mutex::new(Incarnations::new(timers.contest, timers.heartbeat)),
            timers: RwLock::new(timers),
            previous_timers: Mutex::default(),
            heartbeat_keys: Mutex::default(),
            new_key_senders: Mutex::default(),
            config,
            dir: Arc::new(dir),
            incarnation_history: history,
            log,
        })
    }

    /// The directory for files that must not survive a reboot.
    pub(crate) fn run_dir(&self) -> &Path {
        &self.run_dir
    }

    /// Whether a member's daemon is shutting down. Only the leader knows.
    pub(crate) fn is_leaving(&self, id: NodeId) -> bool {
        self.leading.is_leaving(id)
    }

    pub(crate) fn set_lease_expiry(&self, expiry: Moment) {
        *self.lease_expiry.lock() = expiry;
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

    /// The heartbeat keys, while this node is a member.
    pub fn heartbeat_keys(&self) -> Option<HeartbeatKeys> {
        self.id().and(*self.heartbeat_keys.lock())
    }

    /// Uses the certificate of `identity` for new connections. Fails without changing anything if it is not usable.
    pub(crate) fn activate_certificate(&self, identity: &Identity) -> Result<(), TlsError> {
        let server =
            tls::serve::member_config(&identity.certificate, &identity.key, &identity.ca_certificate)?;
        self.links.become_member(identity)?;
        self.listener.send_replace(server);
        Ok(())
    }

    /// Publishes an identity whose certificate is active, and uses its heartbeat keys.
    pub(crate) fn publish_identity(&self, identity: Identity) {
        self.use_heartbeat_keys(&identity);
        self.identity.send_replace(Some(Arc::new(identity)));
    }

    pub(crate) fn use_heartbeat_keys(&self, identity: &Identity) {
        *self.heartbeat_keys.lock() = identity.heartbeat_keys();
    }

    /// Activates an identity: the listener's certificate, the client certificate and the member directory.
    ///
    /// Fails without changing anything if the certificates are not usable.
    pub fn become_member(&self, identity: Identity) -> Result<(), TlsError> {
        self.activate_certificate(&identity)?;
        self.members.reset(&identity.members, identity.rotation_number());
        // The identity must change before the obstacle is cleared: see `record_obstacle`.
        self.publish_identity(identity);
        self.refusals.forget_all();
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

    /// The cluster and this node's ID in it. A write that is retried must end when this changes, as after a new join.
    pub(crate) fn membership(&self) -> Option<(ClusterId, NodeId)> {
        self.identity.borrow().as_ref().map(|identity| (identity.cluster, identity.node))
    }

    /// The mask for all output of programs. It keeps its secrets when the database closes, and withholds all output if
    /// the database has not been open since the daemon started.
    pub fn secret_mask(&self) -> Arc<model::SecretMask> {
        self.last_known_state()
            .map_or_else(|_| self.log.mask.current(), |state| self.log.mask.follow_state(&state))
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
        self.previous_timers.lock().heartbeat_timers(node_data::clock::moment(), timers)
    }

    /// Sets the timers. `is_transition`: other members may still be using the current ones.
    pub fn set_timers(&self, timers: Timers, is_transition: bool) {
        let (previous, now) = (self.timers(), node_data::clock::moment());
        *self.timers.write() = timers;
        *self.previous_timers.lock() =
            if is_transition { TimerTransition::new(now, previous) } else { TimerTransition::default() };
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
        Some(id) == self.id() || self.peers(|peers| peers.is_up(id)) || self.vote.is_up(id)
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

    /// Whether the cluster is too large for all members to exchange heartbeats and requests at the full rate.
    pub(crate) fn is_in_large_cluster(&self) -> bool {
        let Ok(state) = self.state() else { return false };
        state.nodes.len() + state.witnesses.len() > FULL_MESH_MEMBERS_MAX
            && state.supports_protocol(DISTANT_PEERS_PROTOCOL)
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

/// Determines whether a sole voter may elect itself.
#[derive(Debug, Default)]
pub struct SoleVoterConfirmation {
    /// A member has confirmed this incarnation, or an administrator has forced quorum.
    pub is_given: AtomicBool,
    /// This node is the sole voter and is waiting for confirmation.
    pub is_awaited: AtomicBool,
    /// Held while the database is rewritten, so that the engine does not open it.
    pub rewriting: tokio::sync::Mutex<()>,
}
