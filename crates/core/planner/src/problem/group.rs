//! The planner's representation of a group.

use super::cycles;
use crate::ids::{GroupIx, IndexVec, NodeIx, ResourceIx};
use crate::view::{GroupView, State};
use model::ResourceName;
use model::desired::{
    AnyOf, Clones, FailureLimit, GroupSpec, ImpliedOrder, OnFail, ResourceSpec, Score, SeparationScope,
};
use std::collections::BTreeMap;

/// The restart limit if the configuration sets none. It is the default of Windows clusters, which administrators know.
pub(crate) const DEFAULT_RESTART_LIMIT: FailureLimit = FailureLimit { max: 3, within_ms: 15 * 60_000 };

/// A configured group, with its observed state and resolved relations.
pub(crate) struct Group<'a> {
    pub(crate) spec: &'a GroupSpec,
    pub(crate) view: &'a GroupView,
    /// The maximum of the group's own priority and the priorities of its dependents.
    pub(crate) priority: i32,
    pub(crate) runs_with: Vec<GroupTarget>,
    pub(crate) reads_from: Option<GroupIx>,
    /// The groups with which this group never shares a location. The relation is symmetric.
    pub(crate) never_with: Vec<(GroupIx, SeparationScope)>,
    /// The groups with whose primary this group never shares a location.
    pub(crate) never_with_primary: Vec<(GroupIx, SeparationScope)>,
    /// The groups that never share a location with this group's primary: the reverse of `never_with_primary`.
    pub(crate) primary_never_with: Vec<(GroupIx, SeparationScope)>,
    pub(crate) near: Vec<(GroupTarget, Score, SeparationScope)>,
    pub(crate) start_after: Vec<Vec<GroupTarget>>,
    pub(crate) prefer_after: Vec<GroupIx>,
    /// The groups that name this group in `runs_with`, sorted by name.
    pub(crate) colocated: Vec<GroupIx>,
    pub(crate) uses: Vec<(usize, u64)>,
    pub(crate) clones: Option<Clones>,
    pub(crate) instances: Vec<Instance<'a>>,
    /// Whether the failback policy currently allows a move to a better node.
    pub(crate) may_fail_back: bool,
    pub(crate) move_target: Option<NodeIx>,
    pub(crate) frozen: Option<FreezeReason>,
    /// The configuration permits live migration.
    pub(crate) permits_migration: bool,
    /// The source and the target of the live migration in progress.
    pub(crate) migrating: Option<(NodeIx, NodeIx)>,
    /// The nodes from which a drain does not remove the group, because a live migration or a demotion has failed there.
    pub(crate) pinned_on: Vec<NodeIx>,
    /// The node of the primary, if it has refused its demotion.
    pub(crate) held_on: Option<NodeIx>,
    /// The configured failover limit, if there is one.
    pub(crate) failover_limit: Option<FailureLimit>,
    /// No node is ready for the group, so it is started on a best-effort basis.
    pub(crate) none_ready: bool,
    /// Only `depends_on` orders the resources; the implied order does not apply.
    pub(crate) old_defaults: bool,
}

/// A reference to another group, or only to its primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct GroupTarget {
    pub(crate) group: GroupIx,
    pub(crate) primary: bool,
}

/// The dependencies of each resource: every inner list is required, and is satisfied by any one of its members.
pub(crate) type Dependencies = IndexVec<ResourceIx, Vec<Vec<ResourceIx>>>;

/// The instance of a group on a node.
pub(crate) struct Instance<'a> {
    pub(crate) node: NodeIx,
    pub(crate) view: &'a crate::view::InstanceView,
    pub(crate) states: IndexVec<ResourceIx, State>,
    /// Resources that may be running but are no longer in the configuration.
    pub(crate) orphans: Vec<&'a ResourceName>,
}

/// The reason why the cluster takes no action on a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FreezeReason {
    /// The whole cluster is in maintenance mode.
    Cluster,
    /// The group is in maintenance mode.
    Maintenance,
    /// The group is configured as unmanaged.
    Unmanaged,
    /// The cluster was restored from a backup, and its old nodes may still be running.
    Restored,
    /// This unmanaged resource runs on this node, and the group cannot move without it.
    UnmanagedResource(ResourceIx, NodeIx),
    /// This resource could not be stopped on this node.
    StopFailed(ResourceIx, NodeIx),
    /// This resource failed on this node with `on_fail = "block"`.
    Blocked(ResourceIx, NodeIx),
    /// The group was found on several nodes with `found_twice = "block"`.
    FoundTwice,
    /// The group is set offline, but its primary has refused its demotion.
    HeldPrimary,
}

impl<'a> Group<'a> {
    pub(crate) fn name(&self) -> &'a model::GroupName {
        &self.spec.name
    }

    /// The group's resources with their indices.
    pub(crate) fn resources(
        &self,
    ) -> impl DoubleEndedIterator<Item = (ResourceIx, &'a ResourceSpec)> + use<'a> {
        self.spec.resources.iter().enumerate().map(|(index, spec)| (ResourceIx(index), spec))
    }

    /// The resource with this index.
    pub(crate) fn resource(&self, resource: ResourceIx) -> &'a ResourceSpec {
        &self.spec.resources[resource.0]
    }

    /// The effective restart limit of a resource.
    pub(crate) fn restart_limit(&self, resource: ResourceIx) -> FailureLimit {
        self.configured_restart_limit(resource).unwrap_or(DEFAULT_RESTART_LIMIT)
    }

    /// Whether the configuration sets a restart limit for a resource.
    pub(crate) fn has_configured_restart_limit(&self, resource: ResourceIx) -> bool {
        self.configured_restart_limit(resource).is_some()
    }

    fn configured_restart_limit(&self, resource: ResourceIx) -> Option<FailureLimit> {
        self.resource(resource).policy.restarts.or(self.spec.policy.restarts)
    }

    /// The dependencies between the group's resources. Computed on demand, because most groups need no steps.
    pub(crate) fn dependencies(&self) -> Dependencies {
        let index_by_name: BTreeMap<&ResourceName, ResourceIx> =
            self.resources().map(|(ix, spec)| (&spec.name, ix)).collect();
        let resolve = |any_of: &AnyOf<ResourceName>| {
            any_of.names().iter().filter_map(|name| index_by_name.get(name).copied()).collect()
        };
        let implied_order = self.implied_order();
        let of_resource = |spec: &ResourceSpec| {
            let disks = implied_order(spec).required;
            let implied = disks.iter().filter_map(|name| Some(vec![index_by_name.get(name).copied()?]));
            spec.depends_on.iter().map(resolve).chain(implied).collect()
        };
        let mut needs: Dependencies = IndexVec::new(self.spec.resources.iter().map(of_resource).collect());
        // Resources in a dependency cycle could not be started or stopped in any order.
        let edges_of = |ix: usize| needs[ResourceIx(ix)].iter().flatten().map(|other| other.0);
        for (dependent, dependency) in cycles::find_back_edges(needs.len(), edges_of) {
            for any_of in &mut needs[ResourceIx(dependent)] {
                any_of.retain(|other| other.0 != dependency);
            }
        }
        needs
    }

    /// The disks and addresses that precede a resource without an explicit `depends_on`.
    fn implied_order(&self) -> impl Fn(&ResourceSpec) -> ImpliedOrder<'a> + use<'a> {
        let order = (!self.old_defaults).then(|| self.spec.start_order());
        move |resource| order.as_ref().map(|order| order.implied_order(resource)).unwrap_or_default()
    }

    /// The addresses after which each resource starts, and before which it is stopped, if both happen at the same time.
    pub(crate) fn addresses_before(&self) -> impl Fn(ResourceIx) -> Vec<ResourceIx> {
        let implied_order = self.implied_order();
        move |resource| {
            let names = implied_order(self.resource(resource)).ordered;
            let addresses = self.resources().filter(|(_, spec)| names.contains(&&spec.name));
            addresses.take(names.len()).map(|(ix, _)| ix).collect()
        }
    }

    /// The group's instance on a node.
    pub(crate) fn instance_on(&self, node: NodeIx) -> Option<&Instance<'_>> {
        self.instances.iter().find(|instance| instance.node == node)
    }

    /// Whether an instance of a frozen group counts as online for its dependents. It does if it is serving, or if an
    /// administrator manages it manually, in which case its presence is enough.
    pub(crate) fn is_frozen_instance_serving(&self, instance: &Instance<'_>) -> bool {
        match self.frozen {
            Some(
                FreezeReason::Cluster
                | FreezeReason::Maintenance
                | FreezeReason::Unmanaged
                | FreezeReason::UnmanagedResource(..),
            ) => instance.is_present(),
            Some(FreezeReason::HeldPrimary) => false,
            _ => instance.states.iter().all(|(resource, state)| {
                state.is_serving()
                    || (*state == State::Failed && self.resource(resource).policy.on_fail == OnFail::Ignore)
            }),
        }
    }

    /// Whether the planner chooses the group's nodes: it is neither frozen nor being migrated.
    pub(crate) fn is_placeable(&self) -> bool {
        self.frozen.is_none() && self.migrating.is_none()
    }

    pub(crate) fn is_clone(&self) -> bool {
        self.clones.is_some()
    }
}

impl Instance<'_> {
    /// Whether any resource of the instance may be running.
    pub(crate) fn may_run(&self) -> bool {
        !self.orphans.is_empty() || self.states.values().any(|state| state.may_run())
    }

    /// Whether the node owns the instance and the state of one of its resources is unknown.
    pub(crate) fn is_unknown(&self) -> bool {
        self.view.owned && self.states.values().any(|state| *state == State::Unknown)
    }

    /// Whether the instance is certainly present: the node owns it, or reports a resource that is not offline. A node
    /// that has not yet probed a new group does not attract that group.
    pub(crate) fn is_known_present(&self) -> bool {
        let runs = |state: &State| state.may_run() && *state != State::Unknown;
        self.view.owned || !self.orphans.is_empty() || self.states.values().any(runs)
    }

    /// Whether the instance may be present: the node owns it, or one of its resources may be running.
    pub(crate) fn is_present(&self) -> bool {
        self.view.owned || self.may_run()
    }
}
