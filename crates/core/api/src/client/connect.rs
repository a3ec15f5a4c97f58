//! Opens connections to the local Unix socket, or over TCP and TLS to one address.

use super::SERVER_NAME;
use super::error::{Attempt, ConnectionError};
use super::outgoing::RequestBody;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use model::{Endpoint, Secret};
use rustls::pki_types::ServerName;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

/// Timeout for connecting to one address, including the TLS handshake. A reachable host takes milliseconds,
/// and a lost first SYN adds 1 s. With three addresses, two of them dead, the user waits at most 6 s.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Delay before connecting again when the listen backlog of the local socket is full.
const BACKLOG_RETRY_DELAY: Duration = Duration::from_millis(20);

/// The transport used to reach a node.
#[derive(Clone)]
pub(super) enum Transport {
    /// The local socket.
    Socket(PathBuf),
    /// TLS to any of these addresses.
    Network { addresses: Vec<Endpoint>, tls: TlsConnector, token: Option<Secret> },
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => write!(f, "Socket({})", path.display()),
            Self::Network { addresses, .. } => write!(f, "Network({addresses:?})"),
        }
    }
}

/// A single connection target of a transport.
pub(super) enum Target<'a> {
    /// The local socket.
    Socket(&'a Path),
    /// A network address and its TLS configuration.
    Address(Endpoint, &'a TlsConnector),
}

impl Transport {
    /// Returns the targets in the order in which they are tried.
    pub(super) fn targets(&self) -> Vec<Target<'_>> {
        match self {
            Self::Socket(path) => vec![Target::Socket(path)],
            Self::Network { addresses, tls, .. } => {
                addresses.iter().map(|address| Target::Address(*address, tls)).collect()
            }
        }
    }

    /// Returns the bearer token to send, if any.
    pub(super) fn token(&self) -> Option<&Secret> {
        match self {
            Self::Socket(_) => None,
            Self::Network { token, .. } => token.as_ref(),
        }
    }
}

impl fmt::Display for Target<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => write!(f, "{}", path.display()),
            Self::Address(address, _) => write!(f, "{address}"),
        }
    }
}

/// An HTTP connection. Dropping it closes the connection.
pub(super) struct Connection {
    pub(super) sender: SendRequest<RequestBody>,
    driver: JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Target<'_> {
    /// Connects to the target, or returns the failed attempt.
    pub(super) async fn connect(&self) -> Result<Connection, Attempt> {
        let result = match timeout(CONNECT_TIMEOUT, self.open()).await {
            Ok(result) => result,
            Err(_) => Err(ConnectionError::ConnectTimedOut(CONNECT_TIMEOUT)),
        };
        result.map_err(|cause| Attempt { target: self.to_string(), cause })
    }

    async fn open(&self) -> Result<Connection, ConnectionError> {
        match self {
            Self::Socket(path) => {
                http_handshake(
                    open_socket(path).await.map_err(|error| ConnectionError::from_socket_error(&error))?,
                )
                .await
            }
            Self::Address(address, tls) => {
                let stream = TcpStream::connect(address.0)
                    .await
                    .map_err(|e| ConnectionError::from_network_error(&e))?;
                // A request is one small write followed by a wait, so Nagle's algorithm has nothing to coalesce.
                let _ = stream.set_nodelay(true);
                let name =
                    ServerName::try_from(SERVER_NAME).map_err(|e| ConnectionError::Other(e.to_string()))?;
                http_handshake(
                    tls.connect(name, stream).await.map_err(|e| ConnectionError::from_network_error(&e))?,
                )
                .await
            }
        }
    }
}

/// Connects to the local socket. Unlike with TCP, a full backlog causes an error instead of a wait, so this
/// function retries until the caller's timeout expires.
async fn open_socket(path: &Path) -> io::Result<UnixStream> {
    loop {
        match UnixStream::connect(path).await {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => sleep(BACKLOG_RETRY_DELAY).await,
            result => return result,
        }
    }
}

async fn http_handshake<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
    stream: S,
) -> Result<Connection, ConnectionError> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|error| ConnectionError::Broken(error.to_string()))?;
    // A connection error is reported by the request that fails because of it.
    let pump = tokio::spawn(async move {
        let _ = connection.await;
    });
    Ok(Connection { sender, driver: pump })
}
