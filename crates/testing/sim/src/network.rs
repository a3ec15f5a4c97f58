//! A simulated network that delays, drops and duplicates messages. Each direction of a link can be cut separately.

use crate::disk::Power;
use crate::exchange;
use crate::history::Nanos;
use crate::runtime::FaultRuntime;
use crate::simulation::{Simulation, now, sleep, spawn};
use futures::future::pending;
use model::NodeId;
use openraft::async_runtime::AsyncRuntime;
use std::collections::BTreeSet;
use std::time::Duration;
use store::engine::{BoxFuture, Transport, TransportError};

/// The current faults of the network.
#[derive(Debug, Clone)]
pub struct NetworkConditions {
    /// The (sender, recipient) pairs whose messages are dropped.
    pub cuts: BTreeSet<(NodeId, NodeId)>,
    /// The percentage of messages that are lost.
    pub loss_percent: u64,
    /// The percentage of requests that are delivered again later.
    pub duplicate_percent: u64,
    /// The maximum one-way delay in microseconds.
    pub delay_micros: u64,
}

impl NetworkConditions {
    /// Returns the conditions of a healthy data center network.
    pub fn healthy() -> Self {
        Self { cuts: BTreeSet::new(), loss_percent: 0, duplicate_percent: 0, delay_micros: 500 }
    }
}

/// The transport of one incarnation of a node.
pub(crate) struct SimTransport {
    pub(crate) simulation: Simulation,
    pub(crate) from: NodeId,
    pub(crate) power: Power,
}

impl Transport for SimTransport {
    fn send(
        &self,
        to: NodeId,
        message: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        let (simulation, from, power) = (self.simulation.clone(), self.from, self.power.clone());
        Box::pin(async move {
            let exchange = exchange(&simulation, from, &power, to, message);
            FaultRuntime::timeout(timeout, exchange)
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
    simulation.log_event(format_args!(
        "{from}>{to} {} bytes {}",
        message.len(),
        &blake3::hash(&message).to_hex()[..8]
    ));
    if message.starts_with(SNAPSHOT_PREFIX) {
        simulation.count_event("snapshots sent");
    }
    let sent = now();
    transmit(simulation, from, to).await;
    let duplicate_percent = simulation.lock().network.duplicate_percent;
    if simulation.rng.percent(duplicate_percent) {
        deliver_duplicate(simulation, from, to, message.clone(), sent);
    }
    let Some(recipient) = simulation.process(to) else {
        return Err(TransportError::Unreachable("connection refused".to_owned()));
    };
    let arrived = now();
    recipient.fence.record_request();
    let response = recipient.engine.handle(from, &message).await;
    if !recipient.power.is_on() {
        return pending().await;
    }
    let recorded = exchange::record(simulation, (from, to), (sent, arrived), &message, response.as_deref());
    transmit(simulation, to, from).await;
    if let Some(sender) = simulation.process(from) {
        sender.fence.record_response();
    }
    match response {
        Ok(response) => {
            exchange::record_response_arrival(simulation, recorded);
            Ok(response)
        }
        Err(refused) => {
            simulation.raise_alarm(format!("{to:?} rejected a message from {from:?}: {refused}"));
            Err(TransportError::Interrupted(refused.to_string()))
        }
    }
}

/// The prefix of a snapshot message.
const SNAPSHOT_PREFIX: &[u8] = b"{\"version\":1,\"body\":{\"snapshot\"";

/// Simulates the one-way transit of a message. Never returns if the message is lost.
pub(crate) async fn transmit(simulation: &Simulation, from: NodeId, to: NodeId) {
    let conditions = simulation.lock().network.clone();
    sleep(simulation.rng.micros(50, conditions.delay_micros)).await;
    let cut = simulation.lock().network.cuts.contains(&(from, to));
    if cut || simulation.rng.percent(conditions.loss_percent) {
        pending::<()>().await;
    }
}

/// Delivers a request a second time after a delay, when it may be obsolete.
fn deliver_duplicate(simulation: &Simulation, from: NodeId, to: NodeId, message: Vec<u8>, sent: Nanos) {
    let simulation = simulation.clone();
    spawn(async move {
        sleep(simulation.rng.millis(0, 400)).await;
        if let Some(recipient) = simulation.process(to) {
            let arrived = now();
            recipient.fence.record_request();
            // The response to a duplicate is recorded but not delivered.
            let response = recipient.engine.handle(from, &message).await;
            if recipient.power.is_on() {
                exchange::record(&simulation, (from, to), (sent, arrived), &message, response.as_deref());
            }
        }
    });
}
