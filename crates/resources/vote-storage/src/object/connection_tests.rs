//! Tests of connections to a store: slow and dropped connections, certificates, host names and proxies.

use super::mock::{Fault, MockStore};
use super::tests::{open, open_mock, read, test_deadline};
use crate::ReplaceOutcome;
use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::SupportedProtocolVersion;
use rustls::pki_types::PrivateKeyDer;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

/// The time that Raft allows a heartbeat in the default profile.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(90);

#[tokio::test]
async fn vote_succeeds_when_connecting_exceeds_attempt_timeout() {
    let mock = MockStore::start(None).await;
    mock.put("/bucket/vote", &crate::record::encode(&[1; 16], b"a"));
    mock.set_fault(Fault::ConnectsSlowly(HEARTBEAT_TIMEOUT * 3));
    let storage = open_mock(&mock);
    let vote = async || {
        let deadline = Instant::now() + HEARTBEAT_TIMEOUT;
        let version = storage.read(deadline).await?.version;
        storage.replace(&version, b"b", deadline).await
    };
    assert!(vote().await.is_err());
    let deadline = test_deadline();
    while !matches!(vote().await, Ok(ReplaceOutcome::Replaced(_))) {
        assert!(Instant::now() < deadline, "every attempt starts with a new connection");
    }
}

#[tokio::test]
async fn probes_and_trials_measure_cold_latency() {
    let mock = MockStore::start(None).await;
    let storage = open_mock(&mock);
    storage.probe(test_deadline()).await.unwrap();
    mock.set_fault(Fault::ConnectsSlowly(Duration::from_millis(30)));
    assert!(storage.probe(test_deadline()).await.unwrap().latency.cold >= Duration::from_millis(30));
    assert!(storage.run_trial(test_deadline()).await.unwrap().cold_ms >= 30);
}

#[tokio::test]
async fn read_is_retried_if_server_closes_idle_connection() {
    let mock = MockStore::start(None).await;
    mock.put("/bucket/vote", &crate::record::encode(&[1; 16], b"a"));
    let storage = open_mock(&mock);
    let before = read(&storage).await;
    mock.set_fault(Fault::DropsOneRequest);
    assert_eq!(read(&storage).await, before);
}

#[tokio::test]
async fn host_name_is_resolved() {
    let mock = MockStore::start(None).await;
    let storage = open(&format!("s3:http://localhost:{}/bucket/vote", mock.address.port())).unwrap();
    assert_eq!(read(&storage).await.record, None);
}

fn acceptor(certificate: &Certificate, key: &KeyPair) -> TlsAcceptor {
    acceptor_for(&rustls::version::TLS13, certificate, key)
}

fn acceptor_for(
    version: &'static SupportedProtocolVersion,
    certificate: &Certificate,
    key: &KeyPair,
) -> TlsAcceptor {
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let provider = tls_provider::crypto_provider();
    // Unlike `with_single_cert`, this does not check that the key belongs to the certificate.
    let key = provider.key_provider.load_private_key(key).unwrap();
    let identity = rustls::sign::CertifiedKey::new(vec![certificate.der().clone()], key);
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(rustls::sign::SingleCertAndKey::from(identity)));
    TlsAcceptor::from(Arc::new(config))
}

/// Creates a self-signed CA certificate, as `openssl req -x509` does, and writes it to `file`.
fn write_self_signed_ca(file: &Path) -> (CertificateParams, Certificate, KeyPair) {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    std::fs::write(file, certificate.pem()).unwrap();
    (params, certificate, key)
}

/// A server with a certificate for `name`, issued by a new CA whose certificate is written to `ca_file`.
fn server_with_ca(ca_file: &Path, name: &str) -> TlsAcceptor {
    let (ca, _, ca_key) = write_self_signed_ca(ca_file);
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    acceptor(&params.signed_by(&key, &Issuer::new(ca, ca_key)).unwrap(), &key)
}

/// Reads from a TLS server while trusting `ca_file`.
async fn read_trusting(server: TlsAcceptor, ca_file: &Path) -> Result<(), String> {
    let mock = MockStore::start(Some(server)).await;
    let storage = open(&format!("s3:https://{}/bucket/vote?ca={}", mock.address, ca_file.display()));
    let storage = storage.map_err(|error| error.to_string())?;
    storage.read(test_deadline()).await.map(drop).map_err(|error| error.to_string())
}

#[tokio::test]
async fn private_ca_is_trusted_with_ca_option() {
    let dir = tempfile::tempdir().unwrap();
    let [ca, other] = ["ca.pem", "other.pem"].map(|name| dir.path().join(name));
    let (server, misnamed) = (server_with_ca(&ca, "127.0.0.1"), server_with_ca(&other, "127.0.0.2"));
    assert_eq!(read_trusting(server.clone(), &ca).await, Ok(()));
    for server in [server.clone(), misnamed] {
        let error = read_trusting(server, &other).await.unwrap_err();
        assert!(error.contains("invalid peer certificate"), "{error}");
    }
    std::fs::write(dir.path().join("empty.pem"), "").unwrap();
    for name in ["empty.pem", "missing.pem"] {
        let error = read_trusting(server.clone(), &dir.path().join(name)).await.unwrap_err();
        assert!(error.contains(name) && error.contains("PEM"), "{error}");
    }
}

#[tokio::test]
async fn pinned_certificate_is_trusted_only_with_matching_key() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("server.pem");
    let (_, certificate, key) = write_self_signed_ca(&file);
    let (_, other_certificate, other_key) = write_self_signed_ca(&dir.path().join("other.pem"));
    assert_eq!(read_trusting(acceptor(&certificate, &key), &file).await, Ok(()));
    for server in [acceptor(&other_certificate, &other_key), acceptor(&certificate, &other_key)] {
        let error = read_trusting(server, &file).await.unwrap_err();
        assert!(error.contains("invalid peer certificate"), "{error}");
    }
}

#[tokio::test]
async fn store_with_only_tls_1_2_is_usable() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("server.pem");
    let (_, certificate, key) = write_self_signed_ca(&file);
    let server = |key| acceptor_for(&rustls::version::TLS12, &certificate, key);
    assert_eq!(read_trusting(server(&key), &file).await, Ok(()));
    let error = read_trusting(server(&KeyPair::generate().unwrap()), &file).await.unwrap_err();
    assert!(error.contains("invalid peer certificate"), "{error}");
}

#[tokio::test]
async fn reconnect_reloads_certificate_file() {
    let dir = tempfile::tempdir().unwrap();
    let [file, new] = ["ca.pem", "new.pem"].map(|name| dir.path().join(name));
    write_self_signed_ca(&file);
    let mock = MockStore::start(Some(server_with_ca(&new, "127.0.0.1"))).await;
    let storage = open(&format!("s3:https://{}/bucket/vote?ca={}", mock.address, file.display())).unwrap();
    assert!(storage.read(test_deadline()).await.is_err());
    std::fs::rename(new, file).unwrap();
    storage.reconnect().unwrap();
    read(&storage).await;
}

/// Starts a proxy that tunnels every connection to `store`. Returns its address and the request lines it receives.
async fn start_proxy(store: SocketAddr) -> (SocketAddr, UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, requests) = unbounded_channel();
    scheduling::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (mut client, mut head) = (BufReader::new(client), String::new());
            while !head.ends_with("\r\n\r\n") && client.read_line(&mut head).await.unwrap() > 0 {}
            sender.send(head.lines().next().unwrap().to_owned()).unwrap();
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            let mut store = TcpStream::connect(store).await.unwrap();
            scheduling::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut store).await });
        }
    });
    (address, requests)
}

#[tokio::test]
async fn virtual_hosted_bucket_is_reached_through_proxy() {
    let dir = tempfile::tempdir().unwrap();
    let ca = dir.path().join("ca.pem");
    let mock = MockStore::start(Some(server_with_ca(&ca, "bucket.s3.localhost"))).await;
    let (proxy, mut requests) = start_proxy(mock.address).await;
    let options = format!("style=virtual-hosted&proxy=http://{proxy}&ca={}", ca.display());
    let storage = open(&format!("s3:https://s3.localhost/bucket/vote?{options}")).unwrap();
    let version = read(&storage).await.version;
    assert!(matches!(
        storage.replace(&version, b"a", test_deadline()).await.unwrap(),
        ReplaceOutcome::Replaced(_)
    ));
    assert_eq!(requests.recv().await.unwrap(), "CONNECT bucket.s3.localhost:443 HTTP/1.1");
    assert_eq!(mock.keys(), ["/vote"]);
}
