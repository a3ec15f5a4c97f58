//! TLS: certificate verification, client authentication, and failover between addresses.

use crate::server::{json_response, serve_on_port};
use api::client::{Auth, Client, ClientError, CredentialError, SERVER_NAME};
use model::{Endpoint, Secret};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};
use rustls::pki_types::PrivateKeyDer;
use rustls::{NamedGroup, ServerConfig};
use std::sync::Arc;

type Authority = CertifiedIssuer<'static, KeyPair>;

/// Creates a CA. All test CAs have the same name and differ only in their keys, which is the harder case.
fn new_ca() -> Authority {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "Steadfast cluster authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn node_params(name: &str) -> CertificateParams {
    CertificateParams::new([name.to_owned()]).unwrap()
}

fn issue_certificate(authority: &Authority, params: &CertificateParams) -> (rcgen::Certificate, KeyPair) {
    let key = KeyPair::generate().unwrap();
    (params.signed_by(&key, authority).unwrap(), key)
}

/// Configures a server with a certificate from `authority` that requires client certificates from `clients`.
fn server(authority: &Authority, params: &CertificateParams, clients: Option<&Authority>) -> ServerConfig {
    let (certificate, key) = issue_certificate(authority, params);
    let provider = tls_provider::crypto_provider();
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap();
    let builder = match clients {
        None => builder.with_no_client_auth(),
        Some(clients) => {
            let mut roots = rustls::RootCertStore::empty();
            roots.add(clients.der().clone()).unwrap();
            let verifier =
                rustls::server::WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            builder.with_client_cert_verifier(verifier.build().unwrap())
        }
    };
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    builder.with_single_cert(vec![certificate.der().clone()], key).unwrap()
}

fn export_response() -> Vec<u8> {
    json_response("200 OK", r#"{"revision":7,"text":"x"}"#)
}

fn token() -> Auth {
    Auth::Token(Secret::new("hunter2"))
}

fn certificate(authority: &Authority) -> Auth {
    let (certificate, key) = issue_certificate(authority, &CertificateParams::default());
    Auth::Certificate { certificate_pem: certificate.pem(), key_pem: Secret::new(key.serialize_pem()) }
}

fn client(addresses: &[Endpoint], authority: &Authority, auth: Auth) -> Client {
    Client::tls(addresses.to_vec(), &authority.pem(), auth).unwrap()
}

#[tokio::test]
async fn node_is_verified_by_ca_and_server_name() {
    let ca = new_ca();
    let (address, requests) =
        serve_on_port(Some(server(&ca, &node_params(SERVER_NAME), None)), export_response());
    assert_eq!(client(&[address], &ca, token()).export().await.unwrap().revision, 7);
    let requests = requests.lock().unwrap().remove(0);
    assert!(requests.contains("authorization: Bearer hunter2\r\n"), "{requests}");
}

#[tokio::test]
async fn client_certificate_is_presented() {
    let ca = new_ca();
    let (address, _) =
        serve_on_port(Some(server(&ca, &node_params(SERVER_NAME), Some(&ca))), export_response());
    assert_eq!(client(&[address], &ca, certificate(&ca)).export().await.unwrap().revision, 7);
}

#[tokio::test]
async fn rejected_client_certificate_is_reported() {
    let ca = new_ca();
    let (address, requests) =
        serve_on_port(Some(server(&ca, &node_params(SERVER_NAME), Some(&ca))), export_response());
    let error = client(&[address], &ca, certificate(&new_ca())).export().await.unwrap_err();
    // The TLS alert can be lost if the server closes the connection immediately. The request must fail either way.
    let expected = "rejected the client certificate";
    let is_rejected = matches!(&error, ClientError::Problem(problem) if problem.message.contains(expected));
    assert!(is_rejected || matches!(error, ClientError::Unreachable { .. }), "{error:?}");
    assert!(requests.lock().unwrap().is_empty());
}

#[tokio::test]
async fn untrusted_server_is_rejected_with_cause() {
    let ca = new_ca();
    let mut old = node_params(SERVER_NAME);
    old.not_before = date_time_ymd(2020, 1, 1);
    old.not_after = date_time_ymd(2021, 1, 1);
    let foreign = Some(server(&new_ca(), &node_params(SERVER_NAME), None));
    for (tls, expected) in [
        (foreign, "belongs to another cluster"),
        (Some(server(&ca, &old, None)), "compare the clocks"),
        (Some(server(&ca, &node_params("admin.example"), None)), "not a node certificate"),
        (None, "does not support TLS 1.3"),
    ] {
        let (address, requests) = serve_on_port(tls, export_response());
        let error = client(&[address], &ca, token()).export().await.unwrap_err();
        assert!(matches!(error, ClientError::Unreachable { .. }), "{error:?}");
        assert!(error.to_string().contains(expected), "{error}");
        let sent = requests.lock().unwrap().concat();
        assert!(!sent.contains("hunter2"), "the token must not be sent: {expected}");
    }
}

#[tokio::test]
async fn tls_1_2_server_is_rejected() {
    let ca = new_ca();
    let (certificate, key) = issue_certificate(&ca, &node_params(SERVER_NAME));
    let config = ServerConfig::builder_with_provider(tls_provider::crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS12])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
        );
    let (address, requests) = serve_on_port(Some(config.unwrap()), export_response());
    let error = client(&[address], &ca, token()).export().await.unwrap_err();
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error:?}");
    assert!(!requests.lock().unwrap().concat().contains("hunter2"), "the token must not be sent");
}

/// A server would select that group, whose handshake is several times slower.
#[tokio::test]
async fn client_does_not_offer_p384() {
    let ca = new_ca();
    let (certificate, key) = issue_certificate(&ca, &node_params(SERVER_NAME));
    for (group, is_offered) in [(NamedGroup::X25519, true), (NamedGroup::secp384r1, false)] {
        let mut provider = Arc::unwrap_or_clone(tls_provider::crypto_provider());
        provider.kx_groups.retain(|candidate| candidate.name() == group);
        let config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.der().clone()],
                PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
            );
        let (address, _) = serve_on_port(Some(config.unwrap()), export_response());
        assert_eq!(client(&[address], &ca, token()).export().await.is_ok(), is_offered, "{group:?}");
    }
}

#[tokio::test]
async fn addresses_are_tried_in_order_and_all_failures_are_listed() {
    let ca = new_ca();
    let closed = {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        Endpoint(listener.local_addr().unwrap())
    };
    let (good, _) = serve_on_port(Some(server(&ca, &node_params(SERVER_NAME), None)), export_response());
    assert_eq!(client(&[closed, good], &ca, token()).export().await.unwrap().revision, 7);
    let (plain, _) = serve_on_port(None, export_response());
    let error = client(&[closed, plain], &ca, token()).export().await.unwrap_err();
    assert_eq!(error.summary(), "no node can be reached");
    let why = error.causes();
    assert!(why[0].starts_with(&format!("{closed}: connection refused")), "{why:?}");
    assert!(why[1].starts_with(&plain.to_string()), "{why:?}");
}

#[tokio::test]
async fn only_reads_are_repeated_at_next_address() {
    let ca = new_ca();
    let (mute, _) = serve_on_port(Some(server(&ca, &node_params(SERVER_NAME), None)), Vec::new());
    let (good, requests) =
        serve_on_port(Some(server(&ca, &node_params(SERVER_NAME), None)), export_response());
    let client = client(&[mute, good], &ca, token());
    assert_eq!(client.export().await.unwrap().revision, 7);
    requests.lock().unwrap().clear();
    let error = client.evict(&"n2".parse().unwrap()).await.unwrap_err();
    assert!(matches!(error, ClientError::NoResponse(_)), "{error:?}");
    assert!(requests.lock().unwrap().is_empty());
}

#[test]
fn invalid_credentials_have_distinct_errors() {
    let (ca, other) = (new_ca(), new_ca());
    let address = vec!["127.0.0.1:7400".parse().unwrap()];
    let (mine, key) = issue_certificate(&ca, &CertificateParams::default());
    let build_client = |ca_pem: &str, certificate_pem: &str, key_pem: &str| {
        let key_pem = Secret::new(key_pem);
        let auth = Auth::Certificate { certificate_pem: certificate_pem.to_owned(), key_pem };
        Client::tls(address.clone(), ca_pem, auth).map(drop)
    };
    let key = key.serialize_pem();
    assert!(build_client(&ca.pem(), &mine.pem(), &key).is_ok());
    assert!(matches!(build_client("x", &mine.pem(), &key), Err(CredentialError::Authority(_))));
    assert!(matches!(build_client(&ca.pem(), &key, &key), Err(CredentialError::Certificate(_))));
    assert!(matches!(build_client(&ca.pem(), &mine.pem(), "hunter2"), Err(CredentialError::Key)));
    assert!(matches!(build_client(&ca.pem(), &other.pem(), &key), Err(CredentialError::Mismatch(_))));
    let cut = Auth::Token(Secret::new("two words\n"));
    assert!(matches!(Client::tls(address.clone(), &ca.pem(), cut), Err(CredentialError::Token)));
    assert!(matches!(Client::tls(Vec::new(), &ca.pem(), token()), Err(CredentialError::NoAddress)));
}
