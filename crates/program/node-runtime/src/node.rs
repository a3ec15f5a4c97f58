//! The node: what the parts of the daemon share.
//!
//! Every part is a task with one purpose that reads and writes here. Locks are held for a few instructions and never across
//! an `await`.

pub mod obstacle;
pub mod quorum;

use crate::config::Config;
use crate::force::Confirmation;
use crate::heartbeat::Sockets;
use crate::leading::Leading;
use crate::running::Running;
use crate::third_vote::ThirdVote;
use bytes::Bytes;
use membership::datagram::Key;
use membership::incarnation::Incarnations;
use membership::peers::PeerTable;
use membership::timers::Timers;
use model::desired::Profile;
use model::stored::{ClusterState, Hello, Identity, MemberHint};
use model::{Incarnation, NodeId, NodeName};
use monitor_supervisor::{Monitors, Program, RuntimeDirs};
use node_data::DataDir;
use node_data::EventLog;
use node_data::PlanRecord;
use obstacle::Obstacle;
use peer_network::tls::{self, TlsError};
use peer_network::{Book, CallError, Links};
use rustls::ServerConfig;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;
use store::engine::{Engine, Standing, Tokio};
use tokio::sync::{Notify, watch};

/// The engine of the daemon.
pub type TheEngine = Engine<Tokio>;

/// The state that the parts share.
pub struct Node {
    /// The node's own file.
    pub config: Config,
    /// The data directory.
    pub dir: Arc<DataDir>,
    /// Every life of the data directory; the present one last.
    pub lives: Vec<Incarnation>,
    /// The event log.
    pub log: EventLog,
    /// The plans that this node made.
    pub plan_record: PlanRecord,
    /// The resource monitors.
    pub monitors: Monitors,
    /// The resources that run here.
    pub running: Running,
    /// The leader's knowledge and work.
    pub leading: Leading,
    /// The forecast and its alarms.
    pub(crate) forecaster: crate::forecast::Forecaster,
    /// Set once, when the daemon is asked to stop and what runs here is to leave.
    pub leaves: AtomicBool,
    /// The members.
    pub book: Book,
    /// The ways to them.
    pub links: Links,
    /// The private key that this node joins with, and the certificate it shows until then.
    pub stranger: tls::authority::Pair,
    /// The identity of this node in its cluster; changes at `init`, at `join`, and when it is evicted.
    pub identity: watch::Sender<Option<Arc<Identity>>>,
    /// The certificate and rules of the TLS listener.
    pub listener: watch::Sender<Arc<ServerConfig>>,
    /// The obstacle that keeps this node from taking part, if there is one.
    pub obstacle: watch::Sender<Obstacle>,
    /// One init or join at a time.
    pub entering: tokio::sync::Mutex<()>,
    /// One change of the engine's membership at a time.
    pub changing_members: tokio::sync::Mutex<()>,
    /// The heartbeat sockets of this node's networks.
    pub sockets: Sockets,
    /// Woken when the engine should be looked at anew.
    pub engine_wanted: Notify,
    /// What the witness said last when it greeted this node.
    pub witness_hello: watch::Sender<Option<Hello>>,
    /// The third vote, if it is in a place that runs no code.
    pub third_vote: ThirdVote,
    /// What a node with the only vote waits for.
    pub confirmation: Confirmation,
    /// Woken when somebody is there who may not have been greeted yet.
    pub greeting_wanted: Notify,
    /// The members that did not answer the latest round of greetings.
    pub unanswered_greetings: watch::Sender<BTreeSet<NodeId>>,
    /// Woken when the daemon is to stop in order and start the installed program.
    pub restart_wanted: Notify,
    /// Set once, when the daemon ends: what was stopped then is not started again.
    pub ends: AtomicBool,
    engine: RwLock<Option<TheEngine>>,
    peers: Mutex<PeerTable>,
    incarnations: Mutex<Incarnations>,
    timers: RwLock<Timers>,
    /// The heartbeats' key, with the identity that it was read from.
    heartbeat_key: Mutex<Option<(Arc<Identity>, Key)>>,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({})", self.config.node)
    }
}

/// The monitors of a node. Its first life is the data directory's for good.
fn monitors(config: &Config, first_life: Incarnation, log: EventLog) -> Monitors {
    let dirs = RuntimeDirs::of_node(config.node.as_str(), &config.socket, &first_life.to_string());
    Monitors::new(dirs, Program::built_in(), Program::plugin_host(), move |event| {
        log.raise(event);
    })
}

impl Node {
    /// A node that takes no part in anything yet.
    ///
    /// # Errors
    /// [`TlsError`], if no key can be made.
    pub fn new(
        config: Config,
        dir: DataDir,
        lives: Vec<Incarnation>,
        log: EventLog,
        plan_record: PlanRecord,
    ) -> Result<Arc<Self>, TlsError> {
        let stranger = tls::authority::stranger(&config.node)?;
        let listener = tls::serve::stranger(&stranger.certificate, &stranger.key)?;
        let timers = Timers::for_profile(Profile::Default);
        let incarnation = lives.last().copied().unwrap_or(Incarnation([0; 8]));
        let monitors = monitors(&config, lives.first().copied().unwrap_or(incarnation), log.clone());
        let own_ips = config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
        Ok(Arc::new(Self {
            running: Running::new(&config),
            leading: Leading::default(),
            forecaster: crate::forecast::Forecaster::default(),
            leaves: AtomicBool::new(false),
            book: Book::default(),
            links: Links::new(own_ips, incarnation),
            stranger,
            identity: watch::Sender::new(None),
            listener: watch::Sender::new(listener),
            obstacle: watch::Sender::new(Obstacle::default()),
            entering: tokio::sync::Mutex::default(),
            changing_members: tokio::sync::Mutex::default(),
            sockets: Arc::new(config.endpoints.iter().map(|_| Mutex::default()).collect()),
            engine_wanted: Notify::new(),
            witness_hello: watch::Sender::new(None),
            third_vote: ThirdVote::default(),
            confirmation: Confirmation::default(),
            greeting_wanted: Notify::new(),
            unanswered_greetings: watch::Sender::default(),
            restart_wanted: Notify::new(),
            ends: AtomicBool::new(false),
            engine: RwLock::new(None),
            peers: Mutex::new(PeerTable::new(timers.silence)),
            incarnations: Mutex::new(Incarnations::new(timers.contest, timers.heartbeat)),
            timers: RwLock::new(timers),
            heartbeat_key: Mutex::default(),
            config,
            dir: Arc::new(dir),
            lives,
            log,
            plan_record,
            monitors,
        }))
    }

    /// This life.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.lives.last().copied().unwrap_or(Incarnation([0; 8]))
    }

    /// This node's name.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        &self.config.node
    }

    /// This node's number, once it has one.
    #[must_use]
    pub fn id(&self) -> Option<NodeId> {
        self.identity.borrow().as_ref().map(|identity| identity.node)
    }

    /// The heartbeats' key, once there is one. Asked for with every datagram.
    #[must_use]
    pub fn heartbeat_key(&self) -> Option<Key> {
        use base64::Engine as _;
        let identity = self.identity.borrow().clone()?;
        let mut known = self.heartbeat_key.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, key)) = known.as_ref().filter(|(from, _)| Arc::ptr_eq(from, &identity)) {
            return Some(*key);
        }
        let text = identity.heartbeat_key.expose_secret();
        let key = base64::engine::general_purpose::STANDARD.decode(text).ok()?.try_into().ok()?;
        *known = Some((identity, key));
        Some(key)
    }

    /// Takes on an identity: what is shown, how calls are made, who is known.
    ///
    /// # Errors
    /// [`TlsError`], if its certificates are not usable; then nothing has changed.
    pub fn become_member(&self, identity: Identity) -> Result<(), TlsError> {
        let server = tls::serve::member(&identity.certificate, &identity.key, &identity.ca_certificate)?;
        let client = tls::connect::member(&identity.certificate, &identity.key, &identity.ca_certificate)?;
        self.links.become_member(client, identity.cluster);
        self.book.begin(&identity.members);
        self.listener.send_replace(server);
        // In this order: see `note_obstacle`.
        self.identity.send_replace(Some(Arc::new(identity)));
        self.obstacle.send_replace(Obstacle::default());
        self.follow_members();
        self.engine_wanted.notify_one();
        Ok(())
    }

    /// Notes what a member answered to this node when it asked as `asked_as`, unless `stands` is
    /// found already. Whether it was new. An answer to a former membership, that arrives after the
    /// node has joined anew, says nothing of this one: the number changes before what was found is
    /// cleared, and is compared while nobody else can clear it.
    pub fn note_obstacle(
        &self,
        asked_as: NodeId,
        found: Obstacle,
        stands: impl Fn(&Obstacle) -> bool,
    ) -> bool {
        self.obstacle.send_if_modified(|own| {
            let fresh = self.id() == Some(asked_as) && !stands(own);
            if fresh {
                *own = found;
            }
            fresh
        })
    }

    /// The engine, while it runs.
    #[must_use]
    pub fn engine(&self) -> Option<TheEngine> {
        self.engine.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Puts an engine in place, or takes it away.
    pub fn set_engine(&self, engine: Option<TheEngine>) -> Option<TheEngine> {
        std::mem::replace(&mut *self.engine.write().unwrap_or_else(PoisonError::into_inner), engine)
    }

    /// The cluster database as this node has it; empty before there is one.
    #[must_use]
    pub fn state(&self) -> Arc<ClusterState> {
        self.engine().map(|engine| engine.state()).unwrap_or_default()
    }

    /// Who leads, as far as this node knows.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.engine()?.leader()
    }

    /// How the engine stands.
    #[must_use]
    pub fn standing(&self) -> Option<Standing> {
        self.engine().map(|engine| engine.standing())
    }

    /// The timers in force.
    #[must_use]
    pub fn timers(&self) -> Timers {
        *self.timers.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the timers.
    pub fn set_timers(&self, timers: Timers) {
        *self.timers.write().unwrap_or_else(PoisonError::into_inner) = timers;
        let now = node_data::clock::moment();
        self.peers(|peers| {
            peers.set_silence(timers.silence);
            // Those whose heartbeats came seldom until now get the time to send them more often.
            peers.forgive(now);
        });
        self.incarnations(|lives| lives.set_timers(timers.contest, timers.heartbeat));
    }

    /// Looks at, or changes, who was heard from. The lock is held for `look` alone, which must not
    /// ask the node for anything else.
    pub fn peers<R>(&self, look: impl FnOnce(&mut PeerTable) -> R) -> R {
        look(&mut self.peers.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Looks at, or changes, which life of each node is listened to. As for [`Self::peers`].
    pub fn incarnations<R>(&self, look: impl FnOnce(&mut Incarnations) -> R) -> R {
        look(&mut self.incarnations.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Whether a node is heard from; this one is.
    #[must_use]
    pub fn is_up(&self, id: NodeId) -> bool {
        Some(id) == self.id() || self.peers(|peers| peers.is_up(id)) || self.third_vote.is_up(id)
    }

    /// Whether one network of another node is heard from.
    #[must_use]
    pub fn is_network_up(&self, id: NodeId, network: usize) -> bool {
        self.peers(|peers| peers.is_network_up(id, network))
    }

    /// How long ago another node was last heard from.
    #[must_use]
    pub fn last_seen(&self, id: NodeId) -> Option<Duration> {
        let now = node_data::clock::moment();
        self.peers(|peers| peers.last_seen(now, id))
    }

    /// The other nodes.
    #[must_use]
    pub fn others(&self) -> Vec<MemberHint> {
        self.other_members().into_iter().filter(|member| !member.witness).collect()
    }

    /// The other members that run a program: nodes and witnesses.
    #[must_use]
    pub fn other_members(&self) -> Vec<MemberHint> {
        let own = self.id();
        let runs = |member: &MemberHint| Some(member.id) != own && !member.endpoints.is_empty();
        self.book.members().into_iter().filter(runs).collect()
    }

    /// The peer table follows the book.
    pub fn follow_members(&self) {
        let others: BTreeMap<NodeId, usize> =
            self.other_members().into_iter().map(|member| (member.id, member.endpoints.len())).collect();
        self.peers(|peers| peers.set_members(&others));
    }

    /// Calls a member.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call(
        &self,
        to: NodeId,
        path: &str,
        body: Bytes,
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        let member = self.book.member(to).ok_or(CallError::NoAddress)?;
        self.links.call(&member, |network| self.is_network_up(to, network), path, body, limit).await
    }

    /// Calls a member with JSON.
    ///
    /// # Errors
    /// [`CallError`]; an answer that is not what was expected counts as none.
    pub async fn call_json<T: serde::de::DeserializeOwned>(
        &self,
        to: NodeId,
        path: &str,
        body: &impl serde::Serialize,
        limit: Duration,
    ) -> Result<T, CallError> {
        let unreadable = |error: serde_json::Error| CallError::NoAnswer(format!("not understood: {error}"));
        let body = serde_json::to_vec(body).map_err(unreadable)?;
        let answer = self.call(to, path, body.into(), limit).await?;
        serde_json::from_slice(&answer).map_err(unreadable)
    }
}
