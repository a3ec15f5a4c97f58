//! What this node knows of the cluster database. A database that is not open has no state, not an empty one.

use super::{LocalMember, phase};
use api::{Problem, ProblemKind};
use model::Revision;
use model::stored::{ClusterState, PROTOCOL, ProtocolRange, RuntimeNames};
use std::sync::Arc;

/// The state of the cluster is unknown on this node, because its database is not open, or not received yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct DatabaseClosed {
    reason: String,
    /// The suggested next command.
    next: Option<String>,
}

impl From<DatabaseClosed> for Problem {
    fn from(DatabaseClosed { reason, next }: DatabaseClosed) -> Self {
        Self { next, ..Self::new(ProblemKind::Unavailable, reason) }
    }
}

/// For the steps of a publication, whose errors are sent to the coordinator as text.
impl From<DatabaseClosed> for String {
    fn from(error: DatabaseClosed) -> Self {
        error.reason
    }
}

impl LocalMember {
    /// The locally applied state of the cluster database. It is empty only on a node that belongs to no cluster.
    pub fn state(&self) -> Result<Arc<ClusterState>, DatabaseClosed> {
        let state = self.engine.read().current_state();
        self.require_known(state)
    }

    /// As [`Self::state`], but after a disk failure it stays at the last state, as on a partitioned node. It is for the
    /// tasks that still have to stop, fence or report something. Requests must not be authorized with it.
    pub(crate) fn last_known_state(&self) -> Result<Arc<ClusterState>, DatabaseClosed> {
        let state = self.engine.read().last_state();
        self.require_known(state)
    }

    /// [`Self::state`] with runtime names, by which the runner, the monitors and the outage history know the groups.
    pub fn runtime_state(&self) -> Result<Arc<ClusterState>, DatabaseClosed> {
        Ok(self.runtime_states.translate(self.state()?))
    }

    /// [`Self::last_known_state`] with runtime names.
    pub(crate) fn last_known_runtime_state(&self) -> Result<Arc<ClusterState>, DatabaseClosed> {
        Ok(self.runtime_states.translate(self.last_known_state()?))
    }

    /// Whether the cluster is known to have reached this protocol version. The version never falls, so an outdated
    /// state is sufficient.
    pub fn supports_protocol(&self, version: u32) -> bool {
        self.last_known_state().is_ok_and(|state| state.supports_protocol(version))
    }

    /// The protocol versions that a peer may use with this node.
    pub(crate) fn advertised_protocol(&self) -> ProtocolRange {
        self.last_known_state().map_or(PROTOCOL, |state| state.advertised_protocol())
    }

    /// The last revision that this node is known to have applied; 0 if there is none.
    pub fn last_revision(&self) -> Revision {
        self.last_known_state().map_or(Revision(0), |state| state.revision)
    }

    /// The last known mapping between configured and runtime names. Without one, messages show the runtime names.
    pub fn runtime_names(&self) -> Arc<RuntimeNames> {
        self.last_known_state().map_or_else(|_| Arc::default(), |state| state.runtime_names.clone())
    }

    /// An open database that has no cluster record yet is as unknown as a closed one.
    fn require_known(&self, state: Option<Arc<ClusterState>>) -> Result<Arc<ClusterState>, DatabaseClosed> {
        if let Some(state) = state.filter(|state| state.cluster.is_some()) {
            return Ok(state);
        }
        match phase::describe_closed_database(self) {
            Some((reason, next)) => Err(DatabaseClosed { reason, next }),
            None => Ok(Arc::default()),
        }
    }
}
