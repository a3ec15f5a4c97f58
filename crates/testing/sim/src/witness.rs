//! Two nodes and a witness: selects voters as the daemon does, and runs the election logic of the witness process.

use crate::simulation::{SimEngine, Simulation, sleep};
use membership::voters::{Member, Tiebreaker, choose};
use model::NodeId;
use std::time::Duration;
use store::engine::Role;

/// A node that has not responded to the leader for this long is considered down.
const PEER_DOWN_TIMEOUT: Duration = Duration::from_millis(900);

/// The interval between two reconciliations of the voters.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The timeout of a voter change, after which it is retried.
const VOTER_CHANGE_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns whether a machine is a witness.
pub(crate) fn is_witness(simulation: &Simulation, node: NodeId) -> bool {
    simulation.lock().machines.get(&node).is_some_and(|machine| machine.is_witness)
}

/// Returns whether the cluster has a witness.
pub(crate) fn is_configured(simulation: &Simulation) -> bool {
    simulation.lock().machines.values().any(|machine| machine.is_witness)
}

/// Runs the voter management of the leader and the witness until the simulation ends.
pub(crate) async fn reconcile_voters(simulation: Simulation) {
    loop {
        sleep(POLL_INTERVAL).await;
        for (node, process) in simulation.processes() {
            if is_witness(&simulation, node) {
                poll_witness(&simulation, &process.engine).await;
            } else {
                poll_leader(&simulation, &process.engine).await;
            }
        }
    }
}

/// For two nodes without a tiebreaker: the leader is the only voter, and occasionally hands its vote over, as a daemon
/// does when it shuts down.
pub(crate) async fn hand_over_vote_periodically(simulation: Simulation) {
    loop {
        sleep(POLL_INTERVAL).await;
        for (_, process) in simulation.processes() {
            let engine = &process.engine;
            let is_due = simulation.rng.percent(10) && !simulation.lock().clients_stop;
            let Some(partner) = engine.responsive_partner().filter(|_| is_due) else {
                poll_leader(&simulation, engine).await;
                continue;
            };
            if engine.promote_partner(VOTER_CHANGE_TIMEOUT).await
                && engine.transfer_leadership(partner).await.is_ok()
            {
                simulation.count_event("vote handovers");
            }
        }
    }
}

async fn poll_witness(simulation: &Simulation, witness: &SimEngine) {
    if witness.raft_status().role == Role::Leader {
        simulation.count_event("the witness led");
    }
    witness.run_witness_election().await;
}

async fn poll_leader(simulation: &Simulation, leader: &SimEngine) {
    let status = leader.raft_status();
    if status.role != Role::Leader || !status.has_quorum_within(PEER_DOWN_TIMEOUT) {
        return;
    }
    let is_responsive = |id: NodeId| {
        let age = status.peers.get(&id).and_then(|peer| peer.response_age);
        id == status.node || age.is_some_and(|age| age < PEER_DOWN_TIMEOUT)
    };
    let member = |id: &NodeId| Member {
        id: *id,
        domain: None,
        votes: status.voters.contains(id),
        ready: is_responsive(*id) && status.is_caught_up(*id),
        up: is_responsive(*id),
        witness: is_witness(simulation, *id),
    };
    let members: Vec<Member> = status.voters.union(&status.learners).map(member).collect();
    let chosen = choose(&members, status.node, Tiebreaker::Witness);
    if chosen == status.voters && !status.changing {
        return;
    }
    let count = chosen.len();
    simulation.log_event(format_args!("{} proposes the voters {chosen:?}", status.node));
    if leader.change_voters(chosen, VOTER_CHANGE_TIMEOUT).await.is_ok() {
        simulation.count_event(if count == 1 { "changes to one voter" } else { "changes to three voters" });
    }
}
