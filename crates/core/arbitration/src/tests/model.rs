//! A bounded model check: every choice of faults, on every node and at every tick of a window that is longer than a
//! takeover, from a cold start and from a running group.
//!
//! * Safety: two gates are never open at once. A fault of the link is covered if it is the only fault of a running group.
//! * Liveness: when the faults have ended, the group gets one owner and keeps it.

use super::link::{LEASE_TICKS, Link};
use crate::{Intent, Priority, Stance};

const WINDOW_TICKS: u32 = LEASE_TICKS + 4;

/// The longest fault, followed by three takeover waits.
const RECOVERY_TICKS: u32 = 15 + 3 * (LEASE_TICKS + 2);

#[derive(Debug, Clone, Copy)]
enum Fault {
    Freeze(u32),
    FreezeAfterStep(u32),
    Restart,
    Reboot,
    /// The node gives the group up, or wants it again.
    ChangeIntent,
    Delay,
    /// The node's advertisements are lost, and its probes and answers are not.
    Mute(u32),
    /// The node is cut off from the others and from the gateway.
    Isolate(u32),
}

const FAULTS: [Fault; 13] = {
    use Fault::{ChangeIntent, Delay, Freeze, FreezeAfterStep, Isolate, Mute, Reboot, Restart};
    [
        Freeze(3),
        Freeze(7),
        Freeze(13),
        FreezeAfterStep(3),
        FreezeAfterStep(7),
        FreezeAfterStep(13),
        Restart,
        Reboot,
        ChangeIntent,
        Delay,
        Mute(15),
        Isolate(8),
        Isolate(15),
    ]
};

type Schedule = Vec<(u32, usize, Fault)>;

fn inject(link: &mut Link, index: usize, fault: Fault) {
    let (tick, node) = (link.tick, &mut link.nodes[index]);
    match fault {
        Fault::Freeze(ticks) => node.frozen_until = tick + ticks,
        Fault::FreezeAfterStep(ticks) => link.freeze_after_step(index, tick + ticks),
        Fault::Restart => link.restart_daemon(index),
        Fault::Reboot => {
            link.cut_power(index);
            link.restart_daemon(index);
        }
        Fault::ChangeIntent if node.intent == Intent::Abstain => node.intent = Intent::Acquire(Priority(9)),
        Fault::ChangeIntent => node.intent = Intent::Abstain,
        Fault::Delay => node.delayed_until = tick + 15,
        Fault::Mute(ticks) => node.muted_until = tick + ticks,
        Fault::Isolate(ticks) => node.isolated_until = tick + ticks,
    }
}

struct Search {
    faults_max: usize,
    window_end: u32,
    began_with_owner: bool,
}

impl Search {
    fn run_safely(&self, link: &mut Link, ticks: u32, schedule: &Schedule) -> Result<(), String> {
        let has_link_fault =
            schedule.iter().any(|(.., fault)| matches!(fault, Fault::Mute(_) | Fault::Isolate(_)));
        let is_covered = !has_link_fault || (self.began_with_owner && schedule.len() == 1);
        match link.run(ticks).iter().any(|owners| owners.len() > 1) && is_covered {
            true => Err(format!("two owners after {schedule:?}")),
            false => Ok(()),
        }
    }

    /// Returns the number of schedules that begin with this one.
    fn explore(&self, mut link: Link, schedule: &Schedule) -> Result<usize, String> {
        let mut count = 1;
        while link.tick < self.window_end && schedule.len() < self.faults_max {
            for (node, fault) in (0..link.nodes.len()).flat_map(|node| FAULTS.map(|fault| (node, fault))) {
                let mut next = link.clone();
                inject(&mut next, node, fault);
                count += self.explore(next, &[&schedule[..], &[(link.tick, node, fault)]].concat())?;
            }
            self.run_safely(&mut link, 1, schedule)?;
        }
        self.run_safely(&mut link, RECOVERY_TICKS, schedule)?;
        let is_wanted = link.nodes.iter().any(|node| node.intent != Intent::Abstain);
        match &link.run(LEASE_TICKS)[..] {
            [owners] if owners.len() == usize::from(is_wanted) => Ok(count),
            owners => Err(format!("the owners are {owners:?} after {schedule:?}")),
        }
    }
}

fn check_model(link: Link, faults_max: usize) -> Result<usize, String> {
    let search = Search {
        faults_max,
        window_end: link.tick + WINDOW_TICKS,
        began_with_owner: !link.owners().is_empty(),
    };
    search.explore(link, &Vec::new())
}

#[test]
fn any_one_fault_leaves_one_owner() {
    for link in [Link::new(2), Link::settled(2), Link::new(3), Link::settled(3)] {
        let schedules = 1 + link.nodes.len() * FAULTS.len() * WINDOW_TICKS as usize;
        assert_eq!(check_model(link, 1), Ok(schedules));
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn any_two_faults_of_a_running_pair_leave_one_owner() {
    assert_eq!(check_model(Link::settled(2), 2), Ok(53_041));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn any_two_faults_of_a_cold_start_or_of_three_nodes_leave_one_owner() {
    assert_eq!(check_model(Link::new(2), 2), Ok(53_041));
    for link in [Link::new(3), Link::settled(3)] {
        assert_eq!(check_model(link, 2), Ok(119_107));
    }
}

#[test]
fn short_wait_missing_probes_and_hidden_candidacy_are_detected() {
    let short_wait = Link { distort: |it| it.takeover_wait /= 2, ..Link::settled(2) };
    let no_probes = Link { delivers_probes: false, ..Link::settled(2) };
    let mut hidden = Link::new(2);
    hidden.distort = |it| {
        let candidacies = it.groups.values_mut().filter(|stance| matches!(stance, Stance::Candidate(_)));
        candidacies.for_each(|stance| *stance = Stance::Candidate(Priority(-1)));
    };
    for link in [short_wait, no_probes, hidden] {
        assert!(check_model(link, 1).unwrap_err().starts_with("two owners"));
    }
}
