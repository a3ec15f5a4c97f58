//! The TLS configuration of clients of third-party servers, such as health checks and object stores: which server
//! certificates they accept. The connections between members use the cluster CA instead.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::sync::Arc;

/// The server certificates that a client accepts. The handshake signature is always verified.
#[derive(Debug)]
pub enum ServerTrust {
    /// Certificates with a valid chain and the server's name, and pinned ones.
    Certificates {
        /// The trusted CAs.
        roots: RootCertStore,
        /// Certificates that identify the server by their key, so their names and validity period are not checked.
        /// `openssl req -x509` marks a self-signed certificate as a CA, which path validation rejects for a server.
        pinned: Vec<CertificateDer<'static>>,
    },
    /// Any certificate.
    Unverified,
}

impl ServerTrust {
    /// Trusts the system's CAs; `None` if the system has none. Reads and parses hundreds of certificates.
    pub fn load_system_roots() -> Option<Self> {
        let mut roots = RootCertStore::empty();
        // Some systems list certificates that cannot be parsed. If one of them is needed, the handshake reports it.
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        (!roots.is_empty()).then(|| Self::Certificates { roots, pinned: Vec::new() })
    }

    /// Builds the configuration of a client that has no certificate of its own.
    pub fn into_client_config(self) -> Result<ClientConfig, rustls::Error> {
        let provider = tls_provider::crypto_provider();
        let verifier = Verifier { trust: self, algorithms: provider.signature_verification_algorithms };
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
    }
}

#[derive(Debug)]
struct Verifier {
    trust: ServerTrust,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let ServerTrust::Certificates { roots, pinned } = &self.trust
            && !pinned.iter().any(|pinned| pinned.as_ref() == end_entity.as_ref())
        {
            let certificate = ParsedCertificate::try_from(end_entity)?;
            verify_server_cert_signed_by_trust_anchor(
                &certificate,
                roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
            rustls::client::verify_server_name(&certificate, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
