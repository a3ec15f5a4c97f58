//! A disk that goes back: restored from a backup, or one that had reported writes too early.

use super::{SOON, engine, has_quorum, play, until};
use crate::client::write;
use crate::nemesis::leader;
use crate::simulation::{Simulation, sleep};
use model::NodeId;
use std::time::Duration;
use store::engine::EngineStopReason;

/// What is on a node's disk, while nothing is written.
fn backup(simulation: &Simulation, node: NodeId) -> Vec<u8> {
    simulation.lock().machines[&node].disk.content()
}

fn kill(simulation: &Simulation, nodes: &[NodeId]) {
    for node in nodes {
        simulation.process(*node).expect("it runs").power.cut();
    }
    simulation.bury_the_dead();
}

/// Changes that the leader and one follower have, while the other one is away; then the leader is lost, and the follower's
/// disk goes back to before the changes. Returns the leader, and how far it was.
async fn lose_changes(simulation: &Simulation, is_rebooted: bool) -> (NodeId, model::Revision) {
    let leads = leader(simulation).unwrap();
    let standing = leads.raft_status();
    let others: Vec<NodeId> = standing.voters.iter().copied().filter(|node| *node != standing.node).collect();
    let [follower, away] = others[..] else { panic!("three nodes vote") };
    kill(simulation, &[away]);
    sleep(Duration::from_millis(500)).await;
    let before = backup(simulation, follower);
    for _ in 0..5 {
        assert!(write(simulation, 20).await);
    }
    let revision = leads.state().revision;
    kill(simulation, &[standing.node, follower]);
    {
        let inner = simulation.lock();
        let machine = &inner.machines[&follower];
        machine.disk.replace(before);
        if is_rebooted {
            machine.note.forget();
        }
    }
    simulation.start(follower).await;
    simulation.start(away).await;
    (standing.node, revision)
}

#[test]
fn a_restored_node_elects_nobody_who_lacks_what_it_had_acknowledged() {
    play(|simulation| async move {
        let (has_all, revision) = lose_changes(&simulation, false).await;
        for _ in 0..SOON.as_millis() / 10 {
            sleep(Duration::from_millis(10)).await;
            assert!(leader(&simulation).is_none(), "it would lack the changes");
        }
        let lost =
            simulation.processes().iter().filter(|(_, it)| it.engine.raft_status().lost.is_some()).count();
        assert_eq!(lost, 1, "the restored one says so");
        simulation.start(has_all).await;
        until("the one that has them leads", || leader(&simulation).is_some_and(|it| has_quorum(&it))).await;
        until("all have them", || {
            simulation.processes().iter().all(|(_, it)| {
                it.engine.state().revision >= revision && it.engine.raft_status().lost.is_none()
            })
        })
        .await;
        assert!(write(&simulation, 20).await);
    });
}

/// The limit: where the machine was started anew as well, nobody who is there can know. Whoever has the changes does.
#[test]
fn changes_are_lost_if_a_machine_with_a_disk_that_went_back_was_rebooted_and_the_others_were_away() {
    play(|simulation| async move {
        let (had_all, revision) = lose_changes(&simulation, true).await;
        until("they elect a leader", || leader(&simulation).is_some_and(|it| has_quorum(&it))).await;
        assert!(leader(&simulation).unwrap().state().revision < revision);
        // It cannot follow them, and must not act as if it could.
        simulation.start(had_all).await;
        for _ in 0..8 {
            assert!(write(&simulation, 20).await);
        }
        until("the one that had them notices it", || {
            matches!(engine(&simulation, had_all).raft_status().stopped, Some(EngineStopReason::Diverged))
        })
        .await;
        assert!(write(&simulation, 20).await);
    });
}

#[test]
fn a_leader_notices_a_follower_whose_disk_went_back_and_sends_it_what_it_lacks() {
    play(|simulation| async move {
        let leads = leader(&simulation).unwrap();
        let standing = leads.raft_status();
        let follower = *standing.voters.iter().find(|node| **node != standing.node).unwrap();
        let before = backup(&simulation, follower);
        for _ in 0..4 {
            assert!(write(&simulation, 20).await);
        }
        until("the follower has them", || engine(&simulation, follower).state() == leads.state()).await;
        kill(&simulation, &[follower]);
        {
            let inner = simulation.lock();
            inner.machines[&follower].disk.replace(before);
            inner.machines[&follower].note.forget();
        }
        simulation.start(follower).await;
        assert!(write(&simulation, 20).await);
        until("the follower has them again", || engine(&simulation, follower).state() == leads.state()).await;
        assert!(leads.raft_status().peers[&follower].lost.is_some());
    });
}

#[test]
fn a_vote_that_a_restored_disk_has_forgotten_is_put_back() {
    play(|simulation| async move {
        let old = leader(&simulation).unwrap().raft_status();
        let voter = *old.voters.iter().find(|node| **node != old.node).unwrap();
        let before = backup(&simulation, voter);
        let next = *old.voters.iter().find(|node| ![old.node, voter].contains(node)).unwrap();
        engine(&simulation, old.node).transfer_leadership(next).await.unwrap();
        until("another term", || engine(&simulation, voter).raft_status().leader == Some(next)).await;
        let term = engine(&simulation, voter).raft_status().term;
        assert!(term > old.term);
        kill(&simulation, &[old.node, voter, next]);
        simulation.lock().machines[&voter].disk.replace(before);
        simulation.start(voter).await;
        until("the term of its vote", || engine(&simulation, voter).raft_status().term >= term).await;
    });
}
