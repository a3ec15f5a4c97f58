//! The group that runs without quorum: it has one owner unless its link is partitioned, and needs only one node.

use crate::condition::{Condition, Partition, Process};
use crate::topology::HostId;

/// Whether a condition can keep two running nodes from hearing each other on the link.
pub(crate) fn splits_link(condition: &Condition<HostId>) -> bool {
    matches!(condition, Condition::Partition(Partition { protocol: None, .. }) | Condition::CarrierLoss(..))
}

/// Whether the address must be served while these conditions are in force.
pub(crate) fn requires_address(nodes: &[HostId], in_force: &[Condition<HostId>]) -> bool {
    let mut running = nodes.to_vec();
    for condition in in_force {
        match condition {
            Condition::PowerLoss(host)
            | Condition::HostFrozen(host)
            | Condition::Stall(Process::Daemon, host) => {
                running.retain(|node| node != host);
            }
            Condition::Partition(_)
            | Condition::SmallMtu(_)
            | Condition::BrokenService(_)
            | Condition::Edit(_) => {}
            _ => return false,
        }
    }
    !running.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::MEMBERS;

    #[test]
    fn one_running_node_is_enough_unless_it_is_drained() {
        let [n1, n2, n3] = MEMBERS.map(Condition::PowerLoss);
        assert!(requires_address(&MEMBERS, &[n1, n2]));
        assert!(!requires_address(&MEMBERS, &[n1, n2, n3]));
        assert!(!requires_address(&MEMBERS, &[n1, n2, Condition::Drain(MEMBERS[2])]));
    }
}
