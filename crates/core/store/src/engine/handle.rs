//! The handle of a running engine.

use super::acknowledged::{Acknowledged, Position};
use super::disk::{Disk, Write};
use super::executor::DiskExecutor;
use super::lease_hooks::{LeaseHooks, NoLeases};
use super::log::LogStore;
use super::machine_store::{AppliedState, MachineStore, Newest, NoticeSink};
use super::message::MAX_PROPOSAL_BYTES;
use super::network::{Peers, Transport};
use super::open::OpenStore;
use super::record::{self, Name};
use super::sealing::Audience;
use super::settings::EngineSettings;
use super::standing::{Role, Standing, Stopped, peers};
use super::types::{Types, Vote};
use super::{Failure, committer};
use model::NodeId;
use model::stored::{ClusterState, Outcome, Proposal, Versioned};
use openraft::alias::{InstantOf, WatchOf, WatchReceiverOf};
use openraft::async_runtime::{AsyncRuntime, Watch, WatchReceiver};
use openraft::errors::{
    ChangeMembershipError, ClientWriteError, Fatal, ForwardReason, ForwardToLeader, InitializeError,
    RaftError,
};
use openraft::metrics::RaftServerMetrics;
use openraft::{ChangeMembers, Instant, RaftMetrics, ServerState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

type Raft<R> = openraft::Raft<Types<R>, MachineStore<R>>;
type ServerMetrics<R> = WatchReceiverOf<Types<R>, RaftServerMetrics<Types<R>>>;
type WriteError<R> = RaftError<Types<R>, ClientWriteError<Types<R>>>;

/// A running engine. Clones are the same engine; it ends with [`Engine::shutdown`], or when the
/// last clone is dropped.
pub struct Engine<R: AsyncRuntime>(pub(super) Arc<Shared<R>>);

pub(super) struct Shared<R: AsyncRuntime> {
    pub(super) node: NodeId,
    pub(super) settings: EngineSettings,
    pub(super) raft: Raft<R>,
    /// openraft's core has ended. One that panicked says nothing any more, this included.
    ended: Arc<AtomicBool>,
    disk: Arc<Disk>,
    states: WatchReceiverOf<Types<R>, AppliedState>,
    pub(super) base: InstantOf<Types<R>>,
    pub(super) peers: Peers<R>,
    /// On a witness: the snapshot that a data node made last.
    pub(super) fetched: Option<Newest>,
}

/// The reasons for which an engine was not started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The timers contradict each other.
    #[error("the timers contradict each other: {0}")]
    Timers(String),
    /// The committer's thread was not started.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
    /// The disk failed, or the records contradict each other.
    #[error("the database cannot be used: {0}")]
    Storage(String),
}

/// The reasons for which a proposal has no outcome.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was written: this node does not lead. Ask `leader`.
    #[error("this node is not the leader")]
    NotLeader {
        /// Who leads, if this node knows.
        leader: Option<NodeId>,
    },
    /// Nothing was written: this node leads, but has no quorum.
    #[error("the leader has no quorum")]
    NoQuorum,
    /// Nothing was written: it is too long.
    #[error("the change is {0} bytes long; at most {MAX_PROPOSAL_BYTES} are accepted")]
    TooLong(usize),
    /// It was written here, and may or may not be applied later. Propose it again with the same
    /// request id: it is applied once.
    #[error("it is not known whether the change was made")]
    Undecided,
    /// The engine has stopped; as for [`Self::Undecided`], what was under way may be applied.
    #[error("the engine of this node has stopped: {0}")]
    Stopped(Stopped),
}

/// The reasons for which a change of voters or learners was not made.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ChangeError {
    /// As for a proposal.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// Another change is under way, or a new leader has not committed anything yet. Ask again.
    #[error("another change of the members is under way")]
    Busy,
    /// It cannot be made at all: a voter that is no learner yet, no voters left.
    #[error("{0}")]
    Impossible(String),
}

/// The reasons for which leadership was not handed over.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// This node does not lead.
    #[error("this node is not the leader")]
    NotLeader,
    /// The other node does not vote, or is this one.
    #[error("node number {0} is not another voter")]
    NotAVoter(NodeId),
    /// The other node has not answered lately, or is behind.
    #[error("node number {0} does not answer, or is behind")]
    NotReady(NodeId),
    /// The engine has stopped.
    #[error("the engine of this node has stopped")]
    Stopped,
}

impl<R: AsyncRuntime> Engine<R> {
    /// Starts on an opened database. Returns when the state is what it was known to be before:
    /// snapshot and log are applied as far as they were known to be committed. No peer is waited for.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start(
        settings: EngineSettings,
        store: OpenStore,
        executor: Arc<dyn DiskExecutor>,
        transport: Arc<dyn Transport>,
        sink: Arc<dyn NoticeSink>,
    ) -> Result<Self, StartError> {
        Self::start_with_leases(settings, store, executor, transport, sink, Arc::new(NoLeases)).await
    }

    /// Starts an engine, as [`Self::start`] does; `hooks` is told what leases need of its messages.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start_with_leases(
        settings: EngineSettings,
        store: OpenStore,
        executor: Arc<dyn DiskExecutor>,
        transport: Arc<dyn Transport>,
        sink: Arc<dyn NoticeSink>,
        hooks: Arc<dyn LeaseHooks>,
    ) -> Result<Self, StartError> {
        let (is_witness, elects) = (store.is_witness, !store.holds_elections);
        let OpenStore { node, format, disk, mut log, snapshot, note, sealing, places, .. } = store;
        let config = settings.config(elects).map_err(|error| StartError::Timers(error.to_string()))?;
        executor
            .run(Box::pin(committer::run(Arc::clone(&disk), Arc::clone(&executor))))
            .map_err(StartError::Thread)?;
        let covered = snapshot.as_ref().and_then(|(meta, _)| meta.last_log_id);
        let in_file = Position { vote: log.vote, last: log.last.max(covered) };
        let acknowledged = Acknowledged::new(note, in_file);
        log.vote = vote_put_back(&disk, log.vote, &acknowledged).await?;
        let known = snapshot.as_ref().map(|(meta, state)| AppliedState::new(state, meta.last_log_id));
        let (readers, states) = <WatchOf<Types<R>> as Watch>::channel(known.unwrap_or_default());
        let fetched = is_witness.then(Newest::default);
        let machine = MachineStore::<R>::new(node, Arc::clone(&disk), snapshot, readers, sink)
            .with_format(format)
            .sealed_with(sealing.clone(), fetched.clone());
        let logs = LogStore::new(Arc::clone(&disk), log, acknowledged, sealing.clone());
        let audience = Audience { sealing, is_witness, states: states.clone() };
        let peers = Peers::new(&settings, transport, hooks, logs.clone(), audience, places);
        match Raft::<R>::new(node, Arc::new(config), peers.clone(), logs, machine).await {
            Ok(raft) => {
                peers.quorum.runs(raft.metrics());
                let ended = Arc::new(AtomicBool::new(false));
                let _ends_with_the_core =
                    R::spawn(note_the_end::<R>(raft.server_metrics(), Arc::clone(&ended)));
                let base = <InstantOf<Types<R>> as Instant>::now();
                Ok(Self(Arc::new(Shared { node, settings, raft, ended, disk, states, base, peers, fetched })))
            }
            Err(error) => {
                disk.close().await;
                Err(StartError::Storage(error.to_string()))
            }
        }
    }

    /// Ends what [`OpenStore::holding_elections`] began.
    pub fn stand_for_election(&self) {
        self.0.raft.runtime_config().elect(true);
    }

    /// Forms a cluster of this node alone. Whether it was this call that did: a second one, also
    /// after a restart, changes nothing.
    ///
    /// # Errors
    /// [`ProposeError::Stopped`].
    pub async fn initialize(&self) -> Result<bool, ProposeError> {
        match self.0.raft.initialize(BTreeSet::from([self.0.node])).await {
            Ok(()) => Ok(true),
            Err(RaftError::APIError(InitializeError::NotAllowed(_) | InitializeError::NotInMembers(_))) => {
                Ok(false)
            }
            Err(RaftError::Fatal(fatal)) => Err(ProposeError::Stopped(self.stopped(&fatal))),
        }
    }

    /// Proposes a change and waits until it is applied here, at most `within`.
    ///
    /// # Errors
    /// [`ProposeError`]. A change that the state refuses is an [`Outcome`], not an error.
    pub async fn propose(&self, proposal: Proposal, within: Duration) -> Result<Outcome, ProposeError> {
        let bytes = Versioned::encode(&proposal).len();
        if bytes > MAX_PROPOSAL_BYTES {
            return Err(ProposeError::TooLong(bytes));
        }
        match R::timeout(within, self.0.raft.client_write(proposal)).await {
            Ok(Ok(written)) => {
                self.wait_for_partner_disk(written.log_id.index, within / 2).await;
                Ok(written.data)
            }
            Ok(Err(error)) => Err(self.not_written(&error)),
            Err(_late) => Err(ProposeError::Undecided),
        }
    }

    /// The state as this node has applied it.
    #[must_use]
    pub fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.0.states.borrow_watched().state)
    }

    pub(super) fn state_and_term(&self) -> (Arc<ClusterState>, Option<u64>) {
        let known = self.0.states.borrow_watched();
        (Arc::clone(&known.state), known.term)
    }

    /// Looks at openraft's figures. No copy is made: a leader's have an entry for each node, and are looked at many
    /// times per heartbeat. openraft waits for `look`, which must not borrow them again.
    pub(super) fn with_metrics<T>(&self, look: impl FnOnce(&RaftMetrics<Types<R>>) -> T) -> T {
        let metrics = self.0.raft.metrics();
        let watched = metrics.borrow_watched();
        look(&watched)
    }

    pub(super) fn metrics_receiver(&self) -> WatchReceiverOf<Types<R>, RaftMetrics<Types<R>>> {
        self.0.raft.metrics()
    }

    /// Whether openraft's core goes on. One that panicked leaves its last metrics behind as they were: they
    /// would have it lead for ever.
    pub(super) fn runs(&self, metrics: &RaftMetrics<Types<R>>) -> bool {
        metrics.running_state.is_ok() && !self.0.ended.load(Ordering::Relaxed)
    }

    pub(super) async fn trigger_heartbeat(&self) {
        // One that has ended has nobody to tell.
        let _ = self.0.raft.trigger().heartbeat().await;
    }

    /// Nanoseconds since the engine began, and one: what was before it counts as nothing.
    pub(super) fn mark(&self, at: InstantOf<Types<R>>) -> u64 {
        if at < self.0.base {
            return 0;
        }
        u64::try_from((at - self.0.base).as_nanos()).unwrap_or(u64::MAX).saturating_add(1)
    }

    /// Follows the state from now on.
    #[must_use]
    pub fn changes(&self) -> Changes<R> {
        Changes(self.0.states.clone())
    }

    /// Who leads, as far as this node knows: `leader` of [`Self::standing`] without the rest.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.with_metrics(|metrics| metrics.current_leader)
    }

    /// The election term: `term` of [`Self::standing`] without the rest.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.with_metrics(|metrics| metrics.current_term)
    }

    /// Whether this engine has stopped: `stopped` of [`Self::standing`] without the reason.
    #[must_use]
    pub fn has_stopped(&self) -> bool {
        self.with_metrics(|metrics| !self.runs(metrics))
    }

    /// Where this node stands.
    #[must_use]
    pub fn standing(&self) -> Standing {
        // Not while they are borrowed: `quorum` borrows them too.
        let metrics = self.with_metrics(RaftMetrics::clone);
        let node = self.0.node;
        let panicked = self.0.ended.load(Ordering::Relaxed).then_some(&Fatal::Panicked);
        let stopped = metrics.running_state.as_ref().err().or(panicked).map(|fatal| self.stopped(fatal));
        let stopped = stopped.or_else(|| self.0.peers.logs.has_diverged().then_some(Stopped::Diverged));
        let role = match metrics.state {
            _ if stopped.is_some() => Role::Stopped,
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower => Role::Follower,
            ServerState::Learner => Role::Learner,
            ServerState::Shutdown => Role::Stopped,
        };
        let members = metrics.membership_config.membership();
        let voters: BTreeSet<NodeId> = members.voter_ids().collect();
        let quorum = &self.0.peers.quorum;
        let (leader_age, quorum_age) = match role {
            Role::Leader => (None, quorum.age_as_leader()),
            _ => quorum.ages_as_follower(metrics.current_leader),
        };
        Standing {
            node,
            role,
            term: metrics.current_term,
            leader: metrics.current_leader,
            quorum_age,
            leader_age,
            last_log: metrics.last_log_index,
            applied: metrics.last_applied.map(|id| id.index),
            learners: members.learner_ids().collect(),
            changing: members.get_joint_config().len() > 1
                || metrics.membership_config.log_id() != metrics.committed_membership_config.log_id(),
            peers: peers(&metrics, &self.0.peers.logs.acknowledged),
            voters,
            lost: self.0.peers.logs.lost(),
            stopped,
        }
    }

    /// Lets `node` follow without a vote. Returns when that is committed, at most `within`; the
    /// node may still have to catch up ([`Standing::caught_up`]).
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn add_learner(&self, node: NodeId, within: Duration) -> Result<(), ChangeError> {
        self.change(ChangeMembers::AddNodes(BTreeMap::from([(node, ())])), true, within).await
    }

    /// Makes these nodes the voters. Each is a learner or a voter already; a voter that is not
    /// named stays as a learner.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn change_voters(&self, voters: BTreeSet<NodeId>, within: Duration) -> Result<(), ChangeError> {
        self.change(ChangeMembers::ReplaceAllVoters(voters), true, within).await
    }

    /// Removes `node`, voter or learner; one that is neither is removed already.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn remove(&self, node: NodeId, within: Duration) -> Result<(), ChangeError> {
        let (standing, gone) = (self.standing(), BTreeSet::from([node]));
        if standing.voters.contains(&node) {
            self.change(ChangeMembers::RemoveVoters(gone), false, within).await
        } else if standing.learners.contains(&node) {
            self.change(ChangeMembers::RemoveNodes(gone), true, within).await
        } else {
            Ok(())
        }
    }

    /// `keep`: whether a voter that loses its vote stays as a learner.
    async fn change(
        &self,
        change: ChangeMembers<NodeId, ()>,
        keep: bool,
        within: Duration,
    ) -> Result<(), ChangeError> {
        let changed = R::timeout(within, self.0.raft.change_membership(change, keep)).await;
        let error = match changed {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => error,
            Err(_late) => return Err(ProposeError::Undecided.into()),
        };
        match error.api_error() {
            Some(ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
            )) => Err(ChangeError::Busy),
            Some(ClientWriteError::ChangeMembershipError(other)) => {
                Err(ChangeError::Impossible(other.to_string()))
            }
            _ => Err(self.not_written(&error).into()),
        }
    }

    /// Hands leadership to another voter, which takes over within about one round trip.
    ///
    /// Only to a voter that answers and is not behind: from the moment it asks, this leader takes
    /// no more writes, and a node that cannot be elected would leave it so.
    ///
    /// # Errors
    /// [`TransferError`]; nothing was done.
    pub async fn transfer_leadership(&self, to: NodeId) -> Result<(), TransferError> {
        let standing = self.standing();
        if standing.role != Role::Leader {
            return Err(TransferError::NotLeader);
        }
        if to == self.0.node || !standing.voters.contains(&to) {
            return Err(TransferError::NotAVoter(to));
        }
        let lease = self.0.settings.election_max;
        let answers =
            standing.peers.get(&to).and_then(|peer| peer.answered_age).is_some_and(|age| age <= lease);
        if !answers || !standing.caught_up(to) || !standing.quorum_within(lease) || standing.changing {
            return Err(TransferError::NotReady(to));
        }
        self.0.raft.trigger().transfer_leader(to).await.map_err(|_| TransferError::Stopped)
    }

    /// Stops in order, writes what is queued and closes the file: its lock is free when this returns.
    pub async fn shutdown(&self) {
        // The core's task is joined; that it panicked is in `standing` already.
        let _ = self.0.raft.shutdown().await;
        self.0.disk.close().await;
    }

    fn not_written(&self, error: &WriteError<R>) -> ProposeError {
        match error {
            RaftError::Fatal(fatal) => ProposeError::Stopped(self.stopped(fatal)),
            RaftError::APIError(ClientWriteError::ForwardToLeader(ForwardToLeader {
                reason: ForwardReason::LeaseExpired,
                ..
            })) => ProposeError::NoQuorum,
            RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
                // A leader that is handing over names its successor, which may not lead yet.
                ProposeError::NotLeader { leader: forward.leader_id.filter(|leader| *leader != self.0.node) }
            }
            RaftError::APIError(_) => ProposeError::Undecided,
        }
    }

    fn stopped(&self, fatal: &Fatal<Types<R>>) -> Stopped {
        // The disk knows the kind of error, openraft only its text.
        match (self.0.disk.failure(), fatal) {
            (Some(failure), _) => Stopped::Storage(failure),
            (None, Fatal::Stopped) => Stopped::Shutdown,
            (None, Fatal::StorageError(error)) => {
                Stopped::Storage(Failure::other("using the database", error.to_string()))
            }
            (None, Fatal::Panicked) => Stopped::Internal("the replication task panicked".to_owned()),
        }
    }
}

/// The newest vote that this node has given; written again where its file has forgotten it.
async fn vote_put_back(
    disk: &Disk,
    in_file: Option<Vote>,
    acknowledged: &Acknowledged,
) -> Result<Option<Vote>, StartError> {
    let given = acknowledged.position().vote;
    if let Some(vote) = given.filter(|_| given != in_file) {
        let record = record::seal(Name::Vote, &vote);
        if let Err(error) = disk.write(vec![Write::Single(Name::Vote, record)]).await {
            disk.close().await;
            return Err(StartError::Storage(error.to_string()));
        }
    }
    Ok(given)
}

/// Waits until the sender is gone.
async fn note_the_end<R: AsyncRuntime>(mut metrics: ServerMetrics<R>, ended: Arc<AtomicBool>) {
    while metrics.changed().await.is_ok() {}
    ended.store(true, Ordering::Relaxed);
}

/// Follows the state. Only the newest is seen; what came in between is skipped.
pub struct Changes<R: AsyncRuntime>(WatchReceiverOf<Types<R>, AppliedState>);

impl<R: AsyncRuntime> Changes<R> {
    /// Waits for a state that was not seen here yet; `None` once the engine has ended.
    pub async fn next(&mut self) -> Option<Arc<ClusterState>> {
        self.0.changed().await.ok()?;
        Some(Arc::clone(&self.0.borrow_watched().state))
    }
}

impl<R: AsyncRuntime> Clone for Engine<R> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<R: AsyncRuntime> Drop for Shared<R> {
    fn drop(&mut self) {
        drop(self.disk.close());
    }
}
