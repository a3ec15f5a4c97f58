//! Records the messages of leaders and the responses of voters, as an outside observer of the network.
//!
//! Messages are parsed as plain JSON, so that the oracles do not depend on the store's types or rules.

use crate::history::{Exchange, Nanos};
use crate::simulation::{Simulation, now};
use model::NodeId;
use serde_json::Value;

/// The prefixes of messages that only a leader sends.
const LEADER_MESSAGE_PREFIXES: [&[u8]; 2] =
    [b"{\"version\":1,\"body\":{\"append\"", b"{\"version\":1,\"body\":{\"snapshot\""];

/// Records a message that has just been answered, if a leader sent it. Returns its index in the history.
pub(crate) fn record<E>(
    simulation: &Simulation,
    (from, to): (NodeId, NodeId),
    (sent, arrived): (Nanos, Nanos),
    message: &[u8],
    response: Result<&[u8], E>,
) -> Option<usize> {
    let response = response.ok()?;
    if !LEADER_MESSAGE_PREFIXES.iter().any(|prefix| message.starts_with(prefix)) {
        return None;
    }
    let message: Value = serde_json::from_slice(message).ok()?;
    let response: Value = serde_json::from_slice(response).ok()?;
    let number = |pointer: &str| message.pointer(pointer).and_then(Value::as_u64);
    let term = number("/body/append/request/vote/leader_id/term")
        .or_else(|| number("/body/snapshot/vote/leader_id/term"))?;
    let body = response.pointer("/body")?;
    let appended = body.get("append").is_some_and(|reply| reply.get("HigherVote").is_none());
    // A node that rejects a snapshot responds with its own, higher term.
    let follows = body.pointer("/snapshot/vote/leader_id/term").and_then(Value::as_u64);
    let accepted = appended || follows.is_some_and(|follows| follows <= term);
    let response = accepted.then(|| (now(), body.get("evidence_ns").and_then(Value::as_u64)));
    let mut inner = simulation.lock();
    let exchanges = &mut inner.history.exchanges;
    exchanges.push(Exchange { from, to, term, sent, arrived, response_arrived: None, accepted: response });
    Some(exchanges.len() - 1)
}

/// Records that the response has reached the leader.
pub(crate) fn record_response_arrival(simulation: &Simulation, recorded: Option<usize>) {
    let mut inner = simulation.lock();
    if let Some(exchange) = recorded.and_then(|index| inner.history.exchanges.get_mut(index)) {
        exchange.response_arrived = Some(now());
    }
}
