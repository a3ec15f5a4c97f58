//! Asking the database and the nodes for what a plan wants now.

use super::answered;
use crate::node::Node;
use execution::executor::Request;
use execution::leader::{ORDER_TIMEOUT, StepResult};
use execution::{Dispatch, Key, Order};
use model::stored::{Actor, Command, NewOwner, Outcome, Proposal};
use model::{GroupName, Incarnation, NodeId, RequestId};
use node_data::clock;
use peer_network::paths;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::runtime::Handle;

/// Takes steps on the daemon's runtime, beside the thread that plans.
pub(super) struct Steps {
    pub(super) node: Arc<Node>,
    pub(super) runtime: Handle,
}

/// Groups that are given to nodes by one command. All of a thousand would be a long message in the way of heartbeats.
const OWNERS_IN_A_COMMAND: usize = 250;

/// Orders in one message.
const ORDERS_IN_A_MESSAGE: usize = 100;

impl Steps {
    /// Asks, and tells the executor what became of it. `together`: every member knows the messages for several steps.
    pub(super) fn take(&self, taken: Vec<(Key, Dispatch)>, together: bool) {
        let mut owners = Vec::new();
        let mut orders: BTreeMap<NodeId, Vec<(Key, Order)>> = BTreeMap::new();
        for (key, dispatch) in taken {
            tracing::debug!(?key, "asked");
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
        for some in owners.chunks(if together { OWNERS_IN_A_COMMAND } else { 1 }) {
            self.runtime.spawn(give_groups(self.node.clone(), some.to_vec()));
        }
        for (whom, orders) in orders {
            self.node.leading.reachability().order_sent(whom);
            for some in orders.chunks(if together { ORDERS_IN_A_MESSAGE } else { 1 }) {
                self.runtime.spawn(give_orders(self.node.clone(), whom, some.to_vec()));
            }
        }
    }

    fn write(&self, key: Key, command: Command) {
        let node = self.node.clone();
        self.runtime.spawn(async move {
            let result = write(&node, command).await;
            answered(&node, vec![(key, result)]);
        });
    }

    /// Forgets the failures of a group. One that is not written is asked for again.
    pub(super) fn clear_failures(&self, group: GroupName) {
        let node = self.node.clone();
        self.runtime.spawn(async move {
            write(&node, Command::ClearFailures { group, resource: None, node: None }).await;
            node.leading.wake();
        });
    }
}

/// Gives groups to nodes. If one of several is refused, each is asked for by itself.
async fn give_groups(node: Arc<Node>, owners: Vec<(Key, NewOwner)>) {
    if owners.len() > 1 {
        let all = owners.iter().map(|(_, owner)| owner.clone()).collect();
        let result = write(&node, Command::OwnAll { owners: all }).await;
        if !matches!(result, StepResult::Refused) {
            return answered(&node, owners.into_iter().map(|(key, _)| (key, result)).collect());
        }
    }
    let each = owners.into_iter().map(|(key, owner)| {
        let NewOwner { group, node: whom, if_generation, failover } = owner;
        let command = Command::Own { group, node: whom, if_generation, failover };
        async { (key, write(&node, command).await) }
    });
    let results = futures::future::join_all(each).await;
    answered(&node, results);
}

async fn give_orders(node: Arc<Node>, whom: NodeId, orders: Vec<(Key, Order)>) {
    let answers = ordered(&node, whom, &orders).await;
    let results = orders.into_iter().zip(answers).map(|((key, order), answer)| match answer {
        Ok((incarnation, number)) => (key, StepResult::Ordered(incarnation, number)),
        Err(why) => {
            let whom = node.book.name(whom);
            tracing::info!(%whom, action = %order.action, group = %order.group, why, "an order was not followed");
            (key, StepResult::Refused)
        }
    });
    let results = results.collect();
    answered(&node, results);
}

/// A node's answer to each order.
async fn ordered(
    node: &Arc<Node>,
    whom: NodeId,
    orders: &[(Key, Order)],
) -> Vec<Result<(Incarnation, u64), String>> {
    let turns = node.leading.turns(whom);
    let _turn = turns.acquire().await;
    let all: Vec<&Order> = orders.iter().map(|(_, order)| order).collect();
    if Some(whom) == node.id() {
        return crate::running::orders(node, &all).await;
    }
    let answers = match orders {
        [(_, order)] => {
            let answer = node.call_json::<(Incarnation, u64)>(whom, paths::ORDER, order, ORDER_TIMEOUT).await;
            answer.map(|answer| vec![Ok(answer)])
        }
        _ => node.call_json::<Vec<_>>(whom, paths::ORDERS, &all, ORDER_TIMEOUT).await,
    };
    let nothing = |why: String| vec![Err(why); orders.len()];
    match answers {
        Ok(answers) if answers.len() == orders.len() => answers,
        Ok(answers) => nothing(format!("{} answers to {} orders", answers.len(), orders.len())),
        Err(error) => nothing(error.to_string()),
    }
}

/// Proposed here and nowhere else: another leader has its own plan.
async fn write(node: &Arc<Node>, command: Command) -> StepResult {
    let Some(engine) = node.engine() else { return StepResult::NotWritten };
    let (request, actor) = (RequestId(clock::random()), Actor::Node(node.name().clone()));
    let what = command.verb();
    let proposal = Proposal { request, at: clock::wall(), actor, command };
    let writes = &node.leading.writes;
    writes.fetch_add(1, Ordering::Relaxed);
    let outcome = node.propose_here(&engine, proposal).await;
    let is_last = writes.fetch_sub(1, Ordering::Relaxed) == 1;
    match outcome {
        Ok(Outcome::Done { revision, .. }) => {
            // The others learn at once what is committed, not with the next heartbeat; or with the next write.
            if is_last {
                engine.beat_now().await;
            }
            StepResult::Done(revision)
        }
        Ok(refused) => {
            tracing::info!(what, %refused, "the database refused a step");
            StepResult::Refused
        }
        Err(error) => {
            tracing::info!(what, %error, "a step was not written");
            StepResult::NotWritten
        }
    }
}
