//! The errors of a database write, and the API problems that they become.

use crate::member::DatabaseClosed;
use crate::problems::rejected;
use api::{Problem, ProblemKind};
use model::HumanDuration;
use model::stored::Rejection;
use std::fmt;
use std::time::Duration;
use store::engine::ProposeError;

/// A failed write to the cluster database.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The state machine rejected the command.
    #[error("{0}")]
    Rejected(Rejection),
    /// The command needs a higher protocol version than the cluster uses.
    #[error("the cluster cannot {verb} until all its nodes are upgraded")]
    NeedsUpgrade {
        /// The action of the command.
        verb: &'static str,
    },
    /// This node is not a member of a cluster.
    #[error("{reason}")]
    NotMember {
        /// The membership status of this node.
        reason: String,
        /// The suggested next command.
        next: Option<String>,
    },
    /// This node is a member, but its database engine is not running.
    #[error("{reason}")]
    NoEngine {
        /// The reason why the engine is not running.
        reason: String,
        /// The suggested next command.
        next: Option<String>,
    },
    /// The command depends on the state of the cluster, which is unknown.
    #[error(transparent)]
    Closed(#[from] DatabaseClosed),
    /// No majority of the voters is reachable.
    #[error(transparent)]
    NoQuorum(#[from] NoQuorumError),
    /// The proposal exceeds the size limit.
    #[error(transparent)]
    TooLong(ProposeError),
    /// The leader rejected the forwarded proposal as malformed.
    #[error(transparent)]
    RejectedByLeader(Problem),
    /// An attempt had no response within this time. The command may have been committed.
    #[error("no response from the leader for {}; the change may or may not have been applied", HumanDuration(*.0))]
    Undecided(Duration),
    /// This node's database stopped while the write waited for a leader.
    #[error("this node's cluster database has stopped")]
    Stopped,
    /// No leader was elected within this time.
    #[error("a majority of voters is up, but no leader was found within {}", HumanDuration(*.0))]
    NoLeader(Duration),
    /// The command was committed without an outcome, which is a bug.
    #[error("the write failed: the database returned no outcome")]
    NoOutcome,
}

/// The votes that this node saw when a request failed for lack of quorum.
#[derive(Debug, thiserror::Error)]
pub struct NoQuorumError {
    pub(crate) present: usize,
    pub(crate) votes: usize,
    pub(crate) needed: usize,
    /// The names of the voters that are down.
    pub(crate) missing: Vec<String>,
    /// Whether an earlier attempt may have been committed.
    pub(crate) undecided: bool,
}

impl fmt::Display for NoQuorumError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { present, votes, needed, missing, undecided } = self;
        write!(f, "no quorum: {present} of {votes} voters are up, {needed} are needed")?;
        if !missing.is_empty() {
            write!(f, "; missing: {}", missing.join(", "))?;
        }
        if *undecided {
            f.write_str("; the change may or may not have been applied")?;
        }
        Ok(())
    }
}

impl From<NoQuorumError> for Problem {
    fn from(error: NoQuorumError) -> Self {
        let kind = if error.undecided { ProblemKind::Unknown } else { ProblemKind::NoQuorum };
        let problem = Self::new(kind, error.to_string()).next("steadfast status");
        Self { missing: error.missing, ..problem }
    }
}

impl From<WriteError> for Problem {
    fn from(error: WriteError) -> Self {
        let message = error.to_string();
        let problem = |kind| Self::new(kind, message);
        match error {
            WriteError::Rejected(rejection) => rejected(&rejection),
            WriteError::NeedsUpgrade { .. } => {
                problem(ProblemKind::Conflict).next("steadfast cluster upgrade")
            }
            WriteError::NotMember { next, .. } => Self { next, ..problem(ProblemKind::NoCluster) },
            WriteError::NoEngine { next, .. } => Self { next, ..problem(ProblemKind::Unavailable) },
            WriteError::Closed(error) => error.into(),
            WriteError::NoQuorum(error) => error.into(),
            WriteError::TooLong(_) => problem(ProblemKind::BadRequest),
            WriteError::RejectedByLeader(problem) => problem,
            WriteError::Undecided(_) => problem(ProblemKind::Unknown).next("steadfast status"),
            WriteError::Stopped | WriteError::NoLeader(_) => {
                problem(ProblemKind::Unavailable).next("steadfast status")
            }
            WriteError::NoOutcome => problem(ProblemKind::Internal).next("journalctl -u steadfast -e"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn no_quorum(undecided: bool) -> WriteError {
        let missing = vec!["n2".to_owned(), "n3".to_owned()];
        NoQuorumError { present: 1, votes: 3, needed: 2, missing, undecided }.into()
    }

    #[test]
    fn lack_of_quorum_names_missing_voters() {
        let problem = Problem::from(no_quorum(false));
        assert_eq!(problem.message, "no quorum: 1 of 3 voters are up, 2 are needed; missing: n2, n3");
        assert_eq!(problem.missing, ["n2", "n3"]);
        assert_eq!(problem.next.as_deref(), Some("steadfast status"));
    }

    #[test]
    fn problem_keeps_message_and_is_unknown_only_if_write_may_be_committed() {
        let waited = Duration::from_secs(10);
        for (error, kind) in [
            (no_quorum(true), ProblemKind::Unknown),
            (WriteError::Undecided(waited), ProblemKind::Unknown),
            (no_quorum(false), ProblemKind::NoQuorum),
            (WriteError::NoLeader(waited), ProblemKind::Unavailable),
            (WriteError::Stopped, ProblemKind::Unavailable),
            (WriteError::NeedsUpgrade { verb: "fence" }, ProblemKind::Conflict),
            (WriteError::Rejected(Rejection::NotFormed), ProblemKind::NoCluster),
            (WriteError::NoOutcome, ProblemKind::Internal),
        ] {
            let message = error.to_string();
            assert_eq!(message.contains("may or may not"), kind == ProblemKind::Unknown, "{message}");
            let problem = Problem::from(error);
            assert_eq!((problem.kind, problem.message), (kind, message));
        }
    }
}
