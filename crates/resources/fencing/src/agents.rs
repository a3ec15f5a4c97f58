//! Properties of well-known fence agents that their metadata does not show.

use crate::Outlet;

/// Agents for a baseboard management controller (BMC), which loses power together with its node.
const ONBOARD_CONTROLLERS: [&str; 22] = [
    "fence_alom",
    "fence_amt",
    "fence_amt_ws",
    "fence_drac",
    "fence_drac5",
    "fence_idrac",
    "fence_ilo",
    "fence_ilo2",
    "fence_ilo3",
    "fence_ilo3_ssh",
    "fence_ilo4",
    "fence_ilo4_ssh",
    "fence_ilo5",
    "fence_ilo5_ssh",
    "fence_ilo_mp",
    "fence_ilo_ssh",
    "fence_imm",
    "fence_ipmilan",
    "fence_ipmilanplus",
    "fence_redfish",
    "fence_rsa",
    "fence_rsb",
];

/// Agents for devices that keep working when the node loses power, without the prefix `fence_`.
const INDEPENDENT_DEVICES: [&str; 5] = [
    // Switched PDUs.
    "apc apc_snmp baytech cyberpower_ssh eaton_snmp eaton_ssh emerson eps epsr2 ipdu netio powerman raritan \
     raritan_px3 tripplite_snmp wti",
    // Chassis managers.
    "bladecenter cisco_ucs hds_cb hpblade ibmblade ilo_moonshot intelmodular",
    // Hypervisors.
    "docker ibmz kubevirt ldom lpar nutanix_ahv ovirt pve rhevm vbox virsh virt vmware vmware_rest vmware_soap \
     vmware_vcloud xenapi xvm zvm zvmip",
    // Clouds.
    "aliyun aws aws_vpc aws_vpc_net azure_arm compute gce hetzner_cloud ibm_powervs ibm_vpc oci openstack ovh",
    // A node that does not read its poison pill counts as reset by its watchdog.
    "sbd",
];

/// Storage fencing agents, which leave the node running. Their metadata also shows this, but a failed metadata query
/// must not cause them to be treated as power switches.
const STORAGE_FENCES: [&str; 6] =
    ["fence_brocade", "fence_cisco_mds", "fence_ifmib", "fence_mpath", "fence_sanbox2", "fence_scsi"];

/// Agents that replace the security groups of an instance. The first is the former name of the second.
const SECURITY_GROUP_FENCES: [&str; 2] = ["fence_aws_vpc", "fence_aws_vpc_net"];

pub(crate) fn is_onboard_controller(agent: &str) -> bool {
    ONBOARD_CONTROLLERS.contains(&agent)
}

/// Whether the agent's devices are known to survive a power cut of the node. Those of an unknown agent are not.
pub(crate) fn has_independent_power(agent: &str) -> bool {
    let mut names = INDEPENDENT_DEVICES.iter().flat_map(|kind| kind.split(' '));
    fences_storage(agent) || names.any(|name| agent.strip_prefix("fence_") == Some(name))
}

pub(crate) fn fences_storage(agent: &str) -> bool {
    STORAGE_FENCES.contains(&agent)
}

/// Whether `on` only reconnects the node. It must not be sent: the node may still be shutting down.
pub(crate) fn cannot_power_on(agent: &str) -> bool {
    SECURITY_GROUP_FENCES.contains(&agent)
}

/// Rejects an outlet whose `off` reports success while the node keeps running.
pub(crate) fn check_stops_node(outlet: &Outlet) -> Result<(), String> {
    let agent = outlet.agent.as_str();
    let is_enabled = |name| {
        let value = outlet.option(name).unwrap_or_default();
        ["1", "yes", "on", "true"].iter().any(|word| value.eq_ignore_ascii_case(word))
    };
    let problem = if agent == "fence_ack_manual" {
        "the agent does not power off the node; use `steadfast node confirm-down`"
    } else if agent.starts_with("fence_heuristics_") {
        "the agent only tests a condition and does not power off the node; remove it"
    } else if SECURITY_GROUP_FENCES.contains(&agent) && !is_enabled("onfence_poweroff") {
        "the agent only blocks the network and leaves the node running; use fence_aws, or add onfence_poweroff=true"
    } else if agent == "fence_azure_arm" && outlet.option("network_fencing").is_some() {
        // The agent only tests whether the option is present, whatever its value.
        "with `network-fencing`, the agent reports success before the node is off; remove that line"
    } else {
        return Ok(());
    };
    Err(format!("{agent} cannot be used: {problem}"))
}
