//! Tests in which all machines stall at the same time, with the timers of the default profile.

use super::{another_leads, engine, play_with, until};
use crate::client::write;
use crate::nemesis::leader;
use crate::runtime::stand_still;
use crate::simulation::{SimEngine, Simulation, now, sleep};
use model::NodeId;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use store::engine::EngineSettings;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// The timers of the default profile.
fn default() -> EngineSettings {
    EngineSettings {
        snapshot_every: 25,
        log_kept: 8,
        ..EngineSettings::with_timers(ms(100), ms(200), ms(300))
    }
}

/// The time before a stall. Long enough for all pending timers to fire, and for the nodes to have run without delays.
const BEFORE: Duration = Duration::from_secs(3);

/// Stalls all machines once, and returns when they resume.
async fn freeze(span: Duration) {
    let from = Duration::from_nanos(now()) + BEFORE;
    stand_still(from, from + span);
    while Duration::from_nanos(now()) < from + span {
        sleep(ms(10)).await;
    }
}

/// Returns the term and the leader according to each node.
fn beliefs(simulation: &Simulation) -> Vec<(u64, Option<NodeId>)> {
    let status = |(_, process): (NodeId, crate::simulation::Process)| process.engine.raft_status();
    simulation.processes().into_iter().map(status).map(|status| (status.term, status.leader)).collect()
}

fn has_quorum(engine: &SimEngine) -> bool {
    engine.raft_status().has_quorum_within(default().election_max)
}

#[test]
#[ignore = "cargo xtask test"]
fn simultaneous_stall_causes_no_election() {
    for span in [150, 250, 350, 450, 600, 750, 900, 1_000, 1_150, 1_300, 2_500] {
        play_with(default(), 20, |simulation| async move {
            let before = beliefs(&simulation);
            freeze(ms(span)).await;
            let leads = leader(&simulation).unwrap();
            until("a quorum again", || has_quorum(&leads)).await;
            for _ in 0..200 {
                sleep(ms(10)).await;
                assert_eq!(beliefs(&simulation), before, "after {span} ms");
            }
            assert!(write(&simulation, 5).await);
        });
    }
}

#[test]
fn leader_that_does_not_resume_after_stall_is_replaced() {
    play_with(default(), 20, |simulation| async move {
        let node = leader(&simulation).unwrap().raft_status().node;
        let from = Duration::from_nanos(now()) + BEFORE;
        stand_still(from, from + ms(900));
        sleep(BEFORE - ms(1)).await;
        simulation.process(node).unwrap().power.cut();
        simulation.bury_the_dead();
        sleep(ms(10)).await;
        let resumed_at = now();
        until("a new leader", || another_leads(&simulation, node)).await;
        // Elections are suppressed for two heartbeats. One then starts within the maximum election timeout.
        let limit = default().election_max * 2 + default().heartbeat * 2;
        assert!(Duration::from_nanos(now() - resumed_at) < limit, "{} ns", now() - resumed_at);
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn earlier_stall_does_not_delay_replacement_of_lost_leader() {
    let split = AtomicU64::new(0);
    play_with(default(), 50, |simulation| {
        let split = &split;
        async move {
            let old = leader(&simulation).unwrap().raft_status();
            // The nodes stall once, and then run long enough to count as recovered.
            freeze(ms(900)).await;
            sleep(BEFORE).await;
            simulation.process(old.node).unwrap().power.cut();
            simulation.bury_the_dead();
            let lost = now();
            until("a new leader", || another_leads(&simulation, old.node)).await;
            // Two simultaneous candidates split the vote, which requires another election.
            let term = beliefs(&simulation).into_iter().map(|(term, _)| term).max().unwrap();
            let elections = u32::try_from(term - old.term).unwrap();
            split.fetch_add(u64::from(elections - 1), Ordering::Relaxed);
            // One timeout since the last contact with the leader, one per election, and slack for messages and polling.
            let limit = default().election_max * (1 + elections) + ms(50);
            assert!(Duration::from_nanos(now() - lost) < limit, "{} ns", now() - lost);
        }
    });
    // About 1 % of elections end in a split vote.
    assert!(split.into_inner() <= 2);
}

#[test]
fn repeated_stalls_do_not_prevent_election() {
    play_with(default(), 20, |simulation| async move {
        let node = leader(&simulation).unwrap().raft_status().node;
        let from = Duration::from_nanos(now()) + BEFORE;
        for stall in 0..20 {
            stand_still(from + ms(800) * stall, from + ms(800) * stall + ms(300));
        }
        sleep(BEFORE).await;
        simulation.process(node).unwrap().power.cut();
        simulation.bury_the_dead();
        until("a new leader", || another_leads(&simulation, node)).await;
    });
}

#[test]
fn leadership_transfer_works_immediately_after_stall() {
    play_with(default(), 10, |simulation| async move {
        freeze(ms(900)).await;
        let (old, resumed_at) = (leader(&simulation).unwrap(), now());
        until("a quorum again", || has_quorum(&old)).await;
        let (node, voters) = (old.raft_status().node, old.raft_status().voters);
        let to = *voters.iter().find(|voter| **voter != node).unwrap();
        old.transfer_leadership(to).await.unwrap();
        until("the target leads", || engine(&simulation, to).leading_term().is_some()).await;
        assert!(
            Duration::from_nanos(now() - resumed_at) < default().heartbeat * 2,
            "the transfer was delayed"
        );
    });
}
