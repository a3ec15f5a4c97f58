//! `health-check`, with targets that work, fail, hang or send invalid responses.

use super::client::{Client, id, with_monitor};
use crate::types::Registry;
use model::desired::Value;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use resource_api::message::NoticedBy;
use resource_api::{CallVerdict, Checks, Failure, FromMonitor, Instance, Outcome, ToMonitor, Verb};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

const NO_CHECKS: Checks = Checks {
    looks_alive_ms: 0,
    looks_alive_deadline_ms: 10_000,
    is_alive_ms: 0,
    is_alive_deadline_ms: 10_000,
};

fn text(text: impl Into<String>) -> Value {
    Value::Text(text.into())
}

fn command(argv: &[&str]) -> (&'static str, Value) {
    ("command", Value::List(argv.iter().map(|word| (*word).to_owned()).collect()))
}

async fn online(daemon: &mut Client, deadline: Duration) -> Outcome {
    let call = daemon.start_call("a", Verb::Online, deadline).await;
    daemon.wait_for_outcome(call).await
}

/// Starts a server that sends this response on every connection, or hangs if the response is empty.
async fn start_server(response: &'static [u8]) -> String {
    start_server_at("127.0.0.1:0", response).await
}

async fn start_server_at(address: &str, response: &'static [u8]) -> String {
    let listener = TcpListener::bind(address).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    scheduling::spawn(async move {
        let mut held = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            if !response.is_empty() {
                let _ = stream.read(&mut [0; 1024]).await;
                let _ = stream.write_all(response).await;
            } else {
                held.push(stream);
            }
        }
    });
    address
}

type Identity = (CertificateDer<'static>, PrivateKeyDer<'static>);

/// A self-signed CA whose certificate is in a temporary file.
struct TestCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
    file: tempfile::NamedTempFile,
}

impl TestCa {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, issuer.pem()).unwrap();
        Self { issuer, file }
    }

    fn issue(&self, host: &str) -> Identity {
        let key = KeyPair::generate().unwrap();
        let certificate =
            CertificateParams::new([host.to_owned()]).unwrap().signed_by(&key, &self.issuer).unwrap();
        (certificate.der().clone(), key.serialize_der().try_into().unwrap())
    }

    fn own_identity(&self) -> Identity {
        (self.issuer.der().clone(), self.issuer.key().serialize_der().try_into().unwrap())
    }

    fn parameter(&self) -> (&'static str, Value) {
        ("ca_file", text(self.file.path().to_str().unwrap()))
    }
}

/// Starts a TLS server that responds with this status, and returns its URL.
async fn start_tls_server((certificate, key): Identity, status: &'static str) -> String {
    let config = rustls::ServerConfig::builder_with_provider(tls_provider::crypto_provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/", listener.local_addr().unwrap());
    scheduling::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(stream).await else { continue };
            let _ = stream.read(&mut [0; 1024]).await;
            let _ = stream.write_all(format!("HTTP/1.1 {status}\r\n\r\n").as_bytes()).await;
            let _ = stream.flush().await;
        }
    });
    url
}

async fn open(daemon: &mut Client, parameters: Vec<(&str, Value)>) {
    let parameters = parameters.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    let kind = "health-check".parse().unwrap();
    let instance = Instance { id: id("a"), kind, parameters, checks: NO_CHECKS, reserved: false };
    daemon.send(&ToMonitor::Open { instance }).await;
}

async fn assert_healthy(daemon: &mut Client, mut parameters: Vec<(&'static str, Value)>) {
    parameters.push(("failures", Value::Number(1)));
    open(daemon, parameters).await;
    assert_eq!(daemon.call("a", Verb::Validate).await, Outcome::done());
    assert_eq!(daemon.call("a", Verb::Online).await, Outcome::done());
    assert_eq!(daemon.call("a", Verb::IsAlive).await, Outcome::running());
    assert_eq!(daemon.call("a", Verb::Offline).await, Outcome::done());
}

/// Returns the result of exactly one check. The resource is brought online with a command first, because `online`
/// would repeat a failing check until its deadline.
async fn check_once(daemon: &mut Client, mut parameters: Vec<(&'static str, Value)>) -> Outcome {
    daemon.open_with("a", "health-check", [command(&["/bin/sh", "-c", "exit 0"])], NO_CHECKS).await;
    assert_eq!(daemon.call("a", Verb::Online).await, Outcome::done());
    parameters.push(("failures", Value::Number(1)));
    open(daemon, parameters).await;
    daemon.call("a", Verb::IsAlive).await
}

#[test]
fn responding_target_comes_online() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let good = start_server(b"HTTP/1.1 302 Found\r\n\r\n").await;
        for target in [
            ("url", text(format!("http://{good}/x?y"))),
            ("tcp", text(good)),
            command(&["/bin/sh", "-c", "exit 0"]),
        ] {
            daemon.open_with("a", "health-check", [target], NO_CHECKS).await;
            assert_eq!(daemon.call("a", Verb::Probe).await, Outcome::not_running());
            assert_eq!(daemon.call("a", Verb::Online).await, Outcome::done());
            for verb in [Verb::Probe, Verb::LooksAlive, Verb::IsAlive] {
                assert_eq!(daemon.call("a", verb).await, Outcome::running());
            }
            assert_eq!(daemon.call("a", Verb::Offline).await, Outcome::done());
        }
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn ipv6_addresses_are_supported() {
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        return lab::machine_lacks("ipv6_addresses_are_supported", "IPv6 loopback address");
    }
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let good = start_server_at("[::1]:0", b"HTTP/1.1 200 OK\r\n\r\n").await;
        assert_healthy(&mut daemon, vec![("url", text(format!("http://{good}/")))]).await;
        assert_healthy(&mut daemon, vec![("tcp", text(good))]).await;
    });
}

#[test]
fn host_names_are_supported() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let local = start_server(b"HTTP/1.1 200 OK\r\n\r\n").await.replace("127.0.0.1", "localhost");
        assert_healthy(&mut daemon, vec![("url", text(format!("http://{local}/")))]).await;
    });
}

#[test]
fn status_line_is_sufficient_on_open_connection() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        scheduling::spawn(async move {
            let mut held = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                stream.write_all(b"HTTP/1.1 200 OK\n").await.unwrap();
                held.push(stream);
            }
        });
        assert_healthy(&mut daemon, vec![("url", text(url))]).await;
    });
}

#[test]
fn https_target_with_trusted_certificate_comes_online() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let (ca, self_signed) = (TestCa::new("CA"), TestCa::new("server"));
        let by_address = start_tls_server(ca.issue("127.0.0.1"), "200 OK").await;
        let by_name =
            start_tls_server(ca.issue("localhost"), "200 OK").await.replace("127.0.0.1", "localhost");
        let wrong_name = start_tls_server(ca.issue("other.test"), "200 OK").await;
        let pinned = start_tls_server(self_signed.own_identity(), "200 OK").await;
        for (url, trust) in [
            (by_address, ca.parameter()),
            (by_name, ca.parameter()),
            (pinned, self_signed.parameter()),
            (wrong_name, ("tls_verify", Value::Flag(false))),
        ] {
            assert_healthy(&mut daemon, vec![("url", text(url)), trust]).await;
        }
    });
}

#[test]
fn failing_https_target_is_reported_with_reason() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let (ca, other_ca) = (TestCa::new("CA"), TestCa::new("other CA"));
        let good = start_tls_server(ca.issue("127.0.0.1"), "200 OK").await;
        let wrong_name = start_tls_server(ca.issue("other.test"), "200 OK").await;
        let unavailable = start_tls_server(ca.issue("127.0.0.1"), "503 No").await;
        let plain = format!("https://{}/", start_server(b"HTTP/1.1 400 Bad Request\r\n\r\n").await);
        let stalled = format!("https://{}/", start_server(b"").await);
        for (url, setting, expected) in [
            (&good, vec![], "set `ca_file`"),
            (&good, vec![("tls_verify", Value::Flag(true))], "set `ca_file`"),
            (&good, vec![other_ca.parameter()], "UnknownIssuer; set `ca_file`"),
            (&wrong_name, vec![ca.parameter()], "use a name from the certificate"),
            (&unavailable, vec![ca.parameter()], &*format!("{unavailable} returned status 503")),
            (&plain, vec![ca.parameter()], "use an http:// URL"),
            (&stalled, vec![ca.parameter(), ("timeout", text("100ms"))], "no response within"),
        ] {
            let outcome = check_once(&mut daemon, [vec![("url", text(url))], setting].concat()).await;
            assert!(!outcome.is_success() && outcome.text.contains(expected), "{expected}: {outcome}");
        }
    });
}

#[test]
fn ca_file_is_validated_and_read_for_each_check() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let ca = TestCa::new("CA");
        let url = ("url", text(start_tls_server(ca.issue("127.0.0.1"), "200 OK").await));
        for (path, why) in [("/no/such.pem", "No such file"), ("/", "not a regular file")] {
            daemon.open_with("a", "health-check", [url.clone(), ("ca_file", text(path))], NO_CHECKS).await;
            let outcome = daemon.call("a", Verb::Validate).await;
            assert_eq!(outcome.verdict, CallVerdict::Failed { failure: Failure::NotInstalled });
            assert!(outcome.text.contains(why), "{outcome}");
        }
        daemon
            .open_with("a", "health-check", [url, ca.parameter(), ("failures", Value::Number(1))], NO_CHECKS)
            .await;
        assert_eq!(daemon.call("a", Verb::Online).await, Outcome::done());
        std::fs::write(&ca.file, "not PEM").unwrap();
        assert!(daemon.call("a", Verb::IsAlive).await.text.contains("contains no valid certificate"));
        std::fs::write(&ca.file, ca.issuer.pem()).unwrap();
        assert_eq!(daemon.call("a", Verb::IsAlive).await, Outcome::running());
    });
}

#[test]
fn invalid_tls_parameters_are_rejected() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let (http, https) = (("url", text("http://127.0.0.1:1")), ("url", text("https://127.0.0.1:1")));
        let (ca_file, unverified) = (("ca_file", text("/ca.pem")), ("tls_verify", Value::Flag(false)));
        for (parameters, why) in [
            (vec![http, ca_file.clone()], "`ca_file` requires a `url`"),
            (vec![("tcp", text("127.0.0.1:1")), unverified.clone()], "`tls_verify` requires a `url`"),
            (vec![https.clone(), ca_file, unverified], "cannot be combined"),
            (vec![https.clone(), ("ca_file", text("ca.pem"))], "must be an absolute path"),
            (vec![https, ("tls_verify", text("no"))], "must be true or false"),
        ] {
            open(&mut daemon, parameters).await;
            let outcome = daemon.call("a", Verb::Validate).await;
            assert_eq!(outcome.verdict, CallVerdict::Failed { failure: Failure::NotConfigured });
            assert!(outcome.text.contains(why), "{outcome}");
        }
    });
}

#[test]
fn configuration_checks_tls_parameters_and_protocol() {
    let parse = |parameters: &str| {
        let resource = "[[group.resource]]\nname = \"check\"\ntype = \"health-check\"";
        let text = format!("[cluster]\nname = \"c\"\n[[group]]\nname = \"web\"\n{resource}\n{parameters}\n");
        declaration::parse(&text).map_err(|errors| format!("{errors:?}"))
    };
    let https = parse("url = \"https://a/\"\nca_file = \"/ca.pem\"\ntls_verify = true").unwrap();
    let refused = declaration::check_protocol(&https, 2);
    assert_eq!(refused[0].severity, declaration::Severity::Error);
    assert!(refused[0].message.contains("`web/check` checks an https:// URL"), "{refused:?}");
    assert_eq!(declaration::check_protocol(&https, 3), []);
    assert_eq!(declaration::check_protocol(&parse("url = \"http://a/\"").unwrap(), 2), []);
    for (parameters, why) in [
        ("url = \"http://a/\"\nca_file = \"/ca.pem\"", "requires a `url`"),
        ("tcp = \"10.0.0.1:443\"\ntls_verify = false", "requires a `url`"),
        ("url = \"https://a/\"\nca_file = \"/ca.pem\"\ntls_verify = false", "cannot be combined"),
    ] {
        assert!(parse(parameters).is_err_and(|errors| errors.contains(why)), "{parameters}");
    }
}

#[test]
fn failing_target_stays_offline_with_reason() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let (error, nonsense) =
            (start_server(b"HTTP/1.1 503 No\r\n\r\n").await, start_server(b"SSH-2.0-x\r\n").await);
        let (endless, hangs) = (start_server(&[b'x'; 4096]).await, start_server(b"").await);
        for (target, expected) in [
            (("url", text(format!("http://{error}"))), "returned status 503"),
            (("url", text(format!("http://{nonsense}"))), "is not HTTP"),
            (("url", text(format!("http://{endless}"))), "is not HTTP"),
            (("url", text(format!("http://{hangs}"))), "no response within"),
            (("url", text("http://127.0.0.1:1/")), "cannot connect"),
            (("tcp", text("127.0.0.1:1")), "cannot connect"),
            (command(&["/bin/sh", "-c", "echo bad; exit 7"]), "exited with code 7"),
            (command(&["/bin/sleep", "1000"]), "no response within"),
            (command(&["/no/such"]), "cannot run /no/such"),
        ] {
            // Only a target that hangs may reach the timeout.
            let limit = if expected == "no response within" { "100ms" } else { "5s" };
            daemon.open_with("a", "health-check", [target, ("timeout", text(limit))], NO_CHECKS).await;
            let outcome = online(&mut daemon, Duration::from_millis(1_500)).await;
            assert!(outcome.text.contains(expected), "{expected}: {outcome}");
            assert_eq!(daemon.call("a", Verb::Probe).await, Outcome::not_running());
        }
    });
}

#[test]
fn invalid_parameters_are_rejected() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let both = [("url", text("http://a")), ("tcp", text("10.0.0.1:80"))];
        daemon.open_with("a", "health-check", both, NO_CHECKS).await;
        let outcome = daemon.call("a", Verb::Online).await;
        assert_eq!(outcome.verdict, CallVerdict::Failed { failure: Failure::NotConfigured });
        let none = [("tcp", text("10.0.0.1:80")), ("failures", Value::Number(0))];
        daemon.open_with("a", "health-check", none, NO_CHECKS).await;
        assert!(daemon.call("a", Verb::Validate).await.text.contains("`failures` must be at least 1"));
        for wrong in [("url", text("ftp://a")), ("url", text("a")), ("tcp", text("a:80")), command(&["true"])]
        {
            daemon.open_with("a", "health-check", [wrong], NO_CHECKS).await;
            let outcome = daemon.call("a", Verb::Validate).await;
            assert_eq!(outcome.verdict, CallVerdict::Failed { failure: Failure::NotConfigured }, "{outcome}");
        }
    });
}

#[test]
fn consecutive_failures_and_recovery_are_reported() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let dir = tempfile::tempdir().unwrap();
        let (flag, count) = (dir.path().join("good"), dir.path().join("count"));
        std::fs::write(&flag, "").unwrap();
        let script = format!("echo x >> '{}'; test -e '{}'", count.display(), flag.display());
        let target = [
            command(&["/bin/sh", "-c", &script]),
            ("interval", text("50ms")),
            ("failures", Value::Number(3)),
        ];
        let checks = Checks { looks_alive_ms: 50, ..NO_CHECKS };
        daemon.open_with("a", "health-check", target, checks).await;
        assert_eq!(daemon.call("a", Verb::Online).await, Outcome::done());
        daemon.send(&ToMonitor::Watch { id: id("a"), on: true }).await;
        std::fs::remove_file(&flag).unwrap();
        std::fs::write(&count, "").unwrap();
        let change = daemon
            .recv_matching(|message| match message {
                FromMonitor::Changed { outcome, noticed_by, .. } => Some((outcome.clone(), *noticed_by)),
                _ => None,
            })
            .await;
        assert!(change.0.text.contains("code 1 (3 times in a row)"), "{change:?}");
        assert!(matches!(change.1, NoticedBy::Event | NoticedBy::LooksAlive));
        assert!(std::fs::read_to_string(&count).unwrap().lines().count() >= 3);
        std::fs::write(&flag, "").unwrap();
        assert_eq!(daemon.wait_for_change("a").await, Outcome::running());
    });
}

#[test]
fn periodic_checks_do_not_overlap() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        let dir = tempfile::tempdir().unwrap();
        let (slow, log) = (dir.path().join("slow"), dir.path().join("log"));
        let script = format!(
            "test -e '{0}' || exit 0; echo begin >> '{1}'; sleep 0.2; echo end >> '{1}'; exit 1",
            slow.display(),
            log.display()
        );
        let target = [command(&["/bin/sh", "-c", &script]), ("interval", text("50ms"))];
        daemon.open_with("a", "health-check", target, Checks { looks_alive_ms: 50, ..NO_CHECKS }).await;
        assert_eq!(daemon.call("a", Verb::Online).await, Outcome::done());
        std::fs::write(&slow, "").unwrap();
        daemon.send(&ToMonitor::Watch { id: id("a"), on: true }).await;
        assert!(!daemon.wait_for_change("a").await.is_success());
        let log = std::fs::read_to_string(&log).unwrap();
        assert!(log.starts_with(&"begin\nend\n".repeat(3)), "{log}");
    });
}
