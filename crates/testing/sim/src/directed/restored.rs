//! Tests with a disk that reverts to an older state, because it was restored from a backup or acknowledged writes
//! before they were durable.

use super::{WAIT_TIMEOUT, engine, has_quorum, run_situation, wait_until};
use crate::client::write;
use crate::nemesis::leader;
use crate::simulation::{Simulation, sleep};
use model::NodeId;
use std::time::Duration;
use store::engine::EngineStopReason;

/// Returns the contents of a node's disk. No write may be in progress.
fn back_up_disk(simulation: &Simulation, node: NodeId) -> Vec<u8> {
    simulation.lock().machines[&node].disk.content()
}

fn kill(simulation: &Simulation, nodes: &[NodeId]) {
    for node in nodes {
        simulation.process(*node).expect("the node is running").power.cut();
    }
    simulation.reap_processes();
}

/// Commits changes on the leader and one follower while the other follower is down. Then kills the leader, reverts the
/// first follower's disk to before the changes, and starts both followers. Returns the old leader and its revision.
async fn lose_changes(simulation: &Simulation, is_rebooted: bool) -> (NodeId, model::Revision) {
    let leads = leader(simulation).unwrap();
    let status = leads.raft_status();
    let others: Vec<NodeId> = status.voters.iter().copied().filter(|node| *node != status.node).collect();
    let [follower, offline] = others[..] else { panic!("expected three voters") };
    kill(simulation, &[offline]);
    sleep(Duration::from_millis(500)).await;
    let before = back_up_disk(simulation, follower);
    for _ in 0..5 {
        assert!(write(simulation, 20).await);
    }
    let revision = leads.state().revision;
    kill(simulation, &[status.node, follower]);
    {
        let inner = simulation.lock();
        let machine = &inner.machines[&follower];
        machine.disk.replace(before);
        if is_rebooted {
            machine.note.clear();
        }
    }
    simulation.start(follower).await;
    simulation.start(offline).await;
    (status.node, revision)
}

#[test]
fn restored_node_does_not_elect_candidate_without_acknowledged_writes() {
    run_situation(|simulation| async move {
        let (old_leader, revision) = lose_changes(&simulation, false).await;
        for _ in 0..WAIT_TIMEOUT.as_millis() / 10 {
            sleep(Duration::from_millis(10)).await;
            assert!(leader(&simulation).is_none(), "this leader would lack the changes");
        }
        let lost = simulation
            .processes()
            .iter()
            .filter(|(_, process)| process.engine.raft_status().lost.is_some())
            .count();
        assert_eq!(lost, 1, "the restored node must report the loss");
        simulation.start(old_leader).await;
        wait_until("a leader with the changes", || {
            leader(&simulation).is_some_and(|engine| has_quorum(&engine))
        })
        .await;
        wait_until("all nodes have the changes", || {
            simulation.processes().iter().all(|(_, process)| {
                process.engine.state().revision >= revision && process.engine.raft_status().lost.is_none()
            })
        })
        .await;
        assert!(write(&simulation, 20).await);
    });
}

/// A known limit: if the machine was also rebooted, no running node can detect the loss. The node that has the changes
/// detects it when it returns.
#[test]
fn writes_are_lost_if_restored_node_was_rebooted_and_only_other_holder_is_down() {
    run_situation(|simulation| async move {
        let (old_leader, revision) = lose_changes(&simulation, true).await;
        wait_until("a new leader", || leader(&simulation).is_some_and(|engine| has_quorum(&engine))).await;
        assert!(leader(&simulation).unwrap().state().revision < revision);
        // The old leader's log has diverged, so it must stop instead of following.
        simulation.start(old_leader).await;
        for _ in 0..8 {
            assert!(write(&simulation, 20).await);
        }
        wait_until("the old leader detects the divergence", || {
            matches!(engine(&simulation, old_leader).raft_status().stopped, Some(EngineStopReason::Diverged))
        })
        .await;
        assert!(write(&simulation, 20).await);
    });
}

#[test]
fn leader_detects_restored_follower_and_resends_entries() {
    run_situation(|simulation| async move {
        let leads = leader(&simulation).unwrap();
        let status = leads.raft_status();
        let follower = *status.voters.iter().find(|node| **node != status.node).unwrap();
        let before = back_up_disk(&simulation, follower);
        for _ in 0..4 {
            assert!(write(&simulation, 20).await);
        }
        wait_until("the follower is caught up", || engine(&simulation, follower).state() == leads.state())
            .await;
        kill(&simulation, &[follower]);
        {
            let inner = simulation.lock();
            inner.machines[&follower].disk.replace(before);
            inner.machines[&follower].note.clear();
        }
        simulation.start(follower).await;
        assert!(write(&simulation, 20).await);
        wait_until("the follower is repaired", || engine(&simulation, follower).state() == leads.state())
            .await;
        assert!(leads.raft_status().peers[&follower].lost.is_some());
    });
}

#[test]
fn vote_lost_by_restore_is_recovered() {
    run_situation(|simulation| async move {
        let old = leader(&simulation).unwrap().raft_status();
        let voter = *old.voters.iter().find(|node| **node != old.node).unwrap();
        let before = back_up_disk(&simulation, voter);
        let next = *old.voters.iter().find(|node| ![old.node, voter].contains(node)).unwrap();
        engine(&simulation, old.node).transfer_leadership(next).await.unwrap();
        wait_until("the next leader", || engine(&simulation, voter).raft_status().leader == Some(next)).await;
        let term = engine(&simulation, voter).raft_status().term;
        assert!(term > old.term);
        kill(&simulation, &[old.node, voter, next]);
        simulation.lock().machines[&voter].disk.replace(before);
        simulation.start(voter).await;
        wait_until("the term of its vote", || engine(&simulation, voter).raft_status().term >= term).await;
    });
}
