//! The request with which a node shares the connections of virtual IPs.
//!
//! The connections of an address are one base64 string of fixed-size records: the local port, the client's port and the
//! client's address, all big-endian. This is less than half the size of a JSON array, which matters because the
//! real-time thread encrypts it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use lease_gate::TcpConnection;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The size of the two ports of a record.
const PORTS_BYTES: usize = 4;

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Message {
    pub(super) lists: Vec<SharedList>,
    /// The addresses whose lists the recipient is asked to send in a request of its own.
    pub(super) wanted: BTreeSet<IpAddr>,
}

impl Message {
    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a message consists of strings, booleans and arrays")
    }

    pub(super) fn decode(body: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(body)
    }
}

/// Connections of one address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "EncodedList", try_from = "EncodedList")]
pub(super) struct SharedList {
    pub(super) address: IpAddr,
    /// Whether the connections replace the recipient's list. Otherwise they are added to it.
    pub(super) replace: bool,
    pub(super) connections: Vec<TcpConnection>,
}

#[derive(Serialize, Deserialize)]
struct EncodedList {
    address: IpAddr,
    replace: bool,
    connections: String,
}

#[derive(Debug, thiserror::Error)]
enum InvalidListError {
    #[error("the connections are not base64: {0}")]
    Base64(#[from] base64::DecodeError),
    #[error("the last connection of {0} is truncated")]
    Truncated(IpAddr),
    #[error("{client} cannot be a client of {address}")]
    Client { address: IpAddr, client: IpAddr },
}

impl From<SharedList> for EncodedList {
    fn from(list: SharedList) -> Self {
        let mut bytes = Vec::new();
        for connection in &list.connections {
            bytes.extend_from_slice(&connection.local_port.to_be_bytes());
            bytes.extend_from_slice(&connection.remote_port.to_be_bytes());
            match connection.remote_ip {
                IpAddr::V4(ip) => bytes.extend_from_slice(&ip.octets()),
                IpAddr::V6(ip) => bytes.extend_from_slice(&ip.octets()),
            }
        }
        Self { address: list.address, replace: list.replace, connections: STANDARD.encode(bytes) }
    }
}

impl TryFrom<EncodedList> for SharedList {
    type Error = InvalidListError;

    fn try_from(
        EncodedList { address, replace, connections }: EncodedList,
    ) -> Result<Self, InvalidListError> {
        let bytes = STANDARD.decode(connections)?;
        let records = bytes.chunks(PORTS_BYTES + if address.is_ipv4() { 4 } else { 16 });
        let connections = records.map(|record| match parse_record(address, record) {
            Some(connection) if connection.has_remote_client(address) => Ok(connection),
            Some(connection) => Err(InvalidListError::Client { address, client: connection.remote_ip }),
            None => Err(InvalidListError::Truncated(address)),
        });
        Ok(Self { address, replace, connections: connections.collect::<Result<_, _>>()? })
    }
}

fn parse_record(address: IpAddr, record: &[u8]) -> Option<TcpConnection> {
    let (local_port, rest) = record.split_first_chunk()?;
    let (remote_port, ip) = rest.split_first_chunk()?;
    let remote_ip = match address {
        IpAddr::V4(_) => IpAddr::from(*ip.first_chunk::<4>()?),
        IpAddr::V6(_) => IpAddr::from(*ip.first_chunk::<16>()?),
    };
    let (local_port, remote_port) = (u16::from_be_bytes(*local_port), u16::from_be_bytes(*remote_port));
    Some(TcpConnection { local_port, remote_ip, remote_port })
}

#[cfg(test)]
crate::golden::formats!("tickle-message": Message, SharedList, EncodedList);

#[cfg(test)]
mod tests {
    use super::*;

    fn shared_list(address: &str, client: &str, replace: bool) -> SharedList {
        let connection =
            TcpConnection { local_port: 5432, remote_ip: client.parse().unwrap(), remote_port: 40_000 };
        SharedList { address: address.parse().unwrap(), replace, connections: vec![connection] }
    }

    #[test]
    fn message_has_stable_wire_format() {
        let lists =
            vec![shared_list("10.0.0.100", "10.0.0.7", true), shared_list("fd00::100", "fd00::7", false)];
        let message = Message { lists, wanted: ["10.0.0.101".parse().unwrap()].into() };
        let json = concat!(
            r#"{"lists":[{"address":"10.0.0.100","replace":true,"connections":"FTicQAoAAAc="},"#,
            r#"{"address":"fd00::100","replace":false,"connections":"FTicQP0AAAAAAAAAAAAAAAAAAAc="}],"#,
            r#""wanted":["10.0.0.101"]}"#
        );
        assert_eq!(String::from_utf8(message.encode()).unwrap(), json);
        assert_eq!(Message::decode(json.as_bytes()).unwrap(), message);
        assert_eq!(Message::decode(br#"{"added_later":1}"#).unwrap(), Message::default());
    }

    #[test]
    fn invalid_lists_are_rejected() {
        for (address, connections, problem) in [
            ("10.0.0.100", "not base64", "not base64"),
            ("10.0.0.100", "FTicQAoAAA==", "truncated"),
            ("fd00::100", "FTicQAoAAAc=", "truncated"),
            ("10.0.0.100", "FTicQH8AAAE=", "127.0.0.1 cannot be a client of 10.0.0.100"),
            ("shop", "", "invalid IP address"),
        ] {
            let json = format!(
                r#"{{"lists":[{{"address":"{address}","replace":true,"connections":"{connections}"}}]}}"#
            );
            let error = Message::decode(json.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(problem), "{error}");
        }
    }
}
