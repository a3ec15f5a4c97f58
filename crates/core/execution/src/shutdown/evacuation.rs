//! Decides how a daemon that shuts down disposes of its groups.
//!
//! The leader treats the node like a draining one: groups that can run elsewhere are stopped gracefully and moved. If that
//! is not possible (no quorum, no other node, or a timeout), the remaining groups are stopped locally, so that none keeps
//! running unmonitored. Groups in maintenance mode are stopped only if they cannot get a restart grace period.
//!
//! The timeouts do not run while a resource is being stopped, because each stop has its own timeout.

use super::Connectivity;
use model::{Generation, GroupName, Moment};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the daemon waits for the leader to stop the next resource, before it stops the remaining groups itself.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(75);

/// Replaces [`DRAIN_TIMEOUT`] while no group can move. The leader then only adds the order between groups.
const UNASSISTED_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The time allowed for terminating resources by force, after the last graceful stop has ended.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The time in which the release of the stopped groups should be committed.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The longest duration of [`EvacuationStep::Wait`].
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Groups by their runtime names.
pub type Ownerships = BTreeMap<GroupName, Generation>;

/// The current state of the node. An evacuation queries only what its stage needs.
pub trait Environment {
    fn connectivity(&self) -> Connectivity;
    /// See [`crate::Runner::open_in_maintenance`].
    fn open_in_maintenance(&self) -> Ownerships;
    /// See [`crate::Runner::is_all_closed_except`].
    fn is_all_closed_except(&self, exempt: &Ownerships) -> bool;
    /// See [`crate::Runner::is_stopping`].
    fn is_stopping(&self) -> bool;
    /// The groups that the database records as held by this node.
    fn held_instances(&self) -> Ownerships;
}

/// A step that the caller completes before it requests the next one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EvacuationStep {
    /// Wait for a change, or for [`POLL_INTERVAL`].
    Wait,
    /// Query whether a resource is being stopped on another node, and call [`Evacuation::record_peer_activity`].
    QueryPeers,
    /// Call [`crate::Runner::close_all_except`].
    CloseAllExcept(Ownerships),
    /// Give these groups a restart grace period. Success ends the evacuation; after a failure, request the next step.
    LeaveRunning(Ownerships),
    /// No group runs, except those that could not be stopped.
    Finished,
}

#[derive(Debug, Clone, Copy, Default)]
enum Stage {
    #[default]
    Draining,
    DrainTimedOut,
    Stopping,
    Releasing,
    GraceRequested,
}

/// The evacuation of a node, which begins after [`crate::Runner::begin_shutdown`].
#[derive(Debug, Default)]
pub struct Evacuation {
    stage: Stage,
    /// The start of the current stage's timeout.
    since: Option<Moment>,
    /// The groups that are not being stopped locally.
    exempt: Ownerships,
}

impl Evacuation {
    pub fn next_step(&mut self, now: Moment, node: &dyn Environment) -> EvacuationStep {
        match self.stage {
            Stage::Draining => self.await_drain(now, node),
            Stage::DrainTimedOut => self.close_all_except(node.open_in_maintenance()),
            Stage::Stopping => {
                if !node.is_all_closed_except(&self.exempt) && self.idle_time(now, node) < STOP_TIMEOUT {
                    return EvacuationStep::Wait;
                }
                self.enter_stage(Stage::Releasing);
                self.await_release(now, node)
            }
            Stage::Releasing => self.await_release(now, node),
            Stage::GraceRequested => self.close_all_except(Ownerships::new()),
        }
    }

    /// A group stops only after its dependents on other nodes, so a stop there restarts the drain timeout.
    pub fn record_peer_activity(&mut self, is_any_stopping: bool) {
        self.enter_stage(if is_any_stopping { Stage::Draining } else { Stage::DrainTimedOut });
    }

    fn await_drain(&mut self, now: Moment, node: &dyn Environment) -> EvacuationStep {
        let (exempt, connectivity) = (node.open_in_maintenance(), node.connectivity());
        if node.is_all_closed_except(&exempt) || !connectivity.is_quorum_reachable {
            return self.close_all_except(exempt);
        }
        let can_move = connectivity.has_quorum && connectivity.is_other_node_up;
        let timeout = if can_move { DRAIN_TIMEOUT } else { UNASSISTED_DRAIN_TIMEOUT };
        if self.idle_time(now, node) < timeout { EvacuationStep::Wait } else { EvacuationStep::QueryPeers }
    }

    /// A group that is still recorded on this node could not start elsewhere without a takeover.
    fn await_release(&mut self, now: Moment, node: &dyn Environment) -> EvacuationStep {
        let is_released = node.held_instances().keys().all(|group| self.exempt.contains_key(group));
        let elapsed = now.since(*self.since.get_or_insert(now));
        if !is_released && node.connectivity().is_quorum_reachable && elapsed < RELEASE_TIMEOUT {
            return EvacuationStep::Wait;
        }
        if self.exempt.is_empty() {
            return EvacuationStep::Finished;
        }
        self.enter_stage(Stage::GraceRequested);
        EvacuationStep::LeaveRunning(self.exempt.clone())
    }

    fn close_all_except(&mut self, exempt: Ownerships) -> EvacuationStep {
        self.enter_stage(Stage::Stopping);
        self.exempt.clone_from(&exempt);
        EvacuationStep::CloseAllExcept(exempt)
    }

    /// The time in this stage since a resource was last being stopped.
    fn idle_time(&mut self, now: Moment, node: &dyn Environment) -> Duration {
        self.since.take_if(|_| node.is_stopping());
        now.since(*self.since.get_or_insert(now))
    }

    fn enter_stage(&mut self, stage: Stage) {
        (self.stage, self.since) = (stage, None);
    }
}

#[cfg(test)]
mod tests {
    use super::EvacuationStep::{CloseAllExcept, Finished, LeaveRunning, QueryPeers, Wait};
    use super::*;

    const CLOSE_ALL: EvacuationStep = CloseAllExcept(Ownerships::new());

    /// A node with one group.
    #[derive(Clone, Copy)]
    struct Node {
        connectivity: Connectivity,
        in_maintenance: bool,
        is_open: bool,
        is_stopping: bool,
        is_held: bool,
    }

    const CONNECTED: Connectivity =
        Connectivity { has_quorum: true, is_quorum_reachable: true, is_other_node_up: true };
    const RUNNING: Node = Node {
        connectivity: CONNECTED,
        in_maintenance: false,
        is_open: true,
        is_stopping: false,
        is_held: true,
    };
    const STOPPING: Node = Node { is_stopping: true, ..RUNNING };
    const CLOSED: Node = Node { is_open: false, ..RUNNING };
    const RELEASED: Node = Node { is_held: false, ..CLOSED };

    fn group_if(condition: bool) -> Ownerships {
        condition.then(|| ("web".parse().unwrap(), Generation(1))).into_iter().collect()
    }

    impl Environment for Node {
        fn connectivity(&self) -> Connectivity {
            self.connectivity
        }

        fn open_in_maintenance(&self) -> Ownerships {
            group_if(self.in_maintenance)
        }

        fn is_all_closed_except(&self, exempt: &Ownerships) -> bool {
            !self.is_open || !exempt.is_empty()
        }

        fn is_stopping(&self) -> bool {
            self.is_stopping
        }

        fn held_instances(&self) -> Ownerships {
            group_if(self.is_held)
        }
    }

    /// Each row has the time in seconds, the state of the node, and the expected step.
    #[track_caller]
    fn assert_steps(evacuation: &mut Evacuation, rows: &[(u64, Node, EvacuationStep)]) {
        for (seconds, node, step) in rows {
            assert_eq!(&evacuation.next_step(Moment::from_ms(seconds * 1_000), node), step, "at {seconds} s");
        }
    }

    #[test]
    fn evacuation_ends_when_the_groups_are_released() {
        let rows = [(0, RUNNING, Wait), (1, CLOSED, CLOSE_ALL), (1, CLOSED, Wait), (2, RELEASED, Finished)];
        assert_steps(&mut Evacuation::default(), &rows);
    }

    #[test]
    fn timeouts_run_only_while_nothing_is_being_stopped() {
        let evacuation = &mut Evacuation::default();
        assert_steps(evacuation, &[(0, RUNNING, Wait), (100, STOPPING, Wait), (174, RUNNING, Wait)]);
        assert_steps(evacuation, &[(175, RUNNING, QueryPeers)]);
        evacuation.record_peer_activity(true);
        assert_steps(evacuation, &[(176, RUNNING, Wait), (251, RUNNING, QueryPeers)]);
        evacuation.record_peer_activity(false);
        assert_steps(evacuation, &[(251, RUNNING, CLOSE_ALL), (251, STOPPING, Wait), (400, STOPPING, Wait)]);
        assert_steps(evacuation, &[(459, RUNNING, Wait), (460, RUNNING, Wait), (461, RUNNING, Wait)]);
        assert_steps(evacuation, &[(462, RUNNING, Finished)]);
    }

    #[test]
    fn drain_is_short_if_no_group_can_move() {
        for connectivity in [
            Connectivity { has_quorum: false, ..CONNECTED },
            Connectivity { is_other_node_up: false, ..CONNECTED },
        ] {
            let node = Node { connectivity, ..RUNNING };
            assert_steps(&mut Evacuation::default(), &[(0, node, Wait), (2, node, QueryPeers)]);
        }
    }

    #[test]
    fn isolated_node_waits_only_for_its_own_stops() {
        let [running, closed] =
            [RUNNING, CLOSED].map(|node| Node { connectivity: Connectivity::default(), ..node });
        assert_steps(
            &mut Evacuation::default(),
            &[(0, running, CLOSE_ALL), (0, running, Wait), (1, closed, Finished)],
        );
    }

    #[test]
    fn group_in_maintenance_is_stopped_only_without_a_grace_period() {
        let (evacuation, node) = (&mut Evacuation::default(), Node { in_maintenance: true, ..RUNNING });
        assert_steps(
            evacuation,
            &[(0, node, CloseAllExcept(group_if(true))), (0, node, LeaveRunning(group_if(true)))],
        );
        assert_steps(evacuation, &[(1, node, CLOSE_ALL), (1, node, Wait), (2, RELEASED, Finished)]);
    }
}
