//! Known bugs, put back in one at a time: each in the imitated shells, none in the product. What the oracle
//! does not see within so many seeds, it would not see in the product either.
//!
//! Bugs that need several rare things at once are put back in where a search is exhaustive or narrower: the model
//! and the simulation of `lease`, and the tests of `lease::bound` and `execution::runner`.

use crate::tests::cluster::faults::Fault;
use crate::tests::cluster::specification::index;
use crate::tests::cluster::world::{World, run};
use execution::{Target, takeover_wait};
use lease::Wait;
use model::desired::{ClusterSpec, Exclusive};
use model::stored::{ClusterState, CopyStage, GateKind, NodeMeans, StorageReach};
use model::{GroupName, NodeId};
use planner::Takeover;
use resource_api::ResourceId;

/// What is done wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Broken {
    Nothing,
    /// A lease counts from the moment at which its grant is received.
    FromReceipt,
    /// The bound has no ε.
    NoInFlight,
    /// A watchdog is fed whatever could not be stopped in time.
    FedWhatIsOverdue,
    /// A leader takes the gates of programs for enough, whatever storage nodes report.
    SharedStorageIgnored,
    /// A leader relies on gates of programs that nodes do not have.
    MissingGateIgnored,
    /// A group is started when its ownership is proposed.
    StartBeforeCommit,
    /// The authority grants without a majority behind it.
    NoQuorum,
    /// A group is given to somebody else while it is held.
    RevocationSkipped,
    /// A node releases when it begins to stop.
    ReleasedBeforeStopped,
    /// Monitors do nothing when a deadline has passed, and start what is late.
    MonitorIgnoresDeadline,
    /// What is written into a gate is how much is left, not until when.
    RelativeDeadline,
    /// A takeover is timed on the wall clock.
    TakeoverByWallClock,
    /// A new leader does not wait for what older ones have granted.
    EvidenceIgnored,
    /// It believes itself alone.
    EvidenceOfOne,
    /// A voter answers an older leader after it has told a new one.
    VoterAnswersBoth,
    /// A restarted daemon numbers its requests as if it were still the same life.
    SameLife,
    /// A node follows orders for any ownership of a group that it has.
    OrdersOfAnyGeneration,
    /// A leader uses every node whose heartbeats arrive. Only a lasting fault shows it: see `link_faults`.
    HeartbeatsTrusted,
}

impl Broken {
    /// Each with a seed that shows it.
    const ALL: [(Self, u64); 17] = [
        (Self::FromReceipt, 2),
        (Self::NoInFlight, 257),
        (Self::FedWhatIsOverdue, 40),
        (Self::SharedStorageIgnored, 15),
        (Self::MissingGateIgnored, 14),
        (Self::StartBeforeCommit, 4),
        (Self::NoQuorum, 4),
        (Self::RevocationSkipped, 104),
        (Self::ReleasedBeforeStopped, 41),
        (Self::MonitorIgnoresDeadline, 98),
        (Self::RelativeDeadline, 4),
        (Self::TakeoverByWallClock, 0),
        (Self::EvidenceIgnored, 13),
        (Self::EvidenceOfOne, 14),
        (Self::VoterAnswersBoth, 13),
        (Self::SameLife, 28),
        (Self::OrdersOfAnyGeneration, 2),
    ];
}

impl Broken {
    /// Only where there are watchdogs does it matter.
    pub(crate) fn is_of_watchdogs(self) -> bool {
        self == Self::FedWhatIsOverdue
    }

    /// Only where groups leave it to the nodes' reports whether their gates are enough does it matter.
    pub(crate) fn is_of_default_gate(self) -> bool {
        matches!(self, Self::SharedStorageIgnored | Self::MissingGateIgnored)
    }

    /// Whether something runs twice for it. Otherwise something may not run at all.
    pub(crate) fn is_about_safety(self) -> bool {
        !matches!(self, Self::Nothing | Self::SameLife | Self::HeartbeatsTrusted)
    }

    /// The faults that such a bug is about; all of them, where nothing is broken. Among all others it would take
    /// thousands of seeds until the right ones meet.
    pub(crate) fn faults(self) -> &'static [Fault] {
        use Fault::{Administrator, Clock, Cut, Freeze, Heal, KillDaemon, KillMachine, Stall};
        match self {
            Self::Nothing | Self::HeartbeatsTrusted => &Fault::ALL,
            Self::FromReceipt | Self::NoInFlight | Self::NoQuorum => &[Cut, Freeze, Heal],
            // The cut must outlast the whole wait for a watchdog.
            Self::FedWhatIsOverdue => &[Fault::Isolate],
            Self::MonitorIgnoresDeadline | Self::SharedStorageIgnored | Self::MissingGateIgnored => {
                &[Cut, Freeze, KillDaemon, Heal]
            }
            Self::StartBeforeCommit | Self::RevocationSkipped => &[Cut, Freeze, Heal],
            Self::ReleasedBeforeStopped => &[Administrator],
            Self::RelativeDeadline => &[Cut, Stall, Heal],
            Self::TakeoverByWallClock => &[Cut, Clock, Heal],
            Self::EvidenceIgnored | Self::EvidenceOfOne | Self::VoterAnswersBoth => &[Cut, Heal],
            Self::SameLife => &[Cut, KillDaemon, Heal],
            Self::OrdersOfAnyGeneration => &[Administrator, Cut, Freeze, KillMachine, Heal],
        }
    }
}

impl World {
    /// A broken leader's answer to when a copy may be taken over; `None` where it answers correctly.
    pub(crate) fn broken_takeover(
        &self,
        node: usize,
        group: &GroupName,
        owner: NodeId,
        wait: Wait,
    ) -> Option<Takeover> {
        let daemon = &self.daemons[node];
        let copy = daemon.state.groups.get(group)?.copies.get(&owner)?;
        match (self.broken, wait) {
            (Broken::NoInFlight, Wait::For(span)) => Some(self.takeover_after(
                node,
                group,
                owner,
                Wait::For(span.saturating_sub(self.timers.in_flight)),
            )),
            (Broken::TakeoverByWallClock, _) => {
                let due_ms = *daemon.leading.due_ms.get(&(group.clone(), owner, copy.generation))?;
                Some(if due_ms <= self.clock(node).wall.unix_ms() {
                    Takeover::Now
                } else {
                    Takeover::At(due_ms)
                })
            }
            (Broken::RevocationSkipped, _) if copy.stage == CopyStage::Held => {
                let seen = daemon.peers.last_seen(self.now(node), owner);
                let is_over = index(owner) != node && seen.is_some_and(|seen| Wait::For(seen) >= wait);
                Some(if is_over { Takeover::Now } else { Takeover::Never("held".to_owned()) })
            }
            _ => {
                let believed = state_with_better_means(self.broken, &daemon.state)?;
                Some(self.takeover_after(
                    node,
                    group,
                    owner,
                    takeover_wait::wait(&believed, group, owner, copy),
                ))
            }
        }
    }

    /// For [`Broken::TakeoverByWallClock`]: fixes the end of each new wait in wall-clock time.
    pub(crate) fn note_wall_clock_deadlines(&mut self, node: usize) {
        if self.broken != Broken::TakeoverByWallClock {
            return;
        }
        let state = self.daemons[node].state.clone();
        for (group, record) in &state.groups {
            for (owner, copy) in record.copies.iter().filter(|(_, copy)| copy.stage == CopyStage::Revoked) {
                let wait = takeover_wait::wait(&state, group, *owner, copy);
                if let Takeover::At(at_ms) = self.takeover_after(node, group, *owner, wait) {
                    self.daemons[node]
                        .leading
                        .due_ms
                        .entry((group.clone(), *owner, copy.generation))
                        .or_insert(at_ms);
                }
            }
        }
    }
}

/// The state on which a leader bases its waits, if it ignores a part of what nodes report.
fn state_with_better_means(broken: Broken, state: &ClusterState) -> Option<ClusterState> {
    let improve = |means: &mut NodeMeans| match broken {
        Broken::SharedStorageIgnored => means.storage = Some(StorageReach::default()),
        _ => (means.gate, means.cgroup_gate) = (Some(GateKind::Bpf), true),
    };
    broken.is_of_default_gate().then(|| {
        let mut state = state.clone();
        state.nodes.values_mut().for_each(|member| improve(&mut member.means));
        state
    })
}

/// What the gates of a group are in front of, as the product names it.
pub(crate) fn targets(spec: &ClusterSpec, group: &GroupName) -> Vec<Target> {
    let all = spec.group(group).map(|group| &group.resources[..]).unwrap_or_default();
    let gated = all.iter().filter(|one| one.exclusive == Exclusive::Gate);
    gated
        .map(|one| match one.kind.as_str() {
            "ip-address" => Target::Address("10.0.0.9".parse().unwrap()),
            _ => Target::Processes(ResourceId { group: group.clone(), resource: one.name.clone() }),
        })
        .collect()
}

/// A change of the code can make it another seed that shows a bug; none needs more than these.
const SEEDS_MAX: u64 = 4_000;

/// The first of these seeds in which the oracle sees the bug, and what it sees.
fn first_seen(broken: Broken, mut seeds: impl Iterator<Item = u64>) -> Option<(u64, String)> {
    seeds.find_map(|seed| Some((seed, run(seed, broken).violations.into_iter().next()?)))
}

/// Each part is a test of its own, so that they run beside each other.
fn every_bug_of_part_is_seen(part: usize) {
    for (broken, last) in Broken::ALL.into_iter().skip(part).step_by(PARTS) {
        let found = first_seen(broken, std::iter::once(last).chain(0..SEEDS_MAX));
        let (seed, violation) = found.unwrap_or_else(|| panic!("{broken:?}: not seen in {SEEDS_MAX} seeds"));
        println!("{broken:?}: seen in seed {seed}: {violation}");
    }
}

const PARTS: usize = 4;

#[test]
fn every_known_bug_of_the_first_part_is_seen() {
    every_bug_of_part_is_seen(0);
}

#[test]
fn every_known_bug_of_the_second_part_is_seen() {
    every_bug_of_part_is_seen(1);
}

#[test]
fn every_known_bug_of_the_third_part_is_seen() {
    every_bug_of_part_is_seen(2);
}

#[test]
fn every_known_bug_of_the_fourth_part_is_seen() {
    every_bug_of_part_is_seen(3);
}
