//! Selects the backends of a service, and compares what its owner and a standby can reach.

use crate::drill::faults::{FaultKind, NoteKind};
use resource_api::listener::{Listener, Transport};
use resource_api::probe::ProbeResult;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

const OWNER_BLOCKED: FaultKind = FaultKind::Note(NoteKind::OwnerBlocked);

/// The backends that are kept from the connections of a service, and again from its configuration.
const BACKENDS_MAX: usize = 8;

/// The addresses whose connections are counted. A proxy connects to thousands.
const CANDIDATES_MAX: usize = 64;

/// A backend is forgotten after at most this many samples without a connection.
const SIGHTINGS_MAX: u8 = 30;

/// An address counts once it has been seen in two samples in a row.
const SIGHTINGS_MIN: u8 = 3;

/// The addresses to which one run of a service connects.
#[derive(Debug, Default)]
pub struct BackendWatch {
    /// Each sighting adds two, and each sample without one subtracts one.
    sightings: BTreeMap<SocketAddr, u8>,
}

impl BackendWatch {
    /// Records the peers of the connections that the service has opened.
    pub fn record_sample(&mut self, peers: &BTreeSet<SocketAddr>) {
        self.sightings.retain(|address, count| {
            *count -= u8::from(!peers.contains(address));
            *count > 0
        });
        for peer in peers.iter().filter(|peer| is_private(peer.ip())) {
            if self.sightings.len() < CANDIDATES_MAX || self.sightings.contains_key(peer) {
                let count = self.sightings.entry(*peer).or_default();
                *count = (*count + 2).min(SIGHTINGS_MAX);
            }
        }
    }

    /// The addresses that recur most.
    pub fn list_backends(&self) -> BTreeSet<SocketAddr> {
        let mut recurring =
            Vec::from_iter(self.sightings.iter().filter(|(_, count)| **count >= SIGHTINGS_MIN));
        recurring.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        recurring.into_iter().take(BACKENDS_MAX).map(|(address, _)| *address).collect()
    }
}

/// The first private addresses with a port in a configuration file or a command line, outside comments. Samples miss a backend whose
/// connections are brief.
pub fn find_named_backends(text: &str) -> BTreeSet<SocketAddr> {
    let lines =
        text.lines().map(str::trim_start).filter(|line| !line.starts_with(';') && !line.starts_with("//"));
    let settings = lines.filter_map(|line| line.split('#').next());
    let words =
        settings.flat_map(|line| line.split(|c: char| !c.is_ascii_alphanumeric() && !".:[]".contains(c)));
    // A word may have a prefix, as in `tcp:10.0.0.5:80`.
    let addresses = words
        .filter_map(|word| word.parse::<SocketAddr>().ok().or_else(|| word.split_once(':')?.1.parse().ok()));
    select_backends(addresses.filter(|address| is_private(address.ip()) && address.port() != 0))
}

/// As many of the addresses as a service may have from its configuration.
pub fn select_backends(addresses: impl Iterator<Item = SocketAddr>) -> BTreeSet<SocketAddr> {
    addresses.take(BACKENDS_MAX).collect()
}

/// Whether the address is reserved for private networks (RFC 1918 and RFC 4193).
pub fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_private(),
        IpAddr::V6(ip) => ip.is_unique_local(),
    }
}

/// Describes a backend that only one of the owner and this node reaches.
pub fn compare_backend(
    backend: SocketAddr,
    from_owner: ProbeResult,
    from_here: ProbeResult,
) -> Option<(FaultKind, String)> {
    let describe_problem = |result| match result {
        ProbeResult::NoRoute => Some("has no route to"),
        ProbeResult::Filtered => Some("gets no response from"),
        ProbeResult::Closed => Some("is refused by"),
        ProbeResult::Open | ProbeResult::Unknown => None,
    };
    Some(match (from_owner, from_here) {
        (ProbeResult::Open, here) => (
            FaultKind::Mismatch,
            format!("the node {} the backend {backend}, unlike the owner", describe_problem(here)?),
        ),
        (owner, ProbeResult::Open) => (
            OWNER_BLOCKED,
            format!("the owner {} the backend {backend}, unlike this node", describe_problem(owner)?),
        ),
        _ => return None,
    })
}

/// Corrects the result for one of the owner's ports by its TCP listeners, each with the number of connections that wait.
pub fn interpret_owner_probe(
    target: SocketAddr,
    result: ProbeResult,
    listeners: &[(Listener, u32)],
) -> ProbeResult {
    let on_port = || listeners.iter().filter(|(listener, _)| listener.address.port() == target.port());
    match result {
        // The kernel drops a SYN if the queue is full.
        ProbeResult::Filtered if on_port().any(|(_, waiting)| *waiting > 0) => ProbeResult::Unknown,
        // Only a firewall resets a connection to a listener.
        ProbeResult::Closed if on_port().any(|(it, _)| it.serves_address(target.ip())) => {
            ProbeResult::Filtered
        }
        result => result,
    }
}

/// Describes a port whose packets reach only one of the owner and this node. A reset shows that they do.
pub fn compare_port(
    port: u16,
    on_owner: ProbeResult,
    on_this_node: ProbeResult,
) -> Option<(FaultKind, String)> {
    match (on_owner, on_this_node) {
        (ProbeResult::Open | ProbeResult::Closed, ProbeResult::Filtered) => Some((
            FaultKind::Mismatch,
            format!("a firewall blocks TCP port {port}, which is open on the owner"),
        )),
        (ProbeResult::Filtered, ProbeResult::Open | ProbeResult::Closed) => Some((
            OWNER_BLOCKED,
            format!("a firewall blocks TCP port {port} on the owner, but not on this node"),
        )),
        _ => None,
    }
}

/// Describes the TCP listeners of a group if none of them is on one of its virtual IPs. A proxy or a NAT rule may still
/// bring clients to them, so that is no alarm.
pub fn describe_unserved_address(listeners: &[Listener], virtual_ips: &BTreeSet<IpAddr>) -> Option<String> {
    let first = listeners.iter().find(|listener| listener.transport == Transport::Tcp)?;
    let is_served = |ip: &IpAddr| listeners.iter().any(|listener| listener.serves_address(*ip));
    let ip = virtual_ips.first().filter(|_| !virtual_ips.iter().any(is_served))?;
    Some(format!("clients may not reach it: on the owner, it listens on {}, but not on {ip}", first.address))
}

/// The index of the node's address that is probably on the network of the clients.
pub fn select_client_network(own: &[IpAddr], virtual_ip: Option<IpAddr>) -> usize {
    let common_bits = |own: IpAddr| match (own, virtual_ip?) {
        (IpAddr::V4(left), IpAddr::V4(right)) => Some((left.to_bits() ^ right.to_bits()).leading_zeros()),
        (IpAddr::V6(left), IpAddr::V6(right)) => Some((left.to_bits() ^ right.to_bits()).leading_zeros()),
        _ => None,
    };
    own.iter()
        .enumerate()
        .min_by_key(|(_, ip)| std::cmp::Reverse(common_bits(**ip)))
        .map_or(0, |(index, _)| index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ProbeResult::{Closed, Filtered, NoRoute, Open, Unknown};

    fn addresses(texts: &[&str]) -> BTreeSet<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn backend_is_a_private_address_that_recurs_and_is_forgotten_when_it_no_longer_does() {
        let mut watch = BackendWatch::default();
        watch.record_sample(&addresses(&["10.0.0.5:5432", "10.0.0.6:80", "192.0.2.1:25", "127.0.0.1:6379"]));
        watch.record_sample(&addresses(&["10.0.0.5:5432", "10.0.0.7:80", "192.0.2.1:25", "127.0.0.1:6379"]));
        assert_eq!(watch.list_backends(), addresses(&["10.0.0.5:5432"]));
        (0..SIGHTINGS_MAX).for_each(|_| watch.record_sample(&BTreeSet::new()));
        assert!(watch.sightings.is_empty());
        let many = (1..=5_000).map(|port| ([10, 0, 0, 1], port).into()).collect();
        (0..200).for_each(|_| watch.record_sample(&many));
        assert_eq!((watch.sightings.len(), watch.list_backends().len()), (CANDIDATES_MAX, BACKENDS_MAX));
    }

    #[test]
    fn configuration_names_backends_outside_comments() {
        let text = "server a 10.0.0.5:80 check # was 10.0.0.4:80\n; 10.0.0.3:80\n  // 10.0.0.2:80\n\
                    url = 'postgres://shop:secret@[fd00::5]:5432/shop'\nproxy_pass http://192.0.2.1:80;\n\
                    version 10.0.0.9\nbind 10.0.0.8:0\n/usr/bin/proxy --to=TCP:10.0.0.7:81";
        assert_eq!(find_named_backends(text), addresses(&["10.0.0.5:80", "[fd00::5]:5432", "10.0.0.7:81"]));
    }

    #[test]
    fn probe_counts_only_if_it_succeeds_for_exactly_one_of_the_nodes() {
        let (backend, mismatch) = ("10.0.0.5:80".parse().unwrap(), Some(FaultKind::Mismatch));
        let judge = |(owner, here)| compare_backend(backend, owner, here).map(|(kind, _)| kind);
        assert_eq!([(Open, NoRoute), (Open, Filtered), (Open, Closed)].map(judge), [mismatch; 3]);
        assert_eq!(judge((NoRoute, Open)), Some(OWNER_BLOCKED));
        assert_eq!(
            [(Open, Open), (Open, Unknown), (Closed, Filtered), (Unknown, Open)].map(judge),
            [None; 4]
        );
        let judge = |(owner, here)| compare_port(80, owner, here).map(|(kind, _)| kind);
        assert_eq!([(Open, Filtered), (Closed, Filtered)].map(judge), [mismatch; 2]);
        assert_eq!(judge((Filtered, Closed)), Some(OWNER_BLOCKED));
        assert_eq!([(Open, Closed), (Filtered, Filtered), (Open, Unknown)].map(judge), [None; 3]);
    }

    #[test]
    fn full_queue_is_no_firewall_but_a_reset_from_a_listening_port_is() {
        let interpret = |result, address: &str, waiting| {
            let listeners = [(Listener::from_tcp_address(address.parse().unwrap()), waiting)];
            interpret_owner_probe("10.0.0.1:80".parse().unwrap(), result, &listeners)
        };
        assert_eq!([0, 9].map(|waiting| interpret(Filtered, "0.0.0.0:80", waiting)), [Filtered, Unknown]);
        assert_eq!(["0.0.0.0:80", "10.0.0.100:80"].map(|it| interpret(Closed, it, 0)), [Filtered, Closed]);
    }

    #[test]
    fn virtual_ip_without_a_listener_is_named() {
        let is_named = |listeners: &[&str]| {
            let listeners = Vec::from_iter(addresses(listeners).into_iter().map(Listener::from_tcp_address));
            describe_unserved_address(&listeners, &["10.0.0.100".parse().unwrap()].into()).is_some()
        };
        assert!(is_named(&["127.0.0.1:80", "10.0.0.1:80"]));
        assert!(
            !is_named(&[]) && !is_named(&["127.0.0.1:80", "0.0.0.0:81"]) && !is_named(&["10.0.0.100:80"])
        );
    }

    #[test]
    fn ports_are_probed_on_the_network_of_the_virtual_ip() {
        let own = ["192.168.7.1", "10.0.0.1"].map(|it| it.parse().unwrap());
        let select = |ip: Option<&str>| select_client_network(&own, ip.map(|it| it.parse().unwrap()));
        assert_eq!([Some("10.0.0.100"), Some("fd00::100"), None].map(select), [1, 0, 0]);
    }
}
