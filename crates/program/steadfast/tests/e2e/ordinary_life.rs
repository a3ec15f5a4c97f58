//! Routine operations in random order: groups and resources are added and removed, configuration errors are made and
//! fixed, outages affect all nodes, daemons restart, and administrators run commands.
//!
//! One invariant is checked. Soon after the last fault is removed, everything in the cluster configuration runs without
//! manual intervention, and no unaffected group was interrupted. Each program logs its starts for that purpose.

use crate::e2e::cluster::{Cluster, NAME, Node, eventually};
use crate::e2e::failover::ADDRESS;
use api::Status;
use lab::Network;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::{Duration, Instant};
use test_support::Rng;

/// Everything must run within this time after the last visible fault is removed.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a configuration error or an outage lasts.
const FAULT_DURATION: Duration = Duration::from_secs(2);

/// The time between two status requests.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A routine operation or fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    NewGroup,
    RemovedGroup,
    RenamedGroup,
    NewMember,
    /// A resource that fails to start is added to a running group, and removed again.
    WrongMember,
    /// The program of a running resource is misspelt, and corrected.
    Typo,
    /// The groups' network loses its carrier on all nodes.
    Outage,
    RestartedDaemon,
    KilledService,
    Move,
    OfflineAndOnline,
    Drain,
}

const OPERATIONS: [Operation; 12] = [
    Operation::NewGroup,
    Operation::RemovedGroup,
    Operation::RenamedGroup,
    Operation::NewMember,
    Operation::WrongMember,
    Operation::Typo,
    Operation::Outage,
    Operation::RestartedDaemon,
    Operation::KilledService,
    Operation::Move,
    Operation::OfflineAndOnline,
    Operation::Drain,
];

/// The group that has a virtual IP.
const ADDRESS_GROUP: &str = "web";

/// The file on each host in which a resource logs its starts.
fn start_log(member: &str) -> String {
    format!("/tmp/starts-of-{member}")
}

struct Scenario<'c> {
    cluster: &'c Cluster,
    rng: Rng,
    /// The resources of each group, as configured.
    groups: BTreeMap<String, Vec<String>>,
    /// The number of names generated so far.
    names: usize,
}

type Groups = BTreeSet<String>;

impl<'c> Scenario<'c> {
    /// Applies a configuration with two groups.
    fn begin(cluster: &'c Cluster, seed: u64) -> Self {
        let groups = [ADDRESS_GROUP, "batch"].map(|group| (group.to_owned(), vec![format!("{group}-app")]));
        let scenario = Self { cluster, rng: Rng(seed), groups: groups.into(), names: 0 };
        scenario.apply(&scenario.file());
        scenario
    }

    fn node(&self) -> Node<'c> {
        self.cluster.node(1)
    }

    fn next_name(&mut self) -> String {
        self.names += 1;
        format!("x{}", self.names)
    }

    fn file(&self) -> String {
        let mut text = format!("[cluster]\nname = \"{NAME}\"\n");
        for (group, members) in &self.groups {
            text += &format!("[[group]]\nname = \"{group}\"\n");
            if group == ADDRESS_GROUP {
                text += &format!(
                    "[[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\naddress = \"{ADDRESS}/24\"\n"
                );
            }
            for member in members {
                // Log one line for each start: the time and the PID.
                let script = format!("echo $(date +%s%N) $$ >> {}; exec sleep 100000", start_log(member));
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

    /// The number of starts of each resource.
    fn starts(&self) -> BTreeMap<String, usize> {
        let members = self.groups.values().flatten();
        members.map(|member| (member.clone(), self.processes(member).len())).collect()
    }

    /// The PIDs of a resource on all nodes, in the order of their start.
    fn processes(&self, member: &str) -> Vec<String> {
        let path = start_log(member);
        let of_node = |node: Node<'_>| node.within(|| fs::read_to_string(&path).unwrap_or_default());
        let all: String = self.cluster.nodes().map(of_node).collect();
        let starts: BTreeMap<&str, &str> = all.lines().filter_map(|line| line.split_once(' ')).collect();
        starts.into_values().map(str::to_owned).collect()
    }

    /// Calls `perform`, which returns the groups that it is allowed to interrupt, and checks the invariant.
    fn check_invariant(
        &mut self,
        timeout: Duration,
        perform: impl FnOnce(&mut Self) -> Groups,
    ) -> Result<(), String> {
        let before = self.starts();
        let touched = perform(self);
        self.wait_until_converged(timeout)?;
        let after = self.starts();
        for (group, members) in self.groups.iter().filter(|(group, _)| !touched.contains(*group)) {
            for member in members.iter().filter(|member| before.contains_key(*member)) {
                if before[member] != after[member] {
                    return Err(format!("{group}/{member} was interrupted, although it is not affected"));
                }
            }
        }
        Ok(())
    }

    fn owners(&self) -> BTreeMap<String, String> {
        let groups = self.node().status().groups.into_iter();
        groups.filter_map(|group| Some((group.name, group.owner?))).collect()
    }

    /// Performs `operation`. Returns the groups that it is allowed to interrupt.
    fn perform(&mut self, operation: Operation) -> Groups {
        let owners = self.owners();
        let group = self.rng.pick(&Vec::from_iter(self.groups.keys().cloned())).clone();
        let node = self.cluster.node(u8::try_from(self.rng.index(3) + 1).unwrap());
        let of_node =
            || owners.iter().filter(|(_, owner)| *owner == node.name()).map(|(group, _)| group.clone());
        match operation {
            Operation::NewGroup
            | Operation::RemovedGroup
            | Operation::RenamedGroup
            | Operation::NewMember => self.edit(operation, &group),
            Operation::WrongMember | Operation::Typo => self.misconfigure(operation, &group),
            Operation::Outage => {
                let lab = self.cluster.lab();
                lab.hosts().iter().for_each(|host| lab.link_down(host, Network::First).unwrap());
                std::thread::sleep(FAULT_DURATION);
                lab.hosts().iter().for_each(|host| lab.link_up(host, Network::First).unwrap());
                [ADDRESS_GROUP.to_owned()].into()
            }
            Operation::RestartedDaemon => {
                node.stop();
                node.start();
                of_node().collect()
            }
            Operation::KilledService => {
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
            Operation::Move => {
                self.node().run(&format!("group move {group}")).ok();
                [group].into()
            }
            Operation::OfflineAndOnline => {
                self.node().run(&format!("group offline {group}")).ok();
                self.node().run(&format!("group online {group}")).ok();
                [group].into()
            }
            Operation::Drain => {
                self.node().run(&format!("node drain {}", node.name())).ok();
                self.node().run(&format!("node resume {}", node.name())).ok();
                of_node().collect()
            }
        }
    }

    /// Changes the cluster configuration.
    fn edit(&mut self, operation: Operation, group: &str) -> Groups {
        let (name, member) = (self.next_name(), self.next_name());
        let mut touched = Groups::new();
        match operation {
            Operation::NewMember => self.groups.get_mut(group).unwrap().push(member),
            Operation::NewGroup => drop(self.groups.insert(name, vec![member])),
            // Keep this group: at least one must remain, and outages need its address.
            _ if group == ADDRESS_GROUP => {}
            Operation::RenamedGroup => {
                let members = self.groups.remove(group).unwrap();
                touched = [group.to_owned(), name.clone()].into();
                self.groups.insert(name, members);
            }
            _ => drop(self.groups.remove(group)),
        }
        self.apply(&self.file());
        touched
    }

    /// Applies a faulty configuration for a while, then corrects it.
    fn misconfigure(&mut self, operation: Operation, group: &str) -> Groups {
        let right = self.file();
        let first = self.groups[group][0].clone();
        let section = format!("[[group.resource]]\nname = \"{first}\"\ntype = \"process\"\n");
        let wrong = match operation {
            Operation::Typo => right.replace(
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
        self.node().run_with("apply --file - --skip-validation", &wrong).ok();
        std::thread::sleep(FAULT_DURATION);
        self.apply(&right);
        if operation == Operation::Typo { [group.to_owned()].into() } else { Groups::new() }
    }

    /// Waits until exactly the configured groups are online.
    fn wait_until_converged(&self, timeout: Duration) -> Result<(), String> {
        let started = Instant::now();
        loop {
            let status = self.cluster.node(2).try_status();
            let missing = status.map_or_else(
                || Some("n2 does not respond".to_owned()),
                |status| self.find_deviation(&status),
            );
            let Some(missing) = missing else { return Ok(()) };
            if started.elapsed() > timeout {
                return Err(format!("{missing}, {timeout:?} after the last fault was removed"));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn find_deviation(&self, status: &Status) -> Option<String> {
        let shown: BTreeSet<&String> = status.groups.iter().map(|group| &group.name).collect();
        let wanted: BTreeSet<&String> = self.groups.keys().collect();
        let down = status.groups.iter().find(|group| {
            group.state.as_str() != "online"
                || group.resources.iter().any(|resource| resource.state.as_str() != "online")
        });
        match down {
            _ if shown != wanted => Some(format!("the groups are {shown:?}, not {wanted:?}")),
            Some(group) => Some(format!("{} is {}: {}", group.name, group.state, group.reason)),
            None => self.find_unlogged_start(status),
        }
    }

    /// Finds an online resource that has not logged its latest start yet.
    fn find_unlogged_start(&self, status: &Status) -> Option<String> {
        let runs = |owner: &str, process: &str| {
            let node = self.cluster.nodes().find(|node| node.name() == owner)?;
            let output = node.host().command("kill").args(["-0", process]).output();
            output.is_ok_and(|output| output.status.success()).then_some(())
        };
        status.groups.iter().find_map(|group| {
            let mut members = self.groups[&group.name].iter();
            let noted = |member: &&String| {
                let process = self.processes(member).pop();
                process.zip(group.owner.as_ref()).and_then(|(process, owner)| runs(owner, &process)).is_some()
            };
            members.find(|member| !noted(member)).map(|member| format!("{member} has not started"))
        })
    }
}

/// Performs each operation once, in an order determined by `seed`.
fn run_scenario(cluster: &Cluster, seed: u64) -> Result<(), String> {
    let mut scenario = Scenario::begin(cluster, seed);
    scenario.wait_until_converged(RECOVERY_TIMEOUT)?;
    let mut left = OPERATIONS.to_vec();
    while !left.is_empty() {
        let operation = left.swap_remove(scenario.rng.index(left.len()));
        scenario
            .check_invariant(RECOVERY_TIMEOUT, |scenario| scenario.perform(operation))
            .map_err(|what| format!("seed {seed}, after {operation:?}: {what}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "cargo xtask test"]
fn routine_operations_converge_and_interrupt_no_unaffected_group() {
    let cluster = formed!(3);
    // Long runs vary the seed with `STEADFAST_LIFE_SEED`.
    let seed = std::env::var("STEADFAST_LIFE_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    assert_eq!(run_scenario(&cluster, seed), Ok(()));
}

/// Injects a fault that is allowed to interrupt no group, and returns the violation that the invariant reports.
fn violation_after(cluster: &Cluster, timeout: Duration, inject: impl FnOnce(&mut Scenario<'_>)) -> String {
    let mut scenario = Scenario::begin(cluster, 1);
    scenario.wait_until_converged(RECOVERY_TIMEOUT).unwrap();
    let result = scenario.check_invariant(timeout, |scenario| {
        inject(scenario);
        Groups::new()
    });
    result.expect_err("the fault violates the invariant")
}

#[test]
#[ignore = "cargo xtask test --full"]
fn invariant_detects_a_group_that_stays_down() {
    let cluster = formed!(3);
    let violation = violation_after(&cluster, FAULT_DURATION, |scenario| {
        scenario.node().ok("group offline batch");
        cluster.node(2).until("batch is offline", |status| {
            status.groups.iter().any(|group| group.name == "batch" && group.state.as_str() == "offline")
        });
    });
    assert!(violation.starts_with("batch is offline"), "{violation}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn invariant_detects_the_interruption_of_an_unaffected_group() {
    let cluster = formed!(3);
    let violation = violation_after(&cluster, RECOVERY_TIMEOUT, |scenario| {
        scenario.node().ok("resource restart batch/batch-app");
        eventually("the resource has started again", || scenario.processes("batch-app").len() > 1);
    });
    assert_eq!(violation, "batch/batch-app was interrupted, although it is not affected");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn invariant_detects_a_removed_group_that_keeps_running() {
    let cluster = formed!(3);
    // The cluster never receives this edit.
    let violation =
        violation_after(&cluster, FAULT_DURATION, |scenario| drop(scenario.groups.remove("batch")));
    assert!(violation.starts_with(r#"the groups are {"batch", "web"}, not {"web"}"#), "{violation}");
}
