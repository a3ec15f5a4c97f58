//! Client errors, with their causes and a suggested next command.

use crate::Problem;
use std::fmt;
use std::io;
use std::time::Duration;

/// The reason why a request failed.
#[derive(Debug)]
pub enum ClientError {
    /// No node could be reached. Nothing was changed.
    Unreachable {
        /// The failed attempts, in order.
        tried: Vec<Attempt>,
    },
    /// The request was sent but no response arrived, so its outcome is unknown.
    NoResponse(Attempt),
    /// A node returned an error response.
    Problem(Box<Problem>),
    /// The response did not come from Steadfast, or came from an incompatible version.
    InvalidResponse {
        /// The address or socket.
        place: String,
        /// The defect in the response.
        why: String,
    },
}

/// A failed attempt to reach one address or socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempt {
    /// A socket's path, or an address and port.
    pub target: String,
    /// The failure.
    pub cause: ConnectionError,
}

/// The failure at one address or socket.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConnectionError {
    /// The socket does not exist.
    #[error("no such socket: the daemon is not running, or its `socket` setting names a different path")]
    SocketMissing,
    /// The socket exists, but no process is listening on it.
    #[error("no process is listening on this socket: the daemon is no longer running")]
    SocketAbandoned,
    /// The caller has no permission to use the socket.
    #[error("permission denied: only root and the daemon's own user may use this socket")]
    PermissionDenied,
    /// No process is listening on the port.
    #[error("connection refused: no daemon is listening on this address")]
    Refused,
    /// The connection was not established in time.
    #[error(
        "connection timed out after {} s: the host is down or frozen, or a firewall drops the packets",
        .0.as_secs()
    )]
    ConnectTimedOut(Duration),
    /// The connection was established, but no response arrived in time.
    #[error("no response within {} s: the daemon is frozen or overloaded", .0.as_secs())]
    ResponseTimedOut(Duration),
    /// The server certificate is not signed by the cluster CA.
    #[error(
        "the node belongs to another cluster, or to none yet, or the keys were rotated: its certificate is not signed \
         by this CA"
    )]
    OtherCluster,
    /// The server certificate has expired or is not yet valid.
    #[error("the server certificate has expired or is not yet valid: compare the clocks (`date -u`)")]
    CertificateOutOfDate,
    /// The server certificate is signed by the cluster CA but is not a node certificate.
    #[error("the server certificate was issued by this cluster but is not a node certificate")]
    NotANode,
    /// The server does not support TLS 1.3.
    #[error("the server does not support TLS 1.3, so it is not a Steadfast node")]
    NotTls,
    /// The connection was closed prematurely.
    #[error("connection lost: {0}")]
    Broken(String),
    /// Any other error, with the system's message.
    #[error("{0}")]
    Other(String),
}

impl ClientError {
    /// Returns a one-line summary of the failure.
    pub fn summary(&self) -> String {
        match self {
            Self::Unreachable { tried } if tried.iter().all(Attempt::is_local) => {
                "the local Steadfast daemon cannot be reached".to_owned()
            }
            Self::Unreachable { .. } => "no node can be reached".to_owned(),
            Self::NoResponse(_) => {
                "the request was sent but no response was received, so its outcome is unknown".to_owned()
            }
            Self::Problem(problem) => problem.message.clone(),
            Self::InvalidResponse { place, .. } => format!("unexpected response from {place}"),
        }
    }

    /// Returns the causes, one line each.
    pub fn causes(&self) -> Vec<String> {
        match self {
            Self::Unreachable { tried } => tried.iter().map(ToString::to_string).collect(),
            Self::NoResponse(attempt) => vec![attempt.to_string()],
            Self::Problem(_) => Vec::new(),
            Self::InvalidResponse { why, .. } => vec![why.clone()],
        }
    }

    /// Returns the suggested next command, if there is one.
    pub fn next_command(&self) -> Option<String> {
        match self {
            Self::Unreachable { tried } => tried.first().map(Attempt::next_command),
            Self::NoResponse(_) => Some("steadfast status".to_owned()),
            Self::Problem(problem) => problem.next.clone(),
            Self::InvalidResponse { .. } => {
                Some("steadfast --version, on this host and on that node".to_owned())
            }
        }
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary())?;
        for why in self.causes() {
            write!(f, "; {why}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ClientError {}

impl From<Problem> for ClientError {
    fn from(problem: Problem) -> Self {
        Self::Problem(Box::new(problem))
    }
}

impl Attempt {
    /// Returns whether the target was a local socket. A socket path contains a `/`; an address never does.
    fn is_local(&self) -> bool {
        self.target.contains('/')
    }

    fn next_command(&self) -> String {
        match self.cause {
            ConnectionError::PermissionDenied => "the same command as root, for example with sudo".to_owned(),
            ConnectionError::OtherCluster | ConnectionError::NotANode => {
                "on a node of the intended cluster: steadfast credential create NAME --out DIR; after a rotation, \
                 `steadfast cluster rotate-keys --status` prints the CA certificate".to_owned()
            }
            ConnectionError::CertificateOutOfDate => "date -u, on this host and on that node".to_owned(),
            _ if self.is_local() => "systemctl status steadfast; without systemd: steadfast run".to_owned(),
            _ => "steadfast status, on one of these hosts".to_owned(),
        }
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.target, self.cause)
    }
}

impl ConnectionError {
    /// Classifies an error from connecting to the local socket.
    pub(super) fn from_socket_error(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::SocketMissing,
            io::ErrorKind::ConnectionRefused => Self::SocketAbandoned,
            io::ErrorKind::PermissionDenied => Self::PermissionDenied,
            _ => Self::Other(error.to_string()),
        }
    }

    /// Classifies a TCP or TLS error from connecting to an address.
    pub(super) fn from_network_error(error: &io::Error) -> Self {
        if let Some(tls) = find_tls_error(error) {
            return Self::from_tls_error(tls);
        }
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Self::Refused,
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                Self::Broken("the server closed the connection during setup".to_owned())
            }
            _ => Self::Other(error.to_string()),
        }
    }

    fn from_tls_error(error: &rustls::Error) -> Self {
        use rustls::{CertificateError as Bad, Error};
        match error {
            // The CAs of two clusters may have the same name. The issuer then matches, but the signature does not.
            Error::InvalidCertificate(Bad::UnknownIssuer | Bad::BadSignature) => Self::OtherCluster,
            Error::InvalidCertificate(
                Bad::Expired | Bad::ExpiredContext { .. } | Bad::NotValidYet | Bad::NotValidYetContext { .. },
            ) => Self::CertificateOutOfDate,
            Error::InvalidCertificate(_) => Self::NotANode,
            Error::InvalidMessage(_) | Error::PeerIncompatible(_) => Self::NotTls,
            other => Self::Broken(other.to_string()),
        }
    }
}

/// Searches the source chain of an error for a TLS error.
pub(super) fn find_tls_error<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a rustls::Error> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(found) = error.downcast_ref::<rustls::Error>() {
            return Some(found);
        }
        // `io::Error::source()` skips the error that it wraps.
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        if let Some(found) = inner.and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            return Some(found);
        }
        next = error.source();
    }
    None
}
