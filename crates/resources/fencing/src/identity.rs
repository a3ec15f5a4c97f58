//! Determines from its options what an outlet switches, so that two device files for the same machine are recognized.
//!
//! A false match would disable a working device, so an unknown option counts as part of the address.

use crate::{Outlet, agents};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// An option whose name contains one of these words controls the login or the timing, and does not select a machine.
const INCIDENTAL_WORDS: &str = "auth cipher community debug delay identity_file lanplus login method passw privlvl \
                                quiet retry secret snmp_ ssl timeout token username verbose wait";

/// The options that select a machine behind a BMC's address: its port, a bridged IPMI target, and a Redfish system.
const CONTROLLER_OPTIONS: [&str; 4] = ["ip", "ipport", "target", "systems_uri"];

/// The default ports of SSH, Telnet, HTTP, SNMP, HTTPS and IPMI, all of which lead to the same device.
const DEFAULT_PORTS: [&str; 6] = ["22", "23", "80", "161", "443", "623"];

/// The machine that an outlet switches. Outlets with equal identities switch the same machine.
#[derive(Clone, PartialEq, Eq)]
pub struct OutletIdentity {
    /// The options that select the machine. It may contain a secret in an option of a custom agent.
    pub options: String,
    /// Whether the options include a network address that means the same on every node.
    pub has_address: bool,
}

/// Returns `None` if no option selects a machine, or if the agent only fences storage.
pub(crate) fn identify(outlet: &Outlet) -> Option<OutletIdentity> {
    let mut options = BTreeMap::new();
    for (name, value) in outlet.options.lines().filter_map(|line| line.split_once('=')) {
        let value = value.trim().trim_matches('"');
        match name.replace('-', "_").as_str() {
            "ip" | "ipaddr" => options.insert("ip".to_owned(), value.to_ascii_lowercase()),
            "port" => options.insert("plug".to_owned(), value.to_owned()),
            "ipport" if DEFAULT_PORTS.contains(&value) => None,
            name if INCIDENTAL_WORDS.split(' ').any(|word| name.contains(word)) => None,
            name => options.insert(name.to_owned(), value.to_owned()),
        };
    }
    // Agents use `nodename` only in place of a missing `plug`.
    if options.contains_key("plug") {
        options.remove("nodename");
    }
    let address = options.get("ip").cloned();
    if options.is_empty() || agents::fences_storage(&outlet.agent) {
        return None;
    } else if address.is_none() {
        options.insert("agent".to_owned(), outlet.agent.clone());
    } else if agents::is_onboard_controller(&outlet.agent) {
        options.retain(|name, _| CONTROLLER_OPTIONS.contains(&name.as_str()));
    }
    Some(OutletIdentity {
        options: options.iter().map(|(name, value)| [name, "=", value, "\n"].concat()).collect(),
        has_address: address.is_some_and(|address| !is_local(&address)),
    })
}

fn is_local(address: &str) -> bool {
    match address.parse() {
        Ok(IpAddr::V4(ip)) => ip.is_loopback() || ip.is_link_local(),
        Ok(IpAddr::V6(ip)) => ip.is_loopback() || ip.is_unicast_link_local(),
        Err(_) => address == "localhost" || address.contains('%'),
    }
}

#[cfg(test)]
mod tests {
    use crate::Device;

    fn identities(text: &str) -> Vec<super::OutletIdentity> {
        Device::parse(&format!("agent=fence_{}", text.replace(' ', "\n"))).unwrap().outlet_identities()
    }

    fn is_same(a: &str, b: &str) -> bool {
        identities(a).iter().any(|identity| identities(b).contains(identity))
    }

    #[test]
    fn same_machine_is_recognized_whatever_the_login_and_the_spelling() {
        for (a, b) in [
            ("ipmilan ip=10.0.9.1 password=a delay=5", "ipmilan ipaddr=10.0.9.1 ipport=623 lanplus=1"),
            ("ipmilan ip=BMC1 nodename=n1", "redfish ip=bmc1 nodename=n2 ssl-insecure=1"),
            ("apc ip=pdu plug=3 nodename=n1", "apc ip=pdu plug=4 agent=fence_apc_snmp ip=pdu port=3"),
            ("aws plug=i-1 region=a", "aws region=a plug=i-1 power_timeout=9"),
        ] {
            assert!(is_same(a, b), "{a} | {b}");
        }
    }

    #[test]
    fn different_or_unidentified_machines_do_not_match() {
        for (a, b) in [
            ("ipmilan ip=10.0.9.1", "ipmilan ip=10.0.9.2"),
            ("ipmilan ip=host ipport=6230", "ipmilan ip=host ipport=6231"),
            ("ipmilan ip=chassis target=0x82", "ipmilan ip=chassis target=0x84"),
            ("apc ip=pdu plug=3", "apc ip=pdu plug=4"),
            ("virsh ip=host nodename=n1", "virsh ip=host nodename=n2"),
            ("custom ip=pdu socket=3", "custom ip=pdu socket=4"),
            ("custom password=a", "custom password=a"),
            ("scsi devices=/dev/a", "scsi devices=/dev/a"),
        ] {
            assert!(!is_same(a, b), "{a} | {b}");
        }
        let has_address = |text| identities(text)[0].has_address;
        assert!(
            has_address("ipmilan ip=bmc") && !has_address("ipmilan ip=127.0.0.1") && !has_address("a plug=1")
        );
    }
}
