//! The server side of TLS.

use super::verify::KeyHolderVerifier;
use super::{TlsError, crypto_provider, parse_certificate, parse_chain, parse_private_key};
use model::Secret;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::version::TLS13;
use std::sync::Arc;

/// Creates the server configuration of a member. It presents the node certificate and the CA certificate, so that a
/// joining node can verify the pin. A client certificate is requested but optional; the routes reject unauthenticated
/// clients where necessary.
pub fn member_config(
    certificate_pem: &str,
    key: &Secret,
    ca_pem: &str,
) -> Result<Arc<ServerConfig>, TlsError> {
    let own = [parse_certificate(certificate_pem)?, parse_certificate(ca_pem)?];
    let predecessors = parse_chain(certificate_pem)?.into_iter().skip(1);
    with_chain(own.into_iter().chain(predecessors).collect(), key.expose_secret(), ca_pem)
}

/// Creates a member's server configuration for browsers, with the certificate chain and the key in `pem`.
pub fn console_config(pem: &str, ca_pem: &str) -> Result<Arc<ServerConfig>, TlsError> {
    with_chain(parse_chain(pem)?, pem, ca_pem)
}

fn with_chain(
    chain: Vec<CertificateDer<'static>>,
    key_pem: &str,
    ca_pem: &str,
) -> Result<Arc<ServerConfig>, TlsError> {
    let verifier = Arc::new(KeyHolderVerifier::new(parse_certificate(ca_pem)?)?);
    let config = ServerConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, parse_private_key(key_pem)?)?;
    Ok(apply_common_settings(config))
}

/// Creates the server configuration of a node that is not a member. It only proves possession of the key.
pub fn non_member_config(certificate_pem: &str, key: &Secret) -> Result<Arc<ServerConfig>, TlsError> {
    let config = ServerConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&[&TLS13])?
        .with_no_client_auth()
        .with_single_cert(
            vec![parse_certificate(certificate_pem)?],
            parse_private_key(key.expose_secret())?,
        )?;
    Ok(apply_common_settings(config))
}

fn apply_common_settings(mut config: ServerConfig) -> Arc<ServerConfig> {
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    // Session resumption is disabled: it would save one round trip on connections that last for months, and a resumed
    // session would outlive the certificate with which it was established.
    config.send_tls13_tickets = 0;
    Arc::new(config)
}
