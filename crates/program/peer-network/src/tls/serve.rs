//! The server side of TLS.

use super::{TlsError, certificate, private_key, provider};
use model::Secret;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{RootCertStore, ServerConfig};
use std::sync::Arc;

/// A member's listener: shows its certificate and the authority's (so that a joining node can
/// recognise the pin), and asks the client for a certificate without insisting on one. Who shows
/// none is nobody, and is told so by the routes that need somebody.
///
/// # Errors
/// [`TlsError`].
pub fn member(certificate_pem: &str, key: &Secret, ca_pem: &str) -> Result<Arc<ServerConfig>, TlsError> {
    with_chain(vec![certificate(certificate_pem)?, certificate(ca_pem)?], key.expose_secret(), ca_pem)
}

/// A member's listener for browsers: shows the chain and uses the key that `pem` holds.
///
/// # Errors
/// [`TlsError`].
pub fn console(pem: &str, ca_pem: &str) -> Result<Arc<ServerConfig>, TlsError> {
    with_chain(CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>()?, pem, ca_pem)
}

fn with_chain(
    chain: Vec<CertificateDer<'static>>,
    key_pem: &str,
    ca_pem: &str,
) -> Result<Arc<ServerConfig>, TlsError> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate(ca_pem)?)?;
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider())
        .allow_unauthenticated()
        .build()?;
    let config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, private_key(key_pem)?)?;
    Ok(finish(config))
}

/// The listener of a node that is no member: it proves which key it holds, and no more.
///
/// # Errors
/// [`TlsError`].
pub fn stranger(certificate_pem: &str, key: &Secret) -> Result<Arc<ServerConfig>, TlsError> {
    let config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_no_client_auth()
        .with_single_cert(vec![certificate(certificate_pem)?], private_key(key.expose_secret())?)?;
    Ok(finish(config))
}

fn finish(mut config: ServerConfig) -> Arc<ServerConfig> {
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    // Resumption would save a round trip on connections that live for months, and a resumed
    // session would outlive the certificate it was made with.
    config.send_tls13_tickets = 0;
    Arc::new(config)
}
