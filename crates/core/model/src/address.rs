//! Network addresses and paths, validated when they are parsed.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::{Component, Path, PathBuf};
use std::str::FromStr;

/// The IP address and port on which a daemon listens. Host names are not accepted, so that failed or changed name
/// resolution cannot prevent a cluster from forming.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Endpoint(pub SocketAddr);

impl Endpoint {
    /// Returns an endpoint with the same port and another IP address.
    #[must_use]
    pub fn with_ip(self, ip: IpAddr) -> Self {
        Self(SocketAddr::new(ip, self.0.port()))
    }
}

/// An invalid endpoint, network or path. The message states the expected form.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` is not {expected}")]
pub struct ParseAddressError {
    given: String,
    expected: &'static str,
}

fn invalid(given: &str, what: &'static str) -> ParseAddressError {
    ParseAddressError { given: given.chars().take(80).flat_map(char::escape_debug).collect(), expected: what }
}

impl FromStr for Endpoint {
    type Err = ParseAddressError;
    fn from_str(text: &str) -> Result<Self, ParseAddressError> {
        let what = "an address and port such as 10.0.0.1:7400 or [fd00::1]:7400 (names are not resolved)";
        let address: SocketAddr = text.parse().map_err(|_| invalid(text, what))?;
        if address.port() == 0 || address.ip().is_unspecified() || address.ip().is_multicast() {
            return Err(invalid(text, "a unicast address with a port from 1 to 65535"));
        }
        Ok(Self(address))
    }
}

/// An IP address with a prefix length: `10.0.0.100/24`, `fd00::100/64`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Network {
    /// The address itself, host bits included.
    pub address: IpAddr,
    /// Length of the prefix in bits: up to 32 (IPv4) or 128 (IPv6).
    pub prefix_bits: u8,
}

impl FromStr for Network {
    type Err = ParseAddressError;
    fn from_str(text: &str) -> Result<Self, ParseAddressError> {
        let what = "an address with a prefix length, such as 10.0.0.100/24 or fd00::100/64";
        let (address, bits) = text.split_once('/').ok_or_else(|| invalid(text, what))?;
        let address: IpAddr = address.parse().map_err(|_| invalid(text, what))?;
        let prefix_bits: u8 = bits.parse().map_err(|_| invalid(text, what))?;
        let bits_max = if address.is_ipv4() { 32 } else { 128 };
        if prefix_bits == 0 || prefix_bits > bits_max || bits.starts_with('+') {
            return Err(invalid(text, "an address whose prefix length is 1 to 32 (IPv4) or 1 to 128 (IPv6)"));
        }
        if address.is_unspecified() || address.is_multicast() {
            return Err(invalid(text, "a unicast address"));
        }
        Ok(Self { address, prefix_bits })
    }
}

/// An absolute path without `.`, `..` or control characters.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct AbsolutePath(String);

impl AbsolutePath {
    /// Borrows the path.
    pub fn as_path(&self) -> &Path {
        Path::new(&self.0)
    }

    /// Returns an owned copy of the path.
    pub fn to_path_buf(&self) -> PathBuf {
        PathBuf::from(&self.0)
    }
}

impl FromStr for AbsolutePath {
    type Err = ParseAddressError;
    fn from_str(text: &str) -> Result<Self, ParseAddressError> {
        let what = "an absolute path without `.` or `..`, such as /srv/site";
        let is_plain = |c| matches!(c, Component::RootDir | Component::Normal(_));
        // `components()` drops an inner `/./`, so the text is checked as well.
        let hidden_dot = text.split('/').any(|part| part == "." || part == "..");
        let is_valid = text.starts_with('/')
            && text.len() <= 4095
            && !hidden_dot
            && !text.chars().any(char::is_control)
            && Path::new(text).components().all(is_plain);
        if is_valid { Ok(Self(text.to_owned())) } else { Err(invalid(text, what)) }
    }
}

macro_rules! text {
    ($type:ident, $self:ident => $shown:expr) => {
        impl fmt::Display for $type {
            fn fmt(&$self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&$shown)
            }
        }
        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
        impl TryFrom<String> for $type {
            type Error = ParseAddressError;
            fn try_from(text: String) -> Result<Self, ParseAddressError> {
                text.parse()
            }
        }
        impl From<$type> for String {
            fn from(value: $type) -> String {
                value.to_string()
            }
        }
    };
}
text!(Endpoint, self => self.0.to_string());
text!(Network, self => format!("{}/{}", self.address, self.prefix_bits));
text!(AbsolutePath, self => self.0);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_values_round_trip() {
        for text in ["10.0.0.1:7400", "[fd00::1]:7400"] {
            assert_eq!(text.parse::<Endpoint>().unwrap().to_string(), text);
        }
        for text in ["10.0.0.100/24", "fd00::100/64"] {
            assert_eq!(text.parse::<Network>().unwrap().to_string(), text);
        }
        assert_eq!("/srv/site".parse::<AbsolutePath>().unwrap().to_string(), "/srv/site");
    }

    #[test]
    fn invalid_values_are_rejected_with_example() {
        for bad in ["", "10.0.0.1", "10.0.0.1:0", "0.0.0.0:7400", "n1:7400", "10.0.0.1:99999", "224.0.0.1:1"]
        {
            assert!(bad.parse::<Endpoint>().is_err(), "{bad}");
        }
        for bad in ["10.0.0.1", "10.0.0.1/0", "10.0.0.1/33", "fd00::1/129", "10.0.0.1/+8", "0.0.0.0/8", "x/8"]
        {
            assert!(bad.parse::<Network>().is_err(), "{bad}");
        }
        for bad in ["", "srv", "/srv/../etc", "/srv/./x", "/a\nb", "/.."] {
            assert!(bad.parse::<AbsolutePath>().is_err(), "{bad}");
        }
        let error = "n1:7400".parse::<Endpoint>().unwrap_err().to_string();
        assert!(error.contains("10.0.0.1:7400"), "{error}");
    }
}
