//! Reconcilers. Each compares the actual state with the desired state, and takes one step. They are level-triggered, so
//! a lost step is repeated at the next poll.

mod members;
mod own_record;
mod quorum_watch;
pub mod upgrade;

use crate::hello::Hellos;
use crate::leader_state::LeaderState;
use crate::member::LocalMember;
use std::sync::Arc;

pub(crate) use members::reconcile_members;
pub(crate) use own_record::{reconcile_own_record, update_node_command};
pub(crate) use quorum_watch::watch_quorum;

/// Keeps the membership and the records of the members current.
pub(crate) struct Reconciler {
    node: Arc<LocalMember>,
    leading: Arc<LeaderState>,
    hellos: Arc<Hellos>,
}

impl Reconciler {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        leading: &Arc<LeaderState>,
        hellos: &Arc<Hellos>,
    ) -> Arc<Self> {
        Arc::new(Self { node: node.clone(), leading: leading.clone(), hellos: hellos.clone() })
    }
}
