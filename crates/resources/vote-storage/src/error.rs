//! Errors of the vote storage. Each message states what failed, where, why, and what to do next.

/// A failed access to a location.
///
/// After any error from [`replace`](crate::VoteStorage::replace), the update may still have been applied. The next
/// [`read`](crate::VoteStorage::read) shows whether it was.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// No response arrived before the deadline.
    #[error(
        "{location} did not respond in time; check that its server is running and reachable from this node"
    )]
    TimedOut {
        /// The location, as [`VoteLocation`](crate::VoteLocation) displays it.
        location: String,
    },
    /// The access was not started, because one is in progress and another is already queued.
    #[error(
        "{location} is still busy with an earlier request, and another is queued; \
         check that its server is running and reachable from this node"
    )]
    Busy { location: String },
    /// The newest record is incomplete, or was not written by this crate.
    #[error(
        "the newest vote record in {location} is damaged: {problem}; use another location for the tiebreaker"
    )]
    Damaged {
        location: String,
        /// A description of the damage.
        problem: String,
    },
    /// The location cannot store a vote safely, for example because concurrent updates overwrite each other.
    #[error("{location} is unsuitable as a tiebreaker: {problem}; use another location")]
    Unsuitable {
        location: String,
        /// The requirement that is not met.
        problem: String,
    },
    /// The file system or server returned an error, or this node could not make the request.
    #[error("{location}: {problem}; {remedy}")]
    Failed {
        location: String,
        /// The cause.
        problem: String,
        /// The next step, with a command where there is one.
        remedy: String,
    },
}
