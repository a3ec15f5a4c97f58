//! Directed tests: each constructs one specific situation and checks its known outcome.

use crate::client::write;
use crate::nemesis::leader;
use crate::run::form_cluster;
use crate::runtime::FaultRuntime;
use crate::scenario::{ThirdVoter, settings};
use crate::simulation::{SimEngine, Simulation, sleep};
use model::NodeId;
use openraft::async_runtime::AsyncRuntime;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::engine::{EngineSettings, MembershipChangeError, ProposeError, RaftStatus, Role, TransferError};

mod large_changes;
mod leases;
mod restored;
mod stalls;
mod witness;

/// The timeout of `wait_until`. Longer than a lease, an election, or the detection of an unresponsive leader.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Forms a cluster of three voters on a healthy network and runs `situation`, once for each of ten seeds.
fn run_situation<F: Future<Output = ()>>(situation: impl Fn(Simulation) -> F) {
    run_situation_with(settings(), 10, situation);
}

fn run_situation_with<F: Future<Output = ()>>(
    settings: EngineSettings,
    seeds: u64,
    situation: impl Fn(Simulation) -> F,
) {
    for seed in 0..seeds {
        let simulation = Simulation::new(seed, None, false);
        simulation.lock().settings = settings;
        FaultRuntime::with_seed(seed).block_on(async {
            form_cluster(&simulation, ThirdVoter::Node).await;
            wait_until("a leader with a quorum", || {
                leader(&simulation).is_some_and(|engine| has_quorum(&engine))
            })
            .await;
            situation(simulation.clone()).await;
        });
        assert_eq!(simulation.take_results().history.alarms, Vec::<String>::new(), "seed {seed}");
    }
}

async fn wait_until(description: &str, condition: impl Fn() -> bool) {
    for _ in 0..WAIT_TIMEOUT.as_millis() / 10 {
        if condition() {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
    panic!("timed out waiting for: {description}");
}

fn lease() -> Duration {
    settings().election_max
}

fn has_quorum(engine: &SimEngine) -> bool {
    engine.raft_status().has_quorum_within(lease())
}

fn engine(simulation: &Simulation, node: NodeId) -> SimEngine {
    simulation.process(node).expect("the node is running").engine
}

fn cut_links(simulation: &Simulation, pairs: impl Fn(NodeId, NodeId) -> bool) {
    let nodes: Vec<NodeId> = simulation.lock().machines.keys().copied().collect();
    let all = nodes.iter().flat_map(|a| nodes.iter().map(move |b| (*a, *b)));
    let cuts = all.filter(|(a, b)| pairs(*a, *b)).collect();
    simulation.lock().network.cuts = cuts;
}

/// Returns whether a node other than `except` is the leader and has quorum.
fn has_other_leader(simulation: &Simulation, except: NodeId) -> bool {
    simulation.processes().iter().any(|(node, process)| {
        *node != except && process.engine.raft_status().role == Role::Leader && has_quorum(&process.engine)
    })
}

#[test]
fn isolated_leader_loses_quorum_and_is_replaced() {
    run_situation(|simulation| async move {
        let old = leader(&simulation).unwrap();
        let node = old.raft_status().node;
        cut_links(&simulation, |a, b| (a == node) != (b == node));
        wait_until("the old leader has no quorum", || !has_quorum(&old)).await;
        assert_eq!(
            old.raft_status().role,
            Role::Leader,
            "an isolated leader keeps its role, so the role alone does not prove quorum"
        );
        wait_until("a new leader", || has_other_leader(&simulation, node)).await;
        let refused = old.propose(crate::client::proposal(1, crate::client::token(1)), WAIT_TIMEOUT).await;
        assert!(matches!(refused, Err(ProposeError::NoQuorum)), "{refused:?}");
        cut_links(&simulation, |_, _| false);
        wait_until("the old leader follows", || has_quorum(&old) && old.raft_status().role == Role::Follower)
            .await;
    });
}

#[test]
fn leader_that_can_send_but_not_receive_is_replaced() {
    run_situation(|simulation| async move {
        let node = leader(&simulation).unwrap().raft_status().node;
        cut_links(&simulation, |_, b| b == node);
        wait_until("a new leader", || has_other_leader(&simulation, node)).await;
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn minority_partition_with_leader_has_no_quorum() {
    run_situation(|simulation| async move {
        let first = leader(&simulation).unwrap();
        let status = first.raft_status();
        assert!(status.is_caught_up(status.node), "a leader could not confirm its own join");
        let mut voters = status.voters;
        for _ in 0..2 {
            let node = simulation.add_machine();
            simulation.start(node).await;
            first.add_learner(node, WAIT_TIMEOUT).await.unwrap();
            wait_until("the learner is caught up", || first.raft_status().is_caught_up(node)).await;
            voters.insert(node);
        }
        first.change_voters(voters.clone(), WAIT_TIMEOUT).await.unwrap();
        let old = first.raft_status().node;
        let follower = *voters.iter().find(|node| **node != old).unwrap();
        let inside = move |node| node == old || node == follower;
        cut_links(&simulation, |a, b| inside(a) != inside(b));
        let follower = engine(&simulation, follower);
        wait_until("the follower loses quorum", || !has_quorum(&follower)).await;
        // The old leader alternates between silence and sending. Its follower must not mistake that for a quorum.
        for _ in 0..300 {
            sleep(Duration::from_millis(10)).await;
            assert!(!has_quorum(&follower) && !has_quorum(&first));
        }
        assert!(has_other_leader(&simulation, old));
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn slow_fsync_causes_no_election() {
    run_situation(|simulation| async move {
        let before = leader(&simulation).unwrap().raft_status();
        for machine in simulation.lock().machines.values() {
            machine.disk_micros.store(400_000, Ordering::Relaxed);
        }
        for _ in 0..20 {
            write(&simulation, 20).await;
        }
        let after = leader(&simulation).unwrap().raft_status();
        assert_eq!((before.node, before.term), (after.node, after.term), "slow syncs caused an election");
    });
}

#[test]
fn witness_that_leads_ends_an_interrupted_change_of_voters_and_hands_over() {
    run_situation(|simulation| async move {
        let old = leader(&simulation).unwrap();
        let RaftStatus { node: lost, voters, .. } = old.raft_status();
        // The followers receive the first step of the change, but the leader never learns that.
        cut_links(&simulation, |_, to| to == lost);
        let fewer = voters.iter().copied().filter(|voter| *voter != lost).collect();
        old.change_voters(fewer, lease() / 3).await.unwrap_err();
        simulation.process(lost).unwrap().power.cut();
        wait_until("a new leader", || has_other_leader(&simulation, lost)).await;
        sleep(lease()).await;
        // Any engine can run the logic of a witness.
        let witness = leader_except(&simulation, lost);
        let RaftStatus { node, changing, .. } = witness.raft_status();
        assert!(changing, "the change must be left in joint consensus");
        for _ in 0..10 {
            witness.run_witness_election().await;
            sleep(lease() / 4).await;
        }
        let status = leader_except(&simulation, lost).raft_status();
        assert!(status.node != node && !status.changing && status.voters == voters, "{status:?}");
    });
}

#[test]
fn leadership_is_transferred_only_to_another_responsive_voter() {
    run_situation(|simulation| async move {
        let old = leader(&simulation).unwrap();
        let status = old.raft_status();
        let to = *status.voters.iter().find(|node| **node != status.node).unwrap();
        let unknown = NodeId(99);
        assert_eq!(old.transfer_leadership(status.node).await, Err(TransferError::NotAVoter(status.node)));
        assert_eq!(old.transfer_leadership(unknown).await, Err(TransferError::NotAVoter(unknown)));
        assert_eq!(engine(&simulation, to).transfer_leadership(to).await, Err(TransferError::NotLeader));
        old.transfer_leadership(to).await.unwrap();
        wait_until("the target leads", || engine(&simulation, to).raft_status().role == Role::Leader).await;
        assert!(write(&simulation, 10).await);

        // A transfer to a voter that is down is rejected.
        let dead = *status.voters.iter().find(|node| ![status.node, to].contains(node)).unwrap();
        simulation.process(dead).unwrap().power.cut();
        sleep(lease() * 2).await;
        assert_eq!(
            engine(&simulation, to).transfer_leadership(dead).await,
            Err(TransferError::NotReady(dead))
        );
    });
}

#[test]
fn leader_does_not_campaign_against_a_successor_with_a_slow_disk() {
    run_situation(|simulation| async move {
        let old = leader(&simulation).unwrap();
        let RaftStatus { node, term, voters, .. } = old.raft_status();
        let to = *voters.iter().find(|voter| **voter != node).unwrap();
        sleep(lease()).await;
        simulation.lock().machines[&to].disk_micros.store(350_000, Ordering::Relaxed);
        old.transfer_leadership(to).await.unwrap();
        for _ in 0..20 {
            sleep(lease() / 10).await;
            let status = old.raft_status();
            assert!(status.term != term + 1 || status.role == Role::Follower, "{status:?}");
        }
    });
}

/// A change of profile restarts all engines, and the leases allow little more than one election timeout for that.
#[test]
fn leader_is_elected_again_within_an_election_timeout_after_all_engines_restart() {
    run_situation(|simulation| async move {
        sleep(lease()).await;
        for (node, process) in simulation.processes() {
            process.engine.shutdown().await;
            simulation.remove_process(node);
        }
        for node in crate::nemesis::down_nodes(&simulation) {
            simulation.start(node).await;
        }
        sleep(lease() + lease() / 10).await;
        assert!(leader(&simulation).is_some());
    });
}

#[test]
fn removed_leader_steps_down_and_does_not_disrupt_cluster() {
    run_situation(|simulation| async move {
        let old = leader(&simulation).unwrap();
        let node = old.raft_status().node;
        old.remove_member(node, WAIT_TIMEOUT).await.unwrap();
        wait_until("a new leader", || has_other_leader(&simulation, node)).await;
        let after = leader_except(&simulation, node).raft_status();
        assert!(!after.voters.contains(&node) && !after.learners.contains(&node));

        // The removed node is still running and is not notified. It must not raise the term or win votes.
        sleep(WAIT_TIMEOUT).await;
        let later = leader_except(&simulation, node).raft_status();
        assert_eq!((after.node, after.term), (later.node, later.term));

        // Removal is idempotent, and the last voter cannot be removed.
        let leads = leader_except(&simulation, node);
        leads.remove_member(node, WAIT_TIMEOUT).await.unwrap();
        leads.change_voters(BTreeSet::from([later.node]), WAIT_TIMEOUT).await.unwrap();
        let refused = leads.remove_member(later.node, WAIT_TIMEOUT).await;
        assert!(matches!(refused, Err(MembershipChangeError::Impossible(_))), "{refused:?}");
        assert!(has_quorum(&leads), "a single voter is its own quorum");
    });
}

fn leader_except(simulation: &Simulation, node: NodeId) -> SimEngine {
    let leads = |engine: &SimEngine| engine.raft_status().role == Role::Leader;
    let mut others = simulation.processes().into_iter().filter(|(other, _)| *other != node);
    others.find_map(|(_, process)| Some(process.engine).filter(leads)).expect("another node leads")
}

#[test]
#[ignore = "cargo xtask test"]
fn lagging_node_catches_up_from_snapshot() {
    run_situation(|simulation| async move {
        let leads = leader(&simulation).unwrap();
        let lagging =
            *leads.raft_status().voters.iter().find(|node| **node != leads.raft_status().node).unwrap();
        simulation.process(lagging).unwrap().power.cut();
        simulation.reap_processes();
        for _ in 0..60 {
            assert!(write(&simulation, 20).await);
        }
        simulation.start(lagging).await;
        wait_until("the node has the leader's state", || {
            engine(&simulation, lagging).state() == leads.state()
        })
        .await;
        assert!(
            simulation.take_results().counts.contains_key("snapshots sent"),
            "the entries that the node needs were compacted"
        );
    });
}

#[test]
fn state_survives_power_loss_of_all_nodes() {
    run_situation(|simulation| async move {
        for _ in 0..10 {
            assert!(write(&simulation, 20).await);
        }
        let before = leader(&simulation).unwrap().state();
        let machines: Vec<_> =
            simulation.lock().machines.values().map(|machine| machine.disk.clone()).collect();
        machines.iter().for_each(crate::disk::SimDisk::cut_power);
        simulation.reap_processes();
        for node in crate::nemesis::down_nodes(&simulation) {
            simulation.start(node).await;
        }
        wait_until("a leader", || leader(&simulation).is_some_and(|leader| has_quorum(&leader))).await;
        wait_until("the previous state", || {
            leader(&simulation).is_some_and(|leader| leader.state() == before)
        })
        .await;
    });
}
