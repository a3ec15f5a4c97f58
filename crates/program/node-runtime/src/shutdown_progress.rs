//! The progress of a graceful shutdown, as the tasks observe it.

use std::sync::atomic::AtomicBool;
use tokio::sync::Notify;

/// The progress of a graceful shutdown.
#[derive(Debug, Default)]
pub struct ShutdownProgress {
    /// Notified several times a second while the shutdown is in a wait that is certain to end.
    pub is_alive: Notify,
    pub(crate) is_evacuated: AtomicBool,
    /// Set once, when a graceful shutdown begins and the groups are to leave this node.
    pub is_leaving: AtomicBool,
    /// Set once, when the daemon is about to exit, so that the engine is not restarted.
    pub(crate) is_exiting: AtomicBool,
    /// Notified when the daemon is to shut down gracefully and execute the installed binary.
    pub restart_requested: Notify,
}
