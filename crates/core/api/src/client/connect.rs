//! Opens connections to the local Unix socket, or over TCP and TLS to one address.

use super::SERVER_NAME;
use super::error::{Attempt, Cause};
use super::outgoing::Outgoing;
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
const CONNECT_MAX: Duration = Duration::from_secs(3);

/// Delay before connecting again when the listen backlog of the local socket is full.
const BACKLOG_PAUSE: Duration = Duration::from_millis(20);

/// The transport used to reach a node.
#[derive(Clone)]
pub(super) enum Way {
    /// The local socket.
    Socket(PathBuf),
    /// TLS to any of these addresses.
    Network { addresses: Vec<Endpoint>, tls: TlsConnector, token: Option<Secret> },
}

impl fmt::Debug for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => write!(f, "Socket({})", path.display()),
            Self::Network { addresses, .. } => write!(f, "Network({addresses:?})"),
        }
    }
}

/// A single connection target of a transport.
pub(super) enum Place<'a> {
    /// The local socket.
    Socket(&'a Path),
    /// A network address and its TLS configuration.
    Address(Endpoint, &'a TlsConnector),
}

impl Way {
    /// Returns the targets in the order in which they are tried.
    pub(super) fn places(&self) -> Vec<Place<'_>> {
        match self {
            Self::Socket(path) => vec![Place::Socket(path)],
            Self::Network { addresses, tls, .. } => {
                addresses.iter().map(|address| Place::Address(*address, tls)).collect()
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

impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => write!(f, "{}", path.display()),
            Self::Address(address, _) => write!(f, "{address}"),
        }
    }
}

/// An HTTP connection. Dropping it closes the connection.
pub(super) struct Line {
    pub(super) sender: SendRequest<Outgoing>,
    pump: JoinHandle<()>,
}

impl Drop for Line {
    fn drop(&mut self) {
        self.pump.abort();
    }
}

impl Place<'_> {
    /// Connects to the target, or returns the failed attempt.
    pub(super) async fn connect(&self) -> Result<Line, Attempt> {
        let result = match timeout(CONNECT_MAX, self.open()).await {
            Ok(result) => result,
            Err(_) => Err(Cause::ConnectTimedOut(CONNECT_MAX)),
        };
        result.map_err(|cause| Attempt { place: self.to_string(), cause })
    }

    async fn open(&self) -> Result<Line, Cause> {
        match self {
            Self::Socket(path) => {
                speak(open_socket(path).await.map_err(|error| Cause::of_socket(&error))?).await
            }
            Self::Address(address, tls) => {
                let stream = TcpStream::connect(address.0).await.map_err(|e| Cause::of_network(&e))?;
                // A request is one small write followed by a wait, so Nagle's algorithm has nothing to coalesce.
                let _ = stream.set_nodelay(true);
                let name = ServerName::try_from(SERVER_NAME).map_err(|e| Cause::Other(e.to_string()))?;
                speak(tls.connect(name, stream).await.map_err(|e| Cause::of_network(&e))?).await
            }
        }
    }
}

/// Connects to the local socket. Unlike with TCP, a full backlog causes an error instead of a wait, so this
/// function retries until the caller's timeout expires.
async fn open_socket(path: &Path) -> io::Result<UnixStream> {
    loop {
        match UnixStream::connect(path).await {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => sleep(BACKLOG_PAUSE).await,
            result => return result,
        }
    }
}

async fn speak<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(stream: S) -> Result<Line, Cause> {
    let (sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(|error| Cause::Broken(error.to_string()))?;
    // A connection error is reported by the request that fails because of it.
    let pump = tokio::spawn(async move {
        let _ = connection.await;
    });
    Ok(Line { sender, pump })
}
