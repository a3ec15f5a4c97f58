//! The TLS configuration for a store: which server certificates are trusted.
//!
//! By default these are the ones that the system's CAs have issued. With `?ca=FILE` they are the ones issued by a
//! certificate in the file, and the certificates in the file themselves.

use crate::location::ObjectAddress;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::path::Path;
use std::sync::Arc;

/// Builds the TLS configuration from the trusted certificates. The error is a problem and a remedy.
pub(super) fn client_config(address: &ObjectAddress) -> Result<ClientConfig, (String, String)> {
    let bug = |error: &dyn std::fmt::Display| {
        (format!("cannot configure TLS ({error})"), "report this as a bug".to_owned())
    };
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|error| bug(&error))?;
    let builder = match &address.ca_file {
        Some(path) => {
            let (roots, pinned) = read_certificates(path)?;
            let chain = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
            let chain = chain.map_err(|error| bug(&error))?;
            builder.dangerous().with_custom_certificate_verifier(Arc::new(FileVerifier { pinned, chain }))
        }
        None if address.endpoint.scheme() == "https" => builder.with_root_certificates(system_roots()?),
        None => builder.with_root_certificates(RootCertStore::empty()),
    };
    Ok(builder.with_no_client_auth())
}

fn system_roots() -> Result<RootCertStore, (String, String)> {
    let mut roots = RootCertStore::empty();
    // Some systems list certificates that cannot be parsed. If one of them is needed, the handshake reports it.
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        let remedy = "install them with `apt-get install ca-certificates`, or add `?ca=/path.pem` to the URL";
        return Err(("this system has no CA certificates".to_owned(), remedy.to_owned()));
    }
    Ok(roots)
}

fn read_certificates(path: &Path) -> Result<(RootCertStore, Vec<CertificateDer<'static>>), (String, String)> {
    let failed = |error: &dyn std::fmt::Display| {
        let problem = format!("the certificate file {} cannot be used ({error})", path.display());
        (problem, "the file must contain the CA or server certificate in PEM format".to_owned())
    };
    let (mut roots, mut certificates) = (RootCertStore::empty(), Vec::new());
    for certificate in CertificateDer::pem_file_iter(path).map_err(|error| failed(&error))? {
        let certificate = certificate.map_err(|error| failed(&error))?;
        roots.add(certificate.clone()).map_err(|error| failed(&error))?;
        certificates.push(certificate);
    }
    if roots.is_empty() {
        return Err(failed(&"it contains no certificate"));
    }
    Ok((roots, certificates))
}

/// Accepts a certificate that is byte for byte one of `pinned`, and validates any other against `chain`.
///
/// `openssl req -x509` marks a self-signed certificate as a CA, which path validation rejects for a server. A pinned
/// certificate identifies the server by its key, so its names and validity period are not checked. The handshake
/// signature is always verified.
#[derive(Debug)]
struct FileVerifier {
    pinned: Vec<CertificateDer<'static>>,
    chain: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for FileVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.pinned.iter().any(|pinned| pinned.as_ref() == end_entity.as_ref()) {
            return Ok(ServerCertVerified::assertion());
        }
        self.chain.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chain.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chain.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}
