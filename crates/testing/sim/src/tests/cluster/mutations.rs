//! Mutation tests: known bugs are injected, one at a time, into the simulated daemon and never into the product. A bug
//! that the oracle misses here would also be missed in the product.
//!
//! Bugs that need several rare events to coincide are covered by exhaustive or narrower searches: the model check and
//! the simulation of `lease`, and the tests of `lease::bound` and `execution::runner`.

use crate::tests::cluster::faults::Fault;
use crate::tests::cluster::specification::index;
use crate::tests::cluster::world::{World, run};
use execution::{Target, takeover_wait};
use lease::Wait;
use model::desired::{ClusterSpec, Exclusive};
use model::stored::{ClusterState, GateKind, NodeCapabilities, OwnershipStage, StorageReach};
use model::{GroupName, NodeId};
use planner::Takeover;
use resource_api::ResourceId;

/// An injected bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mutation {
    None,
    /// A lease starts when its grant is received.
    FromReceipt,
    /// The bound omits the in-flight time ε.
    NoInFlight,
    /// The watchdog is fed although a group was not stopped by its deadline.
    WatchdogFedWhenOverdue,
    /// The leader relies on process gates regardless of the shared storage that nodes report.
    SharedStorageIgnored,
    /// The leader relies on process gates that nodes do not have.
    MissingGateIgnored,
    /// A group is started when its ownership is proposed.
    StartBeforeCommit,
    /// The authority grants leases without a quorum.
    NoQuorum,
    /// A group is assigned to another node without being revoked first.
    RevocationSkipped,
    /// A node releases a group when it begins to stop it.
    ReleasedBeforeStopped,
    /// Monitors neither stop resources at the lease deadline nor reject starts after it.
    MonitorIgnoresDeadline,
    /// The gate gets a relative timeout instead of an absolute deadline.
    RelativeDeadline,
    /// The takeover wait is measured on the wall clock.
    TakeoverByWallClock,
    /// A new leader does not wait for the leases of its predecessors.
    EvidenceIgnored,
    /// A new leader uses only its own evidence.
    EvidenceOfOne,
    /// A voter keeps responding to the old leader after it has reported to the new one.
    VoterAnswersBoth,
    /// A restarted daemon reuses its previous incarnation in lease requests.
    SameIncarnation,
    /// A node executes orders for any generation of a group that it owns.
    OrdersOfAnyGeneration,
    /// The leader uses every node whose heartbeats arrive. Only a permanent fault exposes this; see `link_faults`.
    HeartbeatsTrusted,
}

impl Mutation {
    /// Each mutation with the seed that detected it most recently, which is tried first.
    const ALL: [(Self, u64); 17] = [
        (Self::FromReceipt, 6),
        (Self::NoInFlight, 26),
        (Self::WatchdogFedWhenOverdue, 11),
        (Self::SharedStorageIgnored, 34),
        (Self::MissingGateIgnored, 14),
        (Self::StartBeforeCommit, 2),
        (Self::NoQuorum, 4),
        (Self::RevocationSkipped, 86),
        (Self::ReleasedBeforeStopped, 217),
        (Self::MonitorIgnoresDeadline, 50),
        (Self::RelativeDeadline, 502),
        (Self::TakeoverByWallClock, 25),
        (Self::EvidenceIgnored, 18),
        (Self::EvidenceOfOne, 48),
        (Self::VoterAnswersBoth, 22),
        (Self::SameIncarnation, 0),
        (Self::OrdersOfAnyGeneration, 0),
    ];
}

impl Mutation {
    /// Returns whether this mutation has an effect only on nodes with a watchdog.
    pub(crate) fn needs_watchdog(self) -> bool {
        self == Self::WatchdogFedWhenOverdue
    }

    /// Returns whether this mutation has an effect only if the nodes' reports decide whether a gate is sufficient.
    pub(crate) fn needs_default_gate(self) -> bool {
        matches!(self, Self::SharedStorageIgnored | Self::MissingGateIgnored)
    }

    /// Returns whether this mutation violates safety (a group runs twice), as opposed to liveness.
    pub(crate) fn violates_safety(self) -> bool {
        !matches!(self, Self::None | Self::SameIncarnation | Self::HeartbeatsTrusted)
    }

    /// Returns the faults that expose this mutation, or all faults without a mutation. With all faults enabled, the
    /// required combination would take thousands of seeds to occur.
    pub(crate) fn faults(self) -> &'static [Fault] {
        use Fault::{Administrator, ClockJump, Cut, Freeze, Heal, KillDaemon, KillMachine, Stall};
        match self {
            Self::None | Self::HeartbeatsTrusted => &Fault::ALL,
            Self::FromReceipt | Self::NoInFlight | Self::NoQuorum => &[Cut, Freeze, Heal],
            // The partition must outlast the whole watchdog wait.
            Self::WatchdogFedWhenOverdue => &[Fault::Isolate],
            Self::MonitorIgnoresDeadline | Self::SharedStorageIgnored | Self::MissingGateIgnored => {
                &[Cut, Freeze, KillDaemon, Heal]
            }
            Self::StartBeforeCommit | Self::RevocationSkipped => &[Cut, Freeze, Heal],
            Self::ReleasedBeforeStopped => &[Administrator],
            Self::RelativeDeadline => &[Cut, Stall, Heal],
            Self::TakeoverByWallClock => &[Cut, ClockJump, Heal],
            Self::EvidenceIgnored | Self::EvidenceOfOne | Self::VoterAnswersBoth => &[Cut, Heal],
            Self::SameIncarnation => &[Cut, KillDaemon, Heal],
            Self::OrdersOfAnyGeneration => &[Administrator, Cut, Freeze, KillMachine, Heal],
        }
    }
}

impl World {
    /// Returns the mutated takeover time of an instance, or `None` if the mutation does not affect it.
    pub(crate) fn mutated_takeover(
        &self,
        node: usize,
        group: &GroupName,
        owner: NodeId,
        wait: Wait,
    ) -> Option<Takeover> {
        let daemon = &self.daemons[node];
        let instance = daemon.state.groups.get(group)?.ownerships.get(&owner)?;
        match (self.mutation, wait) {
            (Mutation::NoInFlight, Wait::For(span)) => Some(self.takeover_after(
                node,
                group,
                owner,
                Wait::For(span.saturating_sub(self.timers.in_flight)),
            )),
            (Mutation::TakeoverByWallClock, _) => {
                let due_ms = *daemon.leading.due_ms.get(&(group.clone(), owner, instance.generation))?;
                Some(if due_ms <= self.clock(node).wall.unix_ms() {
                    Takeover::Now
                } else {
                    Takeover::At(due_ms)
                })
            }
            (Mutation::RevocationSkipped, _) if instance.stage == OwnershipStage::Held => {
                let silence = daemon.peers.last_seen(self.now(node), owner);
                let is_over =
                    index(owner) != node && silence.is_some_and(|silence| Wait::For(silence) >= wait);
                Some(if is_over { Takeover::Now } else { Takeover::Never("held".to_owned()) })
            }
            _ => {
                let assumed_state = state_with_overstated_capabilities(self.mutation, &daemon.state)?;
                Some(self.takeover_after(
                    node,
                    group,
                    owner,
                    takeover_wait::compute_takeover_wait(&assumed_state, group, owner, instance),
                ))
            }
        }
    }

    /// For [`Mutation::TakeoverByWallClock`]: fixes the end of each new wait in wall-clock time.
    pub(crate) fn record_wall_clock_deadlines(&mut self, node: usize) {
        if self.mutation != Mutation::TakeoverByWallClock {
            return;
        }
        let state = self.daemons[node].state.clone();
        for (group, record) in &state.groups {
            for (owner, instance) in
                record.ownerships.iter().filter(|(_, instance)| instance.stage == OwnershipStage::Revoked)
            {
                let wait = takeover_wait::compute_takeover_wait(&state, group, *owner, instance);
                if let Takeover::At(at_ms) = self.takeover_after(node, group, *owner, wait) {
                    self.daemons[node]
                        .leading
                        .due_ms
                        .entry((group.clone(), *owner, instance.generation))
                        .or_insert(at_ms);
                }
            }
        }
    }
}

/// Returns the state from which a leader computes its waits if it ignores part of the nodes' reports.
fn state_with_overstated_capabilities(mutation: Mutation, state: &ClusterState) -> Option<ClusterState> {
    let improve = |capabilities: &mut NodeCapabilities| match mutation {
        Mutation::SharedStorageIgnored => capabilities.storage = Some(StorageReach::default()),
        _ => (capabilities.gate, capabilities.cgroup_gate) = (Some(GateKind::Bpf), true),
    };
    mutation.needs_default_gate().then(|| {
        let mut state = state.clone();
        state.nodes.values_mut().for_each(|member| improve(&mut member.capabilities));
        state
    })
}

/// Returns the gate targets of a group, as the product would compute them.
pub(crate) fn gate_targets(spec: &ClusterSpec, group: &GroupName) -> Vec<Target> {
    let all = spec.group(group).map(|group| &group.resources[..]).unwrap_or_default();
    let gated = all.iter().filter(|resource| resource.exclusive == Exclusive::Gate);
    gated
        .map(|resource| match resource.kind.as_str() {
            "ip-address" => Target::Address("10.0.0.9".parse().unwrap()),
            _ => Target::Processes(ResourceId { group: group.clone(), resource: resource.name.clone() }),
        })
        .collect()
}

/// The limit of the search. A code change can alter which seed detects a mutation.
const SEEDS_MAX: u64 = 4_000;

/// Returns the first of `seeds` in which the oracle detects the mutation, with the violation.
fn find_detecting_seed(mutation: Mutation, mut seeds: impl Iterator<Item = u64>) -> Option<(u64, String)> {
    seeds.find_map(|seed| Some((seed, run(seed, mutation).violations.into_iter().next()?)))
}

/// Checks every `PARTS`-th mutation, starting at index `part`. Each part is a separate test, so they run in parallel.
fn assert_part_is_detected(part: usize) {
    for (mutation, known_seed) in Mutation::ALL.into_iter().skip(part).step_by(PARTS) {
        let found = find_detecting_seed(mutation, std::iter::once(known_seed).chain(0..SEEDS_MAX));
        let (seed, violation) =
            found.unwrap_or_else(|| panic!("{mutation:?} was not detected in {SEEDS_MAX} seeds"));
        println!("{mutation:?}: detected in seed {seed}: {violation}");
    }
}

const PARTS: usize = 4;

#[test]
#[ignore = "cargo xtask test"]
fn mutations_are_detected_part_1() {
    assert_part_is_detected(0);
}

#[test]
#[ignore = "cargo xtask test"]
fn mutations_are_detected_part_2() {
    assert_part_is_detected(1);
}

#[test]
#[ignore = "cargo xtask test"]
fn mutations_are_detected_part_3() {
    assert_part_is_detected(2);
}

#[test]
#[ignore = "cargo xtask test"]
fn mutations_are_detected_part_4() {
    assert_part_is_detected(3);
}
