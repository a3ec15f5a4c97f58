//! The settings under which the cluster monitors a group, but does not start, stop or move it.

use model::GroupName;
use model::desired::GroupSpec;
use model::stored::ClusterState;

/// A setting that keeps a group in maintenance mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Maintenance {
    /// The group's key `unmanaged`.
    Unmanaged,
    /// The cluster's key `maintenance`.
    Configured,
    /// `steadfast maintenance on`.
    Cluster,
    /// `steadfast maintenance on GROUP`.
    Group,
}

impl Maintenance {
    /// The first setting that applies to the group, in the order of the variants.
    pub fn of_group(state: &ClusterState, group: &GroupSpec) -> Option<Self> {
        let is_requested = || state.groups.get(&group.name).is_some_and(|record| record.maintenance);
        match () {
            () if group.policy.unmanaged => Some(Self::Unmanaged),
            () if state.spec.maintenance => Some(Self::Configured),
            () if state.maintenance => Some(Self::Cluster),
            () => is_requested().then_some(Self::Group),
        }
    }

    /// The command or the edit that ends this setting.
    pub fn describe_end(self, group: &GroupName) -> String {
        match self {
            Self::Unmanaged => "`unmanaged = false` in the cluster configuration".to_owned(),
            Self::Configured => "`maintenance = false` in the cluster configuration".to_owned(),
            Self::Cluster => "`steadfast maintenance off`".to_owned(),
            Self::Group => format!("`steadfast maintenance off {group}`"),
        }
    }
}

/// When the planner defers the restarts in a group that has an unmanaged resource. It takes no action on the whole group.
pub fn describe_unmanaged_deferral(group: &GroupSpec) -> Option<String> {
    let unmanaged = group.resources.iter().filter(|resource| resource.policy.unmanaged);
    let names: Vec<_> = unmanaged.map(|resource| format!("`{}`", resource.name)).collect();
    (!names.is_empty()).then(|| format!("deferred while the unmanaged resource {} runs", names.join(" or ")))
}

/// Appends the remedy to the reason why a group is not online, if maintenance mode or `unmanaged` can prevent its recovery.
pub fn with_maintenance_remedy(state: &ClusterState, group: &GroupSpec, reason: &str) -> String {
    match Maintenance::of_group(state, group) {
        Some(setting) => {
            format!("{reason}; the cluster recovers it after {}", setting.describe_end(&group.name))
        }
        None => match group.resources.iter().find(|resource| resource.policy.unmanaged) {
            Some(resource) => format!(
                "{reason}; the cluster does not start the unmanaged resource `{}`, and recovers \
                 nothing while it runs; to change that, set {}",
                resource.name,
                Maintenance::Unmanaged.describe_end(&group.name)
            ),
            None => reason.to_owned(),
        },
    }
}
