//! Simulated clients. They submit writes, retry unanswered ones, and record the responses in the history.

use crate::history::{Operation, Response};
use crate::node::request_id;
use crate::simulation::{Simulation, now, sleep};
use model::desired::ClusterSpec;
use model::stored::{Actor, Command, CredentialKind, Outcome, Proposal, Role};
use model::{CredentialName, NodeId, Timestamp, TokenId};
use std::time::Duration;
use store::engine::ProposeError;

/// How long a client waits for a response before it tries another node.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(400);

/// The number of attempts after which a client abandons a write, whose outcome then remains unknown.
const ATTEMPTS_MAX: u32 = 12;

/// Submits writes until `clients_stop` is set.
pub(crate) async fn run_client(simulation: Simulation) {
    while !simulation.lock().clients_stop {
        write(&simulation, ATTEMPTS_MAX).await;
        let pause = simulation.rng.millis(10, 150);
        sleep(pause).await;
    }
}

/// Submits one write, with at most `attempts` attempts. Returns whether it got a response.
pub(crate) async fn write(simulation: &Simulation, attempts: u32) -> bool {
    let (number, what, command) = random_operation(simulation);
    let proposal = proposal(number, command);
    simulation
        .lock()
        .history
        .operations
        .insert(number, Operation { kind: what, invoked: now(), response: None });
    let mut leader_hint = None;
    for attempt in 0..attempts {
        let Some(node) = leader_hint.take().or_else(|| random_running_node(simulation)) else {
            sleep(simulation.rng.millis(10, 50)).await;
            continue;
        };
        match send_proposal(simulation, node, &proposal).await {
            Ok(outcome) => {
                record_response(simulation, number, node, &outcome);
                return true;
            }
            Err(leader) => leader_hint = leader,
        }
        // A retry goes to the current leader. The first retries are quick, so that they race with the original write.
        sleep(simulation.rng.millis(1, 20 * u64::from(attempt) + 2)).await;
    }
    simulation.log_event(format_args!("operation {number} abandoned"));
    false
}

/// Sends a proposal to one node. The error is the node to try next, if known.
async fn send_proposal(
    simulation: &Simulation,
    node: NodeId,
    proposal: &Proposal,
) -> Result<Outcome, Option<NodeId>> {
    let Some(process) = simulation.process(node) else { return Err(None) };
    let result = process.engine.propose(proposal.clone(), RESPONSE_TIMEOUT).await;
    // A machine that has lost power cannot send its response.
    if !process.power.is_on() {
        return Err(None);
    }
    match result {
        Ok(outcome) => {
            simulation.record_leaders();
            Ok(outcome)
        }
        Err(ProposeError::NotLeader { leader }) => Err(leader),
        Err(_) => Err(None),
    }
}

fn record_response(simulation: &Simulation, number: u64, node: NodeId, outcome: &Outcome) {
    let answer = match outcome {
        Outcome::Done { revision, .. } => Response::Done(*revision),
        Outcome::Refused(_) | Outcome::Nothing => Response::Refused,
    };
    simulation.log_event(format_args!("operation {number} answered by {node}: {answer:?}"));
    if let Some(operation) = simulation.lock().history.operations.get_mut(&number) {
        operation.response = Some((now(), answer));
    }
}

fn random_running_node(simulation: &Simulation) -> Option<NodeId> {
    let running: Vec<NodeId> = simulation.processes().into_iter().map(|(node, _)| node).collect();
    simulation.rng.pick(&running).copied()
}

/// Generates a random operation with a unique number. Returns the number, the kind and the command.
fn random_operation(simulation: &Simulation) -> (u64, &'static str, Command) {
    let number = {
        let mut inner = simulation.lock();
        inner.next_operation += 1;
        inner.next_operation
    };
    let (what, command) = match simulation.rng.between(0, 10) {
        0..5 => ("token", token(number)),
        5..8 => ("credential", credential(number)),
        _ => ("configure", configure(number)),
    };
    (number, what, command)
}

pub(crate) fn token(number: u64) -> Command {
    Command::CreateToken {
        token: TokenId(number.to_be_bytes()),
        secret_hash: "00".to_owned(),
        node: None,
        expires: Timestamp::from_unix_ms(u64::MAX / 2),
        witness: false,
    }
}

fn credential(number: u64) -> Command {
    let kind = CredentialKind::Token { hash: "00".to_owned() };
    Command::CreateCredential {
        name: credential_name(number),
        kind,
        role: Role::Administrator,
        expires: None,
    }
}

fn configure(number: u64) -> Command {
    // The size varies so that writes fill pages and are likely to be torn.
    let text = format!("# {number}\n{}", "#".repeat((number as usize * 97) % 3_000));
    let cluster = "sim".parse().expect("valid cluster name");
    Command::Configure { cluster, spec: ClusterSpec::default(), text, if_revision: None }
}

/// Returns the name of the credential that proposes an operation. An operation that creates a credential uses it too.
pub(crate) fn credential_name(number: u64) -> CredentialName {
    CredentialName::new(format!("o{number}")).expect("valid credential name")
}

pub(crate) fn proposal(number: u64, command: Command) -> Proposal {
    Proposal {
        request: request_id(number),
        at: Timestamp::from_unix_ms(now() / 1_000_000),
        actor: Actor::Credential(credential_name(number)),
        command,
    }
}
