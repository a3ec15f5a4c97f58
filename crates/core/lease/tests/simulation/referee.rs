//! Checks in real time that no group is effective on two nodes. Its only inputs from the code under test are the
//! deadlines written to gates.

use crate::simulation::clock::Clock;
use crate::simulation::world::{GROUPS, NODES};
use model::Moment;

/// Packets sent just before a gate's deadline can have an effect for this long.
pub(crate) const IN_FLIGHT_US: u64 = 50_000;

#[derive(Debug, Clone, Copy, Default)]
struct Gate {
    deadline: Option<Moment>,
    /// The time by which the last packet through this gate has arrived.
    quiet_from_us: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Referee {
    gates: [[Gate; GROUPS]; NODES],
    pub(crate) violations: Vec<String>,
    /// The number of times that a group became effective on a different node.
    pub(crate) moves: usize,
    last: [Option<usize>; GROUPS],
}

impl Referee {
    /// Writes a deadline to a gate, or closes the gate if `deadline` is `None` or has passed.
    pub(crate) fn write(
        &mut self,
        at_us: u64,
        node: usize,
        group: usize,
        deadline: Option<Moment>,
        clocks: &[Clock],
    ) {
        self.close_expired(at_us, clocks);
        self.gates[node][group].deadline = deadline.filter(|deadline| *deadline > clocks[node].now(at_us));
        if self.gates[node][group].deadline.is_none() {
            // By design, a group that its node has closed and released may be taken over immediately.
            self.gates[node][group].quiet_from_us = self.gates[node][group].quiet_from_us.min(at_us);
            return;
        }
        for other in (0..NODES).filter(|other| *other != node) {
            let gate = self.gates[other][group];
            if gate.deadline.is_some() || gate.quiet_from_us > at_us {
                self.violations.push(format!("at {at_us} us: group {group} is on nodes {node} and {other}"));
            }
        }
        if self.last[group].replace(node).is_some_and(|last| last != node) {
            self.moves += 1;
        }
    }

    /// Removes all gates of a machine that has crashed. No in-flight time applies.
    pub(crate) fn record_crash(&mut self, at_us: u64, node: usize, clocks: &[Clock]) {
        self.close_expired(at_us, clocks);
        for gate in &mut self.gates[node] {
            gate.deadline = None;
        }
    }

    /// Closes the gates that have reached their deadline. Must also be called before a clock is paused or advanced.
    pub(crate) fn close_expired(&mut self, at_us: u64, clocks: &[Clock]) {
        for (gates, clock) in self.gates.iter_mut().zip(clocks) {
            for gate in gates {
                let Some(deadline) = gate.deadline else { continue };
                let closes = clock.real_time_of(deadline);
                if closes <= at_us {
                    *gate = Gate { deadline: None, quiet_from_us: closes + IN_FLIGHT_US };
                }
            }
        }
    }

    /// Returns the deadline of an open gate.
    pub(crate) fn deadline(&self, node: usize, group: usize) -> Option<Moment> {
        self.gates[node][group].deadline
    }

    /// Returns the node on which a group is effective, if any.
    pub(crate) fn owner(&mut self, at_us: u64, group: usize, clocks: &[Clock]) -> Option<usize> {
        self.close_expired(at_us, clocks);
        (0..NODES).find(|node| self.gates[*node][group].deadline.is_some())
    }
}
