//! The client side of TLS.

use super::verify::{Pin, PinVerifier};
use super::{TlsError, parse_chain, parse_private_key};
use crate::network::{Network, Stream};
use model::{Endpoint, Secret};
use rustls::client::{Resumption, WantsClientCert};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::version::TLS13;
use rustls::{ClientConfig, ConfigBuilder};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Creates the client configuration with which a member connects to other members. The caller must check the
/// [`server_chain`] of each connection.
pub fn member_config(certificate_pem: &str, key: &Secret) -> Result<Arc<ClientConfig>, TlsError> {
    let config = builder(Pin::MemberDirectory)?
        .with_client_auth_cert(parse_chain(certificate_pem)?, parse_private_key(key.expose_secret())?)?;
    Ok(apply_common_settings(config))
}

/// Creates the client configuration for a server that can only be authenticated by a pin.
pub fn pinned_config(pin: Pin) -> Result<Arc<ClientConfig>, TlsError> {
    Ok(apply_common_settings(builder(pin)?.with_no_client_auth()))
}

fn builder(pin: Pin) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, TlsError> {
    Ok(ClientConfig::builder_with_provider(tls_provider::cluster_client_provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PinVerifier::new(pin))))
}

fn apply_common_settings(mut config: ClientConfig) -> Arc<ClientConfig> {
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    config.resumption = Resumption::disabled();
    Arc::new(config)
}

/// Connects to a server that has a certificate for `name`. `timeout` covers both the TCP and the TLS handshake. If
/// `from` is given, it is used as the source address, which selects the network.
///
/// Returns network and handshake errors. A timeout is reported as [`io::ErrorKind::TimedOut`].
pub async fn open(
    network: &Network,
    config: Arc<ClientConfig>,
    endpoint: Endpoint,
    name: &str,
    from: Option<std::net::IpAddr>,
    timeout: Duration,
) -> io::Result<TlsStream<Stream>> {
    let connect = async { start_tls(network.connect_to(endpoint.0, from).await?, config, name).await };
    tokio::time::timeout(timeout, connect)
        .await
        .unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "connection timed out")))
}

/// Performs the TLS handshake on a connection, without a timeout.
pub(crate) async fn start_tls(
    stream: Stream,
    config: Arc<ClientConfig>,
    name: &str,
) -> io::Result<TlsStream<Stream>> {
    stream.set_nodelay()?;
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(config).connect(name, stream).await
}

/// Returns the certificates that the server presented, its own first.
pub fn server_chain(stream: &TlsStream<Stream>) -> &[CertificateDer<'static>] {
    stream.get_ref().1.peer_certificates().unwrap_or_default()
}
