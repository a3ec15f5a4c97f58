//! Rollouts: nodes are brought to a validated set of components, one after the other.
//!
//! ```text
//!   the record (database) <-- lead: which node is next, and which has proven itself          (the leader)
//!          |
//!          +--> turn: fetch, drain, put files in place, restart, try                        (one node at a time)
//!                 |                |
//!               fetch            repair  (crate `file-store`; the replaced files go into a journal first)
//!                 |
//!               retention: every node keeps the validated files in a store, before anything breaks
//! ```
//!
//! Every stage can be begun again from its beginning, and the record says which one it is. So a leader, a daemon or the
//! power may fail at any moment. How a rollout goes on is decided in `baselines::rollout`. The database itself
//! (`store::machine::rollouts`) holds that no two nodes are out of use for it.

mod begin;
mod dpkg;
mod fetch;
mod journal;
mod lead;
mod package_files;
mod packages;
mod repair;
mod replaced_files;
mod retention;
mod rpm;
mod stale_processes;
mod turn;

pub use begin::{begin, node_progress};
pub use fetch::{PieceRequest, read_piece};
pub use lead::lead;
pub(crate) use packages::check_package_managers;
pub use packages::{Provision, fetch_bundles, kept_package, provide};
pub use retention::{retain_files, retain_now};
pub use turn::take_turns;

use crate::Node;
use file_store::{Store, StoreError};
use std::sync::{Mutex, PoisonError};

/// The present activity of this node in a rollout, in words, for people who look.
#[derive(Debug, Default)]
pub(crate) struct RolloutProgress {
    /// In its own turn.
    turn: Mutex<Option<String>>,
    /// As the leader.
    lead: Mutex<Option<String>>,
}

impl RolloutProgress {
    /// What this node does, or waits for; in its own turn first.
    pub(crate) fn activity(&self) -> Option<String> {
        let read = |part: &Mutex<Option<String>>| part.lock().unwrap_or_else(PoisonError::into_inner).clone();
        read(&self.turn).or_else(|| read(&self.lead))
    }

    fn set_turn(&self, activity: Option<String>) {
        *self.turn.lock().unwrap_or_else(PoisonError::into_inner) = activity;
    }

    fn set_lead(&self, activity: Option<String>) {
        *self.lead.lock().unwrap_or_else(PoisonError::into_inner) = activity;
    }
}

/// The store of the files that this node keeps.
///
/// # Errors
/// [`StoreError`]: the data directory cannot be written.
pub(crate) fn store(node: &Node) -> Result<Store, StoreError> {
    Store::open(&node.dir.path().join("components"))
}
