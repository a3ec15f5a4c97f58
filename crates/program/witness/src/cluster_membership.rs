//! The witness's membership in one cluster.

use crate::keys::ActiveKeys;
use crate::{Witness, engine, heartbeat, hello};
use lease::Voter;
use membership::incarnation::Incarnations;
use membership::timers::Timers;
use model::desired::Profile;
use model::stored::{Identity, WitnessBriefing};
use model::{ClusterId, ClusterName, Incarnation, Moment, NodeId, Revision};
use node_data::identity::IdentityError;
use node_data::{DataDir, clock, disk_space, identity};
use nonpoison::Mutex;
use peer_network::tls::TlsError;
use peer_network::{Links, MemberDirectory};
use std::path::PathBuf;
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;
use store::engine::{Engine, RaftStatus, Tokio};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// The status no longer reports a leader that has been silent for this long.
const LEADER_SILENCE_MAX: Duration = Duration::from_secs(2);

/// The reason why a membership cannot be started.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MembershipError {
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("the heartbeat key is corrupt")]
    HeartbeatKey,
}

/// The latest response of the nodes to this witness's hello request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Acceptance {
    /// No node has responded to this incarnation. The witness does not vote yet: its directory may be an old copy.
    Pending,
    /// The witness may vote.
    Accepted,
    /// The witness may not vote, for the given reason.
    Rejected(String),
}

/// The mutable state that the witness learns from the nodes.
struct LearnedState {
    acceptance: Acceptance,
    revision: Revision,
    profile: Profile,
}

/// The witness's state and tasks for one cluster.
pub(crate) struct ClusterMembership {
    pub(crate) witness: Weak<Witness>,
    pub(crate) dir: DataDir,
    pub(crate) write_probe: Arc<node_data::WriteProbe>,
    /// The record of acknowledged log entries. It is kept in the in-memory runtime directory, so that an old copy of
    /// the data directory can be detected.
    pub(crate) acknowledged_path: PathBuf,
    pub(crate) cluster: ClusterId,
    pub(crate) cluster_name: ClusterName,
    id: NodeId,
    pub(crate) incarnation_history: Vec<Incarnation>,
    pub(crate) member_directory: MemberDirectory,
    pub(crate) links: Links,
    keys: Mutex<Arc<ActiveKeys>>,
    pub(crate) voter: Mutex<Voter>,
    pub(crate) incarnations: Mutex<Incarnations>,
    /// The time since which the witness has been receiving the heartbeats of this cluster.
    pub(crate) started: Moment,
    /// The addresses of nodes at which another cluster responds, as after a restore. They receive no heartbeats.
    pub(crate) foreign_endpoints: Mutex<Vec<model::Endpoint>>,
    pub(crate) hello_requested: Notify,
    /// Notified once, when the witness leaves the cluster. The connections from its nodes are then closed.
    pub(crate) left: Notify,
    /// The reason why the latest attempt to open the database has failed.
    pub(crate) open_error: Mutex<Option<String>>,
    learned: Mutex<LearnedState>,
    engine: Mutex<Option<Engine<Tokio>>>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Default for LearnedState {
    fn default() -> Self {
        Self { acceptance: Acceptance::Pending, revision: Revision::default(), profile: Profile::Default }
    }
}

impl ClusterMembership {
    /// Starts the membership of `identity`, whose files are in `dir`, and spawns its tasks.
    pub(crate) fn start(
        witness: &Arc<Witness>,
        dir: DataDir,
        identity: Identity,
    ) -> Result<Arc<Self>, MembershipError> {
        let incarnation_history = identity::begin_incarnation(&dir)?;
        let own_ips = witness.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
        let incarnation = incarnation_history.last().copied().unwrap_or(Incarnation([0; 8]));
        let links = Links::new(witness.config.platform.peer_network(), own_ips, incarnation);
        links.become_member(&identity)?;
        let directory = MemberDirectory::default();
        directory.reset(&identity.members, identity.rotation_number());
        let timers = Timers::for_profile(Profile::Default);
        let run_dir = witness.config.socket.parent().unwrap_or(dir.path());
        let membership = Arc::new(Self {
            witness: Arc::downgrade(witness),
            acknowledged_path: run_dir.join(format!("acknowledged-{}-{}", identity.cluster, identity.node)),
            dir,
            write_probe: witness.write_probe.clone(),
            incarnation_history,
            member_directory: directory,
            links,
            voter: Mutex::new(Voter::new(clock::moment())),
            incarnations: Mutex::new(Incarnations::new(timers.contest, timers.heartbeat)),
            started: clock::moment(),
            foreign_endpoints: Mutex::default(),
            hello_requested: Notify::new(),
            left: Notify::new(),
            open_error: Mutex::default(),
            learned: Mutex::default(),
            engine: Mutex::default(),
            tasks: Mutex::default(),
            cluster: identity.cluster,
            cluster_name: identity.cluster_name.clone(),
            id: identity.node,
            keys: Mutex::new(ActiveKeys::new(identity)?),
        });
        let watched = membership.clone();
        let tasks = vec![
            scheduling::spawn(async move { watched.dir.file_watch().check_periodically().await }),
            scheduling::spawn(hello::run_hello_loop(membership.clone())),
            scheduling::spawn(heartbeat::run_sender(membership.clone())),
            scheduling::spawn(engine::supervise(membership.clone())),
        ];
        *membership.tasks.lock() = tasks;
        witness.lock_memberships().insert(membership.cluster, membership.clone());
        Ok(membership)
    }

    /// Stops voting. The database is closed when this returns.
    pub(crate) async fn leave(&self) {
        for task in self.tasks.lock().drain(..) {
            task.abort();
        }
        self.left.notify_waiters();
        if let Some(engine) = self.set_engine(None) {
            engine.shutdown().await;
        }
    }

    fn lock_learned(&self) -> MutexGuard<'_, LearnedState> {
        self.learned.lock()
    }

    pub(crate) fn id(&self) -> NodeId {
        self.id
    }

    pub(crate) fn keys(&self) -> Arc<ActiveKeys> {
        self.keys.lock().clone()
    }

    /// Stores a changed identity, and then uses it.
    pub(crate) fn replace_identity(&self, identity: Identity) -> Result<(), MembershipError> {
        let keys = ActiveKeys::new(identity)?;
        identity::store(&self.dir, &keys.identity)?;
        if keys.identity.certificate != self.keys().identity.certificate {
            self.links.become_member(&keys.identity)?;
        }
        *self.keys.lock() = keys;
        Ok(())
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        self.incarnation_history.last().copied().unwrap_or(Incarnation([0; 8]))
    }

    pub(crate) fn timers(&self) -> Timers {
        Timers::for_profile(self.lock_learned().profile)
    }

    pub(crate) fn acceptance(&self) -> Acceptance {
        self.lock_learned().acceptance.clone()
    }

    /// Records the latest response. A single rejection overrides earlier acceptances by other nodes.
    pub(crate) fn set_acceptance(&self, acceptance: Acceptance) {
        let before = std::mem::replace(&mut self.lock_learned().acceptance, acceptance.clone());
        match acceptance {
            Acceptance::Rejected(why) if before != Acceptance::Rejected(why.clone()) => {
                tracing::error!(cluster = %self.cluster_name, "this witness is not voting: {why}");
            }
            Acceptance::Accepted if before != Acceptance::Accepted => {
                tracing::info!(cluster = %self.cluster_name, "this witness was accepted and may vote");
            }
            _ => {}
        }
    }

    /// Applies the cluster data from a node, unless a later revision has already been applied.
    pub(crate) fn apply_briefing(&self, briefing: &WitnessBriefing) {
        {
            let mut state = self.lock_learned();
            if briefing.revision < state.revision {
                return;
            }
            state.revision = briefing.revision;
            state.profile = briefing.profile;
        }
        let timers = self.timers();
        self.incarnations().set_timers(timers.contest, timers.heartbeat);
        if self.member_directory.members() == briefing.members {
            return;
        }
        let identity = Identity { members: briefing.members.clone(), ..self.keys().identity.clone() };
        self.member_directory.reset(&identity.members, identity.rotation_number());
        // Store the addresses, so that the witness can reach the nodes immediately after a restart.
        if let Err(error) = self.replace_identity(identity) {
            tracing::warn!(%error, "could not store the member addresses");
        }
    }

    pub(crate) fn incarnations(&self) -> MutexGuard<'_, Incarnations> {
        self.incarnations.lock()
    }

    pub(crate) fn voter(&self) -> MutexGuard<'_, Voter> {
        self.voter.lock()
    }

    pub(crate) fn engine(&self) -> Option<Engine<Tokio>> {
        self.engine.lock().clone()
    }

    pub(crate) fn set_engine(&self, engine: Option<Engine<Tokio>>) -> Option<Engine<Tokio>> {
        std::mem::replace(&mut *self.engine.lock(), engine)
    }

    fn describe_leader(&self, raft_status: &RaftStatus) -> String {
        // After a restart, the stored vote names a leader that may be long gone.
        let is_reachable = |leader: &NodeId| {
            *leader == self.id() || raft_status.leader_age.is_some_and(|age| age < LEADER_SILENCE_MAX)
        };
        raft_status.leader.filter(is_reachable).map_or_else(
            || "no leader".to_owned(),
            |leader| format!("leader: {}", self.member_directory.name(leader)),
        )
    }

    /// Describes the witness's role in the cluster, as a phrase that follows "this witness".
    pub(crate) fn describe(&self) -> String {
        let cluster = &self.cluster_name;
        match self.acceptance() {
            Acceptance::Rejected(why) => return format!("is not voting in {cluster}: {why}"),
            Acceptance::Pending => return format!("is waiting for a response from a node of {cluster}"),
            Acceptance::Accepted => {}
        }
        if let count @ 1.. = self.foreign_endpoints.lock().len() {
            return format!("cannot reach {cluster}, and other machines respond at {count} of its addresses");
        }
        if let Some(problem) = self.dir.file_watch().lost_files() {
            return format!(
                "is considered down in {cluster} because it could not restart: {problem}. Put the files back, or run \
                 `steadfast node evict` for this witness on a cluster node, then join the witness again"
            );
        }
        let Some(raft_status) = self.engine().map(|engine| engine.raft_status()) else {
            return match self.open_error.lock().as_ref() {
                Some(error) => {
                    format!("is not voting in {cluster} because it cannot open its database: {error}")
                }
                None => format!("is opening its database for {cluster}"),
            };
        };
        let is_disk_full = disk_space::is_full(self.dir.path());
        if let Some(stopped) = &raft_status.stopped {
            // A write can fail before the free space is checked. The cause is the same in either order.
            let cause = if is_disk_full { "its disk is full and " } else { "" };
            return format!("is not voting in {cluster} because {cause}its database has stopped: {stopped}");
        }
        if is_disk_full {
            return format!("is considered down in {cluster} because its disk is full");
        }
        if let Some(problem) = self.write_probe.problem() {
            return format!(
                "is considered down in {cluster} because it cannot write to its data directory: {problem}"
            );
        }
        let leader = self.describe_leader(&raft_status);
        match raft_status.voters.contains(&self.id()) {
            true => format!("is a voter in {cluster} ({leader})"),
            false => format!("is on standby in {cluster} because its vote is not needed now ({leader})"),
        }
    }
}
