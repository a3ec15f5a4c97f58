//! Access to the database engine, which stops after a disk failure and restarts after a change of profile.

use super::{LocalMember, NodeEngine};
use model::stored::ClusterState;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a request waits for the restart of the engine, which reads and verifies the database.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);

const RESTART_POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) enum EngineSlot {
    /// With the last state, unless the engine has never run or the cluster rejects this node.
    Stopped(Option<Arc<ClusterState>>),
    /// The engine restarts with other timers. Its last state stays readable.
    Restarting(Arc<ClusterState>),
    Running(NodeEngine),
}

impl EngineSlot {
    fn engine(&self) -> Option<NodeEngine> {
        match self {
            Self::Running(engine) => Some(engine.clone()),
            Self::Stopped(_) | Self::Restarting(_) => None,
        }
    }

    /// The state of an engine that has not stopped.
    pub(super) fn current_state(&self) -> Option<Arc<ClusterState>> {
        match self {
            Self::Running(engine) => Some(engine.state()),
            Self::Restarting(state) => Some(state.clone()),
            Self::Stopped(_) => None,
        }
    }

    pub(super) fn last_state(&self) -> Option<Arc<ClusterState>> {
        match self {
            Self::Stopped(state) => state.clone(),
            _ => self.current_state(),
        }
    }
}

impl LocalMember {
    /// The engine, while it runs.
    pub fn engine(&self) -> Option<NodeEngine> {
        self.engine.read().engine()
    }

    /// Installs or removes the engine, and returns the previous one.
    pub fn set_engine(&self, engine: Option<NodeEngine>) -> Option<NodeEngine> {
        let mut slot = self.engine.write();
        let next = engine.map_or_else(|| EngineSlot::Stopped(slot.last_state()), EngineSlot::Running);
        std::mem::replace(&mut *slot, next).engine()
    }

    /// Discards the state of the stopped engine. A node that the cluster rejects must not act on it.
    pub(crate) fn forget_state(&self) {
        if let EngineSlot::Stopped(state) = &mut *self.engine.write() {
            *state = None;
        }
    }

    /// Removes the engine until the next call of [`Self::set_engine`], for which writes wait.
    pub(crate) fn begin_engine_restart(&self) {
        let mut slot = self.engine.write();
        if let Some(engine) = slot.engine() {
            *slot = EngineSlot::Restarting(engine.state());
        }
    }

    pub(super) async fn wait_for_engine_restart(&self) {
        let deadline = Instant::now() + RESTART_TIMEOUT;
        while matches!(*self.engine.read(), EngineSlot::Restarting(_)) && Instant::now() < deadline {
            tokio::time::sleep(RESTART_POLL_INTERVAL).await;
        }
    }
}
