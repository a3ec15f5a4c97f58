//! Raw HTTP requests over the local socket and over TLS, including requests that no regular client sends.

use super::Node;
use api::Problem;
use cluster_driver::SOCKET;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

/// The read timeout. It is longer than any response takes, so only a server that hangs fails the test.
const READ_TIMEOUT: std::time::Duration = super::WAIT_TIMEOUT;

#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl HttpResponse {
    /// Parses the body as a [`Problem`].
    #[track_caller]
    pub(crate) fn problem(&self) -> Problem {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("the body is not a problem: {self:?}"))
    }
}

/// A client certificate and its key, in PEM format.
pub(crate) struct ClientCertificate<'a> {
    pub(crate) certificate: &'a str,
    pub(crate) key: &'a str,
}

/// The read timeout of a poll. The caller polls again after it.
const POLL_READ_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// Without a delay, polls would take most of the CPU time of a host with its own kernel.
const OWN_KERNEL_POLL_DELAY: std::time::Duration = std::time::Duration::from_millis(700);

impl Node<'_> {
    /// Sends a GET request over the local socket, and returns the body if the status is 200.
    pub(crate) fn try_get(self, path: &str) -> Option<String> {
        if let Some(host) = self.in_process() {
            return cluster_driver::get_over(host.connect_locally(POLL_READ_TIMEOUT).ok()?, path);
        }
        if self.host().has_own_kernel() {
            std::thread::sleep(OWN_KERNEL_POLL_DELAY);
        }
        self.driver().get(path, POLL_READ_TIMEOUT)
    }

    /// Sends a request to the daemon over the local socket.
    pub(crate) fn request_locally(self, method: &str, path: &str, body: &str) -> HttpResponse {
        let request = request(method, path, "", body);
        match self.in_process() {
            Some(host) => exchange(host.connect_locally(READ_TIMEOUT).unwrap(), &request),
            None => exchange(self.host().connect_unix(SOCKET, READ_TIMEOUT).unwrap(), &request),
        }
    }

    /// Connects from this host to a node's address over TLS.
    pub(crate) fn connect(
        self,
        to: &str,
        ca: &str,
        proof: Option<&ClientCertificate<'_>>,
    ) -> StreamOwned<ClientConnection, TcpStream> {
        self.connect_with(to, tls_client(ca, proof))
    }

    /// Connects to a witness as this node.
    pub(crate) fn connect_to_witness(self, to: &str) -> StreamOwned<ClientConnection, TcpStream> {
        let identity = self.identity();
        let proof =
            ClientCertificate { certificate: &identity.certificate, key: identity.key.expose_secret() };
        let name = peer_network::tls::witness_name(identity.cluster);
        self.connect_with(to, tls_client_for(&name, &identity.ca_certificate, Some(&proof)))
    }

    fn connect_with(
        self,
        to: &str,
        connection: ClientConnection,
    ) -> StreamOwned<ClientConnection, TcpStream> {
        let stream = self.within(|| TcpStream::connect(to)).unwrap();
        stream.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
        stream.set_nodelay(true).unwrap();
        StreamOwned::new(connection, stream)
    }
}

/// Creates a TLS client that trusts the cluster CA `ca`.
pub(crate) fn tls_client(ca: &str, proof: Option<&ClientCertificate<'_>>) -> ClientConnection {
    tls_client_for(api::client::SERVER_NAME, ca, proof)
}

fn tls_client_for(server_name: &str, ca: &str, proof: Option<&ClientCertificate<'_>>) -> ClientConnection {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.as_bytes()).unwrap()).unwrap();
    let provider = tls_provider::crypto_provider();
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.unwrap().with_root_certificates(roots);
    let config = match proof {
        None => config.with_no_client_auth(),
        Some(ClientCertificate { certificate, key }) => {
            let chain = CertificateDer::pem_slice_iter(certificate.as_bytes()).map(Result::unwrap).collect();
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
            config.with_client_auth_cert(chain, key).unwrap()
        }
    };
    let name = ServerName::try_from(server_name.to_owned()).unwrap();
    ClientConnection::new(Arc::new(config), name).unwrap()
}

/// Formats an HTTP request. Each line of `headers` must end in CRLF.
pub(crate) fn request(method: &str, path: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "{method} {path} HTTP/1.1\r\nhost: steadfast\r\nconnection: close\r\ncontent-length: {length}\r\n\
         {headers}\r\n{body}"
    )
}

/// Sends a request and reads the response.
#[track_caller]
pub(crate) fn exchange(stream: impl Read + Write, request: &str) -> HttpResponse {
    try_exchange(stream, request).expect("a response")
}

/// Like [`exchange`], for a request that the server may reject before it has read all of it. The server then closes the
/// connection, which can discard the response; the result is `None` in that case.
#[track_caller]
pub(crate) fn try_exchange(stream: impl Read + Write, request: &str) -> Option<HttpResponse> {
    exchange_with_timeout(stream, request)
        .unwrap_or_else(|error| panic!("the server did not respond: {error}"))
}

/// Like [`try_exchange`], but returns an error instead of panicking if the stream's read timeout expires.
pub(crate) fn exchange_with_timeout(
    mut stream: impl Read + Write,
    request: &str,
) -> std::io::Result<Option<HttpResponse>> {
    let _ = stream.write_all(request.as_bytes());
    let mut response = Vec::new();
    match stream.read_to_end(&mut response) {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
            return Err(error);
        }
        // After a reset or a missing TLS `close_notify`, use the bytes that were read.
        Ok(_) | Err(_) => {}
    }
    if response.is_empty() {
        return Ok(None);
    }
    let response = String::from_utf8_lossy(&response).into_owned();
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((&response, ""));
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    let status = status.unwrap_or_else(|| panic!("not an HTTP response: {response:?}"));
    Ok(Some(HttpResponse { status, head: head.to_owned(), body: body.to_owned() }))
}
