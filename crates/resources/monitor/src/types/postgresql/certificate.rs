//! The self-signed certificate of a server that has none of its own.

use super::generated::{self, quote_path};
use super::host::{Host, TOOL_TIMEOUT, run_tool};
use super::operation::{OperationResult, failed};
use process::Job;
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};

/// The file with the certificate and its key.
const PEM_FILE: &str = "server.pem";

/// The settings that turn TLS on, unless the server lacks it or has a certificate in its default location.
pub(super) async fn default_settings(host: &Host) -> OperationResult<String> {
    if host.with_data_dir(|dir| dir.join("server.crt").try_exists()).await? {
        return Ok(String::new());
    }
    if generated::read_file(host, PEM_FILE).is_none() {
        if !supports_tls(host).await {
            return Ok(String::new());
        }
        let pem =
            generate_pem().map_err(|error| failed(format!("cannot create a TLS certificate: {error}")))?;
        generated::write_file(host, PEM_FILE, &pem)?;
    }
    let path = quote_path(&host.files_dir.join(PEM_FILE));
    Ok(format!("ssl = on\nssl_cert_file = {path}\nssl_key_file = {path}\n"))
}

/// Channel binding does not work with Ed25519, and rcgen's default, P-384, makes each connection slower.
fn generate_pem() -> Result<String, rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let certificate = CertificateParams::new(["steadfast".to_owned()])?.self_signed(&key)?;
    Ok(certificate.pem() + &key.serialize_pem())
}

async fn supports_tls(host: &Host) -> bool {
    let job = host.tool_job("postgres").arg("-C").arg("ssl_library").arg("-D").arg(&host.data_dir);
    let job = Job { separate_stderr: true, ..job.arg("-c").arg("config_file=/dev/null") };
    run_tool(&job, TOOL_TIMEOUT).await.is_ok_and(|library| !library.trim().is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_follows_the_certificate_and_is_on_the_curve_p256() {
        let pem = generate_pem().unwrap();
        let (_, key) = pem.split_once("-----END CERTIFICATE-----").unwrap();
        assert_eq!(KeyPair::from_pem(key).unwrap().algorithm(), &PKCS_ECDSA_P256_SHA256);
    }
}
