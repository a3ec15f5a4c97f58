//! The leader's requests, and their conversion to database commands and orders.

use crate::order::Order;
use model::stored::Command;
use model::{Generation, GroupName, NodeId};

/// A request from the leader to the cluster database or to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dispatch {
    /// Assign a group to a node.
    Own {
        group: GroupName,
        /// The new owner.
        node: NodeId,
        /// The assignment applies only if this is still the group's latest generation.
        if_generation: Generation,
        /// Whether the group is moved because it failed.
        failover: bool,
    },
    /// Begin a live migration.
    Migrate {
        group: GroupName,
        /// The current owner.
        source: NodeId,
        /// The node that receives the group.
        target: NodeId,
        /// The migration begins only if this is still the group's latest generation.
        if_generation: Generation,
    },
    /// Designate an instance as primary, or withdraw the designation.
    SetPrimary {
        group: GroupName,
        /// The node of the instance.
        node: NodeId,
        /// The generation of the ownership to which the change applies.
        generation: Generation,
        /// Whether the instance is primary from now on.
        primary: bool,
    },
    /// Revoke the ownerships of a lost node. Other nodes may take them over after the takeover wait.
    Revoke {
        /// The lost node.
        node: NodeId,
        /// The groups, each with the generation of its ownership.
        ownerships: Vec<(GroupName, Generation)>,
    },
    /// Release revoked ownerships: the takeover wait for an instance of a clone has elapsed, or the node has
    /// returned and runs nothing of the group.
    Free {
        /// The former owner.
        node: NodeId,
        /// The groups, each with the generation of its ownership.
        ownerships: Vec<(GroupName, Generation)>,
    },
    /// Send an order to a node.
    Order {
        /// The recipient.
        node: NodeId,
        order: Order,
    },
}

/// The recipient and content of a [`Dispatch`].
#[derive(Debug, Clone)]
pub enum Request {
    /// A command for the database.
    Write(Box<Command>),
    /// An order for a node.
    Order(NodeId, Order),
}

impl From<Dispatch> for Request {
    fn from(dispatch: Dispatch) -> Self {
        Self::Write(Box::new(match dispatch {
            Dispatch::Order { node, order } => return Self::Order(node, order),
            Dispatch::Own { group, node, if_generation, failover } => {
                Command::Own { group, node, if_generation, failover }
            }
            Dispatch::SetPrimary { group, node, generation, primary } => {
                Command::SetPrimary { group, node, generation, primary }
            }
            Dispatch::Migrate { group, source, target, if_generation } => {
                Command::BeginMigration { group, source, target, if_generation }
            }
            Dispatch::Revoke { node, ownerships } => Command::Revoke { node, ownerships },
            Dispatch::Free { node, ownerships } => Command::Release { node, ownerships },
        }))
    }
}
