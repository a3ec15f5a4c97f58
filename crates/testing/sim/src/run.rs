//! One run: forms a cluster, injects faults, repairs them, and checks the invariants.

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

/// The number of concurrent clients.
const CLIENTS: usize = 3;

/// The cluster must work again this long after the last fault. This covers several elections, the detection of an
/// unresponsive leader, reconnections and a snapshot transfer. It is generous, because a tight bound would cause
/// spurious failures.
const CONVERGENCE_MAX: Duration = Duration::from_secs(20);

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// The seed of the run.
    pub seed: u64,
    /// The scenario's name.
    pub scenario: &'static str,
    /// The hash of all events, in order.
    pub trace: String,
    /// The violated invariants.
    pub violations: Vec<String>,
    /// The number of occurrences of each kind of event.
    pub counts: BTreeMap<&'static str, u64>,
    /// The event log, one line per event. Empty unless it was requested.
    pub story: Vec<String>,
}

impl Report {
    /// Returns the shell command that reruns this seed and prints its event log.
    #[must_use]
    pub fn replay(&self) -> String {
        format!(
            "STEADFAST_SEED={} STEADFAST_SCENARIO='{}' cargo test -p sim replay_store_seed -- --ignored --nocapture",
            self.seed, self.scenario
        )
    }
}

/// Runs a scenario with a seed.
#[must_use]
pub fn run(scenario: &Scenario, seed: u64, mutation: Option<Mutation>, keep_log: bool) -> Report {
    let simulation = Simulation::new(seed, mutation, keep_log);
    let mut runtime = SimRuntime::with_seed(seed);
    runtime.block_on(live(simulation.clone(), *scenario));
    // Drop the remaining tasks before the history is read.
    drop(runtime);
    report(scenario, seed, simulation.take_results())
}

fn report(scenario: &Scenario, seed: u64, results: Results) -> Report {
    let Results { history, mut counts, trace, story: log } = results;
    let terms: BTreeSet<u64> = history.leaders.iter().map(|(term, _)| *term).collect();
    let acknowledged = history.operations.values().filter(|operation| operation.answered.is_some());
    counts.insert("writes acknowledged", acknowledged.count() as u64);
    counts.insert("writes", history.operations.len() as u64);
    counts.insert("terms with a leader", terms.len() as u64);
    let violations = invariants::violations(&history);
    Report { seed, scenario: scenario.name, trace, violations, counts, story: log }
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

/// Forms the cluster before any fault is injected. `third` selects the kind of the third voter.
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
            // Members that the database does not list as nodes receive sealed entries. Only the third voter should.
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
        name: "sim".parse().expect("valid cluster name"),
        formed: Timestamp::from_unix_ms(1),
        ca_certificate: String::new(),
        ca_key: Secret::new(""),
        heartbeat_key: Secret::new(""),
    };
    // Tiebreakers require the newest protocol version.
    let protocol = if has_third_vote { PROTOCOL.newest() } else { PROTOCOL };
    proposal(0, Command::Form { cluster, node: new_node("n1", protocol) })
}

fn new_node(name: &str, protocol: ProtocolRange) -> NewNode {
    NewNode {
        name: name.parse().expect("valid node name"),
        endpoints: Vec::new(),
        certificate: name.to_owned(),
        protocol,
        software: SoftwareVersion::current(),
    }
}

fn admission_of_second() -> [Proposal; 2] {
    /// Operation numbers that clients never use.
    const NUMBERS: [u64; 2] = [u64::MAX - 1, u64::MAX];
    let create = token(NUMBERS[0]);
    let Command::CreateToken { token, secret_hash, .. } = create.clone() else { unreachable!("a token") };
    let admit = Command::Admit { token, secret_hash, node: new_node("n2", PROTOCOL) };
    [proposal(NUMBERS[0], create), proposal(NUMBERS[1], admit)]
}

/// Stops the clients, and waits until a new write is accepted and every member has applied it.
async fn converge(simulation: &Simulation) {
    // Let the clients continue for a while after the repair.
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

/// Completes a voter change whose proposer died midway by requesting it again, as the daemon's reconciler does.
async fn complete_change(simulation: &Simulation) {
    let Some(leader) = leader(simulation) else { return };
    let status = leader.raft_status();
    if status.changing {
        // The caller repeats this until the change is complete, so an error can be ignored.
        let _ = leader.change_voters(status.voters, Duration::from_secs(1)).await;
    }
}

async fn caught_up(simulation: &Simulation) -> bool {
    for _ in 0..20 {
        let states = members(simulation);
        let complete = leader(simulation).is_some_and(|leader| {
            let status = leader.raft_status();
            let witnesses = usize::from(witness::is_there(simulation) || place::is_there(simulation));
            !status.changing && states.len() + witnesses == status.voters.len() + status.learners.len()
        });
        if complete && states.windows(2).all(|pair| pair[0].1 == pair[1].1) {
            return true;
        }
        sleep(Duration::from_millis(50)).await;
    }
    false
}

/// Returns the states of all running members except the witness.
fn members(simulation: &Simulation) -> Vec<(NodeId, std::sync::Arc<ClusterState>)> {
    let Some(status) = leader(simulation).map(|leader| leader.raft_status()) else { return Vec::new() };
    let member = |node: &NodeId| status.voters.contains(node) || status.learners.contains(node);
    let has_state = |node: &NodeId| !witness::is_one(simulation, *node);
    let running = simulation.processes().into_iter().filter(|(node, _)| member(node) && has_state(node));
    running.map(|(node, process)| (node, process.engine.state())).collect()
}

fn why_not(simulation: &Simulation) -> String {
    let statuses = simulation.processes().into_iter().map(|(node, process)| {
        let status = process.engine.raft_status();
        format!(
            "{node:?}: {:?} term {} leader {:?} voters {:?} learners {:?} changing {} last {:?} applied {:?}",
            status.role,
            status.term,
            status.leader,
            status.voters,
            status.learners,
            status.changing,
            status.last_log,
            status.applied
        )
    });
    format!("no convergence within {CONVERGENCE_MAX:?}: {}", statuses.collect::<Vec<_>>().join("; "))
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
