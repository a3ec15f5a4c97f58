//! Recovery: the state that the cluster must reach once the causes of failure are gone, and the deadline for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Violation;
use crate::condition::{Condition, Edit, Process};
use crate::status::Status;
use crate::topology::{HostId, MEMBERS, Topology};

const RECOVERY_DEADLINE: Duration = Duration::from_secs(60);

/// The longest pause between restarts of a failing group (docs/failures.md, "After failures on every node").
const MAX_BACKOFF: Duration = Duration::from_secs(300);

/// The history since the cluster was last seen fully recovered.
#[derive(Debug, Default)]
pub(crate) struct Episode {
    /// Includes conditions that have ended. A restart of a member counts as a power loss.
    pub(crate) conditions: Vec<Condition<HostId>>,
    /// When the test first made a resource fail.
    pub(crate) first_resource_failure: Option<Duration>,
    /// Whether the test killed the service or moved its group.
    pub(crate) service_stopped: bool,
    /// The nodes that the test has resumed after watchdog resets.
    pub(crate) resumed_nodes: BTreeSet<HostId>,
}

impl Episode {
    /// Fails if `problem` remains too long after the last cause ended at `cause_gone`.
    pub(crate) fn check_deadline(
        &self,
        cause_gone: Duration,
        now: Duration,
        problem: &str,
    ) -> Result<(), Violation> {
        // The documented back-off is as long as the failures have lasted.
        let backoff =
            self.first_resource_failure.map(|first| cause_gone.saturating_sub(first).min(MAX_BACKOFF));
        let elapsed = now.saturating_sub(cause_gone);
        if elapsed <= RECOVERY_DEADLINE.max(backoff.unwrap_or_default()) {
            return Ok(());
        }
        Err(Violation::NotRecovered(format!("after {} s, {problem}", elapsed.as_secs())))
    }

    /// Whether a resource may have failed. A stall fails the checks of the resources behind the stalled process.
    pub(crate) fn has_resource_failure(&self) -> bool {
        self.first_resource_failure.is_some()
            || self.conditions.iter().any(|it| matches!(it, Condition::Stall(..)))
    }

    /// Whether the group may still count as having a disk, so that a takeover waits for `confirm-down`.
    pub(crate) fn had_disk(&self) -> bool {
        self.conditions.contains(&Condition::Edit(Edit::MissingDisk))
    }

    /// Whether the service must be available in spite of the `active` conditions: all faults have one member in
    /// common, so that a majority is intact, and a node is left to run the group.
    pub(crate) fn requires_service(&self, topology: Topology, active: &[Condition<HostId>]) -> bool {
        // A resource that is added to a running group fails alone.
        let only_edits = self.conditions.iter().all(|condition| matches!(condition, Condition::Edit(_)));
        if only_edits && !self.service_stopped {
            return true;
        }
        let prevents_service = |condition: &Condition<HostId>| {
            matches!(
                condition,
                Condition::Maintenance(_)
                    | Condition::Edit(Edit::FailingProcess)
                    | Condition::Stall(Process::Service, _)
            )
        };
        if self.had_disk() || active.iter().any(prevents_service) {
            return false;
        }
        // With a witness, a node that returns may lack changes and cannot replace the other, so ended faults count.
        let relevant = if topology == Topology::Witness { &self.conditions } else { active };
        let faults: Vec<_> =
            relevant.iter().map(Condition::impaired_hosts).filter(|hosts| !hosts.is_empty()).collect();
        // Either node may come out of a partition with the only vote, and the next fault may hit that one.
        let has_partition = relevant
            .iter()
            .any(|condition| matches!(condition, Condition::Partition(_) | Condition::SmallMtu(_)));
        if topology == Topology::Witness && has_partition && faults.len() > 1 {
            return false;
        }
        let has_majority = MEMBERS.iter().any(|member| faults.iter().all(|hosts| hosts.contains(member)));
        let is_usable = |node: &HostId| {
            !active.contains(&Condition::Drain(*node)) && faults.iter().all(|hosts| !hosts.contains(node))
        };
        // One partition between two nodes touches both, but either of them can run the group.
        let is_single_fault =
            faults.len() == 1 && !active.iter().any(|condition| matches!(condition, Condition::Drain(_)));
        has_majority && (is_single_fault || topology.nodes().iter().any(is_usable))
    }

    /// Whether the data must be available too. `copies` are the hosts with every acknowledged write. A replica may
    /// fall behind in one disturbance, and must then not replace a primary that is lost in the next.
    pub(crate) fn requires_data(&self, active: &[Condition<HostId>], copies: &[HostId]) -> bool {
        let is_usable = |host: &HostId| {
            !active.contains(&Condition::Drain(*host))
                && active.iter().all(|condition| !condition.impaired_hosts().contains(host))
        };
        self.conditions.len() + usize::from(self.service_stopped) <= 1 || copies.iter().any(is_usable)
    }
}

/// The first reason why the cluster is not fully healthy, given the responses of its nodes.
pub(crate) fn find_problem(topology: Topology, statuses: &BTreeMap<HostId, Status>) -> Option<String> {
    topology.nodes().iter().find_map(|node| match statuses.get(node) {
        None => Some(format!("{node} does not respond")),
        Some(status) => problem_in(status).map(|problem| format!("{node} reports {problem}")),
    })
}

/// The arguments of the command that an alarm advises because the group has recently failed on `successor`.
pub(crate) fn find_clear_command(status: &Status, successor: HostId) -> Option<&str> {
    let is_cause = |text: &str| {
        let is_retry_due = text.contains("has recently failed on that node")
            && text.contains(&format!("a repair on {successor} "));
        is_retry_due || text.contains(&format!(" times on {successor} (next retry in "))
    };
    let alarm =
        status.alarms.iter().find(|alarm| alarm.text.contains(" is unprotected") && is_cause(&alarm.text))?;
    let mut commands = alarm.text.split('`').filter_map(|quoted| quoted.strip_prefix("steadfast "));
    commands.find(|command| command.starts_with("resource clear "))
}

fn problem_in(status: &Status) -> Option<String> {
    if !status.is_quorate() {
        return Some(format!("the phase {}", status.membership.phase));
    }
    if status.quorum.present != MEMBERS.len() {
        return Some(format!("{} of {} votes", status.quorum.present, MEMBERS.len()));
    }
    if let Some(node) = status.nodes.iter().find(|node| node.state != "up") {
        return Some(format!("that {} is {}", node.name, node.state));
    }
    for group in &status.groups {
        let problem = (group.state != "online").then_some((group.state.as_str(), group.reason.as_str()));
        let problem = problem.or(group.degraded.as_deref().map(|reason| ("degraded", reason)));
        if let Some((state, reason)) =
            problem.or(group.unprotected_reason().map(|reason| ("unprotected", reason)))
        {
            return Some(format!("that {} is {state}: {reason}", group.name));
        }
        if let Some(instance) = group.replication.iter().find(|instance| instance.problem.is_some()) {
            return Some(format!("for {} the instance on {instance}", group.name));
        }
    }
    status.alarms.first().map(ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::condition::{Direction, Partition, Scope};

    const N1: HostId = HostId(1);
    const N2: HostId = HostId(2);

    #[test]
    fn problem_is_violation_after_deadline_or_longer_backoff() {
        let is_late = |first_failure: Option<u64>, now| {
            let episode = Episode {
                first_resource_failure: first_failure.map(Duration::from_secs),
                ..Episode::default()
            };
            episode.check_deadline(Duration::from_secs(1_000), Duration::from_secs(now), "down").is_err()
        };
        for (first_failure, deadline) in
            [(None, 1_060), (Some(990), 1_060), (Some(900), 1_100), (Some(0), 1_300)]
        {
            assert!(
                !is_late(first_failure, deadline) && is_late(first_failure, deadline + 1),
                "{first_failure:?}"
            );
        }
    }

    #[test]
    fn failures_are_cleared_only_for_a_successor_that_has_failed() {
        let status =
            |state, cause| Status::healthy("n1").with_alarm(&format!("group web is {state}: {cause}"));
        for cause in [
            "the group has recently failed on that node; remedy: a repair on n2 (see `steadfast logs web/app`), then \
             `steadfast resource clear web/app`",
            "`app` recently failed 4 times on n2 (next retry in 4 min, or after `steadfast resource clear web/app`)",
        ] {
            assert_eq!(find_clear_command(&status("unprotected", cause), N2), Some("resource clear web/app"));
            assert_eq!(find_clear_command(&status("unprotected", cause), N1), None);
            assert_eq!(find_clear_command(&status("down", cause), N2), None);
        }
    }

    #[test]
    fn every_deviation_from_a_green_status_is_a_problem() {
        let healthy = || Status::healthy("n2");
        let problem = |second: Option<Status>| {
            let statuses = [(N1, Status::healthy("n1"))].into_iter().chain(second.map(|status| (N2, status)));
            find_problem(Topology::Witness, &statuses.collect())
        };
        assert_eq!(problem(Some(healthy())), None);
        assert!(problem(None).is_some());
        assert!(problem(Some(healthy().with_alarm("stale"))).is_some());
        assert!(problem(Some(healthy().without_protection())).is_some());
        let changes: [fn(&mut Status); 5] = [
            |status| status.quorum.has = false,
            |status| status.quorum.present = 2,
            |status| status.nodes[2].state = "draining".to_owned(),
            |status| status.groups[0].state = "pending".to_owned(),
            |status| status.groups[0].degraded = Some("no primary".to_owned()),
        ];
        for change in changes {
            let mut status = healthy();
            change(&mut status);
            assert!(problem(Some(status)).is_some());
        }
    }

    #[test]
    fn data_is_required_after_one_fault_or_with_a_usable_current_copy() {
        let active = [Condition::PowerLoss(N1)];
        let mut episode = Episode { conditions: active.to_vec(), ..Episode::default() };
        assert!(episode.requires_data(&active, &[N1]));
        episode.conditions.push(Condition::PowerLoss(N2));
        assert!(!episode.requires_data(&active, &[N1]));
        assert!(episode.requires_data(&active, &[N1, N2]));
    }

    #[test]
    fn service_is_required_while_a_majority_and_a_node_are_left() {
        use Condition::{Drain, FullDisk, Maintenance, PowerLoss};
        let cut = Condition::Partition(Partition {
            host: N1,
            peer: Some(N2),
            direction: Direction::Inbound,
            protocol: None,
        });
        let isolation = Condition::Partition(Partition {
            host: N1,
            peer: None,
            direction: Direction::Inbound,
            protocol: None,
        });
        // Ended conditions, active conditions, and whether service is required with three nodes and with a witness.
        let cases: [(&[_], &[_], _); 12] = [
            (&[], &[Condition::Stall(Process::Monitor, N1), Condition::ReadOnlyDisk(N1)], [true, true]),
            (&[], &[Condition::Stall(Process::Service, N1)], [false, false]),
            (&[], &[isolation, PowerLoss(N1)], [true, false]),
            (&[], &[Condition::Edit(Edit::MissingDisk)], [true, true]),
            (&[], &[PowerLoss(N1), FullDisk(N1)], [true, true]),
            (&[], &[cut], [true, true]),
            (&[], &[cut, FullDisk(N1)], [true, false]),
            (&[], &[PowerLoss(N1), Drain(N2)], [true, false]),
            (&[PowerLoss(N2)], &[PowerLoss(N1)], [true, false]),
            (&[], &[PowerLoss(N1), FullDisk(N2)], [false, false]),
            (&[], &[Maintenance(Scope::Group)], [false, false]),
            (&[Condition::Edit(Edit::MissingDisk)], &[PowerLoss(N1)], [false, false]),
        ];
        for (ended, active, expected) in cases {
            let episode = Episode { conditions: [ended, active].concat(), ..Episode::default() };
            let required = [Topology::ThreeNodes, Topology::Witness]
                .map(|topology| episode.requires_service(topology, active));
            assert_eq!(required, expected, "{ended:?}, {active:?}");
        }
    }
}
