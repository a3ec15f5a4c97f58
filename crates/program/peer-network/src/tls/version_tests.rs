//! What the cluster's own connections negotiate. The program contains TLS 1.2 only for object stores.

use super::verify::{Pin, PinVerifier};
use super::{authority, connect, crypto_provider, parse_certificate, parse_private_key, serve, sha256};
use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, NamedGroup, ServerConfig, SupportedProtocolVersion};
use std::sync::Arc;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// A node's certificate and key, and the certificate of the cluster CA.
fn node_and_ca() -> (authority::CertificateAndKey, String) {
    let (ca, name) = (authority::create_ca(&"shop".parse().unwrap()).unwrap(), "n1".parse().unwrap());
    let key = authority::generate_key().unwrap();
    let certificate = authority::issue_own(&ca, &name, &key).unwrap();
    (authority::CertificateAndKey { certificate, key }, ca.certificate)
}

fn pin(ca: &str) -> Pin {
    Pin::Authority(sha256(&parse_certificate(ca).unwrap()))
}

/// Runs a handshake in memory, and returns the group of its key exchange, or the server's error.
async fn handshake(client: Arc<ClientConfig>, server: Arc<ServerConfig>) -> Result<NamedGroup, String> {
    let (near, far) = tokio::io::duplex(64 << 10);
    let connected = TlsConnector::from(client).connect(super::SERVER_NAME.try_into().unwrap(), near);
    let (_client, accepted) = tokio::join!(connected, TlsAcceptor::from(server).accept(far));
    let accepted = accepted.map_err(|error| error.to_string())?;
    Ok(accepted.get_ref().1.negotiated_key_exchange_group().unwrap().name())
}

/// The configurations for members, for the console and for a node that has not joined, and the certificate of their CA.
fn cluster_servers() -> ([Arc<ServerConfig>; 3], String) {
    let (node, ca) = node_and_ca();
    let console = format!("{}{ca}{}", node.certificate, node.key.expose_secret());
    let servers = [
        serve::member_config(&node.certificate, &node.key, &ca),
        serve::console_config(&console, &ca),
        serve::non_member_config(&node.certificate, &node.key),
    ];
    (servers.map(Result::unwrap), ca)
}

/// The client of another program.
fn foreign_client(
    provider: Arc<CryptoProvider>,
    version: &'static SupportedProtocolVersion,
    ca: &str,
) -> Arc<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[version]).unwrap();
    let verifier = Arc::new(PinVerifier::new(pin(ca)));
    Arc::new(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

#[tokio::test]
async fn cluster_servers_reject_tls_1_2() {
    let (servers, ca) = cluster_servers();
    for server in servers {
        let error = handshake(foreign_client(crypto_provider(), &TLS12, &ca), server).await.unwrap_err();
        assert!(error.contains("peer is incompatible"), "{error}");
    }
}

#[tokio::test]
async fn member_and_console_accept_a_client_that_offers_only_p384() {
    let ([member, console, _], ca) = cluster_servers();
    let mut provider = Arc::unwrap_or_clone(crypto_provider());
    provider.kx_groups.retain(|group| group.name() == NamedGroup::secp384r1);
    let client = foreign_client(Arc::new(provider), &TLS13, &ca);
    for server in [member, console] {
        assert_eq!(handshake(client.clone(), server).await, Ok(NamedGroup::secp384r1));
    }
}

#[tokio::test]
async fn cluster_clients_offer_neither_tls_1_2_nor_p384() {
    let (node, ca) = node_and_ca();
    let server = |version: &'static SupportedProtocolVersion| {
        let builder = ServerConfig::builder_with_provider(crypto_provider())
            .with_protocol_versions(&[version])
            .unwrap();
        let chain = vec![parse_certificate(&node.certificate).unwrap(), parse_certificate(&ca).unwrap()];
        let key = parse_private_key(node.key.expose_secret()).unwrap();
        Arc::new(builder.with_no_client_auth().with_single_cert(chain, key).unwrap())
    };
    for client in [connect::member_config(&node.certificate, &node.key), connect::pinned_config(pin(&ca))] {
        let client = client.unwrap();
        assert_eq!(handshake(client.clone(), server(&TLS13)).await, Ok(NamedGroup::X25519));
        let error = handshake(client, server(&TLS12)).await.unwrap_err();
        assert!(error.contains("peer is incompatible"), "{error}");
    }
}
