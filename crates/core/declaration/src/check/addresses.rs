//! Checks the routes, virtual MAC addresses and routed addresses of virtual IPs.

use crate::findings::Findings;
use crate::place::{Located, excerpt};
use crate::read::{LocatedGroup, LocatedResource};
use model::catalogue::AddressParameters;
use model::desired::{Effect, Route, Value, VirtualMac};
use model::{GroupName, Network};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let (mut routes, mut macs) = (BTreeMap::new(), BTreeMap::new());
    let restricted = groups.iter().filter(|group| excludes_nodes_by_attribute(group));
    let restricted: BTreeSet<_> = restricted.filter_map(|group| Some(&group.name.as_ref()?.value)).collect();
    for group in groups {
        for resource in &group.resources {
            let Some(keys) = resource.spec.as_ref().and_then(|spec| spec.kind.facts().virtual_ip) else {
                continue;
            };
            check_routes(resource, keys, &mut routes, findings);
            check_virtual_mac(group, resource, keys, &mut macs, findings);
            check_routed(&restricted, group, resource, keys, findings);
        }
    }
}

fn parameter<'r>(resource: &'r LocatedResource, name: &str) -> Option<&'r Located<Value>> {
    resource.parameters.iter().find(|(key, _)| key == name).map(|(_, value)| value)
}

fn text<'r>(resource: &'r LocatedResource, name: &str) -> Option<&'r str> {
    let Value::Text(text) = &parameter(resource, name)?.value else { return None };
    Some(text)
}

/// Routes by destination and routing table.
type RouteIndex = BTreeMap<(Network, Option<u32>), Vec<Route>>;

/// A route belongs to one resource, because stopping either of two would remove it.
fn check_routes(
    resource: &LocatedResource,
    keys: AddressParameters,
    known: &mut RouteIndex,
    findings: &mut Findings<'_>,
) {
    let Some(Located { value: Value::List(lines), span }) = parameter(resource, keys.routes) else { return };
    for line in lines {
        match line.parse::<Route>() {
            Ok(route)
                if known
                    .get(&(route.destination, route.table))
                    .is_some_and(|similar| similar.contains(&route)) =>
            {
                let message =
                    format!("duplicate route `{}`; a route can move with only one address", excerpt(line));
                findings.error(span, message);
            }
            Ok(route) => known.entry((route.destination, route.table)).or_default().push(route),
            Err(error) => findings.error(span, format!("invalid route `{}`: {error}", excerpt(line))),
        }
    }
}

/// A use of a virtual MAC address: its interface, if that is configured, and its group.
type MacUse<'g> = (Option<&'g str>, &'g LocatedGroup);

fn check_virtual_mac<'g>(
    group: &'g LocatedGroup,
    resource: &'g LocatedResource,
    keys: AddressParameters,
    known: &mut BTreeMap<VirtualMac, Vec<MacUse<'g>>>,
    findings: &mut Findings<'_>,
) {
    let key = keys.virtual_mac;
    let Some(Located { value: Value::Text(given), span }) = parameter(resource, key) else {
        return;
    };
    let mac = match given.parse::<VirtualMac>() {
        Ok(mac) => mac,
        Err(error) => {
            return findings.error(span, format!("invalid `{key}` `{}`: {error}", excerpt(given)));
        }
    };
    let interface = text(resource, keys.interface);
    let known = known.entry(mac).or_default();
    let conflict = known.iter().find(|(on, owner)| {
        owner.span != group.span && on.zip(interface).is_none_or(|(left, right)| left == right)
    });
    if text(resource, keys.address).is_some_and(|address| address.contains(':')) {
        findings.error(span, format!("`{key}` requires an IPv4 address"));
    } else if group.policy.clones.is_some() {
        findings.error(span, format!("`{key}` cannot be used in {}, which is a clone", group.label()));
    } else if let Some((.., owner)) = conflict {
        let message = format!(
            "{} uses the same `{key}`, and may run on another node; choose another MAC address",
            owner.label()
        );
        findings.error(span, message);
    }
    known.push((interface, group));
}

/// `restricted` has the groups that exclude nodes by an attribute.
fn check_routed(
    restricted: &BTreeSet<&GroupName>,
    group: &LocatedGroup,
    resource: &LocatedResource,
    keys: AddressParameters,
    findings: &mut Findings<'_>,
) {
    let Some(Located { value: Value::Flag(true), span }) = parameter(resource, keys.routed) else { return };
    let Some(network) = text(resource, keys.address).and_then(|address| address.parse::<Network>().ok())
    else {
        return;
    };
    let host_bits = if network.address.is_ipv4() { 32 } else { 128 };
    if network.prefix_bits != host_bits {
        let message = format!(
            "a routed address requires the prefix length {host_bits}; set {} = \"{}/{host_bits}\"",
            keys.address, network.address
        );
        findings.error(span, message);
    } else if parameter(resource, keys.virtual_mac).is_some() {
        let message =
            format!("a routed address cannot have a `{}`; remove one of the two keys", keys.virtual_mac);
        findings.error(span, message);
    } else if !excludes_nodes_by_attribute(group)
        && !group.policy.runs_with.iter().any(|target| restricted.contains(&target.value.group))
    {
        let message = format!(
            "{} has a routed address, but may be placed on a node whose routing daemon is down; add a `[[check]]` \
             of the routing daemon, and a rule with then = \"only\" that tests it",
            group.label()
        );
        findings.warning(span, message);
    }
}

fn excludes_nodes_by_attribute(group: &LocatedGroup) -> bool {
    let mut rules = group.spec.iter().flat_map(|spec| &spec.policy.rules);
    rules.any(|rule| !rule.node.is_empty() && matches!(rule.then, Effect::Only | Effect::Never))
}
