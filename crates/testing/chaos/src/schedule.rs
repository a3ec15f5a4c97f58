//! The sequence of steps, as a pure function of the seed.
//!
//! Steps name hosts by role, because elections are not deterministic: a replay must hit the leader again,
//! whichever node that is. A shorter schedule is a prefix of a longer one with the same seed.

use std::mem::discriminant;
use std::time::Duration;
use test_support::Rng;

use lab::{Network, Protocol};

use crate::condition::{Condition, Direction, Edit, Partition, Process, Scope};
use crate::database_fault::DatabaseFault;
use crate::names::Rename;
use crate::topology::{HostId, MEMBERS};

/// The probability, in percent, that the next step ends a condition, by the number of active conditions.
const END_PERCENT: [u64; 4] = [0, 35, 60, 100];

/// Pauses below, around and above the lease of the default profile (1.4 s).
const PAUSES_MS: [u64; 8] = [0, 200, 700, 1_400, 2_000, 3_000, 4_000, 6_000];

/// Brief stalls: within the lease, beyond it, and beyond the two leases of an nftables gate.
const STALLS_MS: [u64; 4] = [700, 2_000, 2_000, 4_000];

/// The share of steps, in percent, with [`Step::settle`].
const SETTLE_PERCENT: u64 = 65;

/// The probability, in percent, of a fault of the database while no condition is active. 100 steps then have about ten.
const DATABASE_PERCENT: u64 = 30;

/// The faults that a schedule draws from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Faults {
    General,
    /// Also those of a PostgreSQL database and its archive.
    WithDatabase,
    /// Also memory pressure on the loop device of a volume.
    WithVolume,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// The node that served the client last.
    Owner,
    Leader,
    /// A member that is neither owner nor leader.
    Standby,
    /// `n3`, which is the witness if there is one.
    Third,
}

impl Role {
    /// The candidate with this role, or else another candidate.
    pub(crate) fn resolve(self, owner: HostId, leader: HostId, candidates: &[HostId]) -> Option<HostId> {
        candidates.iter().copied().min_by_key(|&host| match self {
            Self::Owner => (host != owner, false),
            Self::Leader => (host != leader, false),
            Self::Standby => (host == owner, host == leader),
            Self::Third => (host != MEMBERS[2], false),
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Begin(Condition<Role>),
    /// Begins a power loss in a stable state, and compares what happens with the forecast.
    TestForecast(Role),
    /// Ends the condition that the step with this number began.
    End(u32),
    KillService,
    PressMemory(Role),
    KillDaemon(Role),
    RestartDaemon(Role),
    Reboot(Role),
    MoveGroup(Role),
    /// Powers a member off, evicts it, erases its disk, and joins it again under the same name.
    Replace(Role),
    /// Stalls a process for this long. Most stalls that are conditions last until the cluster has reacted.
    BriefStall(Process, Role, Duration),
    Rename(Rename),
    /// Restores the names from before the latest rename that has not been rolled back.
    RollBackRename,
    /// Publishes new files of the group, which are broken if the flag is set.
    Publish(Role, bool),
    /// Rotates the keys of the cluster in the background, where the next faults hit it.
    RotateKeys,
    Break(BrokenAssumption),
    /// Occurs only while no condition is active.
    BreakDatabase(DatabaseFault),
}

/// A fault in something that a green status assumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BrokenAssumption {
    ChangeMacAddress(Role),
    /// Moves a node's identity file away until an alarm reports it.
    LoseIdentityFile(Role),
    CrashLoop,
    /// Edits a file on the owner, then publishes other files from a standby.
    PublishOverEdit,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Step {
    /// From 1.
    pub(crate) number: u32,
    pub(crate) action: Action,
    /// The minimum time until the next step.
    pub(crate) pause: Duration,
    /// Whether the next step waits for the reaction that this state requires: recovery, service, or an alarm.
    /// Otherwise it hits the cluster in the middle of its reaction.
    pub(crate) settle: bool,
}

/// The first `count` steps for `seed`. Conditions may still be active after the last one.
pub(crate) fn generate(seed: u64, count: u32, faults: Faults) -> Vec<Step> {
    let mut random = Random(Rng(seed));
    let mut active: Vec<(u32, Condition<Role>)> = Vec::new();
    let mut renames = 0_u32;
    let mut unused_database_faults = Vec::new();
    let mut follow_up = None;
    let step = |number| {
        let is_follow_up = follow_up.is_some();
        let action = if let Some(action) = follow_up.take() {
            action
        } else if faults == Faults::WithDatabase && active.is_empty() && random.0.percent(DATABASE_PERCENT) {
            if unused_database_faults.is_empty() {
                unused_database_faults = list_database_faults();
            }
            let action;
            (action, follow_up) = unused_database_faults.remove(random.0.index(unused_database_faults.len()));
            action
        } else if random.0.percent(END_PERCENT[active.len()]) {
            Action::End(active.remove(random.0.index(active.len())).0)
        } else {
            loop {
                match if faults == Faults::WithVolume { random.volume_action() } else { random.action() } {
                    Action::Begin(new) if active.iter().any(|(_, old)| conflicts(old, &new)) => {}
                    Action::RollBackRename if renames == 0 => {}
                    action => break action,
                }
            }
        };
        match action {
            Action::Begin(condition) => active.push((number, condition)),
            Action::TestForecast(role) => active.push((number, Condition::PowerLoss(role))),
            Action::Rename(_) => renames += 1,
            Action::RollBackRename => renames -= 1,
            _ => {}
        }
        let pause = Duration::from_millis(random.pick(&PAUSES_MS));
        let settle = random.0.percent(SETTLE_PERCENT);
        match action {
            // Such a step ends with a recovery.
            Action::BreakDatabase(_) => Step { number, action, pause: Duration::ZERO, settle: false },
            _ => Step { number, action, pause, settle: settle || is_follow_up },
        }
    };
    (1..=count).map(step).collect()
}

/// Each fault of the database, with the step that must follow it. None is repeated before all have occurred.
fn list_database_faults() -> Vec<(Action, Option<Action>)> {
    let promotions = [Action::MoveGroup(Role::Standby), Action::Begin(Condition::PowerLoss(Role::Owner))];
    let hangs = promotions.map(|promotion| (Action::Begin(Condition::HungArchive), Some(promotion)));
    DatabaseFault::ALL.map(|fault| (Action::BreakDatabase(fault), None)).into_iter().chain(hangs).collect()
}

/// Whether ending one of the two conditions could end the other too.
fn conflicts(first: &Condition<Role>, second: &Condition<Role>) -> bool {
    match first {
        Condition::PowerLoss(_) | Condition::Partition(_) => false,
        Condition::Edit(_) => first == second,
        Condition::Stall(process, _) => matches!(second, Condition::Stall(other, _) if other == process),
        Condition::FullDisk(_) | Condition::ReadOnlyDisk(_) => {
            matches!(second, Condition::FullDisk(_) | Condition::ReadOnlyDisk(_))
        }
        _ => discriminant(first) == discriminant(second),
    }
}

/// Generates the parts of a step.
struct Random(Rng);

impl Random {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *self.0.pick(choices)
    }

    fn role(&mut self) -> Role {
        use Role::{Leader, Owner, Standby, Third};
        self.pick(&[Owner, Owner, Owner, Leader, Leader, Standby, Standby, Third])
    }

    fn action(&mut self) -> Action {
        let role = self.role();
        let condition = match self.0.below(201) {
            0..7 => return Action::KillService,
            7..13 => return Action::KillDaemon(role),
            13..17 => return Action::RestartDaemon(role),
            17..22 => return Action::Reboot(role),
            22..27 => return Action::MoveGroup(role),
            27..31 => return Action::Replace(role),
            31..41 => return Action::TestForecast(role),
            41..47 => Condition::PowerLoss(role),
            47..51 => Condition::HostFrozen(role),
            51..54 => Condition::Stall(Process::Daemon, role),
            54..72 => Condition::Partition(self.partition(role)),
            72..76 => {
                Condition::CarrierLoss(role, self.pick(&[Network::First, Network::First, Network::Second]))
            }
            76..80 => Condition::FullDisk(role),
            80..85 => Condition::Drain(role),
            85..90 => Condition::Maintenance(self.pick(&[Scope::Cluster, Scope::Group])),
            90..94 => Condition::ReadOnlyDisk(role),
            94..102 => {
                let (process, role) = self.process(role);
                Condition::Stall(process, role)
            }
            102..110 => {
                let (process, role) = self.process(role);
                return Action::BriefStall(process, role, Duration::from_millis(self.pick(&STALLS_MS)));
            }
            110..119 => {
                let renames = [Rename::Group, Rename::LeadingGroup, Rename::Resources, Rename::Everything];
                return Action::Rename(self.pick(&renames));
            }
            119..125 => return Action::RollBackRename,
            125..137 => Condition::BrokenService(Role::Standby),
            137..153 => return Action::Publish(role, self.0.one_in(3)),
            153..161 => return Action::RotateKeys,
            161..167 => Condition::SmallMtu(self.pick(&[Role::Third, Role::Standby])),
            167..191 => return Action::Break(self.broken_assumption(role)),
            _ => Condition::Edit(self.edit()),
        };
        Action::Begin(condition)
    }

    /// The faults that matter most for a volume replace the steps that its workload would skip.
    fn volume_action(&mut self) -> Action {
        use Process::{Daemon, GateKeeper, PluginHost};
        match self.action() {
            Action::Publish(role, false) => Action::PressMemory(role),
            Action::Publish(role, true) => Action::Begin(Condition::FullDisk(role)),
            Action::Break(BrokenAssumption::CrashLoop | BrokenAssumption::PublishOverEdit) => {
                Action::Begin(Condition::PowerLoss(self.role()))
            }
            Action::Begin(Condition::BrokenService(_) | Condition::Stall(GateKeeper | PluginHost, _)) => {
                Action::Begin(Condition::Stall(Daemon, self.role()))
            }
            Action::BriefStall(GateKeeper | PluginHost, role, time) => Action::BriefStall(Daemon, role, time),
            action => action,
        }
    }

    fn broken_assumption(&mut self, role: Role) -> BrokenAssumption {
        use BrokenAssumption::{ChangeMacAddress, CrashLoop, LoseIdentityFile, PublishOverEdit};
        self.pick(&[ChangeMacAddress(role), LoseIdentityFile(role), CrashLoop, PublishOverEdit])
    }

    fn edit(&mut self) -> Edit {
        use Edit::{ExtraGroup, ExtraProcess, FailingProcess, MissingDisk};
        self.pick(&[MissingDisk, MissingDisk, FailingProcess, ExtraProcess, ExtraGroup])
    }

    /// A process to stall, and its host.
    fn process(&mut self, role: Role) -> (Process, Role) {
        self.pick(&[
            (Process::Daemon, role),
            (Process::Daemon, Role::Third),
            (Process::Monitor, role),
            (Process::Monitor, Role::Owner),
            (Process::PluginHost, role),
            (Process::GateKeeper, role),
            (Process::Service, role),
            (Process::Service, Role::Owner),
        ])
    }

    fn partition(&mut self, host: Role) -> Partition<Role> {
        Partition {
            host,
            peer: self.pick(&[None, None, Some(Role::Leader), Some(Role::Leader), Some(Role::Standby)]),
            direction: self.pick(&[Direction::Both, Direction::Inbound, Direction::Outbound]),
            protocol: self.pick(&[None, None, Some(Protocol::Tcp), Some(Protocol::Udp)]),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn seed_determines_steps_regardless_of_count() {
        for faults in [Faults::General, Faults::WithDatabase] {
            assert_eq!(generate(1, 40, faults), generate(1, 100, faults)[..40]);
            assert_ne!(generate(1, 40, faults), generate(2, 40, faults));
        }
    }

    fn count_database_faults(steps: &[Step]) -> usize {
        let occurs = |(first, next): &(Action, Option<Action>)| {
            steps.windows(2).any(|it| it[0].action == *first && next.is_none_or(|next| it[1].action == next))
        };
        list_database_faults().into_iter().filter(occurs).count()
    }

    #[test]
    fn usual_run_has_most_database_faults_and_other_workloads_have_none() {
        let count = |seed, steps, faults| count_database_faults(&generate(seed, steps, faults));
        let total = list_database_faults().len();
        let runs_with_most =
            (0..100).filter(|&seed| count(seed, 100, Faults::WithDatabase) > total / 2).count();
        assert!(runs_with_most >= 85, "{runs_with_most}");
        assert_eq!(count(0, 1_000, Faults::WithDatabase), total);
        assert_eq!(count(0, 1_000, Faults::General), 0);
    }

    #[test]
    fn conditions_overlap_up_to_a_limit_and_end_once() {
        for (seed, faults) in (0..50).flat_map(|seed| [(seed, Faults::General), (seed, Faults::WithDatabase)])
        {
            let (mut active, mut most) = (BTreeSet::new(), 0);
            for step in generate(seed, 300, faults) {
                if matches!(step.action, Action::BreakDatabase(_) | Action::Begin(Condition::HungArchive)) {
                    assert!(active.is_empty(), "seed {seed}: {step:?}");
                }
                match step.action {
                    Action::Begin(_) | Action::TestForecast(_) => assert!(active.insert(step.number)),
                    Action::End(number) => assert!(active.remove(&number), "seed {seed}: {step:?}"),
                    _ => {}
                }
                most = most.max(active.len());
            }
            assert_eq!(most, END_PERCENT.len() - 1, "seed {seed}");
        }
    }

    #[test]
    fn every_kind_of_step_occurs() {
        let steps = format!("{:?}", generate(0, 3_000, Faults::General));
        let kinds = "KillService KillDaemon RestartDaemon Reboot MoveGroup Replace TestForecast PowerLoss HostFrozen \
                     Inbound Outbound Both Tcp Udp CarrierLoss FullDisk Drain Maintenance(Cluster) \
                     Maintenance(Group) MissingDisk FailingProcess ExtraProcess ExtraGroup ReadOnlyDisk Rename(Group) \
                     Rename(LeadingGroup) Rename(Resources) Rename(Everything) RollBackRename BrokenService Publish \
                     RotateKeys ChangeMacAddress SmallMtu LoseIdentityFile CrashLoop PublishOverEdit";
        for process in ["Daemon, Owner", "Daemon, Third", "Monitor", "PluginHost", "GateKeeper", "Service"] {
            assert!(steps.contains(&format!("Begin(Stall({process}")), "{process}");
            assert!(steps.contains(&format!("BriefStall({process}")), "{process}");
        }
        for kind in kinds.split(' ') {
            assert!(steps.contains(kind), "{kind}");
        }
    }

    #[test]
    fn role_falls_back_to_another_candidate() {
        let [n1, n2, n3] = MEMBERS;
        let resolve = |role: Role, candidates: &[HostId]| role.resolve(n2, n1, candidates);
        let roles = [Role::Owner, Role::Leader, Role::Standby, Role::Third];
        assert_eq!(roles.map(|role| resolve(role, &MEMBERS)), [n2, n1, n3, n3].map(Some));
        assert_eq!(resolve(Role::Standby, &[n1, n2]), Some(n1));
        assert_eq!(resolve(Role::Owner, &[n3]), Some(n3));
        assert_eq!(resolve(Role::Owner, &[]), None);
    }
}
