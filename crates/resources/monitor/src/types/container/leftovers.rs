//! Deletes the NAT rules of a container whose start was interrupted.
//!
//! Podman forgets them if it is killed while it sets up the network. They precede the rules of the next container, and
//! would divert its published ports.

use super::podman::{find_program, run};
use model::desired::PublishedPort;
use process::Job;
use resource_api::Outcome;
use std::io::ErrorKind;
use std::net::{TcpListener, UdpSocket};

/// The table of netavark's nftables driver.
pub(super) const NETAVARK_TABLE: &str = "inet netavark";

pub(super) async fn remove_nat_rules(container_id: &str, ports: &[PublishedPort]) -> Result<(), Outcome> {
    // netavark's DNAT rules do not name their container, so they are found by their ports.
    let ports: Vec<_> = ports.iter().copied().filter(|port| !is_reserved(*port)).collect();
    remove_from_iptables(container_id, &ports).await?;
    remove_from_nftables(&ports).await
}

async fn remove_from_iptables(container_id: &str, ports: &[PublishedPort]) -> Result<(), Outcome> {
    let Some(iptables) = find_program("iptables") else { return Ok(()) };
    let list = ["--wait", "--table", "nat", "--list-rules"].into_iter().fold(Job::new(&iptables), Job::arg);
    let rules = run(Job { output_max: 16 << 20, ..list }).await?;
    let Some(script) = iptables_deletion_script(&rules, container_id, ports) else { return Ok(()) };
    let restore = Job::new(iptables.with_file_name("iptables-restore")).arg("--wait").arg("--noflush");
    run(Job { input: Some(script.into_bytes()), ..restore }).await.map(drop)
}

/// The input of `iptables-restore` that deletes the rules of a container; `None` if there are none.
fn iptables_deletion_script(rules: &str, container_id: &str, ports: &[PublishedPort]) -> Option<String> {
    let is_own =
        |rule: &&str| rule.contains(container_id) || ports.iter().any(|port| is_netavark_dnat(rule, *port));
    let own = rules.lines().filter(is_own).filter_map(|rule| rule.strip_prefix("-A "));
    let deletions: String = own.flat_map(|rule| ["-D ", rule, "\n"]).collect();
    (!deletions.is_empty()).then(|| format!("*nat\n{deletions}COMMIT\n"))
}

/// Whether a rule of netavark's iptables driver forwards the port. Podman merges adjacent ports into a range.
fn is_netavark_dnat(rule: &str, port: PublishedPort) -> bool {
    let option = |name: &str| rule.split(' ').skip_while(|word| *word != name).nth(1);
    let bounds = option("--dport").map(|range| range.split_once(':').unwrap_or((range, range)));
    let range = bounds.and_then(|(first, last)| Some(first.parse::<u16>().ok()?..=last.parse().ok()?));
    let destination = (!port.host.ip().is_unspecified()).then(|| format!("{}/32", port.host.ip()));
    rule.starts_with("-A NETAVARK-DN-")
        && option("-j") == Some("DNAT")
        && option("-p") == Some(protocol_name(port))
        && option("-d") == destination.as_deref()
        && range.is_some_and(|range| range.contains(&port.host.port()))
}

fn protocol_name(port: PublishedPort) -> &'static str {
    if port.is_udp { "udp" } else { "tcp" }
}

async fn remove_from_nftables(ports: &[PublishedPort]) -> Result<(), Outcome> {
    let Some(nft) = find_program("nft").filter(|_| !ports.is_empty()) else { return Ok(()) };
    let list = Job::new(&nft).arg("--handle").arg(format!("list table {NETAVARK_TABLE}"));
    // The table does not exist with the other drivers.
    let Ok(table) = run(Job { output_max: 16 << 20, ..list }).await else { return Ok(()) };
    let Some(script) = nft_deletion_script(&table, ports) else { return Ok(()) };
    run(Job { input: Some(script.into_bytes()), ..Job::new(nft).arg("--file").arg("-") }).await.map(drop)
}

/// Whether the port belongs to another container, whose conmon then listens on it.
fn is_reserved(port: PublishedPort) -> bool {
    let bound = if port.is_udp {
        UdpSocket::bind(port.host).map(drop)
    } else {
        TcpListener::bind(port.host).map(drop)
    };
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
}

/// The input of `nft` that deletes the DNAT rules of the ports; `None` if there are none.
fn nft_deletion_script(table: &str, ports: &[PublishedPort]) -> Option<String> {
    let beginning = |port: &PublishedPort| {
        let (address, protocol) = (port.host.ip(), protocol_name(*port));
        let destination =
            if address.is_unspecified() { String::new() } else { format!("ip daddr {address} ") };
        format!("{destination}{protocol} dport {} dnat ", port.host.port())
    };
    let beginnings: Vec<_> = ports.iter().map(beginning).collect();
    let (mut chain, mut script) = ("", String::new());
    for line in table.lines().map(str::trim) {
        if let Some(rest) = line.strip_prefix("chain ") {
            chain = rest.split(' ').next().unwrap_or_default();
        } else if beginnings.iter().any(|beginning| line.starts_with(beginning))
            && let Some((_, handle)) = line.rsplit_once(" # ")
        {
            script.extend(["delete rule ", NETAVARK_TABLE, " ", chain, " ", handle, "\n"]);
        }
    }
    Some(script).filter(|script| !script.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_rules_of_the_container_are_deleted() {
        let rules = "-N DNAT-a\n-A PORTS -m comment --comment \"id: aaaa\" -j DNAT-a\n\
                     -A PORTS -m comment --comment \"id: bbbb\" -j DNAT-b\n";
        let expected = "*nat\n-D PORTS -m comment --comment \"id: aaaa\" -j DNAT-a\nCOMMIT\n";
        assert_eq!(iptables_deletion_script(rules, "aaaa", &[]).as_deref(), Some(expected));
        assert_eq!(iptables_deletion_script(rules, "cccc", &[]), None);
    }

    #[test]
    fn dnat_rules_of_netavark_are_found_in_iptables() {
        let rule =
            "-A NETAVARK-DN-1D -p tcp -m tcp --dport 80:81 -j DNAT --to-destination 10.88.0.2:80-81/80";
        let matches = |rule: &str, port: &str| is_netavark_dnat(rule, port.parse().unwrap());
        let ports = ["80:1", "81:1", "82:1", "80:1/udp", "10.0.0.9:80:1"];
        assert_eq!(ports.map(|port| matches(rule, port)), [true, true, false, false, false]);
        assert!(matches(&rule.replace("-p ", "-d 10.0.0.9/32 -p ").replace("80:81", "80"), "10.0.0.9:80:1"));
        assert!(!matches(&rule.replace("NETAVARK-DN-1D", "PREROUTING"), "80:1"));
    }

    #[test]
    fn only_the_dnat_rules_of_the_ports_are_deleted_from_nftables() {
        let table = "table inet netavark { # handle 1\n\tchain ports { # handle 2\n\t\ttcp dport 80 jump nv # handle 4\n\t}\n\
            \tchain nv { # handle 3\n\t\ttcp dport 80 dnat ip to 10.88.0.2:8080 # handle 5\n\
            \t\ttcp dport 8080 dnat ip to 10.88.0.3:80 # handle 6\n\
            \t\tip daddr 10.0.0.9 udp dport 80 dnat ip to 10.88.0.4:53 # handle 7\n\t}\n}\n";
        let script = |port: &str| nft_deletion_script(table, &[port.parse().unwrap()]);
        assert_eq!(script("80:1").unwrap(), "delete rule inet netavark nv handle 5\n");
        assert_eq!(script("10.0.0.9:80:1/udp").unwrap(), "delete rule inet netavark nv handle 7\n");
        assert_eq!(["80:1/udp", "10.0.0.9:80:1", "8:1"].map(script), [None, None, None]);
    }

    #[test]
    fn port_on_which_a_process_listens_is_reserved() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(is_reserved(format!("{}:1", listener.local_addr().unwrap()).parse().unwrap()));
    }
}
