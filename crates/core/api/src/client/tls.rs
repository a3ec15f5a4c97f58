//! Builds a TLS configuration from PEM data that trusts only the CA of one cluster.

use model::Secret;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use std::sync::Arc;

/// The authentication method of a caller.
#[derive(Debug, Clone)]
pub enum Auth {
    /// A bearer token, as `steadfast credential create` prints it.
    Token(Secret),
    /// A client certificate and its key, PEM.
    Certificate {
        /// The certificate, followed by any intermediate certificates.
        certificate_pem: String,
        /// Its private key.
        key_pem: Secret,
    },
}

/// The addresses, CA certificate or credentials given to the client cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CredentialError {
    /// The list of addresses is empty.
    #[error("no node address was specified")]
    NoAddress,
    /// The bearer token is malformed. The message never includes the token.
    #[error("the API token is empty or contains invalid characters")]
    Token,
    /// The cluster CA certificate is invalid.
    #[error("the cluster CA certificate is not a valid PEM certificate: {0}")]
    Authority(String),
    /// The client certificate is invalid.
    #[error("the client certificate is not a valid PEM certificate: {0}")]
    Certificate(String),
    /// The client key is invalid. The message never includes the key.
    #[error("the client key is not a valid PEM private key")]
    Key,
    /// The certificate and the key do not match, or use an unsupported algorithm.
    #[error("the client certificate and its key cannot be used together: {0}")]
    Mismatch(rustls::Error),
    /// The TLS library could not be initialized.
    #[error("could not initialize TLS: {0}")]
    Tls(rustls::Error),
}

/// Builds the client configuration: TLS 1.3 only, the cluster CA as the only root, and HTTP/1.1.
pub(super) fn config(ca_pem: &str, auth: &Auth) -> Result<Arc<ClientConfig>, CredentialError> {
    let mut roots = RootCertStore::empty();
    for certificate in parse_certificates(ca_pem).map_err(CredentialError::Authority)? {
        roots.add(certificate).map_err(|error| CredentialError::Authority(error.to_string()))?;
    }
    let provider = tls_provider::cluster_client_provider();
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(CredentialError::Tls)?
        .with_root_certificates(roots);
    let mut config = match auth {
        Auth::Token(token) if is_token(token.expose_secret()) => builder.with_no_client_auth(),
        Auth::Token(_) => return Err(CredentialError::Token),
        Auth::Certificate { certificate_pem, key_pem } => {
            let chain = parse_certificates(certificate_pem).map_err(CredentialError::Certificate)?;
            let key = PrivateKeyDer::from_pem_slice(key_pem.expose_secret().as_bytes())
                .map_err(|_| CredentialError::Key)?;
            builder.with_client_auth_cert(chain, key).map_err(CredentialError::Mismatch)?
        }
    };
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// Returns whether `text` can be sent in an `Authorization` header: visible ASCII without spaces.
fn is_token(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Parses the certificates in `pem`. Fails if there are none.
fn parse_certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, pem::Error> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match found {
        Ok(found) if found.is_empty() => Err("no `BEGIN CERTIFICATE` line was found".to_owned()),
        Ok(found) => Ok(found),
        Err(error) => Err(error.to_string()),
    }
}
