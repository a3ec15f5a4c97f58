//! If only the witness has an acknowledged write, it leads until a node has that write too.

use super::{WAIT_TIMEOUT, cut_links, engine, wait_until};
use crate::client::{proposal, token};
use crate::nemesis::leader;
use crate::run::form_cluster;
use crate::runtime::FaultRuntime;
use crate::scenario::ThirdVoter;
use crate::simulation::{Simulation, spawn};
use crate::witness;
use model::NodeId;
use openraft::async_runtime::AsyncRuntime;
use store::engine::Role;

const WITNESS: NodeId = NodeId(3);

#[test]
fn witness_relays_write_to_surviving_node() {
    for seed in 0..10 {
        let simulation = Simulation::new(seed, None, false);
        FaultRuntime::with_seed(seed).block_on(async {
            form_cluster(&simulation, ThirdVoter::Witness).await;
            wait_until("a node leads", || {
                leader(&simulation).is_some_and(|leader| leader.raft_status().node != WITNESS)
            })
            .await;
            let first = leader(&simulation).unwrap();
            let lost = first.raft_status().node;
            let other = if lost == NodeId(1) { NodeId(2) } else { NodeId(1) };

            cut_links(&simulation, |a, b| (a == other) != (b == other));
            let change = proposal(7, token(7));
            first.propose(change, WAIT_TIMEOUT).await.expect("a node and the witness are a majority");
            simulation.remove_process(lost);
            drop(first);
            cut_links(&simulation, |_, _| false);

            spawn(witness::reconcile_voters(simulation.clone()));
            let leads = || leader(&simulation).map(|leader| leader.raft_status().node);
            wait_until("the other node leads", || leads() == Some(other)).await;
            let has_write = || engine(&simulation, other).state().tokens.len() == 2;
            wait_until("the other node has the write", has_write).await;
            assert_eq!(engine(&simulation, WITNESS).raft_status().role, Role::Follower, "seed {seed}");
            assert!(engine(&simulation, WITNESS).state().tokens.is_empty(), "a witness cannot read the data");
        });
        let results = simulation.take_results();
        assert!(results.counts["the witness led"] > 0, "seed {seed}");
        assert_eq!(results.history.alarms, Vec::<String>::new(), "seed {seed}");
    }
}
