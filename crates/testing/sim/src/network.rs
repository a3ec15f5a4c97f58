//! A simulated network that delays, drops and duplicates messages. Each direction of a link can be cut separately.

use crate::disk::Power;
use crate::exchange;
use crate::history::Nanos;
use crate::runtime::Machines;
use crate::simulation::{Simulation, now, sleep, spawn};
use futures::future::pending;
use model::NodeId;
use openraft::async_runtime::AsyncRuntime;
use std::collections::BTreeSet;
use std::time::Duration;
use store::engine::{BoxFuture, Transport, TransportError};

/// The current faults of the network.
#[derive(Debug, Clone)]
pub struct Weather {
    /// The (sender, recipient) pairs whose messages are dropped.
    pub cuts: BTreeSet<(NodeId, NodeId)>,
    /// The percentage of messages that are lost.
    pub loss: u64,
    /// The percentage of requests that are delivered again later.
    pub repeats: u64,
    /// The maximum one-way delay in microseconds.
    pub delay_micros: u64,
}

impl Weather {
    /// Returns the conditions of a healthy data center network.
    #[must_use]
    pub fn fair() -> Self {
        Self { cuts: BTreeSet::new(), loss: 0, repeats: 0, delay_micros: 500 }
    }
}

/// The transport of one incarnation of a node.
pub(crate) struct Wire {
    pub(crate) simulation: Simulation,
    pub(crate) from: NodeId,
    pub(crate) power: Power,
}

impl Transport for Wire {
    fn send(
        &self,
        to: NodeId,
        message: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        let (simulation, from, power) = (self.simulation.clone(), self.from, self.power.clone());
        Box::pin(async move {
            let exchange = exchange(&simulation, from, &power, to, message);
            Machines::timeout(timeout, exchange)
                .await
                .unwrap_or_else(|_| Err(TransportError::Interrupted("request timed out".to_owned())))
        })
    }
}

async fn exchange(
    simulation: &Simulation,
    from: NodeId,
    power: &Power,
    to: NodeId,
    message: Vec<u8>,
) -> Result<Vec<u8>, TransportError> {
    if !power.is_on() {
        return pending().await;
    }
    simulation.note(format_args!(
        "{from}>{to} {} bytes {}",
        message.len(),
        &blake3::hash(&message).to_hex()[..8]
    ));
    if message.starts_with(SNAPSHOT) {
        simulation.count("snapshots sent");
    }
    let sent = now();
    pass(simulation, from, to).await;
    let duplicate_percent = simulation.lock().weather.repeats;
    if simulation.dice.percent(duplicate_percent) {
        repeat(simulation, from, to, message.clone(), sent);
    }
    let Some(recipient) = simulation.process(to) else {
        return Err(TransportError::Unreachable("connection refused".to_owned()));
    };
    let arrived = now();
    recipient.fence.note_contact();
    let response = recipient.engine.handle(from, &message).await;
    if !recipient.power.is_on() {
        return pending().await;
    }
    let recorded = exchange::note(simulation, (from, to), (sent, arrived), &message, response.as_deref());
    pass(simulation, to, from).await;
    if let Some(sender) = simulation.process(from) {
        sender.fence.note_answer();
    }
    match response {
        Ok(response) => {
            exchange::came_back(simulation, recorded);
            Ok(response)
        }
        Err(refused) => {
            simulation.alarm(format!("{to:?} rejected a message from {from:?}: {refused}"));
            Err(TransportError::Interrupted(refused.to_string()))
        }
    }
}

/// The prefix of a snapshot message.
const SNAPSHOT: &[u8] = b"{\"version\":1,\"body\":{\"snapshot\"";

/// Simulates the one-way transit of a message. Never returns if the message is lost.
pub(crate) async fn pass(simulation: &Simulation, from: NodeId, to: NodeId) {
    let conditions = simulation.lock().weather.clone();
    sleep(simulation.dice.micros(50, conditions.delay_micros)).await;
    let cut = simulation.lock().weather.cuts.contains(&(from, to));
    if cut || simulation.dice.percent(conditions.loss) {
        pending::<()>().await;
    }
}

/// Delivers a request a second time after a delay, when it may be obsolete.
fn repeat(simulation: &Simulation, from: NodeId, to: NodeId, message: Vec<u8>, sent: Nanos) {
    let simulation = simulation.clone();
    spawn(async move {
        sleep(simulation.dice.millis(0, 400)).await;
        if let Some(recipient) = simulation.process(to) {
            let arrived = now();
            recipient.fence.note_contact();
            // The response to a duplicate is recorded but not delivered.
            let response = recipient.engine.handle(from, &message).await;
            if recipient.power.is_on() {
                exchange::note(&simulation, (from, to), (sent, arrived), &message, response.as_deref());
            }
        }
    });
}
