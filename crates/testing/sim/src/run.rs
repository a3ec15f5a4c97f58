//! One run: forms a cluster, injects faults, repairs them, and checks the invariants.

use crate::client::{proposal, run_client, token, write};
use crate::history::MemberState;
use crate::invariants;
use crate::nemesis::{down_nodes, heal, inject_faults};
use crate::node::{hash, operation_number};
use crate::runtime::FaultRuntime;
use crate::scenario::{Mutation, Scenario, ThirdVoter};
use crate::simulation::{Results, SimEngine, Simulation, sleep, spawn};
use crate::vote_storage;
use crate::witness;
use model::stored::{
    ClusterRecord, ClusterState, Command, NewNode, PROTOCOL, Proposal, ProtocolRange, SoftwareVersion,
};
use model::{ClusterId, NodeId, RequestId, Secret, Timestamp};
use openraft::async_runtime::AsyncRuntime;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::engine::Role;

/// The number of concurrent clients.
const CLIENTS: usize = 3;

/// The cluster must work again this long after the last fault. This covers several elections, the detection of an
/// unresponsive leader, reconnections and a snapshot transfer. It is generous, because a tight bound would cause
/// spurious failures.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(20);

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
    pub log: Vec<String>,
}

impl Report {
    /// Returns the shell command that reruns this seed and prints its event log.
    pub fn replay_command(&self) -> String {
        format!(
            "STEADFAST_SEED={} STEADFAST_SCENARIO='{}' cargo test -p sim replay_store_seed -- --ignored --nocapture",
            self.seed, self.scenario
        )
    }
}

/// Runs a scenario with a seed.
pub fn run(scenario: &Scenario, seed: u64, mutation: Option<Mutation>, keep_log: bool) -> Report {
    let simulation = Simulation::new(seed, mutation, keep_log);
    let mut runtime = FaultRuntime::with_seed(seed);
    runtime.block_on(run_scenario(simulation.clone(), *scenario));
    // Drop the remaining tasks before the history is read.
    drop(runtime);
    report(scenario, seed, simulation.take_results())
}

fn report(scenario: &Scenario, seed: u64, results: Results) -> Report {
    let Results { history, mut counts, trace, log } = results;
    let terms: BTreeSet<u64> = history.leaders.iter().map(|(term, _)| *term).collect();
    let acknowledged = history.operations.values().filter(|operation| operation.response.is_some());
    counts.insert("writes acknowledged", acknowledged.count() as u64);
    counts.insert("writes", history.operations.len() as u64);
    counts.insert("terms with a leader", terms.len() as u64);
    let violations = invariants::violations(&history);
    Report { seed, scenario: scenario.name, trace, violations, counts, log }
}

async fn run_scenario(simulation: Simulation, scenario: Scenario) {
    form_cluster(&simulation, scenario.third).await;
    match scenario.third {
        ThirdVoter::Node => {}
        ThirdVoter::Absent => spawn(witness::hand_over_vote_periodically(simulation.clone())),
        ThirdVoter::Witness => spawn(witness::reconcile_voters(simulation.clone())),
        ThirdVoter::Storage | ThirdVoter::Fence => spawn(vote_storage::reconcile_voters(simulation.clone())),
    }
    for _ in 0..CLIENTS {
        spawn(run_client(simulation.clone()));
    }
    inject_faults(&simulation, &scenario).await;
    heal(&simulation).await;
    let converged = FaultRuntime::timeout(CONVERGENCE_TIMEOUT, converge(&simulation)).await;
    let converged = converged.map_err(|_| describe_non_convergence(&simulation));
    let members = members(&simulation);
    let mut inner = simulation.lock();
    inner.history.end.converged = converged;
    for (node, state) in members {
        inner.history.end.members.insert(node, member_state(&state));
    }
}

/// Forms the cluster before any fault is injected. `third` selects the kind of the third voter.
pub(crate) async fn form_cluster(simulation: &Simulation, third: ThirdVoter) {
    let (with_witness, with_place) =
        (third == ThirdVoter::Witness, matches!(third, ThirdVoter::Storage | ThirdVoter::Fence));
    simulation.lock().has_fences = third == ThirdVoter::Fence;
    let count = if with_place || third == ThirdVoter::Absent { 2 } else { 3 };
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
        while first
            .engine
            .propose(form_proposal(third != ThirdVoter::Node), Duration::from_secs(1))
            .await
            .is_err()
        {
            sleep(Duration::from_millis(20)).await;
        }
        if third != ThirdVoter::Node {
            // Members that the database does not list as nodes receive sealed entries. Only the third voter should.
            for admission in second_node_admission() {
                first.engine.propose(admission, Duration::from_secs(5)).await.ok()?;
            }
        }
        for node in &nodes[1..] {
            first.engine.add_learner(*node, Duration::from_secs(5)).await.ok()?;
        }
        if third == ThirdVoter::Absent {
            let confirm = proposal(u64::MAX - 2, Command::Confirm { node: NodeId(2) });
            return first.engine.propose(confirm, Duration::from_secs(5)).await.ok().map(drop);
        }
        if with_place {
            let place = proposal(u64::MAX - 2, vote_storage::create_record(simulation));
            first.engine.propose(place, Duration::from_secs(5)).await.ok()?;
            first.engine.add_learner(NodeId(3), Duration::from_secs(5)).await.ok()?;
        }
        first.engine.change_voters((1..=3).map(NodeId).collect(), Duration::from_secs(5)).await.ok()
    };
    if forming.await.is_none() {
        simulation.raise_alarm("three healthy nodes did not form a cluster".to_owned());
    }
}

fn form_proposal(has_third_vote: bool) -> Proposal {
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

fn second_node_admission() -> [Proposal; 2] {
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
        simulation.reap_processes();
        for node in down_nodes(simulation) {
            simulation.start(node).await;
        }
        simulation.record_leaders();
        simulation.check_no_reported_losses();
        if !witness::is_configured(simulation) && !vote_storage::is_configured(simulation) {
            complete_change(simulation).await;
        }
        if write(simulation, 1).await && wait_until_caught_up(simulation).await {
            return;
        }
    }
}

/// The leader of the latest term. A leader that has been removed may never learn of its successor.
fn latest_leader(simulation: &Simulation) -> Option<SimEngine> {
    let engines = simulation.processes().into_iter().map(|(_, process)| process.engine);
    engines
        .filter(|engine| engine.raft_status().role == Role::Leader)
        .max_by_key(|engine| engine.raft_status().term)
}

/// Completes a voter change whose proposer died midway by requesting it again, as the daemon's reconciler does.
async fn complete_change(simulation: &Simulation) {
    let Some(leader) = latest_leader(simulation) else { return };
    let status = leader.raft_status();
    if status.changing {
        // The caller repeats this until the change is complete, so an error can be ignored.
        let _ = leader.change_voters(status.voters, Duration::from_secs(1)).await;
    }
}

async fn wait_until_caught_up(simulation: &Simulation) -> bool {
    for _ in 0..20 {
        let states = members(simulation);
        let complete = latest_leader(simulation).is_some_and(|leader| {
            let status = leader.raft_status();
            let witnesses =
                usize::from(witness::is_configured(simulation) || vote_storage::is_configured(simulation));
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
    let Some(status) = latest_leader(simulation).map(|leader| leader.raft_status()) else {
        return Vec::new();
    };
    let member = |node: &NodeId| status.voters.contains(node) || status.learners.contains(node);
    let has_state = |node: &NodeId| !witness::is_witness(simulation, *node);
    let running = simulation.processes().into_iter().filter(|(node, _)| member(node) && has_state(node));
    running.map(|(node, process)| (node, process.engine.state())).collect()
}

fn describe_non_convergence(simulation: &Simulation) -> String {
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
    format!("no convergence within {CONVERGENCE_TIMEOUT:?}: {}", statuses.collect::<Vec<_>>().join("; "))
}

fn member_state(state: &ClusterState) -> MemberState {
    let tokens = state.tokens.keys().map(|token| {
        let mut request = [0; 16];
        request[..8].copy_from_slice(&token.0);
        operation_number(RequestId(request))
    });
    let credentials = state
        .credentials
        .keys()
        .filter_map(|credential| credential.as_str().trim_start_matches('o').parse().ok());
    MemberState {
        revision: state.revision,
        hash: hash(state),
        applied_operations: tokens.chain(credentials).collect(),
    }
}
