//! Notifies the surviving instances of a clone when another instance is released without having announced its stop.
//!
//! Each node detects a loss by its own heartbeat timeout, so the leader's release can arrive while this node still
//! considers the owner up. The owner may also have restarted, or be cut off from the leader only.
//!
//! A lost primary causes no `demote` notification. It could arrive after the promotion of the successor, and `mysql`
//! would then disconnect from the new primary.

use super::notify::{self, CloneNotification, NOTIFY_TIMEOUT, POLL_INTERVAL};
use super::{LocalResources, agents};
use model::stored::ClusterState;
use model::{GroupName, NodeId, NodeName};
use node_data::clock;
use resource_api::{ResourceId, Verb};
use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

/// How long after a release an owner that is up may take to announce the stop itself.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(2);

/// The instances of clones with agents, as this node knows them.
#[derive(Debug, Default)]
pub(super) struct KnownInstances {
    /// The instances in the last applied database state.
    owned: BTreeSet<(GroupName, NodeId)>,
    /// The instances whose stop has been announced since their last start.
    stopped: BTreeSet<(ResourceId, NodeName)>,
}

impl KnownInstances {
    /// Records a notification that this node has received.
    pub(super) fn record(&mut self, notice: &CloneNotification) {
        let instance = (notice.id.clone(), notice.node.clone());
        match notice.verb {
            Verb::Offline if notice.done => self.stopped.insert(instance),
            Verb::Online => self.stopped.remove(&instance),
            _ => false,
        };
    }

    /// Replaces the owned instances, and returns those that have been released.
    fn replace_owned(&mut self, owned: BTreeSet<(GroupName, NodeId)>) -> Vec<(GroupName, NodeId)> {
        let released = self.owned.difference(&owned).cloned().collect();
        self.owned = owned;
        released
    }

    /// Whether `notice` is redundant: the owner has announced the stop, or owns the instance again.
    fn is_redundant(&self, notice: &CloneNotification, owner: NodeId) -> bool {
        self.stopped.contains(&(notice.id.clone(), notice.node.clone()))
            || self.owned.contains(&(notice.id.group.clone(), owner))
    }
}

pub(super) fn lock_known(running: &LocalResources) -> MutexGuard<'_, KnownInstances> {
    running.known_instances.lock()
}

/// Starts the notifications for the instances that `state` has released.
pub(super) fn follow_database(running: &Arc<LocalResources>, state: &ClusterState) {
    let mut known = lock_known(running);
    known.stopped.retain(|(id, _)| state.groups.contains_key(&id.group));
    for (group, owner) in known.replace_owned(agents::clone_instances(state)) {
        let Some(name) = execution::overview::node_name(state, owner) else { continue };
        for resource in state.spec.group(&group).into_iter().flat_map(|spec| &spec.resources) {
            let id = ResourceId { group: group.clone(), resource: resource.name.clone() };
            let notice = CloneNotification::new(id, name.clone(), Verb::Offline, state.revision);
            scheduling::spawn(notify_unless_announced(running.clone(), notice.into_post(), owner));
        }
    }
}

async fn notify_unless_announced(running: Arc<LocalResources>, notice: CloneNotification, owner: NodeId) {
    let deadline = Instant::now() + ANNOUNCEMENT_TIMEOUT;
    while running.node.is_up(owner) {
        if lock_known(&running).is_redundant(&notice, owner) {
            return;
        }
        if Instant::now() >= deadline {
            break;
        }
        clock::next_tick(POLL_INTERVAL).await;
    }
    // An instance that is starting was told that the released one is active.
    notify::wait_while_starting(&running, &notice.id, NOTIFY_TIMEOUT).await;
    notify::notify_here(&running, &notice, NOTIFY_TIMEOUT).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Revision;

    fn notice_about_n2(verb: Verb) -> CloneNotification {
        let id = ResourceId { group: "db".parse().unwrap(), resource: "data".parse().unwrap() };
        CloneNotification::new(id, "n2".parse().unwrap(), verb, Revision(0))
    }

    #[test]
    fn release_is_notified_unless_the_owner_has_announced_the_stop() {
        let (owner, stop) = (NodeId(2), notice_about_n2(Verb::Offline).into_post());
        let instance = (stop.id.group.clone(), owner);
        let mut known = KnownInstances::default();
        assert_eq!(known.replace_owned([instance.clone()].into()), []);
        assert!(known.is_redundant(&stop, owner), "the instance is owned");
        assert_eq!(known.replace_owned(BTreeSet::new()), [instance]);
        assert!(!known.is_redundant(&stop, owner));
        known.record(&notice_about_n2(Verb::Offline));
        assert!(!known.is_redundant(&stop, owner), "the stop has only begun");
        known.record(&stop);
        assert!(known.is_redundant(&stop, owner));
        known.record(&notice_about_n2(Verb::Online).into_post());
        assert!(!known.is_redundant(&stop, owner), "the instance was started again");
    }
}
