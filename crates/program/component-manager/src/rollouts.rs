//! Rollouts bring nodes to a baseline, one node at a time.
//!
//! ```text
//!   rollout record <-- lead: selects the next node, and decides whether a node is verified   (the leader)
//!          |
//!          +--> turn: fetch, drain, replace files, restart, probe                            (one node at a time)
//!                 |                |
//!               fetch            repair  (crate `file-store`; the replaced files are journaled first)
//!                 |
//!               retention: every node stores copies of the validated files in advance
//! ```
//!
//! Every stage can be restarted from its beginning, and the record in the cluster database names the current stage. A
//! rollout therefore survives the failure of the leader, a daemon or the power at any time. `baselines::rollout`
//! decides the next step. The state machine (`store::machine::rollouts`) guarantees that a rollout never takes two
//! nodes out of service at once.
//!
//! A rolling OS update uses the same record and stages, but runs the administrator's command (`turn::os_update`).

mod begin;
mod dpkg;
mod fetch;
mod journal;
mod lead;
mod lead_os_update;
mod os_update_unit;
mod package_files;
mod packages;
mod reboot_signs;
mod repair;
mod replaced_files;
mod retention;
mod rpm;
mod selection;
mod stale_processes;
mod trial;
mod turn;

pub use begin::{begin, node_progress};
pub use fetch::{ChunkRequest, read_chunk};
pub use lead::lead;
pub(crate) use packages::check_package_managers;
pub use packages::{Provision, ProvisionError, SharePackageError, fetch_bundles, provide, share_package};
pub use retention::{retain_files, retain_now};
pub use turn::take_turns;

use crate::Node;
use file_store::{Store, StoreError};
use nonpoison::Mutex;

/// Descriptions of this node's current rollout activity, for display.
#[derive(Debug, Default)]
pub(crate) struct RolloutProgress {
    /// The activity in this node's own turn.
    turn: Mutex<Option<String>>,
    /// The activity as the leader.
    lead: Mutex<Option<String>>,
}

impl RolloutProgress {
    /// Returns the current activity. This node's own turn takes precedence over its activity as the leader.
    pub(crate) fn activity(&self) -> Option<String> {
        let read = |part: &Mutex<Option<String>>| part.lock().clone();
        read(&self.turn).or_else(|| read(&self.lead))
    }

    fn set_turn(&self, activity: Option<String>) {
        *self.turn.lock() = activity;
    }

    fn set_lead(&self, activity: Option<String>) {
        *self.lead.lock() = activity;
    }
}

/// Opens the local file store.
pub(crate) fn open_store(node: &Node) -> Result<Store, StoreError> {
    Store::open(&node.dir.path().join("components"))
}

/// Waits until the rollout record is due to be checked. A rollout in progress also depends on local state, so its
/// checks are not slowed down while the cluster is idle.
async fn wait_for_next_check(node: &crate::Node, interval: std::time::Duration) {
    if node.state().is_ok_and(|state| state.rollout.as_ref().is_some_and(|rollout| !rollout.has_ended())) {
        node_data::clock::next_tick(interval).await;
    } else {
        node.idle.next_poll(interval).await;
    }
}
