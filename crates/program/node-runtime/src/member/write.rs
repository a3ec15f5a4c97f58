//! Database writes from any node. They are forwarded to the leader, applied at most once, and fail fast without quorum.

mod error;

pub use error::{NoQuorumError, WriteError};

use super::obstacle::MembershipObstacle;
use super::quorum::Quorum;
use super::{LocalMember, NodeEngine};
use crate::{expected_revision, peer_endpoints};
use api::{Problem, ProblemKind};
use model::stored::{Actor, Command, Outcome, Proposal};
use model::{NodeId, RequestId, Revision};
use node_data::clock;
use peer_network::links::CallError;
use std::time::Duration;
use store::engine::ProposeError;
use tokio::time::Instant;

/// The total time for which a write is retried. It is used up only if quorum is intermittent; without a reachable
/// majority, a write fails immediately.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of one attempt. A commit normally takes milliseconds, but a slow disk may take seconds.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay between attempts, for example during an election.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// The result of an accepted write.
#[derive(Debug, Clone, Copy)]
pub struct Written {
    /// The revision of the database after the write.
    pub revision: Revision,
    /// The ID of the new node, if the command added one.
    pub node: Option<NodeId>,
}

impl LocalMember {
    /// Writes a command to the cluster database through the leader.
    ///
    /// Fails if the command is rejected, there is no quorum, or the outcome is unknown.
    pub async fn write(&self, actor: Actor, command: Command) -> Result<Written, WriteError> {
        let command = expected_revision::make_conditional(self.supports_protocol(2), command);
        let proposal = Proposal { request: RequestId(clock::random()), at: clock::wall(), actor, command };
        match self.propose(proposal).await? {
            Outcome::Done { revision, node } => {
                expected_revision::advance(revision);
                Ok(Written { revision, node })
            }
            Outcome::Refused(rejection) => Err(WriteError::Rejected(rejection)),
            Outcome::Nothing => Err(WriteError::NoOutcome),
        }
    }

    /// Waits until this node has applied `revision`, which a follower does shortly after the leader. The wait has a
    /// timeout, because a partitioned node never receives the revision.
    pub async fn catch_up(&self, revision: Revision) {
        self.wait_for_engine_restart().await;
        let Some(engine) = self.engine() else { return };
        let mut changes = engine.changes();
        let arrived = async { while engine.state().revision < revision && changes.next().await.is_some() {} };
        // After a timeout, the caller's next request is rejected if it is based on outdated state.
        let _ = tokio::time::timeout(ATTEMPT_TIMEOUT, arrived).await;
    }

    /// Waits until this node has applied every change that was acknowledged before the call.
    pub async fn read_barrier(&self) -> Result<(), Problem> {
        self.wait_for_engine_restart().await;
        // A command without effect serves as the barrier. Every protocol version has this one.
        let barrier = Command::Release { node: self.member_id()?, ownerships: Vec::new() };
        let revision = self.write(Actor::Node(self.name().clone()), barrier).await?.revision;
        self.catch_up(revision).await;
        if self.state()?.revision < revision {
            let text = format!("this node has not applied revision {revision} of the cluster database yet");
            return Err(Problem::new(ProblemKind::Unavailable, text));
        }
        Ok(())
    }

    /// Retries a proposal until it has an outcome. The request ID makes retries idempotent.
    ///
    /// Fails if no outcome is obtained. A rejection by the state machine is an outcome, not an error.
    pub async fn propose(&self, proposal: Proposal) -> Result<Outcome, WriteError> {
        self.wait_for_engine_restart().await;
        if !self.require_engine()?.state().supports_protocol(proposal.command.since_version()) {
            return Err(WriteError::NeedsUpgrade { verb: proposal.command.verb() });
        }
        let started = Instant::now();
        // Set once an attempt may have been written somewhere.
        let mut undecided = false;
        loop {
            self.wait_for_engine_restart().await;
            let engine = self.require_engine()?;
            match self.find_leader(&proposal.actor, undecided).await? {
                Some(leader) if Some(leader) == self.id() => {
                    match self.propose_locally(&engine, proposal.clone()).await {
                        Ok(outcome) => return Ok(outcome),
                        Err(error @ ProposeError::TooLong(_)) => return Err(WriteError::TooLong(error)),
                        Err(ProposeError::NotLeader { .. } | ProposeError::NoQuorum) => {}
                        Err(ProposeError::Undecided | ProposeError::Stopped(_)) => undecided = true,
                    }
                }
                Some(leader) => {
                    let response =
                        self.call(leader, peer_endpoints::PROPOSE, &proposal, ATTEMPT_TIMEOUT).await;
                    match response {
                        Ok(outcome) => return Ok(outcome),
                        Err(CallError::NoResponse(_)) => undecided = true,
                        Err(CallError::Refused(problem)) if problem.kind == ProblemKind::Unknown => {
                            undecided = true;
                        }
                        Err(CallError::Refused(problem)) if problem.kind == ProblemKind::BadRequest => {
                            return Err(WriteError::RejectedByLeader(problem));
                        }
                        Err(_) => {}
                    }
                }
                None => {}
            }
            let waited = started.elapsed();
            let limit =
                if undecided { WRITE_TIMEOUT } else { WRITE_TIMEOUT.min(self.timers().leader_wait * 2) };
            if waited >= limit {
                return Err(self.timeout_error(waited, undecided));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// The leader to send a proposal to; `None` during an election.
    ///
    /// A node that receives no heartbeats can still renew its lease over TCP, and then keeps running its groups. It
    /// must be able to record what happens to them, so its own writes go to the leader that grants the lease.
    async fn find_leader(&self, actor: &Actor, undecided: bool) -> Result<Option<NodeId>, WriteError> {
        let quorum = self.quorum_after_restart().await;
        if quorum.is_reachable() {
            return Ok(quorum.leader);
        }
        let has_lease = || *self.lease_expiry.lock() > clock::moment();
        match self.leader().filter(|leader| Some(*leader) != self.id()) {
            Some(leader) if matches!(actor, Actor::Node(_)) && has_lease() => Ok(Some(leader)),
            _ => Err(self.no_quorum_error(&quorum, undecided).into()),
        }
    }

    /// Proposes on this node, which believes that it is the leader. An eviction first removes the node from the Raft
    /// membership. In the opposite order, the evicted node would stop participating in the majority that must remove
    /// it.
    pub async fn propose_locally(
        &self,
        engine: &NodeEngine,
        proposal: Proposal,
    ) -> Result<Outcome, ProposeError> {
        let command = match &proposal.command {
            Command::IfUnchanged { revision, command } if engine.state().unchanged_since(*revision) => {
                command
            }
            command => command,
        };
        let Command::Evict { node } = command else {
            return engine.propose(proposal, ATTEMPT_TIMEOUT).await;
        };
        let state = engine.state();
        let target = state.member_named(node).map(|(id, _)| id);
        let others = state.nodes.keys().any(|id| Some(*id) != target);
        let _guard = self.membership_lock.lock().await;
        if let Some(id) = target.filter(|_| others) {
            if Some(id) == self.id() {
                self.hand_over_while_locked(&format!("{node} is being evicted")).await;
                return Err(ProposeError::NotLeader { leader: None });
            }
            match engine.remove_member(id, ATTEMPT_TIMEOUT).await {
                Ok(()) => {}
                Err(store::engine::MembershipChangeError::Propose(error)) => return Err(error),
                // Another membership change is in progress, or a new leader is not ready yet. Nothing was written, and
                // the next attempt looks up the leader again.
                Err(error) => {
                    tracing::info!(%error, %node, "cannot remove the node yet; retrying");
                    return Err(ProposeError::NotLeader { leader: None });
                }
            }
        }
        engine.propose(proposal, ATTEMPT_TIMEOUT).await
    }

    /// This node's ID in its cluster.
    pub(crate) fn member_id(&self) -> Result<NodeId, WriteError> {
        self.require_engine()?;
        self.id().ok_or_else(|| WriteError::NotMember { reason: self.unavailable_reason().0, next: None })
    }

    fn require_engine(&self) -> Result<NodeEngine, WriteError> {
        self.engine().ok_or_else(|| {
            let (reason, next) = self.unavailable_reason();
            match self.id() {
                None => WriteError::NotMember { reason, next },
                Some(_) => WriteError::NoEngine { reason, next },
            }
        })
    }

    /// The problem for a write that failed for lack of quorum. `undecided`: an earlier attempt may have been committed.
    pub fn no_quorum(&self, quorum: &Quorum, undecided: bool) -> Problem {
        self.no_quorum_error(quorum, undecided).into()
    }

    fn no_quorum_error(&self, quorum: &Quorum, undecided: bool) -> NoQuorumError {
        let missing = quorum.missing.iter().map(|id| self.members.name(*id)).collect();
        NoQuorumError {
            present: quorum.present,
            votes: quorum.votes,
            needed: quorum.needed,
            missing,
            undecided,
        }
    }

    fn timeout_error(&self, waited: Duration, undecided: bool) -> WriteError {
        match *self.obstacle.borrow() {
            _ if undecided => WriteError::Undecided(waited),
            MembershipObstacle::Stopped { .. } => WriteError::Stopped,
            _ => WriteError::NoLeader(waited),
        }
    }
}
