//! The result of a write to the cluster database.

use super::Rejection;
use crate::{NodeId, Revision};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The outcome of a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The change was applied.
    Done {
        /// The revision that the change created.
        revision: Revision,
        /// The id of the node that the change added, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        node: Option<NodeId>,
    },
    /// The change was rejected, and nothing changed.
    Refused(Rejection),
    /// The log entry was internal to Raft and contained no command.
    Nothing,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done { revision, .. } => write!(f, "done at revision {revision}"),
            Self::Refused(why) => write!(f, "refused: {why}"),
            Self::Nothing => f.write_str("nothing"),
        }
    }
}
