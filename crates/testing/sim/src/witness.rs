//! Two nodes and a witness: selects voters as the daemon does, and runs the election logic of the witness process.

use crate::simulation::{SimEngine, Simulation, sleep};
use membership::voters::{Member, Tiebreaker, choose};
use model::NodeId;
use std::time::Duration;
use store::engine::Role;

/// A node that has not responded to the leader for this long is considered down.
const SILENCE: Duration = Duration::from_millis(900);

/// The interval between two reconciliations of the voters.
const LOOK: Duration = Duration::from_millis(50);

/// The timeout of a voter change, after which it is retried.
const CHANGE: Duration = Duration::from_millis(500);

/// Returns whether a machine is a witness.
pub(crate) fn is_one(simulation: &Simulation, node: NodeId) -> bool {
    simulation.lock().machines.get(&node).is_some_and(|machine| machine.is_witness)
}

/// Returns whether the cluster has a witness.
pub(crate) fn is_there(simulation: &Simulation) -> bool {
    simulation.lock().machines.values().any(|machine| machine.is_witness)
}

/// Runs the voter management of the leader and the witness until the simulation ends.
pub(crate) async fn choose_voters(simulation: Simulation) {
    loop {
        sleep(LOOK).await;
        for (node, process) in simulation.processes() {
            if is_one(&simulation, node) {
                attend(&simulation, &process.engine).await;
            } else {
                lead(&simulation, &process.engine).await;
            }
        }
    }
}

/// For two nodes without a tiebreaker: the leader is the only voter, and occasionally hands its vote over, as a daemon
/// does when it shuts down.
pub(crate) async fn move_only_vote(simulation: Simulation) {
    loop {
        sleep(LOOK).await;
        for (_, process) in simulation.processes() {
            let engine = &process.engine;
            let is_due = simulation.dice.percent(10) && !simulation.lock().clients_stop;
            let Some(partner) = engine.responsive_partner().filter(|_| is_due) else {
                lead(&simulation, engine).await;
                continue;
            };
            if engine.promote_partner(CHANGE).await && engine.transfer_leadership(partner).await.is_ok() {
                simulation.count("vote handovers");
            }
        }
    }
}

async fn attend(simulation: &Simulation, witness: &SimEngine) {
    if witness.raft_status().role == Role::Leader {
        simulation.count("the witness led");
    }
    witness.run_witness_election().await;
}

async fn lead(simulation: &Simulation, leader: &SimEngine) {
    let status = leader.raft_status();
    if status.role != Role::Leader || !status.has_quorum_within(SILENCE) {
        return;
    }
    let is_responsive = |id: NodeId| {
        let age = status.peers.get(&id).and_then(|peer| peer.response_age);
        id == status.node || age.is_some_and(|age| age < SILENCE)
    };
    let member = |id: &NodeId| Member {
        id: *id,
        domain: None,
        votes: status.voters.contains(id),
        ready: is_responsive(*id) && status.is_caught_up(*id),
        up: is_responsive(*id),
        witness: is_one(simulation, *id),
    };
    let members: Vec<Member> = status.voters.union(&status.learners).map(member).collect();
    let chosen = choose(&members, status.node, Tiebreaker::Witness);
    if chosen == status.voters && !status.changing {
        return;
    }
    let count = chosen.len();
    simulation.note(format_args!("{} proposes the voters {chosen:?}", status.node));
    if leader.change_voters(chosen, CHANGE).await.is_ok() {
        simulation.count(if count == 1 { "changes to one voter" } else { "changes to three voters" });
    }
}
