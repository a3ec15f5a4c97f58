//! The network identity of a running container, as Podman reports it.

use std::net::Ipv4Addr;
use std::path::PathBuf;

/// The option of `podman container inspect` whose output [`Endpoint::parse`] reads.
pub(super) const INSPECT_FORMAT: &str = "--format={{.State.Running}} {{.NetworkSettings.IPAddress}} \
    {{.NetworkSettings.IPPrefixLen}} {{.Config.Hostname}} {{.HostsPath}}";

/// A container on Podman's bridge network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) address: Ipv4Addr,
    /// The network of the bridge, such as `10.88.0.0/16`.
    pub(super) subnet: String,
    pub(super) host_name: String,
    /// The file on the node that is the container's `/etc/hosts`. Empty if Podman does not provide that file.
    pub(super) hosts_file: PathBuf,
}

impl Endpoint {
    /// Returns `None` unless the container runs and has an IPv4 address.
    pub(super) fn parse(inspected: &str) -> Option<Self> {
        let mut fields = inspected.trim_end().strip_prefix("true ")?.splitn(4, ' ');
        let address: Ipv4Addr = fields.next()?.parse().ok()?;
        let prefix_len: u32 = fields.next()?.parse().ok()?;
        let mask = u32::MAX.checked_shl(32_u32.checked_sub(prefix_len)?)?;
        let subnet = format!("{}/{prefix_len}", Ipv4Addr::from_bits(address.to_bits() & mask));
        let host_name = fields.next()?.to_owned();
        Some(Self { address, subnet, host_name, hosts_file: fields.next().unwrap_or_default().into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_container_with_an_address_has_an_endpoint() {
        let endpoint = Endpoint::parse("true 10.88.3.2 16 web-app /run/a b/hosts\n").unwrap();
        assert_eq!((endpoint.subnet.as_str(), endpoint.host_name.as_str()), ("10.88.0.0/16", "web-app"));
        assert_eq!(endpoint.hosts_file, PathBuf::from("/run/a b/hosts"));
        assert_eq!(Endpoint::parse("true 10.88.3.2 16 web-app \n").unwrap().hosts_file, PathBuf::new());
        for text in ["", "false 10.88.3.2 16 a /h", "true  0 a /h", "true 10.88.3.2 33 a /h"] {
            assert_eq!(Endpoint::parse(text), None, "{text}");
        }
    }
}
