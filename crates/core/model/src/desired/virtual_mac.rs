//! A MAC address that moves with a virtual IP. Since protocol 3.

use std::str::FromStr;

/// A unicast MAC address other than zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct VirtualMac(pub [u8; 6]);

/// A string is not a unicast MAC address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected a unicast MAC address, such as 00:00:5e:00:01:07")]
pub struct ParseMacError;

impl FromStr for VirtualMac {
    type Err = ParseMacError;
    fn from_str(text: &str) -> Result<Self, ParseMacError> {
        let octet = |part: &str| {
            let is_hex = part.len() == 2 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
            u8::from_str_radix(part, 16).ok().filter(|_| is_hex)
        };
        let octets: Vec<u8> = text.split(':').map(octet).collect::<Option<_>>().ok_or(ParseMacError)?;
        let mac = <[u8; 6]>::try_from(octets).map_err(|_| ParseMacError)?;
        let is_multicast = mac[0] & 1 != 0;
        if is_multicast || mac == [0; 6] { Err(ParseMacError) } else { Ok(Self(mac)) }
    }
}

impl std::fmt::Display for VirtualMac {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.map(|byte| format!("{byte:02x}")).join(":"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_unicast_addresses() {
        assert_eq!("00:00:5E:00:01:0a".parse(), Ok(VirtualMac([0, 0, 0x5e, 0, 1, 10])));
        for bad in ["", "00:00:5e:00:01", "01:00:5e:00:01:07", "00:00:00:00:00:00", "02:00:00:00:00:+1"] {
            assert_eq!(bad.parse::<VirtualMac>(), Err(ParseMacError), "{bad}");
        }
    }
}
