//! Checks that no virtual IP is the address of a member.

use crate::diagnostic::{Diagnostic, Severity};
use crate::locate::{ResourceFinding, locate_findings};
use crate::parse::Parsed;
use model::NodeName;
use model::desired::{ClusterSpec, ExclusiveClaim, ResourceSpec};
use resource_api::ResourceId;
use std::net::IpAddr;

/// The resources that manage a virtual IP, each with its address.
pub fn virtual_ips(spec: &ClusterSpec) -> impl Iterator<Item = (ResourceId, &ResourceSpec, IpAddr)> {
    spec.groups.iter().flat_map(|group| {
        group.resources.iter().filter_map(|resource| match resource.exclusive_claim()? {
            (_, ExclusiveClaim::Address(address)) => {
                let id = ResourceId { group: group.name.clone(), resource: resource.name.clone() };
                Some((id, resource, address))
            }
            (_, ExclusiveClaim::Disk(_)) => None,
        })
    })
}

/// Reports each virtual IP that is one of `addresses`, on which the daemons of the nodes and the witness listen.
pub fn check_member_addresses(parsed: &Parsed, addresses: &[(&NodeName, IpAddr)]) -> Vec<Diagnostic> {
    let conflict = |(id, _, address): (ResourceId, _, IpAddr)| {
        let (member, _) = addresses.iter().find(|(_, own)| own.to_canonical() == address.to_canonical())?;
        let message = format!(
            "{id} uses {address}, which is an address of {member}; a virtual IP needs an unused address"
        );
        Some(ResourceFinding { id, severity: Severity::Error, message })
    };
    let conflicts: Vec<_> = virtual_ips(&parsed.spec).filter_map(conflict).collect();
    if conflicts.is_empty() { Vec::new() } else { locate_findings(&parsed.text, conflicts) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_of_a_member_is_refused_for_every_address_type() {
        let name: NodeName = "n2".parse().unwrap();
        let addresses = ["10.0.0.2", "fd00::2"].map(|address| (&name, address.parse().unwrap()));
        for (resource, expected) in [
            ("type = 'ip-address'\naddress = '10.0.0.2/24'", Some("10.0.0.2")),
            ("type = 'ip-address'\naddress = 'fd00:0::0002/128'", Some("fd00::2")),
            ("type = 'ocf:heartbeat:IPaddr2'\nparameters = { ip = '10.0.0.2' }", Some("10.0.0.2")),
            ("type = 'ocf:heartbeat:IPaddr'\nparameters = { ip = '10.0.0.2' }", Some("10.0.0.2")),
            ("type = 'ocf:heartbeat:IPv6addr'\nparameters = { ipv6addr = 'fd00::2' }", Some("fd00::2")),
            ("type = 'ip-address'\naddress = '10.0.0.20/24'", None),
        ] {
            let text = format!(
                "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n[[group.resource]]\nname = 'ip'\n{resource}\n"
            );
            let found = check_member_addresses(&crate::parse(&text).unwrap(), &addresses);
            let found: Vec<_> =
                found.iter().map(|error| (error.line, error.message.split(';').next())).collect();
            let expected =
                expected.map(|address| format!("web/ip uses {address}, which is an address of n2"));
            assert_eq!(found, Vec::from_iter(expected.as_deref().map(|message| (6, Some(message)))));
        }
    }
}
