//! Tests in which all machines stall at the same time, with the timers of the default profile.

use super::{engine, has_other_leader, run_situation_with, wait_until};
use crate::client::write;
use crate::nemesis::leader;
use crate::runtime::stall_all_machines;
use crate::simulation::{SimEngine, Simulation, now, sleep};
use model::NodeId;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use store::engine::EngineSettings;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// The timers of the default profile.
pub(super) fn default_profile() -> EngineSettings {
    EngineSettings {
        snapshot_every: 25,
        retained_log_entries: 8,
        ..EngineSettings::with_timers(ms(100), ms(200), ms(300))
    }
}

/// The time before a stall. Long enough for all pending timers to fire, and for the nodes to have run without delays.
const STALL_LEAD_TIME: Duration = Duration::from_secs(3);

/// Stalls all machines once, and returns when they resume.
async fn stall_once(span: Duration) {
    let from = Duration::from_nanos(now()) + STALL_LEAD_TIME;
    stall_all_machines(from, from + span);
    while Duration::from_nanos(now()) < from + span {
        sleep(ms(10)).await;
    }
}

/// Returns the term and the leader according to each node.
pub(super) fn terms_and_leaders(simulation: &Simulation) -> Vec<(u64, Option<NodeId>)> {
    let status = |(_, process): (NodeId, crate::simulation::Process)| process.engine.raft_status();
    simulation.processes().into_iter().map(status).map(|status| (status.term, status.leader)).collect()
}

fn has_quorum(engine: &SimEngine) -> bool {
    engine.raft_status().has_quorum_within(default_profile().election_max)
}

#[test]
#[ignore = "cargo xtask test"]
fn simultaneous_stall_causes_no_election() {
    for span in [150, 250, 350, 450, 600, 750, 900, 1_000, 1_150, 1_300, 2_500] {
        run_situation_with(default_profile(), 20, |simulation| async move {
            let before = terms_and_leaders(&simulation);
            stall_once(ms(span)).await;
            let leads = leader(&simulation).unwrap();
            wait_until("a quorum again", || has_quorum(&leads)).await;
            for _ in 0..200 {
                sleep(ms(10)).await;
                assert_eq!(terms_and_leaders(&simulation), before, "after {span} ms");
            }
            assert!(write(&simulation, 5).await);
        });
    }
}

#[test]
fn leader_that_does_not_resume_after_stall_is_replaced() {
    run_situation_with(default_profile(), 20, |simulation| async move {
        let node = leader(&simulation).unwrap().raft_status().node;
        let from = Duration::from_nanos(now()) + STALL_LEAD_TIME;
        stall_all_machines(from, from + ms(900));
        sleep(STALL_LEAD_TIME - ms(1)).await;
        simulation.process(node).unwrap().power.cut();
        simulation.reap_processes();
        sleep(ms(10)).await;
        let resumed_at = now();
        wait_until("a new leader", || has_other_leader(&simulation, node)).await;
        // Elections are suppressed for two heartbeats. One then starts within the maximum election timeout.
        let limit = default_profile().election_max * 2 + default_profile().heartbeat * 2;
        assert!(Duration::from_nanos(now() - resumed_at) < limit, "{} ns", now() - resumed_at);
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn earlier_stall_does_not_delay_replacement_of_lost_leader() {
    let split = AtomicU64::new(0);
    run_situation_with(default_profile(), 50, |simulation| {
        let split = &split;
        async move {
            let old = leader(&simulation).unwrap().raft_status();
            // The nodes stall once, and then run long enough to count as recovered.
            stall_once(ms(900)).await;
            sleep(STALL_LEAD_TIME).await;
            simulation.process(old.node).unwrap().power.cut();
            simulation.reap_processes();
            let lost = now();
            wait_until("a new leader", || has_other_leader(&simulation, old.node)).await;
            // Two simultaneous candidates split the vote, which requires another election.
            let term = terms_and_leaders(&simulation).into_iter().map(|(term, _)| term).max().unwrap();
            let elections = u32::try_from(term - old.term).unwrap();
            split.fetch_add(u64::from(elections - 1), Ordering::Relaxed);
            // One timeout since the last contact with the leader, one per election, and slack for messages and polling.
            let limit = default_profile().election_max * (1 + elections) + ms(50);
            assert!(Duration::from_nanos(now() - lost) < limit, "{} ns", now() - lost);
        }
    });
    // About 1 % of elections end in a split vote.
    assert!(split.into_inner() <= 2);
}

#[test]
fn repeated_stalls_do_not_prevent_election() {
    run_situation_with(default_profile(), 20, |simulation| async move {
        let node = leader(&simulation).unwrap().raft_status().node;
        let from = Duration::from_nanos(now()) + STALL_LEAD_TIME;
        for stall in 0..20 {
            stall_all_machines(from + ms(800) * stall, from + ms(800) * stall + ms(300));
        }
        sleep(STALL_LEAD_TIME).await;
        simulation.process(node).unwrap().power.cut();
        simulation.reap_processes();
        wait_until("a new leader", || has_other_leader(&simulation, node)).await;
    });
}

#[test]
fn leadership_transfer_works_immediately_after_stall() {
    run_situation_with(default_profile(), 10, |simulation| async move {
        stall_once(ms(900)).await;
        let (old, resumed_at) = (leader(&simulation).unwrap(), now());
        wait_until("a quorum again", || has_quorum(&old)).await;
        let (node, voters) = (old.raft_status().node, old.raft_status().voters);
        let to = *voters.iter().find(|voter| **voter != node).unwrap();
        old.transfer_leadership(to).await.unwrap();
        wait_until("the target leads", || engine(&simulation, to).leading_term().is_some()).await;
        assert!(
            Duration::from_nanos(now() - resumed_at) < default_profile().heartbeat * 2,
            "the transfer was delayed"
        );
    });
}
