//! A route that moves with a virtual IP, in a subset of the syntax of `ip route`. Since protocol 3.

use crate::Network;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// A route: `[TYPE] PREFIX [via ADDRESS] [dev INTERFACE] [src ADDRESS] [metric NUMBER] [table NUMBER] [onlink]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// The route type.
    pub kind: RouteKind,
    /// The destination prefix, without host bits.
    pub destination: Network,
    /// The next hop.
    pub gateway: Option<IpAddr>,
    /// The outgoing interface.
    pub interface: Option<String>,
    /// The preferred source address.
    pub source: Option<IpAddr>,
    /// The metric; `None` is the kernel's default.
    pub metric: Option<u32>,
    /// The routing table; `None` is the main table.
    pub table: Option<u32>,
    /// The next hop is directly reachable even if it matches no prefix of the interface.
    pub is_onlink: bool,
}

/// The type of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteKind {
    /// Packets are forwarded.
    Unicast,
    /// Packets are discarded silently.
    Blackhole,
    /// Packets are rejected with "host unreachable".
    Unreachable,
    /// Packets are rejected with "administratively prohibited".
    Prohibit,
}

/// The reason why a string is not a valid route.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseRouteError {
    /// The destination is missing or malformed.
    #[error("it must begin with `default` or a prefix, such as 10.1.0.0/16")]
    Destination,
    /// The destination has bits set beyond its prefix length.
    #[error("the destination has host bits set")]
    HostBits,
    /// An option is not supported.
    #[error("`{0}` is not supported; expected via, dev, src, metric, table or onlink")]
    UnknownOption(String),
    /// An option is repeated, or its value is missing or malformed.
    #[error("`{0}` requires exactly one valid value")]
    Value(&'static str),
    /// IPv4 and IPv6 addresses are mixed.
    #[error("it mixes IPv4 and IPv6 addresses")]
    MixedFamilies,
    /// A route that discards packets has a next hop.
    #[error("a route that discards packets cannot have `via` or `dev`")]
    UnusedNextHop,
}

impl Route {
    /// A unicast route to the network that contains `address`, without options.
    pub fn to_network_of(address: Network) -> Self {
        let host_bits = |size: u32| size.saturating_sub(address.prefix_bits.into());
        let first = match address.address {
            IpAddr::V4(ip) => {
                Ipv4Addr::from_bits(ip.to_bits() & u32::MAX.checked_shl(host_bits(32)).unwrap_or(0)).into()
            }
            IpAddr::V6(ip) => {
                Ipv6Addr::from_bits(ip.to_bits() & u128::MAX.checked_shl(host_bits(128)).unwrap_or(0)).into()
            }
        };
        Self {
            kind: RouteKind::Unicast,
            destination: Network { address: first, prefix_bits: address.prefix_bits },
            gateway: None,
            interface: None,
            source: None,
            metric: None,
            table: None,
            is_onlink: false,
        }
    }

    fn read_options<'t>(&mut self, mut words: impl Iterator<Item = &'t str>) -> Result<(), ParseRouteError> {
        while let Some(option) = words.next() {
            match option {
                "via" => set_once(&mut self.gateway, "via", words.next())?,
                "dev" => set_once(&mut self.interface, "dev", words.next())?,
                "src" => set_once(&mut self.source, "src", words.next())?,
                "metric" => set_once(&mut self.metric, "metric", words.next())?,
                "table" => set_once(&mut self.table, "table", words.next())?,
                "onlink" => self.is_onlink = true,
                other => return Err(ParseRouteError::UnknownOption(other.chars().take(40).collect())),
            }
        }
        Ok(())
    }
}

fn set_once<T: FromStr>(
    field: &mut Option<T>,
    option: &'static str,
    word: Option<&str>,
) -> Result<(), ParseRouteError> {
    let value = word.and_then(|word| word.parse().ok()).filter(|_| field.is_none());
    *field = Some(value.ok_or(ParseRouteError::Value(option))?);
    Ok(())
}

/// Parses a prefix, a host address or `default`. Unlike the address of an interface, a prefix may be `0.0.0.0/0`.
fn parse_destination(word: &str, is_ipv6: bool) -> Option<Network> {
    if word == "default" {
        let address = if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        return Some(Network { address, prefix_bits: 0 });
    }
    let (address, bits) = word.split_once('/').map_or((word, None), |(address, bits)| (address, Some(bits)));
    let address: IpAddr = address.parse().ok()?;
    let bits_max = if address.is_ipv4() { 32 } else { 128 };
    let prefix_bits = bits.map_or(Some(bits_max), |bits| bits.parse::<u8>().ok())?;
    (prefix_bits <= bits_max).then_some(Network { address, prefix_bits })
}

impl FromStr for Route {
    type Err = ParseRouteError;
    fn from_str(text: &str) -> Result<Self, ParseRouteError> {
        let mut words = text.split_whitespace();
        let (kind, destination) = match words.next() {
            Some("blackhole") => (RouteKind::Blackhole, words.next()),
            Some("unreachable") => (RouteKind::Unreachable, words.next()),
            Some("prohibit") => (RouteKind::Prohibit, words.next()),
            first => (RouteKind::Unicast, first),
        };
        let is_ipv6 = words.clone().any(|word| word.parse::<Ipv6Addr>().is_ok());
        let destination = destination
            .and_then(|word| parse_destination(word, is_ipv6))
            .ok_or(ParseRouteError::Destination)?;
        let mut route = Self { kind, ..Self::to_network_of(destination) };
        if route.destination != destination {
            return Err(ParseRouteError::HostBits);
        }
        route.read_options(words)?;
        if route.gateway.iter().chain(&route.source).any(|ip| ip.is_ipv4() != destination.address.is_ipv4()) {
            return Err(ParseRouteError::MixedFamilies);
        }
        if kind != RouteKind::Unicast && (route.gateway.is_some() || route.interface.is_some()) {
            return Err(ParseRouteError::UnusedNextHop);
        }
        Ok(route)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_options_and_derives_family_of_default_route() {
        let route: Route =
            "10.1.0.0/16 via 10.0.0.1 dev eth1 src 10.0.0.9 metric 5 table 7 onlink".parse().unwrap();
        assert_eq!((route.destination.prefix_bits, route.metric, route.table), (16, Some(5), Some(7)));
        assert!(route.is_onlink && route.interface.as_deref() == Some("eth1"));
        assert!("default via fd00::1".parse::<Route>().unwrap().destination.address.is_ipv6());
        assert_eq!("default".parse::<Route>(), "0.0.0.0/0".parse());
        assert_eq!("blackhole 10.1.2.3".parse::<Route>().unwrap().destination.prefix_bits, 32);
    }

    #[test]
    fn rejects_invalid_routes() {
        for (text, error) in [
            ("", ParseRouteError::Destination),
            ("10.1.0.0/33", ParseRouteError::Destination),
            ("10.1.0.1/16", ParseRouteError::HostBits),
            ("default mtu 9000", ParseRouteError::UnknownOption("mtu".to_owned())),
            ("default via", ParseRouteError::Value("via")),
            ("default table 1 table 2", ParseRouteError::Value("table")),
            ("10.1.0.0/16 via fd00::1", ParseRouteError::MixedFamilies),
            ("blackhole default dev eth0", ParseRouteError::UnusedNextHop),
        ] {
            assert_eq!(text.parse::<Route>(), Err(error), "{text}");
        }
    }
}
