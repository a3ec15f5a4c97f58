//! The handle of a running engine.

use super::acknowledged::{AckTracker, Position};
use super::disk::{Disk, Write};
use super::executor::{DiskExecutor, configuration_bytes, run_sized};
use super::lease_hooks::{LeaseHooks, NoLeases};
use super::log::LogStore;
use super::machine_store::{AppliedState, LatestSnapshot, MachineStore, NoticeSink};
use super::message::MAX_PROPOSAL_BYTES;
use super::network::{Peers, Transport};
use super::open::OpenStore;
use super::raft_status::{EngineStopReason, RaftStatus, Role, peer_statuses};
use super::record::{self, RecordName};
use super::sealing::SealingPolicy;
use super::settings::EngineSettings;
use super::types::{Types, Vote};
use super::{DiskError, committer, joint_consensus};
use model::NodeId;
use model::stored::{ClusterState, Outcome, Proposal, Versioned};
use openraft::alias::{InstantOf, WatchOf, WatchReceiverOf};
use openraft::async_runtime::{AsyncRuntime, Watch, WatchReceiver};
use openraft::errors::{
    ChangeMembershipError, ClientWriteError, Fatal, ForwardReason, ForwardToLeader, RaftError,
};
use openraft::metrics::RaftServerMetrics;
use openraft::raft::VoteRequest;
use openraft::{ChangeMembers, Instant, RaftMetrics, ServerState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(super) type Raft<R> = openraft::Raft<Types<R>, MachineStore<R>>;
type ServerMetrics<R> = WatchReceiverOf<Types<R>, RaftServerMetrics<Types<R>>>;
pub(super) type WriteError<R> = RaftError<Types<R>, ClientWriteError<Types<R>>>;

/// A handle to a running engine. Clones refer to the same engine, which stops on [`Engine::shutdown`] or when the last
/// clone is dropped.
pub struct Engine<R: AsyncRuntime>(pub(super) Arc<Shared<R>>);

pub(super) struct Shared<R: AsyncRuntime> {
    pub(super) executor: Arc<dyn DiskExecutor>,
    pub(super) node: NodeId,
    pub(super) settings: EngineSettings,
    pub(super) raft: Raft<R>,
    exit: Arc<CoreExit>,
    disk: Arc<Disk>,
    states: WatchReceiverOf<Types<R>, AppliedState>,
    pub(super) base: InstantOf<Types<R>>,
    pub(super) peers: Peers<R>,
    /// On a witness, the snapshot most recently fetched from a data node. `None` on a data node.
    pub(super) fetched: Option<LatestSnapshot>,
}

/// An error that prevented the engine from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The timer settings are inconsistent.
    #[error("the Raft timer settings are inconsistent: {0}")]
    Timers(String),
    /// The committer thread could not be started.
    #[error("could not start the database writer thread: {0}")]
    Thread(std::io::Error),
    /// The disk failed, or the stored records are inconsistent.
    #[error("the database cannot be used: {0}")]
    Storage(String),
}

/// An error that prevented a proposal from returning an outcome.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader. Nothing was written; send the proposal to `leader`.
    #[error("this node is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// This node is the leader but has no quorum. Nothing was written.
    #[error("the leader has no quorum")]
    NoQuorum,
    /// The proposal exceeds the size limit. Nothing was written.
    #[error("the change is too large ({0} bytes; the maximum is {MAX_PROPOSAL_BYTES})")]
    TooLong(usize),
    /// The proposal was written locally and may or may not be applied later. Retry with the same request ID, which
    /// ensures that it is applied only once.
    #[error("the outcome of the change is unknown; it may or may not have been committed")]
    Undecided,
    /// The engine has stopped. As with [`Self::Undecided`], a proposal that was in progress may still be applied.
    #[error("the database engine on this node has stopped ({0})")]
    Stopped(EngineStopReason),
}

/// An error that prevented a change of the voters or learners.
#[derive(Debug, Clone, thiserror::Error)]
pub enum MembershipChangeError {
    /// The change failed in the same way as a proposal can.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// Another change is in progress, or a new leader has not committed an entry yet. Retry later.
    #[error("another membership change is in progress")]
    Busy,
    /// The change is invalid: for example, a new voter is not a learner yet, or no voter would remain.
    #[error("{0}")]
    Impossible(String),
}

/// An error that prevented a leadership transfer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// This node is not the leader.
    #[error("this node is not the leader")]
    NotLeader,
    /// The target is not a voter, or is this node.
    #[error("node number {0} is not a voter, or is already the leader")]
    NotAVoter(NodeId),
    /// The target has not responded recently, or its log is behind.
    #[error("node number {0} is not responding, or its log is behind")]
    NotReady(NodeId),
    /// The engine has stopped.
    #[error("the database engine on this node has stopped")]
    Stopped,
}

impl<R: AsyncRuntime> Engine<R> {
    /// Starts an engine on an opened database. Returns once the snapshot and the log have been applied up to the stored
    /// commit pointer. Does not wait for any peer.
    pub async fn start(
        settings: EngineSettings,
        store: OpenStore,
        executor: Arc<dyn DiskExecutor>,
        transport: Arc<dyn Transport>,
        sink: Arc<dyn NoticeSink>,
    ) -> Result<Self, StartError> {
        Self::start_with_leases(settings, store, executor, transport, sink, Arc::new(NoLeases)).await
    }

    /// Starts an engine like [`Self::start`], and calls `hooks` for the replication messages that leases depend on.
    pub async fn start_with_leases(
        settings: EngineSettings,
        store: OpenStore,
        executor: Arc<dyn DiskExecutor>,
        transport: Arc<dyn Transport>,
        sink: Arc<dyn NoticeSink>,
        hooks: Arc<dyn LeaseHooks>,
    ) -> Result<Self, StartError> {
        let (is_witness, elects) = (store.is_witness, !store.elections_disabled);
        let OpenStore { node, format, disk, mut log, snapshot, note, sealing, places, .. } = store;
        let config =
            settings.to_raft_config(elects).map_err(|error| StartError::Timers(error.to_string()))?;
        executor
            .run(Box::pin(committer::run(Arc::clone(&disk), Arc::clone(&executor))))
            .map_err(StartError::Thread)?;
        let covered = snapshot.as_ref().and_then(|(meta, _)| meta.last_log_id);
        let in_file = Position { vote: log.vote, last: log.last.max(covered) };
        let acknowledged = AckTracker::new(note, in_file);
        log.vote = restore_lost_vote(&disk, log.vote, &acknowledged).await?;
        let initial = snapshot.as_ref().map(|(meta, state)| AppliedState::new(state, meta.last_log_id));
        let (readers, states) = <WatchOf<Types<R>> as Watch>::channel(initial.unwrap_or_default());
        let fetched = is_witness.then(LatestSnapshot::default);
        let machine = MachineStore::<R>::new(node, Arc::clone(&disk), snapshot, readers, sink)
            .with_format(format)
            .with_executor(Arc::clone(&executor))
            .with_sealing(sealing.clone(), fetched.clone());
        let logs = LogStore::new(Arc::clone(&disk), log, acknowledged, sealing.clone());
        let audience = SealingPolicy { sealing, is_witness, states: states.clone() };
        let peers = Peers::new(&settings, transport, hooks, logs.clone(), audience, places);
        match Raft::<R>::new(node, Arc::new(config), peers.clone(), logs, machine).await {
            Ok(raft) => {
                peers.quorum.attach_metrics(raft.metrics());
                let exit = CoreExit::watch::<R>(raft.server_metrics());
                let base = <InstantOf<Types<R>> as Instant>::now();
                let shared =
                    Shared { node, settings, raft, exit, disk, states, base, peers, fetched, executor };
                let engine = Self(Arc::new(shared));
                engine.allow_elections(elects);
                Ok(engine)
            }
            Err(error) => {
                disk.close().await;
                Err(StartError::Storage(error.to_string()))
            }
        }
    }

    /// Waits up to `timeout` until [`Self::raft_status`] describes the stored log. Directly after the start, it has no voters.
    pub async fn wait_for_raft_status(&self, timeout: Duration) {
        // The core publishes its metrics before it handles a request. If it fails instead, the status shows that.
        if R::timeout(timeout, self.0.raft.with_raft_state(|_| ())).await.is_err() {
            tracing::warn!(
                ?timeout,
                "the database engine has not reported its voters; requests may be refused"
            );
        }
    }

    /// Enables the elections that [`OpenStore::with_elections_disabled`] disabled.
    pub fn enable_elections(&self) {
        self.allow_elections(true);
    }

    /// Forms a single-node cluster. Returns `true` if this call formed it. Later calls, including those after a
    /// restart, change nothing and return `false`.
    pub async fn initialize(&self) -> Result<bool, ProposeError> {
        match self.0.raft.initialize(BTreeSet::from([self.0.node])).await {
            Ok(()) => Ok(true),
            // A membership of this node alone is valid, so openraft refuses it only if the log or the vote is not empty.
            Err(RaftError::APIError(_)) => Ok(false),
            Err(RaftError::Fatal(fatal)) => Err(ProposeError::Stopped(self.stop_reason(&fatal))),
        }
    }

    /// Proposes a change and waits up to `timeout` for it to be applied on this node.
    ///
    /// # Errors
    /// [`ProposeError`]. A change that the state machine rejects is an [`Outcome`], not an error.
    pub async fn propose(&self, proposal: Proposal, timeout: Duration) -> Result<Outcome, ProposeError> {
        let proposal = super::shared_proposal::SharedProposal::from(proposal);
        let size = configuration_bytes(&proposal.command);
        let bytes = run_sized(&*self.0.executor, size, || Versioned::encode(&proposal).len());
        // A restore contains a whole state. Like a snapshot, it is limited only by the message size.
        let is_restore = matches!(proposal.command, model::stored::Command::Restore { .. });
        if bytes > MAX_PROPOSAL_BYTES && !is_restore {
            return Err(ProposeError::TooLong(bytes));
        }
        self.wake_for_change().await;
        match R::timeout(timeout, self.0.raft.client_write(proposal)).await {
            Ok(Ok(written)) => {
                self.wait_for_partner_disk(written.log_id.index, timeout / 2).await;
                Ok(written.data)
            }
            Ok(Err(error)) => Err(self.to_propose_error(&error)),
            Err(_elapsed) => Err(ProposeError::Undecided),
        }
    }

    /// Returns the state that this node has applied.
    pub fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.0.states.borrow_watched().state)
    }

    pub(super) fn state_and_term(&self) -> (Arc<ClusterState>, Option<u64>) {
        let applied = self.0.states.borrow_watched();
        (Arc::clone(&applied.state), applied.term)
    }

    /// Calls `read` with openraft's metrics, without copying them: a leader's metrics have an entry per node and are
    /// read many times per heartbeat interval. openraft is blocked until `read` returns, and `read` must not borrow
    /// the metrics again.
    pub(super) fn with_metrics<T>(&self, read: impl FnOnce(&RaftMetrics<Types<R>>) -> T) -> T {
        let metrics = self.0.raft.metrics();
        let watched = metrics.borrow_watched();
        read(&watched)
    }

    pub(super) fn metrics_receiver(&self) -> WatchReceiverOf<Types<R>, RaftMetrics<Types<R>>> {
        self.0.raft.metrics()
    }

    /// Returns whether openraft's core is running. The metrics alone are not sufficient: a core that panics leaves its
    /// last metrics unchanged, and they would show it as the leader indefinitely.
    pub(super) fn is_core_running(&self, metrics: &RaftMetrics<Types<R>>) -> bool {
        metrics.running_state.is_ok() && !self.0.exit.has_happened.load(Ordering::Relaxed)
    }

    pub(super) async fn trigger_heartbeat(&self) {
        // This fails only if the core has exited, in which case no heartbeat is needed.
        let _ = self.0.raft.trigger().heartbeat().await;
    }

    /// Converts `at` to a mark: the nanoseconds since the engine started, plus 1. Any earlier instant becomes 0.
    pub(super) fn to_mark(&self, at: InstantOf<Types<R>>) -> u64 {
        if at < self.0.base {
            return 0;
        }
        u64::try_from((at - self.0.base).as_nanos()).unwrap_or(u64::MAX).saturating_add(1)
    }

    /// Returns a watcher for subsequent changes of the state.
    pub fn changes(&self) -> StateWatcher<R> {
        StateWatcher(self.0.states.clone())
    }

    /// Returns the current leader, if known. Cheaper than reading `leader` from [`Self::raft_status`].
    pub fn leader(&self) -> Option<NodeId> {
        self.with_metrics(|metrics| metrics.current_leader)
    }

    /// Returns the current term. Cheaper than reading `term` from [`Self::raft_status`].
    pub fn term(&self) -> u64 {
        self.with_metrics(|metrics| metrics.current_term)
    }

    /// Writes the commit pointer, so that a restart without a leader reaches the current state. Returns whether that has
    /// succeeded; the engine reports a failure itself.
    pub async fn sync_applied_state(&self) -> bool {
        self.0.disk.write(Vec::new()).await.is_ok()
    }

    /// Returns whether openraft has stopped. `stopped` in [`Self::raft_status`] gives the reason.
    pub fn has_stopped(&self) -> bool {
        self.with_metrics(|metrics| !self.is_core_running(metrics))
    }

    /// Returns the replication status of this node.
    pub fn raft_status(&self) -> RaftStatus {
        // Clone the metrics instead of holding the borrow, because `quorum` borrows them too.
        let metrics = self.with_metrics(RaftMetrics::clone);
        let node = self.0.node;
        let panicked = self.0.exit.has_happened.load(Ordering::Relaxed).then_some(&Fatal::Panicked);
        let stopped = metrics.running_state.as_ref().err().or(panicked).map(|fatal| self.stop_reason(fatal));
        let stopped = self.0.peers.logs.has_diverged().then_some(EngineStopReason::Diverged).or(stopped);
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
        RaftStatus {
            node,
            role,
            term: metrics.current_term,
            leader: metrics.current_leader,
            quorum_age,
            leader_age,
            last_log: metrics.last_log_index,
            applied: metrics.last_applied.map(|id| id.index),
            learners: members.non_write_voter_ids().collect(),
            changing: members.get_joint_config().len() > 1
                || metrics.membership_config.log_id() != metrics.committed_membership_config.log_id(),
            peers: peer_statuses(&metrics, &self.0.peers.logs.acknowledged, &quorum.keepalives),
            voters,
            lost: self.0.peers.logs.lost_entries(),
            stopped,
        }
    }

    /// Adds `node` as a learner, and waits up to `timeout` for the change to be committed. The node may still have to
    /// catch up afterwards ([`RaftStatus::is_caught_up`]).
    ///
    /// # Errors
    /// [`MembershipChangeError`] if the change was not made or its outcome is unknown.
    pub async fn add_learner(&self, node: NodeId, timeout: Duration) -> Result<(), MembershipChangeError> {
        self.change_membership(ChangeMembers::AddNodes(BTreeMap::from([(node, ())])), true, timeout).await
    }

    /// Replaces the set of voters. Each new voter must already be a learner or a voter. A current voter that is not in
    /// `voters` becomes a learner.
    ///
    /// # Errors
    /// [`MembershipChangeError`] if the change was not made or its outcome is unknown.
    pub async fn change_voters(
        &self,
        voters: BTreeSet<NodeId>,
        timeout: Duration,
    ) -> Result<(), MembershipChangeError> {
        self.change_membership(ChangeMembers::ReplaceAllVoters(voters), true, timeout).await
    }

    /// Removes a voter or learner. Succeeds without a change if `node` is neither.
    ///
    /// # Errors
    /// [`MembershipChangeError`] if the change was not made or its outcome is unknown.
    pub async fn remove_member(&self, node: NodeId, timeout: Duration) -> Result<(), MembershipChangeError> {
        let (status, removed) = (self.raft_status(), BTreeSet::from([node]));
        if status.voters.contains(&node) {
            self.change_membership(ChangeMembers::RemoveVoters(removed), false, timeout).await
        } else if status.learners.contains(&node) {
            self.change_membership(ChangeMembers::RemoveNodes(removed), true, timeout).await
        } else {
            Ok(())
        }
    }

    /// Submits a membership change. If `keep` is set, a removed voter remains as a learner.
    async fn change_membership(
        &self,
        change: ChangeMembers<NodeId, ()>,
        keep: bool,
        timeout: Duration,
    ) -> Result<(), MembershipChangeError> {
        self.wake_for_change().await;
        let changed =
            R::timeout(timeout, joint_consensus::change_membership(&self.0.raft, change, keep)).await;
        let error = match changed {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error,
            Err(_elapsed) => return Err(ProposeError::Undecided.into()),
        };
        match error.api_error() {
            Some(
                ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
                )
                | ClientWriteError::PreconditionFailed(_),
            ) => Err(MembershipChangeError::Busy),
            Some(ClientWriteError::ChangeMembershipError(other)) => {
                Err(MembershipChangeError::Impossible(other.to_string()))
            }
            _ => Err(self.to_propose_error(&error).into()),
        }
    }

    /// Transfers leadership to another voter, which takes over within about one round trip.
    ///
    /// The target must be responding and caught up. The leader stops accepting writes as soon as the transfer starts.
    /// If no node has taken over after two election timeouts, it steps down and can be elected again.
    pub async fn transfer_leadership(&self, to: NodeId) -> Result<(), TransferError> {
        self.wake_for_change().await;
        let status = self.raft_status();
        if status.role != Role::Leader {
            return Err(TransferError::NotLeader);
        }
        if to == self.0.node || !status.voters.contains(&to) {
            return Err(TransferError::NotAVoter(to));
        }
        let lease = self.0.settings.election_max;
        let is_responding =
            status.peers.get(&to).and_then(|peer| peer.response_age).is_some_and(|age| age <= lease);
        if !is_responding || !status.is_caught_up(to) || !status.has_quorum_within(lease) || status.changing {
            return Err(TransferError::NotReady(to));
        }
        self.0.raft.trigger().transfer_leader(to).await.map_err(|_| TransferError::Stopped)?;
        let (shared, term) = (Arc::downgrade(&self.0), status.term);
        let _deadline = R::spawn(async move {
            R::sleep(lease * 2).await;
            if let Some(shared) = shared.upgrade() {
                Self(shared).abandon_transfer(term, to).await;
            }
        });
        Ok(())
    }

    /// Steps down if the transfer in `term` is still pending. Until then, this node neither sends heartbeats nor
    /// campaigns, although it may be the only one that can be elected.
    ///
    /// Only a higher vote ends a term, so this node casts the one that `to` should have requested. That elects nobody: a
    /// vote counts only as the response to a real request, whose log is compared again.
    async fn abandon_transfer(&self, term: u64, to: NodeId) {
        if self.leading_term().is_some_and(|leading| leading.term == term) {
            let (vote, last_log_id) =
                (Vote::new(term.saturating_add(1), to), self.0.peers.logs.last_log_id());
            let leadership_transfer_from = Some(Vote::new_committed(term, self.0.node));
            // This fails only if the core has exited.
            let _ = self.0.raft.vote(VoteRequest { vote, last_log_id, leadership_transfer_from }).await;
        }
    }

    /// Shuts down gracefully, writes the queued jobs and closes the file. The file lock is free when this returns.
    pub async fn shutdown(&self) {
        self.0.exit.is_requested.store(true, Ordering::Relaxed);
        // This joins the core task. The result is ignored, because `raft_status` already reports a panic.
        let _ = self.0.raft.shutdown().await;
        self.0.disk.close().await;
    }

    fn to_propose_error(&self, error: &WriteError<R>) -> ProposeError {
        match error {
            RaftError::Fatal(fatal) => ProposeError::Stopped(self.stop_reason(fatal)),
            RaftError::APIError(ClientWriteError::ForwardToLeader(ForwardToLeader {
                reason: ForwardReason::LeaseExpired,
                ..
            })) => ProposeError::NoQuorum,
            RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
                // During a leadership transfer, the leader names its successor, which may not be elected yet.
                ProposeError::NotLeader { leader: forward.leader_id.filter(|leader| *leader != self.0.node) }
            }
            RaftError::APIError(_) => ProposeError::Undecided,
        }
    }

    fn stop_reason(&self, fatal: &Fatal<Types<R>>) -> EngineStopReason {
        // Prefer the disk's error, which preserves the I/O error kind. openraft keeps only the message.
        match (self.0.disk.failure(), fatal) {
            (Some(failure), _) => EngineStopReason::Storage(failure),
            (None, Fatal::Stopped) if self.0.exit.is_requested.load(Ordering::Relaxed) => {
                EngineStopReason::Shutdown
            }
            (None, Fatal::Stopped) => {
                EngineStopReason::Internal("the task that applies changes stopped".to_owned())
            }
            (None, Fatal::StorageError(error)) => {
                EngineStopReason::Storage(DiskError::other("using the database", error.to_string()))
            }
            (None, Fatal::Panicked) => EngineStopReason::Internal("the replication task panicked".to_owned()),
        }
    }
}

/// Returns the latest vote that this node has acknowledged, and writes it to the file again if the file has lost it.
async fn restore_lost_vote(
    disk: &Disk,
    in_file: Option<Vote>,
    acknowledged: &AckTracker,
) -> Result<Option<Vote>, StartError> {
    let latest = acknowledged.position().vote;
    if let Some(vote) = latest.filter(|_| latest != in_file) {
        let record = record::encode(RecordName::Vote, &vote);
        if let Err(error) = disk.write(vec![Write::Single(RecordName::Vote, record)]).await {
            disk.close().await;
            return Err(StartError::Storage(error.to_string()));
        }
    }
    Ok(latest)
}

/// The facts about the exit of openraft's core task that its metrics do not report.
#[derive(Default)]
struct CoreExit {
    /// Set by [`Engine::shutdown`]. openraft reports the exit of its state machine task like a shutdown.
    is_requested: AtomicBool,
    /// Set when the core has exited. A core that panics leaves its metrics unchanged.
    has_happened: AtomicBool,
}

impl CoreExit {
    /// Watches for the core to drop the sender of `metrics`, which it does on exit and on a panic.
    fn watch<R: AsyncRuntime>(mut metrics: ServerMetrics<R>) -> Arc<Self> {
        let exit = Arc::new(Self::default());
        let watched = Arc::clone(&exit);
        let _watcher = R::spawn(async move {
            while metrics.changed().await.is_ok() {}
            watched.has_happened.store(true, Ordering::Relaxed);
        });
        exit
    }
}

/// Watches the applied state. Only the latest state is delivered; intermediate states are skipped.
pub struct StateWatcher<R: AsyncRuntime>(WatchReceiverOf<Types<R>, AppliedState>);

impl<R: AsyncRuntime> StateWatcher<R> {
    /// Waits for a state that this watcher has not returned yet. Returns `None` once the engine has stopped.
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
