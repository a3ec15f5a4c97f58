//! The certificate that a client presents in its TLS handshake with a member, which is parsed before
//! authentication.
//!
//! The target uses a real TLS client because certificates are sent encrypted: mutations of a recorded handshake
//! would never reach the certificate parser.

use super::{Target, ensure};
use crate::corpus;
use rustls::client::ResolvesClientCert;
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::version::TLS13;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, SignatureScheme,
};
use std::io::{Read, Write};
use std::sync::{Arc, LazyLock};

const CA_PEM: &str = include_str!("../../cluster/ca.pem");
const NODE: &str = include_str!("../../cluster/node.crt");
const NODE_KEY: &str = include_str!("../../cluster/node.key");
const CLIENT_KEY: &str = include_str!("../../cluster/client.key");
/// The server name in every node certificate.
const SERVER_NAME: &str = "node.steadfast.internal";

/// The parser of client certificates.
pub(super) const CERTIFICATE: Target = Target {
    name: "certificate",
    description: "a TLS client certificate",
    run: |bytes| {
        let presented = CertificateDer::from(bytes.to_vec());
        let mut server =
            ServerConnection::new(MEMBER_TLS_CONFIG.clone()).map_err(|error| error.to_string())?;
        let name = ServerName::try_from(SERVER_NAME).map_err(|error| error.to_string())?;
        let config = client_config(presented);
        let mut client = ClientConnection::new(config, name).map_err(|error| error.to_string())?;
        if !run_handshake(&mut client, &mut server) {
            return Ok(());
        }
        match server.peer_certificates() {
            None => Ok(()),
            Some([accepted]) => {
                let key =
                    ParsedCertificate::try_from(accepted).map(|parsed| parsed.subject_public_key_info());
                let own = client_key().public_key().map(|own| own.to_vec());
                ensure(
                    key.ok().map(|key| key.to_vec()) == own,
                    "a certificate with another key was accepted",
                )?;
                let chain = [accepted.clone(), accepted.clone(), accepted.clone()];
                let proven = daemon::fuzzing::proven_predecessors(&chain);
                ensure(proven.is_empty(), "a certificate that its own key has not signed counts as a link")
            }
            Some(_) => Err("the client presented one certificate, but the server reports several".to_owned()),
        }
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/certificate"]),
    dictionary: &[
        "0\u{7f}",
        "\u{2}\u{1}",
        "\u{6}\u{3}U\u{4}\u{3}",
        "\u{18}\u{f}40960101000000Z",
        "fuzz",
        "client",
    ],
};

static MEMBER_TLS_CONFIG: LazyLock<Arc<ServerConfig>> = LazyLock::new(|| {
    daemon::fuzzing::member_tls_config(NODE, NODE_KEY, CA_PEM)
        .expect("the test cluster's certificates are valid")
});

fn client_key() -> Arc<dyn SigningKey> {
    let key = PrivateKeyDer::from_pem_slice(CLIENT_KEY.as_bytes()).expect("valid PEM key");
    ring::sign::any_supported_type(&key).expect("ring supports the daemon's key type")
}

/// Configures a client that presents `presented` and signs with the client key, whether or not they match.
fn client_config(presented: CertificateDer<'static>) -> Arc<ClientConfig> {
    let authority = CertificateDer::from_pem_slice(CA_PEM.as_bytes()).expect("valid PEM certificate");
    let mut roots = RootCertStore::empty();
    roots.add(authority).expect("valid CA certificate");
    let config = ClientConfig::builder_with_provider(tls_provider::crypto_provider())
        .with_protocol_versions(&[&TLS13])
        .expect("ring supports TLS 1.3")
        .with_root_certificates(roots)
        .with_client_cert_resolver(Arc::new(FixedCertificate(Arc::new(CertifiedKey::new(
            vec![presented],
            client_key(),
        )))));
    Arc::new(config)
}

/// Presents the same certificate for every request.
#[derive(Debug)]
struct FixedCertificate(Arc<CertifiedKey>);

impl ResolvesClientCert for FixedCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Runs the handshake and returns whether the server completed it.
fn run_handshake(client: &mut ClientConnection, server: &mut ServerConnection) -> bool {
    // The longest handshake has two flights in each direction; further rounds transfer nothing.
    for _ in 0..4 {
        let sent = transfer(|wire| client.write_tls(wire), |wire| server.read_tls(wire));
        if !sent || server.process_new_packets().is_err() {
            return false;
        }
        let sent = transfer(|wire| server.write_tls(wire), |wire| client.read_tls(wire));
        if !sent || client.process_new_packets().is_err() {
            return false;
        }
    }
    !server.is_handshaking()
}

/// Transfers all pending TLS data from one side to the other. Returns whether all of it was read.
fn transfer(
    mut from: impl FnMut(&mut dyn Write) -> std::io::Result<usize>,
    mut to: impl FnMut(&mut dyn Read) -> std::io::Result<usize>,
) -> bool {
    let mut wire = Vec::new();
    while matches!(from(&mut wire), Ok(written) if written > 0) {}
    let mut rest = wire.as_slice();
    while !rest.is_empty() {
        if !matches!(to(&mut rest), Ok(read) if read > 0) {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_certificate_matching_client_key_is_accepted() {
        for (file, accepted) in [("client.der", true), ("node.der", false), ("authority.der", false)] {
            let path = format!("{}/corpus/certificate/{file}", env!("CARGO_MANIFEST_DIR"));
            let config = client_config(CertificateDer::from(std::fs::read(path).unwrap()));
            let mut client =
                ClientConnection::new(config, ServerName::try_from(SERVER_NAME).unwrap()).unwrap();
            let mut server = ServerConnection::new(MEMBER_TLS_CONFIG.clone()).unwrap();
            assert_eq!(run_handshake(&mut client, &mut server), accepted, "{file}");
        }
    }
}
