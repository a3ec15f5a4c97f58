//! Verifies the certificates of peers by a pin instead of a trusted CA.

use super::{SERVER_NAME, crypto_provider, sha256};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use std::sync::Arc;

/// The value by which a server is authenticated.
#[derive(Debug, Clone)]
pub enum Pin {
    /// The server presents a CA certificate with this SHA-256, and a certificate issued by that CA.
    Authority([u8; 32]),
    /// The server holds the private key for this public key (`SubjectPublicKeyInfo`, DER).
    PublicKey(Vec<u8>),
    /// The server holds the key of its certificate. The caller must look the certificate up before it sends anything.
    MemberDirectory,
}

/// The server belongs to another cluster, or is not a Steadfast node.
#[derive(Debug, thiserror::Error)]
#[error("the server does not belong to the cluster that issued this token")]
pub struct ForeignClusterError;

/// The server's key does not match the pinned public key.
#[derive(Debug, thiserror::Error)]
#[error("the server at that address does not hold the key of the joining node")]
pub struct ForeignKeyError;

/// Extracts the pin verification error from a handshake error. rustls keeps the error, but displays only its type name.
fn pin_error(error: &std::io::Error) -> Option<&(dyn std::error::Error + Send + Sync + 'static)> {
    match error.get_ref()?.downcast_ref::<Error>()? {
        Error::InvalidCertificate(CertificateError::Other(OtherError(reason))) => Some(&**reason),
        _ => None,
    }
}

/// Returns whether a server was rejected because it belongs to another cluster.
pub fn is_foreign_cluster(error: &std::io::Error) -> bool {
    pin_error(error).is_some_and(|reason| reason.is::<ForeignClusterError>())
}

/// Formats a connection error for display.
pub fn describe_error(error: &std::io::Error) -> String {
    pin_error(error).map_or_else(|| error.to_string(), ToString::to_string)
}

/// Verifies a server by a [`Pin`].
#[derive(Debug)]
pub struct PinVerifier {
    pin: Pin,
    provider: Arc<CryptoProvider>,
}

impl PinVerifier {
    /// Creates a verifier for `pin`.
    pub fn new(pin: Pin) -> Self {
        Self { pin, provider: crypto_provider() }
    }
}

fn to_rustls_error(why: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(why))))
}

impl ServerCertVerifier for PinVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match &self.pin {
            Pin::MemberDirectory => Ok(ServerCertVerified::assertion()),
            Pin::PublicKey(expected) => {
                let presented = ParsedCertificate::try_from(end_entity)?;
                if presented.subject_public_key_info().as_ref() != expected.as_slice() {
                    return Err(to_rustls_error(ForeignKeyError));
                }
                Ok(ServerCertVerified::assertion())
            }
            Pin::Authority(pin) => {
                let pinned = intermediates.iter().find(|certificate| sha256(certificate) == *pin);
                let ca_certificate = pinned.ok_or_else(|| to_rustls_error(ForeignClusterError))?;
                let mut roots = RootCertStore::empty();
                roots.add(ca_certificate.clone().into_owned())?;
                let name =
                    ServerName::try_from(SERVER_NAME).map_err(|_| to_rustls_error(ForeignClusterError))?;
                WebPkiServerVerifier::builder_with_provider(Arc::new(roots), self.provider.clone())
                    .build()
                    .map_err(to_rustls_error)?
                    .verify_server_cert(end_entity, &[], &name, ocsp_response, now)
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Accepts a client without a certificate, or with any certificate whose key it holds. The routes authenticate it by the
/// fingerprint, as a member or a credential, so a certificate stays valid when its CA is replaced.
#[derive(Debug)]
pub(super) struct KeyHolderVerifier {
    /// The name of the cluster CA, so that a browser offers only the certificates of this cluster.
    authorities: Vec<DistinguishedName>,
    provider: Arc<CryptoProvider>,
}

impl KeyHolderVerifier {
    pub(super) fn new(ca_certificate: CertificateDer<'static>) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        roots.add(ca_certificate)?;
        Ok(Self { authorities: roots.subjects(), provider: crypto_provider() })
    }
}

impl ClientCertVerifier for KeyHolderVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.authorities
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
