//! Groups that run without quorum, and what keeps a group from being one. Since protocol 5.

use super::{ClusterSpec, Exclusive, GateGap, GroupSpec, ResourceSpec, Route, Value, VirtualMac, gate_gap};
use crate::{Generation, Network, ResourceName};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The behaviour of a group on a node that has no quorum.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WithoutQuorum {
    /// The group stops.
    #[default]
    Stop,
    /// The nodes arbitrate the group on the links of its addresses.
    Run,
    /// As [`Self::Run`], but the group needs no on-link address. Without one, a fault of the cluster networks is enough
    /// for two owners.
    RunUnchecked,
}

impl WithoutQuorum {
    /// All variants.
    pub const ALL: [Self; 3] = [Self::Stop, Self::Run, Self::RunUnchecked];

    /// The maximum number of groups that run without quorum. One Ethernet frame advertises all of them.
    pub const GROUPS_MAX: usize = 32;

    /// The keyword in the cluster configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Stop => "stop",
            Self::Run => "run",
            Self::RunUnchecked => "run_unchecked",
        }
    }
}

impl Generation {
    /// The generation of an ownership that the nodes have arbitrated, and that the database does not contain.
    pub const ARBITRATED: Self = Self(0);
}

/// The reason why a group cannot run without quorum.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QuorumNeed {
    /// The group is a clone with roles.
    #[error("it has a primary")]
    Primary,
    /// The group is a clone that does not run on every node.
    #[error("it is a clone with `max`, and a node without quorum cannot count the instances")]
    LimitedClone,
    /// Two instances would each accept writes.
    #[error("resource `{0}` is a disk or a database, or writes to one")]
    Data(ResourceName),
    /// No gate stops the resource.
    #[error("resource `{0}` needs fencing ({1})")]
    Fencing(ResourceName, GateGap),
    /// The route needs a generation.
    #[error("resource `{0}` is a routed address, whose metric only a leader can assign")]
    RoutedAddress(ResourceName),
    /// A migration needs two ownerships.
    #[error("resource `{0}` has `live_migration`")]
    LiveMigration(ResourceName),
}

/// A virtual IP for which its owner answers ARP or neighbour solicitation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OnLinkAddress {
    /// The address with its prefix length.
    pub network: Network,
    /// The configured interface.
    pub interface: Option<String>,
    /// The MAC address that moves with the address.
    pub virtual_mac: Option<VirtualMac>,
    /// The next hop of a default route on its link that moves with the group. A standby has no such route.
    pub gateway: Option<IpAddr>,
}

impl QuorumNeed {
    /// The first reason why the group cannot run without quorum, apart from its dependencies on other groups.
    pub fn of_group(group: &GroupSpec) -> Option<Self> {
        match group.policy.clones {
            _ if group.has_primaries() => Some(Self::Primary),
            Some(clones) if clones.max.is_some() => Some(Self::LimitedClone),
            _ => group.resources.iter().find_map(|resource| Self::of_resource(group, resource)),
        }
    }

    /// The reason why the group cannot run this resource without quorum.
    pub fn of_resource(group: &GroupSpec, resource: &ResourceSpec) -> Option<Self> {
        let name = resource.name.clone();
        let is_storage = resource.is_disk() || resource.storage_access().is_some();
        if is_storage || resource.is_database() || group.has_local_data(resource) {
            Some(Self::Data(name))
        } else if resource.is_routed_address() {
            Some(Self::RoutedAddress(name))
        } else if resource.policy.live_migration {
            Some(Self::LiveMigration(name))
        } else {
            let gap = gate_gap(resource).filter(|_| resource.exclusive == Exclusive::Process);
            gap.map(|gap| Self::Fencing(name, gap))
        }
    }
}

impl OnLinkAddress {
    /// The on-link addresses that the owner has whenever the group is online.
    pub fn list_required(group: &GroupSpec) -> impl Iterator<Item = Self> {
        let required = group.resources.iter().filter(|it| !it.policy.optional && !it.policy.unmanaged);
        required.filter_map(Self::from_resource).map(|it| Self { gateway: it.find_gateway(group), ..it })
    }

    fn find_gateway(&self, group: &GroupSpec) -> Option<IpAddr> {
        let lists = group.resources.iter().filter_map(|it| {
            match it.parameters.get(it.kind.facts().virtual_ip?.routes)? {
                Value::List(lines) => Some(lines),
                _ => None,
            }
        });
        let routes = lists.flatten().filter_map(|line| line.parse::<Route>().ok());
        let subnet_of = |address| Route::to_network_of(Network { address, ..self.network }).destination;
        routes.filter(|route| route.destination.prefix_bits == 0).find_map(|route| {
            let gateway = route.gateway.filter(|it| it.is_ipv4() == self.network.address.is_ipv4())?;
            let has_same_interface = route.interface.is_some() && route.interface == self.interface;
            (has_same_interface || subnet_of(gateway) == subnet_of(self.network.address)).then_some(gateway)
        })
    }

    /// Whether the group has a single owner, and no address by which the other nodes could detect it.
    pub fn is_missing_in(group: &GroupSpec) -> bool {
        group.policy.clones.is_none() && Self::list_required(group).next().is_none()
    }

    fn from_resource(resource: &ResourceSpec) -> Option<Self> {
        let keys = resource.kind.facts().virtual_ip.filter(|_| !resource.is_routed_address())?;
        let interface = resource.text_parameter(keys.interface);
        (interface != Some("lo")).then_some(Self {
            network: resource.text_parameter(keys.address)?.parse().ok()?,
            interface: interface.map(str::to_owned),
            virtual_mac: resource.text_parameter(keys.virtual_mac).and_then(|mac| mac.parse().ok()),
            gateway: None,
        })
    }
}

impl ClusterSpec {
    /// The groups that [run without quorum](GroupSpec::runs_without_quorum).
    pub fn groups_without_quorum(&self) -> impl Iterator<Item = &GroupSpec> {
        self.groups.iter().filter(|group| group.runs_without_quorum())
    }

    /// The settings that affect placement, with only the groups that match.
    #[must_use]
    pub fn select_groups(&self, matches: impl Fn(&GroupSpec) -> bool) -> Self {
        Self {
            groups: self.groups.iter().filter(|group| matches(group)).cloned().collect(),
            profile: self.profile,
            maintenance: self.maintenance,
            when_none_ready: self.when_none_ready,
            one_at_a_time: self.one_at_a_time.clone(),
            nodes: self.nodes.clone(),
            checks: self.checks.clone(),
            ..Self::default()
        }
    }
}
