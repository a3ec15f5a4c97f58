//! The witness's membership in one cluster.

use crate::{Witness, engine, greeting, heartbeat};
use base64::Engine as _;
use lease::Voter;
use membership::datagram::Key;
use membership::incarnation::Incarnations;
use membership::timers::Timers;
use model::desired::Profile;
use model::stored::{Identity, WitnessBriefing};
use model::{Incarnation, NodeId, Revision};
use node_data::identity::IdentityError;
use node_data::{DataDir, clock, disk_space, identity};
use peer_network::tls::{self, TlsError};
use peer_network::{Book, Links};
use rustls::ServerConfig;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use store::engine::{Engine, Tokio};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// The status no longer reports a leader that has been silent for this long.
const LEADER_SILENCE: Duration = Duration::from_secs(2);

/// The reason why a membership cannot be started.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SeatError {
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("the heartbeat key is corrupt")]
    HeartbeatKey,
}

/// The latest response of the nodes to this witness's hello request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Welcome {
    /// No node has responded to this incarnation. The witness does not vote yet: its directory may be an old copy.
    Awaited,
    /// The witness may vote.
    Given,
    /// The witness may not vote, for the given reason.
    Refused(String),
}

/// The mutable state that the witness learns from the nodes.
struct Known {
    welcome: Welcome,
    revision: Revision,
    profile: Profile,
}

/// The witness's state and tasks for one cluster.
pub(crate) struct Seat {
    pub(crate) witness: Weak<Witness>,
    pub(crate) dir: DataDir,
    /// The record of acknowledged log entries. It is kept in the in-memory runtime directory, so that an old copy of
    /// the data directory can be detected.
    pub(crate) acknowledged: PathBuf,
    pub(crate) identity: Identity,
    pub(crate) lives: Vec<Incarnation>,
    pub(crate) book: Book,
    pub(crate) links: Links,
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) heartbeat_key: Key,
    pub(crate) voter: Mutex<Voter>,
    pub(crate) incarnations: Mutex<Incarnations>,
    pub(crate) greeting_wanted: Notify,
    /// Notified once, when the witness leaves the cluster. The connections from its nodes are then closed.
    pub(crate) left: Notify,
    known: Mutex<Known>,
    engine: Mutex<Option<Engine<Tokio>>>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

fn heartbeat_key(identity: &Identity) -> Option<Key> {
    let key = identity.heartbeat_key.expose_secret();
    base64::engine::general_purpose::STANDARD.decode(key).ok()?.try_into().ok()
}

impl Default for Known {
    fn default() -> Self {
        Self { welcome: Welcome::Awaited, revision: Revision::default(), profile: Profile::Default }
    }
}

impl Seat {
    /// Starts the membership of `identity`, whose files are in `dir`, and spawns its tasks.
    pub(crate) fn take(
        witness: &Arc<Witness>,
        dir: DataDir,
        identity: Identity,
    ) -> Result<Arc<Self>, SeatError> {
        let incarnation_history = identity::begin_incarnation(&dir)?;
        let (certificate, key, ca_certificate) = (&identity.certificate, &identity.key, &identity.ca_certificate);
        let server = tls::serve::member(certificate, key, ca_certificate)?;
        let own_ips = witness.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
        let links = Links::new(own_ips, incarnation_history.last().copied().unwrap_or(Incarnation([0; 8])));
        links.become_member(tls::connect::member(certificate, key, ca_certificate)?, identity.cluster);
        let directory = Book::default();
        directory.begin(&identity.members);
        let heartbeat_key = heartbeat_key(&identity).ok_or(SeatError::HeartbeatKey)?;
        let timers = Timers::for_profile(Profile::Default);
        let run_dir = witness.config.socket.parent().unwrap_or(dir.path());
        let membership = Arc::new(Self {
            witness: Arc::downgrade(witness),
            acknowledged: run_dir.join(format!("acknowledged-{}-{}", identity.cluster, identity.node)),
            dir,
            lives: incarnation_history,
            book: directory,
            links,
            server,
            heartbeat_key,
            voter: Mutex::new(Voter::new(clock::moment())),
            incarnations: Mutex::new(Incarnations::new(timers.contest, timers.heartbeat)),
            greeting_wanted: Notify::new(),
            left: Notify::new(),
            known: Mutex::default(),
            engine: Mutex::default(),
            tasks: Mutex::default(),
            identity,
        });
        let tasks = vec![
            tokio::spawn(greeting::greet(membership.clone())),
            tokio::spawn(heartbeat::send(membership.clone())),
            tokio::spawn(engine::keep(membership.clone())),
        ];
        *membership.tasks.lock().unwrap_or_else(PoisonError::into_inner) = tasks;
        witness.seats().insert(membership.identity.cluster, membership.clone());
        Ok(membership)
    }

    /// Stops voting. The database is closed when this returns.
    pub(crate) async fn leave(&self) {
        for task in self.tasks.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            task.abort();
        }
        self.left.notify_waiters();
        if let Some(engine) = self.set_engine(None) {
            engine.shutdown().await;
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn id(&self) -> NodeId {
        self.identity.node
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        self.lives.last().copied().unwrap_or(Incarnation([0; 8]))
    }

    pub(crate) fn timers(&self) -> Timers {
        Timers::for_profile(self.known().profile)
    }

    pub(crate) fn welcome(&self) -> Welcome {
        self.known().welcome.clone()
    }

    /// Records the latest response. A single rejection overrides earlier acceptances by other nodes.
    pub(crate) fn set_welcome(&self, acceptance: Welcome) {
        let before = std::mem::replace(&mut self.known().welcome, acceptance.clone());
        match acceptance {
            Welcome::Refused(why) if before != Welcome::Refused(why.clone()) => {
                tracing::error!(cluster = %self.identity.cluster_name, "this witness is not voting: {why}");
            }
            Welcome::Given if before != Welcome::Given => {
                tracing::info!(cluster = %self.identity.cluster_name, "this witness was accepted and may vote");
            }
            _ => {}
        }
    }

    /// Applies the cluster data from a node, unless a later revision has already been applied.
    pub(crate) fn take_briefing(&self, briefing: WitnessBriefing) {
        {
            let mut state = self.known();
            if briefing.revision < state.revision {
                return;
            }
            state.revision = briefing.revision;
            state.profile = briefing.profile;
        }
        let timers = self.timers();
        self.incarnations().set_timers(timers.contest, timers.heartbeat);
        if self.book.members() == briefing.members {
            return;
        }
        self.book.begin(&briefing.members);
        // Store the addresses, so that the witness can reach the nodes immediately after a restart.
        let identity = Identity { members: briefing.members, ..self.identity.clone() };
        if let Err(error) = identity::store(&self.dir, &identity) {
            tracing::warn!(%error, "could not store the member addresses");
        }
    }

    pub(crate) fn incarnations(&self) -> MutexGuard<'_, Incarnations> {
        self.incarnations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn voter(&self) -> MutexGuard<'_, Voter> {
        self.voter.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn engine(&self) -> Option<Engine<Tokio>> {
        self.engine.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_engine(&self, engine: Option<Engine<Tokio>>) -> Option<Engine<Tokio>> {
        std::mem::replace(&mut *self.engine.lock().unwrap_or_else(PoisonError::into_inner), engine)
    }

    /// Describes the witness's role in the cluster, as a phrase that follows "this witness".
    pub(crate) fn describe(&self) -> String {
        let cluster = &self.identity.cluster_name;
        match self.welcome() {
            Welcome::Refused(why) => return format!("is not voting in {cluster}: {why}"),
            Welcome::Awaited => return format!("is waiting for a response from a node of {cluster}"),
            Welcome::Given => {}
        }
        let Some(standing) = self.engine().map(|engine| engine.standing()) else {
            return format!("is opening its database for {cluster}");
        };
        if let Some(stopped) = &standing.stopped {
            return format!("is not voting in {cluster} because its database has stopped: {stopped}");
        }
        if disk_space::is_full(self.dir.path()) {
            return format!("is considered down in {cluster} because its disk is full");
        }
        let is_heard = |_: &NodeId| standing.leader_age.is_none_or(|age| age < LEADER_SILENCE);
        let leader = standing
            .leader
            .filter(is_heard)
            .map_or_else(|| "no leader".to_owned(), |leader| format!("leader: {}", self.book.name(leader)));
        match standing.voters.contains(&self.id()) {
            true => format!("is a voter in {cluster} ({leader})"),
            false => format!("is on standby in {cluster} because its vote is not needed now ({leader})"),
        }
    }
}
