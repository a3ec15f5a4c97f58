//! Machines that stand still, all at once, in the default profile.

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

/// Long enough that every timer which is set now has fired, and that the nodes were punctual before.
const BEFORE: Duration = Duration::from_secs(3);

/// Lets all machines stand still once, and returns when they wake.
async fn freeze(span: Duration) {
    let from = Duration::from_nanos(now()) + BEFORE;
    stand_still(from, from + span);
    while Duration::from_nanos(now()) < from + span {
        sleep(ms(10)).await;
    }
}

/// Who leads what, as every node has it.
fn beliefs(simulation: &Simulation) -> Vec<(u64, Option<NodeId>)> {
    let standing = |(_, process): (NodeId, crate::simulation::Process)| process.engine.raft_status();
    simulation
        .processes()
        .into_iter()
        .map(standing)
        .map(|standing| (standing.term, standing.leader))
        .collect()
}

fn has_quorum(engine: &SimEngine) -> bool {
    engine.raft_status().has_quorum_within(default().election_max)
}

#[test]
fn nodes_that_stand_still_all_at_once_elect_nobody_when_they_wake() {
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
fn a_leader_that_does_not_wake_with_the_others_is_replaced() {
    play_with(default(), 20, |simulation| async move {
        let node = leader(&simulation).unwrap().raft_status().node;
        let from = Duration::from_nanos(now()) + BEFORE;
        stand_still(from, from + ms(900));
        sleep(BEFORE - ms(1)).await;
        simulation.process(node).unwrap().power.cut();
        simulation.bury_the_dead();
        sleep(ms(10)).await;
        let woke = now();
        until("another leads", || another_leads(&simulation, node)).await;
        // Elections are held for two heartbeats, and then one is called after the longest time-out.
        let usual = default().election_max * 2 + default().heartbeat * 2;
        assert!(Duration::from_nanos(now() - woke) < usual, "{} ns", now() - woke);
    });
}

#[test]
fn a_leader_that_is_lost_is_replaced_in_the_usual_time() {
    let split = AtomicU64::new(0);
    play_with(default(), 50, |simulation| {
        let split = &split;
        async move {
            let old = leader(&simulation).unwrap().raft_status();
            // They have stood still before, and are held to be awake.
            freeze(ms(900)).await;
            sleep(BEFORE).await;
            simulation.process(old.node).unwrap().power.cut();
            simulation.bury_the_dead();
            let lost = now();
            until("another leads", || another_leads(&simulation, old.node)).await;
            // Two that ask for votes in the same moment elect nobody, and one asks again.
            let term = beliefs(&simulation).into_iter().map(|(term, _)| term).max().unwrap();
            let elections = u32::try_from(term - old.term).unwrap();
            split.fetch_add(u64::from(elections - 1), Ordering::Relaxed);
            // A follower that heard it just before, and then the elections; a message or two, and a look.
            let usual = default().election_max * (1 + elections) + ms(50);
            assert!(Duration::from_nanos(now() - lost) < usual, "{} ns", now() - lost);
        }
    });
    // One in a hundred.
    assert!(split.into_inner() <= 2);
}

#[test]
fn nodes_that_stand_still_again_and_again_elect_all_the_same() {
    play_with(default(), 20, |simulation| async move {
        let node = leader(&simulation).unwrap().raft_status().node;
        let from = Duration::from_nanos(now()) + BEFORE;
        for stall in 0..20 {
            stand_still(from + ms(800) * stall, from + ms(800) * stall + ms(300));
        }
        sleep(BEFORE).await;
        simulation.process(node).unwrap().power.cut();
        simulation.bury_the_dead();
        until("another leads", || another_leads(&simulation, node)).await;
    });
}

#[test]
fn leadership_is_handed_over_right_after_a_stall() {
    play_with(default(), 10, |simulation| async move {
        freeze(ms(900)).await;
        let (old, woke) = (leader(&simulation).unwrap(), now());
        until("a quorum again", || has_quorum(&old)).await;
        let (node, voters) = (old.raft_status().node, old.raft_status().voters);
        let to = *voters.iter().find(|voter| **voter != node).unwrap();
        old.transfer_leadership(to).await.unwrap();
        until("it leads", || engine(&simulation, to).leading_term().is_some()).await;
        assert!(Duration::from_nanos(now() - woke) < default().heartbeat * 2, "while elections are held");
    });
}
