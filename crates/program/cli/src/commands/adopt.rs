//! `steadfast adopt`: inspects running services, and prints a group for them.

mod inspection;
mod proposal;

use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use model::GroupName;
use std::net::IpAddr;

/// Print a group for services that run on this machine
///
/// Inspects the running systemd services, and prints a commented group with a virtual IP, the services, a health check
/// for each, their configuration files and the choices for their state. Review it, add it to the cluster configuration,
/// and run `steadfast apply`. The command needs root, contacts no cluster and changes nothing.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Running services, in the order in which they start
    #[arg(value_name = "UNIT", required = true)]
    units: Vec<String>,
    /// Virtual IP with its prefix length, such as 10.0.0.100/24
    #[arg(long, value_name = "ADDRESS", value_parser = parse_virtual_ip)]
    address: VirtualIp,
    /// Group name [default: the name of the last unit]
    #[arg(long, value_name = "GROUP")]
    name: Option<GroupName>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct VirtualIp {
    ip: IpAddr,
    prefix_len: u8,
}

fn parse_virtual_ip(text: &str) -> Result<VirtualIp, &'static str> {
    let parsed =
        text.split_once('/').and_then(|(ip, len)| ip.parse::<IpAddr>().ok().zip(len.parse::<u8>().ok()));
    let (ip, prefix_len) = parsed.ok_or("expected an address and a prefix length, such as 10.0.0.100/24")?;
    if ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() {
        return Err("a virtual IP must be a unicast address that clients can reach");
    }
    match (1..=if ip.is_ipv4() { 32 } else { 128 }).contains(&prefix_len) {
        true => Ok(VirtualIp { ip, prefix_len }),
        false => Err("the prefix length must be 1 to 32 for IPv4, and 1 to 128 for IPv6"),
    }
}

pub(crate) fn run(args: &Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    if !context.is_local() {
        let error = CliError::usage("`adopt` inspects only the machine on which it runs");
        return Err(error.next("run it on the node with the service, without --server"));
    }
    let mut services: Vec<inspection::Service> = Vec::new();
    for unit in &args.units {
        for service in inspection::inspect_unit(unit)? {
            if services.iter().all(|known| known.unit != service.unit) {
                services.push(service);
            }
        }
    }
    context.out.data(&proposal::render_group(args.name.as_ref(), args.address, &services))?;
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn virtual_ip_needs_a_unicast_address_and_a_prefix_length() {
        assert_eq!(parse_virtual_ip("fd00::100/64").map(|address| address.prefix_len), Ok(64));
        for bad in [
            "",
            "10.0.0.100",
            "web/24",
            "10.0.0.100/33",
            "10.0.0.100/0",
            "0.0.0.0/8",
            "::1/64",
            "224.0.0.1/4",
        ] {
            assert!(parse_virtual_ip(bad).is_err(), "{bad}");
        }
    }
}
