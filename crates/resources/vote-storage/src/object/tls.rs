//! The TLS configuration for a store: which server certificates are trusted.
//!
//! By default these are the ones that the system's CAs have issued. With `?ca=FILE` they are the ones issued by a
//! certificate in the file, and the certificates in the file themselves.

use crate::location::ObjectAddress;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use server_trust::ServerTrust;
use std::path::Path;

/// Builds the TLS configuration from the trusted certificates. The error is a problem and a remedy.
pub(super) fn client_config(address: &ObjectAddress) -> Result<ClientConfig, (String, String)> {
    let trust = match &address.ca_file {
        Some(path) => read_certificates(path)?,
        None if address.endpoint.scheme() == "https" => {
            ServerTrust::load_system_roots().ok_or_else(|| {
                let remedy =
                    "install them with `apt-get install ca-certificates`, or add `?ca=/path.pem` to the URL";
                ("this system has no CA certificates".to_owned(), remedy.to_owned())
            })?
        }
        None => ServerTrust::Certificates { roots: RootCertStore::empty(), pinned: Vec::new() },
    };
    let config = trust.into_client_config();
    config.map_err(|error| (format!("cannot configure TLS ({error})"), "report this as a bug".to_owned()))
}

fn read_certificates(path: &Path) -> Result<ServerTrust, (String, String)> {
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
    Ok(ServerTrust::Certificates { roots, pinned: certificates })
}
