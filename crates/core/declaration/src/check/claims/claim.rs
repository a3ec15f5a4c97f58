//! The items that a resource needs exclusively.

use crate::place::Span;
use crate::read::LocatedResource;
use model::desired::{ExclusiveClaim, PublishedPort, ResourceSpec, Value, normalize_path};
use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// An item that only one resource can use at a time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Claim {
    Address(IpAddr),
    /// A disk, by its path.
    Device(String),
    /// A mount point on a node.
    MountPoint(String),
    /// The data directory of a database on a node. It stays in use while the database is stopped.
    DataDirectory(String),
    /// A listen address and port on a node. The unspecified address covers all addresses of its family.
    Port(SocketAddr),
    /// A port on any address of one family. This is the key that a wildcard listener conflicts with.
    PortOnAnyAddress {
        /// Whether the family is IPv4.
        is_ipv4: bool,
        port: u16,
    },
    /// A systemd unit name, including its suffix.
    Unit(String),
}

impl Claim {
    /// Returns whether the item is unique in the cluster, as opposed to unique per node.
    pub(super) fn is_cluster_wide(&self) -> bool {
        matches!(self, Self::Address(_) | Self::Device(_))
    }

    /// Returns the keys under which this claim is recorded.
    pub(super) fn keys(&self) -> Vec<Self> {
        match self {
            Self::Port(at) => vec![self.clone(), Self::port_on_any_address(*at)],
            _ => vec![self.clone()],
        }
    }

    /// Returns the keys of the claims that conflict with this one.
    pub(super) fn conflicting_keys(&self) -> Vec<Self> {
        match self {
            Self::Port(at) if at.ip().is_unspecified() => vec![Self::port_on_any_address(*at)],
            Self::Port(at) => {
                let every: IpAddr =
                    if at.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
                vec![self.clone(), Self::Port(SocketAddr::new(every, at.port()))]
            }
            _ => vec![self.clone()],
        }
    }

    fn port_on_any_address(at: SocketAddr) -> Self {
        Self::PortOnAnyAddress { is_ipv4: at.is_ipv4(), port: at.port() }
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "address {address}"),
            Self::Device(path) => write!(f, "disk {path}"),
            Self::MountPoint(path) => write!(f, "mount point {path}"),
            Self::DataDirectory(path) => write!(f, "data directory {path}"),
            Self::Port(at) => write!(f, "port {at}"),
            Self::PortOnAnyAddress { port, .. } => write!(f, "port {port}"),
            Self::Unit(name) => write!(f, "unit {name}"),
        }
    }
}

/// Returns all claims of a resource with their spans.
pub(super) fn resource_claims(resource: &LocatedResource) -> Vec<(Claim, Span)> {
    let Some(spec) = &resource.spec else { return Vec::new() };
    if let (Some(unit), Some(agent)) = (spec.kind.unit(), &resource.agent) {
        return vec![(Claim::Unit(unit_name(unit)), agent.kind.span.clone())];
    }
    let text = |key: &str| {
        let (_, value) = resource.parameters.iter().find(|(name, _)| name == key)?;
        let Value::Text(text) = &value.value else { return None };
        Some((text.as_str(), value.span.clone()))
    };
    let claim_from = |key: &str, read: fn(&str) -> Option<Claim>| {
        text(key).and_then(|(text, span)| Some((read(text)?, span)))
    };
    let cluster_claim =
        spec.exclusive_claim().and_then(|(key, item)| Some((Claim::from(item), text(key)?.1)));
    let facts = spec.kind.facts();
    let node_claim = [
        facts.mount_point.and_then(|key| claim_from(key, mount_point_claim)),
        facts.listen.and_then(|key| claim_from(key, port_claim)),
        facts
            .data_directory
            .and_then(|key| claim_from(key, |path| Some(Claim::DataDirectory(normalize_path(path))))),
    ];
    cluster_claim
        .into_iter()
        .chain(node_claim.into_iter().flatten())
        .chain(wildcard_port_claims(resource, spec).unwrap_or_default())
        .chain(published_port_claims(resource, spec))
        .collect()
}

/// The port on which a resource listens on all addresses. A default port is reported at the resource.
fn wildcard_port_claims(resource: &LocatedResource, spec: &ResourceSpec) -> Option<Vec<(Claim, Span)>> {
    let wildcard = spec.kind.facts().port?;
    let (port, span) = match resource.parameters.iter().find(|(name, _)| name == wildcard.parameter) {
        None => (spec.kind.find_parameter(wildcard.parameter)?.parse_default()?, &resource.span),
        Some((_, given)) => match given.value {
            Value::Number(port) => (u16::try_from(port).ok()?, &given.span),
            _ => return None,
        },
    };
    let ipv6 = wildcard.needs_ipv6.then_some(IpAddr::V6(Ipv6Addr::UNSPECIFIED));
    let addresses = std::iter::once(IpAddr::V4(Ipv4Addr::UNSPECIFIED)).chain(ipv6);
    Some(addresses.map(|address| (Claim::Port(SocketAddr::new(address, port)), span.clone())).collect())
}

/// The published TCP ports of a container.
fn published_port_claims(resource: &LocatedResource, spec: &ResourceSpec) -> Vec<(Claim, Span)> {
    let Some(keys) = spec.kind.facts().container else { return Vec::new() };
    let Some((_, ports)) = resource.parameters.iter().find(|(name, _)| name == keys.ports) else {
        return Vec::new();
    };
    let Value::List(items) = &ports.value else { return Vec::new() };
    let published = items.iter().filter_map(|item| item.parse::<PublishedPort>().ok());
    let hosts: BTreeSet<_> = published.filter(|port| !port.is_udp).map(|port| port.host).collect();
    hosts.into_iter().map(|host| (Claim::Port(host.into()), ports.span.clone())).collect()
}

impl From<ExclusiveClaim> for Claim {
    fn from(thing: ExclusiveClaim) -> Self {
        match thing {
            ExclusiveClaim::Address(address) => Self::Address(address),
            ExclusiveClaim::Disk(path) => Self::Device(path),
        }
    }
}

fn port_claim(text: &str) -> Option<Claim> {
    text.parse().ok().map(Claim::Port)
}

fn mount_point_claim(text: &str) -> Option<Claim> {
    text.starts_with('/').then(|| Claim::MountPoint(normalize_path(text)))
}

/// Appends `.service` to a unit name without a suffix, as `systemctl` does.
fn unit_name(given: &str) -> String {
    let suffixes =
        ["service", "socket", "target", "timer", "mount", "automount", "path", "slice", "scope", "swap"];
    let suffix = given.rsplit_once('.').map(|(_, suffix)| suffix);
    let has_suffix = suffix.is_some_and(|suffix| suffixes.contains(&suffix));
    if has_suffix { given.to_owned() } else { format!("{given}.service") }
}
