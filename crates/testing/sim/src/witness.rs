//! Two nodes and a witness: who votes is chosen as in the daemon, and the witness does what its process does.

use crate::simulation::{SimEngine, Simulation, sleep};
use membership::voters::{Member, Tiebreaker, choose};
use model::NodeId;
use std::time::Duration;
use store::engine::Role;

/// A node that has not answered its leader for so long counts as down.
const SILENCE: Duration = Duration::from_millis(900);

/// Between two looks.
const LOOK: Duration = Duration::from_millis(50);

/// How long a change of voters may take before it is asked for again.
const CHANGE: Duration = Duration::from_millis(500);

/// Whether a machine is a witness.
pub(crate) fn is_one(simulation: &Simulation, node: NodeId) -> bool {
    simulation.lock().machines.get(&node).is_some_and(|machine| machine.is_witness)
}

/// Whether there is a witness.
pub(crate) fn is_there(simulation: &Simulation) -> bool {
    simulation.lock().machines.values().any(|machine| machine.is_witness)
}

/// Does what leaders and the witness do about voters, for as long as the simulation runs.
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

/// Two nodes without a third vote: the leader votes alone, and now and then hands over as a daemon does that stops.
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
                simulation.count("the only vote was handed over");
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
    let standing = leader.raft_status();
    if standing.role != Role::Leader || !standing.has_quorum_within(SILENCE) {
        return;
    }
    let answers = |id: NodeId| {
        let age = standing.peers.get(&id).and_then(|peer| peer.response_age);
        id == standing.node || age.is_some_and(|age| age < SILENCE)
    };
    let member = |id: &NodeId| Member {
        id: *id,
        domain: None,
        votes: standing.voters.contains(id),
        ready: answers(*id) && standing.is_caught_up(*id),
        up: answers(*id),
        witness: is_one(simulation, *id),
    };
    let members: Vec<Member> = standing.voters.union(&standing.learners).map(member).collect();
    let chosen = choose(&members, standing.node, Tiebreaker::Witness);
    if chosen == standing.voters && !standing.changing {
        return;
    }
    let count = chosen.len();
    simulation.note(format_args!("{} wants the voters {chosen:?}", standing.node));
    if leader.change_voters(chosen, CHANGE).await.is_ok() {
        simulation.count(if count == 1 { "a node left to vote alone" } else { "three voters again" });
    }
}
