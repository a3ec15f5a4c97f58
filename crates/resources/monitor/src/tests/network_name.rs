//! `network-name`, tested against a real BIND.

// needs-packages-full: bind9, bind9-dnsutils, libfaketime

use super::client::{Client, TEST_TIMEOUT, id, with_monitor_at, with_process};
use super::ports::ReservedPort;
use crate::types::Registry;
use model::desired::Value;
use resource_api::message::MonitorEnvironment;
use resource_api::{CallVerdict, Checks, Failure, Outcome, ToMonitor, Verb};
use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const NAME: &str = "name";

/// A private DNS server with one zone and the keys `ha` (may update four names) and `weak` (may update none).
struct Bind {
    dir: tempfile::TempDir,
    address: SocketAddr,
    named: Child,
    _port: ReservedPort,
}

impl Drop for Bind {
    fn drop(&mut self) {
        let _ = self.named.kill();
        let _ = self.named.wait();
    }
}

/// The path of libfaketime, which Debian installs in the multiarch directory.
fn faketime_library() -> Option<PathBuf> {
    let dirs = fs::read_dir("/usr/lib").ok()?.flatten().map(|entry| entry.path());
    dirs.map(|dir| dir.join("faketime/libfaketimeMT.so.1")).find(|file| file.exists())
}

impl Bind {
    /// Skips the test if BIND is not installed.
    fn start(test: &str) -> Option<Self> {
        let programs = ["/usr/sbin/named", "/usr/bin/dig", "/usr/bin/nsupdate", "/usr/sbin/tsig-keygen"];
        if let Some(missing) = programs.into_iter().find(|path| !Path::new(path).exists()) {
            lab::skip(test, &format!("{missing} is not installed"));
            return None;
        }
        let dir = tempfile::tempdir().unwrap();
        let port = ReservedPort::new();
        let address = port.on_loopback();
        let at = |name: &str| dir.path().join(name);
        for (key, algorithm) in [("ha", "hmac-sha256"), ("weak", "hmac-sha512"), ("stranger", "hmac-sha256")]
        {
            let made = Command::new("/usr/sbin/tsig-keygen").args(["-a", algorithm, key]).output().unwrap();
            fs::write(at(key), made.stdout).unwrap();
            fs::set_permissions(at(key), fs::Permissions::from_mode(0o600)).unwrap();
        }
        // The same key with another secret.
        let other = fs::read_to_string(at("stranger")).unwrap().replace("stranger", "ha");
        fs::write(at("other"), other).unwrap();
        fs::set_permissions(at("other"), fs::Permissions::from_mode(0o600)).unwrap();
        let zone = "$TTL 60\n@ SOA ns.example.test. root.example.test. 1 60 60 600 60\n@ NS ns.example.test.\n\
                    ns A 127.0.0.1\nalias CNAME ns\nold A 192.0.2.1\nold A 192.0.2.2\nold AAAA 2001:db8::1\n\
                    *.wild A 192.0.2.3\n";
        fs::write(at("zone"), zone).unwrap();
        let config = format!(
            "include \"{0}/ha\"; include \"{0}/weak\"; controls {{}};
             options {{ directory \"{0}\"; listen-on port {1} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }};
               pid-file none; session-keyfile none; recursion no; dnssec-validation no; notify no; }};
             zone \"example.test\" {{ type primary; file \"zone\"; update-policy {{
               grant ha name db.example.test ANY; grant ha name old.example.test ANY;
               grant ha name alias.example.test ANY; grant ha name db.wild.example.test ANY; }}; }};",
            dir.path().display(),
            address.port(),
        );
        fs::write(at("named.conf"), config).unwrap();
        let mut command = Command::new("/usr/sbin/named");
        command.arg("-g").arg("-c").arg(at("named.conf")).stdin(Stdio::null());
        command.stdout(Stdio::null()).stderr(fs::File::create(at("log")).unwrap());
        let bind = Self { named: command.spawn().unwrap(), dir, address, _port: port };
        let until = Instant::now() + TEST_TIMEOUT;
        while bind.dig("ns.example.test", "A").is_empty() {
            assert!(Instant::now() < until, "{}", fs::read_to_string(bind.path("log")).unwrap());
            std::thread::sleep(Duration::from_millis(20));
        }
        Some(bind)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Queries the server as an independent client.
    fn dig(&self, name: &str, rtype: &str) -> String {
        let port = self.address.port().to_string();
        let args = ["@127.0.0.1", "-p", &port, "+norec", "+short", "+tries=1", "+time=1", name, rtype];
        let output = Command::new("/usr/bin/dig").args(args).output().unwrap();
        let lines = String::from_utf8(output.stdout).unwrap();
        let mut lines: Vec<&str> = lines.lines().filter(|line| !line.starts_with(';')).collect();
        lines.sort_unstable();
        lines.join(" ")
    }

    /// Applies a manual update, as an administrator would.
    fn nsupdate(&self, update: &str) {
        let file = self.path("update");
        let server = format!("server 127.0.0.1 {}\n{update}\nsend\n", self.address.port());
        fs::write(&file, server).unwrap();
        let done =
            Command::new("/usr/bin/nsupdate").arg("-k").arg(self.path("ha")).arg(file).output().unwrap();
        assert!(done.status.success(), "{done:?}");
    }

    /// Runs a test against a monitor of the named node.
    fn with_monitor<F: Future<Output = ()>>(&self, node: &str, test: impl FnOnce(Client) -> F) {
        let place = MonitorEnvironment { node: node.to_owned(), run_dir: self.path(node), cgroup: None };
        with_monitor_at(place, Registry::for_this_machine(), test);
    }

    async fn open(&self, daemon: &mut Client, changed: &[(&str, &str)]) {
        let defaults = [
            ("host_name", "db.example.test".to_owned()),
            ("address", "127.0.0.1".to_owned()),
            ("server", self.address.to_string()),
            ("key_file", self.path("ha").display().to_string()),
        ];
        let defaults = defaults.map(|(name, value)| (name.to_owned(), Value::Text(value)));
        let mut parameters = std::collections::BTreeMap::from(defaults);
        for (name, value) in changed {
            parameters.insert((*name).to_owned(), Value::Text((*value).to_owned()));
        }
        let checks = Checks { looks_alive_ms: 0, is_alive_ms: 0, ..Checks::default() };
        let instance = resource_api::Instance {
            id: id(NAME),
            kind: "network-name".parse().unwrap(),
            parameters,
            checks,
            reserved: false,
        };
        daemon.send(&ToMonitor::Open { instance }).await;
    }
}

#[track_caller]
fn check_failed(outcome: &Outcome, failure: Failure, expected: &[&str]) {
    assert_eq!(outcome.verdict, CallVerdict::Failed { failure }, "{outcome}");
    assert!(expected.iter().all(|part| outcome.text.contains(part)), "{expected:?} in: {}", outcome.text);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn name_is_published_and_record_stays_after_offline() {
    let Some(bind) = Bind::start("name_is_published_and_record_stays_after_offline") else { return };
    for (address, rtype) in [("127.0.0.1", "A"), ("::1", "AAAA")] {
        let with = [("address", address), ("ttl", "7s")];
        bind.with_monitor("n1", async |mut daemon| {
            bind.open(&mut daemon, &with).await;
            assert_eq!(daemon.call(NAME, Verb::Validate).await, Outcome::done());
            assert_eq!(daemon.call(NAME, Verb::Probe).await, Outcome::not_running());
            assert_eq!(daemon.call(NAME, Verb::Offline).await, Outcome::done());
            for _ in 0..2 {
                assert_eq!(daemon.call(NAME, Verb::Online).await, Outcome::done());
            }
        });
        assert_eq!(bind.dig("db.example.test", rtype), address);
        // A restarted monitor finds the name. Another node does not treat the DNS record as its own.
        for (node, found) in [("n1", Outcome::running()), ("n2", Outcome::not_running())] {
            bind.with_monitor(node, async |mut daemon| {
                bind.open(&mut daemon, &with).await;
                for verb in [Verb::Probe, Verb::LooksAlive, Verb::IsAlive] {
                    assert_eq!(daemon.call(NAME, verb).await, found, "{node} {verb}");
                }
                assert_eq!(daemon.call(NAME, Verb::Offline).await, Outcome::done());
                assert_eq!(daemon.call(NAME, Verb::Probe).await, Outcome::not_running());
            });
        }
        assert_eq!(bind.dig("db.example.test", rtype), address, "the record stays");
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn update_replaces_address_family_and_manual_change_fails_check() {
    let Some(bind) = Bind::start("update_replaces_address_family_and_manual_change_fails_check") else {
        return;
    };
    bind.with_monitor("n1", async |mut daemon| {
        bind.open(&mut daemon, &[("host_name", "old.example.test"), ("zone", "example.test")]).await;
        assert_eq!(daemon.call(NAME, Verb::Online).await, Outcome::done());
        assert_eq!(bind.dig("old.example.test", "A"), "127.0.0.1");
        assert_eq!(
            bind.dig("old.example.test", "AAAA"),
            "2001:db8::1",
            "the other address family belongs to another resource"
        );
        for (change, expected) in [
            ("update add old.example.test 60 A 192.0.2.9", "points to 127.0.0.1, 192.0.2.9"),
            ("update delete old.example.test A", "has no address"),
        ] {
            bind.nsupdate(change);
            assert_eq!(daemon.call(NAME, Verb::LooksAlive).await, Outcome::running());
            check_failed(
                &daemon.call(NAME, Verb::IsAlive).await,
                Failure::Generic,
                &[expected, "expected only 127.0.0.1"],
            );
            assert_eq!(daemon.call(NAME, Verb::Online).await, Outcome::done());
            assert_eq!(daemon.call(NAME, Verb::IsAlive).await, Outcome::running());
        }
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn unresponsive_server_fails_update_but_not_check() {
    let Some(mut bind) = Bind::start("unresponsive_server_fails_update_but_not_check") else { return };
    bind.named.kill().unwrap();
    bind.named.wait().unwrap();
    let online = async |daemon: &mut Client| {
        let call = daemon.start_call(NAME, Verb::Online, Duration::from_secs(3)).await;
        daemon.wait_for_outcome(call).await
    };
    bind.with_monitor("n1", async |mut daemon| {
        bind.open(&mut daemon, &[]).await;
        check_failed(&online(&mut daemon).await, Failure::Generic, &["did not respond", "dig @127.0.0.1 -p"]);
        assert_eq!(daemon.call(NAME, Verb::Probe).await, Outcome::not_running());
        // Create the state file that a successful update leaves.
        let file = bind.path("n1/network-name").join(id(NAME).file_name());
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "").unwrap();
        let outcome = daemon.call(NAME, Verb::IsAlive).await;
        assert!(outcome.is_success() && outcome.text.contains("cannot verify the DNS record"), "{outcome}");
        bind.open(&mut daemon, &[("address", "192.0.2.7")]).await;
        let outcome = daemon.call(NAME, Verb::Probe).await;
        assert_eq!(outcome.verdict, CallVerdict::NotRunning, "{outcome}");
        // A server that neither responds nor refuses the connection.
        let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
        bind.open(&mut daemon, &[("server", &silent.local_addr().unwrap().to_string())]).await;
        check_failed(&online(&mut daemon).await, Failure::Generic, &["timed out"]);
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn each_dns_rejection_is_reported_with_remedy() {
    let Some(bind) = Bind::start("each_dns_rejection_is_reported_with_remedy") else { return };
    let key = |name: &str| bind.path(name).display().to_string();
    let (weak, unknown, other, open) = (key("weak"), key("stranger"), key("other"), key("open"));
    fs::copy(&weak, &open).unwrap();
    fs::set_permissions(&open, fs::Permissions::from_mode(0o644)).unwrap();
    type Case<'a> = (&'a [(&'a str, &'a str)], Failure, &'a [&'a str]);
    let cases: [Case<'_>; 11] = [
        (&[("key_file", &weak)], Failure::Generic, &["REFUSED", "grant weak name db.example.test A;"]),
        (&[("host_name", "www.example.test")], Failure::Generic, &["REFUSED", "`ha`"]),
        (&[("key_file", &unknown)], Failure::Generic, &["does not know the key `stranger`", "rndc reconfig"]),
        (&[("key_file", &other)], Failure::Generic, &["has a different secret for the key `ha`"]),
        (&[("key_file", &open)], Failure::Arguments, &["`key_file`", "chmod 600"]),
        (&[("key_file", "/no/key")], Failure::Arguments, &["`key_file`", "tsig-keygen"]),
        (&[("zone", "example.org")], Failure::Generic, &["NOTAUTH", "example.org SOA`"]),
        (&[("zone", "test")], Failure::Generic, &["NOTAUTH"]),
        (&[("host_name", "db.example.org")], Failure::Generic, &["did not return the zone", "set `zone`"]),
        (&[("host_name", "alias.example.test")], Failure::Generic, &["CNAME"]),
        (&[("address", "192.0.2.7")], Failure::Generic, &["not on this node", "`ip-address`"]),
    ];
    bind.with_monitor("n1", async |mut daemon| {
        for (changed, failure, expected) in cases {
            bind.open(&mut daemon, changed).await;
            check_failed(&daemon.call(NAME, Verb::Online).await, failure, expected);
            assert_eq!(daemon.call(NAME, Verb::Probe).await, Outcome::not_running());
        }
        for (name, value) in [("host_name", "a..b"), ("address", "x"), ("server", "dns:53"), ("ttl", "x")] {
            bind.open(&mut daemon, &[(name, value)]).await;
            check_failed(&daemon.call(NAME, Verb::Online).await, Failure::NotConfigured, &[name]);
        }
    });
    let (secret, log) = (fs::read_to_string(&weak).unwrap(), fs::read_to_string(bind.path("log")).unwrap());
    assert!(!log.contains(secret.split('"').nth(3).unwrap()));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn unsigned_dns_response_is_rejected() {
    let Some(bind) = Bind::start("unsigned_dns_response_is_rejected") else { return };
    let forger = UdpSocket::bind("127.0.0.1:0").unwrap();
    forger.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    let address = forger.local_addr().unwrap().to_string();
    let forger_thread = std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        let (count, from) = forger.recv_from(&mut buffer).unwrap();
        forger.send_to(b"\xff\x00 no answer", from).unwrap();
        // Echo the request as a response: its signature is valid only for a request.
        buffer[2] |= 0x80;
        forger.send_to(&buffer[..count], from).unwrap();
    });
    bind.with_monitor("n1", async |mut daemon| {
        bind.open(&mut daemon, &[("server", &address)]).await;
        let outcome = daemon.call(NAME, Verb::Online).await;
        check_failed(&outcome, Failure::Generic, &["cannot authenticate the response", "(NOERROR)"]);
    });
    forger_thread.join().unwrap();
}

/// Not a test: runs this executable as a monitor, with the daemon on its standard input.
#[test]
#[ignore = "started by the clock skew test below, with a fake clock"]
fn monitor_process_with_fake_clock() {
    let _ = crate::run();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn clock_skew_to_dns_server_is_reported() {
    let Some(library) = faketime_library() else {
        return lab::skip("clock_skew_to_dns_server_is_reported", "libfaketime is not installed");
    };
    let Some(bind) = Bind::start("clock_skew_to_dns_server_is_reported") else { return };
    // Skew the monitor's clock rather than BIND's, whose memory allocator is incompatible with libfaketime.
    let (socket, theirs) = UnixStream::pair().unwrap();
    let mut monitor = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "tests::network_name::monitor_process_with_fake_clock", "--ignored", "--nocapture"])
        .env("LD_PRELOAD", library)
        .envs([("FAKETIME", "-1h"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")])
        .stdin(OwnedFd::from(theirs))
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: bind.path("n1"), cgroup: None };
    with_process(place, socket, async |mut daemon| {
        bind.open(&mut daemon, &[]).await;
        let outcome = daemon.call(NAME, Verb::Online).await;
        check_failed(&outcome, Failure::Generic, &["clock", "s apart", "timedatectl"]);
        let skew = outcome.text.split(' ').find_map(|word| word.parse::<u64>().ok()).unwrap();
        assert!((3_590..=3_700).contains(&skew), "{outcome}");
    });
    monitor.kill().unwrap();
    monitor.wait().unwrap();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn delayed_update_of_a_former_owner_does_not_replace_a_newer_record() {
    let Some(bind) = Bind::start("delayed_update_of_a_former_owner_does_not_replace_a_newer_record") else {
        return;
    };
    // The name has no address, addresses of its own, or that of a wildcard record.
    for name in ["db.example.test", "old.example.test", "db.wild.example.test"] {
        bind.with_monitor("n1", async |mut daemon| {
            let relay = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
            let server = relay.local_addr().unwrap().to_string();
            bind.open(&mut daemon, &[("host_name", name), ("server", &server)]).await;
            let publish =
                || bind.nsupdate(&format!("update delete {name} A\nupdate add {name} 60 A 192.0.2.9"));
            let outcome = tokio::select! {
                outcome = daemon.call(NAME, Verb::Online) => outcome,
                never = relay_requests(&relay, bind.address, publish) => match never {},
            };
            check_failed(&outcome, Failure::Generic, &["changed during the update"]);
        });
        assert_eq!(bind.dig(name, "A"), "192.0.2.9");
    }
}

/// Relays requests to `server`, and calls `before_update` before it relays an update.
async fn relay_requests(
    relay: &tokio::net::UdpSocket,
    server: SocketAddr,
    before_update: impl Fn(),
) -> std::convert::Infallible {
    const OPCODE_UPDATE: u8 = 5;
    let upstream = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut buffer = [0; 4096];
    loop {
        let (length, client) = relay.recv_from(&mut buffer).await.unwrap();
        if buffer[2] >> 3 == OPCODE_UPDATE {
            before_update();
        }
        upstream.send_to(&buffer[..length], server).await.unwrap();
        let length = upstream.recv(&mut buffer).await.unwrap();
        relay.send_to(&buffer[..length], client).await.unwrap();
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn name_below_a_wildcard_record_is_published() {
    let Some(bind) = Bind::start("name_below_a_wildcard_record_is_published") else { return };
    bind.with_monitor("n1", async |mut daemon| {
        bind.open(&mut daemon, &[("host_name", "db.wild.example.test")]).await;
        assert_eq!(daemon.call(NAME, Verb::Online).await, Outcome::done());
    });
    assert_eq!(bind.dig("db.wild.example.test", "A"), "127.0.0.1");
}
