//! Writes: from any node to the leader, done once, refused at once where there is no majority.

use crate::expected_revision;
use crate::node::obstacle::Obstacle;
use crate::node::quorum::Quorum;
use crate::node::{Node, TheEngine};
use crate::problems::{internal, rejected};
use api::{Problem, ProblemKind};
use model::stored::{Actor, Command, Outcome, Proposal};
use model::{NodeId, RequestId, Revision};
use node_data::clock;
use peer_network::links::CallError;
use peer_network::paths;
use std::time::Duration;
use store::engine::ProposeError;
use tokio::time::Instant;

/// For how long a write is tried. Only a majority that comes and goes uses it up: without one, a
/// write fails at once.
const PATIENCE: Duration = Duration::from_secs(10);

/// How long one attempt may take. A commit takes milliseconds; a disk that takes seconds still counts.
const ATTEMPT: Duration = Duration::from_secs(5);

/// Between two attempts while an election runs.
const PAUSE: Duration = Duration::from_millis(10);

/// The result of an accepted write.
#[derive(Debug, Clone, Copy)]
pub struct Written {
    /// The revision.
    pub revision: Revision,
    /// The node, where it made one.
    pub node: Option<NodeId>,
}

impl Node {
    /// Makes a change, wherever the leader is.
    ///
    /// # Errors
    /// [`Problem`]: refused by the state, or no majority, or not known.
    pub async fn write(&self, actor: Actor, command: Command) -> Result<Written, Problem> {
        let command = expected_revision::conditional(&self.state(), command);
        let proposal = Proposal { request: RequestId(clock::random()), at: clock::wall(), actor, command };
        match self.propose(proposal).await? {
            Outcome::Done { revision, node } => {
                expected_revision::advance(revision);
                Ok(Written { revision, node })
            }
            Outcome::Refused(why) => Err(rejected(&why)),
            Outcome::Nothing => Err(internal("a write", &"it had no outcome")),
        }
    }

    /// Waits until this node has the database as of then, which a follower gets a moment after the leader. Not for
    /// long: one that is cut off does not get it at all.
    pub async fn catch_up(&self, revision: Revision) {
        let Some(engine) = self.engine() else { return };
        let mut changes = engine.changes();
        let arrived = async { while engine.state().revision < revision && changes.next().await.is_some() {} };
        // A caller with an older state is refused by its next request.
        let _ = tokio::time::timeout(ATTEMPT, arrived).await;
    }

    /// Proposes until there is an outcome. The request's id makes that safe.
    ///
    /// # Errors
    /// [`Problem`]; what the state refuses is an outcome.
    pub async fn propose(&self, proposal: Proposal) -> Result<Outcome, Problem> {
        if !self.state().speaks(proposal.command.since_version()) {
            let text =
                format!("the cluster cannot {} until all its nodes are upgraded", proposal.command.verb());
            return Err(Problem::new(ProblemKind::Conflict, text).next("steadfast cluster upgrade"));
        }
        let begun = Instant::now();
        // Set once an attempt may have been written somewhere.
        let mut undecided = false;
        loop {
            let engine = self.engine_or_why()?;
            let quorum = self.quorum();
            if !quorum.in_reach() {
                return Err(self.no_quorum(&quorum, undecided));
            }
            match quorum.leader {
                Some(leader) if Some(leader) == self.id() => {
                    match self.propose_here(&engine, proposal.clone()).await {
                        Ok(outcome) => return Ok(outcome),
                        Err(error @ ProposeError::TooLong(_)) => {
                            return Err(Problem::new(ProblemKind::BadRequest, error.to_string()));
                        }
                        Err(ProposeError::NotLeader { .. } | ProposeError::NoQuorum) => {}
                        Err(ProposeError::Undecided | ProposeError::Stopped(_)) => undecided = true,
                    }
                }
                Some(leader) => {
                    let answer = self.call_json::<Outcome>(leader, paths::PROPOSE, &proposal, ATTEMPT).await;
                    match answer {
                        Ok(outcome) => return Ok(outcome),
                        Err(CallError::NoAnswer(_)) => undecided = true,
                        Err(CallError::Refused(problem)) if problem.kind == ProblemKind::Unknown => {
                            undecided = true;
                        }
                        Err(CallError::Refused(problem)) if problem.kind == ProblemKind::BadRequest => {
                            return Err(problem);
                        }
                        Err(_) => {}
                    }
                }
                None => {}
            }
            let waited = begun.elapsed();
            let limit = if undecided { PATIENCE } else { PATIENCE.min(self.timers().leader_wait * 2) };
            if waited >= limit {
                return Err(self.gave_up(waited, undecided));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Proposes at this node, which leads as far as it knows. An eviction first takes the node out
    /// of the engine's members: were it the other way round, the evicted node would refuse its part
    /// in the very majority that removes it.
    pub async fn propose_here(
        &self,
        engine: &TheEngine,
        proposal: Proposal,
    ) -> Result<Outcome, ProposeError> {
        let command = match &proposal.command {
            Command::IfUnchanged { revision, command } if engine.state().unchanged_since(*revision) => {
                command
            }
            command => command,
        };
        let Command::Evict { node } = command else {
            return engine.propose(proposal, ATTEMPT).await;
        };
        let state = engine.state();
        let target = state.member_named(node).map(|(id, _)| id);
        let others = state.nodes.keys().any(|id| Some(*id) != target);
        let _one_at_a_time = self.changing_members.lock().await;
        if let Some(id) = target.filter(|_| others) {
            if Some(id) == self.id() {
                self.hand_over_while_locked(&format!("{node} is evicted")).await;
                return Err(ProposeError::NotLeader { leader: None });
            }
            match engine.remove(id, ATTEMPT).await {
                Ok(()) => {}
                Err(store::engine::ChangeError::Propose(error)) => return Err(error),
                // Another change is under way, or a new leader has not begun yet: nothing was
                // written, and the next attempt finds the leader again.
                Err(error) => {
                    tracing::info!(%error, %node, "the node cannot be removed just now");
                    return Err(ProposeError::NotLeader { leader: None });
                }
            }
        }
        engine.propose(proposal, ATTEMPT).await
    }

    /// The number of this node in its cluster.
    ///
    /// # Errors
    /// [`Problem`]: it belongs to none, or takes no part in it.
    pub(crate) fn member_id(&self) -> Result<NodeId, Problem> {
        self.engine_or_why()?;
        self.id().ok_or_else(|| Problem::new(ProblemKind::NoCluster, crate::status::why_not(self).0))
    }

    fn engine_or_why(&self) -> Result<TheEngine, Problem> {
        if let Some(engine) = self.engine() {
            return Ok(engine);
        }
        let (text, next) = crate::status::why_not(self);
        let kind = if self.id().is_none() { ProblemKind::NoCluster } else { ProblemKind::Unavailable };
        let problem = Problem::new(kind, text);
        Err(match next {
            Some(next) => problem.next(next),
            None => problem,
        })
    }

    /// The problem of a write that met no majority.
    #[must_use]
    pub fn no_quorum(&self, quorum: &Quorum, undecided: bool) -> Problem {
        let missing: Vec<String> = quorum.missing.iter().map(|id| self.book.name(*id)).collect();
        let mut text = format!(
            "no quorum: {} of {} voters are there, {} are needed",
            quorum.present, quorum.votes, quorum.needed,
        );
        if !missing.is_empty() {
            text.push_str(&format!("; missing: {}", missing.join(", ")));
        }
        if undecided {
            text.push_str("; the change may or may not have been made before");
        }
        let kind = if undecided { ProblemKind::Unknown } else { ProblemKind::NoQuorum };
        let mut problem = Problem::new(kind, text).next("steadfast status");
        problem.missing = missing;
        problem
    }

    fn gave_up(&self, waited: Duration, undecided: bool) -> Problem {
        let ms = waited.as_millis();
        if undecided {
            let text =
                format!("no answer from the leader for {ms} ms; the change may or may not have been made");
            return Problem::new(ProblemKind::Unknown, text).next("steadfast status");
        }
        let stopped = matches!(*self.obstacle.borrow(), Obstacle::Stopped { .. });
        let text = if stopped {
            "this node's cluster database has stopped".to_owned()
        } else {
            format!("a majority is there, but no leader was found for {ms} ms")
        };
        Problem::new(ProblemKind::Unavailable, text).next("steadfast status")
    }
}
