//! TLS for `https` health checks: the trusted certificates and the handshake.
//!
//! Certificates are loaded for each check, and sessions are not resumed. A replaced CA file or an expired server
//! certificate therefore affects the next check.

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{CertificateError, ClientConfig, RootCertStore};
use server_trust::ServerTrust;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Limit in bytes. A distribution's complete CA bundle has about 200 KiB.
const CA_FILE_MAX: usize = 4 << 20;

/// The server certificates that a check accepts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::types) enum Trust {
    /// Certificates issued by the system's CAs.
    SystemRoots,
    /// Certificates issued by a CA in this PEM file, and the certificates in the file themselves.
    CaFile(PathBuf),
    /// Any certificate.
    Unverified,
}

impl Trust {
    /// Loads the trusted certificates on a blocking thread at normal priority, so that neither a slow disk nor parsing
    /// hundreds of certificates delays real-time threads.
    pub(in crate::types) async fn load(&self) -> Result<TlsConnector, String> {
        let trust = self.clone();
        let loaded = scheduling::run_at_normal_priority(move || trust.client_config()).await;
        let config = loaded.map_err(|error| format!("cannot load the CA certificates: {error}"))??;
        Ok(TlsConnector::from(Arc::new(config)))
    }

    fn client_config(&self) -> Result<ClientConfig, String> {
        let trust = match self {
            Self::SystemRoots => ServerTrust::load_system_roots()
                .ok_or("this node has no CA certificates; install `ca-certificates`, or set `ca_file`")?,
            Self::CaFile(path) => read_ca_file(path).map_err(|error| {
                let path = path.display();
                format!(
                    "cannot use `ca_file` {path}: {error}; install the CA certificate there in PEM format"
                )
            })?,
            Self::Unverified => ServerTrust::Unverified,
        };
        trust.into_client_config().map_err(|error| format!("cannot configure TLS: {error}"))
    }
}

fn read_ca_file(path: &Path) -> Result<ServerTrust, Box<dyn Error>> {
    // Any link may lead to the file, because its contents are public and are not shown.
    let pem = confined::read_file(&path.canonicalize()?, CA_FILE_MAX)?;
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(&pem).collect::<Result<_, _>>()?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates.iter().cloned());
    if roots.is_empty() {
        return Err("it contains no valid certificate".into());
    }
    Ok(ServerTrust::Certificates { roots, pinned: certificates })
}

/// Whether a certificate can be issued for `host`.
pub(super) fn is_server_name(host: &str) -> bool {
    ServerName::try_from(host).is_ok()
}

/// Performs the handshake with `host`. The error includes a remedy if one is known.
pub(super) async fn handshake(
    connector: &TlsConnector,
    host: &str,
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, String> {
    let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    connector.connect(name, stream).await.map_err(|error| {
        let remedy = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => "; use a name from the certificate in `url`",
            Some(rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature | CertificateError::Other(_),
            )) => "; set `ca_file` to the issuing CA, or to the certificate itself if it is self-signed",
            Some(rustls::Error::InvalidMessage(_)) => "; if the server does not use TLS, use an http:// URL",
            _ => "",
        };
        // The library prints this case in its debug form.
        let cause =
            error.to_string().replace("Other(OtherError(CaUsedAsEndEntity))", "it is self-signed or a CA");
        format!("{cause}{remedy}")
    })
}
