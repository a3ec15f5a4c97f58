//! The server certificate for browsers: either supplied by the administrator, or issued by the cluster CA for this
//! node's addresses. Members and the CLI request a different server name (SNI) and receive the node certificate.

use node_data::clock;
use node_runtime::member::LocalMember;
use peer_network::tls::{self, authority};
use rustls::ServerConfig;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The size limit of a configured file with a key and a certificate chain.
const PEM_BYTES_MAX: usize = 1 << 20;

/// The time after which a replaced certificate file takes effect.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// The age at which an issued certificate is renewed, one month before it expires.
const RENEW_AFTER_MS: u64 = 334 * 86_400_000;

/// A certificate that is ready for use.
#[derive(Clone)]
pub(crate) struct ConsoleCertificate {
    pub(crate) listener: Arc<ServerConfig>,
    /// The SHA-256 fingerprint, in hexadecimal.
    pub(crate) fingerprint: String,
}

/// Returns the console certificate, or the reason why none is available.
pub(crate) async fn current(node: &Arc<LocalMember>) -> Result<ConsoleCertificate, String> {
    static LOADED: tokio::sync::Mutex<Option<(Instant, u32, ConsoleCertificate)>> =
        tokio::sync::Mutex::const_new(None);
    let mut loaded = LOADED.lock().await;
    let rotation = node.state()?.rotation_number();
    if let Some((at, loaded_in, certificate)) = loaded.as_ref()
        && at.elapsed() < RELOAD_INTERVAL
        && *loaded_in == rotation
    {
        return Ok(certificate.clone());
    }
    let node = node.clone();
    let certificate =
        super::compute::run_short(move || load(&node)).await.map_err(|problem| problem.message)??;
    *loaded = Some((Instant::now(), rotation, certificate.clone()));
    Ok(certificate)
}

fn load(node: &LocalMember) -> Result<ConsoleCertificate, String> {
    let state = node.state()?;
    let cluster = state.cluster.as_ref().ok_or("this node is not a member of a cluster")?;
    let parse = |pem: &str| -> Result<_, tls::TlsError> {
        let fingerprint = tls::fingerprint(&tls::parse_certificate(pem)?);
        Ok(ConsoleCertificate {
            listener: tls::serve::console_config(pem, &cluster.ca_certificate)?,
            fingerprint,
        })
    };
    if let Some(path) = &node.config.console_certificate {
        let failed = |error: &dyn std::fmt::Display| {
            format!("could not load a PEM certificate and key from {}: {error}", path.display())
        };
        // The user of an ACME client may own the file and its links. A FIFO there must not block the daemon.
        let pem = path.canonicalize().and_then(|path| confined::read_file(&path, PEM_BYTES_MAX));
        return parse(&String::from_utf8_lossy(&pem.map_err(|error| failed(&error))?))
            .map_err(|error| failed(&error));
    }
    let mut names = vec![node.name().to_string()];
    names.extend(node.config.console_names.iter().cloned());
    names.extend(node.config.endpoints.iter().map(|endpoint| endpoint.0.ip().to_string()));
    let (path, now) = (node.dir.path().join("console.pem"), clock::wall());
    let rotation = state.rotation.as_ref().map(|it| format!(" after rotation {}", it.progress.number));
    let heading = format!("{}{} for {}, made at ", cluster.id, rotation.unwrap_or_default(), names.join(" "));
    let stored = std::fs::read_to_string(&path).ok().filter(|text| is_current(text, &heading, now.unix_ms()));
    if let Some(certificate) = stored.and_then(|text| parse(&text).ok()) {
        return Ok(certificate);
    }
    let issuer = authority::CertificateAndKey::ca_of(cluster);
    let key_pair =
        authority::issue_console(&issuer, node.name(), names, now).map_err(|error| error.to_string())?;
    let text =
        format!("{heading}{}\n{}{}", now.unix_ms(), key_pair.certificate, key_pair.key.expose_secret());
    // Stored on disk, so that the fingerprint that a browser has accepted survives a restart.
    let file = std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(|error| format!("could not write {}: {error}", path.display()))?;
    parse(&text).map_err(|error| error.to_string())
}

/// Returns whether a stored certificate matches this cluster and these names, and is not due for renewal.
fn is_current(text: &str, heading: &str, now_ms: u64) -> bool {
    let made_ms = text.strip_prefix(heading).and_then(|rest| rest.lines().next()?.parse().ok());
    made_ms.and_then(|made_ms| now_ms.checked_sub(made_ms)).is_some_and(|age_ms| age_ms < RENEW_AFTER_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_renewed_if_old_postdated_or_for_other_names() {
        let stored = "n1, made at 1000\nPEM";
        assert!(is_current(stored, "n1, made at ", 999 + RENEW_AFTER_MS));
        assert!(!is_current(stored, "n1, made at ", 1000 + RENEW_AFTER_MS));
        assert!(!is_current(stored, "n1, made at ", 999));
        assert!(!is_current(stored, "n2, made at ", 1000));
    }
}
