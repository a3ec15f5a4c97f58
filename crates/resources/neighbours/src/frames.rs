//! Builds and parses the Ethernet frames that probe for and announce an address.
//!
//! IPv4: ARP probes and announcements (RFC 5227). IPv6: neighbour solicitations as in duplicate address
//! detection (RFC 4862) and unsolicited neighbour advertisements (RFC 4861).

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A MAC address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mac(pub [u8; 6]);

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        model::desired::VirtualMac(self.0).fmt(f)
    }
}

impl Mac {
    const ZERO: Self = Self([0; 6]);
    const BROADCAST: Self = Self([0xff; 6]);

    /// Parses colon-separated hexadecimal notation.
    pub fn parse(text: &str) -> Option<Self> {
        let parts: Option<Vec<u8>> =
            text.trim().split(':').map(|part| u8::from_str_radix(part, 16).ok()).collect();
        parts?.try_into().ok().map(Self)
    }

    /// Returns the MAC address for an IPv6 multicast address.
    fn for_multicast(to: Ipv6Addr) -> Self {
        let [.., a, b, c, d] = to.octets();
        Self([0x33, 0x33, a, b, c, d])
    }
}

/// The first local experimental EtherType of IEEE 802.
pub(crate) const BROADCAST_ETHERTYPE: u16 = 0x88b5;

const ARP_REQUEST: u16 = 1;
const ARP_REPLY: u16 = 2;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
const SOURCE_MAC_OPTION: u8 = 1;
const TARGET_MAC_OPTION: u8 = 2;
/// The Override flag of a neighbour advertisement: receivers replace their cache entry.
const OVERRIDE: u8 = 0x20;

/// Builds a probe, which queries an address without claiming it.
pub fn build_probe(own: Mac, address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => arp_frame(own, ARP_REQUEST, Ipv4Addr::UNSPECIFIED, Mac::ZERO, address),
        IpAddr::V6(address) => solicitation_frame(own, Ipv6Addr::UNSPECIFIED, address, &[]),
    }
}

/// Builds an ordinary request for an address, from the most similar of the node's own addresses. A host that is about to
/// use the address would take a [probe](build_probe) for a conflict.
pub fn build_query(own: Mac, sources: &[IpAddr], address: IpAddr) -> Vec<u8> {
    let distance = |source: &IpAddr| match (source, address) {
        (IpAddr::V4(source), IpAddr::V4(address)) => Some(u128::from(source.to_bits() ^ address.to_bits())),
        (IpAddr::V6(source), IpAddr::V6(address)) => Some(source.to_bits() ^ address.to_bits()),
        _ => None,
    };
    let source = sources
        .iter()
        .filter_map(|source| Some((distance(source)?, *source)))
        .min()
        .map(|(_, source)| source);
    match (address, source) {
        (IpAddr::V4(address), Some(IpAddr::V4(source))) => {
            arp_frame(own, ARP_REQUEST, source, Mac::ZERO, address)
        }
        // The target MAC address distinguishes it from a probe for `arp_claim`.
        (IpAddr::V4(address), _) => arp_frame(own, ARP_REQUEST, Ipv4Addr::UNSPECIFIED, own, address),
        (IpAddr::V6(address), Some(IpAddr::V6(source))) => {
            solicitation_frame(own, source, address, &[&[SOURCE_MAC_OPTION, 1][..], &own.0].concat())
        }
        (IpAddr::V6(_), _) => build_probe(own, address),
    }
}

fn solicitation_frame(own: Mac, from: Ipv6Addr, target: Ipv6Addr, option: &[u8]) -> Vec<u8> {
    let [.., a, b, c] = target.octets();
    let [high, low] = [u16::from_be_bytes([0xff, a]), u16::from_be_bytes([b, c])];
    neighbour_frame(
        own,
        from,
        Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, high, low),
        SOLICITATION,
        0,
        target,
        option,
    )
}

/// Builds a frame for all hosts on the link. It is not IP, so an IP firewall does not see it.
pub fn build_broadcast(own: Mac, payload: &[u8]) -> Vec<u8> {
    [&ethernet_header(Mac::BROADCAST, own, BROADCAST_ETHERTYPE), payload].concat()
}

/// The part of a frame that follows the Ethernet header.
pub fn payload_of(frame: &[u8]) -> &[u8] {
    frame.get(14..).unwrap_or_default()
}

/// A message of ARP or neighbour discovery, with the MAC address of its sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resolution {
    /// The sender asks for this address.
    Query(IpAddr, Mac),
    /// The sender has this address.
    Answer(IpAddr, Mac),
}

pub fn parse_arp(frame: &[u8]) -> Option<Resolution> {
    let arp = payload_of(frame).strip_prefix(&[0, 1, 8, 0, 6, 4])?;
    let ip_at = |offset| arp.get(offset..)?.first_chunk::<4>().map(|octets| IpAddr::from(*octets));
    let sender = Mac(*arp.get(2..)?.first_chunk()?);
    match u16::from_be_bytes(*arp.first_chunk()?) {
        ARP_REQUEST => Some(Resolution::Query(ip_at(18)?, sender)),
        ARP_REPLY => Some(Resolution::Answer(ip_at(8)?, sender)),
        _ => None,
    }
}

/// Parses an ICMPv6 message. Returns `None` unless its first option is a MAC address.
pub fn parse_neighbour_discovery(message: &[u8]) -> Option<Resolution> {
    let target = IpAddr::from(*message.get(8..)?.first_chunk::<16>()?);
    let [option, 1, mac @ ..] = *message.get(24..)?.first_chunk::<8>()? else { return None };
    match (*message.first()?, option) {
        (SOLICITATION, SOURCE_MAC_OPTION) => Some(Resolution::Query(target, Mac(mac))),
        (ADVERTISEMENT, TARGET_MAC_OPTION) => Some(Resolution::Answer(target, Mac(mac))),
        _ => None,
    }
}

/// Builds the announcements. Gratuitous ARP is sent as a request and as a reply, because some hosts accept only one.
pub fn build_announcements(own: Mac, address: IpAddr) -> Vec<Vec<u8>> {
    match address {
        IpAddr::V4(address) => vec![
            arp_frame(own, ARP_REQUEST, address, Mac::ZERO, address),
            arp_frame(own, ARP_REPLY, address, Mac::BROADCAST, address),
        ],
        IpAddr::V6(address) => {
            let to = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
            let mut option = vec![TARGET_MAC_OPTION, 1];
            option.extend(own.0);
            vec![neighbour_frame(own, address, to, ADVERTISEMENT, OVERRIDE, address, &option)]
        }
    }
}

fn arp_frame(own: Mac, operation: u16, sender: Ipv4Addr, target_mac: Mac, target: Ipv4Addr) -> Vec<u8> {
    let mut frame = ethernet_header(Mac::BROADCAST, own, 0x0806);
    frame.extend([0, 1, 8, 0, 6, 4]);
    frame.extend(operation.to_be_bytes());
    frame.extend(own.0);
    frame.extend(sender.octets());
    frame.extend(target_mac.0);
    frame.extend(target.octets());
    frame
}

fn neighbour_frame(
    own: Mac,
    from: Ipv6Addr,
    to: Ipv6Addr,
    kind: u8,
    flags: u8,
    target: Ipv6Addr,
    option: &[u8],
) -> Vec<u8> {
    let mut body = vec![kind, 0, 0, 0, flags, 0, 0, 0];
    body.extend(target.octets());
    body.extend(option);
    let length = u16::try_from(body.len()).unwrap_or(u16::MAX).to_be_bytes();
    let sum = checksum(&[&from.octets(), &to.octets(), &[0, 0], &length, &[0, 0, 0, 58], &body]);
    body[2..4].copy_from_slice(&sum);

    let mut frame = ethernet_header(Mac::for_multicast(to), own, 0x86dd);
    frame.extend([0x60, 0, 0, 0]);
    frame.extend(length);
    // Next header (ICMPv6) and hop limit. 255 proves to receivers that the packet comes from their own link.
    frame.extend([58, 255]);
    frame.extend(from.octets());
    frame.extend(to.octets());
    frame.extend(body);
    frame
}

fn ethernet_header(to: Mac, from: Mac, kind: u16) -> Vec<u8> {
    [&to.0[..], &from.0, &kind.to_be_bytes()].concat()
}

/// Computes the Internet checksum. Every part must have an even length.
pub fn checksum(parts: &[&[u8]]) -> [u8; 2] {
    let pairs = parts.iter().flat_map(|part| part.chunks(2));
    let mut sum: u32 = pairs.map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    (!u16::try_from(sum).unwrap_or(0)).to_be_bytes()
}

/// Returns the sender of an ARP frame that claims or probes for `address`.
pub fn arp_claim(frame: &[u8], address: Ipv4Addr) -> Option<Mac> {
    let arp = frame.get(14..42)?;
    let is_arp = frame.get(12..14)? == [8, 6] && arp.get(..6)? == [0, 1, 8, 0, 6, 4];
    let (sender, target) = (arp.get(14..18)?, arp.get(24..28)?);
    let claims = sender == address.octets();
    let is_query = arp.get(8..14) == arp.get(18..24);
    let probes = !is_query && sender == [0; 4] && target == address.octets() && arp.get(7) == Some(&1);
    (is_arp && (claims || probes)).then(|| arp.get(8..14)?.try_into().ok().map(Mac))?
}

/// Returns `Some` if the ICMPv6 message advertises `address`, with the MAC address if the message contains one.
pub fn neighbour_claim(message: &[u8], address: Ipv6Addr) -> Option<Option<Mac>> {
    let claims = message.first() == Some(&ADVERTISEMENT) && message.get(8..24)? == address.octets();
    let option = message.get(24..).unwrap_or_default();
    let mac = option.get(2..8).filter(|_| option.starts_with(&[TARGET_MAC_OPTION, 1]));
    claims.then(|| mac.and_then(|mac| mac.try_into().ok().map(Mac)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Mac = Mac([2, 0, 0, 0, 0, 1]);

    #[test]
    fn arp_claims_match_only_their_address() {
        let (ours, other) = (Ipv4Addr::new(10, 0, 0, 9), Ipv4Addr::new(10, 0, 0, 8));
        for frame in build_announcements(OWN, ours.into()).iter().chain([&build_probe(OWN, ours.into())]) {
            assert_eq!(arp_claim(frame, ours), Some(OWN));
            assert_eq!(arp_claim(frame, other), None);
            assert!((0..frame.len()).all(|length| arp_claim(&frame[..length], ours).is_none()));
        }
        // An ordinary ARP request for the address is not a claim.
        assert_eq!(arp_claim(&arp_frame(OWN, ARP_REQUEST, other, Mac::ZERO, ours), ours), None);
    }

    #[test]
    fn queries_and_answers_are_parsed_and_a_query_is_no_claim() {
        let [v4, v6, own_v4, own_v6] =
            ["10.0.0.9", "fd00::9", "10.0.0.1", "fd00::1"].map(|it| it.parse().unwrap());
        for sources in [&[own_v6, "192.168.0.1".parse().unwrap(), own_v4][..], &[]] {
            let query = build_query(OWN, sources, v4);
            assert_eq!(parse_arp(&query), Some(Resolution::Query(v4, OWN)));
            assert_eq!(query[28..32], if sources.is_empty() { [0; 4] } else { [10, 0, 0, 1] });
            assert_eq!(arp_claim(&query, Ipv4Addr::new(10, 0, 0, 9)), None);
            assert!((0..query.len()).all(|length| parse_arp(&query[..length]).is_none()));
        }
        assert_eq!(parse_arp(&build_announcements(OWN, v4)[1]), Some(Resolution::Answer(v4, OWN)));
        let (query, answer) =
            (&build_query(OWN, &[own_v6], v6)[54..], &build_announcements(OWN, v6)[0][54..]);
        assert_eq!(parse_neighbour_discovery(query), Some(Resolution::Query(v6, OWN)));
        assert_eq!(parse_neighbour_discovery(answer), Some(Resolution::Answer(v6, OWN)));
        assert!((0..answer.len()).all(|length| parse_neighbour_discovery(&answer[..length]).is_none()));
    }

    #[test]
    fn advertisement_has_valid_checksum() {
        let address: Ipv6Addr = "fd00::9".parse().unwrap();
        let frame = build_announcements(OWN, address.into()).remove(0);
        let (header, body) = (&frame[14..54], &frame[54..]);
        let length = u16::try_from(body.len()).unwrap().to_be_bytes();
        assert_eq!(checksum(&[&header[8..], &[0, 0], &length, &[0, 0, 0, 58], body]), [0, 0]);
        assert_eq!(neighbour_claim(body, address), Some(Some(OWN)));
        assert_eq!(neighbour_claim(&body[..24], address), Some(None));
        assert_eq!(neighbour_claim(body, "fd00::8".parse().unwrap()), None);
    }

    #[test]
    fn probe_goes_to_solicited_node_group() {
        let frame = build_probe(OWN, "fd00::12:3456".parse().unwrap());
        assert_eq!(frame[..6], [0x33, 0x33, 0xff, 0x12, 0x34, 0x56]);
        assert_eq!(frame[38..54], "ff02::1:ff12:3456".parse::<Ipv6Addr>().unwrap().octets());
    }

    #[test]
    fn mac_address_round_trips() {
        assert_eq!(Mac::parse(" 02:00:00:00:00:01"), Some(OWN));
        assert_eq!(OWN.to_string(), "02:00:00:00:00:01");
        assert_eq!(Mac::parse("02:00"), None);
    }
}
