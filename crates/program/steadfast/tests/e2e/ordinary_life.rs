//! Ordinary life, drawn by chance: groups and members that come and go, mistakes and their corrections, outages that hit
//! all nodes, restarts, commands of administrators.
//!
//! One rule judges it. Soon after the last cause is gone, everything that the file has runs, and nobody has to do anything
//! for that. And nothing was interrupted that nobody touched: each program notes its starts.

use crate::e2e::cluster::{Cluster, NAME, Node};
use crate::e2e::failover::ADDRESS;
use crate::e2e::mixed_versions::Released;
use api::Status;
use lab::Network;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

/// Everything runs so long after the last visible cause is gone.
const WITHIN: Duration = Duration::from_secs(30);

/// What a mistake or an outage gets to do its harm.
const HARM: Duration = Duration::from_secs(2);

/// Between two looks.
const LOOK: Duration = Duration::from_millis(50);

/// Something that happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Deed {
    NewGroup,
    RemovedGroup,
    RenamedGroup,
    NewMember,
    /// A new member of a running group does not start, and is taken out again.
    WrongMember,
    /// The program of a running member is misspelt, and put right.
    Typo,
    /// The carrier of the groups' network is gone on all nodes.
    Outage,
    RestartedDaemon,
    KilledService,
    Move,
    OfflineAndOnline,
    Drain,
}

const DEEDS: [Deed; 12] = [
    Deed::NewGroup,
    Deed::RemovedGroup,
    Deed::RenamedGroup,
    Deed::NewMember,
    Deed::WrongMember,
    Deed::Typo,
    Deed::Outage,
    Deed::RestartedDaemon,
    Deed::KilledService,
    Deed::Move,
    Deed::OfflineAndOnline,
    Deed::Drain,
];

/// A fixed sequence for each seed.
struct Chance(u64);

impl Chance {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from((self.0 >> 33) % u64::try_from(end).unwrap()).unwrap()
    }

    fn one_of<T: Clone>(&mut self, all: impl IntoIterator<Item = T>) -> T {
        let all: Vec<T> = all.into_iter().collect();
        all[self.below(all.len())].clone()
    }
}

/// The group with an address.
const WITH_ADDRESS: &str = "web";

/// The file in which a member notes its starts, on each host.
fn notes(member: &str) -> String {
    format!("/tmp/starts-of-{member}")
}

struct Life<'c> {
    cluster: &'c Cluster,
    chance: Chance,
    /// The members of each group, as the file has them.
    groups: BTreeMap<String, Vec<String>>,
    /// Names that were given.
    names: usize,
}

type Groups = BTreeSet<String>;

impl<'c> Life<'c> {
    /// A cluster in which two groups run.
    fn begin(cluster: &'c Cluster, seed: u64) -> Self {
        let groups = [WITH_ADDRESS, "batch"].map(|group| (group.to_owned(), vec![format!("{group}-app")]));
        let life = Self { cluster, chance: Chance(seed), groups: groups.into(), names: 0 };
        life.apply(&life.file());
        life
    }

    fn node(&self) -> Node<'c> {
        self.cluster.node(1)
    }

    fn name(&mut self) -> String {
        self.names += 1;
        format!("x{}", self.names)
    }

    fn file(&self) -> String {
        let mut text = format!("[cluster]\nname = \"{NAME}\"\n");
        for (group, members) in &self.groups {
            text += &format!("[[group]]\nname = \"{group}\"\n");
            if group == WITH_ADDRESS {
                text += &format!(
                    "[[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\naddress = \"{ADDRESS}/24\"\n"
                );
            }
            for member in members {
                // A line for each start: when, and the number of the process.
                let script = format!("echo $(date +%s%N) $$ >> {}; exec sleep 100000", notes(member));
                text += &format!(
                    "[[group.resource]]\nname = \"{member}\"\ntype = \"process\"\ncommand = [\"/bin/sh\", \"-c\", \"{script}\"]\n"
                );
            }
        }
        text
    }

    fn apply(&self, text: &str) {
        self.node().apply(text).ok();
    }

    /// How often each member was started.
    fn starts(&self) -> BTreeMap<String, usize> {
        let members = self.groups.values().flatten();
        members.map(|member| (member.clone(), self.processes(member).len())).collect()
    }

    /// The processes of a member in the order of their starts, wherever that was.
    fn processes(&self, member: &str) -> Vec<String> {
        let path = notes(member);
        let of_node = |node: Node<'_>| node.within(|| fs::read_to_string(&path).unwrap_or_default());
        let all: String = self.cluster.nodes().map(of_node).collect();
        let starts: BTreeMap<&str, &str> = all.lines().filter_map(|line| line.split_once(' ')).collect();
        starts.into_values().map(str::to_owned).collect()
    }

    /// Does something, and says what is wrong afterwards, if anything is.
    fn happens(&mut self, deed: Deed, within: Duration) -> Result<(), String> {
        let before = self.starts();
        let owners = self.owners();
        let touched = self.carry_out(deed, &owners);
        self.all_runs(within).map_err(|what| format!("after {deed:?}: {what}"))?;
        let after = self.starts();
        for (group, members) in self.groups.iter().filter(|(group, _)| !touched.contains(*group)) {
            for member in members.iter().filter(|member| before.contains_key(*member)) {
                if before[member] != after[member] {
                    return Err(format!("{deed:?} interrupted {group}/{member}, which nobody touched"));
                }
            }
        }
        Ok(())
    }

    fn owners(&self) -> BTreeMap<String, String> {
        let groups = self.node().status().groups.into_iter();
        groups.filter_map(|group| Some((group.name, group.owner?))).collect()
    }

    /// Returns the groups that it may interrupt.
    fn carry_out(&mut self, deed: Deed, owners: &BTreeMap<String, String>) -> Groups {
        let group = self.chance.one_of(self.groups.keys().cloned().collect::<Vec<_>>());
        let node = self.cluster.node(u8::try_from(self.chance.below(3) + 1).unwrap());
        let of_node =
            || owners.iter().filter(|(_, owner)| *owner == node.name()).map(|(group, _)| group.clone());
        match deed {
            Deed::NewGroup | Deed::RemovedGroup | Deed::RenamedGroup | Deed::NewMember => {
                self.edit(deed, &group)
            }
            Deed::WrongMember | Deed::Typo => self.mistake(deed, &group),
            Deed::Outage => {
                let lab = self.cluster.lab();
                lab.hosts().iter().for_each(|host| lab.link_down(host, Network::First).unwrap());
                std::thread::sleep(HARM);
                lab.hosts().iter().for_each(|host| lab.link_up(host, Network::First).unwrap());
                [WITH_ADDRESS.to_owned()].into()
            }
            Deed::RestartedDaemon => {
                node.stop();
                node.start();
                of_node().collect()
            }
            Deed::KilledService => {
                let member = self.groups[&group][0].clone();
                let process = self.processes(&member).pop().unwrap();
                let owner = self
                    .cluster
                    .nodes()
                    .find(|node| owners.get(&group).is_some_and(|name| name == node.name()));
                let killed = owner.unwrap().host().command("kill").args([&process]).status().unwrap();
                assert!(killed.success(), "process {process} of {member}");
                [group].into()
            }
            Deed::Move => {
                self.node().run(&format!("group move {group}")).ok();
                [group].into()
            }
            Deed::OfflineAndOnline => {
                self.node().run(&format!("group offline {group}")).ok();
                self.node().run(&format!("group online {group}")).ok();
                [group].into()
            }
            Deed::Drain => {
                self.node().run(&format!("node drain {}", node.name())).ok();
                self.node().run(&format!("node resume {}", node.name())).ok();
                of_node().collect()
            }
        }
    }

    /// The file is changed.
    fn edit(&mut self, deed: Deed, group: &str) -> Groups {
        let (name, member) = (self.name(), self.name());
        let mut touched = Groups::new();
        match deed {
            Deed::NewMember => self.groups.get_mut(group).unwrap().push(member),
            Deed::NewGroup => drop(self.groups.insert(name, vec![member])),
            // One is left, and the address is needed for outages.
            _ if group == WITH_ADDRESS => {}
            Deed::RenamedGroup => {
                let members = self.groups.remove(group).unwrap();
                touched = [group.to_owned(), name.clone()].into();
                self.groups.insert(name, members);
            }
            _ => drop(self.groups.remove(group)),
        }
        self.apply(&self.file());
        touched
    }

    /// The file is wrong for a while.
    fn mistake(&mut self, deed: Deed, group: &str) -> Groups {
        let right = self.file();
        let first = self.groups[group][0].clone();
        let section = format!("[[group.resource]]\nname = \"{first}\"\ntype = \"process\"\n");
        let wrong = match deed {
            Deed::Typo => right.replace(
                &format!("{section}command = [\"/bin/sh\""),
                &format!("{section}command = [\"/bin/hs\""),
            ),
            _ => {
                let member =
                    "[[group.resource]]\nname = \"wrong\"\ntype = \"process\"\ncommand = [\"/bin/false\"]\n";
                right.replace(&section, &format!("{member}{section}"))
            }
        };
        assert_ne!(wrong, right);
        self.apply(&wrong);
        std::thread::sleep(HARM);
        self.apply(&right);
        if deed == Deed::Typo { [group.to_owned()].into() } else { Groups::new() }
    }

    /// Waits until everything that the file has runs, and nothing else.
    fn all_runs(&self, within: Duration) -> Result<(), String> {
        let begun = Instant::now();
        loop {
            let status = self.cluster.node(2).try_status();
            let missing =
                status.map_or_else(|| Some("n2 does not answer".to_owned()), |status| self.missing(&status));
            let Some(missing) = missing else { return Ok(()) };
            if begun.elapsed() > within {
                return Err(format!("{missing}, {within:?} after the last cause was gone"));
            }
            std::thread::sleep(LOOK);
        }
    }

    fn missing(&self, status: &Status) -> Option<String> {
        let shown: BTreeSet<&String> = status.groups.iter().map(|group| &group.name).collect();
        let wanted: BTreeSet<&String> = self.groups.keys().collect();
        let down = status.groups.iter().find(|group| {
            group.state != "online" || group.resources.iter().any(|resource| resource.state != "online")
        });
        match down {
            _ if shown != wanted => Some(format!("the groups are {shown:?}, not {wanted:?}")),
            Some(group) => Some(format!("{} is {}: {}", group.name, group.state, group.reason)),
            None => self.unnoted(status),
        }
    }

    /// A member that is online, and whose latest start is not noted yet.
    fn unnoted(&self, status: &Status) -> Option<String> {
        let runs = |owner: &str, process: &str| {
            let node = self.cluster.nodes().find(|node| node.name() == owner)?;
            let asked = node.host().command("kill").args(["-0", process]).output();
            asked.is_ok_and(|asked| asked.status.success()).then_some(())
        };
        status.groups.iter().find_map(|group| {
            let mut members = self.groups[&group.name].iter();
            let noted = |member: &&String| {
                let process = self.processes(member).pop();
                process.zip(group.owner.as_ref()).and_then(|(process, owner)| runs(owner, &process)).is_some()
            };
            members.find(|member| !noted(member)).map(|member| format!("{member} has not begun"))
        })
    }
}

/// Lives through all deeds once, in an order that the seed decides.
fn live(cluster: &Cluster, seed: u64) -> Result<(), String> {
    let mut life = Life::begin(cluster, seed);
    life.all_runs(WITHIN)?;
    let mut left = DEEDS.to_vec();
    while !left.is_empty() {
        let deed = left.swap_remove(life.chance.below(left.len()));
        life.happens(deed, WITHIN).map_err(|what| format!("seed {seed}: {what}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "cargo xtask test"]
fn everything_runs_again_by_itself_and_nothing_is_interrupted_that_nobody_touched() {
    let cluster = formed!(3);
    // Another one in each long run: STEADFAST_LIFE_SEED.
    let seed = std::env::var("STEADFAST_LIFE_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    assert_eq!(live(&cluster, seed), Ok(()));
}

/// Ordinary life with the first release, which had three faults that today's does not have: the rule tells of each.
fn released_program_fails_after(test: &str, cluster: &Cluster, deed: Deed) {
    let Some(released) = Released::find_first(test) else { return };
    let program: &Path = &released.program;
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        node.start_program(program);
    }
    n1.ok(&format!("init --name {NAME}"));
    n2.join(n1);
    n3.join(n1);
    cluster.settled(&[n1, n2, n3]);
    let mut life = Life::begin(cluster, 1);
    life.all_runs(WITHIN).unwrap();
    // It would be down for hours. An outage does that harm in most cases, and not in all: it depends on who notices first.
    let does_harm = (0..5).any(|_| life.happens(deed, WITHIN / 3).is_err());
    assert!(does_harm, "{deed:?} did no harm");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn the_rule_tells_of_an_outage_after_which_the_released_program_gives_up() {
    let cluster = hosts!(3);
    released_program_fails_after(test_name!(), &cluster, Deed::Outage);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn the_rule_tells_of_a_new_member_that_stops_a_group_of_the_released_program() {
    let cluster = hosts!(3);
    released_program_fails_after(test_name!(), &cluster, Deed::WrongMember);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn the_rule_tells_of_a_typing_mistake_that_the_released_program_does_not_recover_from() {
    let cluster = hosts!(3);
    released_program_fails_after(test_name!(), &cluster, Deed::Typo);
}
