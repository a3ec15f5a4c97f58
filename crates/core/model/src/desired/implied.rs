//! The default start order of a group's resources: disks and addresses start before the resources that may use them,
//! and load balancer probes start last.

use super::{GroupSpec, ResourceSpec};
use crate::ResourceName;
use crate::catalogue::Layer;
use std::collections::BTreeSet;

impl ResourceSpec {
    fn layer(&self) -> Layer {
        self.kind.facts().layer
    }

    /// Whether the resource is a volume or a file system.
    pub fn is_disk(&self) -> bool {
        matches!(self.layer(), Layer::Volume | Layer::FileSystem)
    }

    /// Whether the resource assigns an IP address to a node.
    pub fn is_address(&self) -> bool {
        self.layer() == Layer::Address
    }
}

/// The resources that start before a resource although its `depends_on` does not list them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImpliedOrder<'a> {
    /// Hard dependencies, such as disks: the resource stops before these and is restarted after them. For a load
    /// balancer probe they include the services, so that it is closed while one of them restarts.
    pub required: Vec<&'a ResourceName>,
    /// Ordering only, as for addresses: the resource starts after these and stops before them. Restoring an address
    /// does not restart the resource.
    pub ordered: Vec<&'a ResourceName>,
}

impl ImpliedOrder<'_> {
    /// Whether there are no implied dependencies.
    pub fn is_empty(&self) -> bool {
        self.required.is_empty() && self.ordered.is_empty()
    }
}

/// Computes the implied order of many resources of one group, without searching the whole group for each.
#[derive(Debug)]
pub struct StartOrder<'a> {
    resources: &'a [ResourceSpec],
    disks_and_addresses: Vec<&'a ResourceSpec>,
}

impl GroupSpec {
    /// Indexes the resources of the group.
    pub fn start_order(&self) -> StartOrder<'_> {
        let disks_and_addresses = self.resources.iter().filter(|it| it.layer() < Layer::Service).collect();
        StartOrder { resources: &self.resources, disks_and_addresses }
    }

    /// [`StartOrder::implied_order`] for a single resource.
    pub fn implied_order(&self, resource: &ResourceSpec) -> ImpliedOrder<'_> {
        self.start_order().implied_order(resource)
    }

    /// Whether `path` is on a file system that the group mounts before `resource` starts.
    pub fn mounts_before(&self, resource: &ResourceSpec, path: &std::path::Path) -> bool {
        self.resources.iter().any(|disk| {
            disk.mounted_directories().any(|mount_point| path.starts_with(mount_point))
                && self.start_order().may_depend_on(resource, &disk.name)
        })
    }
}

impl<'a> StartOrder<'a> {
    /// The implied dependencies of a resource. Empty if it has a `depends_on`, even an empty one.
    pub fn implied_order(&self, resource: &ResourceSpec) -> ImpliedOrder<'a> {
        let mut implied = ImpliedOrder::default();
        for dependency in self.implied_candidates(resource) {
            if self.may_depend_on(dependency, &resource.name) {
                continue;
            }
            match dependency.layer() {
                // The group serves clients without an optional resource, so its probe must stay open.
                _ if resource.layer() == Layer::Probe && dependency.policy.optional => {
                    implied.ordered.push(&dependency.name);
                }
                Layer::Volume | Layer::FileSystem | Layer::Service => implied.required.push(&dependency.name),
                Layer::Address | Layer::Probe => implied.ordered.push(&dependency.name),
            }
        }
        implied
    }

    /// The candidates for a resource's implied dependencies, including those that would create a cycle.
    fn implied_candidates(&self, resource: &ResourceSpec) -> impl Iterator<Item = &'a ResourceSpec> {
        let is_ordered = resource.depends_on.is_empty() && !resource.policy.unordered;
        let layer = resource.layer();
        // Only a probe starts after services.
        let (all, some) = match layer {
            Layer::Probe => (self.resources, &[][..]),
            _ => (&[][..], &self.disks_and_addresses[..]),
        };
        all.iter()
            .chain(some.iter().copied())
            .filter(move |candidate| is_ordered && comes_before(candidate.layer(), layer))
    }

    /// Whether `resource` depends on `other`, directly or transitively. All candidate implied dependencies count, so
    /// that the chosen ones cannot form a cycle.
    fn may_depend_on(&self, resource: &ResourceSpec, other: &ResourceName) -> bool {
        let mut seen = BTreeSet::new();
        let mut pending = vec![resource];
        while let Some(current) = pending.pop() {
            let named = current.depends_on.iter().flat_map(|any| any.names());
            let needed = named.filter_map(|name| self.resources.iter().find(|next| next.name == *name));
            for next in needed.chain(self.implied_candidates(current)) {
                if next.name == *other {
                    return true;
                }
                if seen.insert(&next.name) {
                    pending.push(next);
                }
            }
        }
        false
    }
}

fn comes_before(first: Layer, then: Layer) -> bool {
    match then {
        Layer::Service | Layer::Probe => first < then,
        // Disks and addresses are independent of each other.
        Layer::FileSystem => first == Layer::Volume,
        Layer::Volume | Layer::Address => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(resources: &[(&str, &str, &[&str])]) -> GroupSpec {
        let to_json = |(name, kind, needs): &(&str, &str, &[&str])| serde_json::json!({"name": name, "type": kind, "exclusive": "none", "depends_on": needs});
        let resources: Vec<_> = resources.iter().map(to_json).collect();
        serde_json::from_value(serde_json::json!({"name": "g", "resources": resources})).unwrap()
    }

    fn implied(group: &GroupSpec, resource: &str) -> String {
        let spec = group.resources.iter().find(|spec| spec.name.as_str() == resource).unwrap();
        let order = group.implied_order(spec);
        let words =
            |names: &[&ResourceName]| names.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(" ");
        format!("{} | {}", words(&order.required), words(&order.ordered))
    }

    #[test]
    fn service_starts_after_disks_and_addresses() {
        let group = group(&[
            ("web", "systemd:nginx.service", &[]),
            ("ip", "ip-address", &[]),
            ("data", "ocf:heartbeat:Filesystem", &[]),
            ("vg", "ocf:heartbeat:LVM-activate", &[]),
            ("log", "process", &["ip"]),
        ]);
        assert_eq!(implied(&group, "web"), "data vg | ip");
        assert_eq!(implied(&group, "data"), "vg | ");
        assert_eq!(implied(&group, "ip"), " | ");
        assert_eq!(implied(&group, "log"), " | ", "an explicit `depends_on` replaces the implied order");
    }

    #[test]
    fn probe_depends_on_all_required_resources() {
        let mut group = group(&[
            ("probe", "load-balancer-probe", &[]),
            ("second", "load-balancer-probe", &[]),
            ("web", "process", &[]),
            ("ip", "ip-address", &[]),
            ("data", "physical-disk", &[]),
            ("statistics", "process", &[]),
            ("announce", "process", &["probe"]),
        ]);
        group.resources[5].policy.optional = true;
        assert_eq!(implied(&group, "probe"), "web data | ip statistics");
        assert_eq!(implied(&group, "web"), "data | ip");
    }

    #[test]
    fn service_does_not_depend_on_its_dependents() {
        let group = group(&[
            ("target", "process", &[]),
            ("disk", "physical-disk", &["login"]),
            ("login", "process", &["target"]),
            ("ip", "ip-address", &[]),
        ]);
        assert_eq!(implied(&group, "target"), " | ip");
    }

    #[test]
    fn implied_dependencies_form_no_cycle() {
        let group = group(&[
            ("one", "process", &[]),
            ("other", "process", &[]),
            ("disk", "physical-disk", &["one"]),
            ("ip", "ip-address", &["other"]),
        ]);
        assert_eq!((implied(&group, "one"), implied(&group, "other")), (" | ".to_owned(), " | ".to_owned()));
    }

    #[test]
    fn empty_depends_on_disables_implied_order() {
        let mut group = group(&[("web", "process", &[]), ("ip", "ip-address", &[])]);
        group.resources[0].policy.unordered = true;
        assert_eq!(implied(&group, "web"), " | ");
    }
}
