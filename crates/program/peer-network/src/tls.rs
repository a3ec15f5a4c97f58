//! Certificates, the cluster CA and encrypted connections.
//!
//! Nodes use mutual TLS 1.3; there is no plaintext mode. Three rules keep this robust:
//!
//! * **Certificates do not expire** (they are valid from 1975 to 4096). A clock that is wrong by a day or by forty
//!   years must not stop a cluster, and expiry is a common cause of outages. A certificate is revoked by evicting its
//!   node: the cluster database records one certificate for each member ([`fingerprint`]), and no other is accepted.
//! * **No names are resolved.** Every node certificate contains the same name, [`SERVER_NAME`]; that of a witness also
//!   contains [`witness_name`]. Nodes are identified by their fingerprints.
//! * **Members do not rely on the cluster CA.** The handshake proves that the peer holds the key of its certificate, and
//!   the [`MemberDirectory`](crate::MemberDirectory) decides whose that is. Members thus stay connected while a rotation
//!   replaces the CA, which authenticates them only to clients and joining nodes.

pub mod authority;
pub mod connect;
pub mod serve;
pub mod succession;
pub mod verify;
#[cfg(test)]
mod version_tests;

use ring::digest::{SHA256, digest};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tls_provider::crypto_provider;

pub use api::client::SERVER_NAME;

/// Returns the server name (SNI) of a witness in `cluster`. A witness serves several clusters on one port.
pub fn witness_name(cluster: model::ClusterId) -> String {
    format!("{cluster}.witness.steadfast.internal")
}

/// A certificate or key error. The cause is always local: an invalid file or a bug.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The text is not a certificate or key in PEM format.
    #[error("invalid PEM certificate or key: {0}")]
    Pem(#[from] rustls::pki_types::pem::Error),
    /// A certificate cannot be generated or parsed.
    #[error("certificate error: {0}")]
    Certificate(#[from] rcgen::Error),
    /// rustls rejected the configuration, for example because the certificate and key do not match.
    #[error("TLS error: {0}")]
    Rustls(#[from] rustls::Error),
}

/// Returns the SHA-256 of a certificate in hexadecimal, by which the cluster database identifies it.
pub fn fingerprint(certificate: &CertificateDer<'_>) -> String {
    to_hex(&sha256(certificate.as_ref()))
}

/// Computes a SHA-256 digest.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(digest(&SHA256, bytes).as_ref());
    out
}

/// Returns the BLAKE3 hash of a secret in hexadecimal. The cluster database stores the hash instead of the secret.
pub fn secret_hash(secret: &[u8]) -> String {
    blake3::hash(secret).to_hex().to_string()
}

fn to_hex(bytes: &[u8]) -> String {
    use std::fmt::Write as _;
    bytes.iter().fold(String::new(), |mut out, byte| {
        let _ = write!(out, "{byte:02x}");
        out
    })
}

/// Parses a PEM certificate.
pub fn parse_certificate(pem: &str) -> Result<CertificateDer<'static>, TlsError> {
    Ok(CertificateDer::from_pem_slice(pem.as_bytes())?)
}

/// Parses all certificates in a PEM text.
pub fn parse_chain(pem: &str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    Ok(CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>()?)
}

/// Parses a PEM private key.
pub fn parse_private_key(pem: &str) -> Result<PrivateKeyDer<'static>, TlsError> {
    Ok(PrivateKeyDer::from_pem_slice(pem.as_bytes())?)
}
