//! Reconcilers. Each compares the actual state with the desired state, and takes one step. They are level-triggered, so
//! a lost step is repeated at the next poll.

mod members;
mod own_record;
mod quorum_watch;
mod types;

pub(crate) use members::reconcile_members;
pub(crate) use own_record::{reconcile_own_record, update_node_command};
pub(crate) use quorum_watch::watch_quorum;
pub(crate) use types::reconcile_types;
