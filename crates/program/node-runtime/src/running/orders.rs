//! Executes the orders of the leader on this node.

use super::{LocalResources, now, with_runner};
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use execution::Order;
use execution::runner::OrderError;
use model::{Incarnation, TypeName};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::Arc;

/// The response to an order: the incarnation, and the number of the first report that reflects the order.
pub type OrderResult = Result<(Incarnation, u64), RejectedOrderError>;

/// The reason why a node rejected an order. It is sent to the leader as a JSON string that holds the message.
#[derive(Debug, thiserror::Error)]
pub enum RejectedOrderError {
    /// The node has no runner.
    #[error("this node is not a member of a cluster")]
    NotMember,
    /// The plug-in of the resource could not be loaded.
    #[error("type {kind} is unusable on this node: {reason}")]
    UnusableType {
        /// The resource type.
        kind: TypeName,
        /// The reason that the monitor gave.
        reason: String,
    },
    /// The plug-in of the resource is not loaded yet.
    #[error("type {0} is still being loaded")]
    TypeLoading(TypeName),
    /// Nothing is started without the database.
    #[error(transparent)]
    Closed(#[from] crate::member::DatabaseClosed),
    /// The runner rejected the order.
    #[error(transparent)]
    Runner(#[from] OrderError),
    /// Another node rejected the order with this message.
    #[error("{0}")]
    Remote(String),
}

impl Serialize for RejectedOrderError {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for RejectedOrderError {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self::Remote)
    }
}

/// Executes an order of the leader.
pub fn execute_order(running: &Arc<LocalResources>, order: &Order) -> OrderResult {
    if let Some(error) = unusable_type_error(running, order) {
        return Err(error);
    }
    let done = with_runner(running, |runner| runner.execute_order(now(), order));
    tracing::debug!(?order, ?done, "order received");
    let number = done.ok_or(RejectedOrderError::NotMember)??;
    Ok((running.node.incarnation(), number))
}

/// As [`execute_order`], for several orders. Yields to other tasks after each.
pub async fn execute_orders(running: &Arc<LocalResources>, orders: &[&Order]) -> Vec<OrderResult> {
    let mut results = Vec::new();
    for next_order in orders {
        results.push(execute_order(running, next_order));
        tokio::task::yield_now().await;
        // The monitor has the same real-time priority, and would wait for a whole time slice.
        std::thread::yield_now();
    }
    results
}

/// The reason why a start order must be rejected because its plug-in is unusable on this node. The status in the
/// database may be outdated, and a start that cannot be attempted leaves a resource that can neither start nor stop.
fn unusable_type_error(running: &LocalResources, order: &Order) -> Option<RejectedOrderError> {
    let resource = order.resource.as_ref().filter(|_| order.action == planner::Action::Start)?;
    let state = match running.node.runtime_state() {
        Ok(state) => state,
        Err(error) => return Some(error.into()),
    };
    let group = state.spec.group(&order.group)?;
    let kind = &group.resources.iter().find(|spec| spec.name == *resource)?.kind;
    state.spec.library(kind)?;
    match running.monitors.type_availability().remove(kind) {
        Some(Ok(())) => None,
        Some(Err(problem)) => {
            Some(RejectedOrderError::UnusableType { kind: kind.clone(), reason: problem.reason })
        }
        None => Some(RejectedOrderError::TypeLoading(kind.clone())),
    }
}

/// Sends a batch of orders, with one result for each. Since protocol 2.
pub const ORDERS: PeerEndpoint<Peer, Vec<Order>, Vec<OrderResult>> = PeerEndpoint::new("/peer/v1/orders");

#[cfg(test)]
crate::golden::formats!("orders": OrderResult, RejectedOrderError);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_is_sent_as_its_message() {
        let json = r#"{"Err":"this node is not a member of a cluster"}"#;
        assert_eq!(serde_json::to_string(&OrderResult::Err(RejectedOrderError::NotMember)).unwrap(), json);
        let received: OrderResult = serde_json::from_str(json).unwrap();
        assert_eq!(received.unwrap_err().to_string(), RejectedOrderError::NotMember.to_string());
    }
}
