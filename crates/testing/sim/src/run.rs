//! One run: form a cluster, break it, heal it, judge it.

use crate::client::{client, proposal, token, write};
use crate::history::Held;
use crate::invariants;
use crate::nemesis::{down, heal, leader, rage};
use crate::node::{hash, number_of};
use crate::place;
use crate::runtime::Machines;
use crate::scenario::{Mutation, Scenario, Third};
use crate::simulation::{Results, Simulation, sleep, spawn};
use crate::witness;
use model::stored::{
    ClusterRecord, ClusterState, Command, NewNode, PROTOCOL, Proposal, ProtocolRange, SoftwareVersion,
};
use model::{ClusterId, NodeId, RequestId, Secret, Timestamp};
use openraft::async_runtime::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Clients that write at the same time.
const CLIENTS: usize = 3;

/// After so long without a fault the cluster must work again: some elections' time, a leader that
/// falls silent, peers that are tried anew, a snapshot; generous, because a bound that is met by
/// chance would be noise.
const CONVERGENCE_MAX: Duration = Duration::from_secs(20);

/// What came of a run.
#[derive(Debug)]
pub struct Report {
    /// The seed that everything followed from.
    pub seed: u64,
    /// The scenario's name.
    pub scenario: &'static str,
    /// Hash of everything that happened, in its order.
    pub trace: String,
    /// What does not hold.
    pub violations: Vec<String>,
    /// How often what happened.
    pub counts: BTreeMap<&'static str, u64>,
    /// What happened, line by line, where it was asked for.
    pub story: Vec<String>,
}

impl Report {
    /// How to see it again.
    #[must_use]
    pub fn replay(&self) -> String {
        format!(
            "STEADFAST_SEED={} STEADFAST_SCENARIO='{}' cargo xtask test -p sim tests::one_seed --no-capture",
            self.seed, self.scenario
        )
    }
}

/// Runs a scenario with a seed.
#[must_use]
pub fn run(scenario: &Scenario, seed: u64, mutation: Option<Mutation>, tell_story: bool) -> Report {
    let simulation = Simulation::new(seed, mutation, tell_story);
    let mut runtime = SimRuntime::with_seed(seed);
    runtime.block_on(live(simulation.clone(), *scenario));
    // The tasks that are left end here, before the history is read.
    drop(runtime);
    report(scenario, seed, simulation.take_results())
}

fn report(scenario: &Scenario, seed: u64, results: Results) -> Report {
    let Results { history, mut counts, trace, story } = results;
    let terms: BTreeSet<u64> = history.leaders.iter().map(|(term, _)| *term).collect();
    let acknowledged = history.operations.values().filter(|operation| operation.answered.is_some());
    counts.insert("writes acknowledged", acknowledged.count() as u64);
    counts.insert("writes", history.operations.len() as u64);
    counts.insert("terms with a leader", terms.len() as u64);
    let violations = invariants::violations(&history);
    Report { seed, scenario: scenario.name, trace, violations, counts, story }
}

async fn live(simulation: Simulation, scenario: Scenario) {
    form(&simulation, scenario.third).await;
    match scenario.third {
        Third::Node => {}
        Third::Absent => spawn(witness::move_only_vote(simulation.clone())),
        Third::Witness => spawn(witness::choose_voters(simulation.clone())),
        Third::Place | Third::Fence => spawn(place::choose_voters(simulation.clone())),
    }
    for _ in 0..CLIENTS {
        spawn(client(simulation.clone()));
    }
    rage(&simulation, &scenario).await;
    heal(&simulation).await;
    let converged = Machines::timeout(CONVERGENCE_MAX, converge(&simulation)).await;
    let converged = converged.map_err(|_| why_not(&simulation));
    let members = members(&simulation);
    let mut inner = simulation.lock();
    inner.history.end.converged = converged;
    for (node, state) in members {
        inner.history.end.members.insert(node, held(&state));
    }
}

/// Three voters, before anything breaks. The third may be a witness, or no machine.
pub(crate) async fn form(simulation: &Simulation, third: Third) {
    let (with_witness, with_place) = (third == Third::Witness, matches!(third, Third::Place | Third::Fence));
    simulation.lock().has_fences = third == Third::Fence;
    let count = if with_place || third == Third::Absent { 2 } else { 3 };
    let nodes: Vec<NodeId> = (0..count).map(|_| simulation.add_machine()).collect();
    if let Some(third) = simulation.lock().machines.get_mut(&NodeId(3)) {
        third.is_witness = with_witness;
    }
    for node in &nodes {
        simulation.start(*node).await;
    }
    let Some(first) = simulation.process(nodes[0]) else { return };
    let forming = async {
        first.engine.initialize().await.ok()?;
        while first.engine.propose(founding(third != Third::Node), Duration::from_secs(1)).await.is_err() {
            sleep(Duration::from_millis(20)).await;
        }
        if third != Third::Node {
            // Those whom the database does not list get everything sealed, as the third machine should.
            for admission in admission_of_second() {
                first.engine.propose(admission, Duration::from_secs(5)).await.ok()?;
            }
        }
        for node in &nodes[1..] {
            first.engine.add_learner(*node, Duration::from_secs(5)).await.ok()?;
        }
        if third == Third::Absent {
            let confirm = proposal(u64::MAX - 2, Command::Confirm { node: NodeId(2) });
            return first.engine.propose(confirm, Duration::from_secs(5)).await.ok().map(drop);
        }
        if with_place {
            let place = proposal(u64::MAX - 2, place::new_place(simulation));
            first.engine.propose(place, Duration::from_secs(5)).await.ok()?;
            first.engine.add_learner(NodeId(3), Duration::from_secs(5)).await.ok()?;
        }
        first.engine.change_voters((1..=3).map(NodeId).collect(), Duration::from_secs(5)).await.ok()
    };
    if forming.await.is_none() {
        simulation.alarm("three healthy nodes did not form a cluster".to_owned());
    }
}

fn founding(has_third_vote: bool) -> Proposal {
    let cluster = ClusterRecord {
        id: ClusterId([1; 16]),
        name: "sim".parse().expect("a cluster's name"),
        formed: Timestamp::from_unix_ms(1),
        ca_certificate: String::new(),
        ca_key: Secret::new(""),
        heartbeat_key: Secret::new(""),
    };
    // Third votes are of the newest version.
    let protocol = if has_third_vote { PROTOCOL.newest() } else { PROTOCOL };
    proposal(0, Command::Form { cluster, node: new_node("n1", protocol) })
}

fn new_node(name: &str, protocol: ProtocolRange) -> NewNode {
    NewNode {
        name: name.parse().expect("a node's name"),
        endpoints: Vec::new(),
        certificate: name.to_owned(),
        protocol,
        software: SoftwareVersion::current(),
    }
}

fn admission_of_second() -> [Proposal; 2] {
    /// Numbers that no client's operation has.
    const NUMBERS: [u64; 2] = [u64::MAX - 1, u64::MAX];
    let create = token(NUMBERS[0]);
    let Command::CreateToken { token, secret_hash, .. } = create.clone() else { unreachable!("a token") };
    let admit = Command::Admit { token, secret_hash, node: new_node("n2", PROTOCOL) };
    [proposal(NUMBERS[0], create), proposal(NUMBERS[1], admit)]
}

/// Until the clients were stopped, a new write was taken, and every member shows it.
async fn converge(simulation: &Simulation) {
    // For a while beside the clients, then alone.
    sleep(Duration::from_millis(500)).await;
    simulation.lock().clients_stop = true;
    loop {
        sleep(Duration::from_millis(100)).await;
        simulation.bury_the_dead();
        for node in down(simulation) {
            simulation.start(node).await;
        }
        simulation.note_leaders();
        simulation.expect_no_losses();
        if !witness::is_there(simulation) && !place::is_there(simulation) {
            complete_change(simulation).await;
        }
        if write(simulation, 1).await && caught_up(simulation).await {
            return;
        }
    }
}

/// A change of voters whose proposer died half-way is completed by asking for it again: what the
/// daemon's reconciler does.
async fn complete_change(simulation: &Simulation) {
    let Some(leader) = leader(simulation) else { return };
    let standing = leader.raft_status();
    if standing.changing {
        // Asked for again until it is done, so nothing depends on this one.
        let _ = leader.change_voters(standing.voters, Duration::from_secs(1)).await;
    }
}

async fn caught_up(simulation: &Simulation) -> bool {
    for _ in 0..20 {
        let states = members(simulation);
        let complete = leader(simulation).is_some_and(|leader| {
            let standing = leader.raft_status();
            let witnesses = usize::from(witness::is_there(simulation) || place::is_there(simulation));
            !standing.changing && states.len() + witnesses == standing.voters.len() + standing.learners.len()
        });
        if complete && states.windows(2).all(|pair| pair[0].1 == pair[1].1) {
            return true;
        }
        sleep(Duration::from_millis(50)).await;
    }
    false
}

/// The states of all members that run and read them.
fn members(simulation: &Simulation) -> Vec<(NodeId, std::sync::Arc<ClusterState>)> {
    let Some(standing) = leader(simulation).map(|leader| leader.raft_status()) else { return Vec::new() };
    let member = |node: &NodeId| standing.voters.contains(node) || standing.learners.contains(node);
    let reads = |node: &NodeId| !witness::is_one(simulation, *node);
    let running = simulation.processes().into_iter().filter(|(node, _)| member(node) && reads(node));
    running.map(|(node, process)| (node, process.engine.state())).collect()
}

fn why_not(simulation: &Simulation) -> String {
    let standings = simulation.processes().into_iter().map(|(node, process)| {
        let standing = process.engine.raft_status();
        format!(
            "{node:?}: {:?} term {} leader {:?} voters {:?} learners {:?} changing {} last {:?} applied {:?}",
            standing.role,
            standing.term,
            standing.leader,
            standing.voters,
            standing.learners,
            standing.changing,
            standing.last_log,
            standing.applied
        )
    });
    format!("not within {CONVERGENCE_MAX:?}: {}", standings.collect::<Vec<_>>().join("; "))
}

fn held(state: &ClusterState) -> Held {
    let tokens = state.tokens.keys().map(|token| {
        let mut request = [0; 16];
        request[..8].copy_from_slice(&token.0);
        number_of(RequestId(request))
    });
    let credentials = state
        .credentials
        .keys()
        .filter_map(|credential| credential.as_str().trim_start_matches('o').parse().ok());
    Held { revision: state.revision, hash: hash(state), traces: tokens.chain(credentials).collect() }
}
