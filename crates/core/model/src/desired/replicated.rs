//! Resources that replicate data.

use super::{GroupSpec, ResourceSpec, Value, VolumeSettings};
use crate::catalogue::VolumeRole;
use crate::catalogue::{OnChange, ReplicaFacts};

/// How the cluster tracks which replicas of a resource are current.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaTracking {
    /// The resource monitor reports the state of the data, and the cluster alone decides about promotion.
    BuiltIn,
    /// The cluster vetoes stale replicas, and the agent's promotion scores decide among the others.
    Agent,
}

impl ResourceSpec {
    /// The settings, if the resource mounts a replicated volume or is its replica.
    pub fn volume_settings(&self) -> Option<VolumeSettings> {
        self.kind.facts().volume.and_then(|_| VolumeSettings::parse(&self.parameters).ok())
    }

    /// How the resource's replicas are tracked; `None` if the cluster cannot see their replication state.
    pub fn replica_tracking(&self) -> Option<ReplicaTracking> {
        self.kind.facts().replica_tracking
    }

    /// The parameters that can change only with a restart of the resource.
    pub fn restart_parameters(&self) -> impl Iterator<Item = (&String, &Value)> {
        let known = self.kind.built_in().map_or(&[][..], |entry| entry.parameters);
        let is_live =
            move |name: &str| known.iter().any(|it| it.on_change == OnChange::Live && it.name == name);
        self.parameters.iter().filter(move |(name, _)| !is_live(name))
    }
}

impl GroupSpec {
    /// The resource that has this part in a replicated volume.
    pub fn volume_resource(&self, role: VolumeRole) -> Option<&ResourceSpec> {
        self.resources.iter().find(|resource| resource.kind.facts().volume == Some(role))
    }

    /// Whether the group was derived for the replicas of a volume.
    pub fn is_volume_replicas(&self) -> bool {
        self.volume_resource(VolumeRole::Replica).is_some()
    }

    /// The resource whose replicas the cluster tracks: the only such resource of a clone with one primary.
    pub fn replicated_resource(&self) -> Option<(&ResourceSpec, ReplicaTracking)> {
        self.policy.clones.filter(|clones| clones.primaries == 1)?;
        let mut all = self.resources.iter().filter_map(|spec| Some((spec, spec.replica_tracking()?)));
        all.next().filter(|_| all.next().is_none())
    }

    /// The value of the replicated resource's parameter that `select` names.
    fn replication_parameter(&self, select: fn(&ReplicaFacts) -> Option<&'static str>) -> Option<&Value> {
        let (resource, _) = self.replicated_resource()?;
        resource.parameters.get(select(&resource.kind.facts().replicas)?)
    }

    /// Whether the group is configured to keep no replica in sync.
    pub fn is_asynchronous(&self) -> bool {
        self.replication_parameter(|facts| facts.synchronous_count) == Some(&Value::Number(0))
    }

    /// Whether commits block while no replica is in sync.
    pub fn is_strictly_synchronous(&self) -> bool {
        self.replication_parameter(|facts| facts.synchronous_strict) == Some(&Value::Flag(true))
    }

    /// Whether the group's instances follow an outside primary until the first promotion.
    pub fn has_outside_source(&self) -> bool {
        let source = self.replication_parameter(|facts| facts.outside_source);
        matches!(source, Some(Value::List(servers)) if !servers.is_empty())
    }

    /// Whether clients can read from the group's current replicas.
    pub fn has_readable_replicas(&self) -> bool {
        self.resources.iter().any(|resource| resource.kind.facts().replicas.are_readable)
    }

    /// Whether a replica that lacks acknowledged writes is promoted if no current one is available.
    pub fn promotes_stale(&self) -> bool {
        self.policy.clones.is_some_and(|clones| clones.promote_stale)
    }
}
