//! Simulated clients. They submit writes, retry unanswered ones, and record the responses in the history.

use crate::history::{Answer, Operation};
use crate::node::request_of;
use crate::simulation::{Simulation, now, sleep};
use model::desired::ClusterSpec;
use model::stored::{Actor, Command, CredentialKind, Outcome, Proposal, Role};
use model::{CredentialName, NodeId, Timestamp, TokenId};
use std::time::Duration;
use store::engine::ProposeError;

/// How long a client waits for a response before it tries another node.
const PATIENCE: Duration = Duration::from_millis(400);

/// The number of attempts after which a client abandons a write, whose outcome then remains unknown.
const ATTEMPTS: u32 = 12;

/// Submits writes until `clients_stop` is set.
pub(crate) async fn client(simulation: Simulation) {
    while !simulation.lock().clients_stop {
        write(&simulation, ATTEMPTS).await;
        let pause = simulation.dice.millis(10, 150);
        sleep(pause).await;
    }
}

/// Submits one write, with at most `attempts` attempts. Returns whether it got a response.
pub(crate) async fn write(simulation: &Simulation, attempts: u32) -> bool {
    let (number, what, command) = draw(simulation);
    let proposal = proposal(number, command);
    simulation.lock().history.operations.insert(number, Operation { what, invoked: now(), answered: None });
    let mut leader_hint = None;
    for attempt in 0..attempts {
        let Some(node) = leader_hint.take().or_else(|| anybody(simulation)) else {
            sleep(simulation.dice.millis(10, 50)).await;
            continue;
        };
        match ask(simulation, node, &proposal).await {
            Ok(outcome) => {
                answered(simulation, number, node, &outcome);
                return true;
            }
            Err(leader) => leader_hint = leader,
        }
        // A retry goes to the current leader. The first retries are quick, so that they race with the original write.
        sleep(simulation.dice.millis(1, 20 * u64::from(attempt) + 2)).await;
    }
    simulation.note(format_args!("operation {number} abandoned"));
    false
}

/// Sends a proposal to one node. The error is the node to try next, if known.
async fn ask(simulation: &Simulation, node: NodeId, proposal: &Proposal) -> Result<Outcome, Option<NodeId>> {
    let Some(process) = simulation.process(node) else { return Err(None) };
    let result = process.engine.propose(proposal.clone(), PATIENCE).await;
    // A machine that has lost power cannot send its response.
    if !process.power.is_on() {
        return Err(None);
    }
    match result {
        Ok(outcome) => {
            simulation.note_leaders();
            Ok(outcome)
        }
        Err(ProposeError::NotLeader { leader }) => Err(leader),
        Err(_) => Err(None),
    }
}

fn answered(simulation: &Simulation, number: u64, node: NodeId, outcome: &Outcome) {
    let answer = match outcome {
        Outcome::Done { revision, .. } => Answer::Done(*revision),
        Outcome::Refused(_) | Outcome::Nothing => Answer::Refused,
    };
    simulation.note(format_args!("operation {number} answered by {node}: {answer:?}"));
    if let Some(operation) = simulation.lock().history.operations.get_mut(&number) {
        operation.answered = Some((now(), answer));
    }
}

fn anybody(simulation: &Simulation) -> Option<NodeId> {
    let running: Vec<NodeId> = simulation.processes().into_iter().map(|(node, _)| node).collect();
    simulation.dice.pick(&running).copied()
}

/// Generates a random operation with a unique number. Returns the number, the kind and the command.
fn draw(simulation: &Simulation) -> (u64, &'static str, Command) {
    let number = {
        let mut inner = simulation.lock();
        inner.next_operation += 1;
        inner.next_operation
    };
    let (what, command) = match simulation.dice.between(0, 10) {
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
    Command::CreateCredential { name: name(number), kind, role: Role::Administrator, expires: None }
}

fn configure(number: u64) -> Command {
    // The size varies so that writes fill pages and are likely to be torn.
    let text = format!("# {number}\n{}", "#".repeat((number as usize * 97) % 3_000));
    let cluster = "sim".parse().expect("valid cluster name");
    Command::Configure { cluster, spec: ClusterSpec::default(), text, if_revision: None }
}

/// Returns the name of the credential that proposes an operation. An operation that creates a credential uses it too.
pub(crate) fn name(number: u64) -> CredentialName {
    CredentialName::new(format!("o{number}")).expect("valid credential name")
}

pub(crate) fn proposal(number: u64, command: Command) -> Proposal {
    Proposal {
        request: request_of(number),
        at: Timestamp::from_unix_ms(now() / 1_000_000),
        actor: Actor::Credential(name(number)),
        command,
    }
}
