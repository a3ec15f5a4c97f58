//! Executes the steps of a plan, as writes to the database and orders to the nodes.

use super::{PlanExecution, queue_step_results};
use crate::peer_endpoints;
use crate::running::orders::{ORDERS, OrderResult, execute_orders};
use execution::executor::Request;
use execution::leader::{ORDER_TIMEOUT, StepResult};
use execution::{Dispatch, Order, RequestKey};
use model::stored::{Actor, Command, NewOwner, Outcome, Proposal};
use model::{NodeId, RequestId};
use node_data::clock;
use peer_network::links::CallError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::runtime::Handle;

/// Runs steps on the daemon's runtime, concurrently with the planning thread.
pub(super) struct StepDispatcher {
    pub(super) executor: Arc<PlanExecution>,
    pub(super) runtime: Handle,
}

/// The maximum number of group assignments in one command. A node applies them without a pause for heartbeats.
const OWNER_BATCH_MAX: usize = 500;

/// A smaller batch is not paced, so that the takeover of a few groups does not wait for a large edit.
const PACED_BATCH_MIN: usize = 100;

/// The maximum number of orders in one request.
const ORDER_BATCH_MAX: usize = 100;

impl StepDispatcher {
    /// Dispatches steps, and queues their results for the executor. `batching`: all members support batched requests.
    pub(super) fn dispatch(&self, steps: Vec<(RequestKey, Dispatch)>, batching: bool) {
        let mut owners = Vec::new();
        let mut orders: BTreeMap<NodeId, Vec<(RequestKey, Order)>> = BTreeMap::new();
        for (key, dispatch) in steps {
            tracing::debug!(?key, "step dispatched");
            match Request::from(dispatch) {
                Request::Order(node, order) => orders.entry(node).or_default().push((key, order)),
                Request::Write(command) => match *command {
                    Command::Own { group, node, if_generation, failover } => {
                        owners.push((key, NewOwner { group, node, if_generation, failover }));
                    }
                    command => self.write(key, command),
                },
            }
        }
        for batch in owners.chunks(if batching { OWNER_BATCH_MAX } else { 1 }) {
            self.runtime.spawn(assign_groups(self.executor.clone(), batch.to_vec()));
        }
        for (target, orders) in orders {
            self.executor.leading.reachability().record_order_sent(target);
            for batch in orders.chunks(if batching { ORDER_BATCH_MAX } else { 1 }) {
                self.runtime.spawn(dispatch_orders(self.executor.clone(), target, batch.to_vec()));
            }
        }
    }

    fn write(&self, key: RequestKey, command: Command) {
        let executor = self.executor.clone();
        self.runtime.spawn(async move {
            let result = write(&executor, command).await;
            queue_step_results(&executor.leading, vec![(key, result)]);
        });
    }

    /// Writes a command that clears failures. If the write fails, the leader requests it again.
    pub(super) fn clear_failures(&self, command: Command) {
        let executor = self.executor.clone();
        self.runtime.spawn(async move {
            write(&executor, command).await;
            executor.leading.wake();
        });
    }
}

/// Assigns groups to nodes. The assignments of a clone's instances expect the same generation, so only one can succeed.
/// The others are not proposed, and the next plan repeats them.
async fn assign_groups(executor: Arc<PlanExecution>, owners: Vec<(RequestKey, NewOwner)>) {
    let mut seen = BTreeSet::new();
    let (first, others): (Vec<_>, Vec<_>) =
        owners.into_iter().partition(|(_, owner)| seen.insert((owner.group.clone(), owner.if_generation)));
    let mut results = match first.len() {
        PACED_BATCH_MIN.. => executor.large_writes.run(write_assignments(&executor, first)).await,
        _ => write_assignments(&executor, first).await,
    };
    results.extend(others.into_iter().map(|(key, _)| (key, StepResult::Refused)));
    queue_step_results(&executor.leading, results);
}

/// Writes the assignments as one batch. If that is rejected, each assignment is retried individually.
async fn write_assignments(
    executor: &Arc<PlanExecution>,
    owners: Vec<(RequestKey, NewOwner)>,
) -> Vec<(RequestKey, StepResult)> {
    if owners.len() > 1 {
        let all = owners.iter().map(|(_, owner)| owner.clone()).collect();
        let result = write(executor, Command::OwnAll { owners: all }).await;
        if !matches!(result, StepResult::Refused) {
            return owners.into_iter().map(|(key, _)| (key, result)).collect();
        }
    }
    let each = owners.into_iter().map(|(key, owner)| {
        let NewOwner { group, node: owner_id, if_generation, failover } = owner;
        let command = Command::Own { group, node: owner_id, if_generation, failover };
        async { (key, write(executor, command).await) }
    });
    futures::future::join_all(each).await
}

async fn dispatch_orders(executor: Arc<PlanExecution>, whom: NodeId, orders: Vec<(RequestKey, Order)>) {
    let refused = |order: &Order, why: &dyn std::fmt::Display| {
        let (whom, why) = (executor.node.members.name(whom), why.to_string());
        tracing::info!(%whom, action = %order.action, group = %order.group, why, "order rejected");
        StepResult::Refused
    };
    let results = match send_orders(&executor, whom, &orders).await {
        Ok(responses) => {
            let results = orders.into_iter().zip(responses).map(|((key, order), response)| match response {
                Ok((incarnation, number)) => (key, StepResult::Ordered(incarnation, number)),
                Err(error) => (key, refused(&order, &error)),
            });
            results.collect()
        }
        Err(error) => orders.into_iter().map(|(key, order)| (key, refused(&order, &error))).collect(),
    };
    queue_step_results(&executor.leading, results);
}

/// A failure that affects all orders of one request.
#[derive(Debug, thiserror::Error)]
enum SendOrdersError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("received {responses} responses to {orders} orders")]
    ResponseCount { responses: usize, orders: usize },
}

/// Sends orders to a node, and returns its response to each.
async fn send_orders(
    executor: &Arc<PlanExecution>,
    target: NodeId,
    orders: &[(RequestKey, Order)],
) -> Result<Vec<OrderResult>, SendOrdersError> {
    let node = &executor.node;
    let permits = executor.order_semaphore(target);
    let _permit = permits.acquire().await;
    let all: Vec<&Order> = orders.iter().map(|(_, order)| order).collect();
    if Some(target) == node.id() {
        if all.iter().any(|order| !executor.running.has_applied(order.revision))
            && let Ok(state) = node.state()
        {
            crate::leases::renewal::on_database_applied(&executor.leases, target, &state);
        }
        return Ok(execute_orders(&executor.running, &all).await);
    }
    let responses = match orders {
        [(_, order)] => {
            let response = node.call(target, peer_endpoints::ORDER, order, ORDER_TIMEOUT).await;
            response.map(|response| vec![Ok(response)])
        }
        _ => node.call(target, ORDERS, &all, ORDER_TIMEOUT).await,
    }?;
    if responses.len() != orders.len() {
        return Err(SendOrdersError::ResponseCount { responses: responses.len(), orders: orders.len() });
    }
    Ok(responses)
}

/// Proposes a command locally. It is never forwarded, because another leader would have its own plan.
async fn write(executor: &Arc<PlanExecution>, command: Command) -> StepResult {
    let node = &executor.node;
    let Some(engine) = node.engine() else { return StepResult::NotWritten };
    let (request, actor) = (RequestId(clock::random()), Actor::Node(node.name().clone()));
    let what = command.verb();
    let proposal = Proposal { request, at: clock::wall(), actor, command };
    let writes = &executor.writes_in_flight;
    writes.fetch_add(1, Ordering::Relaxed);
    let outcome = node.propose_locally(&engine, proposal).await;
    let is_last = writes.fetch_sub(1, Ordering::Relaxed) == 1;
    match outcome {
        Ok(Outcome::Done { revision, .. }) => {
            // Announce the commit now instead of with the next heartbeat, unless another pending write will do so.
            if is_last {
                engine.send_heartbeat_now().await;
            }
            StepResult::Done(revision)
        }
        Ok(refused) => {
            tracing::info!(what, %refused, "the cluster database rejected a step");
            StepResult::Refused
        }
        Err(error) => {
            tracing::info!(what, %error, "could not write a step to the cluster database");
            StepResult::NotWritten
        }
    }
}
