//! A seat: the witness's part in one cluster.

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

/// A leader that was not heard for so long leads no more, as far as people are told.
const LEADER_SILENCE: Duration = Duration::from_secs(2);

/// The reasons for which a seat cannot be taken.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SeatError {
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("the key of its heartbeats is damaged")]
    HeartbeatKey,
}

/// What the members said of this witness last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Welcome {
    /// Nobody has answered in this life. Until somebody does, it does not vote: its folder may be an old copy.
    Awaited,
    /// It may vote.
    Given,
    /// It may not.
    Refused(String),
}

/// What changes.
struct Known {
    welcome: Welcome,
    revision: Revision,
    profile: Profile,
}

/// The part in one cluster.
pub(crate) struct Seat {
    pub(crate) witness: Weak<Witness>,
    pub(crate) dir: DataDir,
    /// In memory, so that it tells an old copy of the folder from the newest.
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
    /// Woken once, when it leaves: connections of its nodes end then.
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
    /// Takes the seat of `identity`, whose files are in `dir`, and starts its tasks.
    pub(crate) fn take(
        witness: &Arc<Witness>,
        dir: DataDir,
        identity: Identity,
    ) -> Result<Arc<Self>, SeatError> {
        let lives = identity::begin_incarnation(&dir)?;
        let (certificate, key, authority) = (&identity.certificate, &identity.key, &identity.ca_certificate);
        let server = tls::serve::member(certificate, key, authority)?;
        let own_ips = witness.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
        let links = Links::new(own_ips, lives.last().copied().unwrap_or(Incarnation([0; 8])));
        links.become_member(tls::connect::member(certificate, key, authority)?, identity.cluster);
        let book = Book::default();
        book.begin(&identity.members);
        let heartbeat_key = heartbeat_key(&identity).ok_or(SeatError::HeartbeatKey)?;
        let timers = Timers::for_profile(Profile::Default);
        let run_dir = witness.config.socket.parent().unwrap_or(dir.path());
        let seat = Arc::new(Self {
            witness: Arc::downgrade(witness),
            acknowledged: run_dir.join(format!("acknowledged-{}-{}", identity.cluster, identity.node)),
            dir,
            lives,
            book,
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
            tokio::spawn(greeting::greet(seat.clone())),
            tokio::spawn(heartbeat::send(seat.clone())),
            tokio::spawn(engine::keep(seat.clone())),
        ];
        *seat.tasks.lock().unwrap_or_else(PoisonError::into_inner) = tasks;
        witness.seats().insert(seat.identity.cluster, seat.clone());
        Ok(seat)
    }

    /// Stops voting; the database is closed when this returns.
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

    /// Notes what a member has said. One refusal counts more than other members' welcome of before.
    pub(crate) fn set_welcome(&self, welcome: Welcome) {
        let before = std::mem::replace(&mut self.known().welcome, welcome.clone());
        match welcome {
            Welcome::Refused(why) if before != Welcome::Refused(why.clone()) => {
                tracing::error!(cluster = %self.identity.cluster_name, "this witness does not vote: {why}");
            }
            Welcome::Given if before != Welcome::Given => {
                tracing::info!(cluster = %self.identity.cluster_name, "this witness votes");
            }
            _ => {}
        }
    }

    /// Takes on what a node says of the cluster, unless another has said something newer.
    pub(crate) fn take_briefing(&self, briefing: WitnessBriefing) {
        {
            let mut known = self.known();
            if briefing.revision < known.revision {
                return;
            }
            known.revision = briefing.revision;
            known.profile = briefing.profile;
        }
        let timers = self.timers();
        self.incarnations().set_timers(timers.contest, timers.heartbeat);
        if self.book.members() == briefing.members {
            return;
        }
        self.book.begin(&briefing.members);
        // After a restart it has to find them at once.
        let identity = Identity { members: briefing.members, ..self.identity.clone() };
        if let Err(error) = identity::store(&self.dir, &identity) {
            tracing::warn!(%error, "the members' addresses were not stored");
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

    /// The part in the cluster, in a sentence for people.
    pub(crate) fn describe(&self) -> String {
        let cluster = &self.identity.cluster_name;
        match self.welcome() {
            Welcome::Refused(why) => return format!("does not vote in {cluster}: {why}"),
            Welcome::Awaited => return format!("waits for a node of {cluster} to answer"),
            Welcome::Given => {}
        }
        let Some(standing) = self.engine().map(|engine| engine.standing()) else {
            return format!("opens its database for {cluster}");
        };
        if let Some(stopped) = &standing.stopped {
            return format!("does not vote in {cluster}: its database has stopped: {stopped}");
        }
        if disk_space::is_full(self.dir.path()) {
            return format!("counts as down in {cluster}: its disk is full");
        }
        let is_heard = |_: &NodeId| standing.leader_age.is_none_or(|age| age < LEADER_SILENCE);
        let leader = standing
            .leader
            .filter(is_heard)
            .map_or_else(|| "nobody leads".to_owned(), |leader| format!("{} leads", self.book.name(leader)));
        match standing.voters.contains(&self.id()) {
            true => format!("votes in {cluster}, where {leader}"),
            false => format!("rests in {cluster}, where its vote is not needed now and {leader}"),
        }
    }
}
