//! Subnets with routers between them, and the routing daemons BIRD and FRR.
//!
//! Subnets share the wire of the first network. Hosts ignore ICMP redirects, so all traffic between subnets passes a
//! router. The configuration is lost when a host is powered off.

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr};

use crate::error::IoContext;
use crate::wait::{KERNEL_TIMEOUT, wait_for};
use crate::{Daemon, Host, LabError, tool};

const ZEBRA_SOCKET: &str = "/run/frr/zserv.api";

/// The subnets `10.0.N.0/24` and `fd00:N::/64`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subnet(pub u8);

impl Subnet {
    /// The host number of the router.
    pub const ROUTER: u8 = 254;

    /// The IPv4 address with this host number.
    pub fn ipv4(self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, self.0, host)
    }

    /// The IPv6 address with this host number.
    pub fn ipv6(self, host: u8) -> Ipv6Addr {
        Ipv6Addr::new(0xfd00, self.0.into(), 0, 0, 0, 0, 0, host.into())
    }

    /// The `ip -batch` lines that add both addresses to `eth0`.
    fn address_batch(self, host: u8) -> String {
        format!("addr add {}/24 dev eth0\naddr add {}/64 dev eth0 nodad\n", self.ipv4(host), self.ipv6(host))
    }
}

/// A BGP implementation. The Debian packages are `bird2` and `frr`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoutingDaemon {
    /// BIRD 2.
    Bird,
    /// FRR: zebra and bgpd.
    Frr,
}

impl RoutingDaemon {
    /// The name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bird => "bird",
            Self::Frr => "frr",
        }
    }

    /// Starts the daemon, and returns the process that speaks BGP. A running zebra is reused.
    pub fn start(self, host: &Host, config: &str) -> Result<Daemon, LabError> {
        match self {
            Self::Bird => {
                host.write_file("/etc/bird/bird.conf", config.as_bytes())?;
                host.within(|| fs::create_dir_all("/run/bird"))?
                    .with_context(|| "create /run/bird".to_owned())?;
                host.command("bird").arg("-f").start_daemon("bgp")
            }
            Self::Frr => {
                host.write_file("/etc/frr/bgpd.conf", config.as_bytes())?;
                if !host.daemon("zebra").is_some_and(|zebra| zebra.is_running()) {
                    start_zebra(host)?;
                }
                host.command("/usr/lib/frr/bgpd")
                    .args(["-f", "/etc/frr/bgpd.conf", "--log", "stdout"])
                    .start_daemon("bgp")
            }
        }
    }
}

/// Starts zebra and waits for its socket, because bgpd retries a failed connection only after several seconds.
fn start_zebra(host: &Host) -> Result<(), LabError> {
    let script = "install -d -o frr -g frr /run/frr; : > /etc/frr/zebra.conf; exec /usr/lib/frr/zebra -f /etc/frr/zebra.conf";
    host.within(|| drop(fs::remove_file(ZEBRA_SOCKET)))?;
    host.command("sh").args(["-ec", script]).start_daemon("zebra")?;
    wait_for("the socket of zebra", KERNEL_TIMEOUT, || {
        host.within(|| fs::exists(ZEBRA_SOCKET).unwrap_or_default()).unwrap_or_default().then_some(())
    })
}

impl Host {
    /// Gives the host the addresses with host number 1 in `subnet`, and routes to all other subnets.
    pub fn join_subnet(&self, subnet: Subnet) -> Result<(), LabError> {
        self.set_sysctls(&["ipv4/conf/all", "ipv4/conf/eth0", "ipv6/conf/eth0"], "accept_redirects", "0")?;
        let (ipv4, ipv6) = (subnet.ipv4(Subnet::ROUTER), subnet.ipv6(Subnet::ROUTER));
        let routes = format!("route add 10.0.0.0/16 via {ipv4}\nroute add fd00::/16 via {ipv6}\n");
        self.run_ip_batch(&(subnet.address_batch(1) + &routes))
    }

    /// Makes the host the router of `subnet`. A host can be the router of several subnets.
    pub fn route_subnet(&self, subnet: Subnet) -> Result<(), LabError> {
        self.set_sysctls(&["ipv4/conf/all", "ipv6/conf/all"], "forwarding", "1")?;
        self.run_ip_batch(&subnet.address_batch(Subnet::ROUTER))
    }

    pub(crate) fn run_ip_batch(&self, batch: &str) -> Result<(), LabError> {
        self.within(|| tool::run_with_input("ip", &["-batch", "-"], batch))?
    }

    fn set_sysctls(&self, directories: &[&str], name: &str, value: &str) -> Result<(), LabError> {
        directories.iter().try_for_each(|directory| {
            let path = format!("/proc/sys/net/{directory}/{name}");
            self.within(|| fs::write(&path, value))?
                .with_context(|| format!("write {path} on {}", self.name()))
        })
    }
}
