//! `health-check`, with targets that work, fail, hang or send invalid responses.

use super::client::{Client, id, with_monitor};
use crate::types::Registry;
use model::desired::Value;
use resource_api::message::NoticedBy;
use resource_api::{Checks, Failure, FromMonitor, Outcome, ToMonitor, Verb, Verdict};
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
async fn start_server(answer: &'static [u8]) -> String {
    start_server_at("127.0.0.1:0", answer).await
}

async fn start_server_at(address: &str, answer: &'static [u8]) -> String {
    let listener = TcpListener::bind(address).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let mut held = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            if !answer.is_empty() {
                let _ = stream.read(&mut [0; 1024]).await;
                let _ = stream.write_all(answer).await;
            } else {
                held.push(stream);
            }
        }
    });
    address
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
fn ipv6_addresses_and_host_names_are_supported() {
    with_monitor(Registry::for_this_machine(), async |mut daemon| {
        if TcpListener::bind("[::1]:0").await.is_err() {
            eprintln!("SKIPPED ipv6_addresses_and_host_names_are_supported: no IPv6 here");
            return;
        }
        let good = start_server_at("[::1]:0", b"HTTP/1.1 200 OK\r\n\r\n").await;
        let local = start_server(b"HTTP/1.1 200 OK\r\n\r\n").await.replace("127.0.0.1", "localhost");
        for target in [
            ("url", text(format!("http://{good}/"))),
            ("tcp", text(good)),
            ("url", text(format!("http://{local}/"))),
        ] {
            daemon.open_with("a", "health-check", [target], NO_CHECKS).await;
            assert_eq!(daemon.call("a", Verb::Online).await, Outcome::done());
            assert_eq!(daemon.call("a", Verb::IsAlive).await, Outcome::running());
            assert_eq!(daemon.call("a", Verb::Offline).await, Outcome::done());
        }
    });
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
            let quick = ("timeout", text("100ms"));
            daemon.open_with("a", "health-check", [target, quick], NO_CHECKS).await;
            let outcome = online(&mut daemon, Duration::from_millis(600)).await;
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
        assert_eq!(outcome.verdict, Verdict::Failed { failure: Failure::NotConfigured });
        let none = [("tcp", text("10.0.0.1:80")), ("failures", Value::Number(0))];
        daemon.open_with("a", "health-check", none, NO_CHECKS).await;
        assert!(daemon.call("a", Verb::Validate).await.text.contains("`failures` must be at least 1"));
        for wrong in
            [("url", text("https://a")), ("url", text("a")), ("tcp", text("a:80")), command(&["true"])]
        {
            daemon.open_with("a", "health-check", [wrong], NO_CHECKS).await;
            let outcome = daemon.call("a", Verb::Validate).await;
            assert_eq!(outcome.verdict, Verdict::Failed { failure: Failure::NotConfigured }, "{outcome}");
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
