//! Combines the cluster configuration and the view: resolves every name once and applies all defaults.
//!
//! This stage makes no decisions. It prepares what later stages query repeatedly: the relations between groups, the
//! current instances, and the failure counts. Unresolvable names are dropped, so that any input yields a plan; the
//! configuration is validated elsewhere, and a view may be older than the configuration.

pub(crate) mod added_resources;
mod build;
mod cycles;
mod failures;
mod group;
mod pending;
mod scores;
mod times;

pub(crate) use build::build_problem;
pub(crate) use failures::{
    RestartLimitReached, failover_limit_reached, group_restart_limit_reached, has_failed_last,
    has_failed_start, is_acceptable, is_retried, restart_limit_reached, stopping_resource,
};
pub(crate) use group::{DEFAULT_RESTART_LIMIT, FreezeReason, Group, GroupTarget, Instance};
pub(crate) use scores::ConfigExclusion;

use crate::ids::{GroupIx, IndexVec, NodeIx};
use crate::view::{NodeAvailability, NotReady, Now};
use std::collections::BTreeMap;

/// The planner's input: the configuration and the view, with all names resolved.
pub(crate) struct Problem<'a> {
    pub(crate) now: Now,
    pub(crate) unconfirmed_old_nodes: &'a [model::NodeName],
    pub(crate) maintenance: bool,
    /// An administrator has stopped the cluster.
    pub(crate) stopped: bool,
    pub(crate) nodes: IndexVec<NodeIx, Node<'a>>,
    pub(crate) groups: IndexVec<GroupIx, Group<'a>>,
    /// The names of the capacity measures that groups use. A measure is identified by its index here.
    pub(crate) measures: Vec<&'a str>,
    /// Sets of groups of which only one may be starting at a time.
    pub(crate) one_at_a_time: Vec<Vec<GroupIx>>,
    /// `runs_with` forms a cycle, which a valid configuration cannot contain.
    pub(crate) has_colocation_cycle: bool,
}

/// A member, or a former member that still has an instance.
pub(crate) struct Node<'a> {
    pub(crate) name: &'a model::NodeName,
    pub(crate) availability: NodeAvailability,
    /// The id of the node's failure domain. Nodes with the same id fail together.
    pub(crate) domain: usize,
    pub(crate) attributes: BTreeMap<&'a str, &'a str>,
    /// The checks that have no result on the node yet.
    pub(crate) pending_checks: &'a [String],
    /// The node's capacity for each measure; `None` is unlimited.
    pub(crate) capacity: Vec<Option<u64>>,
    pub(crate) not_ready: &'a [NotReady],
    /// The group whose failure with `on_fail = "drain"` moves all groups off this node.
    pub(crate) drained_by: Option<GroupIx>,
}

impl Problem<'_> {
    /// Whether an administrator has taken the group offline, or stopped the cluster.
    pub(crate) fn is_wanted_offline(&self, group: GroupIx) -> bool {
        self.stopped || self.groups[group].view.wanted_offline
    }

    /// The index of the named node.
    pub(crate) fn node_index(&self, name: &model::NodeName) -> Option<NodeIx> {
        // A linear search suffices: a cluster has tens of nodes, and the few callers look up each name once.
        self.nodes.iter().find(|(_, node)| node.name == name).map(|(ix, _)| ix)
    }
}
